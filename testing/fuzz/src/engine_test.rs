//! Tests that the engine detects faults and is deterministic.

use std::sync::Once;

use super::*;

fn no_seeds() -> Vec<Vec<u8>> {
    Vec::new()
}

fn magic(input: &[u8]) -> u64 {
    let known = input.iter().zip(b"\xff\0!").take_while(|(one, other)| one == other).count();
    assert!(known < 3, "found");
    known as u64
}

/// Allocates far more than the allocator reserves for each concurrently running test thread.
fn greedy(input: &[u8]) -> u64 {
    let large = Vec::<u8>::with_capacity(if input.first() == Some(&7) { 2 << 30 } else { 1 });
    std::hint::black_box(large).len() as u64
}

fn ignored_panics(input: &[u8]) -> u64 {
    assert!(input.is_empty(), "a third-party assertion");
    0
}

static MAGIC: Target = Target::new("magic", magic, no_seeds, 0);
static IGNORED: Target =
    Target::new("ignored", ignored_panics, no_seeds, 0).ignoring_panics(&["third-party"]);
static GREEDY: Target = Target::new("greedy", greedy, no_seeds, 0);

/// Serializes the tests, because panics are counted across all threads.
static SERIAL: Mutex<()> = Mutex::new(());
static HOOK: Once = Once::new();

fn run(target: &'static Target, inputs: u32) -> (Vec<Finding>, Vec<Vec<u8>>) {
    let _serial = SERIAL.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
    HOOK.call_once(catch_panics);
    let mut fuzzer = Fuzzer::new(target, 5);
    let (mut findings, mut suspects) = (Vec::new(), Vec::new());
    for _ in 0..inputs {
        let input = fuzzer.next_input();
        match fuzzer.execute(input) {
            Ok(more) => suspects.extend(more),
            Err(finding) => findings.push(finding),
        }
    }
    (findings, suspects)
}

/// Only one in 16 million random inputs matches, so the fuzzer must find the prefix byte by byte
/// from new signatures.
#[test]
fn signature_feedback_finds_a_magic_prefix() {
    let (findings, _) = run(&MAGIC, 60_000);
    let first = findings.first().expect("the prefix is found");
    assert!(matches!(first.fault, Fault::Panic(_)));
    assert!(first.input.starts_with(b"\xff\0!"));
}

#[test]
fn ignored_panics_are_not_findings() {
    assert!(run(&IGNORED, 100).0.is_empty());
}

#[test]
fn large_allocations_are_reported_as_suspects() {
    let (_, suspects) = run(&GREEDY, 20_000);
    assert!(suspects.iter().any(|input| input.first() == Some(&7)));
}

#[test]
fn the_same_seed_gives_the_same_inputs() {
    let inputs = || {
        let mut fuzzer = Fuzzer::new(&GREEDY, 9);
        (0..100).map(|_| fuzzer.next_input()).collect::<Vec<_>>()
    };
    assert_eq!(inputs(), inputs());
}
