//! A command that waits for its member says so once, and one that is only idle says nothing.

use harness::{Folder, Port, Server, ServerOptions};

use crate::fixture::{Member, command};
use crate::relay::Relay;
use crate::running::{Running, program};

const NOTICE: &str = "still waiting";

fn start(endpoint: &str, line: &str) -> Running {
    Running::start(command(&program("etcdctl"), &format!("--endpoints={endpoint} {line}")))
}

#[test]
#[ignore = "long run"]
fn waiting_commands_give_the_reason_once_and_idle_ones_stay_silent() {
    let member = Member::oxetcd();
    member.ok("put k v");
    let relay = Relay::to(member.endpoint());
    let patient = "--command-timeout=60s";
    let mut holder = start(&member.endpoint(), &format!("lock q --ttl=600 {patient}"));
    holder.prints("q/");
    let queued = start(&member.endpoint(), &format!("lock q --ttl=600 {patient}"));
    let idle = start(&member.endpoint(), &format!("watch other {patient}"));
    let mut cut_off = start(&relay.endpoint, &format!("watch k --rev=1 {patient}"));
    cut_off.prints("PUT");

    let folder = Folder::new("ctl-waiting").unwrap();
    let [client, peer, absent] = [(); 3].map(|()| Port::take().unwrap());
    let options = ServerOptions {
        program: program("etcd"),
        name: "a".to_owned(),
        data_dir: folder.path().join("data"),
        log: folder.path().join("log"),
        arguments: vec![format!("--initial-cluster=a={},b={}", peer.url(), absent.url())],
        variables: Vec::new(),
    };
    let lonely = Server::spawn(&options, &client, &peer).unwrap();
    harness::poll::until("it waits", || lonely.log().contains("waiting to join"));

    let mut commands = ["user list", "role add app"].map(|line| start(&lonely.endpoint(), line));
    for command in &mut commands {
        command.prints("the member is waiting to join");
    }
    relay.cut();
    cut_off.prints(NOTICE);

    for command in commands {
        assert_eq!(command.output().matches(NOTICE).count(), 1, "{}", command.output());
    }
    assert_eq!(queued.output() + &idle.output(), "");
}
