//! Points in time, as people type and read them. They are milliseconds since 1970.

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::parse_duration;

/// Parses RFC 3339 with a zone, or a duration before `now_ms`. A time before 1970 becomes 0.
///
/// # Errors
/// What is wrong, as the rest of a sentence that starts with the text.
pub fn parse_time(text: &str, now_ms: u64) -> Result<u64, String> {
    let duration = text.strip_suffix(" ago").unwrap_or(text);
    if let Some(ago) = parse_duration(duration).filter(|_| !text.starts_with('-')) {
        return Ok(now_ms.saturating_sub(ago.or_zero().as_millis() as u64));
    }

    match OffsetDateTime::parse(text, &Rfc3339) {
        Ok(time) => Ok(u64::try_from(time.unix_timestamp_nanos() / 1_000_000).unwrap_or(0)),
        Err(_) if OffsetDateTime::parse(&format!("{text}Z"), &Rfc3339).is_ok() => Err(format!(
            "has no time zone; add Z for UTC or an offset, as in \"{text}Z\" or \"{text}+01:00\""
        )),
        Err(_) => Err("is neither a time with a zone, such as 2026-01-31T09:30:00Z, nor a \
                       duration ago, such as 15m"
            .to_owned()),
    }
}

/// RFC 3339 in UTC, rounded down to the second.
#[must_use]
pub fn utc_time(time_ms: u64) -> String {
    utc_seconds((time_ms / 1000).cast_signed()).unwrap_or_else(|| "after the year 9999".to_owned())
}

/// RFC 3339 in UTC; `None` if the year is out of range.
#[must_use]
pub fn utc_seconds(seconds: i64) -> Option<String> {
    let time = OffsetDateTime::from_unix_timestamp(seconds).ok()?;
    let (hour, minute, second) = time.to_hms();
    Some(format!("{}T{hour:02}:{minute:02}:{second:02}Z", time.date()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 3_600_000;

    #[test]
    fn a_time_is_rfc_3339_or_a_duration_ago() {
        let cases = [
            ("1970-01-01T00:00:01.5Z", 1500),
            ("1970-01-01T01:00:02+01:00", 2000),
            ("15m", 2_700_000),
            ("59m30s ago", 30_000),
            ("2h", 0),
            ("5 minutes ago", 3_300_000),
            ("2d", 0),
        ];
        for (text, expected) in cases {
            assert_eq!(parse_time(text, NOW), Ok(expected), "{text}");
        }
    }

    #[test]
    fn other_times_are_refused_with_an_example() {
        let error = parse_time("2026-03-01T10:00:00", NOW).unwrap_err();
        assert!(
            error.contains("no time zone") && error.contains("2026-03-01T10:00:00Z"),
            "{error}"
        );
        for text in ["", "15", "-15m", "yesterday", "2026-03-01", "2026-13-01T10:00:00Z"] {
            let error = parse_time(text, NOW).unwrap_err();
            assert!(error.contains("2026-01-31T09:30:00Z"), "{error}");
        }
    }
}
