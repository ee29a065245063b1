//! A large store restarts from `member/db.index`, unless another program has written to it.

use e2e::golden::contents::Contents;
use e2e::{Api, Member, require_oxetcd, runtime, server_under_test};
use harness::{poll, reference};
use proto::etcdserverpb::{
    CompactionRequest, DefragmentRequest, DeleteRangeRequest, LeaseGrantRequest, PutRequest,
};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

const LOADED: &str = "loaded the key index from the index file";
const STALE: &str = "the database was changed or replaced";

fn index_path(member: &Member) -> PathBuf {
    member.options.data_dir.join("member/db.index")
}

/// A running member with enough data to have an index file.
fn large_member() -> Member {
    require_oxetcd("only oxetcd has an index file");
    let member = Member::started("large", server_under_test(), &["--max-cluster-version=3.5"]);
    runtime().block_on(async {
        let api = member.api().await;
        let lease = LeaseGrantRequest { id: 7, ttl: 3600 };
        api.lease.clone().lease_grant(lease).await.unwrap();
        for number in 0..66 {
            api.put(format!("large/{number}").as_bytes(), &vec![b'v'; 1 << 20]).await.unwrap();
        }
        write(&api, "first").await;
    });
    poll::until("the index file is written", || index_path(&member).exists());
    member
}

/// Puts, attaches, detaches and deletes keys of earlier calls, and compacts all that.
async fn write(api: &Api, round: &str) {
    let mut kv = api.kv.clone();
    let (key, range_end) = ("small/1".into(), "small/3".into());
    kv.delete_range(DeleteRangeRequest { key, range_end, ..Default::default() }).await.unwrap();
    for number in 0..6 {
        let lease = if (number + round.len()).is_multiple_of(2) { 7 } else { 0 };
        let key =
            if number < 3 { format!("small/{number}/{round}") } else { format!("small/{number}") };
        let (key, value) = (key.into(), round.to_owned().into());
        kv.put(PutRequest { key, value, lease, ..PutRequest::default() }).await.unwrap();
    }
    let revision = api.revision().await - 1;
    kv.compact(CompactionRequest { revision, physical: true }).await.unwrap();
}

async fn contents(member: &Member) -> Contents {
    let api = member.api().await;
    Contents::read(&api, &[api.revision().await]).await
}

/// Starts oxetcd with an empty log, checks its contents, and returns whether it loaded the file.
fn restart(member: &mut Member, expected: &Contents, log_name: &str) -> bool {
    member.options.program = server_under_test();
    member.options.arguments = vec!["--max-cluster-version=3.5".to_owned()];
    member.options.log = member.folder().join(log_name);
    member.start();
    expected.assert_equal(&runtime().block_on(contents(member)), log_name);
    member.server().log().contains(LOADED)
}

#[test]
#[ignore = "long run"]
fn index_file_survives_a_kill_but_not_a_run_of_go() {
    let (mut member, runtime) = (large_member(), runtime());
    let expected = runtime.block_on(async {
        write(&member.api().await, "second").await;
        contents(&member).await
    });
    member.kill();
    assert!(restart(&mut member, &expected, "after-kill"));
    member.terminate();

    member.options.program = reference().unwrap().program("etcd");
    member.options.arguments.clear();
    member.start();
    let expected = runtime.block_on(async {
        let api = member.api().await;
        write(&api, "by-go").await;
        api.maintenance.clone().defragment(DefragmentRequest {}).await.unwrap();
        contents(&member).await
    });
    member.terminate();
    assert!(!restart(&mut member, &expected, "after-go"));
    assert!(member.server().log().contains(STALE), "{}", member.server().log());

    let api = runtime.block_on(member.api());
    runtime.block_on(api.maintenance.clone().defragment(DefragmentRequest {})).unwrap();
    // The background task writes the new file, or else the stop does.
    member.terminate();
    assert!(restart(&mut member, &expected, "after-defragmentation"));
}

#[test]
#[ignore = "long run"]
fn corruption_that_a_read_finds_makes_the_next_start_scan() {
    let mut member = large_member();
    member.terminate();
    let path = member.options.data_dir.join("member/snap/db");
    let database = std::fs::OpenOptions::new().write(true).open(path).unwrap();
    // Enough places to be sure of a page in use. They are far from the newest records.
    (16..32).for_each(|mebibytes| database.write_all_at(b"corrupt", mebibytes << 20).unwrap());
    member.start();
    assert!(member.server().log().contains(LOADED));
    assert!(runtime().block_on(async { member.api().await.all_at(0).await }).is_err());
    assert_ne!(member.wait(poll::DEADLINE), 0);
    assert!(!index_path(&member).exists());
    assert_ne!(member.start_and_fail(poll::DEADLINE), 0);
}
