//! A member whose numeric flag is 0 or negative serves whatever Go etcd's serves.

use std::path::PathBuf;

use client::{Config, User};
use e2e::{Member, Start, in_parallel, runtime, server_under_test};
use harness::poll::DEADLINE;

/// The steps that a member with `flag` completes, up to the first that fails.
fn served(program: PathBuf, flag: &str) -> Vec<&'static str> {
    let mut member = Member::new("zero", program, &["--unsafe-no-fsync", "--bcrypt-cost=4", flag]);
    let mut steps = Vec::new();
    if member.start_within(DEADLINE) != Start::Ready {
        return steps;
    }
    let requests = async {
        let (api, endpoints) = (member.api().await, vec![member.endpoint()]);
        api.all_at(0).await.ok()?;
        steps.push("read");
        api.put(b"k", b"1").await.ok()?;
        api.put(b"k", b"2").await.ok()?;
        steps.push("write");
        api.events(2, 3).await;
        steps.push("watch");
        let compaction = proto::etcdserverpb::CompactionRequest { revision: 3, physical: true };
        api.kv.clone().compact(compaction).await.ok()?;
        steps.push("compact");
        e2e::gateway_client::enable_auth(&member, "secret");
        let user = Some(User { name: "root".to_owned(), password: "secret".to_owned() });
        let client =
            Config { endpoints, options: e2e::dial_options(), user }.connect().sticky().await;
        client.ok()?.get("k").await.ok()?;
        steps.push("login");
        Some(())
    };
    let _ = runtime().block_on(async { tokio::time::timeout(DEADLINE, requests).await });
    steps
}

#[test]
#[ignore = "starts a member for each flag"]
fn each_numeric_flag_may_be_zero_if_go_etcd_allows_it() {
    // A test of `config` keeps this page equal to the table of flags.
    let page = std::fs::read_to_string(harness::workspace_folder().join("docs/flags.md")).unwrap();
    let is_numeric = |row: &&str| row.contains("` | integer |") || row.contains("` | duration |");
    let flag = |row: &str| format!("{}=0", row.split('`').nth(1).unwrap());
    let flags: Vec<String> = page.lines().filter(is_numeric).map(flag).collect();
    assert!(flags.len() >= 40, "{flags:?}");
    let limited = in_parallel(&flags, 3, |flag| {
        let steps = served(server_under_test(), flag);
        (!steps.contains(&"login")).then(|| (flag.clone(), steps))
    });
    let limited: Vec<_> = limited.into_iter().flatten().collect();
    // Listed, because Go 3.5 also refuses every flag that it does not know.
    let names: Vec<&str> = limited.iter().map(|(flag, _)| flag.as_str()).collect();
    let expected = [
        "--election-timeout=0",
        "--heartbeat-interval=0",
        "--max-request-bytes=0",
        "--compact-hash-check-time=0",
    ];
    assert_eq!(names, expected, "{limited:?}");
    for (flag, steps) in limited {
        let flag = flag.replace("--compact-hash", "--experimental-compact-hash");
        assert_eq!(steps, served(harness::reference().unwrap().program("etcd"), &flag), "{flag}");
    }
}

#[test]
fn etcdutl_does_not_wait_with_a_negative_timeout() {
    let member = Member::started("locked", server_under_test(), &[]);
    let line = format!("etcdutl defrag --timeout=-1s --data-dir={:?}", member.options.data_dir);
    let error = e2e::operator::Shell::default().run(&line).err();
    assert!(error.contains("locked by another process"), "{error}");
}

/// The parser refuses a sign in the other integer flags, and `flags.rs` compares that with Go etcd.
#[test]
#[ignore = "starts a member for each flag"]
fn each_signed_flag_may_be_negative_if_go_etcd_allows_it() {
    let page = std::fs::read_to_string(harness::workspace_folder().join("docs/flags.md")).unwrap();
    let durations = page.lines().filter(|row| row.contains("` | duration |"));
    let mut flags: Vec<String> =
        durations.map(|row| format!("{}=-1s", row.split('`').nth(1).unwrap())).collect();
    for name in ["backend-batch-limit", "compaction-batch-limit", "quota-backend-bytes"] {
        flags.push(format!("--{name}=-1"));
    }
    assert!(flags.len() >= 20, "{flags:?}");

    let limited = in_parallel(&flags, 3, |flag| {
        (!served(server_under_test(), flag).contains(&"login")).then(|| flag.clone())
    });
    let limited: Vec<String> = limited.into_iter().flatten().collect();
    assert_eq!(limited, ["--compact-hash-check-time=-1s"]);
}
