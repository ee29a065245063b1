//! Printed commands run in a shell that exports `ETCDCTL_ENDPOINTS`.

use e2e::clusters::started;
use harness::{Finished, poll};
use std::process::Command;

use super::{oxetcd, page_with, succeed};

/// The remedy for a learner that was added but not started.
const REMEDY: &str = "etcdctl member remove";

fn shell(endpoints: &str, line: &str) -> Finished {
    let mut command = Command::new("/bin/sh");
    command.arg("-c").arg(format!("{line} {}", e2e::ETCDCTL_TIMEOUTS.join(" ")));
    command.env("PATH", harness::oxetcd().unwrap());
    command.env("ETCDCTL_ENDPOINTS", endpoints);
    harness::finish(command)
}

/// Provokes a finding, and runs the line that `remedy` returns for the member's endpoint.
fn check(remedy: fn(&str) -> String) {
    let cluster = started(vec![oxetcd()], &["--enable-ui", "--unsafe-no-fsync"]);
    let endpoint = &cluster.endpoints()[0];
    let port = harness::Port::take().unwrap();
    let url = port.url();
    succeed(endpoint, &format!("member add absent --learner --peer-urls={url}"));

    let line = remedy(endpoint);
    let finished = shell(endpoint, &line);
    assert_eq!(finished.code, 0, "{line}: {}", finished.err());
    assert!(!succeed(endpoint, "member list").contains(&url));
}

#[test]
fn a_command_from_the_console_runs_beside_the_endpoints_variable() {
    check(|endpoint| {
        let page = page_with(endpoint, "/ui/", &[REMEDY]);
        page.split(['<', '>', '\n']).find(|line| line.contains(REMEDY)).unwrap().to_owned()
    });
}

#[test]
fn a_command_from_doctor_runs_beside_the_endpoints_variable() {
    check(|endpoint| {
        poll::until("doctor prints the remedy", || {
            let report = shell(endpoint, "etcdctl doctor").out();
            let line = report.lines().find(|line| line.contains(REMEDY));
            line.map(|line| line.trim_start_matches([' ', '$']).to_owned()).ok_or(report)
        })
    });
}
