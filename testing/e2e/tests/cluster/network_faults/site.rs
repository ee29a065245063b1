//! A cluster whose members and backup store have names.
//!
//! Each member also has a plain client port on 127.0.0.1, which no fault affects. The first member
//! starts last, so it is a follower. It is the clients' endpoint, and uploads the backup.

use std::net::{Ipv4Addr, UdpSocket};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use e2e::Api;
use e2e::clusters::{leader, stopped};
use e2e::dns_server::{DOMAIN, DUAL_STACK, DnsServer};
use harness::Cluster;
use harness::pki::{Ca, Profile};
use harness::poll::DEADLINE;
use tokio::runtime::{Builder, Runtime};

use super::fault::{Fault, drop_packets};
use super::subject::{BEFORE, KEY, Subject};
use super::{Case, http_proxy};
use crate::operations::backup::mock::{MockS3, self_signed};

pub const CLIENT_PORT: u16 = 2379;
pub const PEER_PORT: u16 = 2380;
/// The revision of the first put.
pub const FIRST_REVISION: i64 = 2;
pub const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// How long a member waits for a peer's digest: the election timeout and 1 s.
pub const PEER_TIMEOUT: Duration = Duration::from_secs(6);
/// A name of the first member that the name server lacks.
const HIDDEN: &str = "m1.hidden.test";

pub const fn address(position: usize) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 1, position as u8 + 1)
}

pub struct Site {
    pub case: Case,
    pub runtime: Runtime,
    pub cluster: Cluster,
    pub leader: usize,
    pub follower: usize,
    pub store: Option<MockS3>,
    pub https_proxy: String,
    pub silent_name_server: Option<UdpSocket>,
    pub etcd: PathBuf,
    pub etcdctl: PathBuf,
    pub dns: DnsServer,
}

impl Site {
    pub fn start(case: Case) -> Self {
        let etcd = if case.is_go {
            harness::reference().unwrap().program("etcd")
        } else {
            harness::oxetcd().unwrap().join("etcd")
        };
        let dns = DnsServer::start();
        let (etcdctl, etcd) = (dns.wrap(&etcd.with_file_name("etcdctl")), dns.wrap(&etcd));
        let has_peers =
            [Subject::Leases, Subject::Doctor].iter().any(|it| case.subjects.contains(it));
        let programs = vec![etcd.clone(); if has_peers { 3 } else { 1 }];
        let mut site = Self {
            case,
            runtime: Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap(),
            cluster: stopped(
                programs,
                &["--unsafe-no-fsync", "--heartbeat-interval=500", e2e::STABLE_LEADER],
            ),
            leader: 0,
            follower: 0,
            store: None,
            https_proxy: String::new(),
            silent_name_server: None,
            etcd,
            etcdctl,
            dns,
        };
        site.publish_names();
        site.configure_members();
        if case.has(Subject::Backup) {
            site.configure_backup();
        }
        match case.fault {
            Fault::DeadIpv6Address => drop_packets("meta nfproto ipv6"),
            Fault::OnlyHttpProxy => site.https_proxy = http_proxy::working(&site),
            Fault::StalledLog => site.log_to_pipes(),
            // Go caches `resolv.conf` for 5 s, so it lists both servers from the start. Until the
            // fault, the first one refuses each query at once.
            Fault::RestartWithFirstNameServerDown => drop(site.dns.add_silent_primary()),
            _ => {}
        }
        site.cluster.skip_wait_for_peers();
        site.positions().skip(1).for_each(|it| site.cluster.member(it).spawn().unwrap());
        if has_peers {
            site.leader =
                site.eventually(async || leader(&site.cluster).await.context("no leader")).unwrap();
        }
        site.cluster.start().unwrap();
        site.put(BEFORE).unwrap();
        site
    }

    fn positions(&self) -> std::ops::Range<usize> {
        0..self.cluster.members().len()
    }

    fn name(&self, host: &str) -> String {
        match self.case.fault {
            Fault::DeadIpv6Address => format!("{DUAL_STACK}.{host}.{DOMAIN}"),
            _ => format!("{host}.{DOMAIN}"),
        }
    }

    fn host(&self, position: usize) -> String {
        self.name(self.cluster.members()[position].name())
    }

    fn url(&self, host: &str, port: u16) -> String {
        format!("{}://{host}:{port}", if self.case.has_tls { "https" } else { "http" })
    }

    fn publish_names(&self) {
        self.positions().for_each(|it| self.dns.publish_host(&self.host(it), address(it)));
        self.dns.publish_host(&self.name("store"), Ipv4Addr::LOCALHOST);
    }

    fn configure_members(&mut self) {
        let hosts = Vec::from_iter(self.positions().map(|it| self.host(it)));
        let names = Vec::from_iter(hosts.iter().map(String::as_str).chain([HIDDEN, "127.0.0.1"]));
        let ca = Ca::new(self.cluster.folder(), "ca").unwrap();
        let issued = ca.issue("site", &Profile::new("site").hosts(&names)).unwrap();
        // Go's gRPC proxy needs a certificate without a common name.
        ca.issue("proxy", &Profile::client("")).unwrap();
        let files = [
            ("cert", &issued.cert_file),
            ("key", &issued.key_file),
            ("peer-cert", &issued.cert_file),
            ("peer-key", &issued.key_file),
            ("peer-trusted-ca", &ca.cert_file),
        ];
        let peers =
            self.positions().map(|it| format!("m{}={}", it + 1, self.url(&hosts[it], PEER_PORT)));
        let initial_cluster = Vec::from_iter(peers).join(",");
        for (position, host) in hosts.iter().enumerate() {
            let mut flags = vec![
                format!("--initial-cluster={initial_cluster}"),
                format!("--initial-advertise-peer-urls={}", self.url(host, PEER_PORT)),
                format!("--advertise-client-urls={}", self.url(host, CLIENT_PORT)),
            ];
            if self.case.has_tls {
                flags.extend(files.map(|(name, path)| format!("--{name}-file={}", path.display())));
            }
            self.cluster.member(position).options.arguments.extend(flags);
            self.listen_at(position, address(position));
        }
    }

    fn listen_at(&mut self, position: usize, address: Ipv4Addr) {
        let [client, peer] = [CLIENT_PORT, PEER_PORT].map(|it| self.url(&address.to_string(), it));
        let member = self.cluster.member(position);
        let clients = format!("--listen-client-urls=http://{},{client}", member.endpoint());
        member.options.arguments.extend([clients, format!("--listen-peer-urls={peer}")]);
    }

    fn configure_backup(&mut self) {
        let (host, bundle) = (self.name("store"), self.cluster.folder().join("store.crt"));
        let options = &mut self.cluster.member(0).options;
        let store = if self.case.has_tls {
            let (store, certificate) = self_signed(&host);
            std::fs::write(&bundle, certificate).unwrap();
            options.variables.push(("AWS_CA_BUNDLE".to_owned(), bundle.display().to_string()));
            store
        } else {
            MockS3::start()
        };
        store.access.configure(options, &["--backup-log-interval=1s"]);
        for (_, value) in &mut options.variables {
            *value = value.replace("127.0.0.1", &host);
        }
        self.store = Some(store);
    }

    /// The pipes have no reader, but room for the lines of a start.
    fn log_to_pipes(&mut self) {
        let text = format!(
            "#!/bin/sh\nmkfifo \"$0.$$\"\nexec '{}' \"$@\" 2<>\"$0.$$\"\n",
            self.etcd.display()
        );
        let program = e2e::script(&self.cluster.folder().join("piped"), &text);
        self.positions()
            .for_each(|it| self.cluster.member(it).options.program.clone_from(&program));
    }

    /// Kills and starts the first member.
    pub fn restart_at(&mut self, address: Ipv4Addr) {
        self.cluster.member(0).kill().unwrap();
        self.dns.publish_host(&self.host(0), address);
        self.listen_at(0, address);
        let started = self.cluster.member(0).start();
        assert!(self.case.is_go || started.is_ok(), "{started:?}");
    }

    /// The ports that faults affect.
    pub fn ports(&self) -> [u16; 3] {
        [CLIENT_PORT, PEER_PORT, self.store.as_ref().map_or(PEER_PORT, |it| it.address.port())]
    }

    /// The flag `--endpoints` for clients and proxies.
    pub fn endpoints(&self) -> String {
        let url = |position, port| self.url(&self.host(position), port);
        let urls = match self.case.fault {
            Fault::OnlyHttpProxy => self.url(HIDDEN, CLIENT_PORT),
            Fault::PeerPortAsEndpoint => {
                [url(2, PEER_PORT), url(0, CLIENT_PORT), url(1, CLIENT_PORT)].join(",")
            }
            _ => url(0, CLIENT_PORT),
        };
        format!("--endpoints={urls}")
    }

    /// A command with the words of `line`. In it, `etcdctl` trusts the members.
    pub fn command(&self, program: &std::path::Path, line: &str) -> Command {
        let mut command = Command::new(program);
        command.args(line.split_whitespace()).current_dir(self.cluster.folder());
        command.envs([
            ("HTTPS_PROXY", &*self.https_proxy),
            ("https_proxy", ""),
            ("NO_PROXY", "other"),
        ]);
        command.envs(self.case.has_tls.then_some(("ETCDCTL_CACERT", "ca.crt")));
        command
    }

    /// `None` without TLS.
    pub fn trust(&self) -> Option<tls::Options> {
        let trusted_ca_file = Some(self.cluster.folder().join("ca.crt"));
        self.case.has_tls.then(|| tls::Options { trusted_ca_file, ..tls::Options::default() })
    }

    /// A new client at a member's unaffected port.
    pub async fn api(&self, position: usize) -> Result<Api> {
        let endpoint = &self.cluster.endpoints()[position];
        Ok(Api::on(client::connect(endpoint, &e2e::dial_options()).await?))
    }

    pub fn put(&self, value: &str) -> Result<()> {
        self.eventually(async || {
            self.api(self.leader).await?.put(KEY.as_bytes(), value.as_bytes()).await?;
            Ok(())
        })
    }

    /// Repeats `attempt` until it succeeds. Unlike with `poll`, the deadline also cancels an attempt.
    pub fn eventually<T>(&self, attempt: impl AsyncFn() -> Result<T>) -> Result<T> {
        let mut failure = anyhow!("no response");
        let attempts = async {
            loop {
                match attempt().await {
                    Ok(value) => return value,
                    Err(error) => failure = error,
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        };
        let result =
            self.runtime.block_on(async { tokio::time::timeout(DEADLINE, attempts).await });
        result.map_err(|_| failure)
    }
}
