//! Members that wait for a removed or replaced directory.

use std::fs;

use e2e::clusters::started;
use harness::poll;

use super::{diagnose_texts, etcdctl, oxetcd};

const FINDING: &str = "directory-missing";

#[test]
fn member_that_waits_for_its_directory_is_named_and_counts_for_no_quorum() {
    let mut cluster = started(vec![oxetcd(); 3], &["--unsafe-no-fsync", "--election-timeout=2000"]);
    let endpoints = cluster.endpoints();
    let mut empty_directory = |position| {
        let data = &cluster.member(position).options.data_dir;
        fs::rename(data.join("member"), data.join("old")).unwrap();
        fs::create_dir_all(data.join("member")).unwrap();
    };

    empty_directory(2);
    let expected = [(FINDING, "m3: "), ("no-failure-tolerated", "voters up: 2 of 3")];
    // An election between the other two makes a report critical.
    poll::until("doctor only warns", || diagnose_texts(&endpoints[0], "", &expected).0 == 10);
    let verdict = etcdctl(&endpoints[0], "doctor --before-stop=m3").out();
    assert!(verdict.starts_with("Do not stop") && verdict.contains("directory"), "{verdict}");

    // This endpoint has no member list, like that of a sole member.
    diagnose_texts(&endpoints[2], "", &[(FINDING, &endpoints[2])]);

    empty_directory(1);
    let expected = [(FINDING, "m2: "), ("no-leader", "voters up: 1 of 3")];
    assert_eq!(diagnose_texts(&endpoints.join(","), "", &expected).0, 11);
}
