//! `get` of ranges that take several pages.

use std::io::Read;

use crate::fixture::{
    Background, Etcd, Member, TIMEOUTS, command, etcdctl, go, on_both_servers, outcome, run,
};
use crate::relay::Relay;
use crate::running::Running;

/// More keys than the first page has, written in revisions 2 and 3, and a key on either side.
fn fill(member: &Member) {
    let value = "v".repeat(200);
    member.txn((0..1200).map(|number| format!("put k/{number:04} {}{value}", number % 7)));
    member.txn(["j", "k/0005", "k/1100", "l"].map(|key| format!("put {key} new")));
}

#[test]
#[ignore = "needs Go etcd"]
fn paged_output_equals_that_of_go() {
    let member = Member::go();
    fill(&member);
    for flags in [
        "",
        "-w json",
        "-w fields",
        "-w protobuf",
        "-w table",
        "--hex --keys-only",
        "--print-value-only",
        "--print-value-only -w json",
        "--count-only -w fields",
        "-w json --limit=1000",
        "-w json --limit=1001",
        "-w json --limit=1200",
        "-w json --limit=-1",
        "-w json --rev=2 --consistency=s",
        "-w json --rev=9",
        "-w json --order=DESCEND",
        "-w json --order=DESCEND --limit=1100",
        "-w json --sort-by=VALUE",
        "-w json --sort-by=MODIFY --order=DESCEND --limit=1100",
    ] {
        let line = format!("get --prefix k/ {flags}");
        let [found, expected] =
            [etcdctl(), go("etcdctl")].map(|program| run(member.command(&program, &line)));
        assert!(found.stdout == expected.stdout, "{line}: the output differs");
        assert_eq!(outcome(&found), outcome(&expected), "{line}");
    }
    let refused = outcome(&run(member.command(&etcdctl(), "get --prefix k/ --stream -w json")));
    assert!(refused.0 == 1 && refused.1.is_empty() && refused.2.contains("Unimplemented"));
}

/// Go's 3.5 has no flags for these, so they are compared with a single response.
#[test]
fn streams_and_filtered_pages_equal_a_single_response() {
    let member = Member::oxetcd();
    fill(&member);
    for (flags, stream) in [
        ("--prefix k/ -w json", "--stream"),
        ("--prefix k/ -w fields --limit=1100 --rev=2", "--stream"),
        ("--prefix k/ -w fields --count-only", "--stream"),
        ("--prefix none -w json", "--stream"),
        ("--from-key k/ -w json --max-mod-rev=2", ""),
        ("j l -w json --max-mod-rev=2 --order=DESCEND --limit=1150", ""),
    ] {
        let single = member.ok(&format!("get {flags} --max-recv-bytes=100000000"));
        assert!(member.ok(&format!("get {flags} {stream}")) == single, "{flags} {stream}");
    }
}

on_both_servers!(later_pages_keep_the_revision_or_fail_once_it_is_compacted);
fn later_pages_keep_the_revision_or_fail_once_it_is_compacted(etcd: Etcd) {
    let member = Member::start(etcd);
    fill(&member);
    let before = member.ok("get --prefix k/");
    // The first page is larger than a pipe, so each process blocks before it requests the second.
    let [undisturbed, compacted] = [(); 2].map(|()| {
        let mut get = Background::start(member.command(&etcdctl(), "get --prefix k/"));
        get.0.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        get
    });
    member.txn(["del k/1150".to_owned(), "put k/1160 late".to_owned()]);
    assert!(outcome(&undisturbed.finish()) == (0, before[1..].to_owned(), String::new()));
    member.ok("compaction 4");
    let (code, output, message) = outcome(&compacted.finish());
    assert_eq!((code, output.lines().count()), (1, 2000));
    assert_eq!(message, "Error: etcdserver: mvcc: required revision has been compacted");
}

#[test]
fn write_between_the_requests_of_a_stream_or_an_export_changes_no_output() {
    let member = Member::oxetcd();
    fill(&member);
    // Only the command's second request has these bytes: the range's end, or the next page's key.
    for (line, marker) in [("get k/ k/end --stream -w json", "k/end"), ("export k/", "k/0999\0")] {
        let before = member.ok(line);
        let relay = Relay::to(member.endpoint());
        relay.cut_at(marker.as_bytes(), 0);
        let flags = format!("--endpoints={} {}", relay.endpoint, TIMEOUTS.join(" "));
        let mut running = Running::start(command(&etcdctl(), &format!("{line} {flags}")));

        running.runs_until("the second request", &|_| relay.has_hung_up(0));
        member.ok("put k/1160 late");
        relay.restore();

        running.exits_with(0);
        assert!(running.out() == before, "{line}: the output differs");
    }
}

#[test]
#[ignore = "long run"]
fn large_values_are_read_in_bounded_memory() {
    let member = Member::oxetcd();
    for number in 0..200 {
        let command = member.command(&go("etcdctl"), &format!("put k/{number:03}"));
        assert_eq!(harness::finish_with_input(command, vec![b'v'; 1_000_000]).code, 0);
    }
    let line = "get --prefix k/ --command-timeout=60s";
    let mut get = Background::start(member.command(&etcdctl(), line));
    // The process stays blocked on the last key while its peak is read.
    let key_bytes = "k/000\n".len() + 1_000_001;
    let mut most = get.0.stdout.as_mut().unwrap().take(199 * key_bytes as u64);
    std::io::copy(&mut most, &mut std::io::sink()).unwrap();
    let status = std::fs::read_to_string(format!("/proc/{}/status", get.0.id())).unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    let peak_kib: u64 = peak.trim_end_matches("kB").trim().parse().unwrap();
    println!("peak: {peak_kib} KiB");
    assert!(peak_kib < 150 << 10, "{peak_kib} KiB");
    let last = get.finish();
    assert_eq!((last.code, last.stdout.len(), &last.stdout[..6]), (0, key_bytes, &b"k/199\n"[..]));
}
