//! The changes to a running cluster, and what `doctor` must say about each.

use harness::pki::{Profile, Usage};

use super::bench::{Bench, address, https};

/// `doctor`'s verdict.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    Green,
    Finds(&'static str),
    /// It cannot reach or log in at any member.
    LockedOut,
}

use Verdict::{Finds, Green, LockedOut};

/// A name; the verdicts if one member is changed and, where that is possible, if all are; and the
/// change of the member at a position.
pub type Change = (&'static str, &'static [Verdict], fn(&mut Bench, usize));

const LINK: Verdict = Finds("peer-link-broken");
const TLS_FILE: Verdict = Finds("tls-file-unusable");
const START: Verdict = Finds("restart-fails");
const PENDING: Verdict = Finds("restart-changes-settings");
const UNEQUAL: &[Verdict] = &[Finds("settings-differ"), Green];

const OTHER_SECRET: &str = "another secret, which is long enough as well";

fn peer() -> Profile {
    Profile::loopback("peer")
}

fn renew(bench: &Bench, at: usize, profile: &Profile) {
    bench.issue(at, &bench.ca, "peer", profile);
}

fn move_listener(bench: &mut Bench, at: usize) {
    bench.set(at, "listen-peer-urls", https(&bench.hosts[at].spare));
}

fn move_member(bench: &mut Bench, at: usize) {
    bench.edit(at, "initial-advertise-peer-urls", https(&bench.hosts[at].spare));
    move_listener(bench, at);
}

pub const CHANGES: &[Change] = &[
    // Certificates.
    ("CA is rotated", &[LINK, Green], |it, at| {
        it.trust(at, &[&it.ca, &it.new_ca]);
        it.issue(at, &it.new_ca, "peer", &peer());
    }),
    ("CA is rotated on the others", &[LINK], |it, at| {
        for other in [(at + 1) % 3, (at + 2) % 3] {
            it.trust(other, &[&it.ca, &it.new_ca]);
            it.issue(other, &it.new_ca, "peer", &peer());
        }
    }),
    ("old CA is dropped early", &[LINK; 2], |it, at| it.trust(at, &[&it.new_ca])),
    ("new CA issues early", &[LINK; 2], |it, at| it.issue(at, &it.new_ca, "peer", &peer())),
    ("certificate has expired", &[LINK; 2], |it, at| renew(it, at, &peer().valid_days(-9, -1))),
    ("certificate is postdated", &[LINK; 2], |it, at| renew(it, at, &peer().valid_days(2, 90))),
    ("certificate cannot dial", &[LINK; 2], |it, at| renew(it, at, &peer().usage(Usage::Server))),
    ("certificate cannot serve", &[LINK; 2], |it, at| renew(it, at, &peer().usage(Usage::Client))),
    ("second CA is trusted", &[Green; 2], |it, at| it.trust(at, &[&it.new_ca, &it.ca])),
    ("certificate is renewed", &[Green; 2], |it, at| renew(it, at, &peer())),
    // Names.
    ("certificate names another host", &[LINK; 2], |it, at| {
        renew(it, at, &peer().hosts(&["127.0.0.9"]))
    }),
    ("common name is not allowed", &[LINK; 2], |it, at| renew(it, at, &Profile::loopback("x"))),
    ("clients see another name", &[Finds("certificate-rejected"), LockedOut], |it, at| {
        it.issue(at, &it.ca, "server", &peer().hosts(&["127.0.0.9"]));
    }),
    ("member is renamed", &[Green; 2], |it, at| it.set(at, "name", format!("renamed-{at}"))),
    // Links.
    ("new connections are closed", &[LINK; 2], |it, at| it.route(at, None)),
    ("URL leads to another member", &[LINK; 2], |it, at| {
        it.route(at, Some(it.cluster.members()[(at + 1) % 3].address.peer));
    }),
    ("URL leads to the client port", &[LINK; 2], |it, at| {
        it.route(at, Some(it.cluster.members()[at].address.client));
    }),
    ("listener moves with its proxy", &[Green; 2], |it, at| {
        it.route(at, Some(address(&it.hosts[at].spare)));
        move_listener(it, at);
    }),
    // URLs.
    ("listener moves", &[LINK], move_listener),
    ("member moves", &[Finds("member-moved")], move_member),
    ("member moves and is updated", &[Green; 2], |it, at| {
        it.update(at, &https(&it.hosts[at].spare));
        move_member(it, at);
    }),
    ("wrong port is registered", &[LINK; 2], |it, at| it.update(at, &https(&it.hosts[at].spare))),
    ("wrong scheme is registered", &[LINK; 2], |it, at| {
        it.update(at, &it.peer_url(at).replace("https", "http"))
    }),
    ("dead second URL is registered", &[LINK; 2], |it, at| {
        it.update(at, &format!("{},{}", it.peer_url(at), https(&it.hosts[at].spare)));
    }),
    ("advertised peer URL is outdated", &[Green; 2], |it, at| {
        it.set(at, "initial-advertise-peer-urls", https(&it.hosts[at].spare));
    }),
    // Flags.
    ("quota", UNEQUAL, |it, at| it.set(at, "quota-backend-bytes", 1 << 28)),
    ("request size", UNEQUAL, |it, at| it.set(at, "max-request-bytes", 4096)),
    ("transaction size", UNEQUAL, |it, at| it.set(at, "max-txn-ops", 8)),
    ("learner limit", UNEQUAL, |it, at| it.set(at, "max-learners", 2)),
    ("heartbeat", UNEQUAL, |it, at| it.set(at, "heartbeat-interval", 250)),
    ("election timeout", UNEQUAL, |it, at| it.set(at, "election-timeout", 6000)),
    ("auto-compaction", UNEQUAL, |it, at| it.set(at, "auto-compaction-retention", "1h")),
    ("token type", UNEQUAL, |it, at| it.set(at, "auth-token", "simple")),
    ("token key", UNEQUAL, |it, at| {
        it.write(at, "jwt.key", OTHER_SECRET);
        it.restart(at);
    }),
    ("backup", UNEQUAL, |it, at| {
        it.set(at, "backup-url", format!("file://{}/backup", it.cluster.folder().display()));
    }),
    ("default quota is spelled out", &[Green; 2], |it, at| {
        it.set(at, "quota-backend-bytes", 1_u64 << 31)
    }),
    ("snapshot count", &[Green; 2], |it, at| it.set(at, "snapshot-count", 5)),
    // Files.
    ("peer key is gone", &[TLS_FILE; 2], |it, at| it.remove(at, "peer.key")),
    ("server certificate is junk", &[TLS_FILE; 2], |it, at| it.write(at, "server.crt", "junk")),
    ("CA file is empty", &[TLS_FILE; 2], |it, at| it.trust(at, &[])),
    ("peer key is another", &[TLS_FILE; 2], |it, at| {
        it.write(at, "peer.key", &std::fs::read_to_string(it.file(at, "server.key")).unwrap());
    }),
    ("token key is gone", &[START; 2], |it, at| it.remove(at, "jwt.key")),
    ("token key is replaced", &[PENDING; 2], |it, at| it.write(at, "jwt.key", OTHER_SECRET)),
    ("configuration is gone", &[START; 2], |it, at| it.remove(at, "config")),
    ("configuration is invalid", &[START; 2], |it, at| it.edit(at, "election-timeout", 1)),
    ("configuration names other data", &[PENDING; 2], |it, at| {
        it.edit(at, "data-dir", it.file(at, "other").to_str())
    }),
    ("configuration forces a cluster", &[PENDING; 2], |it, at| {
        it.edit(at, "force-new-cluster", true)
    }),
    ("log directory is gone", &[START; 2], |it, at| it.remove(at, "logs")),
    ("database is gone", &[START; 2], |it, at| it.remove(at, "data/member/snap/db")),
    ("WAL is gone", &[START; 2], |it, at| {
        it.remove(at, &format!("data/member/wal/{0:016}-{0:016}.wal", 0))
    }),
    ("WAL is replaced by a copy", &[START; 2], |it, at| {
        let name = format!("data/member/wal/{0:016}-{0:016}.wal", 0);
        it.remove(at, &name);
        std::fs::copy(it.file(at, "removed"), it.file(at, &name)).unwrap();
    }),
    ("log file is rotated", &[Green; 2], |it, at| it.remove(at, "logs/etcd.log")),
    ("stray file beside the data", &[Green; 2], |it, at| it.write(at, "data/notes", "text")),
    ("configuration has another log level", &[Green; 2], |it, at| it.edit(at, "log-level", "warn")),
];
