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
    let manual = include_str!("../../../../../docs/embedding.md");
    let shown = manual.split_once("```rust\n").unwrap().1.split_once("```").unwrap().0;
    assert!(shown.lines().count() <= 15);
    assert!(include_str!("example.rs").contains(&format!("\n\n{shown}\n#[test]")));
}

/// The crate's first example runs as a doc test, so the manual's copy of it works too.
#[test]
fn manual_shows_the_example_of_the_front_page() {
    let example = |text: &str, fence| {
        let block = text.split_once(fence).unwrap().1.split_once("```").unwrap().0;
        let lines = block.lines().map(|line| line.trim_start_matches("//!").trim());
        let shown = lines.filter(|line| !line.is_empty() && !line.starts_with("# "));
        shown.map(str::to_owned).collect::<Vec<_>>()
    };
    let manual = include_str!("../../../../../docs/client.md");
    let manual = example(manual, "```rust");
    assert_eq!(manual, example(include_str!("../../src/lib.rs"), "```"));
}
