//! The gzip content coding of a response (RFC 9110, 12.5.3).

use std::io::Write;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use http::HeaderMap;
use http::header::ACCEPT_ENCODING;
use tokio::sync::Semaphore;

/// One compression at a time, so that any number of scrapers occupies at most one core.
static COMPRESSING: Semaphore = Semaphore::const_new(1);

/// Whether `Accept-Encoding` names gzip with a weight above zero.
pub(crate) fn is_accepted(headers: &HeaderMap) -> bool {
    let lines = headers.get_all(ACCEPT_ENCODING).iter().filter_map(|line| line.to_str().ok());
    lines.flat_map(|line| line.split(',')).any(|item| {
        let (coding, weight) = item.split_once(';').unwrap_or((item, "q=1"));
        let weight = weight.split_once('=').and_then(|(_, it)| it.trim().parse::<f32>().ok());
        coding.trim().eq_ignore_ascii_case("gzip") && weight.is_some_and(|weight| weight > 0.0)
    })
}

/// Compresses off the serving threads. `None` if the runtime shuts down.
pub(crate) async fn compress(body: Bytes) -> Option<Vec<u8>> {
    let permit = COMPRESSING.acquire().await.ok()?;
    let compressing = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(&body)?;
        encoder.finish()
    });
    compressing.await.ok()?.ok()
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    #[test]
    fn gzip_must_be_named_with_a_positive_weight() {
        let accepts = |value| {
            is_accepted(&HeaderMap::from_iter([(ACCEPT_ENCODING, HeaderValue::from_static(value))]))
        };
        for value in ["gzip", "GZip", "zstd, gzip", "br;q=1, gzip ; q=0.5"] {
            assert!(accepts(value), "{value}");
        }
        for value in ["", "identity", "gzipped", "gzip;q=0", "br, gzip;q=0.000", "gzip;q=x"] {
            assert!(!accepts(value), "{value}");
        }
    }
}
