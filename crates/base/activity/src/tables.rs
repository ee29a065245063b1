//! The traffic of one second: an exact total, and sketches by client, user and prefix.
//!
//! Each level of prefixes has a sketch. A request is counted only under its longest prefix, and an
//! evicted row moves to its parent. So traffic that is spread over countless prefixes still adds up
//! under their common ancestor, and no request is in two rows.
//! Likewise, an evicted client moves to its host.

use crate::counts::{self, Counts};
use crate::prefix;
use crate::sketch::{Name, Sketch, Usage};

/// The row names of a connection.
#[derive(Clone, Copy)]
pub(crate) struct Sender<'a> {
    /// The address, a space and the user.
    pub(crate) client: Name<'a>,
    pub(crate) user: Name<'a>,
}

#[derive(Default)]
pub(crate) struct Tables {
    /// The second of the monotonic clock that is counted.
    pub(crate) second: u64,
    pub(crate) total: Counts,
    pub(crate) clients: Sketch,
    /// Only the traffic that was evicted from `clients`.
    pub(crate) hosts: Sketch,
    pub(crate) users: Sketch,
    pub(crate) prefixes: [Sketch; prefix::LEVELS],
}

impl Tables {
    /// Counts traffic, under a prefix too if it concerns a key.
    #[inline]
    pub(crate) fn count(&mut self, sender: Sender<'_>, key: Option<&[u8]>, counts: &Counts) {
        counts::add(&mut self.total, counts);
        let weight = counts::weight(counts);
        let mut usage = Usage { counts, weight, partner: Name::EMPTY, votes: 0 };
        if let Some((prefix, level)) = key.map(prefix::of) {
            usage = Usage { partner: Name::new(prefix), votes: weight, ..usage };
            // A watcher gets an event for each write, and would otherwise outvote the writer.
            let is_watch = counts.events > 0 || (counts.timed == 0 && counts.sent_bytes == 0);
            let votes = if is_watch { 0 } else { weight };
            let of_prefix = Usage { partner: sender.client, votes, ..usage };
            add_prefix(&mut self.prefixes[..=level], usage.partner, of_prefix);
        }
        self.add_client(sender.client, usage);
        self.users.add(sender.user, usage, |_, _| ());
    }

    #[inline]
    fn add_client(&mut self, client: Name<'_>, usage: Usage<'_>) {
        self.clients.add(client, usage, |evicted, usage| {
            self.hosts.add(Name::new(host_of(evicted)), usage, |_, _| ());
        });
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        counts::add(&mut self.total, &other.total);
        other.clients.rows().for_each(|(name, usage)| self.add_client(name, usage));
        other.hosts.rows().for_each(|(name, usage)| self.hosts.add(name, usage, |_, _| ()));
        other.users.rows().for_each(|(name, usage)| self.users.add(name, usage, |_, _| ()));
        for (level, sketch) in other.prefixes.iter().enumerate() {
            let levels = &mut self.prefixes[..=level];
            sketch.rows().for_each(|(name, usage)| add_prefix(levels, name, usage));
        }
    }

    /// Starts counting `second` from zero.
    pub(crate) fn reset(&mut self, second: u64) {
        self.second = second;
        self.total = Counts::default();
        let sketches = [&mut self.clients, &mut self.hosts, &mut self.users];
        sketches.into_iter().chain(&mut self.prefixes).for_each(Sketch::clear);
    }
}

/// The address in the name of a client's row, without its port.
pub(crate) fn host_of(client: &[u8]) -> &[u8] {
    let address = &client[..memchr::memchr(b' ', client).unwrap_or(client.len())];
    &address[..memchr::memrchr(b':', address).unwrap_or(address.len())]
}

/// Adds traffic to the last of `levels`.
fn add_prefix(levels: &mut [Sketch], prefix: Name<'_>, usage: Usage<'_>) {
    let Some((sketch, shorter)) = levels.split_last_mut() else {
        return;
    };
    sketch.add(prefix, usage, |evicted, usage| {
        if let Some(parent) = prefix::parent(evicted) {
            add_prefix(shorter, Name::new(parent), usage);
        }
    });
}
