//! The responses to serializable ranges, by token and request.
//!
//! A read reserves its entry before it is sent, and a write removes the entries that it overlaps
//! after it has finished. A response that raced with a write thus finds its reservation gone.
//!
//! Invariants: no response is returned later than [`LIFETIME`] after its request was sent, which
//! bounds the effect of writes that bypass the proxy. The cache holds at most [`ENTRIES_MAX`]
//! entries and [`BYTES_MAX`] bytes.

use std::time::{Duration, Instant};

use bytes::Bytes;
use lru::LruCache;
use prost::Message;
use proto::etcdserverpb::RangeRequest;
use proto::raw::RangeResponse;
use telemetry::Gauge;
use types::KeyRange;

const LIFETIME: Duration = Duration::from_secs(2);
/// Go's limit.
const ENTRIES_MAX: usize = 2048;
const BYTES_MAX: usize = 64 << 20;

#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Key {
    token: Option<String>,
    /// The encoded request.
    request: Vec<u8>,
}

impl Key {
    pub fn new(token: Option<&str>, request: &RangeRequest) -> Self {
        Self { token: token.map(str::to_owned), request: request.encode_to_vec() }
    }
}

struct Entry {
    range: KeyRange,
    reservation: u64,
    expires_at: Instant,
    /// `None` while the read is in flight.
    response: Option<RangeResponse>,
    bytes: usize,
}

pub struct Cache {
    entries: LruCache<Key, Entry>,
    bytes: usize,
    reservations: u64,
    size_gauge: Gauge,
}

impl Cache {
    pub fn new(size_gauge: Gauge) -> Self {
        Self { entries: LruCache::unbounded(), bytes: 0, reservations: 0, size_gauge }
    }

    pub fn get(&mut self, key: &Key, now: Instant) -> Option<RangeResponse> {
        self.entries.get(key).filter(|entry| now < entry.expires_at)?.response.clone()
    }

    /// Announces a read, and returns the number to [`fill`](Self::fill) its entry with. Concurrent
    /// reads share a reservation.
    pub fn reserve(&mut self, key: &Key, request: &RangeRequest, now: Instant) -> u64 {
        if let Some(entry) = self.entries.get(key)
            && entry.response.is_none()
            && now < entry.expires_at
        {
            return entry.reservation;
        }

        self.remove(key);
        self.reservations += 1;

        // Copied, so that the entry does not keep the buffer of a connection.
        let own = Bytes::copy_from_slice;
        let range = KeyRange::parse(own(&request.key), own(&request.range_end));
        let bytes = 2 * key.request.len() + key.token.as_ref().map_or(0, String::len);
        let reservation = self.reservations;
        let expires_at = now + LIFETIME;

        self.entries
            .put(key.clone(), Entry { range, reservation, expires_at, response: None, bytes });
        self.grow(bytes);
        reservation
    }

    /// Stores a response, unless its reservation is gone or already filled.
    pub fn fill(&mut self, key: &Key, reservation: u64, response: &RangeResponse) {
        let bytes = response.encoded_len() + size_of_val(&response.kvs[..]);
        if let Some(entry) = self.entries.get_mut(key)
            && entry.reservation == reservation
            && entry.response.is_none()
            && bytes <= BYTES_MAX / 4
        {
            entry.response = Some(response.clone());
            entry.bytes += bytes;
            self.grow(bytes);
        }
    }

    /// Removes the entries that overlap one of the ranges.
    pub fn invalidate(&mut self, ranges: &[KeyRange]) {
        let overlaps = |entry: &Entry| ranges.iter().any(|range| range.overlaps(&entry.range));
        let stale = self.entries.iter().filter(|(_, entry)| overlaps(entry));
        for key in stale.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            self.remove(&key);
        }
    }

    pub fn remove(&mut self, key: &Key) {
        self.bytes -= self.entries.pop(key).map_or(0, |entry| entry.bytes);
        self.size_gauge.set(self.entries.len() as f64);
    }

    /// Accounts for added bytes, and evicts the least recently used entries beyond the limits.
    fn grow(&mut self, bytes: usize) {
        self.bytes += bytes;
        while (self.bytes > BYTES_MAX || self.entries.len() > ENTRIES_MAX)
            && let Some((_, entry)) = self.entries.pop_lru()
        {
            self.bytes -= entry.bytes;
        }
        self.size_gauge.set(self.entries.len() as f64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(key: &str, range_end: &'static str) -> (Key, RangeRequest) {
        let key = key.to_owned().into();
        let range_end = range_end.into();
        let request = RangeRequest { key, range_end, ..RangeRequest::default() };
        (Key::new(None, &request), request)
    }

    fn add(cache: &mut Cache, (key, request): &(Key, RangeRequest), value: Bytes, now: Instant) {
        let reservation = cache.reserve(key, request, now);
        cache.fill(key, reservation, &RangeResponse { kvs: vec![value], ..Default::default() });
    }

    #[test]
    fn entry_is_found_only_with_its_token_and_within_its_lifetime() {
        let mut cache = Cache::new(Gauge::new());
        let now = Instant::now();
        let a = read("a", "");
        add(&mut cache, &a, "1".into(), now);
        assert!(cache.get(&a.0, now).is_some());
        assert!(cache.get(&Key::new(Some(""), &a.1), now).is_none());
        assert!(cache.get(&a.0, now + LIFETIME).is_none());
    }

    #[test]
    fn write_removes_overlapping_entries_and_reads_in_flight() {
        let mut cache = Cache::new(Gauge::new());
        let now = Instant::now();
        let wide = read("a", "c");
        let other = read("c", "");
        let racing = read("b", "");
        add(&mut cache, &wide, "1".into(), now);
        add(&mut cache, &other, "1".into(), now);
        let before_write = cache.reserve(&racing.0, &racing.1, now);
        cache.invalidate(&[KeyRange::Key("b".into())]);
        cache.reserve(&racing.0, &racing.1, now);
        cache.fill(&racing.0, before_write, &RangeResponse::default());
        let found = [wide, other, racing].map(|(key, _)| cache.get(&key, now).is_some());
        assert_eq!(found, [false, true, false]);
    }

    #[test]
    fn entries_and_bytes_are_bounded() {
        let mut cache = Cache::new(Gauge::new());
        let now = Instant::now();
        for number in 0..=ENTRIES_MAX {
            add(&mut cache, &read(&number.to_string(), ""), Bytes::new(), now);
        }
        assert_eq!(cache.size_gauge.value(), ENTRIES_MAX as f64);
        assert!(cache.get(&read("0", "").0, now).is_none());
        let large = Bytes::from(vec![0; BYTES_MAX / 8]);
        for number in 0..10 {
            add(&mut cache, &read(&format!("large{number}"), ""), large.clone(), now);
        }
        assert_eq!(cache.entries.len(), 7);
        cache.invalidate(&[KeyRange::All]);
        assert_eq!((cache.entries.len(), cache.bytes), (0, 0));
    }
}
