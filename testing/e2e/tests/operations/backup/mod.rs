//! The continuous backup after an operator's slip, with a wrong clock, and on imperfect stores.

mod credentials;
mod downloads;
mod listings;
mod machine;
pub mod mock;
mod protection;
mod services;
mod snapshot_save;
mod verdict;

use backup::layout::Head;
use e2e::Member;
use harness::poll::{self, DEADLINE};
use harness::{Finished, Folder, ServerOptions};
use serde_json::Value;
use std::time::Duration;

use super::oxetcd;

/// A store, as the programs reach it.
pub struct Access {
    url: String,
    variables: Vec<(String, String)>,
}

impl Access {
    pub fn configure(&self, options: &mut ServerOptions, flags: &[&str]) {
        let url = format!("--backup-url={}", self.url);
        let common = [&url, "--backup-log-interval=200ms", "--unsafe-no-fsync"];
        options.arguments.extend(common.iter().chain(flags).map(|it| (*it).to_owned()));
        options.variables.extend(self.variables.clone());
    }

    /// A sole member that has uploaded its first full snapshot.
    fn member(&self, flags: &[&str]) -> Member {
        let mut member = Member::new("backup", oxetcd(), &[]);
        self.configure(&mut member.options, flags);
        member.start();
        wait_for_revision(&member.endpoint(), 1);
        member
    }

    fn snapshot(&self, action: &str, flags: &[&str], deadline: Duration) -> Finished {
        let mut command = harness::etcdutl();
        command.args(["snapshot", action, &self.url]).args(flags).envs(self.variables.clone());
        harness::run_within(command, deadline).unwrap()
    }

    fn restore_within(&self, flags: &[&str], deadline: Duration) -> Finished {
        let folder = Folder::new("restored").unwrap();
        let target = format!("--data-dir={}/data", folder.path().display());
        self.snapshot("restore", &[&[&*target], flags].concat(), deadline)
    }

    /// Asserts that a restore reaches the revision. Returns its log.
    #[track_caller]
    fn assert_restores(&self, flags: &[&str], revision: i64) -> String {
        assert_restored(&self.restore_within(flags, DEADLINE), revision)
    }
}

#[track_caller]
fn assert_restored(finished: &Finished, revision: i64) -> String {
    let (out, err) = (finished.out(), finished.err());
    assert!(out.starts_with(&format!("Restored revision {revision} ")), "{revision}: {out}{err}");
    err
}

fn etcdctl(endpoint: &str, line: &str) -> Finished {
    harness::finish(harness::etcdctl_at(endpoint).args(line.split(' ')))
}

/// Writes a value that does not compress. Returns the revision.
fn put(endpoint: &str, bytes: usize) -> i64 {
    let mut value = vec![0; bytes];
    aws_lc_rs::rand::fill(&mut value).unwrap();
    e2e::runtime().block_on(async {
        let client = e2e::connect(vec![endpoint.to_owned()]).await;
        let response = poll::until_async("a put", async || client.put("key", value.clone()).await);
        response.await.header.unwrap().revision
    })
}

#[track_caller]
fn wait_for_status(endpoint: &str, what: &str, fits: impl Fn(&Value) -> bool) -> Value {
    poll::until(what, || {
        let out = etcdctl(endpoint, "backup status -w=json").out();
        let status = serde_json::from_str::<Value>(&out).unwrap_or_default()[0]["backup"].clone();
        if fits(&status) {
            return Ok(status);
        }
        // Each attempt is a process.
        std::thread::sleep(Duration::from_millis(200));
        Err(out)
    })
}

#[track_caller]
fn wait_for_revision(endpoint: &str, revision: i64) -> Value {
    let fits = |it: &Value| it["state"] == "ok" && it["revision"].as_i64() >= Some(revision);
    wait_for_status(endpoint, "the backup works and has the revision", fits)
}

#[track_caller]
fn back_up_put(endpoint: &str) -> i64 {
    let revision = put(endpoint, 1);
    wait_for_revision(endpoint, revision);
    revision
}

#[track_caller]
fn back_up_now(endpoint: &str) {
    let finished = etcdctl(endpoint, "backup now");
    assert_eq!(finished.code, 0, "{}", finished.err());
}

fn parse_head(content: &[u8]) -> Head {
    serde_json::Deserializer::from_slice(content).into_iter().next().unwrap().unwrap()
}
