//! Tells HTTP/2 from HTTP/1 by a connection's first bytes.

use std::io::{self, Cursor};
use std::pin::Pin;
use std::task::{Context, Poll};

use http2::PREFACE;
use tokio::io::{
    AsyncRead, AsyncReadExt, AsyncWrite, Chain, Join, ReadBuf, ReadHalf, Take, WriteHalf, join,
    split,
};

/// A longer first line is left to the HTTP/1 parser.
const LINE_BYTES_MAX: usize = 4096;

/// The protocol of a connection.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Protocol {
    /// With the bytes that were read. The HTTP/1 parser may still reject them.
    Http1(Vec<u8>),
    /// Exactly the preface was read.
    Http2,
    /// A line of text that starts neither. It gets no response, as in Go etcd.
    Unknown,
}

/// Reads until the protocol is known.
pub(crate) async fn detect(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Protocol> {
    let mut bytes = Vec::new();
    // Nothing beyond the preface is read, because the HTTP/2 driver takes over the socket itself.
    while PREFACE.starts_with(&bytes) {
        let missing = PREFACE.len() - bytes.len();
        if missing == 0 {
            return Ok(Protocol::Http2);
        }
        if !read_more(stream, &mut bytes, missing).await? {
            break;
        }
    }

    // It is not HTTP/2. Read the first line, which for HTTP/1 ends with the version.
    loop {
        let missing = LINE_BYTES_MAX - bytes.len();
        match bytes.iter().position(u8::is_ascii_control) {
            Some(end) => {
                let is_line = end > 0 && matches!(bytes[end], b'\r' | b'\n');
                let is_unknown = is_line && !bytes[..end - 1].ends_with(b" HTTP/1.");
                return Ok(if is_unknown { Protocol::Unknown } else { Protocol::Http1(bytes) });
            }
            None if missing > 0 && read_more(stream, &mut bytes, missing).await? => {}
            None => return Ok(Protocol::Http1(bytes)),
        }
    }
}

/// Appends at most `limit` bytes. Returns `false` at the end of the input.
async fn read_more(
    stream: &mut (impl AsyncRead + Unpin),
    bytes: &mut Vec<u8>,
    limit: usize,
) -> io::Result<bool> {
    bytes.reserve(limit);
    Ok(stream.take(limit as u64).read_buf(bytes).await? > 0)
}

/// A stream that yields `first`, which was already read from `stream`, and then the rest in reads
/// of less than `buffer_bytes`.
pub(crate) fn rewind<S: AsyncRead + AsyncWrite>(
    first: Vec<u8>,
    stream: S,
    buffer_bytes: usize,
) -> Rewound<S> {
    let (reader, writer) = split(stream);
    let reader = ShortReads { reader: reader.take(0), bytes_max: buffer_bytes.max(2) - 1 };
    join(Cursor::new(first).chain(reader), writer)
}

/// The result of [`rewind`].
pub(crate) type Rewound<S> = Join<Chain<Cursor<Vec<u8>>, ShortReads<S>>, WriteHalf<S>>;

/// Limits each read. hyper doubles a connection's buffer whenever a read fills it, up to the limit
/// on headers, and keeps that memory.
pub(crate) struct ShortReads<S> {
    reader: Take<ReadHalf<S>>,
    bytes_max: usize,
}

impl<S: AsyncRead> AsyncRead for ShortReads<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { reader, bytes_max } = self.get_mut();
        reader.set_limit(*bytes_max as u64);
        Pin::new(reader).poll_read(context, buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn first_line_selects_the_protocol() {
        let mut input = &[PREFACE, b"frames"].concat()[..];
        assert_eq!(detect(&mut input).await.unwrap(), Protocol::Http2);
        assert_eq!(input, b"frames");
        for text in ["GET /a/path/longer/than/the/preface HTTP/1.1\r\n", "\r\nGET", "\x16\x03", "P"]
        {
            let detected = detect(&mut text.as_bytes()).await.unwrap();
            assert_eq!(detected, Protocol::Http1(text.into()), "{text}");
        }
        for text in ["SSH-2.0-OpenSSH_9.2\r\n", "PRI * HTTP/2.0\r\n\r\nXX", "GET /\n"] {
            assert_eq!(detect(&mut text.as_bytes()).await.unwrap(), Protocol::Unknown, "{text}");
        }
    }
}
