//! The transport's size limits, count limits and timeouts.

use std::time::Duration;

/// How long a stream may be silent, or a write blocked, before the stream counts as broken. This is
/// the default and the minimum of `--raft-read-timeout` and `--raft-write-timeout`.
pub const STREAM_TIMEOUT: Duration = Duration::from_secs(5);
/// The dial timeout at the default election timeout. The timeouts for probes, posts, stalled
/// snapshots and opening a stream are given for this value, and grow in proportion to a longer one.
pub const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
/// The interval between attempts to open a stream.
pub const REDIAL_INTERVAL: Duration = Duration::from_millis(100);
/// The first interval between attempts to reopen a lost stream. It doubles up to
/// [`REDIAL_INTERVAL`].
pub const FIRST_REDIAL_INTERVAL: Duration = Duration::from_millis(5);
/// For how long after the loss of a stream a refused dial is reported as the peer's exit.
pub const EXIT_REPORT_PERIOD: Duration = Duration::from_secs(1);
/// The interval between probes of a peer. Shorter than [`STREAM_TIMEOUT`], after which Go closes
/// idle connections.
pub const PROBE_INTERVAL: Duration = Duration::from_secs(4);
/// The timeout of a posted message. A peer responds once its raft has accepted the message.
pub const POST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the receiver of a snapshot waits for further data.
pub const SNAPSHOT_STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the sender's socket may take no data. Before a proxy, its buffer grows to 4 MiB, of
/// which up to half must drain first. A dead host fails the connection sooner.
pub const SNAPSHOT_SEND_TIMEOUT: Duration = Duration::from_secs(120);
/// How long the receiver may take to persist a fully sent snapshot and respond.
pub const SNAPSHOT_RESPONSE_TIMEOUT: Duration = Duration::from_secs(600);

/// The maximum number of messages in one stream's queue.
pub const STREAM_MESSAGES_MAX: usize = 4096;
/// The maximum number of messages in one peer's pipeline queue.
pub const PIPELINE_MESSAGES_MAX: usize = 64;
/// The number of pipeline connections per peer.
pub const PIPELINE_CONNECTIONS: usize = 4;
/// The maximum size of one outgoing queue, in bytes. A single larger message is still accepted.
pub const OUTGOING_BYTES_MAX: usize = 128 << 20;
/// The maximum number of one peer's messages queued for raft. The same limit applies separately to
/// its proposals.
pub const INBOUND_MESSAGES_MAX: usize = 4096;
/// The maximum size of one peer's messages queued for raft, in bytes, and separately of its
/// proposals. A single larger message is still accepted.
pub const INBOUND_BYTES_MAX: usize = 128 << 20;

/// The maximum size of a message, as in Go.
pub const MESSAGE_BYTES_MAX: usize = 512 << 20;
/// The maximum size of the message that precedes a snapshot's database, as in Go.
pub const SNAPSHOT_MESSAGE_BYTES_MAX: usize = 64 << 20;
/// The maximum number of one peer's posted messages read concurrently; further ones wait.
pub const POSTS_MAX: usize = 64;
/// The maximum number of snapshots sent concurrently, to all peers; further ones fail.
pub const SNAPSHOTS_SENT_MAX: usize = 16;
/// The maximum number of snapshots received concurrently from one peer; further ones are rejected.
pub const SNAPSHOTS_RECEIVED_MAX: usize = 4;
/// The maximum number of remotes: senders known only from their own headers. No messages are sent
/// to further ones.
pub const REMOTES_MAX: usize = 64;
/// The maximum size of the response to a post or probe, in bytes.
pub const RESPONSE_BYTES_MAX: usize = 64 << 10;
