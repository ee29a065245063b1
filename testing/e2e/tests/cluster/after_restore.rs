//! What clients and operators meet after a restore or a forced start with default settings.

use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use e2e::{Member, clusters, server_under_test};
use harness::poll::{DEADLINE, until};
use harness::{Finished, Port, reference};
use serde_json::Value;

const NOTE: &str = "a restore or --force-new-cluster has raised the revision";
const DUPLICATE: &str = "runs as the same restored member";

fn tool(name: &str, line: &str) -> Finished {
    let mut command = Command::new(server_under_test().with_file_name(name));
    command.args(line.split(' '));
    harness::finish(command)
}

fn etcdctl(endpoint: &str, line: &str) -> Finished {
    tool("etcdctl", &format!("--endpoints={endpoint} {line} {}", e2e::ETCDCTL_TIMEOUTS.join(" ")))
}

#[track_caller]
fn succeeded(finished: Finished) -> Finished {
    assert_eq!(finished.code, 0, "{}{}", finished.out(), finished.err());
    finished
}

#[track_caller]
fn ok(endpoint: &str, line: &str) -> String {
    succeeded(etcdctl(endpoint, line)).out()
}

/// The number `field` in the header of a command's response.
fn header(endpoint: &str, line: &str, field: &str) -> u64 {
    let response: Value = serde_json::from_str(&ok(endpoint, &format!("{line} -w json"))).unwrap();
    response["header"][field].as_u64().unwrap()
}

fn log(member: &Member) -> String {
    fs::read_to_string(&member.options.log).unwrap()
}

/// A snapshot in which `k` is `old` at revision 2, and `saved` at 3. The member owns its folder.
fn snapshot() -> (Member, PathBuf) {
    let mut source = Member::started("source", server_under_test(), &["--max-cluster-version=3.5"]);
    let file = source.folder().join("snapshot.db");
    for line in ["put k old", "put k saved", &format!("snapshot save {}", file.display())] {
        ok(&source.endpoint(), line);
    }
    source.kill();
    (source, file)
}

/// Restores with only `--data-dir`, as most guides do.
fn restore(snapshot: &Path, member: &Member) -> Finished {
    let dir = member.options.data_dir.display();
    succeeded(tool("etcdutl", &format!("snapshot restore {} --data-dir={dir}", snapshot.display())))
}

fn restored(name: &str, snapshot: &Path) -> Member {
    let member = Member::new(name, server_under_test(), &[]);
    restore(snapshot, &member);
    member
}

/// Gives each member an `--initial-cluster` of all of them.
fn list_each_other(members: &mut [Member]) {
    let pairs = members.iter().map(|it| format!("{}={}", it.options.name, it.peer_url()));
    let flag = format!("--initial-cluster={}", Vec::from_iter(pairs).join(","));
    for member in members {
        member.options.arguments.push(flag.clone());
    }
}

fn wait_until_duplicate(member: &Member) {
    until("the duplicate is found", || log(member).contains("member is out of service"));
    assert!(log(member).contains(DUPLICATE), "{}", log(member));
    let put = etcdctl(&member.endpoint(), "put k split");
    assert!(put.code != 0 && put.err().contains(DUPLICATE), "{}", put.err());
}

#[test]
fn forced_start_on_a_lagging_survivor_repeats_no_revision_and_keeps_the_history() {
    let mut cluster = clusters::started(vec![server_under_test(); 3], &[]);
    let endpoints = cluster.endpoints();
    ok(&endpoints[0], "put k old");
    let last = header(&endpoints[0], "put k kept", "revision");
    cluster.member(0).terminate().unwrap();
    let seen = header(&endpoints[1], "put k lost", "revision");
    cluster.member(1).kill().unwrap();
    cluster.member(2).kill().unwrap();

    let survivor = cluster.member(0);
    survivor.options.arguments.push("--force-new-cluster".to_owned());
    survivor.start().unwrap();
    assert_eq!(header(&endpoints[0], "get k", "revision"), last + 1_000_000_000);
    let watch = etcdctl(&endpoints[0], &format!("watch k --rev={}", seen + 1)).err();
    assert!(watch.contains("has been compacted") && watch.contains(NOTE), "{watch}");

    let lines = survivor.log();
    let kept = lines.iter().find(|line| line.message.starts_with("kept the database")).unwrap();
    let path = kept.fields["path"].as_str().unwrap();
    assert_eq!(tool("etcdutl", &format!("get {path} k --rev={}", last - 1)).out(), "k\nold\n");

    // The flag stays in the unit, but no voter is left to remove.
    survivor.kill().unwrap();
    survivor.start().unwrap();
    assert_eq!(header(&endpoints[0], "get k", "revision"), last + 1_000_000_000);
}

#[test]
fn forced_start_with_the_amount_0_keeps_the_revision() {
    let mut cluster = clusters::started(vec![server_under_test(); 2], &[]);
    let endpoint = cluster.endpoints().remove(0);
    let last = header(&endpoint, "put k v", "revision");
    cluster.member(0).kill().unwrap();
    cluster.member(1).kill().unwrap();

    let survivor = cluster.member(0);
    let flags = ["--force-new-cluster", "--force-new-cluster-bump-amount=0"];
    survivor.options.arguments.extend(flags.map(String::from));
    survivor.start().unwrap();
    assert_eq!(header(&endpoint, "get k", "revision"), last);
}

#[test]
fn second_restore_starts_above_the_first_with_the_same_ids() {
    let (_source, file) = snapshot();
    let mut first = restored("first", &file);
    first.start();
    let seen = header(&first.endpoint(), "put k discarded", "revision");

    let mut second = restored("second", &file);
    second.start();
    let revision = header(&second.endpoint(), "get k", "revision");
    assert!(seen < revision && revision < 100_000_000_000_000, "{seen} {revision}");
    let ids = [&first, &second].map(|it| header(&it.endpoint(), "get k", "cluster_id"));
    assert_eq!(ids[0], ids[1]);
}

#[test]
fn restored_sole_member_registers_its_advertised_url_and_can_grow() {
    let (_source, file) = snapshot();
    let mut first = restored("a", &file);
    first.start();
    let listed = ok(&first.endpoint(), "member list");
    assert!(listed.contains(&first.peer_url()) && !listed.contains("localhost"), "{listed}");

    let mut second = Member::new("b", server_under_test(), &["--initial-cluster-state=existing"]);
    let added = ok(&first.endpoint(), &format!("member add b --peer-urls={}", second.peer_url()));
    let printed = added.lines().find_map(|line| line.strip_prefix("ETCD_INITIAL_CLUSTER="));
    let flag = format!("--initial-cluster={}", printed.unwrap().trim_matches('"'));
    second.options.arguments.push(flag);
    second.start();
    assert_eq!(ok(&second.endpoint(), "get k"), "k\nsaved\n");
}

#[test]
fn restored_sole_member_keeps_a_url_that_the_restore_was_given() {
    let (_source, file) = snapshot();
    let mut member = Member::new("a", server_under_test(), &[]);
    let given = Port::take().unwrap();
    let url = given.url();
    let line = format!(
        "snapshot restore {} --data-dir={} --initial-advertise-peer-urls={url} \
         --initial-cluster=default={url}",
        file.display(),
        member.options.data_dir.display()
    );
    succeeded(tool("etcdutl", &line));
    member.start();
    assert!(ok(&member.endpoint(), "member list").contains(&url));
}

#[test]
fn member_add_and_a_failed_join_name_the_url_that_cannot_be_dialed() {
    let mut first = Member::started("a", server_under_test(), &[]);
    let line = "member add b --learner --peer-urls=http://b.invalid:2380";
    let warning = succeeded(etcdctl(&first.endpoint(), line)).err();
    assert!(warning.contains(&first.peer_url()) && warning.contains("cannot dial"), "{warning}");
    assert!(!warning.contains("--force-new-cluster"), "{warning}");

    // A second voter takes the quorum that `member update` needs.
    let sole = Member::started("sole", server_under_test(), &[]);
    let line = "member add b --peer-urls=http://b.invalid:2380";
    let warning = succeeded(etcdctl(&sole.endpoint(), line)).err();
    assert!(warning.contains("--force-new-cluster-bump-amount=0"), "{warning}");

    first.kill();
    let mut second = Member::new("b", server_under_test(), &["--initial-cluster-state=existing"]);
    let flag = format!("--initial-cluster=a={},b={}", first.peer_url(), second.peer_url());
    second.options.arguments.push(flag);
    assert_eq!(second.start_and_fail(DEADLINE), 1);
    let log = log(&second);
    // The last line has Go's text, which names no URL.
    let failure = log.lines().find(|line| line.contains("failed to get cluster response"));
    assert!(failure.is_some_and(|line| line.contains(&first.peer_url())), "{log}");
}

#[test]
fn one_snapshot_on_three_hosts_does_not_split_and_the_printed_restore_forms_the_cluster() {
    let (_source, file) = snapshot();
    let mut members = ["a", "b", "c"].map(|name| restored(name, &file));
    list_each_other(&mut members);
    members[0].start();
    until("the flag is reported", || log(&members[0]).contains(r#""flag":"--initial-cluster""#));

    for member in &mut members[1..] {
        member.spawn();
        wait_until_duplicate(member);
    }

    // On a slow machine, another member may have served briefly. Then `a` leaves service too.
    let has_served = |member: &Member| log(member).contains("published local member");
    if !members[1..].iter().any(has_served) {
        members[0].kill();
        members[0].start();
        ok(&members[0].endpoint(), "put k later");
    }

    let command_of = |member: &Member| {
        let log = log(member);
        let line = log.lines().find(|line| line.contains(DUPLICATE)).unwrap();
        serde_json::from_str::<Value>(line).unwrap()["command"].as_str().unwrap().to_owned()
    };
    let [first, second, third] = &members;
    let first_command = format!(
        "{} --name=a --initial-advertise-peer-urls={} --data-dir={}",
        command_of(second),
        first.peer_url(),
        first.options.data_dir.display()
    );
    let commands = [first_command, command_of(second), command_of(third)];

    let programs = server_under_test().parent().unwrap().to_owned();
    for (member, command) in members.iter_mut().zip(commands) {
        member.kill();
        fs::remove_dir_all(&member.options.data_dir).unwrap();
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", &command]).env("PATH", &programs).env("SNAPSHOT", &file);
        harness::succeed(shell);
    }
    for member in &mut members {
        member.spawn();
    }
    ok(&members[0].endpoint(), "put k shared");
    assert_eq!(ok(&members[2].endpoint(), "get k"), "k\nshared\n");
}

#[test]
fn duplicates_that_have_both_served_both_leave_service() {
    let (_source, file) = snapshot();
    let mut members = ["a", "b"].map(|name| restored(name, &file));
    list_each_other(&mut members);
    members[1].start();
    members[1].terminate();
    members[0].start();

    members[1].spawn();
    for member in &members {
        wait_until_duplicate(member);
    }
}

#[test]
fn go_member_with_the_same_ids_is_a_duplicate_too() {
    let (_source, file) = snapshot();
    let mut members = ["a", "b"].map(|name| restored(name, &file));
    list_each_other(&mut members);
    members[0].options.program = reference().unwrap().program("etcd");
    members[0].start();
    members[1].spawn();
    wait_until_duplicate(&members[1]);
}

#[test]
fn silent_peer_and_the_members_own_url_are_no_duplicates() {
    let (_source, file) = snapshot();
    let mut member = restored("a", &file);
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let flags = [
        format!(
            "--initial-cluster=own={},b=http://{}",
            member.peer_url(),
            silent.local_addr().unwrap()
        ),
        // A query of the silent peer then takes even longer.
        "--election-timeout=50000".to_owned(),
    ];
    member.options.arguments.extend(flags);
    let began = Instant::now();
    member.start();
    assert!(began.elapsed() < Duration::from_secs(50));
    ok(&member.endpoint(), "put k v");
    assert!(!log(&member).contains(DUPLICATE), "{}", log(&member));
}

#[test]
fn restore_and_the_commands_that_meet_its_compaction_name_the_way_to_the_history() {
    let (_source, file) = snapshot();
    let mut member = Member::new("a", server_under_test(), &[]);
    let output = restore(&file, &member).err();
    assert!(output.contains("--bump-revision=0") && output.contains("etcdutl get"), "{output}");
    assert_eq!(tool("etcdutl", &format!("get {} k --rev=2", file.display())).out(), "k\nold\n");

    let database = member.options.data_dir.join("member/snap/db");
    for line in ["get {} k --rev=2", "hashkv {} --rev=2"] {
        let finished = tool("etcdutl", &line.replace("{}", database.to_str().unwrap()));
        assert!(finished.code != 0 && finished.err().contains(NOTE), "{line}: {}", finished.err());
    }

    member.start();
    let endpoint = member.endpoint();
    let mirror = format!("make-mirror --rev=2 --prefix=k --dest-prefix=copy {endpoint}");
    let lines = [
        "get k --rev=2",
        "watch k --rev=2",
        "compaction 2",
        "endpoint hashkv --rev=2",
        "history k",
        "history k --prefix --rev=2",
        "export k --rev=2",
        "revert k --to-revision=2",
        "space reclaim --keep=0",
        &mirror,
    ];
    for line in lines {
        let error = etcdctl(&endpoint, line).err();
        assert_eq!(error.matches(NOTE).count(), 1, "{line}: {error}");
    }
    let error = etcdctl(&endpoint, lines[0]).err();
    assert!(error.ends_with("required revision has been compacted\n"), "{error}");

    let current = header(&endpoint, "get k", "revision");
    assert!(succeeded(etcdctl(&endpoint, &format!("compaction {current}"))).err().contains(NOTE));
    assert_ne!(etcdctl(&endpoint, "compaction 2").code, 0);

    // A later compaction is not the restore's.
    let compaction = format!("compaction {}", header(&endpoint, "put k v", "revision"));
    ok(&endpoint, &compaction);
    for line in [lines[0], &compaction] {
        let finished = etcdctl(&endpoint, line);
        assert!(finished.code != 0 && !finished.err().contains(NOTE), "{}", finished.err());
    }
}
