//! The rows of the table.

use std::net::Ipv4Addr;
use std::process::Command;

use harness::Tool;
use proto::etcdserverpb::{CompactionRequest, MoveLeaderRequest, StatusRequest};

use super::site::{FIRST_REVISION, Site, address};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    SilentNameServer,
    /// NXDOMAIN.
    UnknownNames,
    RestartWithFirstNameServerDown,
    DeadIpv6Address,
    ForgottenConnections,
    BlockedDials,
    /// 20% in each direction.
    PacketLoss,
    /// The first member vanishes, returns at another address, and becomes the leader.
    AddressChange,
    /// Only the proxy in `HTTPS_PROXY` can resolve the endpoint.
    OnlyHttpProxy,
    PeerPortAsEndpoint,
    HalfClose,
    /// The leader's standard error is a full pipe.
    StalledLog,
}

impl Fault {
    pub fn inject(self, site: &mut Site) {
        let ports = format!("{{ {} }}", site.ports().map(|port| port.to_string()).join(", "));
        match self {
            Self::SilentNameServer => drop_packets("udp dport 53"),
            Self::UnknownNames => site.dns.clear_hosts(),
            Self::BlockedDials => drop_packets(&format!("tcp dport {ports} tcp flags == syn")),
            Self::ForgottenConnections => drop_packets(&connections_to(&site.ports())),
            Self::PacketLoss => {
                for end in ["sport", "dport"] {
                    drop_packets(&format!("tcp {end} {ports} numgen random mod 100 < 20"));
                }
            }
            Self::RestartWithFirstNameServerDown => {
                site.silent_name_server = Some(site.dns.add_silent_primary());
                site.restart_at(address(0));
            }
            Self::AddressChange => change_address(site),
            Self::StalledLog => stall_log(site),
            // The site or the subject has these from its start.
            Self::DeadIpv6Address
            | Self::OnlyHttpProxy
            | Self::PeerPortAsEndpoint
            | Self::HalfClose => {}
        }
    }

    /// The findings of `doctor` that are true during the fault.
    pub const fn findings(self) -> &'static [&'static str] {
        match self {
            Self::SilentNameServer
            | Self::UnknownNames
            | Self::BlockedDials
            | Self::RestartWithFirstNameServerDown
            | Self::PacketLoss => &[
                "peer-link-broken",
                "no-failure-tolerated",
                "member-unreachable",
                "backup-failing",
            ],
            Self::PeerPortAsEndpoint => &["endpoint-unusable"],
            _ => &[],
        }
    }
}

fn change_address(site: &mut Site) {
    for end in ["saddr", "daddr"] {
        drop_packets(&format!("ip {end} {}", address(0)));
    }
    site.restart_at(Ipv4Addr::new(127, 0, 2, 1));
    let moved = site.eventually(async || {
        let status = site.api(0).await?.maintenance.status(StatusRequest {}).await?.into_inner();
        let target_id = status.header.unwrap().member_id;
        if status.leader != target_id {
            let leader = e2e::clusters::wait_for_leader(&site.cluster).await;
            site.api(leader)
                .await?
                .maintenance
                .move_leader(MoveLeaderRequest { target_id })
                .await?;
        }
        Ok(())
    });
    moved.unwrap();
    (site.leader, site.follower) = (0, site.leader);
}

fn stall_log(site: &Site) {
    let pid = site.cluster.members()[site.leader].server().unwrap().pid();
    // It stops with an error once the pipe is full.
    let arguments = ["if=/dev/zero", &format!("of=/proc/{pid}/fd/2"), "bs=1", "oflag=nonblock"];
    let filled = Command::new("dd").args(arguments).env("LC_ALL", "C").output().unwrap();
    assert!(String::from_utf8_lossy(&filled.stderr).contains("temporarily unavailable"));
    // Every member logs a compaction.
    let request = CompactionRequest { revision: FIRST_REVISION, physical: false };
    site.eventually(async || Ok(site.api(site.follower).await?.kv.compact(request).await?))
        .unwrap();
}

/// Matches both directions of the current connections to `servers`.
fn connections_to(servers: &[u16]) -> String {
    let sockets = std::fs::read_to_string("/proc/thread-self/net/tcp").unwrap();
    let port = |address: &str| u16::from_str_radix(address.split_once(':')?.1, 16).ok();
    let pairs = sockets.lines().filter_map(|line| {
        let mut ports = line.split_whitespace().skip(1).map(port);
        let (local, remote) = (ports.next()??, ports.next()??);
        servers.contains(&remote).then(|| format!("{local} . {remote}, {remote} . {local}"))
    });
    format!("tcp sport . tcp dport {{ {} }}", Vec::from_iter(pairs).join(", "))
}

/// Drops the packets that match an nftables expression, in the thread's namespace.
pub fn drop_packets(packets: &str) {
    let chain = "add chain inet faults input { type filter hook input priority 0; }";
    nft(&format!("{chain}; add rule inet faults input {packets} drop"));
}

fn nft(script: &str) {
    let script = format!("add table inet faults; {script}");
    assert!(
        Tool::nft().unwrap().command(None).arg(&script).status().unwrap().success(),
        "{script}"
    );
}
