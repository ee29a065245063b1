//! Clusters of server processes on this machine. Each member has its own executable, which can
//! change between starts.
//!
//! This module sends no client requests; the test itself changes the membership.
//!
//! Invariants: members are named m1, m2, ... and keep their name, addresses and directory across
//! restarts; a member logs to one file across all its starts.

mod member;

pub use member::Member;

use crate::folder::Folder;
use crate::network::Namespaces;
use crate::port::Port;
use crate::server::{Address, ServerOptions};
use anyhow::{Context, Result};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The network that members run in.
#[derive(Clone, Debug)]
pub enum Network {
    /// On ports of 127.0.0.1.
    Loopback,
    /// One network namespace per member. The thread that uses the cluster must have called
    /// [`Namespaces::enter`].
    Namespaces(Arc<Namespaces>),
}

/// The initial configuration of a cluster.
#[derive(Clone, Debug)]
pub struct ClusterOptions {
    /// The `etcd` executable of each member.
    pub programs: Vec<PathBuf>,
    /// Extra flags for every member.
    pub arguments: Vec<String>,
    /// The network that members run in.
    pub network: Network,
}

/// A cluster. Dropping it kills its servers and removes its directory.
#[derive(Debug)]
pub struct Cluster {
    members: Vec<Member>,
    options: ClusterOptions,
    /// The number of members ever created, which determines the next name.
    created: usize,
    folder: Folder,
}

impl Cluster {
    /// Creates a cluster without starting any member.
    ///
    /// # Errors
    /// If a directory or an address cannot be allocated.
    pub fn new(options: &ClusterOptions) -> Result<Self> {
        let folder = Folder::new("cluster")?;
        let options = options.clone();
        let mut cluster = Self { members: Vec::new(), options, created: 0, folder };
        for program in cluster.options.programs.clone() {
            let member = cluster.make_member(program)?;
            cluster.members.push(member);
        }
        let initial = cluster.initial_cluster();
        for member in &mut cluster.members {
            member.address.initial_cluster.clone_from(&initial);
        }
        Ok(cluster)
    }

    /// Creates a cluster and waits until all members are ready.
    ///
    /// # Errors
    /// If a member fails to start or is not ready in time; includes the tail of its log.
    pub fn started(options: &ClusterOptions) -> Result<Self> {
        let mut cluster = Self::new(options)?;
        cluster.start()?;
        Ok(cluster)
    }

    /// Starts every stopped member and waits until all members are ready.
    ///
    /// # Errors
    /// If a member fails to start or is not ready in time; includes the tail of its log.
    pub fn start(&mut self) -> Result<()> {
        for member in &mut self.members {
            if !member.is_running() {
                member.spawn()?;
            }
        }
        self.members.iter_mut().try_for_each(Member::wait_ready)
    }

    /// Lets empty members start while their peers are down, as Go etcd's do.
    pub fn skip_wait_for_peers(&mut self) {
        for member in &mut self.members {
            // Go etcd has no such flag, but only warns of an unknown variable.
            member.options.variables.push(("ETCD_ALLOW_EMPTY_START".to_owned(), "true".to_owned()));
        }
    }

    /// Creates a member that joins the cluster when started, and returns its position. Its peer URL
    /// must have been added to the membership by then.
    ///
    /// # Errors
    /// If a directory or an address cannot be allocated.
    pub fn add(&mut self, program: PathBuf) -> Result<usize> {
        let mut member = self.make_member(program)?;
        member.options.arguments.push("--initial-cluster-state=existing".to_owned());
        self.members.push(member);
        let initial = self.initial_cluster();
        let last = self.members.len() - 1;
        self.members[last].address.initial_cluster = initial;
        Ok(last)
    }

    /// Removes a member, killing it if it is still running. Later members move up one position.
    ///
    /// # Errors
    /// If the process cannot be killed.
    pub fn remove(&mut self, position: usize) -> Result<()> {
        let member = self.members.remove(position);
        drop(member.into_stopped()?);
        Ok(())
    }

    /// All members, in order of creation.
    #[must_use]
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// The member at `position`, to start or stop it.
    pub fn member(&mut self, position: usize) -> &mut Member {
        &mut self.members[position]
    }

    /// The client address of each member.
    #[must_use]
    pub fn endpoints(&self) -> Vec<String> {
        self.members.iter().map(Member::endpoint).collect()
    }

    /// A directory for the test's own files.
    #[must_use]
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// The `--initial-cluster` value for a member that joins now.
    #[must_use]
    pub fn initial_cluster(&self) -> String {
        let pair = |member: &Member| format!("{}={}", member.options.name, member.peer_url());
        self.members.iter().map(pair).collect::<Vec<_>>().join(",")
    }

    fn make_member(&mut self, program: PathBuf) -> Result<Member> {
        self.created += 1;
        let name = format!("m{}", self.created);
        let folder = self.folder.path().join(&name);
        std::fs::create_dir(&folder).with_context(|| format!("create {}", folder.display()))?;
        let options = ServerOptions {
            program,
            data_dir: folder.join("data"),
            log: folder.join("log"),
            name,
            arguments: self.options.arguments.clone(),
            variables: Vec::new(),
        };
        let (address, ports) = match &self.options.network {
            Network::Loopback => on_loopback()?,
            Network::Namespaces(network) => (network.address(self.created - 1)?, Vec::new()),
        };
        Ok(Member::new(options, address, ports))
    }
}

fn on_loopback() -> Result<(Address, Vec<Port>)> {
    let ports = vec![Port::take()?, Port::take()?];
    let at = |port: &Port| SocketAddr::from((Ipv4Addr::LOCALHOST, port.number()));
    let address = Address {
        client: at(&ports[0]),
        peer: at(&ports[1]),
        advertised_peer: at(&ports[1]),
        initial_cluster: String::new(),
        namespace: None,
    };
    Ok((address, ports))
}
