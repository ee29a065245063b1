//! Load on a real cluster without faults. The recorded history must have no violation or error.

use e2e::clusters::{started, wait_for_calls};
use e2e::{count, runtime, server_under_test};
use harness::poll::{self, DEADLINE};
use std::time::Duration;
use workload::{Load, Plan};

#[test]
fn a_cluster_without_faults_has_a_clean_history() {
    let seconds = count("OXETCD_LOAD_SECONDS", 5);
    let flags = ["--experimental-watch-progress-notify-interval=500ms"];
    let cluster = started(vec![server_under_test(); 3], &flags);
    let recording = runtime().block_on(async {
        // The TTL is the shortest that this cluster grants.
        let plan =
            Plan { lease_ttl: 8, call_timeout: DEADLINE, ..Plan::new(1, cluster.endpoints()) };
        let load = Load::start(plan);
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        // Twice the floor below, which does not count every kind of call.
        wait_for_calls(&load, 200 * seconds).await;
        poll::until_async("hashes are compared", async || load.compared() > 0).await;
        load.finish().await.unwrap()
    });
    let report = checker::check(&recording.history);
    println!("{report}; {} compactions with equal hashes", recording.compared);
    assert!(report.is_clean(), "{report}");
    assert!(recording.failures.is_empty(), "{:?}", recording.failures);
    assert!(recording.compared > 0);
    let counts = report.counts;
    assert!(counts.responses > 100 * seconds && counts.events > counts.revisions, "{counts}");
}
