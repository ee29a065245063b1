//! Members that add and replace themselves with `--join`.

mod beside_backup;
mod bootstrap;
mod forks;
mod recover;
mod refusals;
mod removed_directory;
mod replace;
mod restore;
mod secure;
mod slips;
mod versions;

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use client::Client;
use harness::poll::{self, DEADLINE};
use harness::{Cluster, Finished, Member, oxetcd};

fn add_flags(member: &mut Member, flags: &[String]) {
    member.options.arguments.extend_from_slice(flags);
}

/// `--join` with the client URLs of all members.
fn join_flag(cluster: &Cluster, scheme: &str) -> String {
    let urls: Vec<_> = cluster.endpoints().iter().map(|at| format!("{scheme}://{at}")).collect();
    format!("--join={}", urls.join(","))
}

/// Makes the first member a cluster of its own, which the others join.
fn join_the_first(cluster: &mut Cluster, scheme: &str) {
    let join = join_flag(cluster, scheme);
    let first = cluster.member(0);
    first.address.initial_cluster = format!("m1={scheme}://{}", first.address.advertised_peer);
    for position in 1..cluster.members().len() {
        cluster.member(position).address.initial_cluster.clear();
        add_flags(cluster.member(position), std::slice::from_ref(&join));
    }
}

/// Waits until the members are the voters `names`, none of them `former`, and returns their IDs.
async fn voters(client: &Client, names: &[&str], former: Option<u64>) -> BTreeMap<String, u64> {
    poll::until_async("all members are voters", async || {
        let members = client.member_list().await.ok()?.members;
        let is_new_voter = |member: &client::messages::Member| {
            !member.is_learner && !member.client_urls.is_empty() && Some(member.id) != former
        };
        let ids: BTreeMap<_, _> = members.iter().map(|it| (it.name.clone(), it.id)).collect();
        (members.iter().all(is_new_voter) && ids.keys().eq(names)).then_some(ids)
    })
    .await
}

fn log_text(member: &Member) -> String {
    std::fs::read_to_string(&member.options.log).unwrap_or_default()
}

/// Starts a member with an empty log file.
fn spawn(member: &mut Member) {
    std::fs::write(&member.options.log, "").unwrap();
    member.spawn().unwrap();
}

fn wait_for_log(member: &Member, text: &str) {
    let found = poll::within(DEADLINE, text, || log_text(member).contains(text));
    assert!(found.is_ok(), "no {text:?} in {}", log_text(member));
}

fn has_wal(member: &Member) -> bool {
    member.options.data_dir.join("member/wal").exists()
}

/// Starts a member with extra flags. It must exit with `text`, and without a WAL.
fn assert_refused(member: &mut Member, flags: &[String], text: &str) {
    let before = member.options.arguments.clone();
    add_flags(member, flags);
    spawn(member);
    let (code, log) = (member.wait_exit(DEADLINE).unwrap().code, log_text(member));
    assert!(code == 1 && log.contains(text) && !has_wal(member), "{text}: {code}: {log}");
    member.options.arguments = before;
}

fn shell(folder: &Path, line: &str) -> Command {
    let path = format!("{}:{}", oxetcd().unwrap().display(), std::env::var("PATH").unwrap());
    let mut command = Command::new("sh");
    command.args(["-c", &format!("exec {line}")]).current_dir(folder).env("PATH", path);
    command
}

fn run(folder: &Path, line: &str) -> Finished {
    let command = shell(folder, line);
    harness::finish(command)
}

/// Three stopped members with one command line.
fn initial_members() -> Cluster {
    let mut cluster = e2e::clusters::stopped(vec![oxetcd().unwrap().join("etcd"); 3], &[]);
    let join = [join_flag(&cluster, "http")];
    (0..3).for_each(|position| add_flags(cluster.member(position), &join));
    cluster
}

/// Starts one more member, which joins with `flags`.
fn join_another(cluster: &mut Cluster, flags: &[String]) {
    let join = join_flag(cluster, "http");
    let position = cluster.add(oxetcd().unwrap().join("etcd")).unwrap();
    let member = cluster.member(position);
    add_flags(member, &[&[join], flags].concat());
    spawn(member);
    wait_for_log(member, "ready to serve client requests");
}
