//! The logging flags.

use crate::Error;
use crate::refusal::refuse;
use crate::settings::Settings;
use telemetry::{Format, Level};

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
    /// Standard error.
    Stderr,
    /// Standard output.
    Stdout,
    /// Discards all lines: `/dev/null` among the outputs disables the others.
    Nowhere,
}

/// Output names that are not file paths.
const OTHER_OUTPUTS: [&str; 4] = ["default", "stderr", "stdout", "systemd/journal"];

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
        if settings.bool("enable-log-rotation") && files != 1 {
            return refuse(
                "--log-outputs requires a single file path when --log-rotate-config-json is defined",
                &names.join(","),
                "exactly one file",
            );
        }
        Ok(Self { level, format, outputs: outputs(&names)? })
    }
}

fn outputs(names: &[String]) -> Result<Vec<LogOutput>, Error> {
    if names.len() > 1 && names.iter().any(|name| name == "default") {
        let text = "multi logoutput for \"default\" is not supported yet";
        return refuse(text, &names.join(","), "default alone, or stderr in its place");
    }
    if names.iter().any(|name| name == "/dev/null") {
        return Ok(vec![LogOutput::Nowhere]);
    }
    let mut outputs = Vec::new();
    for name in names {
        outputs.push(match name.as_str() {
            "default" | "stderr" => LogOutput::Stderr,
            "stdout" => LogOutput::Stdout,
            "systemd/journal" => return Err(Error::NotYet("log-outputs=systemd/journal".into())),
            path => LogOutput::File(path.to_owned()),
        });
    }
    outputs.sort();
    outputs.dedup();
    Ok(outputs)
}
