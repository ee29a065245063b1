//! The memory for the keys of watchers.
//!
//! A watcher holds its range for as long as it lives, and a key can be as large as a request. So a
//! range with a long key takes its size from a budget. Any other range is not counted, and an
//! ordinary watch is never refused.
//!
//! Invariant: the budget is returned when the last reference to the keys is dropped, wherever the
//! hub has stored them.

use std::sync::Arc;

use activity::{Cause, Outcome};
use bytes::Bytes;
use flow::{Budget, Capacity, MemoryPlan, Pool};
use proto::error::Code;
use service::{Caller, Error, Share};
use types::KeyRange;

/// The longest key or range end that is not counted.
const ORDINARY_KEY_BYTES_MAX: usize = 4 << 10;
/// One connection gets this fraction of the budget, or else a single watcher.
const CONNECTION_DIVISOR: usize = 4;

const REFUSAL: &str = "etcdserver: too many watchers with keys above 4 KiB; cancel some, or raise \
                       --max-memory-bytes";

/// The budget of one server.
pub(crate) struct WatchKeys(Arc<Pool>);

impl WatchKeys {
    pub(crate) fn new(plan: &MemoryPlan) -> Self {
        let shared = plan.bytes(Budget::WatchKeys);
        let per_connection = shared / CONNECTION_DIVISOR;
        Self(
            plan.pool(Some(Budget::WatchKeys), Capacity { per_connection, ..Capacity::of(shared) }),
        )
    }

    /// Returns the same range, whose keys count against the budget if one of them is long.
    ///
    /// # Errors
    /// `ResourceExhausted` if there is no room. A watcher may live for ever, so waiting is no use.
    pub(crate) fn charge(&self, caller: &Caller, range: &KeyRange) -> Result<KeyRange, Error> {
        let start_len = range.start().len();
        let end_len = range.end().map_or(0, <[u8]>::len);
        if start_len.max(end_len) <= ORDINARY_KEY_BYTES_MAX {
            return Ok(range.clone());
        }

        let Some(permit) = self.0.try_acquire(caller.connection, start_len + end_len) else {
            caller.hold_back(Cause::Memory, Outcome::Refused);
            return Err(Error::new(Code::ResourceExhausted, REFUSAL));
        };
        let share = Share::new(permit);
        let charged = |key: &Bytes| share.attach(key.clone());
        Ok(match range {
            KeyRange::Key(key) => KeyRange::Key(charged(key)),
            KeyRange::Range(start, end) => KeyRange::Range(charged(start), charged(end)),
            KeyRange::From(start) => KeyRange::From(charged(start)),
            KeyRange::All => KeyRange::All,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use service::ConnectionId;

    #[test]
    fn long_keys_take_from_the_budget_until_they_are_dropped() {
        let plan = MemoryPlan::new(1 << 30);
        let keys = WatchKeys::new(&plan);
        let caller = Caller { connection: Some(ConnectionId::unique()), ..Caller::default() };
        let half = plan.bytes(Budget::WatchKeys) / CONNECTION_DIVISOR / 2;
        let long = KeyRange::Range(vec![1; half / 2].into(), vec![2; half / 2].into());
        let ordinary = KeyRange::Key(vec![1; ORDINARY_KEY_BYTES_MAX].into());

        let first = keys.charge(&caller, &long).unwrap();
        let _second = keys.charge(&caller, &long).unwrap();
        assert!(first == long);
        assert!(keys.charge(&caller, &long).is_err());
        assert!(keys.charge(&caller, &ordinary).is_ok());

        drop(first);
        assert!(keys.charge(&caller, &long).is_ok());

        let open_ended = KeyRange::From(vec![1; half].into());
        let third = keys.charge(&caller, &open_ended).unwrap();
        assert!(third == open_ended);
        assert!(keys.charge(&caller, &long).is_err());
    }
}
