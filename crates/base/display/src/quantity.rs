//! Sizes, counts and durations, rounded for reading.

use std::time::Duration;

/// Formats a size in SI units: `20 kB`, `2.1 MB`.
pub fn human_size(bytes: i64) -> String {
    const UNITS: [&str; 7] = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];
    if bytes < 10 {
        return format!("{bytes} B");
    }
    let mut unit = 0;
    let mut scaled = bytes as f64;
    while scaled >= 1000.0 && unit + 1 < UNITS.len() {
        scaled /= 1000.0;
        unit += 1;
    }
    let rounded = (scaled * 10.0 + 0.5).floor() / 10.0;
    let digits = usize::from(rounded < 10.0);
    format!("{rounded:.digits$} {}", UNITS[unit])
}

/// [`human_size`] for an unsigned size.
#[must_use]
pub fn size(bytes: u64) -> String {
    human_size(i64::try_from(bytes).unwrap_or(i64::MAX))
}

/// Formats a number with thousands separators: `1,000,000`.
#[must_use]
pub fn count(number: u64) -> String {
    match number {
        0..1000 => number.to_string(),
        _ => format!("{},{:03}", count(number / 1000), number % 1000),
    }
}

/// Formats a duration within 5%: `250 µs`, `1.5 ms`, `12 s`, `5 min`, `2 h 59 min`, `365 days`.
#[must_use]
pub fn duration(time: Duration) -> String {
    let seconds = time.as_secs_f64();
    match time.as_secs() {
        0 if time.is_zero() => "0 s".to_owned(),
        0 if time.as_nanos() < 1000 => format!("{} ns", time.as_nanos()),
        0 if time.as_micros() < 1000 => in_one_unit(seconds * 1e6, "µs"),
        0 => in_one_unit(seconds * 1e3, "ms"),
        1..120 => in_one_unit(seconds, "s"),
        whole @ 120..7200 => in_two_units(whole, 60, ["min", "s"]),
        whole @ 7200..172_800 => in_two_units(whole / 60, 60, ["h", "min"]),
        whole => in_two_units(whole / 3600, 24, ["days", "h"]),
    }
}

/// Has at least two significant digits.
fn in_one_unit(value: f64, unit: &str) -> String {
    let digits = usize::from(value < 9.95);
    format!("{value:.digits$} {unit}")
}

/// `count` is in the small unit, and `ratio` of those make a large one.
fn in_two_units(count: u64, ratio: u64, [large, small]: [&str; 2]) -> String {
    let whole = count / ratio;
    let rest = count % ratio;
    // From 50 on, the rest is less than 2% of the duration.
    if rest == 0 || whole >= 50 {
        return format!("{whole} {large}");
    }
    format!("{whole} {large} {rest} {small}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantities_are_rounded_to_one_unit() {
        assert_eq!([0, 999, 1_002_030].map(count), ["0", "999", "1,002,030"]);
        assert_eq!([9, 2_140_000, u64::MAX].map(size), ["9 B", "2.1 MB", "9.2 EB"]);
        let micros = [250, 1500, 12_000, 1_500_000, 300_000_000, 10_800_000_000, 2_505_600_000_000];
        assert_eq!(
            micros.map(|micros| duration(Duration::from_micros(micros))),
            ["250 µs", "1.5 ms", "12 ms", "1.5 s", "5 min", "3 h", "29 days"]
        );
    }

    #[test]
    fn a_second_unit_is_shown_where_it_matters() {
        let seconds = [0, 179, 3599, 10_799, 259_199, 31_535_999];
        assert_eq!(
            seconds.map(|seconds| duration(Duration::from_secs(seconds))),
            ["0 s", "2 min 59 s", "59 min", "2 h 59 min", "2 days 23 h", "364 days"]
        );
    }
}
