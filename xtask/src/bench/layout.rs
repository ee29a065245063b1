//! The tables of the report: which figures each shows, and their floors.

use super::loads::{LOADS, Workload};
use super::results::{Medians, Sides, counts_failures, row_of};
use super::watch_lag::RATE_FACTOR_MIN;

use Floor::{FractionOfReference, NoFailures, OwnRatio, TimesReference};

/// "No slower" allows this factor.
const TOLERANCE: f64 = 1.1;

/// The worst result that oxetcd may have. None is an absolute figure, which would hold on only one
/// machine.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Floor {
    /// At most this fraction of the reference's result.
    FractionOfReference(f64),
    /// At least this multiple of the reference's result.
    TimesReference(f64),
    /// At most this value, for a line that is the ratio of two of oxetcd's results.
    OwnRatio(f64),
    /// No request fails.
    NoFailures,
}

const HALF: Option<Floor> = Some(FractionOfReference(0.5));
const TENTH: Option<Floor> = Some(FractionOfReference(0.1));
const NO_SLOWER: Option<Floor> = Some(FractionOfReference(TOLERANCE));
const TWOFOLD: Option<Floor> = Some(OwnRatio(2.0));
const NONE_FAILS: Option<Floor> = Some(NoFailures);

/// The section whose plot is the [timeline](super::timeline).
pub const INCIDENTS: &str = "incidents";

/// A line of a table.
#[derive(Clone, Debug)]
pub struct Line {
    /// The name for `--only`.
    pub row: String,
    pub label: String,
    pub figures: Sides,
    /// Whether the figures are whole numbers, which have no ratio in the table.
    pub is_count: bool,
    pub floor: Option<Floor>,
    /// The ratio that tuning aims for.
    pub aim: Option<f64>,
}

impl Line {
    /// Whether the floor holds; `None` if there is none. A missing result fails.
    pub fn is_met(&self) -> Option<bool> {
        Some(match self.floor? {
            FractionOfReference(part) => self.figures.ratio() <= part,
            TimesReference(times) => self.figures.ratio() >= times,
            OwnRatio(most) => self.figures.oxetcd <= most,
            NoFailures => self.figures.oxetcd <= 0.0,
        })
    }
}

/// A table.
#[derive(Debug)]
pub struct Section {
    /// Names the table's place in the manual, and its plot's file.
    pub name: &'static str,
    pub title: &'static str,
    /// Whether the ratios are drawn as bars.
    pub has_plot: bool,
    pub lines: Vec<Line>,
}

/// A line before it has results: the figure's name, the label, and the floor.
type Entry = (&'static str, &'static str, Option<Floor>);

const COMMANDS: [Entry; 1] = [(
    "etcdctl-tls.p50",
    "one `etcdctl put` over TLS, with its start",
    Some(FractionOfReference(1.0)),
)];

const MEMORY: [Entry; 8] = [
    ("idle-member.resident", "a small, idle member", Some(FractionOfReference(0.7))),
    ("idle-streams.resident", "20,000 idle watch streams", HALF),
    ("large-lists.peak", "12 lists of 200 MB at once, peak", Some(FractionOfReference(0.2))),
    ("concurrent-lists.peak", "12 lists of 100 MB at once, peak", None),
    ("put-1000.resident", "after puts from 1,000 clients", None),
    ("million.resident-filled", "1,000,000 keys, after the puts", Some(FractionOfReference(0.19))),
    ("million.resident-read", "1,000,000 keys, after the ranges", HALF),
    ("million.resident-restarted", "1,000,000 keys, after a restart", HALF),
];

const OBJECTS: [Entry; 8] = [
    ("large-lists.seconds", "12 lists of 200 MB at once, s", None),
    ("concurrent-lists.cpu", "12 lists of 100 MB at once, CPU µs per object", None),
    ("range-stream.seconds", "400 MB with RangeStream, s", None),
    ("range-stream.cpu", "RangeStream, CPU µs per object", None),
    ("range-pages.cpu", "pages of 10,000, CPU µs per object", None),
    ("prev-kv.cpu", "replayed event with `prev_kv`, CPU µs", None),
    ("short-lists.3.range", "3 objects with Range, CPU µs", None),
    ("short-lists.3.stream", "3 objects with RangeStream, CPU µs", None),
];

const LARGE_VALUES: [Entry; 11] = [
    ("list-8k.stream", "8 kB with RangeStream", None),
    ("list-8k.pages", "8 kB in pages of 500", None),
    ("list-32k.stream", "32 kB with RangeStream", None),
    ("list-32k.pages", "32 kB in pages of 500", None),
    ("list-256k.stream", "256 kB with RangeStream", None),
    ("list-256k.pages", "256 kB in pages of 500", None),
    ("list-1m.stream", "1 MB with RangeStream", None),
    ("list-1m.pages", "1 MB in pages of 500", None),
    ("update-256k.cpu", "watched update of 256 kB", None),
    ("update-1m.cpu", "watched update of 1 MB", None),
    ("put-500k.cpu", "put of 500 kB", None),
];

const REGRESSIONS: [Entry; 8] = [
    ("apiserver-1.wait", "one endpoint: mean wait for the cache, ms", TENTH),
    ("apiserver-3.wait", "three endpoints: mean wait for the cache, ms", NO_SLOWER),
    ("short-lists.3.relative", "3 objects: CPU of RangeStream relative to Range", TWOFOLD),
    ("short-lists.100.relative", "100 objects: CPU of RangeStream relative to Range", TWOFOLD),
    ("cold-list.paged-rate", "cold disk: objects per second in pages of 500", None),
    ("cold-list.streamed-rate", "cold disk: objects per second with RangeStream", None),
    ("cold-list.whole-rate", "cold disk: objects per second in one response", None),
    ("cold-list.whole-cpu", "the same, CPU µs per object", None),
];

/// The count at an old revision decodes each index leaf with a later creation. Its ratio depends on
/// the machine: the packages measure up to 0.0042 on a 2.0 GHz EPYC, and 0.0051 on a 2.0 GHz Xeon.
const OLD_REVISION: Option<Floor> = Some(FractionOfReference(0.0055));

const MILLION: [Entry; 10] = [
    ("million.first", "range with limit 1, median ms", Some(FractionOfReference(0.0066))),
    ("million.first-old", "range with limit 1 at an old revision, median ms", OLD_REVISION),
    ("million.page", "range with limit 500, median ms", Some(FractionOfReference(0.002))),
    ("million.page-old", "range with limit 500 at an old revision, median ms", OLD_REVISION),
    ("million.count", "count, median ms", Some(FractionOfReference(0.000_45))),
    ("million.restart", "restart until the first read, s", Some(FractionOfReference(0.18))),
    ("million.restart-cpu", "restart, CPU s", None),
    ("one-key.many", "CPU s per 100,000 puts, each to a new key", None),
    ("one-key.one", "CPU s per 100,000 puts, all to one key", None),
    ("one-key.relative", "CPU per put, one key relative to new keys", Some(OwnRatio(TOLERANCE))),
];

const ORDINARY: [Entry; 9] = [
    ("updates-20.writes", "20 updates a second: write requests", Some(FractionOfReference(0.4))),
    ("updates-20.kb", "20 updates a second: kB written", Some(FractionOfReference(0.55))),
    ("updates-20.flushes", "20 updates a second: flushes", Some(FractionOfReference(0.6))),
    ("updates-20.cpu", "20 updates a second: CPU ms", Some(FractionOfReference(0.5))),
    ("updates-200.writes", "200 updates a second: write requests", Some(FractionOfReference(0.9))),
    ("updates-200.kb", "200 updates a second: kB written", Some(FractionOfReference(0.95))),
    ("updates-200.flushes", "200 updates a second: flushes", None),
    ("updates-200.cpu", "200 updates a second: CPU ms", Some(FractionOfReference(0.6))),
    ("updates-30k.cpu", "300 updates of 30 kB a second: CPU ms", None),
];

const CONSISTENT_LISTS: [Entry; 5] = [
    ("apiserver-1.p50", "one endpoint: median list, without a pause", None),
    (
        "apiserver-3.p50",
        "three endpoints: median list, without a pause",
        Some(FractionOfReference(0.2)),
    ),
    ("apiserver-3.spaced", "three endpoints: median list, 150 ms apart", None),
    ("apiserver-3.members-cpu", "three endpoints: members' CPU per idle second", None),
    ("apiserver-3.apiserver-cpu", "three endpoints: API server's CPU per idle second", None),
];

const JOURNALED: [Entry; 8] = [
    ("put-ext4.flushes", "ext4: flushes", Some(FractionOfReference(0.65))),
    ("put-ext4.writes", "ext4: write requests", Some(FractionOfReference(0.72))),
    ("put-ext4.kb", "ext4: kB written", None),
    ("put-ext4.sync", "ext4: mean WAL sync, ms", None),
    ("put-xfs.flushes", "XFS: flushes", Some(FractionOfReference(0.65))),
    ("put-xfs.writes", "XFS: write requests", Some(FractionOfReference(0.72))),
    ("put-xfs.kb", "XFS: kB written", None),
    ("put-xfs.sync", "XFS: mean WAL sync, ms", None),
];

const GROWTH: [Entry; 4] = [
    ("lease-put.growth", "non-root put on a lease with 40,000 keys", TWOFOLD),
    ("lease-renew.growth", "non-root renewal of that lease", TWOFOLD),
    ("role-add.growth", "adding a role beside 3,000 users and roles", TWOFOLD),
    ("resume-one.growth", "resuming a quiet watch after 100,000 other writes", TWOFOLD),
];

const CLIENTS: [Entry; 6] = [
    ("slow-watchers.many", "longest put beside 40 slow watchers, ms", None),
    ("slow-watchers.one", "the same beside one slow watcher", None),
    ("lagging-watchers.many", "event for a stream with 20,000 lagging watchers, CPU µs", None),
    ("lagging-watchers.relative", "the same, relative to 2,000 watchers", Some(OwnRatio(2.5))),
    ("get-jwt.cpu", "get with a JWT, CPU µs", None),
    ("get-jwt.relative", "the same, relative to a simple token", Some(OwnRatio(1.5))),
];

const LIGHT: [Entry; 11] = [
    ("idle-cluster.cpu", "idle: CPU ms per member and second", None),
    ("idle-cluster.switches", "the same, context switches", None),
    ("single-gets.cpu", "get at the leader, CPU µs", None),
    ("single-gets.switches", "the same, context switches", None),
    ("single-puts.cpu", "put at the leader, CPU µs", None),
    ("single-puts.switches", "the same, context switches", None),
    ("single-renewals.cpu", "renewal at each member in turn, CPU µs", None),
    ("single-renewals.switches", "the same, context switches", None),
    ("single-renewals.follower.cpu", "renewal through a follower, CPU µs", None),
    ("single-renewals.follower.switches", "the same, context switches", None),
    ("updates-200.switches", "200 updates a second: context switches per member and update", None),
];

const RESUMED: [Entry; 1] =
    [("resume-together.cpu", "300 watches resume within 3 s", Some(FractionOfReference(0.3)))];

const DISTANCE: [Entry; 5] = [
    ("leader-get-1.p50", "get at the leader, 1 client", None),
    ("leader-get-32.p50", "get at the leader, 32 clients", Some(FractionOfReference(0.6))),
    ("follower-get-1.p50", "get at a follower, 1 client", Some(FractionOfReference(0.6))),
    ("follower-get-32.p50", "get at a follower, 32 clients", Some(FractionOfReference(0.35))),
    ("far-leader.p50", "put, 15 s after a far member was elected", Some(FractionOfReference(0.15))),
];

const INCIDENT_TIMES: [Entry; 17] = [
    (
        "leader-killed-retry.gap",
        "leader killed, retrying client: longest gap",
        Some(FractionOfReference(0.2)),
    ),
    ("leader-killed-retry.worst-gap", "the same in the worst round", None),
    ("leader-killed.gap", "leader killed: longest gap", TENTH),
    ("leader-killed.worst-gap", "the same in the worst round", None),
    ("apiserver-failover.slowest", "leader killed: slowest write of kube-apiserver", None),
    ("apiserver-failover.worst-write", "the same in the worst round", None),
    ("leader-frozen.gap", "leader frozen: longest gap", Some(FractionOfReference(0.3))),
    ("leader-frozen.worst-gap", "the same in the worst round", None),
    (
        "leader-stopped.gap",
        "leader stopped with SIGTERM: longest gap",
        Some(FractionOfReference(3.5)),
    ),
    (
        "slow-disk.p50",
        "the leader's syncs take 300 ms: median put",
        Some(FractionOfReference(0.03)),
    ),
    ("slow-follower.put", "the follower's syncs take 300 ms: median put", TENTH),
    ("slow-follower.get", "the follower's syncs take 300 ms: median get", TENTH),
    ("slow-follower.watch", "the follower's syncs take 300 ms: median watch delay", TENTH),
    ("many-puts.gap", "beside 20,000 puts: longest gap", TENTH),
    ("many-puts.p50", "beside 20,000 puts: median put", Some(FractionOfReference(0.04))),
    ("large-puts.gap", "beside 1,000 puts of 500 kB: longest gap", Some(FractionOfReference(0.39))),
    (
        "slow-link.p50",
        "after 70 lists at 100 Mbit/s: a page of one key",
        Some(FractionOfReference(2.0)),
    ),
];

const INCIDENT_FAILURES: [Entry; 8] = [
    ("leader-killed.failed", "leader killed", NONE_FAILS),
    ("apiserver-failover.failed", "leader killed, through kube-apiserver", NONE_FAILS),
    ("leader-frozen.failed", "leader frozen", NONE_FAILS),
    ("apiserver-frozen.failed", "leader frozen, through kube-apiserver", NONE_FAILS),
    ("leader-stopped.failed", "leader stopped with SIGTERM", NONE_FAILS),
    ("slow-disk.failed", "the leader's syncs take 300 ms", None),
    ("many-puts.failed", "beside 20,000 puts", NONE_FAILS),
    ("large-puts.failed", "beside 1,000 puts of 500 kB", None),
];

const NOISE: [Entry; 4] = [
    ("many-puts.noise-rate", "20,000 puts: successful puts per second", None),
    ("many-puts.noise-failed", "20,000 puts: failed puts in the worst round", None),
    ("large-puts.noise-rate", "1,000 puts of 500 kB: successful puts per second", None),
    ("large-puts.noise-failed", "1,000 puts of 500 kB: failed puts in the worst round", None),
];

const LARGE_STORE: [Entry; 8] = [
    ("large-store.file", "database file, GB", None),
    ("large-store.restart.peak", "peak anonymous memory during a restart, MiB", None),
    ("large-store.restart.seconds", "restart until the first read, s", None),
    ("large-store.list.rate", "objects listed per second, in pages of 500", None),
    ("large-store.compaction.seconds", "compaction of 10,000 updates, s", None),
    ("large-store.save.seconds", "`snapshot save` to the same disk, s", None),
    ("large-store.catch-up.seconds", "a new member catches up, s", None),
    ("large-store.defrag.seconds", "defragmentation, s", None),
];

const LARGE_STORE_P99: [Entry; 6] = [
    ("large-store.updates.p99", "without bulk work", None),
    ("large-store.list.p99", "during the list", None),
    ("large-store.compaction.p99", "during the compaction", None),
    ("large-store.save.p99", "during `snapshot save`", None),
    ("large-store.catch-up.p99", "while the new member catches up", None),
    ("large-store.defrag.p99", "during the defragmentation", None),
];

const LARGE_STORE_FAILURES: [Entry; 6] = [
    ("large-store.updates.failed", "without bulk work", NONE_FAILS),
    ("large-store.list.failed", "during the list", NONE_FAILS),
    ("large-store.compaction.failed", "during the compaction", NONE_FAILS),
    ("large-store.save.failed", "during `snapshot save`", NONE_FAILS),
    ("large-store.catch-up.failed", "while the new member catches up", NONE_FAILS),
    ("large-store.defrag.failed", "during the defragmentation", NONE_FAILS),
];

const WRITE_RATE: [Entry; 4] = [
    ("write-rate.rate", "updates per second", Some(TimesReference(RATE_FACTOR_MIN))),
    ("write-rate.failed", "failed updates in the worst round", NONE_FAILS),
    ("write-rate.first-lag", "watch lag in the first quarter of the run, s", None),
    ("write-rate.last-lag", "watch lag in the last quarter, s", None),
];

/// The floor of a request workload's `measure`.
fn floor(load: &Workload, measure: &str) -> Option<Floor> {
    match (load.row, measure) {
        (_, "cpu") => load.cpu.map(|(floor, _)| FractionOfReference(floor)),
        ("put-1000" | "get-1000", "rate") => Some(TimesReference(3.0)),
        ("members-100", "rate") => Some(TimesReference(2.0)),
        ("put-1000" | "get-1000", "p99") => HALF,
        ("put-1" | "get-1", "p50") => NO_SLOWER,
        _ => None,
    }
}

/// All tables, each with the lines for which `medians` has a figure.
pub fn sections(medians: &Medians) -> Vec<Section> {
    let line = |name: &str, label: &str, floor, aim| {
        let (row, figures) = (row_of(name).to_owned(), *medians.get(name)?);
        let is_count = counts_failures(name);
        Some(Line { row, label: label.to_owned(), figures, is_count, floor, aim })
    };
    let listed = |entries: &[Entry]| -> Vec<Line> {
        entries.iter().filter_map(|(name, label, floor)| line(name, label, *floor, None)).collect()
    };
    let loads = |measure: &str| -> Vec<Line> {
        let lines = LOADS.iter().filter_map(|load| {
            let aim = load.cpu.map(|(_, aim)| aim).filter(|_| measure == "cpu");
            line(&format!("{}.{measure}", load.row), load.label, floor(load, measure), aim)
        });
        lines.collect()
    };
    let sections = [
        ("cpu", "Server CPU seconds per 100,000 operations", true, loads("cpu")),
        ("rate", "Operations per second", true, loads("rate")),
        ("p50", "Median latency in ms", false, [loads("p50"), listed(&COMMANDS)].concat()),
        ("p99", "99th percentile latency in ms", false, loads("p99")),
        ("memory", "Resident memory in MiB", true, listed(&MEMORY)),
        ("objects", "Reads from one member", false, listed(&OBJECTS)),
        ("values", "Server CPU µs per large object", false, listed(&LARGE_VALUES)),
        ("regressions", "Further checks of lists", false, listed(&REGRESSIONS)),
        ("million", "A store of 1,000,000 keys", false, listed(&MILLION)),
        ("ordinary", "Cost per member and second", false, listed(&ORDINARY)),
        ("apiserver", "Consistent lists of kube-apiserver, ms", false, listed(&CONSISTENT_LISTS)),
        ("journaled", "Cost per put of 2 kB, at 150 a second", false, listed(&JOURNALED)),
        ("growth", "Server CPU time, relative to a tenth of the state", false, listed(&GROWTH)),
        ("clients", "Costly clients", false, listed(&CLIENTS)),
        ("light", "Three members under light load", false, listed(&LIGHT)),
        ("resumed", "Server CPU µs per resumed watch", false, listed(&RESUMED)),
        ("distance", "Median latency in ms with distant members", false, listed(&DISTANCE)),
        (INCIDENTS, "What the small client sees, in ms", false, listed(&INCIDENT_TIMES)),
        (
            "failures",
            "The small client's failed puts in the worst round",
            false,
            listed(&INCIDENT_FAILURES),
        ),
        ("noise", "The clients that cause the overload", false, listed(&NOISE)),
        ("large-store", "One member with 1,000,000 objects", false, listed(&LARGE_STORE)),
        ("large-store-p99", "p99 of all updates, in ms", false, listed(&LARGE_STORE_P99)),
        (
            "large-store-failures",
            "Failed updates in the worst round",
            false,
            listed(&LARGE_STORE_FAILURES),
        ),
        ("write-rate", "Three members at their highest rate", false, listed(&WRITE_RATE)),
        (
            "generator",
            "The load generator's CPU seconds per 100,000 operations",
            false,
            loads("generator"),
        ),
    ];
    sections.map(|(name, title, has_plot, lines)| Section { name, title, has_plot, lines }).into()
}
