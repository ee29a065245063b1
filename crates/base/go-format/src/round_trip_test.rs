//! What is written in one of Go's formats is read back unchanged.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use crate::{GoDuration, is_printable, json, parse_duration, quote, strconv, unquote};

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn quoted_bytes_are_printable_and_read_back(
        bytes in prop_oneof![any::<Vec<u8>>(), "(?s).*".prop_map(String::into_bytes)],
        rest in any::<Vec<u8>>(),
    ) {
        let quoted = quote(&bytes);
        prop_assert!(quoted.chars().all(is_printable));

        let line = [quoted.as_bytes(), &rest].concat();
        prop_assert_eq!(unquote(&line), Some((bytes, &rest[..])));
    }

    #[test]
    fn json_strings_are_read_back(text in "(?s).*") {
        prop_assert_eq!(serde_json::from_str::<String>(&json::string(&text))?, text);
    }

    #[test]
    fn numbers_are_read_back_in_every_base(number: i64) {
        let sign = if number < 0 { "-" } else { "" };
        let size = number.unsigned_abs();
        for digits in [
            format!("{size}"),
            format!("{size:#x}"),
            format!("{size:#o}"),
            format!("0{size:o}"),
            format!("{size:#b}"),
        ] {
            prop_assert_eq!(strconv::parse_int(&format!("{sign}{digits}"), 0), Ok(number));
        }
    }

    #[test]
    fn durations_of_every_magnitude_are_read_back(nanoseconds: i64, shift in 0..64) {
        let duration = GoDuration(nanoseconds >> shift);
        prop_assert_eq!(parse_duration(&duration.to_string()), Ok(duration));
    }
}
