//! `cargo xtask bench kubernetes`: the costs of a large store under the Kubernetes load, for this
//! build, an older one and Go etcd.
//!
//! Filling takes long, so each subject gets one store and one sample of each row. The subjects run
//! one after the other, and only one store exists at a time. The manual's figures come from
//! `large_stores`, which repeats some of the rows.

mod cache;
mod figures;
pub mod large_stores;
mod options;
mod purge;
mod rows;
mod save_speed;
mod store;

use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Context, Result, ensure};

use super::results::Side;
use super::subject::Subjects;
pub use cache::Cache;
use figures::Figures;
use options::{Build, Options, Row};
use rows::Run;
pub use store::{Generator, Report, Store};

/// Runs the benchmark, prints its table and writes it to `target/bench-kubernetes.md`.
pub fn run(arguments: &[&str]) -> Result<()> {
    if arguments.iter().any(|argument| ["-h", "--help"].contains(argument)) {
        print!("{}", options::usage());
        return Ok(());
    }
    let options = Options::parse(arguments)?;
    let subjects = Subjects::prepare()?;
    let mut figures = Figures::default();
    let failed = measure(&options, &subjects, &mut figures);

    let report = format!("{options}:\n\n{}", figures.table(&options.builds));
    print!("{report}");
    let file = harness::target_folder().join("bench-kubernetes.md");
    std::fs::write(&file, report).with_context(|| format!("write {}", file.display()))?;
    eprintln!("wrote {}", file.display());
    ensure!(failed.is_empty(), "these rows failed: {}", failed.join(", "));
    Ok(())
}

/// Measures every selected row of every subject, and returns those that failed.
fn measure(options: &Options, subjects: &Subjects, figures: &mut Figures) -> Vec<String> {
    let (start, mut failed) = (Instant::now(), Vec::new());
    for &build in &options.builds {
        let program: PathBuf = match build {
            Build::Go => subjects.program(Side::Reference).into(),
            Build::Before => options.before.clone(),
            Build::Current => subjects.program(Side::Oxetcd).into(),
        };
        let mut run = Run::new(options, subjects, program, figures.column(build));
        for row in Row::ALL.into_iter().filter(|row| options.selects(*row, build)) {
            eprintln!("[{} s] {}: {}", start.elapsed().as_secs(), build.name(), row.name());
            if let Err(error) = run.measure(row) {
                eprintln!("    failed: {error:#}");
                failed.push(format!("{} of {}", row.name(), build.name()));
            }
        }
    }
    eprintln!("finished in {} s", start.elapsed().as_secs());
    failed
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{process, workspace};

    #[test]
    #[ignore = "needs Go etcd and strace"]
    fn every_row_is_measured_on_a_tiny_store() {
        if std::env::var_os("OXETCD_BIN").is_none() {
            let build = workspace::cargo(&["build", "--workspace", "--bin=benchmark"]);
            process::succeed(build).unwrap();
        }
        let subjects = Subjects::with_binaries(&harness::oxetcd().unwrap()).unwrap();
        let arguments = "--objects 100 --rate 100 --members-rate 100 --updates 20 --seconds 0.2 \
                         --time-limit 600";
        let options = Options::parse(&arguments.split(' ').collect::<Vec<_>>()).unwrap();
        let mut figures = Figures::default();
        assert_eq!(measure(&options, &subjects, &mut figures), [""; 0]);
        let table = figures.table(&options.builds);
        for row in Row::ALL {
            assert!(table.contains(&format!("| `{}` |", row.name())), "{row:?}\n{table}");
        }
        // A key has 43 bytes.
        assert!(table.contains("| `fill` | keys and values, MB | 0.204 |"), "{table}");
        for selection in [large_stores::ONE_MEMBER, large_stores::THREE_MEMBERS] {
            selection.samples(figures.column(Build::Current)).unwrap();
        }
    }
}
