//! The text form of the layout's times, which are milliseconds since 1970.

use time::OffsetDateTime;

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
