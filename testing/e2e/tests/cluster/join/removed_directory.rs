//! A running member with `--join` loses its directory.

use std::fs;
use std::path::PathBuf;

use harness::Member;
use harness::poll::DEADLINE;

use super::{initial_members, join_another, log_text, voters, wait_for_log};

/// Leaves an empty `member` directory, and returns the old one once the member waits.
fn empty_directory(member: &Member) -> PathBuf {
    let dir = member.options.data_dir.join("member");
    let old = member.options.data_dir.with_extension("old");
    fs::rename(&dir, &old).unwrap();
    fs::create_dir_all(&dir).unwrap();
    wait_for_log(member, "waiting for the new data directory");
    old
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "waits 40 s for a copy"]
async fn member_joins_again_unless_a_copy_has_begun_or_it_was_removed() {
    const REJOINS: &str = "restarting to join";

    let mut cluster = initial_members();
    for position in 0..3 {
        cluster.member(position).options.arguments.push("--max-learners=3".to_owned());
    }
    cluster.start().unwrap();
    let client = e2e::connect(vec![cluster.endpoints()[2].clone()]).await;
    let former = voters(&client, &["m1", "m2", "m3"], None).await["m1"];
    for _ in 0..2 {
        join_another(&mut cluster, &["--join-as-learner".into(), "--max-learners=3".into()]);
    }
    let id_of = async |name: &str| {
        let members = client.member_list().await.ok()?.members;
        members.into_iter().find(|it| it.name == name).map(|it| (it.id, it.is_learner))
    };

    // These two lose their directories first, so they would also be the first to join again.
    let old = empty_directory(cluster.member(3));
    let copy = cluster.member(3).options.data_dir.join("member");
    fs::create_dir(copy.join("snap")).unwrap();
    fs::write(copy.join("snap/.db.partial"), "pages").unwrap();

    empty_directory(cluster.member(4));
    let (removed, _) = id_of("m5").await.unwrap();
    client.member_remove(types::MemberId(removed)).await.unwrap();

    empty_directory(cluster.member(0));
    wait_for_log(cluster.member(0), REJOINS);
    harness::poll::until_async("m1 is a new voter", async || {
        id_of("m1").await.is_some_and(|(id, is_learner)| id != former && !is_learner)
    })
    .await;

    wait_for_log(cluster.member(4), "no longer lists this member");
    for position in [3, 4] {
        assert!(!log_text(cluster.member(position)).contains(REJOINS));
    }

    fs::remove_dir_all(&copy).unwrap();
    fs::rename(&old, &copy).unwrap();
    assert_eq!(cluster.member(3).wait_exit(DEADLINE).unwrap().code, 1);
}
