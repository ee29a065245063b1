//! The fuzzing engine: runs a target on generated inputs and reports faults.
//!
//! The caller decides where findings are stored and when to stop.
//!
//! Invariants: the same seed produces the same inputs, regardless of machine load; the corpus and
//! the set of seen signatures are bounded.

use std::cell::Cell;
use std::collections::HashSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::measure;
use crate::mutate::Mutator;
use crate::target::Target;

/// The maximum CPU time for one input.
pub const TIME_MAX: Duration = Duration::from_secs(1);
/// The maximum memory that one input may make a target hold at once, in bytes.
pub const MEMORY_MAX: u64 = 64 << 20;

/// The maximum number of inputs in the corpus.
const CORPUS_MAX: usize = 2048;
/// The maximum number of distinct feature signatures that are remembered.
const SEEN_MAX: usize = 1 << 16;
/// The maximum input length, unless twice the target's longest seed is larger.
const INPUT_BYTES_MAX: usize = 2048;
/// The number of inputs between memory checks.
const MEMORY_INTERVAL: usize = 32;

/// The message of the last panic.
static PANIC: Mutex<String> = Mutex::new(String::new());
/// The number of panics so far, on any thread.
static PANICS: AtomicU64 = AtomicU64::new(0);

/// The way in which a target failed on an input.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Fault {
    /// The target panicked.
    Panic(String),
    /// The input took this much CPU time, more than [`TIME_MAX`].
    Slow(Duration),
    /// The input allocated this many bytes at once, more than [`MEMORY_MAX`].
    Memory(u64),
}

impl std::fmt::Display for Fault {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Panic(text) => write!(f, "panic: {text}"),
            Self::Slow(time) => write!(f, "busy for {time:?}"),
            Self::Memory(bytes) => write!(f, "allocated {} MiB", bytes >> 20),
        }
    }
}

/// An input and the fault that it caused.
#[derive(Clone, Debug)]
pub struct Finding {
    /// The input that reproduces the fault.
    pub input: Vec<u8>,
    /// The fault that the input caused.
    pub fault: Fault,
}

/// Runs a target on inputs from any source, and checks for panics and excessive time or memory.
pub struct Executor {
    target: &'static Target,
    /// The inputs since the last memory check.
    recent: Vec<Vec<u8>>,
    peak: u64,
    executions: u64,
    slowest: Duration,
}

impl Executor {
    /// Creates an executor for `target`.
    #[must_use]
    pub const fn new(target: &'static Target) -> Self {
        Self { target, recent: Vec::new(), peak: 0, executions: 0, slowest: Duration::ZERO }
    }

    /// Runs one input and returns its feature signature.
    ///
    /// # Errors
    /// If the target panics or takes too long.
    pub fn execute(&mut self, input: &[u8]) -> Result<u64, Fault> {
        let start = Instant::now();
        let ran = run(self.target, input);
        self.executions += 1;
        let took = start.elapsed();
        let features = ran?;
        if took > TIME_MAX
            && let Some(fault) = slowness(self.target, input)
        {
            return Err(fault);
        }
        self.slowest = self.slowest.max(took);
        self.recent.push(input.to_vec());
        Ok(features)
    }

    /// If peak memory has grown too much, returns the inputs that may have caused it, to be passed
    /// to [`replay`] in separate processes. Call this after each input.
    pub fn suspects(&mut self) -> Vec<Vec<u8>> {
        if self.recent.len() >= MEMORY_INTERVAL {
            let suspects = std::mem::take(&mut self.recent);
            let (now, peak) = measure::address_space();
            if peak > self.peak.max(now + MEMORY_MAX) {
                self.peak = peak;
                return suspects;
            }
        }
        Vec::new()
    }
}

/// The maximum length of inputs that are derived from `seeds`.
#[must_use]
pub fn input_bytes_max(seeds: &[Vec<u8>]) -> usize {
    let longest = seeds.iter().map(Vec::len).max().unwrap_or_default();
    (2 * longest).max(INPUT_BYTES_MAX)
}

/// A target and its corpus: the inputs that produced a new feature signature.
pub struct Fuzzer {
    executor: Executor,
    mutator: Mutator,
    corpus: Vec<Vec<u8>>,
    seen: HashSet<u64>,
    /// Seeds that have not been run yet. They are taken from the back.
    pending_seeds: Vec<Vec<u8>>,
}

impl Fuzzer {
    /// Creates a fuzzer that starts with the target's seed inputs. `seed` seeds the mutator.
    #[must_use]
    pub fn new(target: &'static Target, seed: u64) -> Self {
        let mut pending_seeds = (target.seeds)();
        pending_seeds.push(Vec::new());
        Self {
            executor: Executor::new(target),
            mutator: Mutator::new(seed, target.words, input_bytes_max(&pending_seeds)),
            corpus: Vec::new(),
            seen: HashSet::new(),
            pending_seeds,
        }
    }

    /// The next seed input or, once all have been run, a mutated one.
    pub fn next_input(&mut self) -> Vec<u8> {
        self.pending_seeds.pop().unwrap_or_else(|| self.mutator.next(&self.corpus))
    }

    /// Runs an input. Returns a finding as the error, and otherwise [`Executor::suspects`].
    pub fn execute(&mut self, input: Vec<u8>) -> Result<Vec<Vec<u8>>, Finding> {
        let features = match self.executor.execute(&input) {
            Ok(features) => features,
            Err(fault) => return Err(Finding { input, fault }),
        };
        if self.seen.len() < SEEN_MAX && self.seen.insert(features) {
            self.keep(input);
        }
        Ok(self.executor.suspects())
    }

    fn keep(&mut self, input: Vec<u8>) {
        if self.corpus.len() < CORPUS_MAX {
            self.corpus.push(input);
        } else {
            let place = self.mutator.below(CORPUS_MAX);
            self.corpus[place] = input;
        }
    }

    /// The number of inputs that have been run.
    #[must_use]
    pub const fn executions(&self) -> u64 {
        self.executor.executions
    }

    /// The number of distinct feature signatures seen.
    #[must_use]
    pub fn signatures(&self) -> usize {
        self.seen.len()
    }

    /// The longest wall-clock time of an input, which depends on machine load.
    #[must_use]
    pub const fn slowest(&self) -> Duration {
        self.executor.slowest
    }
}

thread_local! {
    /// Set while this thread runs a target, whose panics are findings.
    static IN_TARGET: Cell<bool> = const { Cell::new(false) };
}

/// Installs a panic hook that counts panics, and records those of targets instead of printing them.
pub fn catch_panics() {
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        PANICS.fetch_add(1, Ordering::Relaxed);
        if let Ok(mut last) = PANIC.lock() {
            *last = info.to_string();
        }
        if !IN_TARGET.get() {
            before(info);
        }
    }));
}

/// Runs one input with exact time and memory checks. The process must do nothing else.
///
/// # Errors
/// The fault that the input causes.
pub fn replay(target: &Target, input: &[u8]) -> Result<u64, Fault> {
    // Warm up, so that one-time allocations do not count.
    run(target, &[])?;
    let (before, _) = measure::address_space();
    let features = run(target, input)?;
    let (_, peak) = measure::address_space();
    if peak > before + MEMORY_MAX {
        return Err(Fault::Memory(peak - before));
    }
    slowness(target, input).map_or(Ok(features), Err)
}

fn run(target: &Target, input: &[u8]) -> Result<u64, Fault> {
    let before = PANICS.load(Ordering::Relaxed);
    // Unwind safety: a target either starts afresh for each input or recovers from a panic itself.
    IN_TARGET.set(true);
    let ran = catch_unwind(AssertUnwindSafe(|| (target.run)(input)));
    IN_TARGET.set(false);
    if let Ok(features) = ran
        && PANICS.load(Ordering::Relaxed) == before
    {
        return Ok(features);
    }
    let text = PANIC.lock().map(|text| text.clone()).unwrap_or_default();
    if target.ignored_panics.iter().any(|words| text.contains(words)) {
        return Ok(0);
    }
    Err(Fault::Panic(text))
}

/// Reports a fault if an input exceeds the time limit in each of three runs.
fn slowness(target: &Target, input: &[u8]) -> Option<Fault> {
    let mut least = Duration::MAX;
    for _ in 0..3 {
        let before = measure::cpu_time();
        // The input has already run without a panic.
        let _ = run(target, input);
        least = least.min(measure::cpu_time() - before);
        if least <= TIME_MAX {
            return None;
        }
    }
    Some(Fault::Slow(least))
}

#[cfg(test)]
#[path = "engine_test.rs"]
mod tests;
