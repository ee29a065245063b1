//! In a cluster of Go etcd and the server under test, v2 writes through either kind of member are
//! read on the other: from the log, from a snapshot in each direction, and after every member has
//! been swapped for the other kind.

use std::path::{Path, PathBuf};

use e2e::gateway_client::{call, metric};
use e2e::{runtime, server_under_test};
use harness::{Cluster, ClusterOptions, Network, reference};
use serde_json::{Value, json};

use super::client::Client;

#[test]
#[ignore = "restarts a mixed cluster several times"]
fn v2_data_crosses_snapshots_and_swaps() {
    let (go, tested) = (reference().unwrap().program("etcd"), server_under_test());
    let flags =
        ["--enable-v2", "--snapshot-count=5", "--strict-reconfig-check=false", e2e::STABLE_LEADER];
    let options = ClusterOptions {
        programs: vec![go.clone()],
        arguments: flags.map(str::to_owned).into(),
        network: Network::Loopback,
    };
    let mut mixed =
        Mixed { cluster: Cluster::started(&options).unwrap(), go: go.clone(), rounds: 0 };
    runtime().block_on(async {
        let user = r#"PUT /v2/auth/users/root {"user":"root","password":"r"}"#;
        mixed.client(0).expect(201, user).await;
        mixed.write_and_read().await;
        mixed.join(0, &tested).await;
        mixed.write_and_read().await;

        let id = mixed.client(1).expect(200, "GET /v2/stats/self").await["id"].take();
        let target = json!({ "targetID": u64::from_str_radix(id.as_str().unwrap(), 16).unwrap() });
        call(&mixed.cluster.endpoints()[0], "/v3/maintenance/transfer-leadership", &target);
        mixed.client(1).poll("GET /v2/stats/self", |stats| stats["state"] == "StateLeader").await;
        mixed.client(1).expect(200, "PUT /v2/auth/enable").await;
        mixed.join(1, &go).await;
        mixed.write_and_read().await;
        mixed.check_statistics(&id).await;

        for (position, program) in [&tested, &go, &tested].into_iter().enumerate() {
            mixed.cluster.member(position).terminate().unwrap();
            mixed.start(position, program);
            mixed.write_and_read().await;
        }
        for position in 0..3 {
            mixed.client(position).expect(401, "GET /v2/auth/users").await;
            mixed.client(position).login("root:r").expect(200, "GET /v2/auth/users").await;
        }

        let id = mixed.client(2).expect(200, "GET /v2/stats/self").await["id"].take();
        mixed.cluster.member(2).terminate().unwrap();
        let (root, remove) = (
            mixed.client(0).login("root:r"),
            format!("DELETE /v2/members/{}", id.as_str().unwrap()),
        );
        root.poll("GET /v2/keys/?quorum=true", |json| json["action"] == "get").await;
        root.expect(204, &remove).await;
        root.expect(410, &remove).await;
    });
}

struct Mixed {
    cluster: Cluster,
    go: PathBuf,
    rounds: usize,
}

impl Mixed {
    fn client(&self, position: usize) -> Client {
        Client::new(&self.cluster.endpoints()[position])
    }

    fn start(&mut self, position: usize, program: &Path) {
        let member = self.cluster.member(position);
        member.options.program = program.to_owned();
        // Go etcd has no such flag, but it drops its first entry at its first snapshot.
        let catch_up =
            (program != self.go).then(|| ("ETCD_SNAPSHOT_CATCHUP_ENTRIES".into(), "1".into()));
        member.options.variables = catch_up.into_iter().collect();
        member.start().unwrap();
    }

    /// Adds a member through the leader, which has to send it a snapshot.
    async fn join(&mut self, leader: usize, program: &Path) {
        let position = self.cluster.add(program.to_owned()).unwrap();
        let urls = json!({ "peerURLs": [self.cluster.member(position).peer_url()] });
        self.client(leader).login("root:r").expect(201, &format!("POST /v2/members {urls}")).await;
        self.start(position, program);
        let endpoint = &self.cluster.endpoints()[position];
        assert!(metric(endpoint, "etcd_network_snapshot_receive_success") >= 1.0);
    }

    /// Writes through every member, then requires the same tree, history and index from all.
    async fn write_and_read(&mut self) {
        let clients: Vec<Client> =
            (0..self.cluster.members().len()).map(|at| self.client(at)).collect();
        for client in &clients {
            self.rounds += 1;
            let round = self.rounds;
            client.poll("GET /v2/keys/?quorum=true", |json| json["action"] == "get").await;
            client.expect(201, &format!("PUT /v2/keys/k/{round} value=%3C{round}&ttl=1000")).await;
            client.expect(200, &format!("PUT /v2/keys/k/{round} ttl=2000&refresh=true")).await;
            client.expect(201, &format!("POST /v2/keys/queue value={round}")).await;
            client.expect(201, &format!("PUT /v2/keys/_hidden/{round} dir=true")).await;
        }
        let mut states = Vec::new();
        for client in &clients {
            let mut state = Vec::new();
            for key in ["k", "queue", "_hidden"] {
                let reply =
                    client.send(&format!("GET /v2/keys/{key}?quorum=true&sorted=true")).await;
                let mut nodes = reply.json()["node"]["nodes"].take();
                assert_eq!(nodes.as_array().map(Vec::len), Some(self.rounds), "{reply:?}");
                for node in nodes.as_array_mut().unwrap() {
                    node.as_object_mut().unwrap().remove("ttl");
                }
                state.extend([nodes, reply.headers["x-etcd-index"].as_str().into()]);
            }
            state.push(
                client.expect(200, "GET /v2/keys/queue?wait=true&recursive=true&waitIndex=1").await,
            );
            states.push(Value::from(state));
        }
        assert!(states.iter().all(|state| *state == states[0]), "{}", Value::from(states));
    }

    /// The server under test is the leader, at position 1, and has been a follower.
    async fn check_statistics(&self, id: &Value) {
        let own = self.client(1).expect(200, "GET /v2/stats/self").await;
        assert_eq!(own["leaderInfo"]["leader"], *id);
        for count in ["recvAppendRequestCnt", "sendAppendRequestCnt"] {
            assert!(own[count].as_u64().unwrap() > 0, "{own}");
        }
        let leader = self.client(1).expect(200, "GET /v2/stats/leader").await;
        let followers = leader["followers"].as_object().unwrap().values();
        let served =
            followers.filter(|follower| follower["counts"]["success"].as_u64().unwrap() > 0);
        assert_eq!(served.count(), 2, "{leader}");
    }
}
