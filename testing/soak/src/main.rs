//! `cargo xtask soak`: three real members under steady clients and repeated faults.
//!
//! A run is a series of rounds. A round has one `window` for each of the `faults`, in a seeded order,
//! and then restores the backup. `site` owns the processes, and `usage` checks that the resources of
//! the member that is never restarted level off.
//!
//! Invariant: no check requires a rate, so a busy machine only runs fewer rounds.

mod faults;
mod site;
mod usage;
mod window;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use env::{Rng as _, SeededRng};
use harness::{Folder, Namespaces};

use crate::faults::Fault;
use crate::site::Site;
use crate::usage::Usage;

const USAGE: &str = "Usage: cargo xtask soak --minutes N [--seed N]";

struct Arguments {
    time: Duration,
    seed: u64,
}

impl Arguments {
    fn parse(mut words: impl Iterator<Item = String>) -> Result<Self> {
        let mut minutes = None;
        let mut seed = 0;
        while let Some(flag) = words.next() {
            let number = words.next().and_then(|value| value.parse::<u64>().ok());
            let number = number.with_context(|| format!("{flag} needs a whole number"));
            match flag.as_str() {
                "--minutes" => minutes = Some(number?),
                "--seed" => seed = number?,
                _ => bail!("unknown option {flag:?}\n{USAGE}"),
            }
        }
        let seconds = minutes.context(USAGE)?.saturating_mul(60);
        Ok(Self { time: Duration::from_secs(seconds), seed })
    }
}

fn main() -> Result<()> {
    let arguments = Arguments::parse(std::env::args().skip(1))?;
    let network = Namespaces::new(site::HOSTS)?;
    let programs = harness::oxetcd()?;
    // The runtime's threads inherit the namespace.
    network.enter()?;
    let runtime = tokio::runtime::Runtime::new()?;
    let folder = Folder::new("soak")?;
    println!(
        "seed {}, programs in {}, files in {}",
        arguments.seed,
        programs.display(),
        folder.path().display()
    );

    // The clients run on the runtime's workers, so this thread may block on processes.
    let result = runtime.block_on(Box::pin(async {
        let mut site = Site::start(network, &programs, folder.path()).await?;
        run(&mut site, &arguments).await
    }));
    if result.is_err() {
        eprintln!("the logs and data remain in {}", folder.path().display());
        std::mem::forget(folder);
    }
    result
}

/// Runs whole rounds until the time is over.
async fn run(site: &mut Site, arguments: &Arguments) -> Result<()> {
    let start = Instant::now();
    let mut rng = SeededRng::new(arguments.seed);
    let mut samples = Vec::new();
    while samples.is_empty() || start.elapsed() < arguments.time {
        for fault in Fault::round(&mut rng) {
            let name = format!("window {}, {fault}", samples.len() + 1);
            let checked = Box::pin(window::run(site, fault, rng.next_u64())).await;
            let counts = checked.context(name.clone())?;
            let usage = Usage::measure(site).context(name.clone())?;
            let seconds = start.elapsed().as_secs();
            println!(
                "{seconds:5} s  {name}: {} calls, {} events, {} hashes; {usage}",
                counts.operations, counts.events, counts.hashes
            );
            samples.push(usage);
        }

        let keys = Box::pin(site.check_restore()).await.context("restore the backup")?;
        println!("{:5} s  the backup restores all {keys} keys", start.elapsed().as_secs());
    }

    usage::check_level(&samples)?;
    println!("passed: {} windows", samples.len());
    Ok(())
}
