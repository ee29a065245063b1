//! Runs every target on a fixed number of inputs. The runs are deterministic, except for the
//! targets that use a live member.
//!
//! `OXETCD_FUZZ_INPUTS` multiplies the number of inputs.

use fuzz::engine::{Finding, Fuzzer, catch_panics};
use fuzz::targets;

#[test]
fn no_target_has_a_finding() {
    catch_panics();
    let factor = std::env::var("OXETCD_FUZZ_INPUTS")
        .map_or(1, |text| text.parse::<u64>().expect("OXETCD_FUZZ_INPUTS is a whole number"));
    let seed = std::env::var("OXETCD_SEED")
        .map_or(1, |text| text.parse().expect("OXETCD_SEED is a whole number"));
    for target in targets::all() {
        let mut fuzzer = Fuzzer::new(target, seed);
        for _ in 0..u64::from(target.tested) * factor {
            let input = fuzzer.next_input();
            if let Err(Finding { input, fault }) = fuzzer.execute(input) {
                panic!("{}: {fault}, by {input:?}", target.name);
            }
        }
        println!(
            "{}: {} inputs, {} signatures",
            target.name,
            fuzzer.executions(),
            fuzzer.signatures()
        );
        assert!(fuzzer.signatures() > 3, "{}: too few distinct signatures", target.name);
    }
}

#[test]
fn target_names_are_unique() {
    let mut names: Vec<&str> = targets::all().map(|target| target.name).collect();
    let count = names.len();
    names.sort_unstable();
    names.dedup();
    assert_eq!(names.len(), count);
}
