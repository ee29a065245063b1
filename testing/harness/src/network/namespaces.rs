//! A private network: one namespace per member, and a hub that routes between them.
//!
//! Member i has the address 10.98.0.(11 + i), and the alias 10.99.0.(11 + i) on the hub. A proxy
//! can listen on the alias for connections to member i, and dial from it on behalf of member i. A
//! cut between two members also covers their aliases, so it works with and without proxies.

use super::cuts::Cuts;
use super::proxy::{LinkDelay, Proxy, Route};
use super::tool::{Tool, run_checked};
use crate::server::Address;
use anyhow::{Context, Result, ensure};
use std::fmt::Write as _;
use std::fs::File;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

/// The directory of named network namespaces.
const NAMES: &str = "/run/netns";

/// Every namespace name starts with this prefix and the process id.
const PREFIX: &str = "oxetcd";

const CLIENT_PORT: u16 = 2379;
const PEER_PORT: u16 = 2380;

/// The hub's address, which is the members' default gateway.
const HUB: Ipv4Addr = Ipv4Addr::new(10, 98, 0, 1);

/// The number of available member addresses.
const MEMBERS_MAX: usize = 200;

static NEXT: AtomicU32 = AtomicU32::new(0);

/// A private network. Its namespaces are removed on drop.
#[derive(Debug)]
pub struct Namespaces {
    ip: Tool,
    nft: Tool,
    hub: String,
    members: Vec<String>,
    proxied: bool,
}

impl Namespaces {
    /// Creates a network with room for `capacity` members.
    ///
    /// # Errors
    /// If the process is not running as root, a tool is unavailable, or the kernel rejects the
    /// setup.
    pub fn new(capacity: usize) -> Result<Self> {
        Self::make(capacity, false)
    }

    /// Creates a network whose members reach each other only through the proxies that
    /// [`start_proxies`](Self::start_proxies) starts on the hub.
    ///
    /// # Errors
    /// See [`new`](Self::new).
    pub fn proxied(capacity: usize) -> Result<Self> {
        Self::make(capacity, true)
    }

    fn make(capacity: usize, proxied: bool) -> Result<Self> {
        ensure!(capacity <= MEMBERS_MAX, "a network has at most {MEMBERS_MAX} members");
        ensure!(
            rustix::process::geteuid().is_root(),
            "tests in network namespaces need root: run them as root or in a container that is"
        );
        let (ip, nft) = (Tool::ip()?, Tool::nft()?);
        remove_stale(&ip);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let name = |what: &str| format!("{PREFIX}-{}-{number}-{what}", std::process::id());
        let members = (0..capacity).map(|member| name(&format!("m{member}"))).collect();
        let network = Self { ip, nft, hub: name("hub"), members, proxied };
        network.build()?;
        Ok(network)
    }

    fn build(&self) -> Result<()> {
        let mut outside = format!("netns add {}\n", self.hub);
        let mut hub = "link set lo up\n".to_owned();
        for (number, name) in self.members.iter().enumerate() {
            let (own, alias) = (own_address(number), alias_address(number));
            let _ = writeln!(outside, "netns add {name}");
            let _ = writeln!(
                outside,
                "link add h{number} netns {} type veth peer name eth0 netns {name}",
                self.hub
            );
            let _ = writeln!(hub, "address add {HUB}/32 dev h{number}\nlink set h{number} up");
            let _ = writeln!(hub, "route add {own}/32 dev h{number} src {HUB}");
            let _ = writeln!(hub, "address add {alias}/32 dev lo");
        }
        self.batch(None, &outside).context("make network namespaces")?;
        self.batch(Some(&self.hub), &hub).context("set up the hub's namespace")?;
        for (number, name) in self.members.iter().enumerate() {
            let own = own_address(number);
            let script = format!(
                "link set lo up\nlink set eth0 up\naddress add {own}/32 dev eth0\n\
                 route add {HUB}/32 dev eth0 src {own}\nroute add default via {HUB} dev eth0\n"
            );
            self.batch(Some(name), &script).context("set up a member's namespace")?;
        }
        let mut forward = std::process::Command::new("nsenter");
        forward.arg(format!("--net={NAMES}/{}", self.hub));
        forward.args(["sh", "-c", "echo 1 > /proc/sys/net/ipv4/ip_forward"]);
        run_checked(forward, "").context("let the hub route")?;
        self.cuts().prepare()
    }

    fn batch(&self, namespace: Option<&str>, script: &str) -> Result<()> {
        let mut command = self.ip.command(namespace);
        command.args(["-batch", "-"]);
        run_checked(command, script).map(drop)
    }

    /// Moves the calling thread into the hub's namespace. The thread, and any thread or process
    /// that it starts afterwards, can then reach the members.
    ///
    /// # Errors
    /// If the namespace cannot be opened or entered.
    pub fn enter(&self) -> Result<()> {
        let file = File::open(Path::new(NAMES).join(&self.hub)).context("open the hub")?;
        cfg_select! {
            target_os = "linux" => {
                use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
                use std::os::fd::AsFd as _;
                move_into_link_name_space(file.as_fd(), Some(LinkNameSpaceType::Network))
                    .context("enter the hub's namespace")
            }
            _ => { anyhow::bail!("cannot enter {file:?}: network namespaces need Linux") }
        }
    }

    /// Starts a proxy in front of each member. The thread must have called [`enter`](Self::enter).
    ///
    /// # Errors
    /// If a proxy cannot bind its address.
    pub fn start_proxies(&self, seed: u64) -> Result<Proxies> {
        let count = self.members.len();
        let delays: Vec<Arc<LinkDelay>> = (0..count * count)
            .map(|pair| Arc::new(LinkDelay::new(seed.wrapping_add(pair as u64))))
            .collect();
        let mut listeners = Vec::new();
        for to in 0..count {
            let delays = delays.clone();
            let route = move |source: SocketAddr| {
                let from = (0..count).find(|&from| source.ip() == own_address(from))?;
                Some(Route {
                    target: SocketAddr::from((own_address(to), PEER_PORT)),
                    source: IpAddr::from(alias_address(from)),
                    forward: Arc::clone(&delays[from * count + to]),
                    back: Arc::clone(&delays[to * count + from]),
                })
            };
            let listen = SocketAddr::from((alias_address(to), PEER_PORT));
            listeners.push(Proxy::start(listen, route)?);
        }
        Ok(Proxies { count, delays, _listeners: listeners })
    }

    /// Controls the cuts between members. There are none initially.
    #[must_use]
    pub fn cuts(&self) -> Cuts<'_> {
        Cuts::new(&self.nft, &self.hub)
    }

    /// The addresses and namespace of a member.
    ///
    /// # Errors
    /// If `member` is beyond the network's capacity.
    pub fn address(&self, member: usize) -> Result<Address> {
        let namespace = self.members.get(member);
        let namespace =
            namespace.with_context(|| format!("the network has no room for member {member}"))?;
        let advertised = if self.proxied { alias_address(member) } else { own_address(member) };
        Ok(Address {
            client: SocketAddr::from((own_address(member), CLIENT_PORT)),
            peer: SocketAddr::from((own_address(member), PEER_PORT)),
            advertised_peer: SocketAddr::from((advertised, PEER_PORT)),
            initial_cluster: String::new(),
            namespace: Some(namespace.clone()),
        })
    }
}

impl Drop for Namespaces {
    fn drop(&mut self) {
        let mut script = format!("netns delete {}\n", self.hub);
        for name in &self.members {
            let _ = writeln!(script, "netns delete {name}");
        }
        let mut command = self.ip.command(None);
        command.args(["-force", "-batch", "-"]);
        // A later process removes any namespace that is left over.
        let _ = run_checked(command, &script);
    }
}

/// The proxies of a network.
#[derive(Debug)]
pub struct Proxies {
    count: usize,
    delays: Vec<Arc<LinkDelay>>,
    _listeners: Vec<Proxy>,
}

impl Proxies {
    /// The delay of traffic from one member to another.
    #[must_use]
    pub fn link_delay(&self, from: usize, to: usize) -> &LinkDelay {
        &self.delays[from * self.count + to]
    }

    /// Removes the delays of all links.
    pub fn clear_delays(&self) {
        self.delays.iter().for_each(|delay| delay.clear());
    }
}

/// A member's address in its own namespace.
pub fn own_address(member: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 98, 0, 11 + u8::try_from(member).expect("MEMBERS_MAX is lower"))
}

/// A member's alias on the hub.
pub fn alias_address(member: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 99, 0, 11 + u8::try_from(member).expect("MEMBERS_MAX is lower"))
}

/// Removes the namespaces of processes that have exited.
fn remove_stale(ip: &Tool) {
    for entry in std::fs::read_dir(NAMES).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let mut parts = name.split('-');
        if parts.next() != Some(PREFIX) {
            continue;
        }
        let alive = parts.next().is_some_and(|id| Path::new("/proc").join(id).exists());
        if !alive {
            let mut command = ip.command(None);
            command.args(["netns", "delete", &name]);
            // Another process may be removing it concurrently.
            let _ = run_checked(command, "");
        }
    }
}
