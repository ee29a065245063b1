//! Long-running commands survive the loss of a connection, also in mid-request, and skip nothing.

use harness::poll::until;
use prost::Message;
use proto::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest};

use crate::fixture::{Member, TIMEOUTS, command};
use crate::relay::Relay;
use crate::running::{Running, program};

/// The numbers of failed reconnects in an outage. With the backoff, a long one exceeds 5 s.
const SHORT: usize = 4;
const LONG: usize = 11;

/// A watch's progress request as a gRPC message.
const PROGRESS_REQUEST: &[u8] = b"\0\0\0\0\x02\x1a\0";

fn relayed() -> (Member, Relay) {
    let member = Member::go();
    let relay = Relay::to(member.endpoint());
    (member, relay)
}

fn start(endpoint: &str, line: &str) -> Running {
    let line = format!("--endpoints={endpoint} {} {line}", TIMEOUTS.join(" "));
    Running::start(command(&program("etcdctl"), &line))
}

/// Waits for the cut, and restores the relay after `reconnects`.
#[track_caller]
fn outlast(running: &mut Running, relay: &Relay, reconnects: usize) {
    running.runs_until("the end of the outage", &|_| relay.has_hung_up(reconnects));
    relay.restore();
}

fn framed(request: &impl Message) -> Vec<u8> {
    [vec![0; 4], request.encode_length_delimited_to_vec()].concat()
}

fn keys(member: &Member, prefix: &str) -> Vec<String> {
    let keys = member.ok(&format!("get --prefix --keys-only {prefix}"));
    keys.split_whitespace().map(str::to_owned).collect()
}

#[test]
#[ignore = "needs Go etcd"]
fn watch_prints_each_event_once() {
    let (member, relay) = relayed();
    relay.cut_at(b"watched", 0);
    let mut watch = start(&relay.endpoint, "watch watched --rev=1");
    let mut expected = String::new();
    for round in 0..4 {
        member.ok(&format!("put watched {round}"));
        outlast(&mut watch, &relay, SHORT);
        expected += &format!("PUT\nwatched\n{round}\n");
        watch.prints(&expected);
        relay.cut();
    }
    assert_eq!(watch.out(), expected);
}

#[test]
#[ignore = "long run"]
fn idle_watch_resumes_although_its_last_event_is_compacted() {
    let (member, relay) = relayed();
    let mut watch = start(&relay.endpoint, "watch k --rev=1");
    member.ok("put k old");
    watch.prints("old");
    for line in ["put other 3", "put other 4", "put other 5", "compaction 5"] {
        member.ok(line);
    }
    relay.cut_at(PROGRESS_REQUEST, 1);
    // The outage takes place even if the watch requests no progress.
    let _ = harness::poll::within(harness::poll::DEADLINE, "the cut", || relay.has_hung_up(0));
    relay.cut();
    relay.restore();
    member.ok("put k new");
    watch.prints("new");
    assert_eq!(watch.out(), "PUT\nk\nold\nPUT\nk\nnew\n");
}

#[test]
#[ignore = "needs Go etcd"]
fn keep_alive_survives_the_loss_of_its_first_renewal() {
    let (member, relay) = relayed();
    let lease = member.ok("lease grant 600").split(' ').nth(1).unwrap().to_owned();
    let id = i64::from_str_radix(&lease, 16).unwrap();
    relay.cut_at(&framed(&LeaseKeepAliveRequest { id }), 0);
    let mut renewals = start(&relay.endpoint, &format!("lease keep-alive {lease}"));
    outlast(&mut renewals, &relay, LONG);
    renewals.prints("keepalived with TTL(600)");
}

fn survives_the_loss_of_each_request(line: &str) {
    let (member, relay) = relayed();
    relay.cut_at(&framed(&LeaseGrantRequest { ttl: 60, id: 0 }), 0);
    let mut holder = start(&relay.endpoint, line);
    relay.deliver();
    relay.cut_at(b"queue/", 0);
    outlast(&mut holder, &relay, SHORT);
    relay.deliver();
    outlast(&mut holder, &relay, SHORT);
    holder.prints("queue/");
    assert_eq!(keys(&member, "queue/").len(), 1);
    relay.cut_at(b"queue/", 0);
    holder.process.interrupt();
    outlast(&mut holder, &relay, SHORT);
    holder.exits_with(0);
    assert!(keys(&member, "queue/").is_empty());
}

#[test]
#[ignore = "needs Go etcd"]
fn lock_survives_the_loss_of_each_request() {
    survives_the_loss_of_each_request("lock queue --ttl=60");
}

#[test]
#[ignore = "needs Go etcd"]
fn elect_survives_the_loss_of_each_request() {
    survives_the_loss_of_each_request("elect queue proposal");
}

#[test]
#[ignore = "long run"]
fn after_its_session_expired_a_waiter_queues_again_and_a_holder_fails() {
    let (member, relay) = relayed();
    let mut holder = start(&relay.endpoint, "lock queue --ttl=8");
    holder.prints("queue/");
    let mut waiter = start(&relay.endpoint, "lock queue --ttl=8");
    until("the waiter is queued", || keys(&member, "queue/").len() == 2);
    relay.cut();
    holder.exits_with(1);
    assert!(holder.output().ends_with("Error: session expired\n"), "{}", holder.output());
    until("the sessions expire", || keys(&member, "queue/").is_empty());
    relay.cut();
    outlast(&mut waiter, &relay, SHORT);
    waiter.prints("queue/");
    assert!(waiter.out().starts_with(&keys(&member, "queue/")[0]));
}

/// Runs `script` under a lock, and revokes the lease. The script finishes when its file is removed.
fn lose_lock(member: &Member, flags: &str, script: &str) -> Running {
    let file = member.folder.path().join("script");
    let wait = r#"echo "$ETCD_LOCK_KEY"; while [ -e "$0" ]; do sleep 0.1; done"#;
    std::fs::write(&file, script.replace("WAIT", wait)).unwrap();
    let line = format!("lock queue --ttl=600 {flags} sh {}", file.display());
    let mut holder = start(&member.endpoint(), &line);
    holder.prints("queue/");
    member.ok(&format!("lease revoke {}", &holder.out()["queue/".len()..]));
    holder
}

#[test]
#[ignore = "needs Go etcd"]
fn lock_reports_its_loss_while_the_program_runs() {
    let member = Member::go();
    for (script, code) in [("WAIT", 1), ("WAIT; exit 7", 7)] {
        let mut holder = lose_lock(&member, "--stop-on-loss=false", script);
        holder.prints("the lock was lost");
        std::fs::remove_file(member.folder.path().join("script")).unwrap();
        holder.exits_with(code);
    }
}

#[test]
#[ignore = "needs Go etcd"]
fn lock_stops_the_program_at_the_loss() {
    let member = Member::go();
    for script in ["WAIT", "trap '' TERM; WAIT"] {
        lose_lock(&member, "", script).exits_with(1);
    }
}

#[test]
#[ignore = "needs Go etcd"]
fn listener_prints_the_leaders_that_came_and_went_during_an_outage() {
    let (member, relay) = relayed();
    member.ok("put e/1 first");
    let mut listener = start(&relay.endpoint, "elect --listen e");
    listener.prints("first");
    relay.cut();
    for line in ["put e/2 second", "del e/1", "del e/2", "put e/3 third", "del e/3", "put e/4 last"]
    {
        member.ok(line);
    }
    relay.restore();
    listener.prints("last\n");
    assert_eq!(listener.out(), "e/1\nfirst\ne/2\nsecond\ne/3\nthird\ne/4\nlast\n");
}

#[test]
#[ignore = "needs Go etcd"]
fn mirror_survives_outages_on_both_sides_and_a_late_write_changes_nothing() {
    let ((source, from), (destination, to)) = (relayed(), relayed());
    let is_mirrored = |_: &Running| destination.ok("get --prefix m") == source.ok("get --prefix m");
    source.txn(["put mirrored/a copied", "put mirrored/b 1"].map(str::to_owned));
    from.cut_at(b"mirrored/", 0);
    to.cut_at(b"copied", 0);
    let mut mirror =
        start(&from.endpoint, &format!("make-mirror --prefix=mirrored/ {}", to.endpoint));
    outlast(&mut mirror, &from, 1);
    to.deliver();
    outlast(&mut mirror, &to, SHORT);
    mirror.runs_until("the copy", &is_mirrored);

    from.cut();
    to.cut_at(b"stale", 0);
    for line in ["put mirrored/a stale", "put mirrored/a newest", "del mirrored/b"] {
        source.ok(line);
    }
    outlast(&mut mirror, &from, SHORT);
    outlast(&mut mirror, &to, SHORT);
    mirror.runs_until("the replay", &is_mirrored);

    let applied = || {
        let status = destination.ok("endpoint status -w fields");
        status.lines().find(|line| line.contains("RaftAppliedIndex")).unwrap().to_owned()
    };
    let before = applied();
    to.deliver();
    until("the late write is applied", || applied() != before);
    assert!(is_mirrored(&mirror));
}

#[test]
#[ignore = "needs Go etcd"]
fn mirror_needs_no_read_permission_at_the_destination() {
    let (source, destination) = (Member::go(), Member::go());
    for line in [
        "user add root:secret",
        "user grant-role root root",
        "user add writer:secret",
        "role add writer",
        "role grant-permission writer write k",
        "user grant-role writer writer",
        "auth enable",
    ] {
        destination.ok(line);
    }
    source.ok("put k 1");
    let line = format!("make-mirror --dest-user=writer:secret {}", destination.endpoint());
    let is_copied = |_: &Running| destination.ok("get k --user=root:secret") == "k\n1\n";
    start(&source.endpoint(), &line).runs_until("the copy", &is_copied);
}
