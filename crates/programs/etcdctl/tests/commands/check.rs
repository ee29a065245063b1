//! `check perf` and `check datascale`. Whether `perf` passes depends on the machine, so the tests
//! assert only that its report is consistent.

use std::io::Write;
use std::path::Path;

use harness::poll::until;

use crate::fixture::{Background, Member, command, etcdctl, go, outcome, run};

fn has_keys(member: &Member, prefix: &str) -> bool {
    !member.ok(&format!("get --prefix {prefix} --limit=1 --keys-only")).is_empty()
}

/// Checks the end of a `check perf`, and returns its throughput.
fn throughput(code: i32, output: &str) -> u32 {
    let lines: Vec<&str> = output.lines().map(str::trim_end).collect();
    let [.., throughput, slowest, stddev, verdict] = lines[..] else { panic!("{output}") };
    assert!(slowest.contains("Slowest request took") && stddev.contains("Stddev"), "{output}");
    let passed = [throughput, slowest, stddev].iter().all(|line| line.contains("PASS: "));
    assert_eq!((code, verdict), if passed { (0, "PASS") } else { (1, "FAIL") }, "{output}");
    throughput.strip_suffix(" writes/s").unwrap().rsplit(' ').next().unwrap().parse().unwrap()
}

#[test]
#[ignore = "needs Go etcd"]
fn unknown_load_and_used_prefix_are_refused_as_in_go() {
    let member = Member::go();
    member.ok("put used/key 1");
    for check in ["perf", "datascale"] {
        for (flags, code) in [("--load=xlarge", 4), ("--prefix=used/", 3), ("--prefix=", 3)] {
            let line = format!("check {check} {flags}");
            let [found, expected] =
                [etcdctl(), go("etcdctl")].map(|program| run(member.command(&program, &line)));
            assert_eq!((outcome(&found), found.code), (outcome(&expected), code), "{line}");
        }
    }
    assert_eq!(member.ok("get used/key"), "used/key\n1\n");
}

#[test]
#[ignore = "needs util-linux's script"]
fn perf_on_a_terminal_shows_progress_and_cleans_up_after_ctrl_c() {
    let member = Member::oxetcd();
    let mut terminal = command(Path::new("script"), "--quiet --return /dev/null --command");
    let flags = format!("{} --auto-compact --auto-defrag", member.flags[0]);
    terminal.arg(format!("exec '{}' check perf {flags}", etcdctl().display()));
    let mut check = Background::start(terminal);
    until("keys are written", || has_keys(&member, "/etcdctl-check-perf/"));
    check.0.stdin.as_mut().unwrap().write_all(b"\x03").unwrap();
    let finished = check.finish();
    let output = finished.out();
    assert!(throughput(finished.code, &output) < 200, "{output}");
    let defragmented = format!("Defragmented \"{}\"", member.endpoint());
    for part in [" / 60", "Compacted with revision ", &defragmented] {
        assert!(output.contains(part), "{output}");
    }
    assert!(!has_keys(&member, "/"));
}

#[test]
#[ignore = "needs Go etcd"]
fn datascale_reads_metrics_over_tls_and_cleans_up_after_a_signal() {
    let member = Member::go_with_tls();
    let check = Background::start(member.command(&etcdctl(), "check datascale --prefix=p/"));
    until("keys are written", || has_keys(&member, "p/"));
    check.interrupt();
    let finished = check.finish();
    let start = "Start data scale check for work load [10000 key-value pairs, 1024 bytes per \
                 key-value, 50 concurrent clients].\n";
    assert_eq!((finished.code, finished.out().as_str(), finished.err().as_str()), (130, start, ""));
    assert!(!has_keys(&member, "p/"));
}

#[test]
#[ignore = "long run"]
fn datascale_writes_and_prints_the_same_as_go() {
    let [found, expected] = [etcdctl(), go("etcdctl")].map(|program| {
        let member = Member::go();
        let finished =
            run(member.command(&program, "check datascale --auto-compact --auto-defrag"));
        assert_eq!(finished.code, 0, "{}{}", finished.out(), finished.err());
        assert!(!has_keys(&member, "/"));
        let output = finished.out().replace(&member.endpoint(), "<endpoint>");
        let (lines, used) = output.rsplit_once(" : ").unwrap();
        assert!(used.strip_suffix(" MB.\n").unwrap().parse::<f64>().unwrap() > 10.0, "{used}");
        // Go's 3.5 draws its progress bar on standard output.
        let lines = lines.lines().filter(|line| !line.contains(" / 10000"));
        lines.collect::<Vec<_>>().join("\n")
    });
    assert_eq!(found, expected);
    assert!(found.contains("Compacted with revision 10002\n"), "{found}");
}

#[test]
#[ignore = "long run"]
fn perf_writes_at_the_rate_of_its_load_for_a_minute() {
    let member = Member::oxetcd();
    let start = std::time::Instant::now();
    let finished = run(member.command(&etcdctl(), "check perf"));
    assert!(start.elapsed().as_secs() >= 59);
    assert!((100..=151).contains(&throughput(finished.code, &finished.out())));
    assert_eq!((finished.out().lines().count(), finished.err().as_str()), (4, ""));
    assert!(!has_keys(&member, "/"));
}
