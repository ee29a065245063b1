//! Under steady load, an oxetcd cluster is downgraded from 3.7 to 3.6 and to 3.5, each step
//! followed by a rolling restart at that version. Go etcd 3.5.16 then takes over the directories in
//! another rolling restart. The history of the whole run must have no violation.

use e2e::clusters::{
    Scenario, StopMode, enable_downgrade, kinds, wait_for_downgrade_to_finish, wait_for_version,
};
use e2e::{count, runtime};
use harness::{ClusterOptions, Network, oxetcd, reference};
use workload::Plan;

const MEMBERS: usize = 3;

#[test]
#[ignore = "long run"]
fn cluster_downgrades_to_3_5_under_load_and_go_etcd_takes_over() {
    let seed = count("OXETCD_SEED", 1);
    let options = ClusterOptions {
        programs: vec![oxetcd().unwrap().join("etcd"); MEMBERS],
        // Low enough that snapshots are taken at each version.
        arguments: vec!["--snapshot-count=100".to_owned()],
        network: Network::Loopback,
    };
    let go = reference().unwrap().program("etcd");
    let result = runtime().block_on(async {
        let mut scenario = Scenario::start(&options, |endpoints| Plan::new(seed, endpoints));
        wait_for_version(&scenario.cluster, "3.7").await;
        scenario.wait_for_revisions(60).await;
        for to in ["3.6", "3.5"] {
            enable_downgrade(&scenario.cluster, to).await;
            for position in 0..MEMBERS {
                let arguments = &mut scenario.cluster.member(position).options.arguments;
                arguments.retain(|argument| !argument.starts_with("--max-cluster-version"));
                arguments.push(format!("--max-cluster-version={to}"));
                scenario.restart(position, StopMode::Terminate, None).await;
            }
            wait_for_downgrade_to_finish(&scenario.cluster).await;
            scenario.wait_for_revisions(60).await;
        }
        for position in 0..MEMBERS {
            let arguments = &mut scenario.cluster.member(position).options.arguments;
            arguments.retain(|argument| !argument.starts_with("--max-cluster-version"));
            scenario.restart(position, StopMode::Terminate, Some(&go)).await;
        }
        scenario.wait_for_revisions(60).await;
        scenario.wait_for_comparisons(3).await;
        scenario.finish().await
    });
    result.print("3.7 to 3.6 to 3.5, then Go etcd");
    assert!(result.report.is_clean(), "{}", result.report);
    assert!(result.unexcused.is_empty(), "{:?}: {:#?}", kinds(&result.unexcused), result.unexcused);
    assert_eq!(result.kept_lost, 0, "a lease that was kept alive expired");
    assert!(result.compared >= 3, "hashes were compared {} times", result.compared);
}
