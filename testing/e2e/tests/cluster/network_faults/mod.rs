//! Faults of name servers, firewalls and HTTP proxies. Each test has its own network namespace and
//! name server.

mod dials;
mod forgotten;
mod http_proxy;
mod leases;

use std::path::PathBuf;
use std::process::{Command, Stdio};

use e2e::dns_server::{DUAL_STACK, DnsServer};
use e2e::{Member, server_under_test};
use harness::pki::{Ca, Profile};
use harness::poll::{self, DEADLINE};
use harness::{Background, Run, Tool};

const TLS_PORT: u16 = 2379;

/// Drops the arriving packets that match an nftables expression, until it is dropped itself.
struct Firewall;

impl Firewall {
    fn dropping(_: &DnsServer, packets: &str) -> Self {
        let chain = "add chain inet faults input { type filter hook input priority 0; }";
        nft(&format!("add table inet faults; {chain}; add rule inet faults input {packets} drop"));
        Self
    }
}

impl Drop for Firewall {
    fn drop(&mut self) {
        nft("delete table inet faults");
    }
}

fn nft(script: &str) {
    assert!(Tool::nft().unwrap().command(None).arg(script).status().unwrap().success(), "{script}");
}

/// A member that has a name, and a TLS port beside its plain one.
struct Site {
    member: Member,
    host: String,
    etcd: PathBuf,
    etcdctl: PathBuf,
    dns: DnsServer,
}

impl Site {
    fn start() -> Self {
        let dns = DnsServer::start();
        let (host, program) = (dns.publish_host(DUAL_STACK), server_under_test());
        let (etcd, etcdctl) = (dns.wrap(&program), dns.wrap(&program.with_file_name("etcdctl")));
        let mut member = Member::new("site", etcd.clone(), &["--unsafe-no-fsync"]);
        let profile = Profile::new("site").hosts(&[&host, "127.0.0.1"]);
        let issued = Ca::new(member.folder(), "ca").unwrap().issue("site", &profile).unwrap();
        let urls = format!("http://{},https://127.0.0.1:{TLS_PORT}", member.endpoint());
        member.options.arguments.extend([
            format!("--listen-client-urls={urls}"),
            format!("--cert-file={}", issued.cert_file.display()),
            format!("--key-file={}", issued.key_file.display()),
        ]);
        member.start();
        Self { member, host, etcd, etcdctl, dns }
    }

    /// With and without TLS.
    fn urls(&self) -> [String; 2] {
        let (host, plain) = (&self.host, self.member.client_port());
        [format!("https://{host}:{TLS_PORT}"), format!("http://{host}:{plain}")]
    }

    /// Starts `etcd gateway` or `etcd grpc-proxy`, and waits until it listens.
    fn proxy(&self, kind: &str, port: u16, flags: &str) -> Background {
        let mut command = Command::new(&self.etcd);
        command.args(format!("{kind} start --listen-addr=127.0.0.1:{port} {flags}").split(' '));
        command.current_dir(self.member.folder()).stderr(Stdio::null());
        let process = Background(command.spawn().unwrap());
        poll::until("the proxy listens", || std::net::TcpStream::connect(("127.0.0.1", port)));
        process
    }

    /// Reads with `etcdctl`. `target` is a URL, which flags may follow. The error has its output.
    fn read(&self, target: &str, https_proxy: &str) -> Result<(), String> {
        let mut command = Command::new(&self.etcdctl);
        command.args(["get", "k", "--cacert=ca.crt", "--command-timeout=40s", "--endpoints"]);
        command.args(target.split(' '));
        command.envs([("HTTPS_PROXY", https_proxy), ("https_proxy", ""), ("NO_PROXY", "other")]);
        command.current_dir(self.member.folder());
        let done = harness::run(Run { command, stdin: Vec::new(), deadline: DEADLINE }).unwrap();
        if done.code == 0 { Ok(()) } else { Err(format!("{target}: {}", done.err())) }
    }
}
