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
/// parent's weight.
const SHARE_MIN: u64 = 20;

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
        let tree = Tree::new(&self.prefixes);
        let mut prefixes = Rows::new();
        for (prefix, tally) in &self.prefixes {
            prefixes.entry(tree.listed(prefix).to_vec()).or_default().add(tally.usage());
        }
        for (client, tally) in &self.clients {
            self.hosts.entry(host_of(client).to_vec()).or_default().add(tally.usage());
        }

        let hosts = ranked(&self.hosts, limit, |name, main| ActivityRow {
            client: String::from_utf8_lossy(name).into_owned(),
            ..row(b"", tree.listed(main))
        });
        let activity = ActivityResponse {
            total: Some(self.total),
            clients: ranked(&self.clients, limit, |name, main| row(name, tree.listed(main))),
            users: ranked(&self.users, limit, |name, main| ActivityRow {
                user: String::from_utf8_lossy(name).into_owned(),
                ..row(b"", tree.listed(main))
            }),
            prefixes: ranked(&prefixes, limit, |name, main| row(main, name)),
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

/// The heaviest rows. `describe` gets the name of each and that of its main partner.
fn ranked(
    rows: &Rows,
    limit: usize,
    describe: impl Fn(&[u8], &[u8]) -> ActivityRow,
) -> Vec<ActivityRow> {
    let mut rows: Vec<_> = rows.iter().map(|(name, tally)| (name, tally.usage())).collect();
    rows.sort_by_key(|(_, usage)| Reverse(usage.weight));
    let described = rows.into_iter().take(limit).map(|(name, usage)| ActivityRow {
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

/// The weight of each prefix together with its descendants.
struct Tree<'a>(BTreeMap<&'a [u8], u64>);

impl<'a> Tree<'a> {
    fn new(prefixes: &'a Rows) -> Self {
        let mut weights = BTreeMap::new();
        for (prefix, tally) in prefixes {
            for ancestor in std::iter::successors(Some(&prefix[..]), |it| prefix::parent(it)) {
                *weights.entry(ancestor).or_default() += tally.usage().weight;
            }
        }
        Self(weights)
    }

    /// The prefix itself, or the ancestor in whose row it is shown.
    fn listed<'p>(&self, prefix: &'p [u8]) -> &'p [u8] {
        let Some(parent) = prefix::parent(prefix) else {
            return prefix;
        };
        let weight = |prefix: &[u8]| self.0.get(prefix).copied().unwrap_or(0);
        let listed = self.listed(parent);
        let is_apart = listed == parent && weight(prefix) * SHARE_MIN >= weight(parent);
        if is_apart { prefix } else { listed }
    }
}
