//! The crate as a user sees it. The embedded server's tests need the feature `server`.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod dependencies;
#[cfg(feature = "server")]
mod embedded;
#[cfg(feature = "server")]
mod example;
#[cfg(feature = "server")]
#[path = "../../examples/embedded_test.rs"]
mod example_embedded_test;
#[cfg(feature = "server")]
#[path = "../../examples/lock.rs"]
mod example_lock;
#[cfg(feature = "server")]
#[path = "../../examples/service_discovery.rs"]
mod example_service_discovery;

#[test]
fn manual_shows_the_example_that_runs() {
    let manual = include_str!("../../../../docs/embedding.md");
    let shown = manual.split_once("```rust\n").unwrap().1.split_once("```").unwrap().0;
    assert!(shown.lines().count() <= 15);
    assert!(include_str!("example.rs").contains(&format!("\n\n{shown}\n#[test]")));
}
