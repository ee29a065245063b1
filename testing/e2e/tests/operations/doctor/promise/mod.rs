//! A green `doctor` is a promise. Each case changes one member or all of a new cluster. Whenever
//! `doctor` then exits with 0, every member is restarted and made the leader, and no request may fail.
//!
//! `OXETCD_SEED` orders the cases and picks the members. `OXETCD_DOCTOR_CASES` is the number that
//! run, and `OXETCD_DOCTOR_CASE` selects those whose name contains it.

mod bench;
mod changes;
mod exercise;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::{count, in_parallel};
use env::{Rng, SeededRng};
use harness::poll::{self, DEADLINE};

use self::bench::{Bench, SECRET};
use self::changes::{CHANGES, Change, Verdict};
use super::{etcdctl, etcdctl_may_time_out};

/// Whether `doctor` exits with 0. It is repeated only after other findings than the expected one,
/// which a busy machine can cause.
fn is_green(bench: &Bench, expected: Verdict) -> Result<bool> {
    let endpoints = [0, 1, 2].map(|at| bench.client_url(at)).join(",");
    let line = format!("doctor --user=root:root --cacert={}", bench.ca.cert_file.display());
    let etcdctl = if expected == Verdict::LockedOut { etcdctl_may_time_out } else { etcdctl };
    poll::within(DEADLINE, &format!("the verdict is {expected:?}"), || {
        let finished = etcdctl(&endpoints, &line);
        let text = finished.out() + &finished.err();
        assert!(!text.contains(SECRET), "{text}");
        match (finished.code, expected) {
            (0, _) => Ok(true),
            (2, Verdict::LockedOut) => Ok(false),
            (_, Verdict::Finds(name)) if text.contains(&format!(" {name}: ")) => Ok(false),
            _ => {
                std::thread::sleep(Duration::from_millis(500));
                Err(text)
            }
        }
    })
}

fn run((_, verdicts, change): &Change, members: &[usize]) -> Result<()> {
    let (mut bench, expected) = (Bench::start(), verdicts[usize::from(members.len() > 1)]);
    members.iter().for_each(|at| change(&mut bench, *at));
    if is_green(&bench, expected)? {
        exercise::restart_and_lead(&mut bench).context("doctor exited with 0")?;
        ensure!(expected == Verdict::Green, "doctor exited with 0 instead of {expected:?}");
    }
    Ok(())
}

fn run_all(cases: &[(&Change, Vec<usize>)]) {
    assert!(!cases.is_empty());
    let results = in_parallel(cases, 2, |(change, members)| {
        let result = run(change, members).map_err(|error| format!("{error:#}"));
        println!("{} on {members:?}: {}", change.0, result.as_ref().err().map_or("ok", |it| it));
        result.err().map(|_| change.0)
    });
    let failed = Vec::from_iter(results.into_iter().flatten());
    assert!(failed.is_empty(), "{} of {} cases failed: {failed:?}", failed.len(), cases.len());
}

#[test]
#[ignore = "starts a cluster for each case"]
fn whenever_doctor_is_green_each_member_can_restart_and_lead() {
    let mut rng = SeededRng::new(count("OXETCD_SEED", 1));
    let name = std::env::var("OXETCD_DOCTOR_CASE").unwrap_or_default();
    let mut cases = Vec::new();
    for change in CHANGES {
        let scopes = [vec![rng.below(3) as usize], vec![0, 1, 2]];
        cases.extend(scopes.into_iter().take(change.1.len()).map(|members| (change, members)));
    }
    cases.sort_by_cached_key(|_| rng.next_u64());
    cases.retain(|(change, _)| change.0.contains(&name));
    cases.truncate(count("OXETCD_DOCTOR_CASES", 6) as usize);
    run_all(&cases);
}

#[test]
#[ignore = "restarts each member of a cluster with TLS"]
fn ca_rotation_is_green_only_when_it_is_complete() {
    let named = |name| CHANGES.iter().find(|change| change.0 == name).unwrap();
    run_all(&[
        (named("CA is rotated on the others"), vec![2]),
        (named("CA is rotated"), vec![0, 1, 2]),
    ]);
}
