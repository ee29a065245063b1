//! `--check-config`: prints the result of a dry run in plain lines. It opens no configured log.

use std::io::Write as _;
use std::process::ExitCode;
use std::sync::Arc;

use config::{Config, Error, Notice};
use env::Disk;
use telemetry::{Format, Level, Logger, LoggerOptions, Record, Sink, Timestamp};

const LINE_CHARS_MAX: usize = 2000;
const VALID: &str = "The configuration is valid. Ports, peers and data were not checked.\n";
const VALID_UNLESS_RESTART: &str = "The configuration is valid only for a first start or a \
    recovery. Ports, peers and data were not checked.\n";
const HARMFUL_RESTART: &str = "a member runs on this directory, and such a restart would do harm. \
    Correct the settings. If you intend them, stop the member first; this check then only warns";
/// The manual's restart loop stops at this line, because the member may be down already.
const HARMFUL_IF_RESTART: &str = "unless this is a first start or a recovery, it would do harm";

/// Checks a parsed configuration, or reports why there is none. Returns the exit code of a start
/// that fails for the same reason, or 1 if a restart would do harm.
pub fn run(parsed: Result<&Config, Error>, notices: &[Notice], disk: &Arc<dyn Disk>) -> ExitCode {
    print_logged_warnings();

    let hazards = parsed.as_ref().map(|config| &config.hazards[..]).unwrap_or_default();
    for notice in notices {
        // Hazards are printed below.
        if matches!(notice, Notice::Warning(text) if hazards.contains(text)) {
            continue;
        }
        match notice.unknown_setting() {
            Some(text) => print("Warning", &text),
            None => notice.log(),
        }
    }

    let mut verdict = VALID;
    let errors = match &parsed {
        Err(error @ Error::ConflictingVariable { name }) => vec![format!("{name}: {error}")],
        Err(error) => vec![error.to_string()],
        Ok(config) => {
            let mut check = server::check_config(config, disk);
            for pipe in check.pipes {
                print("Not checked", &format!("the pipe {pipe}, and the files that load with it"));
            }
            if check.is_restart_harmful {
                check.errors.extend(check.hazards);
                check.errors.push(HARMFUL_RESTART.to_owned());
            } else if !check.hazards.is_empty() {
                for hazard in &check.hazards {
                    print("Warning", hazard);
                }
                print("Warning", HARMFUL_IF_RESTART);
                verdict = VALID_UNLESS_RESTART;
            }
            check.errors
        }
    };

    for error in &errors {
        print("Error", error);
    }
    if !errors.is_empty() {
        return ExitCode::FAILURE;
    }

    // The exit code has the verdict too.
    let _ = env::stdio::Stdout.write_all(verdict.as_bytes());
    ExitCode::SUCCESS
}

fn print(label: &str, text: &str) {
    let text = display::redact_text(text);
    cli::errln!("{label}: {}", display::line(&*text, LINE_CHARS_MAX));
}

/// The code that loads a file logs its warnings.
fn print_logged_warnings() {
    let mut logger = Logger::new(LoggerOptions {
        format: Format::Console,
        level: Level::Warn,
        time: Box::new(|| Timestamp { unix_nanos: 0, offset_seconds: 0 }),
        sinks: Vec::new(),
        quiet: Vec::new(),
    });
    logger.add_sink(Box::new(Warnings));
    logger.install();
}

/// Prints a line's message and fields, which follow its caller.
struct Warnings;

impl Sink for Warnings {
    fn write_record(&mut self, Record { caller, line, .. }: Record<'_>) {
        let text = line.split_once(caller).map_or(line, |(_, rest)| rest);
        print("Warning", &text.trim().replace('\t', " "));
    }
}
