//! The settings and limits of a connection. Each limit is above what real clients do.

use std::time::Duration;

/// Open streams per connection, whatever [`Config::max_concurrent_streams`] says.
pub(crate) const STREAMS_MAX: u32 = 1 << 18;
/// Response data enters the output buffer only while less than this is unwritten. It is also how
/// much of other streams' data a new response may have to wait for.
pub(crate) const OUTPUT_DATA_BYTES_MAX: usize = 256 << 10;
/// No input is wanted while more than this is unwritten.
pub(crate) const OUTPUT_BYTES_MAX: usize = 1 << 20;
/// Smaller pieces of shared data are copied, which is cheaper than another slice to write.
pub(crate) const SHARED_BYTES_MIN: usize = 2 << 10;
/// The longest that the acknowledgement of a ping waits for a response to be written with. It is
/// the time for which Linux delays a TCP acknowledgement.
/// Without the wait, the benchmark `put-100` takes 33% more CPU time.
pub(crate) const PING_ACK_DELAY_MAX: Duration = Duration::from_millis(40);
/// How long a graceful shutdown waits for the acknowledgement of its ping.
pub(crate) const SHUTDOWN_PING_TIMEOUT: Duration = Duration::from_secs(1);

/// The settings of a connection.
#[derive(Clone, Debug)]
pub struct Config {
    /// Further streams are refused. `u32::MAX` is not advertised to the client.
    pub max_concurrent_streams: u32,
    /// The unreleased request bytes of one stream. A client may use 65,535 in any case, because it
    /// may not have seen the setting yet.
    pub stream_window: u32,
    /// The window of a stream after [`Connection::widen`](crate::Connection::widen).
    pub wide_stream_window: u32,
    /// The unreleased request bytes of all streams. Values below 65,535 are raised to that.
    pub connection_window: u32,
    /// The size of a request's headers, as `SETTINGS_MAX_HEADER_LIST_SIZE` counts it. A larger
    /// request gets status 431, and one of more than twice the size closes the connection.
    pub header_bytes_max: u32,
    /// A stream is writable while its queue is smaller than this.
    pub send_buffer_bytes: usize,
    /// The shortest interval between a client's pings while a call is open. `None` allows all pings.
    pub ping_min_time: Option<Duration>,
    /// When the server pings a silent client.
    pub keepalive: Option<Keepalive>,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            max_concurrent_streams: u32::MAX,
            stream_window: 1 << 20,
            wide_stream_window: 1 << 20,
            connection_window: 128 << 20,
            header_bytes_max: 1 << 20,
            send_buffer_bytes: 256 << 10,
            ping_min_time: None,
            keepalive: None,
        }
    }
}

/// The timing of the server's pings.
#[derive(Clone, Copy, Debug)]
pub struct Keepalive {
    /// The time without input after which the server pings.
    pub interval: Duration,
    /// The time without input after a ping, after which the connection is closed.
    pub timeout: Duration,
}
