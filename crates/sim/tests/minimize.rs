//! A failing run is minimized, and the printed scenario fails in the same way.

use sim::{Part, kind_of};

#[test]
fn what_goes_wrong_is_told_by_its_kind() {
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
        ("not within 40s: all members agree; [\n \"a\"]", "not within 40s: all members agree; []"),
    ] {
        assert_eq!(kind_of(one), kind_of(other));
    }
    let (lost, wrong) =
        ("Violation { kind: LostWrite, detail", "Violation { kind: WrongReply, detail");
    assert_ne!(kind_of(lost), kind_of(wrong));
    assert_ne!(
        kind_of("not within 40s: all members agree"),
        kind_of("not within 40s: all clients end")
    );
}

#[test]
fn a_part_is_what_is_printed_of_it() {
    let part = Part {
        strikes: vec![3, 17],
        time: std::time::Duration::from_millis(40_123),
        without: vec!["other-writers", "spares"],
        ..Part::all(9)
    };
    for part in [part, Part { strikes: Vec::new(), ..Part::all(9) }] {
        let printed = part.to_string();
        let words: Vec<&str> = printed.split(' ').collect();
        let (pairs, _) = words.as_chunks::<2>();
        let read =
            pairs[1..].iter().try_fold(Part::all(9), |part, [name, value]| part.with(name, value));
        assert_eq!((pairs[0], read), (["--seed", "9"], Some(part)), "{printed}");
    }
    assert_eq!(Part::all(9).with("--without", "nobody"), None);
}

#[cfg(feature = "planted-bugs")]
mod planted {
    use std::process::Command;

    use sim::{Lines, Minimized, Part, Plan, minimize, run};

    /// A bug that shows only with faults.
    const BUG: &str = "ack-before-sync";
    /// The seeds to search for a failure. The first fails early, so its runs are short.
    const SEEDS: std::ops::Range<u64> = 10..110;
    /// The limit on runs per minimization.
    const RUNS_MAX: u32 = 60;
    /// Some failures depend on nearly all earlier faults, so several are tried.
    const FAILURES_MAX: usize = 3;

    /// The number of faults before and after minimization.
    fn faults(least: &Minimized) -> (usize, usize) {
        (Part::all(least.part.seed).strikes.len(), least.part.strikes.len())
    }

    #[test]
    fn a_failure_is_made_shorter_and_printed_so_that_it_fails_again() {
        env::planted::plant(Some(BUG));
        std::panic::set_hook(Box::new(|_| {}));
        let fails = |seed: &u64| !run(&Plan::of(*seed), Lines::Last(0)).wrong.is_empty();
        let failures = SEEDS.filter(fails).take(FAILURES_MAX);
        let is_half = |least: &Minimized| faults(least).1 < faults(least).0 / 2;
        let least = failures.filter_map(|seed| minimize(Part::all(seed), RUNS_MAX)).find(is_half);
        let _ = std::panic::take_hook();
        let least =
            least.expect("a seed of a hundred finds the bug, and less than half of it does, too");
        let (all, left) = faults(&least);
        sim::remark(&format!("{all} faults made {left} with {} runs: {}", least.runs, least.part));
        let printed = least.part.to_string();
        let again = Command::new(env!("CARGO_BIN_EXE_sim"))
            .args(["--plant", BUG])
            .args(printed.split(' '))
            .output()
            .expect("the program runs");
        let text = String::from_utf8_lossy(&again.stdout);
        assert!(text.contains(&least.outcome.wrong[0]), "{printed}");
        assert!(text.contains(&format!("trace {:016x}", least.outcome.hash)), "{printed}");
    }
}
