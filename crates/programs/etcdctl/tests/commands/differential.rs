//! Runs the same command lines with oxetcd's `etcdctl` and Go's 3.5.16 against a Go etcd server.
//! Output and exit codes must be equal after masking the values that the server chooses.
//!
//! `OXETCD_OTHER_ETCDCTL` substitutes another program for oxetcd's, such as Go's 3.7.
//!
//! `testdata/changed-in-3.7.txt` lists the commands whose output changed between 3.5 and 3.7, with
//! the source of the change and oxetcd's output. They must differ from 3.5.

use std::path::{Path, PathBuf};

use harness::{Compared, Outcome, Pins, Port, Sequence, reference};

/// The starts of the password prompts.
const PROMPTS: [&str; 3] = ["Password: ", "Password of ", "Type password of "];

#[test]
#[ignore = "long run"]
fn keys_and_transactions_match_go() {
    compare("keys", 200);
}

#[test]
#[ignore = "needs Go etcd"]
fn watches_locks_and_elections_match_go() {
    compare("waiting", 50);
}

#[test]
#[ignore = "long run"]
fn leases_members_and_maintenance_match_go() {
    compare("cluster", 150);
}

#[test]
#[ignore = "long run"]
fn users_roles_and_authentication_match_go() {
    compare("access", 200);
}

/// Runs a script in `testdata` with both programs, each against its own server, and compares the
/// outcomes. There must be at least `at_least` of them.
fn compare(script: &str, at_least: usize) {
    let testdata = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata");
    let text = std::fs::read_to_string(testdata.join(format!("{script}.txt"))).unwrap();
    let sequence = Sequence::parse(&text).unwrap();
    let reference = reference().unwrap();
    let go = reference.program("etcdctl");
    let other = std::env::var_os("OXETCD_OTHER_ETCDCTL").map(PathBuf::from);
    let tested = other.as_deref().unwrap_or(Path::new(env!("CARGO_BIN_EXE_etcdctl")));
    let (expected, found) = std::thread::scope(|scope| {
        let expected = scope.spawn(|| run(&sequence, &reference.program("etcd"), &go));
        let found = run(&sequence, &reference.program("etcd"), tested);
        (expected.join().expect("the reference run does not panic"), found)
    });
    assert_eq!(expected.len(), found.len());
    assert!(expected.len() >= at_least);
    let compared = |(expected, found): (&Outcome, &Outcome)| Compared {
        case: expected.text.clone(),
        expected: expected.response(),
        found: found.response(),
    };
    let results: Vec<Compared> = expected.iter().zip(&found).map(compared).collect();
    let pins = Pins::new([testdata.join("changed-in-3.7.txt")]);
    let check = if other.is_some() { Pins::check_unlisted } else { Pins::check };
    check(&pins, script, &results).unwrap_or_else(|error| panic!("{error:#}"));
    let changed = pins.cases().unwrap();
    for result in results.iter().filter(|result| changed.contains(&result.case)) {
        assert_ne!(result.expected, result.found, "{} is listed as changed", result.case);
    }
}

fn run(sequence: &Sequence, server: &Path, etcdctl: &Path) -> Vec<Outcome> {
    let (client, peer) = (Port::take().unwrap(), Port::take().unwrap());
    let outcomes = sequence.run(server, etcdctl, &client, &peer).unwrap();
    outcomes.into_iter().map(comparable).collect()
}

/// Normalizes an outcome. Standard error keeps its messages, but not Go's log lines or the help and
/// stack traces that follow, nor the hint that oxetcd adds as the last line. Go's password prompts
/// move from standard output to standard error, where oxetcd prints them.
fn comparable(outcome: Outcome) -> Outcome {
    let code = outcome.code;
    let mut sentences = Vec::new();
    let mut stdout = &outcome.stdout[..];
    while let Some((line, rest)) = stdout.split_once('\n')
        && PROMPTS.iter().any(|prompt| line.starts_with(prompt))
    {
        sentences.push(line);
        stdout = rest;
    }
    let mut lines = Vec::from_iter(outcome.stderr.lines());
    lines.pop_if(|line| line.starts_with("Hint: "));
    for line in lines {
        if line.starts_with('{') || line.starts_with("stty:") {
            continue;
        }
        if line.is_empty() || line.starts_with("Usage:") || line.starts_with("goroutine ") {
            break;
        }
        sentences.push(line);
    }
    let stderr = if code == Some(2) && sentences.iter().any(|line| line.starts_with("panic: ")) {
        // oxetcd prints an error where Go panics, so only the exit code is compared.
        "Error: (a crash)\n".to_owned()
    } else {
        sentences.iter().flat_map(|line| [line, "\n"]).collect()
    };
    // After an error, 3.5 prints the help to standard output and 3.7 to standard error.
    let help = stdout.starts_with("NAME:\n") && stderr.starts_with("Error: ");
    let stdout = if help { String::new() } else { stdout.to_owned() };
    Outcome { stdout, stderr, ..outcome }
}
