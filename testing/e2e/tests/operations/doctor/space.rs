//! `space` and `space reclaim` on clusters that are filled to NOSPACE.

use client::EtcdError;
use e2e::clusters::started;
use e2e::runtime;
use harness::poll;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

use super::{connect, diagnose, etcdctl, go, json, oxetcd, succeed};

const QUOTA: &str = "--quota-backend-bytes=4000000";

/// Writes values of 16 kB until the quota is exceeded.
fn fill(endpoint: &str, key: impl Fn(usize) -> String) {
    runtime().block_on(async {
        let client = connect(endpoint).await;
        for number in 0.. {
            if let Err(error) = client.put(key(number), [b'v'; 16_000]).await {
                return assert_eq!(error.known(), Some(EtcdError::NoSpace));
            }
        }
    });
}

/// Reads from every member until `work` has finished. No read may fail.
fn while_reading<T: Send>(endpoints: &[String], work: impl FnOnce() -> T + Send) -> T {
    let is_ready = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let worker = scope.spawn(|| {
            poll::until("every member was read", || is_ready.load(Ordering::Relaxed));
            work()
        });
        runtime().block_on(async {
            let mut members = Vec::new();
            for endpoint in endpoints {
                members.push(e2e::Api::connect(endpoint, None).await);
            }
            while !worker.is_finished() {
                for api in &mut members {
                    // The generated client does not retry, so no failure is hidden.
                    let key = "/app/config".into();
                    let request = proto::etcdserverpb::RangeRequest { key, ..Default::default() };
                    assert_eq!(api.kv.range(request).await.unwrap().get_ref().kvs[0].value, "kept");
                }
                is_ready.store(true, Ordering::Relaxed);
            }
        });
        worker.join().unwrap()
    })
}

fn reclaim_restores_writes(programs: Vec<PathBuf>) {
    let cluster = started(programs, &[QUOTA]);
    let endpoints = cluster.endpoints();
    let endpoint = &endpoints[0];
    succeed(endpoint, "put /app/config kept");
    fill(endpoint, |_| "/app/churn/key".to_owned());
    let expected = ["alarm-nospace", "quota-nearly-used", "no-compaction"];
    assert_eq!(diagnose(endpoint, "", &expected).0, 11);

    let space = json(endpoint, "space");
    let quotas = space["members"].as_array().unwrap().iter().map(|member| &member["quota"]);
    assert_eq!(quotas.collect::<Vec<_>>(), [4_000_000; 3]);
    let contents = &space["contents"];
    assert!(contents["keys"] == 2 && contents["history"].as_u64() > Some(2_000_000), "{space}");
    let text = succeed(endpoint, "space");
    assert!(text.contains("\n/app/churn/ ") && text.contains("NOSPACE alarm is active"), "{text}");

    let plan = succeed(endpoint, "space reclaim --dry-run");
    assert_eq!(plan.matches("Would ").count(), 5, "{plan}");
    succeed(endpoint, "get /app/config --rev=2");
    assert_eq!(etcdctl(endpoint, "put a 1").code, 1);

    let done = while_reading(&endpoints, || json(endpoint, "space reclaim --keep=3"));
    let members = done["members"].as_array().unwrap();
    assert!(members.len() == 3 && done["disarmed"] == true, "{done}");
    assert!(members.iter().all(|member| member["size"].as_u64() < Some(1_000_000)), "{done}");
    let status = json(endpoint, "endpoint status");
    let status = &status[0]["Status"];
    assert_eq!(members[2]["id"], format!("{:x}", status["leader"].as_u64().unwrap()));
    assert_eq!(done["compact_revision"], status["header"]["revision"].as_i64().unwrap() - 3);
    for endpoint in &endpoints {
        succeed(endpoint, "put a 1");
    }
}

#[test]
fn reclaim_restores_writes_on_three_members() {
    reclaim_restores_writes(vec![oxetcd(); 3]);
}

#[test]
fn reclaim_restores_writes_beside_a_go_member() {
    reclaim_restores_writes(vec![go(), oxetcd(), oxetcd()]);
}

#[test]
fn reclaim_fails_until_the_live_data_fits() {
    let mut cluster = started(vec![oxetcd()], &[QUOTA]);
    let endpoint = &cluster.endpoints()[0];
    fill(endpoint, |number| format!("/live/{number}"));
    succeed(endpoint, "compaction 2");
    cluster.member(0).terminate().unwrap();
    cluster.member(0).options.arguments = vec!["--quota-backend-bytes=2000000".to_owned()];
    cluster.start().unwrap();
    // Must not wait for the compaction from before the restart.
    assert!(etcdctl(endpoint, "compaction --physical 2").err().contains("has been compacted"));
    let refused = etcdctl(endpoint, "space reclaim");
    assert!(refused.code == 1 && refused.err().contains("live data does not fit"), "{refused:?}");
    assert!(succeed(endpoint, "alarm list").contains("NOSPACE"));
    succeed(endpoint, "del --prefix /live/");
    assert!(succeed(endpoint, "space reclaim").contains("Disarmed the NOSPACE alarm"));
    succeed(endpoint, "put a 1");
}

#[test]
fn space_reads_the_keys_of_a_go_cluster() {
    let cluster = started(vec![go()], &[]);
    let endpoint = &cluster.endpoints()[0];
    succeed(endpoint, "put /a\x1b[2J/key value");
    let text = succeed(endpoint, "space");
    assert!(text.contains("\n/a\\x1b[2J/ ") && text.contains("2.1 GB"), "{text}");
    assert!(text.contains("history: Go etcd does not report this"), "{text}");
    for line in ["space reclam", "space --depth=0"] {
        assert_eq!(etcdctl(endpoint, line).code, 128);
    }
    assert_eq!(etcdctl(endpoint, "space reclaim --keep=-1").code, 1);
    assert!(succeed(endpoint, "s --help").contains("etcdctl snapshot [command]"));
}

/// Go 3.5 serves a compaction to any caller, but no defragmentation.
#[test]
fn reclaim_without_root_keeps_the_history() {
    let cluster = started(vec![go(), oxetcd()], &[]);
    let endpoint = &cluster.endpoints()[0];
    let users = ["user add root:r", "user grant-role root root", "user add u:u", "auth enable"];
    for line in ["put a 1", "put a 2"].iter().chain(&users) {
        succeed(endpoint, line);
    }
    // The linearizable read shows that the second member has enabled auth too.
    succeed(&cluster.endpoints()[1], "--user=root:r get a");
    for line in ["doctor", "space reclaim"] {
        let refused = etcdctl(endpoint, line);
        assert!(refused.code == 2 && refused.err().contains("pass --user"), "{}", refused.err());
    }
    let refused = etcdctl(endpoint, "--user=u:u space reclaim");
    assert!(refused.err().contains("root role"), "{}", refused.err());
    assert_eq!(succeed(endpoint, "--user=root:r get a --rev=2"), "a\n1\n");
}
