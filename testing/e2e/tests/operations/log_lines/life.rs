//! One scripted life of a cluster, which runs on oxetcd and on Go etcd alike.

use std::path::Path;
use std::time::Duration;

use e2e::clusters::{self, Membership, wait_for_leader};
use e2e::mixed::snapshots;
use e2e::{Api, STABLE_LEADER};
use harness::{Cluster, GoRelease, Member, Port, poll, slow_syncs};
use proto::error::Error;

use super::{shell_for, wait_for_line};

/// Runs the life with the flags of `release`, and returns the logs of all members.
pub async fn run(program: &Path, release: GoRelease) -> String {
    let flags = [STABLE_LEADER, "--bcrypt-cost=4", "--quota-backend-bytes=1000000"];
    let flags = [&flags, snapshots::flags(release)].concat();
    let mut cluster = clusters::started(vec![program.to_owned()], &flags);

    let first = &cluster.members()[0];
    change_auth(first).await;
    exceed_quota_and_recover(first).await;
    write_to_slow_disk(first, cluster.folder()).await;
    add_member_by_snapshot(&mut cluster, program, release).await;
    lose_peer(&mut cluster);
    remove_leader_and_stop(&mut cluster).await;

    let log = |member: &Member| std::fs::read_to_string(&member.options.log).unwrap();
    cluster.members().iter().map(log).collect()
}

async fn change_auth(member: &Member) {
    let shell = shell_for(member);
    shell.ok("etcdctl user add alice:$PASSWORD
        echo $PASSWORD | etcdctl user passwd alice --interactive=false
        etcdctl role add reader
        etcdctl role grant-permission reader read a b
        etcdctl user grant-role alice reader
        etcdctl user revoke-role alice reader
        etcdctl role revoke-permission reader a b
        etcdctl role delete reader
        etcdctl user delete alice
        etcdctl user add root:$PASSWORD
        etcdctl user grant-role root root
        etcdctl auth enable");

    assert_ne!(shell.run("etcdctl --user=root:wrong-$PASSWORD get a").code, 0);
    let token = format!("{}.1", super::PASSWORD);
    Api::connect(&member.endpoint(), Some(token)).await.put(b"a", b"").await.unwrap_err();
    shell.ok("etcdctl --user=root:$PASSWORD auth disable");
}

async fn exceed_quota_and_recover(member: &Member) {
    let api = Api::connect(&member.endpoint(), None).await;
    api.put(b"a", b"").await.unwrap();
    let refusal = api.put(b"a", &vec![0; 1_100_000]).await.unwrap_err();
    assert_eq!(refusal.message(), Error::NoSpace.text());

    shell_for(member).ok("etcdctl snapshot save backup.db
        etcdctl compact --physical 2
        etcdctl defrag
        etcdctl alarm disarm");
}

async fn write_to_slow_disk(member: &Member, folder: &Path) {
    let api = Api::connect(&member.endpoint(), None).await;
    let pid = member.server().unwrap().pid();
    let output = folder.join("strace");
    let delay = Duration::from_millis(1100);

    // The injection returns only after a sync.
    let injection = std::thread::spawn(move || slow_syncs::inject(pid, delay, &output).unwrap());
    poll::until_async("syncs are slow", async || {
        api.put(b"a", b"").await.unwrap();
        injection.is_finished()
    })
    .await;
    let _strace = injection.join().unwrap();
    api.put(b"a", b"").await.unwrap();
}

async fn add_member_by_snapshot(cluster: &mut Cluster, program: &Path, release: GoRelease) {
    let endpoint = cluster.member(0).endpoint();
    let membership = Membership::through(&endpoint);
    let added = cluster.add(program.to_owned()).unwrap();
    let added = cluster.member(added);
    membership.add_learner(&added.peer_url()).await;

    let api = Api::connect(&endpoint, None).await;
    for _ in 0..2 * snapshots::lag(release) {
        api.put(b"a", b"").await.unwrap();
    }
    added.spawn().unwrap();
    wait_for_line(added, "ready to serve client requests");

    let id = Membership::through(&added.endpoint()).id().await;
    membership.promote(id).await;
    membership.update(id, &[added.peer_url()]).await;
}

fn lose_peer(cluster: &mut Cluster) {
    let first = &cluster.members()[0];
    let earlier_lines = first.log().len();
    cluster.member(1).kill().unwrap();

    let first = &cluster.members()[0];
    poll::until("the peer is inactive", || {
        first.log()[earlier_lines..].iter().any(|it| it.message.starts_with("peer became inactive"))
    });
    let port = Port::take().unwrap();
    let added = shell_for(first).run(&format!("etcdctl member add m3 --peer-urls={}", port.url()));
    assert!(added.err().contains(Error::Unhealthy.text()), "{}", added.err());

    cluster.start().unwrap();
}

async fn remove_leader_and_stop(cluster: &mut Cluster) {
    let old = wait_for_leader(cluster).await;
    let new = 1 - old;
    let old_leader = Membership::through(&cluster.member(old).endpoint());
    let new_leader = Membership::through(&cluster.member(new).endpoint());

    old_leader.move_leader(new_leader.id().await).await.unwrap();
    new_leader.remove(old_leader.id().await).await;
    cluster.member(old).wait_exit(poll::DEADLINE).unwrap();
    cluster.member(new).terminate().unwrap();
}
