//! The processes of the program that `lock` runs.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use harness::poll::until;
use rustix::process::{Pid, Signal, getpgid, kill_process_group, test_kill_process};

use crate::fixture::{Etcd, Member, TIMEOUTS, on_both_servers, run};
use crate::relay::Relay;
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
    start_with(member, &format!("{} --ttl=600", member.flags[0]), before, job)
}

/// As [`start`], with the endpoint and the TTL in `flags`.
fn start_with(member: &Member, flags: &str, before: &str, job: &str) -> Running {
    let folder = member.folder.path();
    std::fs::write(folder.join("worker"), WORKER).unwrap();
    std::fs::write(folder.join("job"), job).unwrap();
    let mut command = Command::new("sh");
    command.args(["-c", &format!("{before}\nexec \"$@\""), "sh"]).arg(program("etcdctl"));
    command.arg("lock").args(flags.split(' ')).args(TIMEOUTS).args(["queue", "sh", "job"]);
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

#[cfg(target_os = "linux")]
#[test]
fn whole_job_dies_with_etcdctl_or_its_keeper_unless_stop_on_loss_is_off() {
    let job = "echo $PPID > parent; (sh worker orphan &); sh worker deaf; touch next";
    for (stops, kills_keeper) in [(true, false), (true, true), (false, false)] {
        let member = Member::oxetcd();
        let folder = member.folder.path();
        let flags = format!("{} --ttl=600 --stop-on-loss={stops}", member.flags[0]);
        let mut holder = start_with(&member, &flags, "", job);
        let workers = ["orphan", "deaf"].map(|name| worker(folder, name));

        let etcdctl = Pid::from_child(&holder.process.0);
        let victim = if kills_keeper { worker(folder, "parent") } else { etcdctl };
        rustix::process::kill_process(victim, Signal::KILL).unwrap();
        holder.process.0.wait().unwrap();

        if stops {
            until("the job is dead", || !workers.into_iter().any(exists));
            assert!(!folder.join("next").exists(), "the script went on");
        } else {
            std::fs::remove_file(folder.join("worker")).unwrap();
            until("the script goes on", || folder.join("next").exists());
        }
    }
}

#[cfg(target_os = "linux")]
#[test]
fn job_cleans_up_under_the_lock_after_a_hangup() {
    // Under `nohup`, children would inherit an ignored SIGHUP, which a shell cannot trap. Those of a
    // process that has a handler get the default action.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().unwrap();
    let _entered = runtime.enter();
    let _handler = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::hangup()).unwrap();

    for leads_session in [false, true] {
        let member = Member::oxetcd();
        let folder = member.folder.path();
        // The signal can arrive twice, so the cleanup ignores it.
        let job =
            "trap \"trap '' HUP; sleep 0.3; exit 7\" HUP; echo $PPID > keeper; sh worker plain";
        let before = r#"setsid "$@" & echo $! > etcdctl; wait $!; exit"#;
        let mut holder = start(&member, if leads_session { before } else { "" }, job);
        worker(folder, "plain");

        let etcdctl = if leads_session {
            worker(folder, "etcdctl")
        } else {
            Pid::from_child(&holder.process.0)
        };
        for process in [etcdctl, worker(folder, "keeper")] {
            until("SIGHUP is caught", || catches_hangup(process));
        }
        let send = if leads_session { rustix::process::kill_process } else { kill_process_group };
        send(etcdctl, Signal::HUP).unwrap();
        holder.exits_with(7);
        assert_eq!(member.ok("get --prefix queue/"), "");
    }
}

#[cfg(target_os = "linux")]
fn catches_hangup(process: Pid) -> bool {
    let status = std::fs::read_to_string(format!("/proc/{}/status", process.as_raw_pid())).unwrap();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigCgt:")).unwrap();
    u64::from_str_radix(mask.trim(), 16).unwrap() & 1 == 1
}

#[test]
#[ignore = "long run"]
fn job_survives_a_hung_connection_to_its_only_endpoint() {
    let member = Member::oxetcd();
    let relay = Relay::to(member.endpoint());
    let flags = format!("--endpoints={} --ttl=10", relay.endpoint);
    let mut holder = start_with(&member, &flags, "", "echo $$ > started; sleep 12");
    worker(member.folder.path(), "started");

    relay.freeze();
    holder.exits_with(0);
}

#[test]
#[ignore = "long run"]
fn job_survives_responses_that_all_arrive_after_the_renewal_is_repeated() {
    let member = Member::oxetcd();
    let relays = [(); 2].map(|()| Relay::to(member.endpoint()));
    let flags = format!("--endpoints={},{} --ttl=10", relays[0].endpoint, relays[1].endpoint);
    let mut holder = start_with(&member, &flags, "", "echo $$ > started; sleep 9; echo $$ > done");
    worker(member.folder.path(), "started");

    for relay in &relays {
        relay.delay_responses(Duration::from_millis(3500));
    }
    holder.runs_until("the job is done", &|_| member.folder.path().join("done").exists());
}

#[test]
#[ignore = "long run"]
fn job_that_is_cut_off_is_dead_before_the_next_holder_starts() {
    let member = Member::oxetcd();
    let folder = member.folder.path();
    let relay = Relay::to(member.endpoint());
    let flags = format!("--endpoints={} --ttl=30", relay.endpoint);
    let mut holder = start_with(&member, &flags, "", "sh worker tidy & sh worker deaf");
    let deaf = worker(folder, "deaf").as_raw_pid();
    worker(folder, "tidy");

    relay.cut();
    std::fs::write(folder.join("check"), format!("test -e cleaned && ! kill -0 {deaf}")).unwrap();
    let mut next = member.command(&program("etcdctl"), "lock queue sh check");
    next.current_dir(folder);
    assert_eq!(run(next).code, 0, "{}", holder.output());

    holder.prints("could not be renewed in time");
    relay.restore();
    holder.exits_with(1);
}
