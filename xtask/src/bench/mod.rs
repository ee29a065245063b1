//! `cargo xtask bench`: compares request cost, memory use and startup time with Go etcd 3.5.16, in
//! one run on one machine.
//!
//! Both servers get the same requests from the same program ([`subject`]), one after the other and
//! in alternating order. CPU time and memory are those of the server processes. On a busy machine
//! throughput and latency are unreliable, so the targets use CPU seconds and ratios.

mod loads;
mod million;
mod subject;
mod table;

use anyhow::{Context, Result, bail};

const USAGE: &str = "Usage: cargo xtask bench [--quick] [--rounds N] [--only PART[,PART]]

  --quick      use a tenth of the requests and keys (a smoke test, not a measurement)
  --rounds N   number of runs from which medians are taken (default 3)
  --only       run only these parts: puts, watches, members, million, one-key
";

/// The size of the benchmarks.
#[derive(Clone, Copy, Debug)]
struct Scale {
    /// The number of keys in the large store, and of puts to a single key.
    keys: u64,
    /// The number of requests in the largest put workload; the others use fixed fractions of it.
    puts: u64,
    /// The number of runs from which a median is taken.
    rounds: usize,
}

/// The benchmarks to run, and their size.
#[derive(Debug)]
struct Plan {
    scale: Scale,
    parts: Vec<String>,
}

const PARTS: [&str; 5] = ["puts", "watches", "members", "million", "one-key"];

/// Runs the benchmarks and prints the table.
pub fn run(arguments: &[&str]) -> Result<()> {
    if arguments.iter().any(|argument| ["-h", "--help"].contains(argument)) {
        print!("{USAGE}");
        return Ok(());
    }
    let plan = parse(arguments)?;
    let subjects = subject::Subjects::prepare()?;
    let mut table = table::Table::new(&subjects.reference_version);
    let measured = plan.parts.iter().try_for_each(|part| match part.as_str() {
        "puts" => loads::puts(&subjects, plan.scale, &mut table),
        "watches" => loads::watches(&subjects, plan.scale, &mut table),
        "members" => loads::members(&subjects, plan.scale, &mut table),
        "million" => million::measure(&subjects, plan.scale, &mut table),
        _ => million::one_key(&subjects, plan.scale, &mut table),
    });
    // Print the results gathered before a failure too.
    print!("{table}");
    measured
}

/// Prints a progress line for a finished workload.
fn progress(side: subject::Side, name: &str, results: &subject::Figures) {
    let subject::Figures { per_second, p50_ms, p99_ms, cpu_s_per_100k, resident_mib, .. } = results;
    eprintln!(
        "{side:?}: {name}: {per_second:.0}/s, p50 {p50_ms:.2} ms, p99 {p99_ms:.2} ms, \
         {cpu_s_per_100k:.2} CPU s per 100k, {resident_mib:.0} MiB"
    );
}

fn parse(arguments: &[&str]) -> Result<Plan> {
    let mut scale = Scale { keys: 1_000_000, puts: 300_000, rounds: 3 };
    let mut parts: Vec<String> = PARTS.iter().map(|part| (*part).to_owned()).collect();
    let mut arguments = arguments.iter();
    while let Some(argument) = arguments.next() {
        let mut value = || arguments.next().with_context(|| format!("{argument} needs a value"));
        match *argument {
            "--quick" => {
                scale.keys /= 10;
                scale.puts /= 10;
            }
            "--rounds" => scale.rounds = value()?.parse().context("--rounds")?,
            "--only" => parts = value()?.split(',').map(str::to_owned).collect(),
            other => bail!("unknown bench argument {other}\n{USAGE}"),
        }
    }
    if let Some(unknown) = parts.iter().find(|part| !PARTS.contains(&part.as_str())) {
        bail!("unknown bench part {unknown}\n{USAGE}");
    }
    anyhow::ensure!(scale.rounds > 0, "--rounds must be at least 1");
    Ok(Plan { scale, parts })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_choose_scale_and_parts() {
        let plan = parse(&["--quick", "--rounds", "5", "--only", "million,puts"]).unwrap();
        assert_eq!((plan.scale.keys, plan.scale.puts, plan.scale.rounds), (100_000, 30_000, 5));
        assert_eq!(plan.parts, ["million", "puts"]);
        assert_eq!(parse(&[]).unwrap().parts, PARTS);
        for wrong in [&["--only", "gets"][..], &["--rounds"], &["--rounds", "0"], &["fast"]] {
            assert!(parse(wrong).is_err(), "{wrong:?}");
        }
    }
}
