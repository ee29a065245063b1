//! What the comparison with Go etcd does not show: changes that must not be logged, and odd text.

use e2e::clusters::{self, Membership};
use e2e::operator::Shell;
use harness::Port;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmRequest, AlarmType};

use super::{assert_well_formed, lines_of, shell_for, wait_for_line};
use crate::operations::oxetcd;

#[tokio::test]
async fn repeated_refused_and_replayed_requests_are_not_logged_as_changes() {
    const CHANGES: [&str; 3] = ["added a user", "granted a role to a user", "alarm raised"];
    const REPLAYED: &str = "replayed an earlier change to auth or alarms";

    // Without commits, a restart replays the changes from the WAL.
    let mut cluster = clusters::started(vec![oxetcd()], &["--backend-batch-interval=1h"]);
    let first = cluster.member(0);
    let shell = shell_for(first);
    let mut api = e2e::Api::connect(&first.endpoint(), None).await;
    let alarm = AlarmRequest {
        action: AlarmAction::Activate.into(),
        member_id: 7,
        alarm: AlarmType::Nospace.into(),
    };
    for _ in 0..2 {
        shell.run("etcdctl user add alice --no-password");
        shell.ok("etcdctl user grant-role alice root; etcdctl auth disable");
        api.maintenance.alarm(alarm).await.unwrap();
    }
    wait_for_line(first, "alarm raised");
    first.kill().unwrap();
    first.start().unwrap();

    // A new member replays them from the leader.
    let membership = Membership::through(&first.endpoint());
    let added = cluster.add(oxetcd()).unwrap();
    membership.add_learner(&cluster.member(added).peer_url()).await;
    cluster.member(added).spawn().unwrap();

    for (member, count) in cluster.members().iter().zip([1, 0]) {
        assert_eq!(wait_for_line(member, "alarm is still active").fields["from"], "7");
        assert_eq!(CHANGES.map(|message| lines_of(member, message).len()), [count; 3]);
        assert_eq!(lines_of(member, "disabled authentication"), []);
        wait_for_line(member, REPLAYED);

        let learner = wait_for_line(member, "added member");
        assert_eq!(learner.fields["during-start"] == true, count == 0);
    }
}

#[test]
fn odd_names_and_a_held_version_are_logged_as_strict_json() {
    const IMAGE: &str = "https://reg:5000/app@sha256:ab";
    let flags = ["--max-cluster-version=3.6", "--log-level=debug"];
    let mut cluster = clusters::started(vec![oxetcd()], &flags);
    let member = cluster.member(0);
    shell_for(member).ok(&format!(
        r#"role=$'a"\n\e'
        etcdctl role add "$role"
        etcdctl role grant-permission "$role" read {IMAGE} $'\xff'"#
    ));
    harness::poll::until("the held version is logged", || {
        member.log().iter().any(|line| line.message.starts_with("the cluster version is held"))
    });
    member.terminate().unwrap();

    assert_well_formed(&std::fs::read_to_string(&member.options.log).unwrap());
    let granted = wait_for_line(member, "granted/updated a permission to a user").fields;
    assert_eq!(granted["user-name"], r#"a"\n\x1b"#);
    assert_eq!(granted["key"], IMAGE);
    assert_eq!(granted["range-end"], r"\xff");
}

#[test]
fn health_status_is_logged_around_a_reported_defragmentation() {
    let flags = ["--feature-gates=StopGRPCServiceOnDefrag=true"];
    let mut cluster = clusters::started(vec![oxetcd()], &flags);
    let member = cluster.member(0);
    shell_for(member).ok("etcdctl defrag");
    member.terminate().unwrap();

    let lines = lines_of(member, "grpc service status changed");
    let statuses: Vec<_> = lines.iter().map(|line| &line.fields["status"]).collect();
    assert_eq!(statuses, ["SERVING", "NOT_SERVING", "SERVING"]);
}

#[test]
fn warnings_of_etcdctl_are_strict_json() {
    let port = Port::take().unwrap();
    let command = format!(
        r"env $'ETCDCTL_\e=1' ETCDCTL_DIAL_TIMEOUT=100ms ETCDCTL_COMMAND_TIMEOUT=100ms \
            etcdctl --endpoints={},$'unix://missing\x7f' get a",
        port.url()
    );
    let output = Shell::default().run(&command).err();
    let warnings: Vec<_> = output.lines().filter(|line| line.starts_with('{')).collect();
    assert!(output.contains(r#""environment-variable":"#), "{output}");
    assert!(output.contains(r#""endpoint":"#), "{output}");
    assert_well_formed(&warnings.join("\n"));
}
