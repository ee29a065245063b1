//! Members that are all empty beside their backup.

use std::fs;

use backup::Target;
use backup::layout::{Head, Timeline};
use backup::newest::{Listing, choose};
use backup::store::{Location, Remote};
use e2e::ETCDCTL_TIMEOUTS;
use e2e::clusters::stopped;
use harness::{Cluster, Finished, Member, oxetcd, poll, reference};
use serde_json::Value;

use super::{
    add_flags, has_wal, initial_members, join_another, join_flag, log_text, run, spawn,
    wait_for_log,
};

pub(super) const AUTO: &str = "--restore-from-backup=auto";
/// Keys that protect nothing but these tests.
const RECIPIENT: &str = "age1pmjhx370xsx0pw7myk93y6g7hew9uy62xfqw7wj8szpfhma94qwszfzk9w";
const IDENTITY: &str = "AGE-SECRET-KEY-1KGDLX4W73GT89HY5K68UDC8WMY56UT7UUEUC022DWY58UJMLYMSS6RG0YP";

pub(super) fn url(cluster: &Cluster) -> String {
    format!("file://{}/backup", cluster.folder().display())
}

fn store(cluster: &Cluster) -> Remote {
    Remote::new(Location::parse(&url(cluster)).unwrap(), Box::new(|| None)).unwrap()
}

pub(super) fn set(cluster: &mut Cluster, flag: &str) {
    (0..cluster.members().len()).for_each(|it| add_flags(cluster.member(it), &[flag.to_owned()]));
}

pub(super) fn with_backup(mut cluster: Cluster) -> Cluster {
    fs::create_dir(cluster.folder().join("backup")).unwrap();
    let flag = format!("--backup-url={}", url(&cluster));
    set(&mut cluster, &flag);
    set(&mut cluster, "--backup-log-interval=100ms");
    cluster
}

pub(super) fn sole_member() -> Cluster {
    with_backup(stopped(vec![oxetcd().unwrap().join("etcd")], &[]))
}

pub(super) fn etcdctl(cluster: &Cluster, position: usize, words: &str) -> Finished {
    let (endpoint, timeouts) = (cluster.members()[position].endpoint(), ETCDCTL_TIMEOUTS.join(" "));
    run(cluster.folder(), &format!("etcdctl --endpoints={endpoint} {timeouts} {words}"))
}

/// Repeats a command until it succeeds.
pub(super) fn json(cluster: &Cluster, position: usize, words: &str) -> Value {
    poll::until(words, || {
        let finished = etcdctl(cluster, position, &format!("{words} -w json"));
        serde_json::from_str::<Value>(&finished.out()).map_err(|_| finished.err())
    })
}

/// Writes a key, and waits until the head of the first member's timeline covers it. Members compare
/// histories by their heads, which are written after the objects. Returns the response's header.
pub(super) fn put(cluster: &Cluster, key: &str) -> Value {
    let header = json(cluster, 0, &format!("put {key} value"))["header"].take();
    let store = store(cluster);
    poll::until("the backup has the key", || {
        let status = json(cluster, 0, "backup status");
        let own = Timeline::parse(status[0]["backup"]["timeline"].as_str()?)?;
        // Members that start at once may each begin a timeline, of which only one is restored.
        let mut twins = Listing::load(&store).ok()?.catalogs;
        twins.retain(|it| it.timeline.generation == own.generation);
        let chosen = choose(&twins, None).ok()?.filter(|it| it.timeline == own)?;
        let head = chosen.head.as_ref().ok().filter(|it| it.full.is_some())?;
        chosen.plan(Target::Newest).filter(|_| header["revision"] == head.revision)
    });
    header
}

/// Checks that the first `members` are one cluster with `count` keys. Returns a header.
pub(super) fn assert_keys(cluster: &Cluster, members: usize, count: usize) -> Value {
    let mut responses: Vec<_> =
        (0..members).map(|it| json(cluster, it, "get '' --prefix")).collect();
    for response in &responses {
        assert_eq!(response["kvs"].as_array().map_or(0, Vec::len), count, "{response}");
        assert_eq!(response["header"]["cluster_id"], responses[0]["header"]["cluster_id"]);
    }
    responses[0]["header"].take()
}

pub(super) fn wipe(cluster: &mut Cluster, members: usize) {
    (0..members).for_each(|position| cluster.member(position).kill().unwrap());
    (0..members).for_each(|position| cluster.member(position).wipe().unwrap());
}

pub(super) fn restart_empty(cluster: &mut Cluster, members: usize) {
    wipe(cluster, members);
    (0..members).for_each(|position| spawn(cluster.member(position)));
}

pub(super) fn assert_waits(member: &Member, reason: &str) {
    wait_for_log(member, reason);
    assert!(!has_wal(member));
}

/// Runs the restore command in a member's log, with further flags.
pub(super) fn run_printed(cluster: &Cluster, position: usize, flags: &str) -> Finished {
    let command = poll::until("a command is logged", || {
        let log = log_text(&cluster.members()[position]);
        Some(log[log.find("etcdutl snapshot restore")?..].split_once('"')?.0.to_owned())
    });
    run(cluster.folder(), &format!("{command} {flags}"))
}

#[test]
fn a_sole_member_restores_itself_each_time_with_new_ids_and_a_higher_revision() {
    let mut cluster = sole_member();
    let folder = cluster.folder().to_owned();
    set(&mut cluster, AUTO);
    set(&mut cluster, &format!("--backup-recipient={RECIPIENT}"));
    set(&mut cluster, &format!("--backup-identity-file={}/identity", folder.display()));
    set(&mut cluster, &format!("--wal-dir={}/m1/data/separate", folder.display()));
    cluster.start().unwrap();
    let original = put(&cluster, "a");

    wipe(&mut cluster, 1);
    fs::rename(folder.join("backup"), folder.join("unmounted")).unwrap();
    spawn(cluster.member(0));
    wait_for_log(cluster.member(0), "cannot tell whether");
    wait_for_log(cluster.member(0), "Only for a new cluster, create it");
    fs::rename(folder.join("unmounted"), folder.join("backup")).unwrap();
    wait_for_log(cluster.member(0), "the restore failed: read --backup-identity-file");
    fs::write(folder.join("identity"), IDENTITY).unwrap();
    let first = assert_keys(&cluster, 1, 1);

    // The restored cluster is lost before its first upload.
    wipe(&mut cluster, 1);
    assert_eq!(run(&folder, "rm -rf backup/v1/2-*").code, 0);
    spawn(cluster.member(0));
    assert_keys(&cluster, 1, 1);
    let second = put(&cluster, "b");
    restart_empty(&mut cluster, 1);
    let third = assert_keys(&cluster, 1, 2);
    for pair in [original, first, second, third.clone()].windows(2) {
        let revision = |header: &Value| header["revision"].as_i64().unwrap();
        assert!(revision(&pair[1]) - revision(&pair[0]) >= 1_000_000_000, "{pair:?}");
        assert!(["cluster_id", "member_id"].iter().all(|id| pair[0][id] != pair[1][id]));
    }

    let get = run(&folder, &format!("etcdutl get {} b --identity-file=identity", url(&cluster)));
    assert_eq!(get.out(), "b\nvalue\n", "{}", get.err());

    cluster.member(0).kill().unwrap();
    set(&mut cluster, "--initial-cluster=renamed=http://localhost:1");
    cluster.start().unwrap();
    assert_eq!(assert_keys(&cluster, 1, 2)["cluster_id"], third["cluster_id"]);
}

#[test]
fn a_later_member_with_data_prevents_the_restore() {
    let mut cluster = sole_member();
    set(&mut cluster, AUTO);
    cluster.start().unwrap();
    put(&cluster, "a");
    join_another(&mut cluster, &["--join-as-learner".to_owned()]);
    put(&cluster, "b");
    restart_empty(&mut cluster, 1);
    wait_for_log(cluster.member(0), "a member of the backup's cluster responds");
    cluster.member(1).kill().unwrap();
    assert_keys(&cluster, 1, 2);
}

/// Two voters and a learner, which are all in the backup. Only the first member uploads.
fn about_to_grow() -> Cluster {
    let mut cluster = sole_member();
    set(&mut cluster, AUTO);
    cluster.start().unwrap();
    join_another(&mut cluster, &[]);
    join_another(&mut cluster, &["--join-as-learner".to_owned()]);
    put(&cluster, "a");
    cluster
}

/// Loses the first member's data while the others are down.
fn assert_no_second_cluster(cluster: &mut Cluster) {
    (1..3).for_each(|position| cluster.member(position).kill().unwrap());
    restart_empty(cluster, 1);
    poll::until("the member waits", || {
        let log = log_text(cluster.member(0));
        assert!(!log.contains("restored the cluster"), "there is a second cluster");
        log.contains("could form a quorum")
    });
}

#[test]
fn a_promotion_reaches_the_backup_without_a_further_write() {
    let mut cluster = about_to_grow();
    let index = json(&cluster, 0, "endpoint status")[0]["Status"]["raftIndex"].as_u64().unwrap();
    json(&cluster, 0, "member promote m3");
    let store = store(&cluster);
    let timeline = Timeline::list(&store).unwrap()[0];
    poll::until("the backup has the promotion", || {
        Head::read(&store, timeline).is_ok_and(|head| head.link.index > index)
    });
    assert_no_second_cluster(&mut cluster);
}

/// It may have been promoted after the last upload.
#[test]
fn a_silent_learner_of_the_backup_counts_as_a_voter() {
    assert_no_second_cluster(&mut about_to_grow());
}

/// Wipes three members. Two bootstrap without a look at the store or a wait for the first, as Go
/// members would. The first then joins them.
fn start_empty(cluster: &mut Cluster) {
    let flags = ["--restore-from-backup=never", "--allow-empty-start"].map(String::from);
    wipe(cluster, 3);
    for position in 1..3 {
        let member = cluster.member(position);
        add_flags(member, &flags);
        spawn(member);
        member.options.arguments.retain(|flag| !flags.contains(flag));
    }
    json(cluster, 1, "get a");

    spawn(cluster.member(0));
    assert_keys(cluster, 3, 0);
}

#[test]
fn an_empty_start_is_critical_and_the_printed_command_undoes_it() {
    let mut cluster = with_backup(stopped(vec![oxetcd().unwrap().join("etcd"); 3], &[]));
    cluster.start().unwrap();
    let earlier = put(&cluster, "a");
    let highest = put(&cluster, "b")["revision"].as_i64().unwrap();
    let is_reported = |it: &Cluster| etcdctl(it, 0, "doctor").out().contains("backup-not-restored");
    assert!(!is_reported(&cluster));
    start_empty(&mut cluster);
    wait_for_log(cluster.member(0), "this cluster started empty");
    put(&cluster, "c");
    let restart = |cluster: &mut Cluster| {
        (0..3).for_each(|position| cluster.member(position).kill().unwrap());
        cluster.start().unwrap();
    };
    restart(&mut cluster);
    poll::until("the finding outlasts a restart", || is_reported(&cluster));
    set(&mut cluster, "--restore-from-backup=never");
    restart(&mut cluster);
    assert!(!is_reported(&cluster));

    // One member's flag protects the cluster.
    let join = join_flag(&cluster, "http");
    set(&mut cluster, &join);
    add_flags(cluster.member(1), &[AUTO.to_owned()]);
    restart_empty(&mut cluster, 3);
    assert_waits(cluster.member(0), "has --restore-from-backup");
    assert_waits(cluster.member(1), "unrelated timelines");
    let list = run(cluster.folder(), &format!("etcdutl snapshot list {} -w json", url(&cluster)));
    let timeline = &serde_json::from_str::<Value>(&list.out()).unwrap()[0]["timeline"];
    let point = format!("--timeline={timeline} --to-revision={}", earlier["revision"]);
    let restored = run_printed(&cluster, 1, &point);
    assert_eq!(restored.code, 0, "{}", restored.err());
    assert!(assert_keys(&cluster, 3, 1)["revision"].as_i64() >= Some(highest + 1_000_000_000));
    assert!(run_printed(&cluster, 1, &point).err().contains("not empty"));

    // That choice settles which timeline is the cluster's.
    put(&cluster, "d");
    restart_empty(&mut cluster, 3);
    assert_eq!(json(&cluster, 1, "get d")["count"], 1);
}

#[test]
fn wait_starts_a_first_cluster_and_leaves_a_restore_to_the_operator() {
    let mut cluster = sole_member();
    set(&mut cluster, "--restore-from-backup=wait");
    cluster.start().unwrap();
    put(&cluster, "a");
    restart_empty(&mut cluster, 1);
    assert_waits(cluster.member(0), "--restore-from-backup is wait");
    assert_eq!(run_printed(&cluster, 0, "").code, 0);
    assert_keys(&cluster, 1, 1);

    // The operator goes back to a point from before that restore.
    let highest = put(&cluster, "b")["revision"].as_i64().unwrap();
    restart_empty(&mut cluster, 1);
    assert_waits(cluster.member(0), "for an older timeline");
    assert_eq!(run_printed(&cluster, 0, "--timeline=$(basename backup/v1/1-*)").code, 0);
    assert!(assert_keys(&cluster, 1, 1)["revision"].as_i64() >= Some(highest + 1_000_000_000));
}

#[test]
fn the_hint_of_a_restore_makes_no_second_cluster() {
    let mut cluster = sole_member();
    cluster.start().unwrap();
    put(&cluster, "a");
    let restore = |flags: &str| {
        run(cluster.folder(), &format!("etcdutl snapshot restore {} {flags}", url(&cluster)))
    };
    let alone = restore("--data-dir=alone").out();
    assert!(alone.contains("--join") && !alone.contains("Restore the other"), "{alone}");
    let members = "--initial-cluster=a=http://localhost:2380,b=http://localhost:1";
    let first = restore(&format!("--name=a {members} --bump-revision=0")).out();
    let hint = first.lines().find_map(|it| it.strip_prefix("Restore the other members with: "));
    assert_ne!(restore(hint.unwrap()).code, 0);
    let own = "--name=b --initial-advertise-peer-urls=http://localhost:1";
    assert_eq!(restore(&format!("{} {own}", hint.unwrap())).code, 0);
}

/// A wiped member, and its `saved.db` with an alarm.
fn saved_with_an_alarm() -> Cluster {
    let mut cluster = sole_member();
    set(&mut cluster, "--max-cluster-version=3.5");
    set(&mut cluster, "--quota-backend-bytes=1");
    cluster.start().unwrap();
    assert!(etcdctl(&cluster, 0, "put a b").err().contains("database space exceeded"));
    poll::until("an alarm", || etcdctl(&cluster, 0, "alarm list").out().contains("NOSPACE"));
    assert_eq!(etcdctl(&cluster, 0, "snapshot save saved.db").code, 0);
    wipe(&mut cluster, 1);
    cluster
}

#[test]
fn a_restored_cluster_has_none_of_the_old_alarms() {
    let mut cluster = saved_with_an_alarm();
    assert_eq!(
        run(cluster.folder(), "etcdutl snapshot restore saved.db --data-dir=m1/data").code,
        0
    );
    cluster.member(0).options.arguments.pop();
    spawn(cluster.member(0));
    assert_keys(&cluster, 1, 0);
    assert_eq!(etcdctl(&cluster, 0, "put a b").err(), "");
}

#[test]
fn members_that_either_tool_restored_agree_on_the_alarms_and_take_writes() {
    let saved = saved_with_an_alarm();
    let programs = [oxetcd().unwrap().join("etcd"), reference().unwrap().program("etcd")];
    let mut cluster = stopped(programs.to_vec(), &[]);
    let tools = [oxetcd().unwrap().join("etcdutl"), reference().unwrap().program("etcdutl")];
    for ((member, tool), name) in cluster.members().iter().zip(tools).zip(["m1", "m2"]) {
        let line = format!(
            "{} snapshot restore saved.db --name={name} --data-dir={} --initial-cluster={} \
             --initial-advertise-peer-urls=http://{} --bump-revision=0",
            tool.display(),
            member.options.data_dir.display(),
            member.address.initial_cluster,
            member.address.advertised_peer
        );
        let restored = run(saved.folder(), &line);
        assert_eq!(restored.code, 0, "{}", restored.err());
    }
    (0..2).for_each(|position| spawn(cluster.member(position)));
    json(&cluster, 0, "put a b");
    assert_keys(&cluster, 2, 1);
    assert!(!cluster.folder().join("m1/data/member/restored-alarms").exists());
}

#[test]
fn the_printed_command_restores_to_an_existing_wal_directory() {
    let mut cluster = sole_member();
    let wal = cluster.folder().join("volume");
    set(&mut cluster, "--restore-from-backup=wait");
    cluster.start().unwrap();
    put(&cluster, "a");
    fs::create_dir_all(wal.join("lost+found")).unwrap();
    set(&mut cluster, &format!("--wal-dir={}", wal.display()));
    restart_empty(&mut cluster, 1);
    let restored = run_printed(&cluster, 0, "");
    assert_eq!(restored.code, 0, "{}", restored.err());
    assert_keys(&cluster, 1, 1);
    assert!(wal.join("lost+found").exists() && !wal.join("restoring").exists());
}

#[test]
fn a_cluster_that_was_recovered_from_a_database_restores_itself() {
    recover_from_a_database_and_restore(|_| {});
}

/// The member stopped between the upload of its first snapshot and that of the next head.
#[test]
fn a_recovered_cluster_continues_a_timeline_whose_head_names_no_snapshot() {
    recover_from_a_database_and_restore(|store| {
        let timeline = Timeline::list(store).unwrap()[0];
        let head = Head::read(store, timeline).unwrap();
        Head { full: None, hash: None, ..head }.write(store, timeline).unwrap();
    });
}

fn recover_from_a_database_and_restore(after_stop: fn(&Remote)) {
    let mut cluster = sole_member();
    set(&mut cluster, AUTO);
    cluster.start().unwrap();
    put(&cluster, "a");
    cluster.member(0).terminate().unwrap();
    after_stop(&store(&cluster));
    let restore =
        "etcdutl snapshot restore old/member/snap/db --skip-hash-check --data-dir=m1/data";
    let peer = format!("http://{}", cluster.member(0).address.advertised_peer);
    let restore = format!(
        "{restore} --name=m1 --initial-cluster=m1={peer} --initial-advertise-peer-urls={peer} \
         --initial-cluster-token=recovered"
    );
    for line in ["mv m1/data old", &restore] {
        assert_eq!(run(cluster.folder(), line).code, 0);
    }
    cluster.start().unwrap();
    put(&cluster, "b");
    restart_empty(&mut cluster, 1);
    assert_keys(&cluster, 1, 2);
}

#[test]
fn an_abandoned_timeline_with_the_same_cluster_id_is_not_restored() {
    let mut cluster = sole_member();
    set(&mut cluster, AUTO);
    cluster.start().unwrap();
    put(&cluster, "a");
    cluster.member(0).terminate().unwrap();
    assert_eq!(run(cluster.folder(), "cp -a m1/data original").code, 0);
    set(&mut cluster, "--force-new-cluster");
    cluster.start().unwrap();
    put(&cluster, "abandoned");
    wipe(&mut cluster, 1);
    assert_eq!(run(cluster.folder(), "mv -T original m1/data").code, 0);
    cluster.member(0).options.arguments.pop();
    cluster.start().unwrap();
    put(&cluster, "b");
    put(&cluster, "c");
    wipe(&mut cluster, 1);

    // As if the original had run for two more minutes.
    let store = store(&cluster);
    let original = Timeline::list(&store).unwrap()[0];
    let head = Head::read(&store, original).unwrap();
    Head { time_ms: head.time_ms + 120_000, ..head }.write(&store, original).unwrap();
    spawn(cluster.member(0));
    assert_waits(cluster.member(0), "unrelated timelines");
}

#[test]
fn a_restored_member_without_a_recipient_uploads_no_plaintext_before_the_others_join() {
    let mut cluster = sole_member();
    let (key, recipient) =
        (cluster.folder().join("key"), format!("--backup-recipient={RECIPIENT}"));
    fs::write(&key, IDENTITY).unwrap();
    for flag in [AUTO, &format!("--backup-identity-file={}", key.display()), &recipient] {
        set(&mut cluster, flag);
    }
    cluster.start().unwrap();
    put(&cluster, "a");
    assert!(!log_text(cluster.member(0)).contains("could not restore"));
    cluster.member(0).options.arguments.pop();
    restart_empty(&mut cluster, 1);
    wait_for_log(cluster.member(0), "refusing to upload plaintext");
    let flags = [&format!("--backup-url={}", url(&cluster)), "--backup-log-interval=100ms", AUTO];
    join_another(&mut cluster, &[&flags.map(String::from)[..], &[recipient]].concat());
    put(&cluster, "b");
    assert_eq!(run(cluster.folder(), "find backup -name '*.zst'").out(), "");
    // The second member encrypts, and has no identity.
    wait_for_log(cluster.member(1), "must hold a key of --backup-recipient");
}

#[test]
fn the_restore_goes_on_once_a_member_with_an_empty_mount_point_sees_the_backup() {
    let mut cluster = with_backup(initial_members());
    set(&mut cluster, AUTO);
    cluster.start().unwrap();
    put(&cluster, "a");
    let mount = cluster.folder().join("mount");
    fs::create_dir(&mount).unwrap();
    add_flags(cluster.member(0), &[format!("--backup-url=file://{}", mount.display())]);
    restart_empty(&mut cluster, 3);
    assert_waits(cluster.member(1), "another initial member sees none");
    fs::remove_dir(&mount).unwrap();
    std::os::unix::fs::symlink("backup", &mount).unwrap();
    assert_keys(&cluster, 2, 1);
}

/// A higher generation would make the two timelines unrelated, and prevent an automatic restore.
#[test]
fn a_timeline_whose_first_head_is_being_written_does_not_raise_the_generation() {
    let mut cluster = sole_member();
    let other = cluster.folder().join("backup").join(Timeline { generation: 1, id: 1 }.folder());
    fs::create_dir_all(&other).unwrap();
    fs::write(other.join("head#7"), "").unwrap();
    cluster.start().unwrap();
    put(&cluster, "a");
    let heads = run(cluster.folder(), "find backup -name head").out();
    assert!(heads.starts_with("backup/v1/1-") && heads.lines().count() == 1, "{heads}");
}
