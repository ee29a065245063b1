//! Runs targets under libFuzzer, which keeps inputs that reach new code and learns from
//! comparisons. No nightly compiler is needed: an LLVM pass counts edges, without a sanitizer.
//!
//! Faults are detected by [`Executor`](crate::engine::Executor), in the `libfuzzer` binary.
//!
//! Invariant: a target's corpus is kept in its directory, so each run continues from the last.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use crate::engine::{Fault, Finding, input_bytes_max};
use crate::target::Target;

/// The environment variable that passes the target's name to the binary.
pub const TARGET: &str = "OXETCD_FUZZ_TARGET";
/// The subdirectory of a target's directory for inputs that may use too much memory or time.
pub const SUSPECTS: &str = "suspects";
const CORPUS: &str = "corpus";
const WORDS: &str = "words";
const FINDING: &str = "finding";
const LOG: &str = "log";

/// The compiler flags that instrument edges and comparisons.
const COVERAGE: &str = "-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=3 \
    -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
    -Cllvm-args=-sanitizer-coverage-trace-compares";

/// The path of the built `libfuzzer` binary.
pub struct LibFuzzer(PathBuf);

/// The result of running one target.
pub struct Run {
    /// The number of inputs that were run.
    pub inputs: u64,
    /// The number of edges covered.
    pub edges: u64,
    /// The wall-clock duration of the run.
    pub took: Duration,
    /// The finding that stopped the run early, if any.
    pub finding: Option<Finding>,
    /// Inputs that may use too much memory or time.
    pub suspects: Vec<Vec<u8>>,
}

impl LibFuzzer {
    /// Builds the binary, which takes minutes the first time.
    ///
    /// # Errors
    /// If the build fails.
    pub fn build() -> io::Result<Self> {
        let built = Command::new(env!("CARGO"))
            .args(["build", "--profile=simulator", "--features=libfuzzer", "--bin=libfuzzer"])
            // With an explicit target, `RUSTFLAGS` does not apply to build scripts.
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
        program.ok_or_else(|| io::Error::other("cargo did not build the libfuzzer binary"))
    }

    /// Runs a target in `folder` for `seconds`, or until its first finding.
    ///
    /// # Errors
    /// If the directory cannot be written, or the binary fails without saving an input.
    pub fn run(&self, target: &Target, folder: &Path, seconds: u64, seed: u64) -> io::Result<Run> {
        let seeds = (target.seeds)();
        fs::create_dir_all(folder.join(CORPUS))?;
        fs::create_dir_all(folder.join(SUSPECTS))?;
        save_inputs(&folder.join(CORPUS), &seeds)?;
        fs::write(folder.join(WORDS), dictionary(target.words))?;
        let (start, log) = (Instant::now(), folder.join(LOG));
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
        let output = String::from_utf8_lossy(&fs::read(&log)?).into_owned();
        let message = format!("libFuzzer exited with {status}, see {}", log.display());
        let finding = match read_and_remove(&folder.join(FINDING)) {
            _ if status.success() => None,
            Ok(input) => Some(Finding { input, fault: Fault::Panic(message) }),
            Err(_) => return Err(io::Error::other(message)),
        };
        let suspects =
            fs::read_dir(folder.join(SUSPECTS))?.map(|entry| read_and_remove(&entry?.path()));
        Ok(Run {
            inputs: last_number(&output, "stat::number_of_executed_units:"),
            edges: last_number(&output, " cov:"),
            took: start.elapsed(),
            finding,
            suspects: suspects.collect::<io::Result<_>>()?,
        })
    }
}

/// Writes each input to a file in `folder` that is named after its checksum.
///
/// # Errors
/// If a write fails.
pub fn save_inputs(folder: &Path, inputs: &[Vec<u8>]) -> io::Result<()> {
    let path = |input| folder.join(format!("{:08x}", crc32c::crc32c(input)));
    inputs.iter().try_for_each(|input| fs::write(path(input), input))
}

/// Reads a file and removes it, so that the next run does not see it.
fn read_and_remove(path: &Path) -> io::Result<Vec<u8>> {
    let content = fs::read(path)?;
    fs::remove_file(path)?;
    Ok(content)
}

/// Formats `words` as a libFuzzer dictionary. libFuzzer rejects empty words and empty files.
fn dictionary(words: &[&str]) -> String {
    let mut text = "# words\n".to_owned();
    for word in words.iter().filter(|word| !word.is_empty()) {
        text.push('"');
        text.extend(word.bytes().map(|byte| format!("\\x{byte:02x}")));
        text.push_str("\"\n");
    }
    text
}

/// The number after the last occurrence of `label` in `log`.
fn last_number(log: &str, label: &str) -> u64 {
    let number_text = log.rsplit_once(label).and_then(|(_, rest)| rest.split_whitespace().next());
    number_text.and_then(|number| number.parse().ok()).unwrap_or_default()
}
