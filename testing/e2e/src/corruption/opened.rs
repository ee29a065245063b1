//! Starts a server on a data directory and classifies the outcome.

use crate::golden::contents::Contents;
use crate::{Member, Start, runtime, script};
use harness::poll::DEADLINE;
use harness::read_log;
use proto::etcdserverpb::AuthStatusRequest;
use std::time::Duration;

/// The address space limit in KiB, which is ample for such small directories.
const ADDRESSES_MAX: u64 = 4 << 20;

/// The outcome of a start.
#[derive(Clone, PartialEq, Debug)]
pub enum Opened {
    /// The server serves all acknowledged data.
    Intact,
    /// The server serves different data.
    Other(Box<Contents>),
    /// The server exited with this error.
    Refused(String),
    /// The server crashed or hung.
    Failed(String),
}

impl Opened {
    /// The column in the summary table.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Intact => "intact",
            Self::Other(_) => "other",
            Self::Refused(_) => "refused",
            Self::Failed(_) => "failed",
        }
    }
}

/// Opens a directory with the server under test.
pub fn open(member: &mut Member, expected: &Contents) -> Opened {
    limit_addresses(member);
    match member.start_within(DEADLINE) {
        Start::Ready => {}
        Start::Exited(code) => return classify_exit(member, code),
        Start::TimedOut => return Opened::Failed("neither ready nor exited".to_owned()),
    }
    let read = runtime().block_on(async {
        let api = member.api().await;
        let revision = api.revision().await;
        // These calls read all records; all other state is in memory.
        let all_read = api.all_at(0).await.is_ok() && api.hash_kv(0).await.is_ok();
        let revisions = expected.revisions();
        let is_there = revisions.iter().all(|known| *known <= revision);
        match (all_read, is_there) {
            (false, _) => None,
            (true, true) => Some(Contents::read(&api, &revisions).await),
            (true, false) => Some(Contents::read(&api, &[revision]).await),
        }
    });
    match read {
        Some(found) => {
            member.kill();
            compared(found, expected)
        }
        None => {
            let code = member.wait(DEADLINE);
            classify_exit(member, code)
        }
    }
}

/// Opens a directory with Go etcd, which has `timeout` to become ready or to exit.
pub fn open_with_go(member: &mut Member, expected: &Contents, timeout: Duration) -> Opened {
    match member.start_within(timeout) {
        Start::TimedOut => Opened::Failed("neither ready nor exited".to_owned()),
        Start::Ready => {
            let found = runtime().block_on(async {
                let api = member.api().await;
                // Go etcd may report ready and then fail every request.
                let status = api.auth.clone().auth_status(AuthStatusRequest {}).await;
                if status.is_err() || api.all_at(0).await.is_err() {
                    return None;
                }
                let revision = api.revision().await.min(expected.revision);
                Some(Contents::read(&api, &[revision]).await)
            });
            member.forget();
            match found {
                Some(found) => compared(found, expected),
                None => Opened::Failed("fails every request".to_owned()),
            }
        }
        Start::Exited(code) => {
            let log = read_log(&member.options.log);
            let last = log.iter().rev().find(|line| line.level == "fatal" && code == 1);
            match last {
                Some(line) => Opened::Refused(line.message.clone()),
                None => Opened::Failed(format!("exit code {code}")),
            }
        }
    }
}

fn compared(found: Contents, expected: &Contents) -> Opened {
    if found == *expected { Opened::Intact } else { Opened::Other(Box::new(found)) }
}

/// Classifies an exit of oxetcd. A refusal has exit code 1, one fatal line and no stack trace.
pub fn classify_exit(member: &Member, code: i32) -> Opened {
    let log = read_log(&member.options.log);
    let fatal: Vec<_> = log.iter().filter(|line| line.level == "fatal").collect();
    let has_no_panic =
        log.iter().all(|line| line.level != "none" && !line.message.contains("panicked"));
    let reason = fatal.first().and_then(|line| line.fields["error"].as_str());
    match reason {
        Some(reason) if code == 1 && fatal.len() == 1 && has_no_panic => {
            Opened::Refused(reason.to_owned())
        }
        _ => Opened::Failed(format!("exit code {code}: {log:?}")),
    }
}

/// Limits the server's address space, so that it cannot allocate a length read from a corrupt file.
fn limit_addresses(member: &mut Member) {
    let path = member.folder().join("etcd-within-limits");
    let program = member.options.program.display();
    let text = format!("#!/bin/sh\nulimit -v {ADDRESSES_MAX}\nexec {program} \"$@\"\n");
    member.options.program = script(&path, &text);
}
