//! The disk guard beside other programs' files, the v2 API and the backup.

use e2e::SmallDisk;
use e2e::clusters::stopped;
use e2e::gateway_client::{Exchange, base64, call, metric, wait_for_metric};
use harness::{Cluster, Folder, poll};

use super::full_disk::{MB, confine, count, fill, has_alarm, lead_from_first, log};
use super::{etcdctl, json, oxetcd, succeed, tool};

const OUT_OF_SERVICE: &str = "oxetcd_out_of_service{reason=\"disk_full\"}";

/// Running members, each on a volume of 64 MiB. Its reserve is 8 MiB.
fn members(count: usize, flags: &[&str]) -> (Cluster, Vec<SmallDisk>, Vec<String>) {
    let mut cluster = stopped(vec![oxetcd(); count], flags);
    let disks = (0..count).map(|position| confine(&mut cluster, position, None, 64)).collect();
    cluster.start().unwrap();
    let endpoints = cluster.endpoints();
    (cluster, disks, endpoints)
}

fn put_until_alarm(endpoint: &str) {
    poll::until("a put raises the alarm", || {
        etcdctl(endpoint, "put a 1").err().contains("database space exceeded")
            && has_alarm(endpoint)
    });
}

fn wait_for_writes(endpoint: &str) {
    poll::until("the alarm is disarmed", || !has_alarm(endpoint));
    succeed(endpoint, "put a 2");
}

#[test]
#[ignore = "needs root"]
fn alarm_ends_with_the_shortage_unless_an_operator_raised_it() {
    let (mut cluster, disks, endpoints) = members(1, &[]);
    let (disk, endpoint) = (&disks[0], &endpoints[0]);
    disk.leave(5);
    put_until_alarm(endpoint);
    cluster.member(0).kill().unwrap();
    disk.clear();
    cluster.start().unwrap();
    wait_for_writes(endpoint);

    disk.leave(5);
    put_until_alarm(endpoint);
    let id = json(endpoint, "endpoint status")[0]["Status"]["header"]["member_id"].to_string();
    let alarm = serde_json::json!({"action": "ACTIVATE", "memberID": id, "alarm": "NOSPACE"});
    call(endpoint, "/v3/maintenance/alarm", &alarm);
    disk.clear();
    let member = cluster.member(0);
    let (pid, dir) = (member.server().unwrap().pid(), member.options.data_dir.display());
    let claim = format!("/proc/{pid}/root{dir}/member/disk-alarm");
    poll::until("the guard gives up its claim", || !std::fs::exists(&claim).unwrap());
    assert!(has_alarm(endpoint));
}

#[test]
#[ignore = "needs root"]
fn lack_of_inodes_raises_the_alarm_until_it_ends() {
    let (_cluster, disks, endpoints) = members(1, &[]);
    disks[0].leave_inodes(3);
    put_until_alarm(&endpoints[0]);
    disks[0].leave_inodes(1000);
    wait_for_writes(&endpoints[0]);
}

#[test]
#[ignore = "needs root"]
fn root_writes_to_the_reserved_blocks_of_ext4() {
    let mut cluster = stopped(vec![oxetcd()], &[]);
    let script = cluster.folder().join("etcd-ext4");
    let options = &mut cluster.member(0).options;
    let disk = SmallDisk::mount_ext4(&options.data_dir, 96);
    options.program = disk.program(&options.program, &script);
    disk.leave(0);
    cluster.start().unwrap();
    let endpoints = cluster.endpoints();
    let written = fill(&endpoints, "a", 2, MB / 4, 100 * MB);
    assert!((100..192).contains(&written), "{written} values of 256 KiB");
    poll::until("the alarm is active", || has_alarm(&endpoints[0]));
}

#[test]
#[ignore = "needs root"]
fn v2_writes_are_rejected_before_they_fill_the_disk() {
    let (mut cluster, disks, endpoints) = members(1, &["--enable-v2"]);
    disks[0].leave(20);
    let send = |method, key: usize, body: &str| {
        let (request, form) =
            (format!("{method} /v2/keys/{key}"), "Content-Type: application/x-www-form-urlencoded");
        let mut exchange = Exchange::send(&endpoints[0], &request, &[form], body.as_bytes());
        (exchange.head().status, exchange.line().unwrap_or_default())
    };
    let value = format!("value={}", "v".repeat(MB / 16));
    let is_rejected = |key: &usize| send("PUT", *key, &value).1.contains("space exceeded");
    let written = (0..1000).find(is_rejected).expect("a write is rejected");
    assert!(written > 10, "{written}");
    cluster.member(0).kill().unwrap();
    cluster.start().unwrap();
    assert_eq!(send("DELETE", 0, "").0, 200);
    disks[0].clear();
    poll::until("a write is accepted", || send("PUT", 1, "value=1").0 == 200);
}

#[test]
#[ignore = "needs root"]
fn full_member_is_out_of_service_only_while_the_others_serve() {
    let (mut cluster, disks, endpoints) = members(3, &[]);
    let (leader, full) = (&endpoints[0], &endpoints[2]);
    lead_from_first(&cluster);
    disks.iter().for_each(|disk| disk.leave(5));
    put_until_alarm(leader);
    assert!(endpoints.iter().all(|endpoint| count(endpoint) <= 1));
    disks.iter().for_each(SmallDisk::clear);
    wait_for_writes(leader);
    assert!((0..3).all(|position| !log(&cluster, position).contains("member is out of service")));

    lead_from_first(&cluster);
    disks[2].leave(1);
    wait_for_metric(full, OUT_OF_SERVICE, 1.0);
    assert_eq!(fill(&endpoints[..1], "a", 1, MB / 4, MB), 4);
    assert!(!has_alarm(leader) && metric(leader, OUT_OF_SERVICE) == 0.0);
    cluster.member(1).kill().unwrap();
    wait_for_metric(full, OUT_OF_SERVICE, 0.0);
    cluster.member(1).start().unwrap();
    wait_for_metric(full, OUT_OF_SERVICE, 1.0);
    disks[2].clear();
    wait_for_metric(full, OUT_OF_SERVICE, 0.0);
    assert_eq!(succeed(full, "get /a/000003 --consistency=s --keys-only").trim(), "/a/000003");
}

#[test]
#[ignore = "needs root"]
fn waiters_on_a_full_member_keep_their_positions_on_another() {
    const UNAVAILABLE: u16 = 503;
    let (cluster, disks, endpoints) = members(3, &[]);
    let (other, full) = (&endpoints[0], &endpoints[2]);
    lead_from_first(&cluster);
    for lease in [1, 2] {
        call(other, "/v3/lease/grant", &serde_json::json!({"ID": lease, "TTL": 600}));
    }
    let enter = |endpoint: &String, lease: u8| {
        [("lock/lock", "q/lock"), ("election/campaign", "q/election")].map(|(path, name)| {
            let body = serde_json::json!({"name": base64(name), "lease": lease}).to_string();
            Exchange::send(endpoint, &format!("POST /v3/{path}"), &[], body.as_bytes())
        })
    };
    let statuses = |calls: [Exchange; 2]| calls.map(|mut call| call.head().status);
    assert_eq!(statuses(enter(other, 1)), [200; 2]);
    let (waiters, queues) = (enter(full, 2), || json(other, "get q/ --prefix"));
    poll::until("both wait", || queues()["count"] == 4);
    let before = queues();
    disks[2].leave(1);
    assert_eq!(statuses(waiters), [UNAVAILABLE; 2]);

    let waiters = enter(other, 2);
    disks[2].clear();
    wait_for_metric(full, OUT_OF_SERVICE, 0.0);
    assert_eq!(queues()["kvs"], before["kvs"]);
    succeed(other, "lease revoke 1");
    assert_eq!(statuses(waiters), [200; 2]);
}

#[test]
#[ignore = "needs root"]
fn trim_waits_for_a_working_backup_but_not_for_a_dead_one() {
    let store = Folder::new("trimmed-backup").unwrap();
    let directory = store.path().join("etcd");
    let url = format!("file://{}", directory.display());
    let (flag, interval) = (format!("--backup-url={url}"), "--backup-log-interval=1m");
    let mut cluster = stopped(vec![oxetcd()], &[&flag, interval]);
    let wal = cluster.folder().join("wal");
    cluster.member(0).options.arguments.push(format!("--wal-dir={}", wal.display()));
    let _disk = confine(&mut cluster, 0, Some(wal), 16);
    cluster.start().unwrap();
    let endpoints = cluster.endpoints();
    succeed(&endpoints[0], "backup now");
    fill(&endpoints, "a", 1, MB / 4, 16 * MB);
    succeed(&endpoints[0], "backup now");
    let (text, ranges) = (log(&cluster, 0), tool("etcdutl", &format!("snapshot list {url}")).out());
    assert!(text.contains("trimmed the WAL") && !text.contains("leaving a gap"), "{text}");
    assert_eq!(ranges.lines().count(), 1, "{ranges}");

    poll::until("a file replaces the store", || {
        std::fs::remove_dir_all(&directory).and_then(|()| std::fs::write(&directory, ""))
    });
    assert!(fill(&endpoints, "b", 1, MB / 4, 16 * MB) > 60 && !has_alarm(&endpoints[0]));
    assert!(log(&cluster, 0).contains("the backup makes no progress"));
}

#[test]
#[ignore = "needs root"]
fn trim_for_a_defragmentation_at_bootstrap_waits_for_the_backup() {
    let store = Folder::new("bootstrap-backup").unwrap();
    let url = format!("file://{}", store.path().display());
    let backup = format!("--backup-url={url}");
    let flags = [&*backup, "--backup-log-interval=1h", "--auto-defrag=false"];
    let mut cluster = stopped(vec![oxetcd()], &flags);
    let disk = confine(&mut cluster, 0, None, 128);
    cluster.start().unwrap();
    let endpoints = cluster.endpoints();
    let endpoint = &endpoints[0];

    fill(&endpoints, "kept", 1, MB / 2, 12 * MB);
    fill(&endpoints, "freed", 1, MB / 2, 4 * MB);
    succeed(endpoint, "del --prefix /freed/");
    let revision = json(endpoint, "put a 1")["header"]["revision"].as_i64().unwrap();
    succeed(endpoint, &format!("compact --physical {revision}"));
    succeed(endpoint, "backup now");
    succeed(endpoint, "put a not-uploaded");

    let member = cluster.member(0);
    member.kill().unwrap();
    disk.leave(10);
    member.options.arguments.push("--bootstrap-defrag-threshold-megabytes=1".to_owned());
    member.start().unwrap();
    poll::until("the WAL is trimmed", || log(&cluster, 0).contains("trimmed the WAL"));

    succeed(endpoint, "backup now");
    let text = log(&cluster, 0);
    assert!(!text.contains("the backup makes no progress"), "{text}");
    let ranges = tool("etcdutl", &format!("snapshot list {url}")).out();
    assert_eq!(ranges.lines().count(), 1, "{ranges}");
}
