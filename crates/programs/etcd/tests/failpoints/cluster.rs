//! Tests of the fail points that only a multi-member cluster reaches.

use std::path::PathBuf;
use std::time::Duration;

use harness::poll::{DEADLINE, until, within};
use harness::{Cluster, ClusterOptions, Network, Port, http_get_at};

use crate::CLUSTER_POINTS;
use crate::control::Control;
use crate::traffic::{Kind, Traffic};

/// The kinds of traffic that do not change the membership.
const TRAFFIC: [Kind; 3] = [Kind::Keys, Kind::Leases, Kind::Compact];

/// Frequent snapshots, with few entries kept after each.
const FLAGS: [&str; 2] = ["--snapshot-count=40", "--snapshot-catchup-entries=5"];

/// Three members with their fail points.
struct ThreeMembers {
    cluster: Cluster,
    controls: Vec<Control>,
}

impl ThreeMembers {
    fn start() -> Self {
        let mut three = Self::new();
        three.cluster.start().unwrap();
        three
    }

    /// Creates the cluster without starting any member.
    fn new() -> Self {
        let program = PathBuf::from(env!("CARGO_BIN_EXE_etcd"));
        let options = ClusterOptions {
            programs: vec![program; 3],
            arguments: FLAGS.map(str::to_owned).to_vec(),
            network: Network::Loopback,
        };
        let mut cluster = Cluster::new(&options).unwrap();
        let mut controls = Vec::new();
        for position in 0..3 {
            let port = Port::take().unwrap();
            let address = format!("127.0.0.1:{}", port.number());
            let variables = &mut cluster.member(position).options.variables;
            variables.push(("GOFAIL_HTTP".to_owned(), address));
            variables.push(("GOFAIL_FAILPOINTS".to_owned(), String::new()));
            controls.push(Control::new(port));
        }
        Self { cluster, controls }
    }

    /// The member's `GOFAIL_FAILPOINTS` variable, which applies at its next start.
    fn variable(&mut self, position: usize) -> &mut (String, String) {
        &mut self.cluster.member(position).options.variables[1]
    }

    fn traffic(&self, position: usize) -> Traffic {
        Traffic::start(&self.cluster.endpoints()[position], &TRAFFIC)
    }

    /// Lets a member lag until its leader must send a snapshot, then restarts it with fail points
    /// enabled.
    fn restart_lagging(&mut self, position: usize, failpoints: &str) {
        let member = self.cluster.member(position);
        if member.is_running() {
            member.kill().unwrap();
        }
        let other = Traffic::quiet(&self.cluster.endpoints()[(position + 1) % 3]);
        for _ in 0..150 {
            // A put fails during a leader change.
            let _ = other.put("behind");
        }
        let member = self.cluster.member(position);
        failpoints.clone_into(&mut member.options.variables[1].1);
        member.spawn().unwrap();
    }
}

#[test]
fn every_cluster_fail_point_is_reached() {
    let mut three = ThreeMembers::start();
    let armed = CLUSTER_POINTS.map(|name| format!("{name}=sleep(1)")).join(";");
    for control in &three.controls[..2] {
        assert_eq!(control.put("/failpoints", &armed).0, 204);
    }
    three.restart_lagging(2, &armed);
    three.cluster.start().unwrap();
    let _traffic: Vec<Traffic> = (0..3).map(|position| three.traffic(position)).collect();
    until("every fail point is reached", || {
        let reached = |name: &str| three.controls.iter().any(|control| control.count(name) > 0);
        let missing: Vec<&str> = CLUSTER_POINTS.into_iter().filter(|name| !reached(name)).collect();
        if missing.is_empty() { Ok(()) } else { Err(missing) }
    });
}

#[test]
#[ignore = "long run"]
fn member_restarts_after_a_panic_at_any_cluster_fail_point() {
    for name in CLUSTER_POINTS {
        // Use a new cluster each time: after sending a snapshot, a leader keeps its entries for a
        // while, so no second snapshot would be needed.
        let mut three = ThreeMembers::start();
        let (position, code) = match name {
            "beforeLookupWhenForwardLeaseTimeToLive" | "beforeServeHTTPLeaseRenew" => {
                three.crash_leader(name)
            }
            _ => {
                three.restart_lagging(2, &format!("{name}=panic({name:?})"));
                let exit = three.cluster.member(2).wait_exit(DEADLINE);
                (2, exit.unwrap_or_else(|error| panic!("{name}: {error:#}")).code)
            }
        };
        assert_eq!(code, 2, "{name}");
        let member = three.cluster.member(position);
        member.options.variables[1].1.clear();
        let expected = format!("panic: failpoint panic: {name}\n");
        let log = std::fs::read(&member.options.log).unwrap();
        assert!(String::from_utf8_lossy(&log).contains(&expected), "{name}");
        three.cluster.start().unwrap_or_else(|error| panic!("{name}: {error:#}"));
    }
}

impl ThreeMembers {
    /// Crashes a leader with a request that another member forwards. Returns its position and exit
    /// code. Only one member has the fail point, or the next leader could crash too.
    fn crash_leader(&mut self, name: &str) -> (usize, i32) {
        const POSITION: usize = 0;
        let traffic: Vec<Traffic> = (0..3).map(|position| self.traffic(position)).collect();
        let id = until("the member's status", || traffic[POSITION].member_id());

        self.controls[POSITION].arm_panic(name);
        until(&format!("the leader exits at {name}"), || {
            for other in &traffic[POSITION + 1..] {
                // Only the leader accepts this.
                let _ = other.move_leader(id);
            }
            !self.controls[POSITION].is_listening()
        });

        (POSITION, self.cluster.member(POSITION).wait_exit(DEADLINE).unwrap().code)
    }
}

#[test]
fn member_recovers_after_dropping_heartbeats() {
    let mut three = ThreeMembers::start();
    let _traffic = three.traffic(0);
    assert_eq!(three.controls[2].put("/raftDropHeartbeat", "return()").0, 204);
    let before = three.controls[2].count("raftDropHeartbeat");
    until("20 dropped heartbeats", || three.controls[2].count("raftDropHeartbeat") >= before + 20);
    assert_eq!(three.controls[2].delete("/raftDropHeartbeat").0, 204);
    three.cluster.member(2).wait_ready().unwrap();
}

#[test]
#[ignore = "waits for a stalled sync"]
fn hung_follower_fails_readyz_until_its_disk_responds() {
    const HANG: Duration = Duration::from_secs(8);
    let mut three = ThreeMembers::new();
    // The third member starts after the election, so it follows.
    three.cluster.skip_wait_for_peers();
    (0..2).for_each(|position| three.cluster.member(position).spawn().unwrap());
    three.cluster.member(0).wait_ready().unwrap();
    three.cluster.start().unwrap();
    let traffic = Traffic::quiet(&three.cluster.endpoints()[2]);
    let address = three.cluster.member(2).address.client;
    let readyz = |status: u16, text: &str| {
        let reply = http_get_at(address, "/readyz").unwrap();
        if reply.status == status && reply.body.contains(text) { Ok(()) } else { Err(reply) }
    };
    // An election or a stalled process can hide a hang, which is then repeated.
    until("a hang is reported", || {
        until("a put", || traffic.put("before"));
        let terms = format!("1*sleep({})", HANG.as_millis());
        assert_eq!(three.controls[2].put("/walBeforeSync", &terms).0, 204);
        traffic.put("ahead")?;
        within(HANG, "/readyz fails", || readyz(503, "the WAL's disk does not respond"))
            .map_err(|error| error.to_string())
    });
    until("/readyz passes", || readyz(200, "ok"));
    until("a put", || traffic.put("after"));
}

/// The first leader and its only follower, which never campaigns. Each persists the bootstrap
/// entries, its vote, and then the leader's first entry of the term.
const INITIAL_MEMBERS: [usize; 2] = [0, 1];

impl ThreeMembers {
    /// Starts two initial members with fail points enabled.
    fn bootstrap(failpoints: [&str; 2]) -> Self {
        let mut three = Self::new();
        three.cluster.skip_wait_for_peers();
        let long_timeout = "--election-timeout=50000".to_owned();
        three.cluster.member(INITIAL_MEMBERS[1]).options.arguments.push(long_timeout);
        for (position, armed) in INITIAL_MEMBERS.into_iter().zip(failpoints) {
            armed.clone_into(&mut three.variable(position).1);
            three.cluster.member(position).spawn().unwrap();
        }
        three
    }

    /// Restarts both members and waits until they serve without the third.
    fn restart_and_write(mut self) {
        self.cluster.member(INITIAL_MEMBERS[1]).options.arguments.pop();
        for position in INITIAL_MEMBERS {
            self.variable(position).1.clear();
            self.cluster.member(position).spawn().unwrap();
        }
        self.cluster.member(INITIAL_MEMBERS[0]).wait_ready().unwrap();
        let traffic = Traffic::quiet(&self.cluster.endpoints()[INITIAL_MEMBERS[0]]);
        until("a put", || traffic.put("k"));
    }
}

#[test]
fn bootstrap_recovers_if_only_the_leader_persisted_its_first_entry() {
    let mut three = ThreeMembers::bootstrap(["", "raftBeforeSave=2*off->panic"]);
    let [leader, follower] = INITIAL_MEMBERS;
    three.cluster.member(follower).wait_exit(DEADLINE).unwrap();
    three.cluster.member(leader).kill().unwrap();
    three.restart_and_write();
}

#[test]
fn bootstrap_recovers_if_only_the_follower_persisted_the_first_entry() {
    let armed = ["raftBeforeSave=2*off->sleep(60000)", "raftBeforeSave=sleep(1)"];
    let mut three = ThreeMembers::bootstrap(armed);
    let [leader, follower] = INITIAL_MEMBERS;
    let control = &three.controls[follower];
    until("the leader starts its term", || {
        control.is_listening() && control.count("raftBeforeSave") >= 3
    });
    three.cluster.member(leader).kill().unwrap();
    // A graceful stop persists the pending entries.
    three.cluster.member(follower).terminate().unwrap();
    three.restart_and_write();
}

#[test]
fn bootstrap_recovers_from_a_wal_stall_in_the_first_term() {
    let mut three = ThreeMembers::new();
    three.cluster.skip_wait_for_peers();
    for position in INITIAL_MEMBERS {
        // Longer than an election timeout.
        "raftBeforeSave=2*off->1*sleep(4000)".clone_into(&mut three.variable(position).1);
        three.cluster.member(position).spawn().unwrap();
    }
    three.cluster.member(INITIAL_MEMBERS[0]).wait_ready().unwrap();
    let traffic = Traffic::quiet(&three.cluster.endpoints()[INITIAL_MEMBERS[0]]);
    until("a put", || traffic.put("k"));
}
