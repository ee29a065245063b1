//! The logging, profiling and tracing flags.

mod rotation;

use crate::Error;
use crate::refusal::refuse;
use crate::settings::Settings;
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
    pub(crate) fn from_settings(settings: Settings<'_>) -> Result<Self, Error> {
        match settings.text("logger").as_str() {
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
        let name = settings.text("log-level");
        let levels = "one of debug, info, warn, error, panic, fatal";
        let level = name.parse::<Level>().or_else(|error| refuse(error, &name, levels))?;
        let level = if settings.bool("debug") { Level::Debug } else { level };
        let format = match settings.text("log-format").as_str() {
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
        let names = settings.texts("log-outputs");
        let files = names.iter().filter(|name| !OTHER_OUTPUTS.contains(&name.as_str())).count();
        let rotates = settings.bool("enable-log-rotation");
        if rotates && files != 1 {
            return refuse(
                "--log-outputs requires a single file path when --log-rotate-config-json is defined",
                &names.join(","),
                "exactly one file",
            );
        }
        let rotation = rotates.then(|| rotation::parse(&settings.text("log-rotation-config-json")));
        Ok(Self { level, format, outputs: outputs(&names, rotation.transpose()?)? })
    }
}

/// Reads the profiling and tracing flags, which [`crate::validate`] has accepted.
pub fn diagnostics(settings: Settings<'_>) -> Diagnostics {
    let rate = settings.int("distributed-tracing-sampling-rate");
    let tracing = settings.bool("enable-distributed-tracing").then(|| Tracing {
        address: settings.text("distributed-tracing-address"),
        service_name: settings.text("distributed-tracing-service-name"),
        instance_id: settings.text("distributed-tracing-instance-id"),
        samples_per_million: rate.try_into().unwrap_or(0),
    });
    Diagnostics { pprof: settings.bool("enable-pprof"), tracing }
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
