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

/// Formats a duration in one unit: `250 µs`, `1.5 ms`, `12 s`, `5 min`, `3 h`, `29 days`.
#[must_use]
pub fn duration(time: Duration) -> String {
    let seconds = time.as_secs_f64();
    let (value, unit) = match time.as_secs() {
        0 if time.as_micros() < 1000 => return format!("{} µs", time.as_micros()),
        0 => (seconds * 1000.0, "ms"),
        1..120 => (seconds, "s"),
        whole @ 120..7200 => return format!("{} min", whole / 60),
        whole @ 7200..172_800 => return format!("{} h", whole / 3600),
        whole => return format!("{} days", whole / 86_400),
    };
    let digits = usize::from(value < 9.95);
    format!("{value:.digits$} {unit}")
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
}
