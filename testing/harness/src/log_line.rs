//! Parses server logs: one JSON object per line, in zap's format.

use serde_json::Value;
use std::path::Path;

/// A line of a server's log.
#[derive(Clone, PartialEq, Debug)]
pub struct LogLine {
    /// `debug`, `info`, `warn`, `error`, `dpanic`, `panic` or `fatal`; `none` for unstructured
    /// output such as a stack trace.
    pub level: String,
    /// The `msg` field, or the whole line if it is unstructured.
    pub message: String,
    /// The whole JSON object; null for unstructured output.
    pub fields: Value,
}

impl LogLine {
    /// Parses a line. Text that is not a zap log line gets the level `none`.
    #[must_use]
    pub fn parse(line: &str) -> Self {
        let plain =
            || Self { level: "none".to_owned(), message: line.to_owned(), fields: Value::Null };
        let Ok(fields @ Value::Object(_)) = serde_json::from_str::<Value>(line) else {
            return plain();
        };
        let text = |name: &str| fields[name].as_str().map(str::to_owned);
        match (text("level"), text("msg")) {
            (Some(level), Some(message)) => Self { level, message, fields },
            _ => plain(),
        }
    }

    /// Whether the line is non-empty and its level is neither `debug` nor `info`.
    #[must_use]
    pub fn is_warning_or_worse(&self) -> bool {
        !["debug", "info"].contains(&self.level.as_str()) && !self.message.trim().is_empty()
    }
}

/// Parses a log file. A missing file has no lines.
#[must_use]
pub fn read_log(path: &Path) -> Vec<LogLine> {
    let bytes = std::fs::read(path).unwrap_or_default();
    String::from_utf8_lossy(&bytes).lines().map(LogLine::parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_and_plain_lines_are_parsed() {
        let line = LogLine::parse(r#"{"level":"warn","ts":"2026","msg":"slow","took":"1s"}"#);
        assert_eq!((line.level.as_str(), line.message.as_str()), ("warn", "slow"));
        assert!(line.is_warning_or_worse() && line.fields["took"] == "1s");
        assert!(!LogLine::parse(r#"{"level":"info","msg":"ready"}"#).is_warning_or_worse());
        let trace = LogLine::parse("goroutine 1 [running]:");
        assert_eq!((trace.level.as_str(), trace.is_warning_or_worse()), ("none", true));
    }
}
