//! A replacement leaves the cluster with as many voters as before.

use harness::poll::{self, DEADLINE};

use super::{add_flags, has_wal, initial_members, join_another, run, spawn, voters};

const NAMES: [&str; 3] = ["m1", "m2", "m3"];

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_voter_returns_beside_a_permanent_learner() {
    let mut cluster = initial_members();
    cluster.start().unwrap();
    let client = e2e::connect(vec![cluster.endpoints()[2].clone()]).await;
    let former = voters(&client, &NAMES, None).await["m1"];
    join_another(&mut cluster, &["--join-as-learner".to_owned()]);

    cluster.member(0).kill().unwrap();
    cluster.member(0).wipe().unwrap();
    spawn(cluster.member(0));
    let members = poll::until_async("m1 is replaced", async || {
        let members = client.member_list().await.ok()?.members;
        members.iter().any(|it| it.name == "m1" && it.id != former).then_some(members)
    })
    .await;
    assert_eq!(members.len(), 4);
    assert!(members.iter().all(|it| it.is_learner == (it.name == "m4")), "{members:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_directory_rejoins_only_in_place_of_its_successor() {
    let mut cluster = initial_members();
    cluster.start().unwrap();
    let client = e2e::connect(vec![cluster.endpoints()[2].clone()]).await;
    let first = voters(&client, &NAMES, None).await["m1"];
    let member = cluster.member(0);
    let data_dir = member.options.data_dir.clone();

    member.terminate().unwrap();
    add_flags(member, &[format!("--data-dir={}-mistyped", data_dir.display())]);
    spawn(member);
    let second = voters(&client, &NAMES, Some(first)).await["m1"];
    member.terminate().unwrap();
    member.options.arguments.pop();
    spawn(member);
    let third = voters(&client, &NAMES, Some(second)).await["m1"];
    let kept = run(&data_dir, &format!("etcdutl recover plan removed-{first:x}"));
    assert_eq!(kept.code, 0, "{}", kept.err());

    member.terminate().unwrap();
    poll::until_async("m1 is removed", async || {
        // A request that times out may have taken effect.
        let _ = client.member_remove(types::MemberId(third)).await;
        client.member_list().await.is_ok_and(|list| list.members.len() == 2)
    })
    .await;
    spawn(member);
    assert_eq!(member.wait_exit(DEADLINE).unwrap().code, 0);
    assert!(has_wal(member));
    voters(&client, &NAMES[1..], None).await;
}
