//! The clients whose requests had to wait for their turn, or were refused, in the last minute.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::Monotonic;

/// How long a row stays after its last request: long enough for a scrape to see it.
const RETENTION: Duration = Duration::from_secs(60);
const ROWS_MAX: usize = 64;

/// What a request waited for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Cause {
    /// Room among the proposals in flight.
    Proposals,
    /// Memory for its message.
    Memory,
    /// A thread to check its password.
    Logins,
}

impl Cause {
    /// The value of the metric's label.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Proposals => "proposals",
            Self::Memory => "memory",
            Self::Logins => "logins",
        }
    }
}

/// What became of a request for which there was no room.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// It joined a queue.
    Delayed,
    /// It failed with "too many requests".
    Refused,
}

/// The requests of one client that were held back for one cause, since the row appeared.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HeldBack {
    /// The connection's remote address.
    pub client: Arc<str>,
    /// What the requests waited for.
    pub cause: Cause,
    /// See [`Outcome::Delayed`].
    pub delayed: u64,
    /// See [`Outcome::Refused`].
    pub refused: u64,
    last: Monotonic,
}

/// The rows, by client address and cause.
#[derive(Default)]
pub(crate) struct HeldBackTable(BTreeMap<(Arc<str>, Cause), HeldBack>);

impl HeldBackTable {
    /// In a full table, a new row replaces an expired one, or else the one with the fewest requests.
    pub(crate) fn count(
        &mut self,
        now: Monotonic,
        client: &Arc<str>,
        cause: Cause,
        outcome: Outcome,
    ) {
        let key = (Arc::clone(client), cause);
        if self.0.len() >= ROWS_MAX && !self.0.contains_key(&key) {
            // Expired rows sort first, because `false` is less than `true`.
            let weight = |row: &HeldBack| (now.since(row.last) < RETENTION, row.requests());
            let lightest = self.0.iter().min_by_key(|(_, row)| weight(row));
            if let Some(lightest) = lightest.map(|(key, _)| key.clone()) {
                self.0.remove(&lightest);
            }
        }

        let new =
            || HeldBack { client: Arc::clone(client), cause, delayed: 0, refused: 0, last: now };
        let row = self.0.entry(key).or_insert_with(new);
        row.last = now;
        match outcome {
            Outcome::Delayed => row.delayed += 1,
            Outcome::Refused => row.refused += 1,
        }
    }

    /// The rows, most requests first.
    pub(crate) fn rows(&mut self, now: Monotonic) -> Vec<HeldBack> {
        self.0.retain(|_, row| now.since(row.last) < RETENTION);
        let mut rows: Vec<_> = self.0.values().cloned().collect();
        rows.sort_by_key(|row| Reverse(row.requests()));
        rows
    }
}

impl HeldBack {
    const fn requests(&self) -> u64 {
        self.delayed + self.refused
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heavy_client_stays_among_many_until_it_expires() {
        let mut table = HeldBackTable::default();
        let now = Monotonic::default();
        let heavy = "heavy".into();
        table.count(now, &heavy, Cause::Proposals, Outcome::Delayed);
        table.count(now, &heavy, Cause::Proposals, Outcome::Refused);
        for number in 0..1000 {
            table.count(now, &number.to_string().into(), Cause::Memory, Outcome::Delayed);
        }
        let rows = table.rows(now);
        assert_eq!((rows.len(), &rows[0].client), (ROWS_MAX, &heavy));
        assert_eq!((rows[0].delayed, rows[0].refused), (1, 1));
        assert_eq!(table.rows(now + RETENTION), []);
    }
}
