//! Parses integers and booleans as Go's `strconv` does.

use std::borrow::Cow;

use crate::quote;

/// Why a text is not a number.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NumberError {
    /// Not a number at all.
    Syntax,
    /// A number that does not fit.
    Range,
}

impl NumberError {
    /// The error text of the `strconv` function with this name, for the input `text`.
    #[must_use]
    pub fn message(self, function: &str, text: &str) -> String {
        let why = match self {
            Self::Syntax => "invalid syntax",
            Self::Range => "value out of range",
        };
        format!("strconv.{function}: parsing {}: {why}", quote(text))
    }
}

/// Go's `strconv.ParseInt`: [`signed`] with Go's error texts.
pub fn parse_int(text: &str, radix: u32) -> Result<i64, String> {
    signed(text, radix).map_err(|error| error.message("ParseInt", text))
}

/// Go's `strconv.ParseUint`: [`unsigned`] with Go's error texts.
pub fn parse_uint(text: &str, radix: u32) -> Result<u64, String> {
    unsigned(text, radix).map_err(|error| error.message("ParseUint", text))
}

/// Go's `strconv.ParseBool`, with the same error texts.
pub fn parse_bool(text: &str) -> Result<bool, String> {
    match text {
        "1" | "t" | "T" | "TRUE" | "true" | "True" => Ok(true),
        "0" | "f" | "F" | "FALSE" | "false" | "False" => Ok(false),
        _ => Err(NumberError::Syntax.message("ParseBool", text)),
    }
}

/// Parses an optional sign and an [`unsigned`] number.
pub fn signed(text: &str, radix: u32) -> Result<i64, NumberError> {
    let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
    let magnitude = i128::from(unsigned(digits, radix)?);
    let value = if text.starts_with('-') { -magnitude } else { magnitude };
    i64::try_from(value).map_err(|_| NumberError::Range)
}

/// Parses a number without a sign. With `radix` 0 the prefix (`0x`, `0b`, `0o`, `0`) selects the
/// base, and `_` may separate digits.
pub fn unsigned(text: &str, radix: u32) -> Result<u64, NumberError> {
    let allows_separators = radix == 0;
    let (digits, radix) = match (radix, text.get(..2).map(str::to_ascii_lowercase).as_deref()) {
        (0, Some("0x")) => (&text[2..], 16),
        (0, Some("0b")) => (&text[2..], 2),
        (0, Some("0o")) => (&text[2..], 8),
        (0, _) if text.len() > 1 && text.starts_with('0') => (&text[1..], 8),
        (0, _) => (text, 10),
        (radix, _) => (text, radix),
    };
    let digits = if allows_separators {
        let after_prefix = digits.len() < text.len();
        Cow::Owned(without_separators(digits, after_prefix)?)
    } else {
        Cow::Borrowed(digits)
    };
    if digits.is_empty() || !digits.chars().all(|digit| digit.is_digit(radix)) {
        return Err(NumberError::Syntax);
    }
    u64::from_str_radix(&digits, radix).map_err(|_| NumberError::Range)
}

/// Removes digit separators. As in Go literals, a single `_` is allowed between digits and after
/// the base prefix.
fn without_separators(digits: &str, after_prefix: bool) -> Result<String, NumberError> {
    let misplaced = (digits.starts_with('_') && !after_prefix)
        || digits.ends_with('_')
        || digits.contains("__");
    if misplaced { Err(NumberError::Syntax) } else { Ok(digits.replace('_', "")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integer_parsing_matches_go() {
        assert_eq!(parse_int("-12", 10), Ok(-12));
        assert_eq!(parse_int("0x10", 0), Ok(16));
        for (text, expected) in [("1_0", 10), ("-1_000", -1000), ("0x_1f", 31), ("0_7", 7)] {
            assert_eq!(parse_int(text, 0), Ok(expected), "{text}");
            assert!(parse_int(text, 10).is_err(), "{text}");
        }
        for text in ["_1", "1_", "1__0", "_", "0x_", "0x", "-_1"] {
            assert!(parse_int(text, 0).is_err(), "{text}");
        }
        assert_eq!(parse_int("-8000000000000000", 16), Ok(i64::MIN));
        let syntax = "strconv.ParseInt: parsing \"zz\": invalid syntax".to_owned();
        assert_eq!(parse_int("zz", 16), Err(syntax));
        let range = "strconv.ParseInt: parsing \"9223372036854775808\": value out of range";
        assert_eq!(parse_int("9223372036854775808", 10), Err(range.to_owned()));
        assert_eq!(parse_uint("ffffffffffffffff", 16), Ok(u64::MAX));
        assert!(parse_uint("-1", 16).is_err() && parse_int("", 10).is_err());
        assert!(parse_int("--1", 10).is_err() && parse_int("+-1", 10).is_err());
    }

    #[test]
    fn prefix_selects_the_base() {
        let good = [
            ("0", 0),
            ("10", 10),
            ("0x1F", 31),
            ("0X1f", 31),
            ("017", 15),
            ("0o17", 15),
            ("0b101", 5),
            ("1_000", 1000),
            ("0x_1_0", 16),
            ("0_7", 7),
            ("18446744073709551615", u64::MAX),
        ];
        for (text, value) in good {
            assert_eq!(unsigned(text, 0), Ok(value), "{text}");
        }
        for text in ["", "-1", "+1", "x", "08", "0x", "0b2", "1__0", "_1", "1_", "1.5", " 1", "é"]
        {
            assert_eq!(unsigned(text, 0), Err(NumberError::Syntax), "{text}");
        }
        assert_eq!(unsigned("18446744073709551616", 0), Err(NumberError::Range));
        assert_eq!(signed("-0x10", 0), Ok(-16));
        assert_eq!(signed("+5", 0), Ok(5));
        assert_eq!(signed("-9223372036854775808", 0), Ok(i64::MIN));
        assert_eq!(signed("9223372036854775808", 0), Err(NumberError::Range));
        assert_eq!(signed("--5", 0), Err(NumberError::Syntax));
    }

    #[test]
    fn booleans_parse_as_in_go() {
        assert_eq!(parse_bool("T").ok(), Some(true));
        assert_eq!(parse_bool("False").ok(), Some(false));
        assert_eq!(parse_bool("yes").ok(), None);
        assert_eq!(parse_bool("tRUE").ok(), None);
    }
}
