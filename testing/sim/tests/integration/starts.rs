//! No start on wrong data directories forks the data in silence.

use sim::{number, try_starts};

/// Cases that have each shown a fault.
const KNOWN: &str = "sole/auto/e/together/back,sole/unset/o/together/stay,sole/unset/e/together/back,\
                     grown/auto/ecc/early1/back,grown-join/auto/eee/together/stay,\
                     static/unset/ssc/late3/stay,static/unset/cee/late1/stay,\
                     static/unset/coo/late1/stay,grown/unset/eoo/early1/back";

fn assert_pass(selection: &str) {
    let jobs = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let tried = try_starts(&selection.parse().unwrap(), number("OXETCD_SEED", 0), jobs);
    println!("{tried}");
    assert!(tried.cases > 0 && tried.failures.is_empty(), "{:#?}", tried.failures);
}

#[test]
fn known_slips_pass() {
    assert_pass(KNOWN);
}

#[test]
fn selected_starts_pass() {
    assert_pass(std::env::var("OXETCD_STARTS").as_deref().unwrap_or("sample:40"));
}
