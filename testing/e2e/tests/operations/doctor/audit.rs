//! `--audit-log`: attribution, the routes outside the RPC table, rotation, and lost lines.

use std::cell::Cell;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::Command;

use client::Client;
use e2e::gateway_client::{Exchange, base64, enable_auth, metric, put, start, wait_for_metric};
use e2e::{Member, SmallDisk};
use futures_util::future::join_all;
use harness::{Cluster, ClusterOptions, Folder, Network, poll};
use serde_json::{Value, json};

use super::{connect, diagnose, finding, json, oxetcd, page_with, succeed, tool};

const LOST: &str = "oxetcd_audit_lost_lines_total";

fn lines(file: &Path) -> Vec<Value> {
    let text = fs::read_to_string(file).unwrap_or_default();
    let whole = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    whole.map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Waits for a line that has all these fields.
#[track_caller]
pub(super) fn line_with(file: &Path, fields: &Value) -> Value {
    let fits =
        |line: &&Value| fields.as_object().unwrap().iter().all(|(name, it)| line[name] == *it);
    poll::until(&format!("a line has {fields}"), || {
        let lines = lines(file);
        lines.iter().find(fits).cloned().ok_or(lines)
    })
}

pub(super) fn member(file: &Path, flags: &[&str]) -> Member {
    start("audit", &[&[&*format!("--audit-log={}", file.display())], flags].concat())
}

/// Three members, of which the first `audited` have an audit log.
fn cluster(audited: usize) -> (Cluster, Vec<PathBuf>) {
    let arguments = [e2e::STABLE_LEADER, "--enable-ui"].map(str::to_owned).into();
    let options =
        ClusterOptions { programs: vec![oxetcd(); 3], arguments, network: Network::Loopback };
    let mut cluster = Cluster::new(&options).unwrap();
    let files = Vec::from_iter((0..audited).map(|it| cluster.folder().join(format!("{it}.audit"))));
    for (position, file) in files.iter().enumerate() {
        cluster.member(position).options.arguments.push(format!("--audit-log={}", file.display()));
    }
    cluster.start().unwrap();
    (cluster, files)
}

async fn make_leader(endpoints: &[String], position: usize) {
    let client = connect(&endpoints[position]).await;
    poll::until_async("the member leads", async || {
        let status = client.status(&endpoints[position]).await.unwrap();
        let id = status.header.unwrap().member_id;
        for endpoint in endpoints {
            // Only the leader accepts it.
            let _ = connect(endpoint).await.move_leader(id).await;
        }
        status.leader == id
    })
    .await;
}

/// Makes `count` puts, each of whose lines has more than 1,000 bytes.
async fn put_long_keys(client: &Client, count: usize) {
    let write = async |_| {
        for _ in 0..count / 100 {
            client.put([b'k'; 1000], "").await.unwrap();
        }
    };
    join_all((0..100).map(write)).await;
}

#[tokio::test]
async fn every_revision_is_attributed_once_across_leader_changes() {
    let (mut cluster, files) = cluster(3);
    let endpoints = cluster.endpoints();
    let (rounds, is_done) = (Cell::new(0), Cell::new(false));
    let write = async |writer: usize| {
        let (client, key) = (connect(&endpoints[writer % 3]).await, format!("/{writer}"));
        while !is_done.get() {
            let _ = client.put(&key, "v").await;
            // The second deletion makes no revision.
            let _ = (client.delete(&*key).await, client.delete(&*key).await);
            let impatient = client.with_timeout(std::time::Duration::from_millis(1));
            let _ = impatient.put(&key, "v").await;
            rounds.set(rounds.get() + 1);
        }
    };
    let change_leaders = async {
        for position in [0, 1, 2, 0, 1] {
            let enough = rounds.get() + 30;
            poll::until_async("more writes", async || rounds.get() >= enough).await;
            make_leader(&endpoints, position).await;
        }
        is_done.set(true);
    };
    tokio::join!(join_all((0..6).map(write)), change_leaders);
    succeed(&endpoints[0], "put /last v");

    let history = poll::until("every change has its author", || {
        let history = json(&endpoints[0], "history --prefix /");
        let changes = history["revisions"].as_array().unwrap().clone();
        changes.iter().all(|change| change["author"].is_object()).then_some(changes)
    });
    (0..3).for_each(|position| _ = cluster.member(position).terminate().unwrap());
    let mut logged = Vec::from_iter(files.iter().flat_map(|file| lines(file)));
    assert_eq!(logged.iter().filter(|line| line["method"] == "Stop").count(), 3);
    logged.retain(|line| line["revision"].is_number());
    logged.sort_by_key(|line| line["revision"].as_i64());
    assert!(logged.iter().zip(2..).all(|(line, revision): (_, i64)| line["revision"] == revision));
    assert!(history.len() > 200 && logged.len() >= history.len());
    for (line, change) in logged.iter().zip(&history) {
        assert_eq!(change["key"], base64(line["keys"][0]["key"].as_str().unwrap()), "{line}");
        assert_eq!(change["action"] == "deleted", line["method"] == "DeleteRange", "{line}");
        assert_eq!(change["author"]["address"], line["address"]);
    }
}

#[tokio::test]
async fn alarm_for_a_write_that_another_member_received_has_a_line() {
    let mut cluster = e2e::clusters::stopped(vec![oxetcd(); 2], &[]);
    let file = cluster.folder().join("audit");
    let flags = [format!("--audit-log={}", file.display()), "--quota-backend-bytes=500000".into()];
    cluster.member(1).options.arguments.extend(flags);
    cluster.start().unwrap();

    let client = connect(&cluster.endpoints()[0]).await;
    let is_refused = async || client.put("k", vec![0; 200_000]).await.is_err();
    poll::until_async("the alarm refuses a put", is_refused).await;

    let alarm =
        json!({"method": "Alarm", "action": "ACTIVATE", "alarm": "NOSPACE", "result": "ok"});
    assert!(line_with(&file, &alarm)["address"].is_null());
}

#[tokio::test]
async fn write_whose_client_left_is_attributed_and_one_without_a_line_is_unknown() {
    let (mut cluster, files) = cluster(2);
    let endpoints = cluster.endpoints();
    make_leader(&endpoints, 0).await;
    succeed(&endpoints[2], "put k unlogged");
    succeed(&endpoints[0], "get k");
    (1..3).for_each(|position| cluster.member(position).pause().unwrap());
    let leader = &endpoints[0];
    let request = Exchange::send(leader, "POST /v3/kv/deleterange", &[], br#"{"key":"aw=="}"#);
    wait_for_metric(leader, "etcd_server_proposals_pending", 1.0);
    drop(request);
    wait_for_metric(leader, "etcd_server_proposals_pending", 0.0);
    (1..3).for_each(|position| cluster.member(position).resume().unwrap());
    line_with(&files[0], &json!({"method": "DeleteRange", "revision": 3, "result": "ok"}));

    let expected = ["by unknown", "by a client from 127."];
    for command in ["history k", "history --prefix k"] {
        let history = succeed(&endpoints[1], command);
        assert!(expected.iter().all(|text| history.contains(text)), "{history}");
    }
    page_with(&endpoints[1], "/ui/key?key=k", &expected);
    diagnose(&endpoints[0], "", &["audit-log-missing"]);
    cluster.member(0).kill().unwrap();
    page_with(&endpoints[1], "/ui/key?key=k", &["Cannot search the audit log of "]);
}

#[tokio::test]
async fn expiry_v2_and_the_console_are_logged_and_only_root_sees_authors() {
    let folder = Folder::new("audit").unwrap();
    let file = &folder.path().join("new/audit.log");
    let member =
        member(file, &["--enable-v2", "--enable-ui", "--bcrypt-cost=4", "--audit-reads=/s"]);
    let (endpoint, client) = (&member.endpoint(), connect(&member.endpoint()).await);
    poll::until_async("a key has a short lease", async || {
        client.put("/s", "canary").lease(client.lease_grant(1).await?.id).await
    })
    .await;
    let send = |request: &str, header: &str, body: &str| {
        Exchange::send(&member, request, &[header], body.as_bytes()).head()
    };
    let keys = |op| json!([{"op": op, "key": "/s"}]);

    let json_body = "Content-Type: application/json";
    poll::until("v2 is served", || {
        send("PUT /v2/keys/s?value=canary", json_body, "").status == 201
    });
    send("GET /v2/keys/s", json_body, "");
    send("PUT /v2/auth/users/root", json_body, r#"{"user":"root","password":"canary"}"#);
    send("PUT /v2/auth/enable", json_body, "");
    for credentials in ["root:canary-wrong", "root:canary"] {
        send("DELETE /v2/keys/s", &format!("Authorization: Basic {}", base64(credentials)), "");
    }

    succeed(endpoint, "user add bob:canary");
    succeed(endpoint, "role add reader");
    succeed(endpoint, "role grant-permission reader read /s");
    succeed(endpoint, "user grant-role bob reader");
    enable_auth(&member, "canary");
    let log_in = |form| send("POST /ui/login", "Accept: */*", form);
    log_in("name=bob&password=canary-wrong");
    let login = log_in("name=bob&password=canary");
    let cookie = format!("Cookie: {}", login.header("set-cookie").unwrap());
    for page in ["key?key=/s&revision=2", "key?key=/other", "events"] {
        send(&format!("GET /ui/{page}"), &cookie, "");
    }
    for fields in [
        json!({"method": "V2", "keys": keys("put"), "result": "ok"}),
        json!({"method": "V2", "http_method": "GET", "path": "/v2/keys/s"}),
        json!({"method": "V2", "path": "/v2/auth/enable", "result": "ok"}),
        json!({"method": "V2", "name": "root", "user": null, "result": "denied"}),
        json!({"method": "V2", "keys": keys("delete"), "user": "root", "result": "ok"}),
        json!({"method": "Authenticate", "via": "Console", "name": "bob", "result": "denied"}),
        json!({"method": "Authenticate", "via": "Console", "user": "bob", "result": "ok"}),
        json!({"method": "Range", "via": "Console", "user": "bob", "keys": keys("get")}),
        json!({"method": "Console", "path": "/ui/key", "user": "bob", "result": "denied"}),
    ] {
        assert!(line_with(file, &fields)["address"].is_string(), "{fields}");
    }
    line_with(file, &json!({"method": "LeaseExpire", "revision": 3, "keys": keys("delete")}));
    let history = |user| succeed(endpoint, &format!("history /s --user={user}:canary"));
    assert!(history("root").contains("revision 3: deleted, by lease expiry at 2"));
    assert!(harness::without_times(&history("bob")).contains("revision 3: deleted\n"));
    assert!(!fs::read_to_string(file).unwrap().contains("canary"));
}

#[tokio::test]
async fn authors_are_found_in_backups_but_not_before_a_restore() {
    let folder = Folder::new("audit").unwrap();
    let (file, saved) = (&folder.path().join("audit.log"), folder.path().join("saved.db"));
    let mut member = member(file, &[r#"--log-rotation-config-json={"maxsize":1,"compress":true}"#]);
    let endpoint = &member.endpoint();
    let found = async |revisions: &[i64]| {
        connect(endpoint).await.authors(endpoint, revisions).await.unwrap().authors.len()
    };
    put(&member, "first", "");
    succeed(endpoint, &format!("snapshot save {}", saved.display()));
    let all = Vec::from_iter(0..3000);
    for round in 1..=4 {
        put_long_keys(&connect(endpoint).await, 500).await;
        assert_eq!(found(&all).await, 1 + round * 500);
    }
    poll::until("two backups are compressed", || {
        let names = fs::read_dir(folder.path()).unwrap().map(|it| it.unwrap().file_name());
        let backups =
            names.map(|it| it.into_string().unwrap()).filter(|it| it.starts_with("audit-"));
        backups.map(|name| name.ends_with(".gz")).eq([true; 2])
    });
    assert_eq!(found(&[2, 800, 1500, 2002, 2003]).await, 4);

    member.terminate();
    let data = member.folder().join("data");
    fs::remove_dir_all(&data).unwrap();
    let restore = format!(
        "snapshot restore {} --data-dir={} --bump-revision=0",
        saved.display(),
        data.display()
    );
    assert_eq!(tool("etcdutl", &restore).code, 0);
    member.start();
    put(&member, "second", "");
    assert_eq!(found(&all).await, 2);

    fs::remove_file(file).unwrap();
    put(&member, "third", "");
    line_with(file, &json!({"revision": 4}));
}

#[tokio::test]
async fn blocked_destination_delays_no_request_and_each_lost_line_is_marked() {
    let folder = Folder::new("audit").unwrap();
    let file = &folder.path().join("pipe");
    assert!(Command::new("mkfifo").arg(file).status().unwrap().success());
    // Opening a pipe waits for its other end, unless it is opened for both.
    let both_ends = File::options().read(true).write(true).open(file).unwrap();
    let mut member = member(file, &[]);
    let pipe = BufReader::new(File::open(file).unwrap());
    drop(both_ends);
    let (client, mut puts) = (connect(&member.endpoint()).await, 0);
    while metric(&member, LOST) == 0.0 {
        assert!(puts < 20_000, "the queue has no bound");
        put_long_keys(&client, 1000).await;
        puts += 1000;
    }
    let mut lines = pipe.lines().map(|it| serde_json::from_str::<Value>(&it.unwrap()).unwrap());
    let (mut logged, mut marked) = (0, 0);
    while logged + marked < puts {
        let line = lines.next().unwrap();
        logged += usize::from(line["method"] == "Put");
        marked += line["lines"].as_u64().unwrap_or(0) as usize;
    }
    assert_eq!((logged + marked, marked as f64), (puts, metric(&member, LOST)));
    member.terminate();
    assert_eq!(Vec::from_iter(lines.map(|line| line["method"].clone())), ["Stop"]);
}

#[test]
fn full_destination_is_a_finding() {
    let member = member(Path::new("/dev/full"), &[]);
    put(&member, "k", "v");
    let (_, report) = diagnose(&member.endpoint(), "", &["audit-lines-lost"]);
    assert!(finding(&report, "audit-lines-lost").contains("No space left"), "{report}");
}

#[tokio::test]
#[ignore = "needs root"]
async fn log_leaves_room_for_the_data_on_its_volume() {
    let mut member = Member::new("audit", oxetcd(), &[]);
    let disk = SmallDisk::mount(&member.options.data_dir, 600);
    member.options.program = disk.program(&oxetcd(), &member.folder().join("etcd"));
    let file = member.options.data_dir.join("audit.log");
    member.options.arguments.push(format!("--audit-log={}", file.display()));
    member.start();
    let (endpoint, client) = (&member.endpoint(), connect(&member.endpoint()).await);
    let is_logged = async || {
        let revision = client.put("k", "v").await.unwrap().header.unwrap().revision;
        !client.authors(endpoint, &[revision]).await.unwrap().authors.is_empty()
    };
    poll::until_async("a put is logged", async || is_logged().await).await;
    // The member preallocates it in the background, which would take from the space that is left.
    let spare = disk.outside_path().join("member/wal/0.tmp");
    poll::until("the next WAL segment is ready", || {
        fs::metadata(&spare).is_ok_and(|it| it.len() == wal::SEGMENT_BYTES)
    });
    // Below a quarter, and above the level at which the member trims its WAL.
    disk.leave(140);
    assert!(!is_logged().await);
    let (_, report) = diagnose(endpoint, "", &["audit-lines-lost"]);
    assert!(finding(&report, "audit-lines-lost").contains("kept for the member"), "{report}");
    disk.clear();
    poll::until_async("puts are logged again", async || is_logged().await).await;
}

#[test]
fn lines_can_go_to_the_standard_output() {
    let member = member(Path::new("stdout"), &[]);
    put(&member, "k", "v");
    poll::until("the line is printed", || member.server().log().contains(r#""method":"Put""#));
}

#[test]
fn authors_are_found_after_logrotate() {
    let folder = Folder::new("audit").unwrap();
    let path = |name: &str| folder.path().join(name);
    let file = &path("audit.log");
    let member = member(file, &[]);
    let other = r#"{"time":"2999-01-01T00:00:00.000000Z","start_revision":1,"member":"other","method":"Start"}"#;
    fs::write(path("audit-2.log"), format!("{other}\n")).unwrap();
    fs::write(path("audit.log.9.gz"), "this is not gzip").unwrap();
    // The options `create`, `compress`, `dateext`, `extension` and `copytruncate`.
    let rotations = [
        "mv audit.log audit.log.1; touch audit.log",
        "mv audit.log.1 audit.log.2; gzip audit.log.2; mv audit.log audit.log.1",
        "mv audit.log audit.log-20261230",
        "mv audit.log audit.1.log",
        "cp audit.log audit.log.0; : > audit.log",
    ];
    for (rotation, puts) in rotations.into_iter().zip(1..) {
        put(&member, "k", "v");
        line_with(file, &json!({"revision": puts + 1}));
        let status = Command::new("sh").args(["-ec", rotation]).current_dir(folder.path()).status();
        assert!(status.unwrap().success());
        let history = succeed(&member.endpoint(), "history k");
        assert_eq!(history.matches("by a client from").count(), puts, "{rotation}: {history}");
    }
}
