//! A failing run is minimized, and the printed scenario fails in the same way.

use sim::{Scenario, kind_of};

#[test]
fn violations_are_classified_by_kind() {
    for (one, other) in [
        (
            "m1 and m3 differ at index 4711: 5e1ffab01234cd00, a0",
            "m2 and m1 differ at index 9: 0, deadbeef9",
        ),
        (
            "Violation { kind: LostWrite, detail: \"Put(k01) at 7\" }",
            "Violation { kind: LostWrite, detail: \"Txn [a] at 900\" }",
        ),
        (
            "m3 has lost the put of k07 at revision 8, which was acknowledged",
            "m1 has lost the put of a/b at revision 1092, which was acknowledged",
        ),
        (
            "not within 40s: all members converge; [\n \"a\"]",
            "not within 40s: all members converge; []",
        ),
    ] {
        assert_eq!(kind_of(one), kind_of(other));
    }
    let (lost, wrong) =
        ("Violation { kind: LostWrite, detail", "Violation { kind: WrongReply, detail");
    assert_ne!(kind_of(lost), kind_of(wrong));
    assert_ne!(
        kind_of("not within 40s: all members converge"),
        kind_of("not within 40s: all clients stop")
    );
}

#[test]
fn scenario_round_trips_through_its_arguments() {
    let scenario = Scenario {
        schedule: vec![3, 17],
        time: std::time::Duration::from_millis(40_123),
        without: vec!["other-writers", "spares"],
        ..Scenario::all(9)
    };
    for scenario in [scenario, Scenario { schedule: Vec::new(), ..Scenario::all(9) }] {
        let printed = scenario.to_string();
        let words: Vec<&str> = printed.split(' ').collect();
        let (pairs, _) = words.as_chunks::<2>();
        let read = pairs[1..]
            .iter()
            .try_fold(Scenario::all(9), |scenario, [name, value]| scenario.with(name, value));
        assert_eq!((pairs[0], read), (["--seed", "9"], Some(scenario)), "{printed}");
    }
    assert_eq!(Scenario::all(9).with("--without", "nobody"), None);
}

#[cfg(feature = "planted-bugs")]
mod planted {
    use std::process::Command;

    use sim::{Lines, Minimized, Plan, Scenario, minimize, run};

    /// A bug that shows only with faults.
    const BUG: &str = "ack-before-sync";
    /// The seeds to search for a failure. The first fails early, so its runs are short.
    const SEEDS: std::ops::Range<u64> = 10..110;
    /// The limit on runs per minimization.
    const RUNS_MAX: u32 = 60;
    /// Some failures depend on nearly all earlier faults, so several are tried.
    const FAILURES_MAX: usize = 3;

    /// The number of faults before and after minimization.
    fn faults(minimized: &Minimized) -> (usize, usize) {
        (Scenario::all(minimized.scenario.seed).schedule.len(), minimized.scenario.schedule.len())
    }

    #[test]
    #[ignore = "long run"]
    fn minimized_failure_reproduces_from_its_printed_arguments() {
        if harness::ran_in_child() {
            return;
        }
        env::planted::plant(Some(BUG));
        std::panic::set_hook(Box::new(|_| {}));
        let fails = |seed: &u64| !run(&Plan::of(*seed), Lines::Last(0)).violations.is_empty();
        let failures = SEEDS.filter(fails).take(FAILURES_MAX);
        let is_half = |minimized: &Minimized| faults(minimized).1 < faults(minimized).0 / 2;
        let minimized =
            failures.filter_map(|seed| minimize(Scenario::all(seed), RUNS_MAX)).find(is_half);
        let _ = std::panic::take_hook();
        let minimized =
            minimized.expect("some failing seed minimizes to less than half of its faults");
        let (all, left) = faults(&minimized);
        sim::remark(&format!(
            "{all} faults reduced to {left} in {} runs: {}",
            minimized.runs, minimized.scenario
        ));
        let printed = minimized.scenario.to_string();
        let again = Command::new(env!("CARGO_BIN_EXE_sim"))
            .args(["--plant", BUG])
            .args(printed.split(' '))
            .output()
            .expect("the program runs");
        let text = String::from_utf8_lossy(&again.stdout);
        assert!(text.contains(&minimized.outcome.violations[0]), "{printed}");
        assert!(text.contains(&format!("trace {:016x}", minimized.outcome.hash)), "{printed}");
    }
}
