//! `history` and `revert` by time, from the members and from the backup.

use std::fs;
use std::thread::sleep;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use backup::layout::format_time;
use e2e::Member;
use harness::{Folder, poll, without_times};

use super::{etcdctl, go, json, oxetcd, succeed, tool};

/// More than the second to which times are rounded, and the sample that dates a change.
const PAUSE: Duration = Duration::from_millis(1500);

fn now() -> String {
    format_time(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64)
}

#[track_caller]
fn assert_fails(endpoint: &str, line: &str, message: &str) {
    let finished = etcdctl(endpoint, line);
    let error = finished.err();
    assert!(finished.code == 1 && error.contains(message), "{line}: {}{error}", finished.out());
}

/// The output of `history` without times, if it succeeds.
fn history(endpoint: &str, flags: &str) -> Result<String, String> {
    let finished = etcdctl(endpoint, &format!("history {flags}"));
    if finished.code == 0 { Ok(without_times(&finished.out())) } else { Err(finished.err()) }
}

#[test]
fn period_is_read_from_the_member_and_after_a_compaction_and_a_restart_from_the_backup() {
    let store = Folder::new("times-store").unwrap();
    let url = format!("file://{}", store.path().display());
    let mut cluster = e2e::clusters::stopped(vec![oxetcd()], &[]);
    let flags = [format!("--backup-url={url}"), "--backup-log-interval=100ms".to_owned()];
    cluster.member(0).options.arguments.extend(flags);
    cluster.start().unwrap();
    let endpoint = &cluster.endpoints()[0];
    succeed(endpoint, "backup now");

    // On a busy machine, the member and the backup may rightly not know the times.
    let mut attempts = 0;
    let (key, since, period, listed) =
        poll::until("the member and the backup know the times", || {
            attempts += 1;
            let key = format!("k{attempts}/");
            succeed(endpoint, &format!("put {key} first"));
            sleep(PAUSE);
            let since = now();
            let revision = &json(endpoint, &format!("put {key} second"))["header"]["revision"];
            sleep(PAUSE / 2);
            let period = format!("{key} --since={since} --until={}", now());
            sleep(PAUSE);
            succeed(endpoint, &format!("put {key} third"));
            succeed(endpoint, "backup now");

            let diff =
                format!("revision {revision}: updated, version 2, 6 B\n  - first\n  + second\n");
            let line = format!("revision {revision}: updated {key} (6 B)\n");
            let listed = [(period.clone(), diff), (format!("{period} --prefix"), line)];
            for (flags, expected) in &listed {
                for flags in [flags.clone(), format!("{flags} --from={url}")] {
                    let found = history(endpoint, &flags)?;
                    (found == *expected).then_some(()).ok_or(found)?;
                }
            }
            let revert = etcdctl(endpoint, &format!("revert {key} --to-time={since} --yes"));
            (revert.code == 0).then_some(()).ok_or_else(|| revert.err())?;
            Ok::<_, String>((key, since, period, listed))
        });
    assert_eq!(succeed(endpoint, &format!("get {key}")), format!("{key}\nfirst\n"));
    assert_fails(endpoint, &format!("revert {key} --to-time=2201-01-01T00:00:00Z"), "future");

    cluster.member(0).terminate().unwrap();
    cluster.start().unwrap();
    assert_fails(endpoint, &format!("history {period}"), "left out changes that may be in");
    assert_fails(endpoint, &format!("revert {key} --to-time={since}"), "add --from=URL");
    assert!(json(endpoint, &format!("history {key}"))["revisions"][0]["time"].is_null());

    let newest = &json(endpoint, "put other 1")["header"]["revision"];
    succeed(endpoint, &format!("compaction {newest}"));
    succeed(endpoint, "backup now");
    assert_fails(endpoint, &format!("history none --prefix --since={since}"), "is compacted");
    for (flags, expected) in listed {
        assert_eq!(history(endpoint, &format!("{flags} --from={url}")), Ok(expected));
    }
    let all = poll::until("the backup has the last write", || {
        let all = json(endpoint, &format!("history --prefix {key} --from={url}"));
        (all["revision"] == *newest).then_some(all)
    });
    assert_eq!(all["revisions"].as_array().unwrap().len(), 4);

    // Output that is cut short must not pass for the whole history.
    cluster.member(0).terminate().unwrap();
    let timeline = fs::read_dir(store.path().join("v1")).unwrap().next().unwrap().unwrap().path();
    for log in fs::read_dir(timeline.join("log")).unwrap() {
        fs::write(log.unwrap().path(), "corrupt").unwrap();
    }
    let failed = tool("etcdctl", &format!("history {period} --from={url}"));
    assert!(failed.code == 1 && failed.err().contains("cannot use"), "{}", failed.err());
}

#[test]
fn lagging_member_shows_no_time_and_the_others_are_queried_for_a_period() {
    let mut cluster = e2e::clusters::stopped(vec![oxetcd(); 3], &[]);
    cluster.start().unwrap();
    let endpoints = cluster.endpoints();
    let (live, lagging) = (&endpoints[0], &endpoints[2]);

    let mut attempts = 0;
    poll::until("another member knows the time", || {
        attempts += 1;
        let key = format!("k{attempts}/");
        cluster.member(2).pause().unwrap();
        poll::until("the others have a leader", || etcdctl(live, "put other 1").code == 0);
        sleep(2 * PAUSE);
        let since = now();
        succeed(live, &format!("put {key} 1"));
        sleep(PAUSE);
        cluster.member(2).resume().unwrap();

        let own = poll::until("the member has caught up", || {
            let finished = etcdctl(lagging, &format!("history {key} --prefix"));
            (finished.code == 0).then_some(finished)
        });
        assert!(own.out().ends_with("(1 B)\n"), "{}", own.out());
        assert!(own.err().contains("without a known time (1)"), "{}", own.err());
        let period = etcdctl(lagging, &format!("history {key} --prefix --since={since}"));
        period.out().contains("(1 B) at 2").then_some(()).ok_or_else(|| period.err())
    });
}

#[test]
fn go_member_knows_no_times() {
    let member = Member::started("times", go(), &[]);
    let endpoint = &member.endpoint();
    succeed(endpoint, "put k 1");
    for line in ["history k --since=1h", "history k --prefix --until=0s", "revert k --to-time=0s"] {
        assert_fails(endpoint, line, "keep no times. To read a continuous backup");
    }
    assert!(etcdctl(endpoint, "history k").err().contains("without a known time (1)"));
}
