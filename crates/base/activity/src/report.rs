//! Adds up the tables of several seconds, and ranks their rows.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use bytes::Bytes;
use proto::oxetcd::v1::{ActivityDetailsResponse, ActivityResponse, ActivityRow};

use crate::counts::{self, Counts};
use crate::prefix;
use crate::sketch::{Sketch, Tally};
use crate::tables::{Tables, host_of};

/// A prefix is listed apart from its parent if it has at least one in this many parts of the
/// parent's weight, or of all writes.
const SHARE_MIN: u64 = 20;

/// Whether `writes` are so many of `total` that their row is never merged or left out.
#[must_use]
pub const fn is_main_writer(writes: u64, total: u64) -> bool {
    writes > 0 && writes.saturating_mul(SHARE_MIN) >= total
}

/// Keeps the first `limit` rows in their order, but prefers those of [main writers](is_main_writer).
pub fn keep_main_writers<T>(rows: &mut Vec<T>, limit: usize, is_main: impl Fn(&T) -> bool) {
    let mut others_left = limit.saturating_sub(rows.iter().filter(|row| is_main(row)).count());
    rows.retain(|row| {
        let is_kept = is_main(row) || others_left > 0;
        others_left -= usize::from(is_kept && !is_main(row));
        is_kept
    });
    rows.truncate(limit);
}

type Rows = BTreeMap<Vec<u8>, Tally>;

#[derive(Default)]
pub(crate) struct Report {
    total: Counts,
    clients: Rows,
    hosts: Rows,
    users: Rows,
    prefixes: Rows,
}

impl Report {
    pub(crate) fn add(&mut self, tables: &Tables) {
        counts::add(&mut self.total, &tables.total);
        add_rows(&mut self.clients, &tables.clients);
        add_rows(&mut self.hosts, &tables.hosts);
        add_rows(&mut self.users, &tables.users);
        tables.prefixes.iter().for_each(|sketch| add_rows(&mut self.prefixes, sketch));
    }

    pub(crate) fn finish(mut self, limit: usize) -> ActivityDetailsResponse {
        // A prefix with a small share of its parent's weight is counted in an ancestor's row.
        let writes = self.total.writes;
        let tree = Tree::new(&self.prefixes, writes);
        let mut prefixes = Rows::new();
        for (prefix, tally) in &self.prefixes {
            prefixes.entry(tree.listed(prefix).to_vec()).or_default().add(tally.usage());
        }
        for (client, tally) in &self.clients {
            self.hosts.entry(host_of(client).to_vec()).or_default().add(tally.usage());
        }

        let hosts = ranked(&self.hosts, limit, writes, |name, main| ActivityRow {
            client: String::from_utf8_lossy(name).into_owned(),
            ..row(b"", tree.listed(main))
        });
        let activity = ActivityResponse {
            total: Some(self.total),
            clients: ranked(&self.clients, limit, writes, |name, main| {
                row(name, tree.listed(main))
            }),
            users: ranked(&self.users, limit, writes, |name, main| ActivityRow {
                user: String::from_utf8_lossy(name).into_owned(),
                ..row(b"", tree.listed(main))
            }),
            prefixes: ranked(&prefixes, limit, writes, |name, main| row(main, name)),
            ..ActivityResponse::default()
        };
        ActivityDetailsResponse { hosts, activity: Some(activity), ..Default::default() }
    }
}

fn add_rows(rows: &mut Rows, sketch: &Sketch) {
    for (name, usage) in sketch.rows() {
        rows.entry(name.bytes.to_vec()).or_default().add(usage);
    }
}

/// The heaviest rows, and those with most writes. `describe` gets the name of each and that of its main partner.
fn ranked(
    rows: &Rows,
    limit: usize,
    total_writes: u64,
    describe: impl Fn(&[u8], &[u8]) -> ActivityRow,
) -> Vec<ActivityRow> {
    let mut rows: Vec<_> = rows.iter().map(|(name, tally)| (name, tally.usage())).collect();
    rows.sort_by_key(|(_, usage)| Reverse(usage.weight));
    keep_main_writers(&mut rows, limit, |(_, it)| is_main_writer(it.counts.writes, total_writes));
    let described = rows.into_iter().map(|(name, usage)| ActivityRow {
        counts: Some(*usage.counts),
        ..describe(name, usage.partner.bytes)
    });
    described.collect()
}

/// A row without counts. `client` is an address, a space and a user.
fn row(client: &[u8], prefix: &[u8]) -> ActivityRow {
    let client = String::from_utf8_lossy(client);
    let (client, user) = client.split_once(' ').unwrap_or_default();
    let prefix = Bytes::copy_from_slice(prefix);
    ActivityRow { client: client.to_owned(), user: user.to_owned(), prefix, counts: None }
}

/// The traffic of each prefix together with its descendants.
struct Tree<'a> {
    sums: BTreeMap<&'a [u8], Sum>,
    total_writes: u64,
}

#[derive(Clone, Copy, Default)]
struct Sum {
    weight: u64,
    writes: u64,
}

impl<'a> Tree<'a> {
    fn new(prefixes: &'a Rows, total_writes: u64) -> Self {
        let mut sums = BTreeMap::<_, Sum>::new();
        for (prefix, tally) in prefixes {
            let usage = tally.usage();
            for ancestor in std::iter::successors(Some(&prefix[..]), |it| prefix::parent(it)) {
                let sum = sums.entry(ancestor).or_default();
                sum.weight += usage.weight;
                sum.writes += usage.counts.writes;
            }
        }
        Self { sums, total_writes }
    }

    /// The prefix itself, or the ancestor in whose row it is shown.
    fn listed<'p>(&self, prefix: &'p [u8]) -> &'p [u8] {
        let Some(parent) = prefix::parent(prefix) else {
            return prefix;
        };
        let is_apart =
            self.is_heavy(prefix) || is_main_writer(self.sum(prefix).writes, self.total_writes);
        if is_apart { prefix } else { self.listed(parent) }
    }

    /// Whether the prefix and each ancestor have their share of their parent's weight. A prefix that
    /// is listed only for its writes is not split into smaller rows, which could be left out.
    fn is_heavy(&self, prefix: &[u8]) -> bool {
        prefix::parent(prefix).is_none_or(|parent| {
            self.sum(prefix).weight * SHARE_MIN >= self.sum(parent).weight && self.is_heavy(parent)
        })
    }

    fn sum(&self, prefix: &[u8]) -> Sum {
        self.sums.get(prefix).copied().unwrap_or_default()
    }
}
