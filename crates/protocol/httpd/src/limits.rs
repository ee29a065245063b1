//! The limits of a connection. Each is above what real clients do; `docs/limits.md` lists them.

use std::time::Duration;

/// How long a new connection may take to send HTTP/2's preface or the head of its first request.
/// After that it may idle without limit, as with Go etcd.
pub const FIRST_BYTES_TIMEOUT: Duration = Duration::from_secs(10);
/// The idle time before a TCP keep-alive probe, and between probes. Without probes a client that
/// vanished would keep its connection and its watches forever.
pub const PROBE_INTERVAL: Duration = Duration::from_secs(30);
/// Connections that wait to be accepted. The kernel lowers it to `net.core.somaxconn`, which is
/// what Go uses.
pub const BACKLOG: u32 = 65_535;
/// The headers of one request, in bytes: the default of Go's `net/http`.
pub const HEADER_BYTES_MAX: u32 = 1 << 20;
/// The number of headers in one HTTP/1 request. hyper reserves room for them at each request.
pub const HTTP1_HEADERS_MAX: usize = 1024;
/// HTTP/2 flow control: a stream's default and largest window, in bytes.
pub const STREAM_WINDOW_BYTES: u32 = 1 << 20;
/// A stream's window grows by this factor once there is memory for its request.
pub const WIDENING: u32 = 16;
/// A connection's window has room for this many stream windows.
pub const CONNECTION_WINDOW_STREAMS: u32 = 512;
/// HTTP/2 flow control: a connection's largest window, in bytes. grpc-go does not limit this at
/// all.
pub const CONNECTION_WINDOW_BYTES: u32 = 128 << 20;
/// What one stream may buffer for a slow reader, as a multiple of the stream window.
pub const SEND_BUFFER_WINDOWS: u32 = 4;
/// The most that one stream may buffer, in bytes.
pub const SEND_BUFFER_BYTES_MAX: u32 = 256 << 10;
/// The finished responses that a connection may have unsent, in bytes. Above it, new requests wait.
pub const UNSENT_BYTES_MAX: usize = 128 << 20;
/// What the kernel may queue for a connection besides the data in flight, in bytes.
pub const KERNEL_UNSENT_BYTES_MAX: u32 = 128 << 10;
/// The encrypted output that a TLS connection may buffer, in bytes. It holds one write of HTTP/2.
pub const TLS_BUFFER_BYTES_MAX: usize = 320 << 10;
/// The default time that requests get to finish in a graceful shutdown.
pub const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a connection that the server has shut down waits for the client to close it.
pub const LINGER_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a connection to a full listener may send requests.
pub const PROBE_REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// How much longer their responses may take.
pub const PROBE_RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
