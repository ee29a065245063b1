//! The text form of the layout's times, which are milliseconds since 1970.

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

const NANOS_PER_MILLI: i128 = 1_000_000;

/// RFC 3339 in UTC, with milliseconds.
#[must_use]
pub fn format_time(time_ms: u64) -> String {
    let time = OffsetDateTime::from_unix_timestamp_nanos(i128::from(time_ms) * NANOS_PER_MILLI);
    let Ok(time) = time else { return format!("{time_ms} ms after 1970") };
    let (year, month, day) = time.to_calendar_date();
    let month = u8::from(month);
    let (hour, minute, second, milli) = time.to_hms_milli();
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{milli:03}Z")
}

/// Parses RFC 3339, which requires a zone. A time before 1970 becomes 0.
#[must_use]
pub fn parse_time(text: &str) -> Option<u64> {
    let nanos = OffsetDateTime::parse(text, &Rfc3339).ok()?.unix_timestamp_nanos();
    Some(u64::try_from(nanos / NANOS_PER_MILLI).unwrap_or(0))
}
