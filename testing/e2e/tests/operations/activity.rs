//! `etcdctl top`, and the log line of a slow request.

use std::fs::{self, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use client::Client;
use e2e::clusters::started;
use harness::{Cluster, Finished, Folder, Member, poll};
use serde_json::{Value, json};

use super::{go, oxetcd};

fn top(cluster: &Cluster, flags: &[&str]) -> Finished {
    harness::finish(harness::etcdctl_at(&cluster.endpoints()[0]).arg("top").args(flags))
}

fn snapshot(cluster: &Cluster, flags: &[&str]) -> Value {
    let finished = top(cluster, &[&["-w", "json"], flags].concat());
    assert_eq!(finished.code, 0, "{}", finished.err());
    serde_json::from_str(&finished.out()).unwrap()
}

/// Posts to the JSON gateway. Returns the open connection, once the response has begun.
fn post(cluster: &Cluster, path: &str, body: &str) -> std::net::TcpStream {
    let endpoint = &cluster.endpoints()[0];
    let mut socket = std::net::TcpStream::connect(endpoint.trim_start_matches("http://")).unwrap();
    let head = format!("POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}", body.len());
    write!(socket, "{head}\r\n\r\n{body}").unwrap();
    let mut status = [0; 12];
    socket.read_exact(&mut status).unwrap();
    assert_eq!(&status, b"HTTP/1.1 200");
    socket
}

/// Returns a client that is logged in as root.
async fn enable_auth(cluster: &Cluster) -> Client {
    let admin = e2e::connect(cluster.endpoints()).await;
    admin.user_add("root", "secret-password").await.unwrap();
    admin.user_grant_role("root", "root").await.unwrap();
    admin.auth_enable().await.unwrap();
    let log_in =
        async || Client::connect(cluster.endpoints()).user("root", "secret-password").await;
    poll::until_async("root logs in", log_in).await
}

#[tokio::test]
async fn top_names_the_heavy_client_among_fifty_and_its_prefix() {
    let cluster = started(vec![oxetcd()], &["--unsafe-no-fsync"]);
    let heavy = e2e::connect(cluster.endpoints()).await;
    let mut lights = Vec::new();
    for number in 0..50 {
        let light = e2e::connect(cluster.endpoints()).await;
        light.put(format!("/light/{number}/state"), "v").await.unwrap();
        lights.push(light);
        for job in 0..6 {
            heavy.put(format!("/heavy/{number}-{job}/state"), "v").await.unwrap();
        }
    }
    let member = &snapshot(&cluster, &[])[0];
    let (first, second) = (&member["clients"][0], &member["clients"][1]);
    assert!(first["client"].as_str().unwrap().starts_with("127.0.0.1:"), "{member}");
    assert!(first["writes"].as_u64() > Some(5) && second["writes"] == 1, "{member}");
    assert!(first["prefix"] == "/heavy/" && member["prefixes"][0]["prefix"] == "/heavy/");
    assert_eq!(member["prefixes"][0]["client"], first["client"]);
    let text = top(&cluster, &["--by=prefix"]).out();
    assert!(text.lines().nth(3).unwrap().starts_with("/heavy/ "), "{text}");
    assert_eq!(top(&cluster, &["--by=size"]).code, 128);
}

#[tokio::test]
async fn slow_requests_have_their_user_and_waits_but_no_secret() {
    let flags = ["--warning-unary-request-duration=1ns", "--bcrypt-cost=4"];
    let cluster = started(vec![oxetcd()], &flags);
    let root = enable_auth(&cluster).await;
    root.put("/a/\x1b[2J", "secret-value").await.unwrap();

    assert_eq!(top(&cluster, &[]).code, 1);
    let put = poll::until("the put is listed", || {
        let member = &snapshot(&cluster, &["--user=root:secret-password"])[0];
        let slow = member["slow_requests"].as_array().unwrap();
        slow.iter().find(|request| request["method"] == "Put").cloned()
    });
    assert!(put["user"] == "root" && put["key"] == r"/a/\x1b[2J", "{put}");
    let nanos = |name: &str| put[format!("{name}_nanos")].as_u64().unwrap();
    let waits = ["queue", "fsync", "peers", "apply", "send"].map(nanos);
    assert_eq!((waits.iter().sum::<u64>(), waits[2]), (nanos("took"), 0), "{put}");
    assert!(nanos("fsync") > 0 && nanos("send") > 0, "{put}");

    let log = || cluster.members()[0].log();
    let line = poll::until("the put is logged", || {
        let mut lines = log().into_iter().map(|line| line.fields);
        lines.find(|line| line["response type"] == "/etcdserverpb.KV/Put")
    });
    assert!(line["user"] == "root" && line["remote"] == put["client"], "{line}");
    assert!(line["fsync"].is_string() && !format!("{:?}", log()).contains("secret-"), "{line}");
}

/// The fields of the first line that logs a pause of at least a second.
fn long_pause(member: &Member) -> Option<Value> {
    let pauses = member.log().into_iter().filter(|line| line.message == "this member was paused");
    pauses.map(|line| line.fields).find(|line| !line["took"].as_str().unwrap().ends_with("ms"))
}

#[tokio::test]
async fn pause_is_logged_and_top_lists_it_in_its_period() {
    let cluster = started(vec![oxetcd()], &["--warning-unary-request-duration=1ns"]);
    let member = &cluster.members()[0];
    e2e::connect(cluster.endpoints()).await.put("earlier", "v").await.unwrap();
    member.pause().unwrap();
    tokio::time::sleep(Duration::from_millis(1300)).await;
    member.resume().unwrap();
    poll::until("the pause is logged", || long_pause(member));

    let text = top(&cluster, &["--since=1h"]).out();
    let expected = ["remembers slow requests since", "RESPONSE", "earlier", "paused for"];
    assert!(expected.iter().all(|it| text.contains(it)), "{text}");
    let before = &snapshot(&cluster, &["--until=1h"])[0];
    assert!(before["stalls"] == json!([]) && before["slow_requests"] == json!([]), "{before}");
    assert_eq!(top(&cluster, &["--since=1m", "--until=1h"]).code, 128);
}

/// The CPU time of a throttled member in each second.
const QUOTA_MICROS: u32 = 30_000;

/// A cgroup of version 1 or 2 with the CPU controller. It is removed on drop.
struct Cgroup(PathBuf);

impl Cgroup {
    /// Fails if the machine allows no group whose CPU time can be limited.
    fn create() -> io::Result<Self> {
        let roots = ["/sys/fs/cgroup/cpu", "/sys/fs/cgroup"].map(Path::new);
        let root = roots.into_iter().find(|it| it.join("cgroup.procs").exists());

        // A process ID repeats in a PID namespace, and a killed run leaves its group.
        let unique = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_nanos();
        let path = root.ok_or(io::ErrorKind::NotFound)?.join(format!("oxetcd-test-{unique}"));
        fs::create_dir(&path)?;

        let group = Self(path);
        group.limit(Some(QUOTA_MICROS))?;
        group.limit(None)?;
        Ok(group)
    }

    /// Allows `quota` microseconds of CPU time in each second, or any.
    fn limit(&self, quota: Option<u32>) -> io::Result<()> {
        let write = |file, text: String| fs::write(self.0.join(file), text);
        let quota_or = |none: &str| quota.map_or(none.to_owned(), |quota| quota.to_string());
        if self.0.join("cpu.max").exists() {
            return write("cpu.max", format!("{} 1000000", quota_or("max")));
        }
        write("cpu.cfs_period_us", "1000000".to_owned())?;
        write("cpu.cfs_quota_us", quota_or("-1"))
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.0);
    }
}

#[tokio::test]
#[ignore = "needs root"]
async fn throttling_is_named_by_the_log_top_and_doctor() {
    let group = match Cgroup::create() {
        Ok(group) => group,
        // The unit tests with recorded files then cover the throttling alone.
        Err(error) => return eprintln!("this machine allows no cgroup with a CPU limit: {error}"),
    };
    let folder = Folder::new("throttled").unwrap();
    let program = folder.path().join("etcd");
    let [procs, etcd] = [group.0.join("cgroup.procs"), oxetcd()].map(|it| it.display().to_string());
    fs::write(&program, format!("#!/bin/sh\necho $$ >'{procs}' && exec '{etcd}' \"$@\"\n"))
        .unwrap();
    fs::set_permissions(&program, Permissions::from_mode(0o755)).unwrap();
    let cluster = started(vec![program], &[]);
    let client = e2e::connect(cluster.endpoints()).await;

    group.limit(Some(QUOTA_MICROS)).unwrap();
    poll::until_async("a put and a pause name the throttling", async || {
        for _ in 0..20 {
            let _ = client.put("k", vec![0; 100_000]).await;
        }
        let log = cluster.members()[0].log();
        let is_put = |line: &Value| line["cpu"].as_str().is_some_and(|it| it.contains("throttled"));
        log.iter().any(|line| line.fields["reason"] == "throttled")
            && log.iter().any(|line| is_put(&line.fields))
    })
    .await;
    group.limit(None).unwrap();

    assert!(top(&cluster, &["--since=1h"]).out().contains(": throttled"));
    let doctor = harness::finish(harness::etcdctl_at(&cluster.endpoints()[0]).arg("doctor")).out();
    assert!(doctor.contains("was throttled "), "{doctor}");
}

#[tokio::test]
async fn gateway_clients_are_counted_and_a_stalled_watcher_is_named() {
    let cluster = started(vec![oxetcd()], &["--unsafe-no-fsync"]);
    // The key is "/w/k".
    let reader = post(&cluster, "/v3/kv/range", r#"{"key":"L3cvaw=="}"#);
    let row = &snapshot(&cluster, &[])[0]["prefixes"][0];
    assert!(row["client"] == reader.local_addr().unwrap().to_string() && row["prefix"] == "/w/");

    let watcher = post(&cluster, "/v3/watch", r#"{"create_request":{"key":"L3cvaw=="}}"#);
    let writer = e2e::connect(cluster.endpoints()).await;
    let member = poll::until_async("the watcher lags", async || {
        for _ in 0..4 {
            writer.put("/w/k", vec![0; 1 << 20]).await.unwrap();
        }
        let member = snapshot(&cluster, &[])[0].take();
        if member["lagging_watcher_count"] == 1 { Ok(member) } else { Err(member) }
    })
    .await;
    let lagging = &member["lagging_watchers"][0];
    assert_eq!(lagging["client"], watcher.local_addr().unwrap().to_string());
    assert!(lagging["key"] == "/w/k" && lagging["revisions_behind"].as_u64() > Some(0));
}

#[tokio::test]
async fn top_names_the_client_that_is_held_back() {
    let cluster = started(vec![oxetcd()], &["--bcrypt-cost=8"]);
    let heavy = e2e::connect(cluster.endpoints()).await;
    let mut users = 0..;
    let member = poll::until_async("a password waits for a thread", async || {
        let add = |number: u32| {
            let heavy = heavy.clone();
            tokio::spawn(async move { heavy.user_add(&format!("user-{number}"), "secret").await })
        };
        for added in users.by_ref().take(4).map(add).collect::<Vec<_>>() {
            added.await.unwrap().unwrap();
        }
        let member = snapshot(&cluster, &[])[0].take();
        if member["held_back"][0]["cause"] == "logins" { Ok(member) } else { Err(member) }
    })
    .await;
    let row = &member["held_back"][0];
    assert!(row["delayed"].as_u64() > Some(0) && row["refused"] == 0, "{member}");
    assert!(member["clients"].as_array().unwrap().iter().any(|it| it["client"] == row["client"]));
    assert!(top(&cluster, &[]).out().contains("HELD BACK"));
}

#[test]
fn top_says_what_it_cannot_see_of_a_go_member() {
    let cluster = started(vec![oxetcd(), go()], &[]);
    let members = snapshot(&cluster, &["--cluster"]);
    let find = |field| members.as_array().unwrap().iter().find(|it| !it[field].is_null()).unwrap();
    assert!(find("not_seen")["watcher_count"].is_u64(), "{members}");
    assert_ne!(find("clients")["endpoint"], find("not_seen")["endpoint"]);
}

#[tokio::test]
async fn top_names_the_connection_with_the_most_watchers() {
    let cluster = started(vec![oxetcd()], &["--bcrypt-cost=4"]);
    let other = enable_auth(&cluster).await;
    let mut watchers = vec![other.watch("/other").await.unwrap()];
    let log_in =
        async || Client::connect(cluster.endpoints()).user("root", "secret-password").await;
    let leaky = poll::until_async("root logs in again", log_in).await;
    // For many more watchers, the client would open another connection.
    for number in 0..3 {
        watchers.push(leaky.watch(format!("/leaky/{number}")).await.unwrap());
    }

    let root = "--user=root:secret-password";
    let rows = || snapshot(&cluster, &[root])[0]["watch_clients"].take();
    assert!(rows().is_array());
    let listed = poll::until("both are listed", || Some(rows()).filter(|it| it[1].is_object()));
    assert!(listed[0]["watchers"] == 3 && listed[1]["watchers"] == 1, "{listed}");
    assert!(listed[0]["user"] == "root" && listed[0]["sample_key"] == "/leaky/2", "{listed}");
    assert_ne!(listed[0]["client"], listed[1]["client"]);
    poll::until("the table", || top(&cluster, &[root, "--by=watchers"]).out().contains("/leaky/2"));

    watchers.truncate(1);
    poll::until_async("the closed watchers are gone", async || rows()[0]["sample_key"] == "/other")
        .await;
}

#[test]
fn console_names_the_connection_with_the_most_watchers() {
    let cluster = started(vec![oxetcd()], &["--enable-ui"]);
    // The key is "/w/k".
    let watcher = post(&cluster, "/v3/watch", r#"{"create_request":{"key":"L3cvaw=="}}"#);
    let client = watcher.local_addr().unwrap().to_string();
    poll::until("the watcher is listed", || {
        let page = harness::http_get_at(watcher.peer_addr().unwrap(), "/ui/activity").ok()?.body;
        let (_, card) = page.split_once("watch-clients").expect("the page has the card");
        (card.contains(&client) && card.contains("/w/k")).then_some(())
    });
}

#[test]
fn top_adds_up_the_connections_of_a_host() {
    let cluster = started(vec![oxetcd()], &["--unsafe-no-fsync"]);
    let member = poll::until("several puts are in the window", || {
        for _ in 0..3 {
            post(&cluster, "/v3/kv/put", r#"{"key":"L3cvaw=="}"#);
        }
        Some(snapshot(&cluster, &[])[0].take())
            .filter(|it| it["total"]["writes"].as_u64() > Some(1))
    });
    assert_eq!(member["hosts"][0]["client"], "127.0.0.1");
    assert_eq!(member["hosts"][0]["writes"], member["total"]["writes"]);
    assert!(top(&cluster, &["--by=host"]).out().contains("\nHOST "));
}

#[test]
fn top_does_not_list_its_own_calls() {
    let cluster = started(vec![oxetcd()], &[]);
    let requests = || snapshot(&cluster, &[])[0]["total"]["requests"].as_u64().unwrap();
    let before = requests();
    assert!(requests() <= before);
}
