//! The processes of the program that `lock` runs.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use harness::poll::until;
use rustix::process::{Pid, Signal, getpgid, kill_process_group, test_kill_process};

use crate::fixture::{Etcd, Member, TIMEOUTS, on_both_servers};
use crate::running::{Running, program};

on_both_servers!(loss_stops_all_descendants_and_no_other_process);
on_both_servers!(job_gets_the_signals_of_the_process_group);
#[cfg(target_os = "linux")]
on_both_servers!(adopted_process_leaves_no_zombie);

/// Writes its process ID to the file `$1`, and works until the test's folder is removed.
const WORKER: &str = r#"
[ "$1" = deaf ] && trap '' TERM
[ "$1" = tidy ] && trap 'sleep 0.3 && touch cleaned; exit' TERM
echo $$ > "$1"
while [ -e worker ]; do sleep 0.1; done
"#;

/// Runs `job` under a lock, in the member's folder. The shell runs `before` and then becomes
/// `etcdctl`, in a new process group.
fn start(member: &Member, before: &str, job: &str) -> Running {
    let folder = member.folder.path();
    std::fs::write(folder.join("worker"), WORKER).unwrap();
    std::fs::write(folder.join("job"), job).unwrap();
    let mut command = Command::new("sh");
    command.args(["-c", &format!("{before}\nexec \"$@\""), "sh"]).arg(program("etcdctl"));
    command.args(&member.flags).args(TIMEOUTS);
    command.args(["lock", "queue", "--ttl=600", "sh", "job"]);
    command.current_dir(folder).process_group(0);
    Running::start(command)
}

/// Waits until a worker runs.
fn worker(folder: &Path, name: &str) -> Pid {
    until(name, || {
        let text = std::fs::read_to_string(folder.join(name)).ok()?;
        Pid::from_raw(text.strip_suffix('\n')?.parse().ok()?)
    })
}

fn exists(process: Pid) -> bool {
    test_kill_process(process).is_ok()
}

fn loss_stops_all_descendants_and_no_other_process(etcd: Etcd) {
    let member = Member::start(etcd);
    let folder = member.folder.path();
    let job = "sh worker deaf & sh worker tidy & (sh worker orphan &); sh worker plain; touch next";
    let mut holder = start(&member, "sh worker unrelated &", job);
    let mut workers = Vec::from(["deaf", "tidy", "plain"].map(|name| worker(folder, name)));
    if cfg!(target_os = "linux") {
        workers.push(worker(folder, "orphan"));
    }
    let unrelated = worker(folder, "unrelated");

    member.ok("del --prefix queue/");
    holder.exits_with(1);
    workers.retain(|process| exists(*process));
    assert_eq!(workers, [], "{}", holder.output());
    assert!(folder.join("cleaned").exists(), "SIGTERM comes first, and spares the cleanup");
    assert!(!folder.join("next").exists(), "the script went on");
    assert!(exists(unrelated));
}

/// The process group also decides whether the job may read the terminal.
fn job_gets_the_signals_of_the_process_group(etcd: Etcd) {
    let member = Member::start(etcd);
    let mut holder = start(&member, "", "trap 'exit 7' TERM; sh worker plain");
    let group = Pid::from_child(&holder.process.0);
    let plain = worker(member.folder.path(), "plain");
    assert_eq!(getpgid(Some(plain)), Ok(group));

    kill_process_group(group, Signal::TERM).unwrap();
    holder.exits_with(7);
    assert!(!exists(plain));
    assert_eq!(member.ok("get --prefix queue/"), "");
}

#[cfg(target_os = "linux")]
fn adopted_process_leaves_no_zombie(etcd: Etcd) {
    let member = Member::start(etcd);
    let mut holder = start(&member, "", "(sh worker orphan &); sh worker plain");
    let orphan = worker(member.folder.path(), "orphan");
    worker(member.folder.path(), "plain");

    rustix::process::kill_process(orphan, Signal::TERM).unwrap();
    holder.runs_until("the orphan is reaped", &|_| !exists(orphan));
    std::fs::remove_file(member.folder.path().join("worker")).unwrap();
    holder.exits_with(0);
}
