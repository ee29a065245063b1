//! Mistakes in setting up a cluster: the member that is wrong says what to do, and the others go on.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::Command;

use e2e::clusters::{self, Membership};
use e2e::{ETCDCTL_TIMEOUTS, Member, runtime, server_under_test};
use harness::poll::{self, DEADLINE};
use harness::{Cluster, LogLine, read_log};

/// Starts a member that must exit, and returns its fatal log line. Other threads may log after it.
fn fails(member: &mut harness::Member) -> String {
    member.spawn().unwrap();
    assert_eq!(member.wait_exit(DEADLINE).unwrap().code, 1);
    let log = member.log();
    let fatal = log.iter().rfind(|line| line.level == "fatal");
    // A refused configuration has no fatal line, and starts no other thread.
    let LogLine { message, fields, .. } = fatal.or(log.last()).unwrap();
    format!("{message} {fields}")
}

/// [`fails`] for a sole member with `--flag=path`.
fn fails_with(flag: &str, path: &std::path::Path) -> String {
    let mut cluster = clusters::stopped(vec![server_under_test()], &[]);
    cluster.member(0).options.arguments.push(format!("--{flag}={}", path.display()));
    fails(cluster.member(0))
}

fn put(endpoint: &str) {
    runtime().block_on(poll::until_async("a put", async || {
        e2e::Api::connect(endpoint, None).await.put(b"key", b"value").await
    }));
}

/// A running member, and a second one that is not added yet.
fn one_and_a_spare() -> Cluster {
    let mut cluster = clusters::started(vec![server_under_test()], &[]);
    clusters::wait_for_any_version(cluster.members()[0].address.client.port());
    cluster.add(server_under_test()).unwrap();
    cluster
}

#[test]
fn errors_that_go_lacks_name_their_subject() {
    let folder = harness::Folder::new("subjects").unwrap();
    let path = folder.path();
    std::fs::write(path.join("quotas"), "- {prefix: a}").unwrap();
    std::os::unix::fs::symlink("unmounted", path.join("link")).unwrap();
    std::fs::create_dir_all(path.join("unfinished/member.restoring")).unwrap();
    std::fs::create_dir_all(path.join("newer/member")).unwrap();
    std::fs::write(path.join("newer/member/format"), "1000\n").unwrap();
    for (flag, name, message) in [
        ("quota-file", "quotas", "cannot load the quota file"),
        ("audit-log", "quotas/audit.log", "cannot open the audit log"),
        ("data-dir", "link", "cannot use the data directory"),
        ("data-dir", "unfinished", "cannot use the data directory"),
        ("data-dir", "newer", "cannot use the data directory"),
    ] {
        let error = fails_with(flag, &path.join(name));
        assert!(error.starts_with(message), "{name}: {error}");
    }
}

#[test]
fn oversized_configuration_and_quota_files_are_refused() {
    let folder = harness::Folder::new("oversized").unwrap();
    let path = folder.path().join("large.yaml");
    std::fs::File::create(&path).unwrap().set_len((1 << 20) + 1).unwrap();
    for flag in ["config-file", "quota-file"] {
        let error = fails_with(flag, &path);
        assert!(error.contains("large.yaml: it must not exceed 1048576 bytes"), "{error}");
    }
}

#[test]
fn initial_cluster_may_have_spaces() {
    let mut cluster = clusters::stopped(vec![server_under_test(); 2], &[]);
    let spaced = cluster.initial_cluster().replace('=', " = ").replace(',', ", ");
    cluster.member(1).address.initial_cluster = format!("{spaced}, ");
    cluster.member(0).address.initial_cluster = spaced;
    cluster.start().unwrap();
}

#[test]
fn members_with_one_name_are_told_to_change_it() {
    let mut cluster = clusters::stopped(vec![server_under_test(); 3], &[]);
    let cloned = cluster.initial_cluster().replace("m2=", "m1=").replace("m3=", "m1=");
    cluster.member(0).address.initial_cluster = cloned;
    let error = fails(cluster.member(0));
    assert!(error.contains("but missing from --initial-advertise-peer-urls="), "{error}");
    assert!(error.contains(r#"the name \"m1\" appears 3 times in --initial-cluster"#), "{error}");
}

#[test]
fn other_lists_may_have_spaces() {
    let suites = "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384";
    let flags = ["--host-whitelist=127.0.0.1, second", "--cipher-suites", suites];
    let member = Member::started("spaces", server_under_test(), &flags);
    let (mut stream, mut response) =
        (TcpStream::connect(member.endpoint()).unwrap(), String::new());
    stream
        .write_all(b"GET /version HTTP/1.1\r\nHost: second\r\nConnection: close\r\n\r\n")
        .unwrap();
    stream.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    let status = Command::new(server_under_test().with_file_name("etcdctl"))
        .args(["endpoint", "status", &format!("--endpoints={0}, http://{0}", member.endpoint())])
        .args(ETCDCTL_TIMEOUTS)
        .output()
        .unwrap();
    assert!(status.status.success(), "{}", String::from_utf8_lossy(&status.stderr));
}

#[test]
fn a_member_that_is_listed_too_early_shows_both_lists() {
    let mut cluster = one_and_a_spare();
    let (first, listed) = (cluster.members()[0].peer_url(), cluster.initial_cluster());
    let error = fails(cluster.member(1));
    let lists = format!("the cluster has m1={first}, but --initial-cluster lists {listed}. ");
    assert!(error.contains(&lists) && error.contains("etcdctl member add"), "{error}");
}

#[test]
fn a_later_member_that_starts_as_new_exits_with_the_steps_to_join() {
    let mut cluster = one_and_a_spare();
    let first = cluster.members()[0].endpoint();
    let member = cluster.member(1);
    let as_new = |member: &mut harness::Member| {
        member.options.arguments.push("--initial-cluster-state=new".to_owned());
        let error = fails(member);
        member.options.arguments.pop();
        error
    };
    let add = format!("`etcdctl member add m2 --peer-urls={}`, then start", member.peer_url());
    let error = as_new(member);
    assert!(error.contains(&format!("run {add}")), "{error}");

    // Consent does not overrule the peer's response.
    member.options.arguments.push("--allow-empty-start".to_owned());
    assert!(as_new(member).contains(&format!("run {add}")));
    member.options.arguments.pop();
    runtime().block_on(Membership::through(&first).add_learner(&member.peer_url()));
    let error = as_new(member);
    assert!(error.contains("that cluster, start this member with empty data"), "{error}");

    member.wipe().unwrap();
    member.start().unwrap();
    let listed = runtime().block_on(poll::until_async("it has published", async || {
        Membership::through(&first).list().await.into_iter().find(|listed| listed.name == "m2")
    }));
    member.kill().unwrap();
    member.wipe().unwrap();
    let error = as_new(member);
    assert!(error.contains(&format!("member remove {:x}` and {add}", listed.id)), "{error}");
    put(&first);
}

#[test]
#[ignore = "long run"]
fn a_peer_of_another_cluster_neither_stops_a_member_nor_floods_its_log() {
    let mut cluster = clusters::stopped(vec![server_under_test(); 3], &[]);
    cluster.skip_wait_for_peers();
    let start_alone = |member: &mut harness::Member| {
        member.address.initial_cluster = format!("{}={}", member.name(), member.peer_url());
        member.spawn().unwrap();
    };
    let wait_for_limit = |cluster: &Cluster| {
        let before = cluster.members()[0].log().len();
        let is_limited = |line: &LogLine| {
            line.message.ends_with("cluster ID mismatch")
                && line.fields["suppressed-repeats"].is_u64()
        };
        let has_line = || cluster.members()[0].log()[before..].iter().any(is_limited);
        poll::until("repeats are suppressed", has_line);
    };
    // A new member waits while a quorum is still possible.
    start_alone(cluster.member(2));
    cluster.member(2).wait_ready().unwrap();
    cluster.member(0).spawn().unwrap();
    wait_for_limit(&cluster);
    cluster.member(1).start().unwrap();
    cluster.member(0).wait_ready().unwrap();
    // A member that has had a leader waits even if all its peers are foreign.
    cluster.member(1).kill().unwrap();
    cluster.member(1).wipe().unwrap();
    start_alone(cluster.member(1));
    cluster.member(0).kill().unwrap();
    cluster.member(0).spawn().unwrap();
    wait_for_limit(&cluster);
}

#[test]
fn a_cluster_with_a_new_token_replaces_the_old_one_member_by_member() {
    let mut cluster = clusters::stopped(vec![server_under_test(); 2], &[]);
    cluster.start().unwrap();
    let replace = |member: &mut harness::Member| {
        member.kill().unwrap();
        member.wipe().unwrap();
        member.options.arguments.push("--initial-cluster-token=replacement".to_owned());
    };
    replace(cluster.member(0));
    cluster.member(0).spawn().unwrap();
    let is_waiting =
        |line: &LogLine| line.fields["reason"].to_string().contains("cluster ID mismatch");
    poll::until("the member waits", || cluster.members()[0].log().iter().any(is_waiting));
    replace(cluster.member(1));
    cluster.member(1).start().unwrap();
    put(&cluster.members()[0].endpoint());
}

#[test]
fn a_server_that_responds_403_at_a_peer_url_does_not_stop_the_member() {
    let member = Member::started("forbidden", server_under_test(), &[]);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    runtime().block_on(Membership::through(&member.endpoint()).add_learner(&url));
    let mut posts = 0;
    poll::until("the member keeps posting", || {
        while let Ok((mut stream, _)) = listener.accept() {
            let mut request = [0; 4096];
            stream.set_read_timeout(Some(DEADLINE)).unwrap();
            posts += u32::from(stream.read(&mut request).is_ok() && request.starts_with(b"POST"));
            let _ = stream.write_all(b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n");
        }
        let is_removal = |line: &LogLine| format!("{line:?}").contains("permanently removed");
        assert!(!read_log(&member.options.log).iter().any(is_removal));
        posts >= 20
    });
    put(&member.endpoint());
}

#[test]
fn a_removed_member_says_at_each_start_how_to_add_it_again() {
    let mut cluster = one_and_a_spare();
    let membership = Membership::through(&cluster.members()[0].endpoint());
    let member = cluster.member(1);
    runtime().block_on(membership.add_learner(&member.peer_url()));
    member.start().unwrap();
    let learner = runtime().block_on(membership.list()).into_iter().find(|it| it.is_learner);
    runtime().block_on(membership.remove(learner.unwrap().id));

    let hint_at_exit = |member: &mut harness::Member| {
        assert_eq!(member.wait_exit(DEADLINE).unwrap().code, 0);
        let is_removal = |line: &LogLine| line.message.starts_with("this member was removed");
        let line = member.log().into_iter().rfind(is_removal).expect("a line with the remedy");
        line.fields["hint"].to_string()
    };
    assert!(hint_at_exit(member).contains("etcdctl member add"));

    let first = cluster.members()[0].address.client;
    let member = cluster.member(1);
    member.options.arguments.push(format!("--join=http://{first}"));
    member.spawn().unwrap();
    assert!(hint_at_exit(member).contains("delete its volume claim"));
}
