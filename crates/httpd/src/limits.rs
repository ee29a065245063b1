//! The limits of a connection. Each is above what real clients do; `docs/security.md` lists them.

use std::time::Duration;

/// How long a new connection may take to send HTTP/2's preface or the head of its first request.
/// After that it may idle without limit, as with Go etcd.
pub const FIRST_BYTES_TIMEOUT: Duration = Duration::from_secs(10);
/// The idle time before a TCP keep-alive probe, and between probes. Without probes a client that
/// vanished would keep its connection and its watches forever.
pub const PROBE_INTERVAL: Duration = Duration::from_secs(30);
/// Connections that wait to be accepted. The kernel lowers it to `net.core.somaxconn`, which is what
/// Go uses.
pub const BACKLOG: u32 = 65_535;
/// The headers of one request, in bytes: the default of Go's `net/http`.
pub const HEADER_BYTES_MAX: u32 = 1 << 20;
/// The number of headers in one HTTP/1 request. hyper reserves room for them at each request.
pub const HTTP1_HEADERS_MAX: usize = 1024;
/// HTTP/2 flow control: a stream's window, in bytes.
pub const STREAM_WINDOW_BYTES: u32 = 1 << 20;
/// HTTP/2 flow control: a connection's window, in bytes. grpc-go does not limit this at all.
///
/// h2 charges about 256 bytes for each small unread frame and closes the connection when they sum
/// to half this window. A stream window full of lease keep-alives, which a stall produces, must fit.
pub const CONNECTION_WINDOW_BYTES: u32 = 128 << 20;
/// What one stream may buffer for a slow reader, in bytes.
pub const SEND_BUFFER_BYTES_MAX: usize = 256 << 10;
/// Streams that a client has reset before the server read them. After a stall, these are all calls
/// that timed out meanwhile.
pub const PENDING_RESETS_MAX: usize = 32_768;
/// Streams that the server resets for a protocol error, over the life of a connection. A frame that
/// was in flight when its call ended can count as one.
pub const ERROR_RESETS_MAX: usize = 100_000;
/// Pings that may come too soon, without a response in between, before the connection is closed.
pub const PING_STRIKES_MAX: u32 = 2;
/// The shortest interval between a client's pings while it has no call open.
pub const IDLE_PING_MIN_TIME: Duration = Duration::from_secs(7200);
/// The default time that requests get to finish in a graceful shutdown.
pub const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a connection that the server has shut down waits for the client to close it.
pub const LINGER_TIMEOUT: Duration = Duration::from_secs(1);
