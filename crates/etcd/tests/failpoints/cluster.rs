//! The fail points that only several members reach.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use harness::{Cluster, ClusterOptions, Network, Port};

use crate::OF_CLUSTERS;
use crate::control::Control;
use crate::traffic::{Kind, Traffic};

/// How long a point may take to be reached.
const REACHED_MAX: Duration = Duration::from_secs(90);

/// What does not change the members.
const TRAFFIC: [Kind; 3] = [Kind::Keys, Kind::Leases, Kind::Compact];

/// Entries that make a snapshot, and that are kept behind one.
const FLAGS: [&str; 2] = ["--snapshot-count=40", "--snapshot-catchup-entries=5"];

/// Three members with their fail points.
struct Three {
    cluster: Cluster,
    controls: Vec<Control>,
}

impl Three {
    fn start() -> Self {
        let mut three = Self::made();
        three.cluster.start().unwrap();
        three
    }

    /// None of them runs yet.
    fn made() -> Self {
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

    /// What its fail points are armed with at the next start.
    fn variable(&mut self, position: usize) -> &mut (String, String) {
        &mut self.cluster.member(position).options.variables[1]
    }

    fn traffic(&self, position: usize) -> Traffic {
        Traffic::start(&self.cluster.endpoints()[position], &TRAFFIC)
    }

    /// Lets a member miss so much that its leader sends it a snapshot, and starts it again with fail
    /// points armed.
    fn restart_behind(&mut self, position: usize, failpoints: &str) {
        let member = self.cluster.member(position);
        if member.is_running() {
            member.kill().unwrap();
        }
        let other = Traffic::quiet(&self.cluster.endpoints()[(position + 1) % 3]);
        for _ in 0..150 {
            // One that comes between two leaders is refused.
            let _ = other.put("behind");
        }
        let member = self.cluster.member(position);
        failpoints.clone_into(&mut member.options.variables[1].1);
        member.spawn().unwrap();
    }
}

#[test]
fn the_points_of_a_cluster_are_reached_and_it_goes_on() {
    let mut three = Three::start();
    let armed = OF_CLUSTERS.map(|name| format!("{name}=sleep(1)")).join(";");
    for control in &three.controls[..2] {
        assert_eq!(control.put("/failpoints", &armed).0, 204);
    }
    three.restart_behind(2, &armed);
    three.cluster.start().unwrap();
    let _traffic: Vec<Traffic> = (0..3).map(|position| three.traffic(position)).collect();
    let started = Instant::now();
    loop {
        let reached = |name: &str| three.controls.iter().any(|control| control.count(name) > 0);
        let missing: Vec<&str> = OF_CLUSTERS.into_iter().filter(|name| !reached(name)).collect();
        if missing.is_empty() {
            break;
        }
        assert!(started.elapsed() < REACHED_MAX, "not reached: {missing:?}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn a_panic_at_any_point_of_a_cluster_ends_its_member_and_it_comes_back() {
    for name in OF_CLUSTERS {
        // For a while after a snapshot a leader keeps what the next one would be needed for.
        let mut three = Three::start();
        let (position, code) = match name {
            "beforeLookupWhenForwardLeaseTimeToLive" | "beforeServeHTTPLeaseRenew" => {
                three.end_of_a_leader(name)
            }
            _ => {
                three.restart_behind(2, &format!("{name}=panic({name:?})"));
                let exit = three.cluster.member(2).wait_end(REACHED_MAX);
                (2, exit.unwrap_or_else(|error| panic!("{name}: {error:#}")).code)
            }
        };
        assert_eq!(code, 2, "{name}");
        let member = three.cluster.member(position);
        member.options.variables[1].1.clear();
        let said = format!("panic: failpoint panic: {name}\n");
        let log = std::fs::read(&member.options.log).unwrap();
        assert!(String::from_utf8_lossy(&log).contains(&said), "{name}");
        three.cluster.start().unwrap_or_else(|error| panic!("{name}: {error:#}"));
    }
}

impl Three {
    /// What other members ask of the leader ends it; gives its position and exit code. The leader that
    /// follows is spared.
    fn end_of_a_leader(&mut self, name: &str) -> (usize, i32) {
        let _traffic: Vec<Traffic> = (0..3).map(|position| self.traffic(position)).collect();
        for control in &self.controls {
            assert_eq!(control.put(&format!("/{name}"), &format!("panic({name:?})")).0, 204);
        }
        let started = Instant::now();
        let position = loop {
            if let Some(gone) = self.controls.iter().position(|control| !control.is_there()) {
                break gone;
            }
            assert!(started.elapsed() < REACHED_MAX, "{name}: the leader lives");
            std::thread::sleep(Duration::from_millis(20));
        };
        for control in self.controls.iter().filter(|control| control.is_there()) {
            assert_eq!(control.delete(&format!("/{name}")).0, 204);
        }
        (position, self.cluster.member(position).wait_end(REACHED_MAX).unwrap().code)
    }
}

#[test]
fn a_member_that_drops_what_it_hears_is_heard_of_no_more_until_it_listens() {
    let mut three = Three::start();
    let _traffic = three.traffic(0);
    assert_eq!(three.controls[2].put("/raftDropHeartbeat", "return()").0, 204);
    let before = three.controls[2].count("raftDropHeartbeat");
    let started = Instant::now();
    while three.controls[2].count("raftDropHeartbeat") < before + 20 {
        assert!(started.elapsed() < REACHED_MAX, "nothing was dropped");
        std::thread::sleep(Duration::from_millis(20));
    }
    assert_eq!(three.controls[2].delete("/raftDropHeartbeat").0, 204);
    three.cluster.member(2).wait_ready_within(REACHED_MAX).unwrap();
}

/// The first leader and its only follower, which does not stand for election itself. Each stores the
/// founding, its vote, and then what the leader begins its term with.
const FOUNDERS: [usize; 2] = [0, 1];

impl Three {
    /// Starts two founders with fail points armed.
    fn found(failpoints: [&str; 2]) -> Self {
        let mut three = Self::made();
        let patience = "--election-timeout=50000".to_owned();
        three.cluster.member(FOUNDERS[1]).options.arguments.push(patience);
        for (position, armed) in FOUNDERS.into_iter().zip(failpoints) {
            armed.clone_into(&mut three.variable(position).1);
            three.cluster.member(position).spawn().unwrap();
        }
        three
    }

    /// Starts both again, and waits until they serve without the third.
    fn go_on(mut self) {
        self.cluster.member(FOUNDERS[1]).options.arguments.pop();
        for position in FOUNDERS {
            self.variable(position).1.clear();
            self.cluster.member(position).spawn().unwrap();
        }
        self.cluster.member(FOUNDERS[0]).wait_ready_within(REACHED_MAX).unwrap();
        Traffic::quiet(&self.cluster.endpoints()[FOUNDERS[0]]).put("k").unwrap();
    }
}

#[test]
fn two_founders_go_on_of_whom_only_the_first_leader_has_stored_its_beginning() {
    let mut three = Three::found(["", "raftBeforeSave=2*off->panic"]);
    let [leader, follower] = FOUNDERS;
    three.cluster.member(follower).wait_end(REACHED_MAX).unwrap();
    three.cluster.member(leader).kill().unwrap();
    three.go_on();
}

#[test]
fn two_founders_go_on_of_whom_only_the_follower_has_stored_their_first_leaders_beginning() {
    let armed = ["raftBeforeSave=2*off->sleep(60000)", "raftBeforeSave=sleep(1)"];
    let mut three = Three::found(armed);
    let [leader, follower] = FOUNDERS;
    let (control, started) = (&three.controls[follower], Instant::now());
    while !control.is_there() || control.count("raftBeforeSave") < 3 {
        assert!(started.elapsed() < REACHED_MAX, "the leader does not begin");
        std::thread::sleep(Duration::from_millis(20));
    }
    three.cluster.member(leader).kill().unwrap();
    // It stores what it has before it stops.
    three.cluster.member(follower).terminate().unwrap();
    three.go_on();
}

#[test]
fn two_founders_go_on_whose_first_leader_gives_up_as_their_logs_stall() {
    let mut three = Three::made();
    for position in FOUNDERS {
        // Longer than an election timeout.
        "raftBeforeSave=2*off->1*sleep(4000)".clone_into(&mut three.variable(position).1);
        three.cluster.member(position).spawn().unwrap();
    }
    three.cluster.member(FOUNDERS[0]).wait_ready_within(REACHED_MAX).unwrap();
    Traffic::quiet(&three.cluster.endpoints()[FOUNDERS[0]]).put("k").unwrap();
}
