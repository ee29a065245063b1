//! The logging, profiling and tracing flags.

mod audit;
mod rotation;

pub use audit::Audit;

use crate::Error;
use crate::config::Flags;
use crate::refusal::refuse;
use telemetry::{Diagnostics, Format, Level, Rotation, Tracing};

/// The log level, format and outputs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Logging {
    /// The least severe level that is logged.
    pub level: Level,
    /// JSON or console lines.
    pub format: Format,
    /// Sorted, without duplicates, and never empty.
    pub outputs: Vec<LogOutput>,
}

/// A destination for log lines.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum LogOutput {
    /// A file, appended to.
    File(String),
    /// A file that is rotated when it is full.
    RotatedFile(String, Rotation),
    /// The systemd journal, which is always the only output.
    Journal,
    /// Standard error.
    Stderr,
    /// Standard output.
    Stdout,
    /// Discards all lines: `/dev/null` among the outputs disables the others.
    Nowhere,
}

const JOURNAL: &str = "systemd/journal";

/// Output names that are not file paths.
const OTHER_OUTPUTS: [&str; 4] = ["default", "stderr", "stdout", JOURNAL];

impl Default for Logging {
    fn default() -> Self {
        Self { level: Level::Info, format: Format::Json, outputs: vec![LogOutput::Stderr] }
    }
}

impl Logging {
    /// Reads the logging flags.
    ///
    /// # Errors
    /// The same as etcd's `server/embed/config_logging.go`.
    pub(crate) fn from_flags(flags: &Flags) -> Result<Self, Error> {
        match flags.logger.as_str() {
            "zap" => {}
            "capnslog" => return refuse("--logger=capnslog is removed in v3.5", "capnslog", "zap"),
            other => {
                return refuse(
                    format!("unknown logger option {}", go_format::quote(other)),
                    other,
                    "zap",
                );
            }
        }

        let name = &flags.log_level;
        let levels = "one of debug, info, warn, error, panic, fatal";
        let level = name.parse::<Level>().or_else(|error| refuse(error, name, levels))?;
        let level = if flags.debug { Level::Debug } else { level };

        let format = match flags.log_format.as_str() {
            "json" | "" => Format::Json,
            "console" => Format::Console,
            other => {
                let known = "supported values json, console";
                return refuse(
                    format!("unknown log format: {other}, {known}"),
                    other,
                    "json or console",
                );
            }
        };

        let names = &flags.log_outputs;
        let files = names.iter().filter(|name| !OTHER_OUTPUTS.contains(&name.as_str())).count();
        let rotates = flags.enable_log_rotation;
        // The rotation settings also apply to the audit log, so that file suffices.
        let has_nothing_to_rotate = files == 0 && flags.audit_log.is_none();
        if rotates && (files > 1 || has_nothing_to_rotate) {
            return refuse(
                "--log-outputs requires a single file path when --log-rotate-config-json is defined",
                &names.join(","),
                "exactly one file",
            );
        }

        let mut rotation = None;
        if rotates {
            rotation = Some(rotation::parse(&flags.log_rotation_config_json)?);
        }
        Ok(Self { level, format, outputs: outputs(names, rotation)? })
    }
}

/// Reads the profiling and tracing flags, which [`crate::validate`] has accepted.
pub fn diagnostics(flags: &Flags) -> Diagnostics {
    let rate = flags.distributed_tracing_sampling_rate;
    let tracing = flags.enable_distributed_tracing.then(|| Tracing {
        address: flags.distributed_tracing_address.clone(),
        service_name: flags.distributed_tracing_service_name.clone(),
        instance_id: flags.distributed_tracing_instance_id.clone(),
        samples_per_million: rate.try_into().unwrap_or(0),
    });
    Diagnostics { pprof: flags.enable_pprof, tracing }
}

fn outputs(names: &[String], rotation: Option<Rotation>) -> Result<Vec<LogOutput>, Error> {
    if names.len() > 1 && names.iter().any(|name| name == "default") {
        let text = "multi logoutput for \"default\" is not supported yet";
        return refuse(text, &names.join(","), "default alone, or stderr in its place");
    }
    if names.len() > 1 && names.iter().any(|name| name == JOURNAL) {
        let quoted: Vec<_> = names.iter().map(go_format::quote).collect();
        let text = format!(
            "running with systemd/journal but other '--log-outputs' values ([{}]) are configured \
             with 'default'; override 'default' value with something else",
            quoted.join(" ")
        );
        return refuse(text, &names.join(","), "systemd/journal alone");
    }

    if names.iter().any(|name| name == "/dev/null") {
        return Ok(vec![LogOutput::Nowhere]);
    }

    let mut outputs = Vec::new();
    for name in names {
        outputs.push(match name.as_str() {
            "default" | "stderr" => LogOutput::Stderr,
            "stdout" => LogOutput::Stdout,
            JOURNAL => LogOutput::Journal,
            path => match rotation {
                Some(rotation) => LogOutput::RotatedFile(path.to_owned(), rotation),
                None => LogOutput::File(path.to_owned()),
            },
        });
    }
    outputs.sort();
    outputs.dedup();
    Ok(outputs)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::from_flags;

    #[test]
    fn the_debug_flag_overrides_the_level() {
        let level = |debug| from_flags([debug, "--log-level=warn"]).unwrap().logging.level;
        assert_eq!([level("--debug"), level("--debug=false")], [Level::Debug, Level::Warn]);
    }

    #[test]
    fn the_journal_must_be_the_only_output() {
        let alone = from_flags(["--log-outputs=systemd/journal"]).unwrap();
        assert_eq!(alone.logging.outputs, [LogOutput::Journal]);
        let error = from_flags(["--log-outputs=stderr,systemd/journal"]).unwrap_err().to_string();
        assert!(error.contains(r#"values (["stderr" "systemd/journal"]) are"#), "{error}");
    }
}
