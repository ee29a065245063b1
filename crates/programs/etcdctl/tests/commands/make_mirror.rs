//! `make-mirror` between two clusters.

use std::io::Write;
use std::path::Path;

use harness::poll::until;

use crate::files::revision;
use crate::fixture::{
    Background, Etcd, Member, TIMEOUTS, command, etcdctl, go, on_both_servers, outcome, run,
};
use crate::relay::Relay;
use crate::running::{Running, program};
use crate::undo::script;

fn mirror(program: &Path, source: &Member, destination: &Member, flags: &str) -> Background {
    let line = format!("make-mirror {} {flags}", destination.endpoint());
    Background::start(source.command(program, &line))
}

fn wait_for_key(member: &Member, key: &str) {
    until(&format!("{key} is mirrored"), || !member.ok(&format!("get {key}")).is_empty());
}

/// All keys with their values, versions and leases. Go copies each key in a revision of its own.
fn contents(member: &Member) -> Vec<String> {
    let fields = member.ok("get --from-key ! -w fields");
    fields.lines().skip(4).filter(|line| !line.contains("Revision")).map(str::to_owned).collect()
}

/// The create and mod revisions of the keys that were written since `key`, relative to its own.
fn revisions_since(member: &Member, key: &str) -> Vec<i64> {
    let revisions = |arguments: &str| -> Vec<i64> {
        let fields = member.ok(&format!("get {arguments} -w fields"));
        let values = fields.lines().skip(4).filter_map(|line| line.split_once("Revision\" : "));
        values.map(|(_, revision)| revision.parse().unwrap()).collect()
    };
    let first = revisions(key)[0];
    let later = revisions(&format!("--from-key ! --min-mod-rev={first}"));
    later.iter().map(|revision| revision - first).collect()
}

#[test]
#[ignore = "needs Go etcd"]
fn destination_has_the_same_keys_and_replayed_revisions_as_with_go() {
    let (source, by_oxetcd, by_go) = (Member::go(), Member::go(), Member::go());
    for (name, flags, mapped) in [
        ("a/", "", "a/"),
        ("b/", "--prefix=b/", "b/"),
        ("c/", "--prefix=c/ --dest-prefix=to/", "to/"),
        ("d/", "--prefix=d/ --no-dest-prefix", ""),
    ] {
        let lease = source.ok("lease grant 600").split(' ').nth(1).unwrap().to_owned();
        source.txn([1, 2].map(|number| format!("put {name}{number} old --lease={lease}")));
        source.ok("put other 1");
        let _mirrors = [(etcdctl(), &by_oxetcd), (go("etcdctl"), &by_go)].map(|(program, to)| {
            let running = mirror(&program, &source, to, flags);
            wait_for_key(to, &format!("{mapped}2"));
            running
        });
        source.txn([format!("put {name}3 new"), format!("put {name}{name} new")]);
        source.ok(&format!("lease revoke {lease}"));
        source.ok(&format!("put {name}last 1"));
        for destination in [&by_oxetcd, &by_go] {
            wait_for_key(destination, &format!("{mapped}last"));
        }
        assert_eq!(contents(&by_oxetcd), contents(&by_go), "{flags}");
        let key = format!("{mapped}3");
        assert_eq!(revisions_since(&by_oxetcd, &key), revisions_since(&by_go, &key), "{flags}");
    }
    for flags in ["", "a b", &format!("{} --dest-prefix=a --no-dest-prefix", by_oxetcd.endpoint())]
    {
        let line = format!("make-mirror {flags}");
        let [found, expected] =
            [etcdctl(), go("etcdctl")].map(|program| run(source.command(&program, &line)));
        assert_eq!((outcome(&found), found.code), (outcome(&expected), 128), "{line}");
    }
}

on_both_servers!(replay_splits_large_revisions_survives_restarts_and_fails_after_compaction);
fn replay_splits_large_revisions_survives_restarts_and_fails_after_compaction(etcd: Etcd) {
    let mut source = Member::start(etcd);
    let mut destination = Member::start(etcd);
    source.ok("put p/skipped 1");
    source.txn((1..=5).map(|number| format!("put p/{number} 1")));
    let flags = "--prefix=p/ --rev=3 --max-txn-ops=2";
    let running = mirror(&etcdctl(), &source, &destination, flags);
    wait_for_key(&destination, "p/5");
    assert_eq!(destination.ok("get p/skipped"), "");
    assert_eq!(destination.ok("get --prefix p/ --min-mod-rev=3"), "p/3\n1\np/4\n1\np/5\n1\n");
    destination.stop();
    source.stop();
    let source = source.started();
    source.ok("put p/late 1");
    let destination = destination.started();
    wait_for_key(&destination, "p/late");
    drop(running);
    source.ok("compaction 4");
    let (code, _, message) = outcome(&mirror(&etcdctl(), &source, &destination, flags).finish());
    assert_eq!(code, 1);
    assert_eq!(message, "Error: etcdserver: mvcc: required revision has been compacted");
}

#[test]
fn write_between_two_pages_of_the_copy_is_replayed() {
    let source = Member::oxetcd();
    let destination = Member::oxetcd();
    source.txn((0..1100).map(|number| format!("put p/{number:04} old")));
    let from = Relay::to(source.endpoint());
    // The second page begins after this key.
    from.cut_at(b"p/0999\0", 0);
    let flags = format!("--endpoints={} {}", from.endpoint, TIMEOUTS.join(" "));
    let line = format!("make-mirror {flags} {}", destination.endpoint());
    let mut mirror = Running::start(command(&program("etcdctl"), &line));

    mirror.runs_until("the second page", &|_| from.has_hung_up(0));
    source.ok("put p/between new");
    from.restore();

    wait_for_key(&destination, "p/1099");
    source.ok("put p/last new");
    wait_for_key(&destination, "p/last");
    assert_eq!(destination.ok("get p/between"), "p/between\nnew\n");
}

on_both_servers!(copy_outlasts_compactions_and_deletes_only_its_own_keys);
fn copy_outlasts_compactions_and_deletes_only_its_own_keys(etcd: Etcd) {
    let source = Member::start(etcd);
    let mut destination = Member::with_flags(etcd.program(), &["--max-txn-ops=50"]);
    script(&destination, "put to/1050 own; put to/own own; user add root:r; role add writer");
    script(&destination, "user add writer:w; role grant-permission writer write to/ --prefix");
    script(&destination, "user grant-role writer writer; user grant-role root root; auth enable");
    destination.flags.push("--user=root:r".to_owned());
    // The first page has 1,000 keys.
    source.txn((0..1100).map(|number| format!("put p/{number:04} value-{number:04}")));

    let from = Relay::to(source.endpoint());
    let to = Relay::to(destination.endpoint());
    let compact_after = |lines: &str| {
        script(&source, lines);
        script(&source, &format!("put other 1; compaction {}", revision(&source) + 1));
    };
    let is_mirrored = |_: &Running| {
        let expected = source.ok("get p/ --prefix").replace("p/", "to/");
        let found = destination.ok("get to/ --prefix");
        found.replace("to/1050\nown\n", "").replace("to/own\nown\n", "") == expected
    };
    to.cut_at(b"value-010", 0);
    let flags = format!("--endpoints={} {}", from.endpoint, TIMEOUTS.join(" "));
    let line = format!("make-mirror --prefix=p/ --dest-prefix=to/ --dest-user=writer:w {flags}");
    let mut mirror =
        Running::start(command(&program("etcdctl"), &format!("{line} {}", to.endpoint)));

    mirror.prints("may not read the destination's keys");
    mirror.runs_until("the first page", &|_| to.has_hung_up(0));
    compact_after("put p/0000 new; del p/0001; put p/0001a new; del p/0999; del p/1050");
    to.cut_at(b"value-108", 0);
    to.restore();

    mirror.runs_until("the last page", &|_| to.has_hung_up(0));
    compact_after("put p/1000 new; del p/1099; put p/0000 newer");
    to.restore();
    mirror.runs_until("the copy", &is_mirrored);

    // The replay has not begun yet.
    from.cut();
    compact_after("del p/0002; put p/0003 new");
    from.restore();
    mirror.runs_until("another pass", &is_mirrored);
    source.ok("put p/0004 replayed");
    mirror.runs_until("the replay", &is_mirrored);

    assert_eq!(
        destination.ok("get to/1050") + &destination.ok("get to/own"),
        "to/1050\nown\nto/own\nown\n"
    );
    assert!(revision(&destination) < 100, "the writes are batched");
}

#[test]
#[ignore = "needs Go etcd"]
fn copy_adapts_to_the_response_limit_and_uses_the_destinations_credentials() {
    let source = Member::go();
    let mut destination = Member::go_with_tls();
    let value = "v".repeat(1000);
    source.txn((10..30).map(|number| format!("put {number} {value}")));
    let tls = destination.flags[1..].join(" ").replace("--", "--dest-");
    for line in ["user add root:secret", "user grant-role root root", "auth enable"] {
        destination.ok(line);
    }
    destination.flags.push("--user=root:secret".to_owned());
    let flags = format!("{tls} --dest-user=root --max-recv-bytes=8000");
    let mut running = mirror(&etcdctl(), &source, &destination, &flags);
    running.0.stdin.as_mut().unwrap().write_all(b"secret\n").unwrap();
    wait_for_key(&destination, "29");
    assert_eq!(destination.ok("get --from-key 0"), source.ok("get --from-key 0"));

    let flags = format!("{tls} --dest-user=root --dest-password=wrong");
    let (code, _, message) = outcome(&mirror(&etcdctl(), &source, &destination, &flags).finish());
    assert!(code == 2 && message.contains("authentication failed"), "{message}");
    let flags = "--dest-insecure-transport=false --dial-timeout=1s --command-timeout=1s";
    // On a busy machine, the timeout may expire before the first handshake.
    let (code, message) = until("the certificate is refused", || {
        let untrusted = mirror(&etcdctl(), &source, &destination, flags).finish();
        let failure = (untrusted.code, untrusted.err());
        if failure.1.contains("unknown authority") { Ok(failure) } else { Err(failure) }
    });
    assert_eq!(code, 2, "{message}");
    assert!(!message.contains(&source.endpoint()), "{message}");
}

fn start(source: &Member, destination: &Member, flags: &str) -> Running {
    let line = format!("make-mirror {} {flags}", destination.endpoint());
    Running::start(source.command(&program("etcdctl"), &line))
}

#[test]
fn key_that_the_source_lacks_stops_the_start_until_a_flag_decides() {
    let source = Member::oxetcd();
    let destination = Member::oxetcd();
    script(&source, "put p/kept new");
    script(&destination, "put to/kept old; put to/deleted old; put own 1");
    let flags = "--prefix=p/ --dest-prefix=to/";
    let has = |expected: &str| destination.ok("get ! --from-key") == expected;

    let mut refused = start(&source, &destination, flags);
    refused.exits_with(1);
    for part in ["keys (1)", "\"to/deleted\"", "--prune", "--keep-extra"] {
        assert!(refused.output().contains(part), "{}", refused.output());
    }
    assert!(has("own\n1\nto/deleted\nold\nto/kept\nold\n"));

    start(&source, &destination, &format!("{flags} --keep-extra"))
        .runs_until("the copy", &|_| has("own\n1\nto/deleted\nold\nto/kept\nnew\n"));
    start(&source, &destination, &format!("{flags} --prune"))
        .runs_until("the deletion", &|_| has("own\n1\nto/kept\nnew\n"));

    source.ok("put p/kept newer");
    start(&source, &destination, flags)
        .runs_until("a restart", &|_| has("own\n1\nto/kept\nnewer\n"));
}

#[test]
fn keys_that_may_not_be_the_mirrors_are_never_pruned() {
    let source = Member::oxetcd();
    let destination = Member::oxetcd();
    source.ok("put p/q/a 1");
    destination.ok("put own 1");

    for flags in
        ["", "--prefix=p/ --no-dest-prefix", "--prefix=p/ --rev=2", "--prefix=p/ --keep-extra"]
    {
        start(&source, &destination, &format!("{flags} --prune")).exits_with(128);
    }
    start(&source, &source, "--prefix=p/q/ --dest-prefix=p/ --prune").exits_with(1);

    let mut warned = start(&source, &destination, "--prefix=p/ --no-dest-prefix");
    warned.prints("Warning: the destination has keys (1) that the source lacks");
    wait_for_key(&destination, "q/a");
    assert_eq!(destination.ok("get own") + &source.ok("get p/q/a"), "own\n1\np/q/a\n1\n");
}

#[test]
fn empty_source_or_missing_slash_prunes_nothing() {
    let source = Member::oxetcd();
    let destination = Member::oxetcd();
    script(&destination, "put to/a 1; put tools/b 2");

    let mut refused = start(&source, &destination, "--prefix=p/ --dest-prefix=to/ --prune");
    refused.exits_with(1);
    assert!(refused.output().contains("the source has no key"), "{}", refused.output());

    source.ok("put p/a 1");
    start(&source, &destination, "--prefix=p/ --dest-prefix=to --prune").exits_with(128);
    assert_eq!(destination.ok("get --prefix to"), "to/a\n1\ntools/b\n2\n");
}
