//! Behaviour of grpc-go's server that tonic lacks or implements differently: metadata validation,
//! deadlines and error texts.
//!
//! Does not know services or methods.

use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue, Response};
use tonic::{Code, Status};

use crate::unary::GrpcBody;

const TIMEOUT: &str = "grpc-timeout";
const ENCODING: &str = "grpc-encoding";
const STATUS: HeaderName = HeaderName::from_static("grpc-status");
const MESSAGE: HeaderName = HeaderName::from_static("grpc-message");
/// The most digits in a `grpc-timeout`, excluding the unit.
const TIMEOUT_DIGITS_MAX: usize = 8;
/// The suffix of the keys of binary metadata.
const BINARY: &str = "-bin";

/// Validates a request's metadata. Returns the call's timeout, if it has one.
///
/// # Errors
/// The status to reject the request with.
pub(crate) fn check_metadata(headers: &HeaderMap) -> Result<Option<Duration>, Status> {
    for (name, value) in headers {
        if name.as_str().ends_with(BINARY) && !is_base64(value.as_bytes()) {
            let text_value = String::from_utf8_lossy(value.as_bytes());
            return Err(Status::internal(format!(
                "malformed binary metadata {text_value:?} in header \"{name}\": illegal base64 data"
            )));
        }
    }
    if let Some(encoding) = headers.get(ENCODING).filter(|encoding| !is_known(encoding)) {
        let text_value = String::from_utf8_lossy(encoding.as_bytes());
        return Err(Status::unimplemented(format!(
            "grpc: Decompressor is not installed for grpc-encoding {text_value:?}"
        )));
    }
    headers.get(TIMEOUT).map(timeout).transpose()
}

/// Whether this message encoding is supported.
fn is_known(encoding: &HeaderValue) -> bool {
    matches!(encoding.as_bytes(), b"" | b"identity" | b"gzip")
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
fn timeout(value: &HeaderValue) -> Result<Duration, Status> {
    let text = value.to_str().unwrap_or_default();
    let malformed = |reason: String| Status::internal(format!("malformed grpc-timeout: {reason}"));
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

/// The response to a call whose deadline has passed.
pub(crate) fn deadline_exceeded() -> Response<GrpcBody> {
    Status::deadline_exceeded("context deadline exceeded").into_http()
}

/// The status for a method that the service does not have.
pub(crate) fn unknown_method(service: &str, method: &str) -> Status {
    Status::unimplemented(format!("unknown method {method} for service {service}"))
}

/// Replaces tonic's text with grpc-go's in a response that consists only of a status.
pub(crate) fn reword(response: &mut Response<GrpcBody>, service: &str, method: &str) {
    let headers = response.headers();
    let Some(code) = headers.get(&STATUS) else { return };
    let is_unknown_method =
        Code::from_bytes(code.as_bytes()) == Code::Unimplemented && !headers.contains_key(&MESSAGE);
    let status = if is_unknown_method {
        unknown_method(service, method)
    } else {
        match response.extensions().get::<Status>().and_then(too_large) {
            Some(status) => status,
            None => return,
        }
    };
    *response = status.into_http();
}

/// Like [`reword`], for the status of a failed request stream.
pub(crate) fn reworded(status: Status) -> Status {
    too_large(&status).unwrap_or(status)
}

/// grpc-go's status for tonic's "message length too large".
fn too_large(status: &Status) -> Option<Status> {
    let is_length = status.message().starts_with("Error, decoded message length too large");
    if status.code() != Code::OutOfRange || !is_length {
        return None;
    }
    let mut numbers = status.message().split(' ').filter_map(|word| word.parse::<u64>().ok());
    let (found, limit) = (numbers.next()?, numbers.next()?);
    Some(Status::resource_exhausted(format!(
        "grpc: received message larger than max ({found} vs. {limit})"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn timeout_of(text: &str) -> Result<Duration, String> {
        let value = HeaderValue::from_str(text).expect("a header value");
        timeout(&value).map_err(|status| status.message().to_owned())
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
        let check = |encoding: &'static str| {
            let mut headers = HeaderMap::new();
            headers.insert(ENCODING, HeaderValue::from_static(encoding));
            check_metadata(&headers).map_err(|status| (status.code(), status.message().to_owned()))
        };
        for known in ["", "identity", "gzip"] {
            assert_eq!(check(known), Ok(None), "{known}");
        }
        let text = "grpc: Decompressor is not installed for grpc-encoding \"snappy\"".to_owned();
        assert_eq!(check("snappy"), Err((Code::Unimplemented, text)));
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
