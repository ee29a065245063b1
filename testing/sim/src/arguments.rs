//! Command-line parsing.

use std::num::NonZero;
use std::str::FromStr;

use sim::{Scenario, Selection};

/// The usage text.
pub const USAGE: &str = "usage: sim --seed N [--page FILE] [--minimize [RUNS]] [--plant BUG]
           [--time SECONDS] [--strikes NUMBER,...] [--without NAME,...]
       sim --seed FIRST --seeds COUNT [--jobs COUNT] [--plant BUG]
       sim --starts CASE,...|simple:BATCH/BATCHES|sample:COUNT|rest:SECONDS [--seed N] [--jobs COUNT]
       sim --hunt BUG|all [--seconds EACH] [--seed FIRST] [--jobs COUNT]";

/// Default limit on the number of runs of `--minimize`.
const RUNS_MAX: u32 = 300;
/// Default search time per planted bug.
const HUNT_SECONDS: u64 = 90;

/// The parsed command line.
pub struct Arguments {
    /// The first seed, and the subset of its faults and clients to run.
    pub scenario: Scenario,
    /// The number of seeds.
    pub seeds: u64,
    /// The number of seeds to run in parallel.
    pub jobs: usize,
    /// If set, minimize a failure using at most this many runs.
    pub minimize: Option<u32>,
    /// The path of the HTML timeline to write.
    pub page: Option<String>,
    /// The planted bug to enable.
    pub plant: Option<String>,
    /// The planted bug to search for, or `all`.
    pub hunt: Option<String>,
    /// The starts on wrong data directories to try.
    pub starts: Option<Selection>,
    /// Search time per planted bug.
    #[cfg_attr(not(feature = "planted-bugs"), allow(dead_code))]
    pub seconds: u64,
}

impl Arguments {
    /// Parses the arguments.
    ///
    /// # Errors
    /// A message that describes the invalid argument.
    pub fn read(arguments: impl Iterator<Item = String>) -> Result<Self, String> {
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        let (mut seed, mut seeds, mut jobs, mut seconds) = (None, None, cores, HUNT_SECONDS);
        let (mut plant, mut hunt, mut minimize, mut page) = (None, None, None, None);
        let (mut scenario_options, mut starts) = (Vec::new(), None);
        let mut arguments = arguments.peekable();
        while let Some(name) = arguments.next() {
            if name == "--minimize" {
                let runs = arguments.next_if(|value| !value.starts_with("--"));
                minimize = Some(runs.map_or(Ok(RUNS_MAX), |runs| count(&name, &runs))?);
                continue;
            }
            let value = arguments.next().ok_or_else(|| format!("{name} needs a value"))?;
            match name.as_str() {
                "--seed" => seed = Some(number(&name, &value)?),
                "--seeds" => seeds = Some(count(&name, &value)?),
                "--jobs" => jobs = count(&name, &value)?,
                "--seconds" => seconds = count(&name, &value)?,
                "--page" => page = Some(value),
                "--plant" => plant = Some(value),
                "--starts" => starts = Some(value.parse()?),
                "--hunt" => hunt = Some(value),
                _ => scenario_options.push((name, value)),
            }
        }
        let is_one_run = seeds.is_none() && hunt.is_none() && starts.is_none();
        if !is_one_run && (page.is_some() || minimize.is_some() || !scenario_options.is_empty()) {
            return Err(
                "--page, --minimize, --time, --strikes and --without need a single seed".to_owned()
            );
        }
        if hunt.is_some() && (seeds.is_some() || plant.is_some()) {
            return Err("--hunt cannot be combined with --seeds or --plant".to_owned());
        }
        if starts.is_some() && (seeds.is_some() || hunt.is_some()) {
            return Err("--starts cannot be combined with --seeds or --hunt".to_owned());
        }
        let seed: u64 = seed
            .or((hunt.is_some() || starts.is_some()).then_some(0))
            .ok_or("--seed is missing")?;
        let seeds = seeds.unwrap_or(1);
        seed.checked_add(seeds).ok_or("the seed range overflows")?;
        let scenario = scenario_options.into_iter().try_fold(
            Scenario::all(seed),
            |scenario, (name, value)| {
                scenario
                    .with(&name, &value)
                    .ok_or_else(|| format!("invalid option: {name} {value}"))
            },
        )?;
        Ok(Self { scenario, seeds, jobs, minimize, page, plant, hunt, starts, seconds })
    }
}

fn number<N: FromStr>(name: &str, value: &str) -> Result<N, String> {
    value.parse().map_err(|_| format!("{name} {value}: invalid number"))
}

/// Parses a positive number. A run of zero items would test nothing.
fn count<N: FromStr + Default + PartialEq>(name: &str, value: &str) -> Result<N, String> {
    let count = number(name, value)?;
    if count == N::default() {
        Err(format!("{name} {value}: must be at least 1"))
    } else {
        Ok(count)
    }
}
