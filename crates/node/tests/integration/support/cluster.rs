//! A cluster of several members on an in-memory network.

use std::sync::Arc;

use membership::Change;
use node::{ClusterState, Member, Options};
use proto::error::Error as EtcdError;
use types::MemberId;

use super::stall::{StallingDisk, Switch};
use super::wire::Wire;
use super::{Folder, options, start_on, stop, until, until_ok};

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

pub fn url(number: usize) -> String {
    format!("http://10.0.0.{number}:2380")
}

impl Cluster {
    pub fn bootstrap(name: &str, size: usize) -> Self {
        Self::bootstrap_with(name, size, |_| {})
    }

    pub fn bootstrap_with(name: &str, size: usize, change: fn(&mut Options)) -> Self {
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
        for number in 1..=size {
            cluster.start(number).unwrap();
        }
        cluster
    }

    pub fn options_of(&self, number: usize, initial: &str) -> Options {
        let data = self.folder.0.join(format!("m{number}"));
        Options {
            name: format!("m{number}"),
            initial_cluster: initial.to_owned(),
            peer_urls: vec![url(number).parse().unwrap()],
            client_urls: vec![format!("http://10.0.0.{number}:2379")],
            ..options(&data)
        }
    }

    pub fn start(&mut self, number: usize) -> Result<(), node::Error> {
        let options = &self.options[number - 1];
        let log = Arc::clone(&self.switches[number - 1]);
        let database = Arc::clone(&self.databases[number - 1]);
        let disk = Arc::new(StallingDisk { log, database, copy: Arc::default() });
        let member = start_on(disk, options, &self.wire.endpoint(&url(number)))?;
        self.wire.listen(&url(number), member.node(), options.paths.snap.clone());
        self.members[number - 1] = Some(member);
        Ok(())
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
        let agreed = || {
            let mut leaders = self.running().map(|node| node.raft().leader);
            let first = leaders.next().unwrap();
            first != MemberId(0) && leaders.all(|leader| leader == first)
        };
        until("a leader that all agree on", agreed).await;
        let is_leader = |member: &Option<Member>| {
            member.as_ref().is_some_and(|member| member.node().raft().is_leader)
        };
        until("the leader knows it", || self.members.iter().any(is_leader)).await;
        self.members.iter().position(is_leader).unwrap() + 1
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
        let has_version = || self.node(leader).view().cluster.version().is_some();
        until("a version, without which nobody can join", has_version).await;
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
        let members = until_ok("adding a member", add).await;
        assert!(members.iter().any(|member| member.id == added.id));
        // A joining member trusts the first peer that responds.
        for other in (1..number).filter(|other| !self.wire.is_starved(&url(*other))) {
            let Some(member) = &self.members[other - 1] else { continue };
            let knows = || member.node().view().cluster.member(added.id).is_some();
            until("the others know of it", knows).await;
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
