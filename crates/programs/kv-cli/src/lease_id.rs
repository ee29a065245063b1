//! Lease IDs as hexadecimal text. A client may choose a negative ID, which has two spellings. Go's
//! commands print it with a sign. Exported keys, audit lines and oxetcd's own commands have its
//! two's complement.

use go_format::strconv::{parse_int, parse_uint};

/// Formats an ID as Go's `%016x` does, where the sign counts towards the width.
pub fn format(id: i64) -> String {
    if id < 0 { format!("-{:015x}", id.unsigned_abs()) } else { format!("{id:016x}") }
}

/// Parses either spelling.
///
/// # Errors
/// The text of Go's `strconv.ParseInt`.
pub fn parse(text: &str) -> Result<i64, String> {
    parse_int(text, 16).or_else(|error| parse_uint(text, 16).map(u64::cast_signed).or(Err(error)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_spellings_round_trip() {
        for (id, text) in [
            (31, "000000000000001f"),
            (-31, "-00000000000001f"),
            (i64::MAX, "7fffffffffffffff"),
            (i64::MIN, "-8000000000000000"),
        ] {
            assert_eq!(format(id), text);
            assert_eq!(parse(text), Ok(id));
            assert_eq!(parse(&format!("{id:x}")), Ok(id));
        }
        for text in ["", "x", "10000000000000000", "-8000000000000001"] {
            assert!(
                parse(text).is_err_and(|error| error.starts_with("strconv.ParseInt")),
                "{text}"
            );
        }
    }
}
