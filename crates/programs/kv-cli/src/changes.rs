//! What `etcdutl get --changes` prints for `etcdctl history --from`, and the flags that take a time.
//!
//! The output is a series of [`Batch`]es, each after its length as a big-endian `u32`. It is complete
//! only if `etcdutl` exits with 0.

use cli::failure::Failure;
use cli::{Arguments, Flag};
use env::{Clock as _, RealClock};
use prost::Message;
use proto::mvccpb::Event;

/// The start of a period.
pub const SINCE: Flag<String> =
    Flag::new("since", "list changes from this time on: RFC 3339, or a duration ago such as 15m");

/// Also prints [`CASCADE_MS`] after the end of the period, as far as the backup has them.
pub const CASCADE: Flag<bool> =
    Flag::new("cascade", "with --changes, read on after --to-time, for `etcdctl revert`");
/// How long after its own deletion an object's dependents are sought.
pub const CASCADE_MS: u64 = 10 * 60 * 1000;

/// As `--rev` for a single key, starts at the last full snapshot.
pub const LAST_SNAPSHOT: i64 = i64::MAX;

/// Changes in revision order. Times are milliseconds since 1970.
#[derive(Clone, PartialEq, Message)]
pub struct Batch {
    /// The first event of a single key may be the value that it had before the changes. Only a
    /// Kubernetes object has its previous value; that of another key is empty.
    #[prost(message, repeated, tag = "1")]
    pub events: Vec<Event>,
    /// None of the events had happened at this time; 0 if no such time is known.
    #[prost(uint64, tag = "2")]
    pub after_ms: u64,
    /// All of them had happened at this time.
    #[prost(uint64, tag = "3")]
    pub by_ms: u64,
    /// The revision that the replay has reached.
    #[prost(int64, tag = "4")]
    pub revision: i64,
    /// The requested changes before this revision are compacted; 0 if none are.
    #[prost(int64, tag = "5")]
    pub compact_revision: i64,
}

impl Batch {
    /// The length and the message.
    #[must_use]
    pub fn to_frame(&self) -> Vec<u8> {
        let message = self.encode_to_vec();
        [&(message.len() as u32).to_be_bytes()[..], &message].concat()
    }
}

/// The time that a flag names, in milliseconds since 1970.
///
/// # Errors
/// If it is neither a time with a zone nor a duration ago.
pub fn time_of(arguments: &Arguments, flag: Flag<String>) -> Result<u64, Failure> {
    let text = arguments.get(flag);
    display::parse_time(&text, RealClock::new().wall().unix_millis())
        .map_err(|problem| Failure::arguments(format!("--{}={text:?} {problem}", flag.name())))
}
