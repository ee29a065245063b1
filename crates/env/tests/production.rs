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
fn coverage_marks_are_not_counted() {
    env::cover!("watch: a stream is full");
    assert!(env::marks::take().iter().all(|count| *count == 0));
}
