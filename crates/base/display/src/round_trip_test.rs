//! Shown text gives back the original, and redacted text does not give back its secret.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::process::Command;
use std::time::Duration;

use crate::{
    REDACTED, duration, json_string, line, parse_duration, parse_size, redact_text, shell_word,
    size,
};

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn a_shell_reads_quoted_words_back(words in prop::collection::vec("[^\0]{0,12}[^\0\n]", 1..9)) {
        let quoted = Vec::from_iter(words.iter().map(shell_word)).join(" ");
        let script = format!("printf '%s\\0' {quoted}");

        let output = Command::new("sh").args(["-c", &script]).output()?.stdout;

        prop_assert_eq!(String::from_utf8(output)?, words.join("\0") + "\0");
    }

    #[test]
    fn a_line_is_a_go_string_of_its_bytes(
        bytes in prop_oneof![any::<Vec<u8>>(), "(?s).*".prop_map(String::into_bytes)],
    ) {
        let quoted = format!("\"{}\"", line(&bytes, usize::MAX).replace('"', "\\\""));
        prop_assert_eq!(go_format::unquote(quoted.as_bytes()), Some((bytes, &[][..])));
    }

    #[test]
    fn a_shown_size_is_read_back_within_its_rounding(bytes in 0..1_u64 << 49, shift in 0..49) {
        let bytes = bytes >> shift;
        let read = parse_size(&size(bytes)).expect("a size");
        prop_assert!(read.abs_diff(bytes) <= bytes / 18, "{bytes} became {read}");
    }

    #[test]
    fn a_shown_duration_is_read_back_within_five_percent(nanos in 0..1_u64 << 58, shift in 0..58) {
        let time = Duration::from_nanos(nanos >> shift);
        let read = parse_duration(&duration(time)).expect("a duration").or_zero();
        prop_assert!(read.abs_diff(time) <= time / 20, "{time:?} became {read:?}");
    }

    #[test]
    fn redaction_hides_only_the_password_and_leaves_json_valid(
        before in "[^@A-Z]*",
        password in "[a-zA-Z0-9%!$*+=_~.-]{1,20}",
        after in "[^@A-Z]*",
    ) {
        let message = |password| format!("{before} https://root:{password}@host:2379 {after}");
        let logged = json_string(&message(password.as_str()));

        let read: String = serde_json::from_str(&redact_text(&logged))?;

        prop_assert_eq!(read, message(REDACTED));
    }
}
