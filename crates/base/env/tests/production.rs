//! The macros for tests do nothing in a build without their features.
#![cfg(not(any(feature = "failpoints", feature = "planted-bugs")))]

#[test]
fn planted_bugs_do_nothing() {
    let value = 1;
    env::planted!("watch-goes-back", value = 2);
    env::planted!("watch-goes-back", { panic!("the bug is planted") });
    assert_eq!(value, 1);
}

#[test]
fn fail_points_discard_their_action() {
    let defragment = || {
        env::fail_point!("defragdbFail", compile_error!("the action is compiled"));
        "finished"
    };
    assert_eq!(defragment(), "finished");
}

#[test]
fn coverage_points_are_not_counted() {
    env::cover!("watch: a stream is full");
    assert!(env::coverage::take().iter().all(|count| *count == 0));
}
