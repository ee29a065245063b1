//! Runs targets under libFuzzer, which keeps the inputs that reach new code and learns from what the
//! code compares. Needs no nightly compiler: edges are counted by a pass of LLVM, without a sanitizer.
//!
//! Does not know what is wrong with an input: that is [`Judge`](crate::engine::Judge)'s to say, in the
//! program `libfuzzer`.
//!
//! Invariant: a target's corpus stays in its folder, so that each run goes on from the last.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use crate::engine::{Fault, Finding, input_bytes_max};
use crate::target::Target;

/// The variable that tells the program its target.
pub const TARGET: &str = "OXETCD_FUZZ_TARGET";
/// Where in a target's folder the program puts inputs that may take too much memory or time.
pub const SUSPECTS: &str = "suspects";
const CORPUS: &str = "corpus";
const WORDS: &str = "words";
const FINDING: &str = "finding";
const LOG: &str = "log";

/// What makes the compiler count edges and tell of comparisons.
const COVERAGE: &str = "-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=3 \
    -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
    -Cllvm-args=-sanitizer-coverage-trace-compares";

/// The program `libfuzzer`.
pub struct Guide(PathBuf);

/// What came of a target.
pub struct Run {
    /// How many inputs it took.
    pub inputs: u64,
    /// How many edges of the code they reached.
    pub edges: u64,
    /// How long it ran.
    pub took: Duration,
    /// What ended it before its time.
    pub finding: Option<Finding>,
    /// Inputs that may take too much memory or time.
    pub suspects: Vec<Vec<u8>>,
}

impl Guide {
    /// Builds the program, which takes minutes the first time.
    ///
    /// # Errors
    /// If cargo does not.
    pub fn build() -> io::Result<Self> {
        let built = Command::new(env!("CARGO"))
            .args(["build", "--profile=simulator", "--features=libfuzzer", "--bin=libfuzzer"])
            // With a target named, build scripts are spared the flags.
            .args(["--target=host-tuple", "--message-format=json-render-diagnostics"])
            .env("RUSTFLAGS", COVERAGE)
            .env("CARGO_INCREMENTAL", "0")
            .env_remove("MALLOC_ARENA_MAX")
            .current_dir(env!("CARGO_MANIFEST_DIR"))
            .stderr(Stdio::inherit())
            .output()?;
        let program = String::from_utf8_lossy(&built.stdout).lines().find_map(|line| {
            let message: serde_json::Value = serde_json::from_str(line).ok()?;
            Some(Self(message["executable"].as_str()?.into()))
        });
        program.ok_or_else(|| io::Error::other("cargo has not built the program"))
    }

    /// Runs a target for so many seconds, or up to its first finding, in a folder of its own.
    ///
    /// # Errors
    /// If the folder cannot be written, or the program ends without an input to blame.
    pub fn run(&self, target: &Target, folder: &Path, seconds: u64, seed: u64) -> io::Result<Run> {
        let seeds = (target.seeds)();
        fs::create_dir_all(folder.join(CORPUS))?;
        fs::create_dir_all(folder.join(SUSPECTS))?;
        keep(&folder.join(CORPUS), &seeds)?;
        fs::write(folder.join(WORDS), dictionary(target.words))?;
        let (begin, log) = (Instant::now(), folder.join(LOG));
        let status = Command::new(&self.0)
            .args([CORPUS, "-print_final_stats=1", "-timeout=60", "-len_control=20"])
            .arg(format!("-max_total_time={seconds}"))
            .arg(format!("-max_len={}", input_bytes_max(&seeds)))
            .arg(format!("-seed={seed}"))
            .arg(format!("-dict={WORDS}"))
            .arg(format!("-exact_artifact_path={FINDING}"))
            .env(TARGET, target.name)
            .current_dir(folder)
            .stderr(File::create(&log)?)
            .status()?;
        let said = String::from_utf8_lossy(&fs::read(&log)?).into_owned();
        let end = format!("libFuzzer ended with {status}, see {}", log.display());
        let finding = match take(&folder.join(FINDING)) {
            _ if status.success() => None,
            Ok(input) => Some(Finding { input, fault: Fault::Panic(end) }),
            Err(_) => return Err(io::Error::other(end)),
        };
        let suspects = fs::read_dir(folder.join(SUSPECTS))?.map(|entry| take(&entry?.path()));
        Ok(Run {
            inputs: last_number(&said, "stat::number_of_executed_units:"),
            edges: last_number(&said, " cov:"),
            took: begin.elapsed(),
            finding,
            suspects: suspects.collect::<io::Result<_>>()?,
        })
    }
}

/// Writes inputs into a folder, each under a name that follows from it.
///
/// # Errors
/// If they cannot be written.
pub fn keep(folder: &Path, inputs: &[Vec<u8>]) -> io::Result<()> {
    let path = |input| folder.join(format!("{:08x}", crc32c::crc32c(input)));
    inputs.iter().try_for_each(|input| fs::write(path(input), input))
}

/// Reads a file, and removes it: it is not the next run's.
fn take(path: &Path) -> io::Result<Vec<u8>> {
    let content = fs::read(path)?;
    fs::remove_file(path)?;
    Ok(content)
}

/// Words as libFuzzer reads them, which takes neither an empty one nor an empty file.
fn dictionary(words: &[&str]) -> String {
    let mut text = "# words\n".to_owned();
    for word in words.iter().filter(|word| !word.is_empty()) {
        text.push('"');
        text.extend(word.bytes().map(|byte| format!("\\x{byte:02x}")));
        text.push_str("\"\n");
    }
    text
}

/// The number behind the last of these labels in a log.
fn last_number(log: &str, label: &str) -> u64 {
    let behind = log.rsplit_once(label).and_then(|(_, rest)| rest.split_whitespace().next());
    behind.and_then(|number| number.parse().ok()).unwrap_or_default()
}
