//! Lists the connections that hold the most watchers.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use types::KeyRange;

use super::Hub;
use crate::event::StreamId;

/// The watchers of one connection and user.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientWatchers {
    /// The sum over all streams.
    pub count: usize,
    /// The range of a recent watcher, which is the likeliest to belong to a leak.
    pub sample: KeyRange,
    /// That watcher's stream.
    pub stream: StreamId,
}

impl<H> Hub<H> {
    /// The `limit` clients with the most watchers, in that order. Visits every stream, but not
    /// every watcher.
    #[must_use]
    pub fn largest_clients(&self, limit: usize) -> Vec<ClientWatchers> {
        let mut clients = BTreeMap::new();
        for (id, stream) in &self.streams {
            let Some((_, &last)) = stream.watchers.last_key_value() else { continue };
            // A stream without a connection is a client of its own.
            let client = (stream.connection.ok_or(id), &stream.user);
            let (count, newest) = clients.entry(client).or_insert((0, last));
            *count += stream.watchers.len();
            *newest = last.max(*newest);
        }

        let mut clients = Vec::from_iter(clients.into_values());
        clients.sort_by_key(|(count, _)| Reverse(*count));
        let describe = |(count, newest): (usize, u64)| {
            let watcher = &self.watchers[&newest];
            ClientWatchers { count, sample: watcher.range.clone(), stream: watcher.stream }
        };
        clients.into_iter().take(limit).map(describe).collect()
    }
}
