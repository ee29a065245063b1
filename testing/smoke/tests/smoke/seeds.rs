//! A few runs of the simulator. The tests of `sim` have many more.

#[test]
fn simulated_clusters_survive_their_faults() {
    let summary = sim::Summary::of(9..11, 2);
    assert!(summary.failed.is_empty(), "{summary}");
    assert!(summary.count("operations checked") >= 2000, "{summary}");
    assert!(summary.count("reads: streamed") > 0, "{summary}");
    assert!(summary.count("reads: transactions") > 0, "{summary}");
    assert!(summary.count("transactions: every shape") > 0, "{summary}");
}
