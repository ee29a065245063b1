//! Error codes, and the reasons for which a connection closes.

use std::fmt;

/// The code of a RST_STREAM or GOAWAY frame (RFC 9113, section 7).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ErrorCode(pub u32);

impl ErrorCode {
    /// A graceful shutdown, or a response that needs no more of its request.
    pub const NO_ERROR: Self = Self(0);
    /// A violation that has no more specific code.
    pub const PROTOCOL_ERROR: Self = Self(1);
    /// The response cannot be completed.
    pub const INTERNAL_ERROR: Self = Self(2);
    /// A window was exceeded or has overflowed.
    pub const FLOW_CONTROL_ERROR: Self = Self(3);
    /// A frame arrived after the end of its stream.
    pub const STREAM_CLOSED: Self = Self(5);
    /// A frame's length is invalid for its type.
    pub const FRAME_SIZE_ERROR: Self = Self(6);
    /// The request was not processed, so the client may retry it.
    pub const REFUSED_STREAM: Self = Self(7);
    /// The stream is no longer needed.
    pub const CANCEL: Self = Self(8);
    /// A header block is not valid HPACK.
    pub const COMPRESSION_ERROR: Self = Self(9);
    /// The peer causes excessive load.
    pub const ENHANCE_YOUR_CALM: Self = Self(11);

    /// A connection error with this code.
    pub(crate) const fn because(self, reason: &'static str) -> Closed {
        Closed::Error { code: self, reason }
    }
}

/// Why a connection has closed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Closed {
    /// A graceful shutdown has finished.
    Drained,
    /// The client did not react to a ping.
    KeepaliveTimeout,
    /// The client pinged more often than the policy allows.
    TooManyPings,
    /// The server has failed, and cannot complete its responses.
    ServerFailed,
    /// A connection error.
    Error {
        /// The code of the GOAWAY frame.
        code: ErrorCode,
        /// The debug data of the GOAWAY frame.
        reason: &'static str,
    },
}

impl Closed {
    /// The code and the debug data of the GOAWAY frame.
    pub(crate) const fn goaway(self) -> (ErrorCode, &'static str) {
        match self {
            Self::Drained => (ErrorCode::NO_ERROR, ""),
            Self::KeepaliveTimeout => (ErrorCode::NO_ERROR, "keepalive ping timed out"),
            // gRPC clients know by this text that they must ping less often.
            Self::TooManyPings => (ErrorCode::ENHANCE_YOUR_CALM, "too_many_pings"),
            // With an error code, some gRPC clients would report `Internal`, and not try another server.
            Self::ServerFailed => (ErrorCode::NO_ERROR, "the server has failed"),
            Self::Error { code, reason } => (code, reason),
        }
    }
}

impl fmt::Display for Closed {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Drained => formatter.write_str("graceful shutdown"),
            Self::KeepaliveTimeout => formatter.write_str("keepalive ping timed out"),
            Self::TooManyPings => formatter.write_str("got too many pings from the client"),
            Self::ServerFailed => formatter.write_str("the server has failed"),
            Self::Error { code, reason } => write!(formatter, "HTTP/2 error {}: {reason}", code.0),
        }
    }
}

impl std::error::Error for Closed {}
