//! grpc-go's checks of metadata values, with its error texts.

use std::time::Duration;

use proto::error::{Code, Status};

/// The most digits in a `grpc-timeout`, excluding the unit.
const TIMEOUT_DIGITS_MAX: usize = 8;

/// Checks the value of a key that ends with `-bin`.
pub(super) fn check_binary(name: &[u8], value: &[u8]) -> Result<(), Status> {
    if is_base64(value) {
        return Ok(());
    }
    let name = String::from_utf8_lossy(name);
    let value = String::from_utf8_lossy(value);
    let text =
        format!("malformed binary metadata {value:?} in header \"{name}\": illegal base64 data");
    Err(Status::new(Code::Internal, text))
}

/// Parses `grpc-encoding`.
pub(super) fn is_gzip(encoding: &[u8]) -> Result<bool, Status> {
    if matches!(encoding, b"" | b"identity" | b"gzip") {
        return Ok(encoding == b"gzip");
    }
    let encoding = String::from_utf8_lossy(encoding);
    let text = format!("grpc: Decompressor is not installed for grpc-encoding {encoding:?}");
    Err(Status::new(Code::Unimplemented, text))
}

/// Standard base64, with or without padding. Multiple values are separated by commas.
fn is_base64(text: &[u8]) -> bool {
    let is_digit = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/');
    text.split(|byte| *byte == b',').map(<[u8]>::trim_ascii).all(|value| {
        let digits = value.iter().take_while(|byte| is_digit(byte)).count();
        let padding = value.len() - digits;
        let is_padded = padding > 0;
        value[digits..].iter().all(|byte| *byte == b'=')
            && digits % 4 != 1
            && (!is_padded || (padding <= 2 && value.len() % 4 == 0))
    })
}

/// Parses `<digits><unit>`. A negative timeout has already expired.
pub(super) fn timeout(value: &[u8]) -> Result<Duration, Status> {
    let text = str::from_utf8(value).unwrap_or_default();
    let malformed =
        |reason: String| Status::new(Code::Internal, format!("malformed grpc-timeout: {reason}"));

    let Some((unit_at, unit)) = text.char_indices().next_back().filter(|(at, _)| *at > 0) else {
        return Err(malformed(format!("transport: timeout string is too short: {text:?}")));
    };
    if unit_at > TIMEOUT_DIGITS_MAX {
        return Err(malformed(format!("transport: timeout string is too long: {text:?}")));
    }

    let unit = match unit {
        'H' => Duration::from_secs(3600),
        'M' => Duration::from_secs(60),
        'S' => Duration::from_secs(1),
        'm' => Duration::from_millis(1),
        'u' => Duration::from_micros(1),
        'n' => Duration::from_nanos(1),
        _ => {
            return Err(malformed(format!("transport: timeout unit is not recognized: {text:?}")));
        }
    };

    let digits = &text[..unit_at];
    let number: i32 = digits
        .parse()
        .map_err(|_| malformed(format!("strconv.ParseInt: parsing {digits:?}: invalid syntax")))?;
    Ok(unit.saturating_mul(number.try_into().unwrap_or(0)))
}

/// The largest request that grpc-go is sure to keep for sending it again. Its buffer has 256 KiB.
pub(crate) const REPLAY_BYTES_MAX: usize = 255 << 10;

/// The status after which clientv3 sends even a write again (`isSafeRetryMutableRPC`).
pub(crate) fn unsent() -> Status {
    Status::new(Code::Unavailable, "there is no connection available")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn timeout_of(text: &str) -> Result<Duration, String> {
        timeout(text.as_bytes()).map_err(|status| status.message.into_owned())
    }

    #[test]
    fn timeouts_are_parsed_like_grpc_go() {
        for (text, expected) in [
            ("5S", Duration::from_secs(5)),
            ("99999999H", Duration::from_secs(99_999_999 * 3600)),
            ("20m", Duration::from_millis(20)),
            ("0n", Duration::ZERO),
            ("-1S", Duration::ZERO),
        ] {
            assert_eq!(timeout_of(text), Ok(expected), "{text}");
        }
        for (text, reason) in [
            ("", "transport: timeout string is too short: \"\""),
            ("S", "transport: timeout string is too short: \"S\""),
            ("123456789S", "transport: timeout string is too long: \"123456789S\""),
            ("5s", "transport: timeout unit is not recognized: \"5s\""),
            ("xS", "strconv.ParseInt: parsing \"x\": invalid syntax"),
        ] {
            let expected = format!("malformed grpc-timeout: {reason}");
            assert_eq!(timeout_of(text), Err(expected), "{text}");
        }
    }

    #[test]
    fn unknown_compression_is_rejected_with_grpc_go_text() {
        for known in ["", "identity", "gzip"] {
            assert_eq!(is_gzip(known.as_bytes()), Ok(known == "gzip"), "{known}");
        }
        let text = "grpc: Decompressor is not installed for grpc-encoding \"snappy\"";
        assert_eq!(is_gzip(b"snappy"), Err(Status::new(Code::Unimplemented, text)));
    }

    #[test]
    fn binary_metadata_must_be_base64() {
        for good in ["", "QQ==", "QQ", "QUJD", "QUI=", "QUI", "QQ==, QUJD"] {
            assert!(is_base64(good.as_bytes()), "{good}");
        }
        for bad in ["!!!!", "Q", "QQ=", "QQ===", "Q=Q=", "QUJD,%"] {
            assert!(!is_base64(bad.as_bytes()), "{bad}");
        }
    }
}
