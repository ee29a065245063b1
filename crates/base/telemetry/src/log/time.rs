//! Times in log lines, in etcd's layout (client/pkg/logutil/zap.go): `2026-11-24T02:17:54.123456Z`,
//! or with an offset such as `+0100` where the local zone has one.

use std::fmt;

use time::OffsetDateTime;

/// A wall-clock time with the local zone's offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Timestamp {
    /// Nanoseconds since 1970-01-01 UTC.
    pub unix_nanos: u64,
    /// Seconds east of UTC; printed in whole minutes.
    pub offset_seconds: i32,
}

/// The logger's source of timestamps.
pub trait TimeSource: Send + Sync + 'static {
    /// The current time.
    fn now(&self) -> Timestamp;
}

impl<F: Fn() -> Timestamp + Send + Sync + 'static> TimeSource for F {
    fn now(&self) -> Timestamp {
        self()
    }
}

impl Timestamp {
    /// Formats like Go's package `log`: `2026/11/24 02:17:54`.
    #[must_use]
    pub fn to_the_second(&self) -> String {
        let ((year, month, day), [hour, minute, second]) = self.date_and_time();
        format!("{year:04}/{month:02}/{day:02} {hour:02}:{minute:02}:{second:02}")
    }

    /// Year, month and day; hour, minute and second.
    fn date_and_time(&self) -> ((i32, u8, u8), [u8; 3]) {
        let seconds = (self.unix_nanos / 1_000_000_000) as i64 + i64::from(self.offset_seconds);
        // u64 nanoseconds end in the year 2554, and the library's range in 9999.
        let local = OffsetDateTime::from_unix_timestamp(seconds).expect("the time is in range");
        let (year, month, day) = local.to_calendar_date();
        ((year, month.into(), day), [local.hour(), local.minute(), local.second()])
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let micros = self.unix_nanos % 1_000_000_000 / 1_000;
        let ((year, month, day), [hour, minute, second]) = self.date_and_time();
        write!(f, "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{micros:06}")?;
        if self.offset_seconds == 0 {
            return f.write_str("Z");
        }
        let sign = if self.offset_seconds < 0 { '-' } else { '+' };
        let minutes = self.offset_seconds.unsigned_abs() / 60;
        write!(f, "{sign}{:02}{:02}", minutes / 60, minutes % 60)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_print_in_zaps_layout() {
        let cases: [(u64, i32, &str); 6] = [
            (0, 0, "1970-01-01T00:00:00.000000Z"),
            (951_827_696_789_123_999, 0, "2000-02-29T12:34:56.789123Z"),
            (1_795_486_674_000_001_000, 0, "2026-11-24T02:17:54.000001Z"),
            (1_795_486_674_000_000_000, 19_800, "2026-11-24T07:47:54.000000+0530"),
            (1_795_486_674_000_000_000, -10_800, "2026-11-23T23:17:54.000000-0300"),
            (4_107_542_399_999_999_999, 0, "2100-02-28T23:59:59.999999Z"),
        ];
        for (unix_nanos, offset_seconds, text) in cases {
            assert_eq!(Timestamp { unix_nanos, offset_seconds }.to_string(), text);
        }
    }

    #[test]
    fn times_print_in_the_layout_of_gos_log() {
        let time = Timestamp { unix_nanos: 951_827_696_789_123_999, offset_seconds: 0 };
        assert_eq!(time.to_the_second(), "2000/02/29 12:34:56");
    }
}
