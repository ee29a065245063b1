//! The driver: runs targets for a given time, prints statistics and saves findings.

use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use fuzz::engine::{Finding, Fuzzer, catch_panics, replay};
use fuzz::guided::LibFuzzer;
use fuzz::target::Target;
use fuzz::targets;

const USAGE: &str = "fuzz TARGET | --all | --list
    --guided        generate inputs with libFuzzer, using coverage; needs a C++ compiler
    --seconds N     how long each target runs (60)
    --seed S        the random seed (1)
    --findings DIR  where failing inputs are saved (target/fuzz)
    --record FILE   save each input before running it, in case it kills the process
    --replay FILE   run only this input";

/// An input that is still running after this many checks, one second apart, is considered hung.
const HANG_CHECKS_MAX: u32 = 60;
/// The number of inputs between checks of the time limit.
const TIME_CHECK_INTERVAL: u64 = 16;
/// A target is stopped after this many findings.
const FINDINGS_MAX: usize = 5;

struct Options {
    targets: Vec<&'static Target>,
    is_guided: bool,
    seconds: u64,
    seed: u64,
    findings: PathBuf,
    record: Option<PathBuf>,
    replay: Option<PathBuf>,
}

fn options() -> Result<Options, String> {
    let mut options = Options {
        targets: Vec::new(),
        is_guided: false,
        seconds: 60,
        seed: 1,
        findings: PathBuf::from("target/fuzz"),
        record: None,
        replay: None,
    };
    let mut arguments = std::env::args().skip(1);
    while let Some(argument) = arguments.next() {
        let mut value = || arguments.next().ok_or(format!("{argument} needs a value"));
        let number = |text: String| text.parse::<u64>().map_err(|error| format!("{text}: {error}"));
        match argument.as_str() {
            "--guided" => options.is_guided = true,
            "--seconds" => options.seconds = number(value()?)?,
            "--seed" => options.seed = number(value()?)?,
            "--findings" => options.findings = value()?.into(),
            "--record" => options.record = Some(value()?.into()),
            "--replay" => options.replay = Some(value()?.into()),
            "--all" => options.targets = targets::all().collect(),
            "--list" => {
                targets::all().for_each(|target| println!("{}", target.name));
                std::process::exit(0);
            }
            name => {
                let named = targets::named(name);
                options.targets.push(named.ok_or(format!("unknown target {name}\n{USAGE}"))?);
            }
        }
    }
    if options.targets.is_empty() || options.seconds == 0 {
        return Err(USAGE.to_owned());
    }
    if options.is_guided && (options.record.is_some() || options.replay.is_some()) {
        return Err("--record and --replay cannot be used with --guided".to_owned());
    }
    Ok(options)
}

fn main() -> ExitCode {
    let options = match options() {
        Ok(options) => options,
        Err(text) => {
            eprintln!("{text}");
            return ExitCode::from(2);
        }
    };
    if let Some(code) = with_one_arena() {
        return code;
    }
    catch_panics();
    if let Some(path) = &options.replay {
        return replay_file(options.targets[0], path);
    }
    let findings = if options.is_guided {
        run_guided(&options)
    } else {
        Ok(options.targets.iter().map(|target| run(target, &options)).sum())
    };
    match findings {
        Ok(0) => ExitCode::SUCCESS,
        Ok(_) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("--guided: {error}");
            ExitCode::from(2)
        }
    }
}

/// Re-executes the process with a single malloc arena. Otherwise each new thread reserves so much
/// address space that the target's allocations cannot be measured.
fn with_one_arena() -> Option<ExitCode> {
    const ARENAS: &str = "MALLOC_ARENA_MAX";
    if std::env::var_os(ARENAS).is_some() {
        return None;
    }
    let program = std::env::current_exe().ok()?;
    let error = Command::new(program).args(std::env::args_os().skip(1)).env(ARENAS, "1").exec();
    eprintln!("re-execute: {error}");
    Some(ExitCode::from(2))
}

fn replay_file(target: &Target, path: &PathBuf) -> ExitCode {
    let input = match std::fs::read(path) {
        Ok(input) => input,
        Err(error) => {
            eprintln!("read {}: {error}", path.display());
            return ExitCode::from(2);
        }
    };
    match replay(target, &input) {
        Ok(_) => {
            println!("{}: no fault", target.name);
            ExitCode::SUCCESS
        }
        Err(fault) => {
            println!("{}: {fault}", target.name);
            ExitCode::FAILURE
        }
    }
}

/// Runs a target for the configured time and returns the number of findings.
fn run(target: &'static Target, options: &Options) -> usize {
    let begin = Instant::now();
    let time = Duration::from_secs(options.seconds);
    let mut fuzzer = Fuzzer::new(target, options.seed);
    let watchdog = Watchdog::start(target, options.findings.clone());
    let mut findings = 0;
    while findings < FINDINGS_MAX {
        if fuzzer.executions().is_multiple_of(TIME_CHECK_INTERVAL) && begin.elapsed() >= time {
            break;
        }
        let input = fuzzer.next_input();
        if let Some(path) = &options.record {
            std::fs::write(path, &input).expect("the record can be written");
        }
        watchdog.begin(&input);
        match fuzzer.execute(input) {
            Ok(suspects) => findings += confirm_suspects(target, options, suspects),
            Err(finding) => {
                findings += 1;
                report(target, options, &finding);
            }
        }
    }
    watchdog.end();
    println!(
        "{:24} {:>11} inputs, {:>6} signatures, {:>3} s, slowest {:?}, {findings} findings",
        target.name,
        fuzzer.executions(),
        fuzzer.signatures(),
        begin.elapsed().as_secs(),
        fuzzer.slowest(),
    );
    findings
}

/// Runs each target under libFuzzer and returns the total number of findings.
fn run_guided(options: &Options) -> std::io::Result<usize> {
    let libfuzzer = LibFuzzer::build()?;
    let mut all = 0;
    for target in &options.targets {
        let folder = options.findings.join(target.name);
        let run = libfuzzer.run(target, &folder, options.seconds, options.seed)?;
        let mut findings = confirm_suspects(target, options, run.suspects);
        if let Some(finding) = &run.finding {
            findings += 1;
            report(target, options, finding);
        }
        println!(
            "{:24} {:>11} inputs, {:>6} edges, {:>3} s, {findings} findings",
            target.name,
            run.inputs,
            run.edges,
            run.took.as_secs(),
        );
        all += findings;
    }
    Ok(all)
}

/// Replays each suspect in a separate process, and returns how many use too much memory or time.
fn confirm_suspects(target: &Target, options: &Options, suspects: Vec<Vec<u8>>) -> usize {
    let Ok(program) = std::env::current_exe() else { return 0 };
    let mut found = 0;
    for (number, input) in suspects.into_iter().enumerate() {
        let path = options.findings.join(format!("{}-suspect-{number}", target.name));
        write(&path, &input);
        let replayed = Command::new(&program).args([target.name, "--replay"]).arg(&path).output();
        if replayed.is_ok_and(|output| output.status.success()) {
            // This input is within the limits.
            let _ = std::fs::remove_file(&path);
        } else {
            found += 1;
            println!("{}: memory or time: {}", target.name, path.display());
        }
    }
    found
}

fn report(target: &Target, options: &Options, finding: &Finding) {
    let name = format!("{}-{:08x}", target.name, crc32c::crc32c(&finding.input));
    let path = options.findings.join(name);
    write(&path, &finding.input);
    println!("{}: {}", target.name, finding.fault);
    println!("    to replay: fuzz {} --replay {}", target.name, path.display());
}

fn write(path: &PathBuf, input: &[u8]) {
    let folder = path.parent().map_or(Ok(()), std::fs::create_dir_all);
    if let Err(error) = folder.and_then(|()| std::fs::write(path, input)) {
        eprintln!("write {}: {error}", path.display());
    }
}

/// Exits the process if an input hangs.
struct Watchdog {
    begun: Arc<AtomicU64>,
    input: Arc<Mutex<Vec<u8>>>,
}

impl Watchdog {
    fn start(target: &'static Target, findings: PathBuf) -> Self {
        let (begun, input) = (Arc::new(AtomicU64::new(1)), Arc::new(Mutex::new(Vec::new())));
        let watchdog = Self { begun: Arc::clone(&begun), input: Arc::clone(&input) };
        std::thread::spawn(move || {
            let (mut last, mut checks) = (0, 0);
            loop {
                // Count checks rather than time, so that a suspended process does not appear hung.
                std::thread::sleep(Duration::from_secs(1));
                let now = begun.load(Ordering::Relaxed);
                if now == 0 {
                    return;
                }
                checks = if now == last { checks + 1 } else { 0 };
                last = now;
                if checks >= HANG_CHECKS_MAX {
                    let path = findings.join(format!("{}-endless", target.name));
                    write(&path, &input.lock().expect("the lock is not poisoned"));
                    println!("{}: hangs: {}", target.name, path.display());
                    std::process::exit(1);
                }
            }
        });
        watchdog
    }

    fn begin(&self, input: &[u8]) {
        self.begun.fetch_add(1, Ordering::Relaxed);
        let mut kept = self.input.lock().expect("the lock is not poisoned");
        kept.clear();
        kept.extend_from_slice(input);
    }

    fn end(&self) {
        self.begun.store(0, Ordering::Relaxed);
    }
}
