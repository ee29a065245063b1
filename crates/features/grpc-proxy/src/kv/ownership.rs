//! The keys that this proxy owns under the leasing protocol, with their values.
//!
//! Invariant: a value is returned only between a successful acquisition and the key's release, and
//! only before the session's deadline. A release that overtakes the acquisition's response wins.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::RangeResponse;
use tokio::time::Instant;

/// How long a key is not acquired after an attempt or a release, so that writers get their turn.
const ACQUIRE_BACKOFF: Duration = Duration::from_secs(2);
const KEYS_MAX: usize = 10_000;
const BYTES_MAX: usize = 64 << 20;

struct Entry {
    /// When the key was last requested or released.
    since: Instant,
    /// The number of the acquisition that may store a value; 0 after a release.
    attempt: u64,
    value: Option<RangeResponse>,
}

impl Entry {
    fn is_in_use(&self, now: Instant) -> bool {
        self.value.is_some() || now < self.since + ACQUIRE_BACKOFF
    }
}

/// An attempt to acquire a key.
pub struct Attempt {
    /// The session's lease.
    pub lease: i64,
    number: u64,
}

#[derive(Default)]
pub struct Ownership {
    /// The lease of the current session, and its deadline.
    session: Option<(i64, Instant)>,
    keys: HashMap<Bytes, Entry>,
    /// The size of the values.
    bytes: usize,
    attempts: u64,
    /// When unused entries were last removed.
    swept_at: Option<Instant>,
}

impl Ownership {
    pub fn set_session(&mut self, lease: i64, deadline: Instant) {
        self.session = Some((lease, deadline));
    }

    /// Forgets the session and all keys.
    pub fn clear(&mut self) {
        *self = Self { attempts: self.attempts, ..Self::default() };
    }

    pub fn get(&self, key: &[u8], now: Instant) -> Option<RangeResponse> {
        self.lease(now)?;
        self.keys.get(key)?.value.clone()
    }

    /// Starts an acquisition, unless the key is backing off or there is no session or no room.
    pub fn begin(&mut self, key: &[u8], now: Instant) -> Option<Attempt> {
        let lease = self.lease(now)?;
        if self.swept_at.is_none_or(|swept_at| now >= swept_at + ACQUIRE_BACKOFF) {
            self.keys.retain(|_, entry| entry.is_in_use(now));
            self.swept_at = Some(now);
        }

        let is_full = self.keys.len() >= KEYS_MAX || self.bytes >= BYTES_MAX;
        if is_full || self.keys.get(key).is_some_and(|entry| entry.is_in_use(now)) {
            return None;
        }

        self.attempts += 1;
        let entry = Entry { since: now, attempt: self.attempts, value: None };
        self.keys.insert(Bytes::copy_from_slice(key), entry);
        Some(Attempt { lease, number: self.attempts })
    }

    /// Stores the value that a successful acquisition read.
    pub fn finish(&mut self, key: &[u8], attempt: &Attempt, value: &RangeResponse) {
        if let Some(entry) = self.keys.get_mut(key).filter(|it| it.attempt == attempt.number) {
            self.bytes += value.encoded_len();
            entry.value = Some(value.clone());
        }
    }

    pub fn release(&mut self, key: &[u8], now: Instant) {
        if let Some(entry) = self.keys.get_mut(key) {
            self.bytes -= entry.value.as_ref().map_or(0, Message::encoded_len);
            *entry = Entry { since: now, attempt: 0, value: None };
        }
    }

    fn lease(&self, now: Instant) -> Option<i64> {
        self.session.filter(|(_, deadline)| now < *deadline).map(|(lease, _)| lease)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL: Duration = Duration::from_secs(60);

    #[test]
    fn value_is_served_until_the_session_deadline() {
        let mut owned = Ownership::default();
        let now = Instant::now();
        assert!(owned.begin(b"a", now).is_none());
        owned.set_session(7, now + TTL);
        let attempt = owned.begin(b"a", now).unwrap();
        owned.finish(b"a", &attempt, &RangeResponse::default());
        assert!(owned.get(b"a", now + TTL / 2).is_some());
        assert!(owned.get(b"a", now + TTL).is_none());
    }

    #[test]
    fn release_overtakes_an_acquisition_and_delays_the_next() {
        let mut owned = Ownership::default();
        let now = Instant::now();
        owned.set_session(7, now + TTL);
        let attempt = owned.begin(b"a", now).unwrap();
        owned.release(b"a", now);
        assert!(owned.begin(b"a", now).is_none());
        assert!(owned.begin(b"a", now + ACQUIRE_BACKOFF).is_some());
        owned.finish(b"a", &attempt, &RangeResponse::default());
        assert!(owned.get(b"a", now).is_none());
    }
}
