//! A member that gets the request to remove itself.

use harness::poll::until_async;
use membership::Change;
use peer_api::Incoming;
use proto::error::Error as EtcdError;

use crate::support::cluster::{Cluster, url};
use crate::support::soon;

async fn start(name: &str) -> Cluster {
    let cluster = Cluster::with_fixed_leader(name, 3, |options| {
        options.settings.strict_reconfig_check = false;
    })
    .await;
    for node in cluster.running() {
        soon("a ready member", node.ready()).await;
    }
    cluster
}

/// The leader stops sending to a removed member, so a lagging one never gets the entry.
#[tokio::test(flavor = "multi_thread")]
async fn member_confirms_its_own_removal_without_applying_it() {
    let cluster = start("own-removal").await;
    let leaving = cluster.node(3);
    let id = leaving.member_id();
    cluster.wire.starve(&url(3));

    let exit = async {
        let is_removed = async || cluster.node(1).view().cluster.is_removed(id);
        until_async("the leader applies the removal", is_removed).await;
        // The real transport gets this report when it dials the leader again.
        leaving.receive(Incoming::RemovedBy(cluster.node(1).member_id()));

        // The report confirms no other change.
        let other = leaving.cluster().change_members(Change::Remove(cluster.node(2).member_id()));
        let stop = async {
            soon("the exit", leaving.removed()).await;
            // After a stall, the delay can be over before either call has seen the report.
            tokio::task::yield_now().await;
            leaving.begin_stop();
        };
        assert_eq!(tokio::join!(other, stop).0, Err(EtcdError::Stopped.into()));
    };
    let own_removal = leaving.cluster().change_members(Change::Remove(id));
    let (members, ()) = tokio::join!(biased; own_removal, exit);

    let ids = Vec::from_iter(members.unwrap().iter().map(|member| member.id));
    assert_eq!(ids, Vec::from_iter(cluster.node(1).view().cluster.members().map(|it| it.id)));
    assert!(!leaving.view().cluster.is_removed(id));
    cluster.stop_all();
}

#[tokio::test(flavor = "multi_thread")]
async fn member_that_stops_does_not_confirm_an_uncommitted_removal() {
    let cluster = start("no-removal").await;
    let leaving = cluster.node(3);
    cluster.wire.isolate(&url(3));

    let removal = leaving.cluster().change_members(Change::Remove(leaving.member_id()));
    let (result, ()) = tokio::join!(biased; removal, async { leaving.begin_stop() });

    assert_eq!(result, Err(EtcdError::Stopped.into()));
    cluster.stop_all();
}
