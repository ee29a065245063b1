//! A cluster of several members on an in-memory network.

use std::sync::Arc;

use harness::poll::{DEADLINE, until_async};
use membership::Change;
use node::{ClusterState, Member, Options};
use peer_api::Incoming;
use proto::error::Error as EtcdError;
use proto::raftpb::{Message, MessageType};

use super::stall::{StallingDisk, Switch};
use super::wire::Wire;
use super::{Folder, options, put, start_on, stop};

/// A cluster, with each member's options for restarts.
pub struct Cluster {
    folder: Folder,
    pub wire: Arc<Wire>,
    pub options: Vec<Options>,
    pub members: Vec<Option<Member>>,
    /// The fault switch of each member's WAL.
    pub switches: Vec<Arc<Switch>>,
    /// The fault switch of each member's database.
    pub databases: Vec<Arc<Switch>>,
}

/// A start that may be waiting for peers.
pub struct PendingStart {
    number: usize,
    thread: std::thread::JoinHandle<Result<Member, node::Error>>,
}

pub fn url(number: usize) -> String {
    format!("http://10.0.0.{number}:2380")
}

impl Cluster {
    pub fn bootstrap(name: &str, size: usize) -> Self {
        Self::bootstrap_with(name, size, |_| {})
    }

    /// Starts a cluster that member 1 leads however busy the machine is: elections and requests do
    /// not time out. For tests that need no further election.
    pub async fn with_fixed_leader(name: &str, size: usize, change: fn(&mut Options)) -> Self {
        let cluster = Self::bootstrap_with(name, size, |options| {
            // 40 s, the most that allows a lease of 60 s.
            options.election_ticks = 800;
            options.skip_first_ticks = false;
            options.settings.request_timeout = DEADLINE;
            change(options);
        });
        let from = cluster.node(size).member_id().get();
        let to = cluster.node(1).member_id().get();
        // Raft ignores this until the initial members are applied, and after term 1.
        let campaign = Message {
            message_type: MessageType::TimeoutNow,
            from,
            to,
            term: 1,
            ..Message::default()
        };
        let knows_all = |node: &node::Node| node.view().cluster.members().count() == size;
        until_async("the initial members", async || cluster.running().all(knows_all)).await;
        until_async("member 1 leads", async || {
            // A sole voter campaigns by itself.
            if size > 1 {
                cluster.node(1).receive(Incoming::Message(Box::new(campaign.clone())));
            }
            cluster.node(1).raft().is_leader
        })
        .await;
        cluster
    }

    pub fn bootstrap_with(name: &str, size: usize, change: impl Fn(&mut Options)) -> Self {
        let initial: Vec<String> =
            (1..=size).map(|number| format!("m{number}={}", url(number))).collect();
        let folder = Folder::new(name);
        let mut cluster = Self {
            folder,
            wire: Arc::default(),
            options: Vec::new(),
            members: Vec::new(),
            switches: Vec::new(),
            databases: Vec::new(),
        };
        for number in 1..=size {
            let mut options = cluster.options_of(number, &initial.join(","));
            change(&mut options);
            cluster.options.push(options);
            cluster.members.push(None);
            cluster.switches.push(Arc::default());
            cluster.databases.push(Arc::default());
        }
        cluster.start_together(1..=size);
        cluster
    }

    pub fn options_of(&self, number: usize, initial: &str) -> Options {
        let data = self.folder.0.join(format!("m{number}"));
        Options {
            name: format!("m{number}"),
            initial_cluster: initial.to_owned(),
            peer_urls: vec![url(number).parse().unwrap()],
            client_urls: vec![format!("http://10.0.0.{number}:2379")],
            election_ticks: 20,
            ..options(&data)
        }
    }

    pub fn start(&mut self, number: usize) -> Result<(), node::Error> {
        self.members[number - 1] = Some(self.starter(number)()?);
        Ok(())
    }

    /// Starts members without data, which wait for each other.
    pub fn start_together(&mut self, numbers: impl Iterator<Item = usize>) {
        for start in Vec::from_iter(numbers.map(|number| self.begin_start(number))) {
            self.finish_start(start).unwrap();
        }
    }

    /// Starts a member on a thread of its own, where it can wait for its peers.
    pub fn begin_start(&self, number: usize) -> PendingStart {
        let start = self.starter(number);
        let runtime = tokio::runtime::Handle::current();
        let thread = std::thread::spawn(move || {
            let _entered = runtime.enter();
            start()
        });
        PendingStart { number, thread }
    }

    pub fn finish_start(&mut self, start: PendingStart) -> Result<(), node::Error> {
        let started = tokio::task::block_in_place(|| start.thread.join().unwrap());
        self.members[start.number - 1] = Some(started?);
        Ok(())
    }

    fn starter(&self, number: usize) -> impl FnOnce() -> Result<Member, node::Error> + use<> {
        let options = self.options[number - 1].clone();
        let log = Arc::clone(&self.switches[number - 1]);
        let database = Arc::clone(&self.databases[number - 1]);
        let wire = Arc::clone(&self.wire);
        move || {
            let disk = Arc::new(StallingDisk { log, database, copy: Arc::default() });
            let started = start_on(disk, &options, &wire.endpoint(&url(number)));
            let member = started.inspect_err(|_| wire.leave(&url(number)))?;
            wire.listen(&url(number), member.node(), options.paths.snap.clone());
            Ok(member)
        }
    }

    pub fn stop(&mut self, number: usize) {
        self.wire.leave(&url(number));
        stop(self.members[number - 1].take().unwrap());
    }

    pub fn node(&self, number: usize) -> &node::Node {
        self.members[number - 1].as_ref().unwrap().node()
    }

    pub fn running(&self) -> impl Iterator<Item = &node::Node> {
        self.members.iter().flatten().map(Member::node)
    }

    /// The number of the leader that all running members agree on.
    pub async fn leader(&self) -> usize {
        let is_agreed = |leader: &node::Node| {
            leader.raft().is_leader
                && self.running().all(|node| node.raft().leader == leader.member_id())
        };
        let leads =
            |member: &Option<Member>| member.as_ref().map(Member::node).is_some_and(is_agreed);
        until_async("an agreed leader", async || self.members.iter().position(leads)).await + 1
    }

    /// Waits until a member other than `old` leads, and returns its number.
    pub async fn successor(&self, old: usize) -> usize {
        let leads = |number: &usize| *number != old && self.node(*number).raft().is_leader;
        until_async("another leader", async || (1..=self.members.len()).find(leads)).await
    }

    /// Puts a key through a member, and retries if an election loses the proposal.
    pub async fn put(&self, number: usize, key: &str, value: &str) {
        until_async("a put", async || put(self.node(number), key, value).await).await;
    }

    /// The number of a running follower.
    pub async fn follower(&self) -> usize {
        let leader = self.leader().await;
        (1..=self.members.len())
            .find(|number| *number != leader && self.members[number - 1].is_some())
            .unwrap()
    }

    /// Adds a learner and starts it.
    pub async fn add_learner(&mut self) -> usize {
        let number = self.add(true).await;
        self.start(number).unwrap();
        number
    }

    /// Adds a member without starting it.
    pub async fn add(&mut self, is_learner: bool) -> usize {
        let number = self.members.len() + 1;
        let peer_urls: Vec<membership::Url> = vec![url(number).parse().unwrap()];
        let added = membership::Member {
            id: membership::ids::added_member_id(&peer_urls, env::WallTime(number as u64)),
            peer_urls: vec![url(number)],
            is_learner,
            ..membership::Member::default()
        };
        let leader = self.leader().await;
        let has_version = async || self.node(leader).view().cluster.version().is_some();
        until_async("the cluster version, which a join needs", has_version).await;
        // The strict reconfiguration check requires connections that are five seconds old.
        let add = async || match self
            .node(leader)
            .cluster()
            .change_members(Change::Add(added.clone()))
            .await
        {
            Err(error) if error == EtcdError::Unhealthy.into() => Err(error),
            all => Ok(all.unwrap()),
        };
        let members = until_async("adding a member", add).await;
        assert!(members.iter().any(|member| member.id == added.id));
        // A joining member trusts the first peer that responds.
        for other in (1..number).filter(|other| !self.wire.is_starved(&url(*other))) {
            let Some(member) = &self.members[other - 1] else { continue };
            let knows = async || member.node().view().cluster.member(added.id).is_some();
            until_async("the others know of it", knows).await;
        }
        let initial: Vec<String> =
            (1..=number).map(|number| format!("m{number}={}", url(number))).collect();
        let options = Options {
            cluster_state: ClusterState::Existing,
            ..self.options_of(number, &initial.join(","))
        };
        self.options.push(options);
        self.members.push(None);
        self.switches.push(Arc::default());
        self.databases.push(Arc::default());
        number
    }

    /// Stops all members and deletes their data.
    pub fn stop_all_and_wipe(&mut self) {
        for number in 1..=self.members.len() {
            self.stop(number);
            std::fs::remove_dir_all(&self.options[number - 1].paths.data).unwrap();
        }
    }

    pub fn stop_all(mut self) {
        for number in 1..=self.members.len() {
            if self.members[number - 1].is_some() {
                self.stop(number);
            }
        }
    }
}
