//! Tests of the log line formats and of level filtering.

use super::*;
use crate::{Timestamp, json_strings};
use std::sync::Arc;
use tracing::subscriber::with_default;
use types::locked;

#[derive(Clone, Default)]
struct Buffer(Arc<Mutex<Vec<u8>>>);

impl Write for Buffer {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

impl Buffer {
    fn text(&self) -> String {
        String::from_utf8(self.0.lock().unwrap().clone()).unwrap()
    }
}

/// Held while a logger exists. A server has only one, and `tracing` caches each callsite's interest
/// for the whole process, so concurrent loggers of different levels would share it.
static ONLY_LOGGER: Mutex<()> = Mutex::new(());

/// The output of `log`, with this file's line numbers replaced by `N`.
fn printed(format: Format, level: Level, log: impl FnOnce()) -> String {
    let _only = locked(&ONLY_LOGGER);
    let sink = Buffer::default();
    let time = || Timestamp { unix_nanos: 1_795_486_674_123_456_789, offset_seconds: 0 };
    let logger = Logger::new(LoggerOptions {
        format,
        level,
        time: Box::new(time),
        sinks: vec![Box::new(sink.clone())],
        quiet: vec!["h2"],
    });
    with_default(tracing_subscriber::registry().with(logger), log);
    let text = sink.text();
    let mut parts = text.split("layer_test.rs:");
    let mut out = parts.next().unwrap().to_owned();
    for part in parts {
        out.push_str("layer_test.rs:N");
        out.push_str(part.trim_start_matches(|c: char| c.is_ascii_digit()));
    }
    out
}

#[test]
fn a_json_line_has_zaps_fields_in_zaps_order() {
    let text = printed(Format::Json, Level::Info, || {
        let error = std::io::Error::other("no \"space\"");
        tracing::info!(
            "local-member-id" = %"8e9e05c52164694d",
            count = 3_u64,
            below = -1,
            ready = true,
            share = 0.5,
            "urls[]" = json_strings(["http://a:1", "b\n"]),
            error = &error as &dyn std::error::Error,
            "tab\there"
        );
    });
    let expected = "{\"level\":\"info\",\"ts\":\"2026-11-24T02:17:54.123456Z\",\
        \"caller\":\"telemetry/log/layer_test.rs:N\",\"msg\":\"tab\\there\",\
        \"local-member-id\":\"8e9e05c52164694d\",\"count\":3,\"below\":-1,\"ready\":true,\
        \"share\":0.5,\"urls\":[\"http://a:1\",\"b\\n\"],\"error\":\"no \\\"space\\\"\"}\n";
    assert_eq!(text, expected);
}

#[test]
fn a_console_line_has_tabs_and_spaces() {
    let text = printed(Format::Console, Level::Info, || {
        tracing::warn!(a = 1, b = "x", "slow");
        tracing::info!("plain");
    });
    let expected = "2026-11-24T02:17:54.123456Z\twarn\ttelemetry/log/layer_test.rs:N\tslow\t\
        {\"a\": 1, \"b\": \"x\"}\n\
        2026-11-24T02:17:54.123456Z\tinfo\ttelemetry/log/layer_test.rs:N\tplain\n";
    assert_eq!(text, expected);
}

#[test]
fn minimum_level_filters_events() {
    for (level, expected) in [
        (Level::Debug, &["debug", "error", "fatal"][..]),
        (Level::Warn, &["error", "fatal"]),
        (Level::Fatal, &["fatal"]),
    ] {
        let text = printed(Format::Console, level, || {
            tracing::debug!("debug");
            tracing::error!("error");
            tracing::error!("zap-level" = "fatal", "fatal");
        });
        let column = |at| Vec::from_iter(text.lines().map(|it| it.split('\t').nth(at).unwrap()));
        assert_eq!(column(1), expected);
        assert_eq!(column(3), expected);
    }
}

#[test]
fn enabled_macro_follows_the_level() {
    printed(Format::Json, Level::Info, || {
        assert!(tracing::enabled!(tracing::Level::INFO));
        assert!(!tracing::enabled!(tracing::Level::DEBUG));
    });
}

#[test]
fn quiet_crates_log_only_warn_and_above() {
    let text = printed(Format::Console, Level::Debug, || {
        tracing::info!(target: "h2::codec", "frame");
        tracing::warn!(target: "h2::codec", "bad frame");
    });
    assert_eq!(text.lines().count(), 1);
    assert!(text.contains("bad frame"));
}

#[test]
fn control_characters_cannot_break_a_line() {
    let text = printed(Format::Json, Level::Info, || {
        tracing::info!(key = "\u{1}\r\n\u{2028}\"}", "m");
    });
    assert_eq!(text.lines().count(), 1);
    assert!(text.contains("\"key\":\"\\u0001\\r\\n\\u2028\\\"}\""), "{text}");
}

#[test]
fn no_key_occurs_twice() {
    let text = printed(Format::Json, Level::Info, || {
        tracing::info!(level = 1, ts = 2, caller = 3, msg = 4, a = 5, a = 6, "a[]" = "[]", "m");
    });
    let fields = r#""msg":"m","level_":1,"ts_":2,"caller_":3,"msg_":4,"a":5,"a_":6,"a__":[]}"#;
    assert!(text.trim_end().ends_with(fields), "{text}");
}

#[test]
fn level_names_are_zaps() {
    let parse = |name: &str| name.parse::<Level>();
    assert_eq!(parse("WARN"), Ok(Level::Warn));
    assert_eq!(parse(""), Ok(Level::Info));
    assert_eq!(parse("dpanic"), Ok(Level::DPanic));
    assert_eq!(parse("loud").unwrap_err().to_string(), "unrecognized level: \"loud\"");
}
