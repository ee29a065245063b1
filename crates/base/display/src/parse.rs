//! Reads sizes and durations as people type them, for the flags that Go etcd does not have.

use go_format::GoDuration;

/// Parses bytes with a decimal or binary unit in any case: `100 MB`, `1.5g`, `512MiB`, `100Mi`.
#[must_use]
pub fn parse_size(text: &str) -> Option<u64> {
    let text = text.to_ascii_lowercase();
    let (number, unit, "") = term(&text)? else { return None };
    let scale = match unit.strip_suffix('b').unwrap_or(unit).as_bytes() {
        [] if !text.contains('.') => 1.0,
        [prefix, binary @ ..] if matches!(binary, [] | [b'i']) => {
            let base: f64 = if binary.is_empty() { 1000.0 } else { 1024.0 };
            base.powi("kmgt".find(char::from(*prefix))? as i32 + 1)
        }
        _ => return None,
    };
    u64::try_from((number * scale).round() as u128).ok()
}

/// Parses a Go duration, or one with days, weeks, spaces or words: `7d`, `1d12h`, `5 min`.
#[must_use]
pub fn parse_duration(mut text: &str) -> Option<GoDuration> {
    if let Ok(duration) = go_format::parse_duration(text) {
        return Some(duration);
    }

    let mut go_text = String::new();
    while !text.is_empty() {
        let (number, unit, rest) = term(text)?;
        let (factor, unit) = match unit {
            "w" | "week" | "weeks" => (168.0, "h"),
            "d" | "day" | "days" => (24.0, "h"),
            "hr" | "hrs" | "hour" | "hours" => (1.0, "h"),
            "min" | "mins" | "minute" | "minutes" => (1.0, "m"),
            "sec" | "secs" | "second" | "seconds" => (1.0, "s"),
            "" => return None,
            other => (1.0, other),
        };
        go_text += &format!("{}{unit}", number * factor);
        text = rest;
    }
    go_format::parse_duration(&go_text).ok()
}

/// Splits a text into its first number, that number's unit, and the rest.
fn term(text: &str) -> Option<(f64, &str, &str)> {
    let (number, rest) = take(text.trim_start(), |c| c.is_ascii_digit() || c == '.');
    let (unit, rest) = take(rest, char::is_alphabetic);
    Some((number.parse().ok()?, unit, rest))
}

fn take(text: &str, accepts: fn(char) -> bool) -> (&str, &str) {
    let (taken, rest) = text.split_at(text.find(|c| !accepts(c)).unwrap_or(text.len()));
    (taken, rest.trim_start())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_decimal_or_binary_units() {
        let sizes = ["512MiB", "100Mi", "100 MB", " 1.5g ", "4.1\u{a0}kB", "7 B", "1TiB"];
        let bytes = [512 << 20, 100 << 20, 100_000_000, 1_500_000_000, 4100, 7, 1 << 40];
        assert_eq!(sizes.map(parse_size), bytes.map(Some));
        for text in ["", "MB", "-1MB", "1,5GB", "1.000", "1 2MB", "1G2M", "1iB", "1é", "16777216Ti"]
        {
            assert_eq!(parse_size(text), None, "{text}");
        }
    }

    #[test]
    fn durations_have_days_and_weeks() {
        for (text, hours) in
            [("7d", 168), ("1.5 days", 36), ("1w 1d1h", 193), ("60 min", 1), ("-1h", -1)]
        {
            assert_eq!(parse_duration(text), Some(GoDuration(hours * 3_600_000_000_000)), "{text}");
        }
        for text in ["", " ", "7", "d", "-7d", "1,5d", "1 2h", "1d2", "1M", "1 month", "99999w"] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }
}
