//! Three members with TLS, JWTs and auth. Each has its own files, and a proxy at its peer URL.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use e2e::clusters::stopped;
use harness::pki::{self, Ca, Profile};
use harness::{Cluster, LinkDelay, Port, Proxy, Route};
use serde_json::{Value, json};

use crate::operations::doctor::succeed;
use crate::operations::oxetcd;

pub const SECRET: &str = "a secret that signs the tokens of all members";

pub struct Bench {
    pub cluster: Cluster,
    /// Has issued all certificates.
    pub ca: Ca,
    /// No member trusts it at first.
    pub new_ca: Ca,
    pub hosts: Vec<Host>,
}

/// What surrounds one member.
pub struct Host {
    config: Value,
    client: Port,
    registered: Port,
    pub spare: Port,
    /// Where the proxy sends new connections; `None` closes them.
    target: Arc<Mutex<Option<SocketAddr>>>,
    _proxy: Proxy,
}

pub fn address(port: &Port) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port.number()).into()
}

pub fn https(port: &Port) -> String {
    format!("https://{}", address(port))
}

impl Host {
    fn new(listener: SocketAddr) -> Self {
        let [client, registered, spare] = [(); 3].map(|()| Port::take().unwrap());
        let target = Arc::new(Mutex::new(Some(listener)));
        let current = Arc::clone(&target);
        let route = move |_| {
            let [forward, back] = [1, 2].map(|seed| Arc::new(LinkDelay::new(seed)));
            let target = (*current.lock().unwrap())?;
            Some(Route { target, source: Ipv4Addr::LOCALHOST.into(), forward, back })
        };
        let _proxy = Proxy::start(address(&registered), route).unwrap();
        Self { config: Value::Null, client, registered, spare, target, _proxy }
    }
}

impl Bench {
    pub fn start() -> Self {
        let cluster = stopped(vec![oxetcd(); 3], &[]);
        let [ca, new_ca] = ["ca", "new-ca"].map(|name| Ca::new(cluster.folder(), name).unwrap());
        let hosts = Vec::from_iter(cluster.members().iter().map(|member| {
            let issue =
                |side| ca.issue(&format!("{}/{side}", member.name()), &Profile::loopback(side));
            issue("server").unwrap();
            issue("peer").unwrap();
            Host::new(member.address.peer)
        }));
        let mut bench = Self { cluster, ca, new_ca, hosts };
        for at in 0..3 {
            bench.trust(at, &[&bench.ca]);
            bench.write(at, "jwt.key", SECRET);
            std::fs::create_dir(bench.file(at, "logs")).unwrap();
            bench.hosts[at].config = bench.config(at);
            bench.edit(at, "name", format!("m{}", at + 1));
            // The script drops the harness's flags, which would be a finding beside the file.
            let (script, config) = (bench.file(at, "etcd"), bench.file(at, "config"));
            let program = &mut bench.cluster.member(at).options.program;
            let text = format!("#!/bin/sh\nexec {program:?} --config-file={config:?}\n");
            *program = e2e::script(&script, &text);
        }
        bench.cluster.start().unwrap();
        for line in ["user add root:root", "user grant-role root root", "auth enable"] {
            succeed(&bench.cluster.endpoints()[0], line);
        }
        bench
    }

    fn config(&self, at: usize) -> Value {
        let (member, file) = (&self.cluster.members()[at], |name| self.file(at, name));
        let initial = [0, 1, 2].map(|at| format!("m{}={}", at + 1, self.peer_url(at)));
        json!({
            "data-dir": file("data"),
            "initial-cluster": initial.join(","),
            "initial-advertise-peer-urls": self.peer_url(at),
            "listen-peer-urls": format!("https://{}", member.address.peer),
            // The harness probes the readiness without TLS.
            "listen-client-urls": format!("http://{},{}", member.endpoint(), self.client_url(at)),
            "advertise-client-urls": self.client_url(at),
            "client-transport-security": { "cert-file": file("server.crt"), "key-file": file("server.key") },
            "peer-transport-security": {
                "cert-file": file("peer.crt"),
                "key-file": file("peer.key"),
                "trusted-ca-file": file("trusted.crt"),
                "client-cert-auth": true,
                "allowed-cn": ["peer"],
            },
            "auth-token": format!("jwt,sign-method=HS256,ttl=1h,priv-key={}", file("jwt.key").display()),
            "log-outputs": ["stderr", file("logs/etcd.log")],
            "bcrypt-cost": 4,
            // A busy machine must cause neither an election nor a finding.
            "election-timeout": 5000,
            "heartbeat-interval": 500,
            "unsafe-no-fsync": true,
        })
    }

    pub fn client_url(&self, at: usize) -> String {
        https(&self.hosts[at].client)
    }

    pub fn peer_url(&self, at: usize) -> String {
        https(&self.hosts[at].registered)
    }

    pub fn file(&self, at: usize, name: &str) -> PathBuf {
        self.cluster.folder().join(format!("m{}/{name}", at + 1))
    }

    pub fn write(&self, at: usize, name: &str, content: &str) {
        pki::replace(&self.file(at, name), content).unwrap();
    }

    /// Moves a file or a directory away.
    pub fn remove(&self, at: usize, name: &str) {
        std::fs::rename(self.file(at, name), self.file(at, "removed")).unwrap();
    }

    /// Replaces the member's `peer` or `server` certificate.
    pub fn issue(&self, at: usize, ca: &Ca, side: &str, profile: &Profile) {
        ca.issue(&format!("m{}/{side}", at + 1), profile).unwrap();
    }

    pub fn trust(&self, at: usize, cas: &[&Ca]) {
        let texts = cas.iter().map(|ca| std::fs::read_to_string(&ca.cert_file).unwrap());
        self.write(at, "trusted.crt", &String::from_iter(texts));
    }

    /// Open connections are not affected.
    pub fn route(&self, at: usize, target: Option<SocketAddr>) {
        *self.hosts[at].target.lock().unwrap() = target;
    }

    /// Changes the configuration file.
    pub fn edit(&mut self, at: usize, key: &str, value: impl Into<Value>) {
        self.hosts[at].config[key] = value.into();
        self.write(at, "config", &self.hosts[at].config.to_string());
    }

    /// Changes the configuration file, and restarts the member.
    pub fn set(&mut self, at: usize, key: &str, value: impl Into<Value>) {
        self.edit(at, key, value);
        self.restart(at);
    }

    pub fn restart(&mut self, at: usize) {
        self.cluster.member(at).terminate().unwrap();
        self.cluster.member(at).start().unwrap();
    }

    /// Registers other peer URLs.
    pub fn update(&self, at: usize, urls: &str) {
        let line = format!("--user=root:root member update m{} --peer-urls={urls}", at + 1);
        succeed(&self.cluster.endpoints()[(at + 1) % 3], &line);
    }
}
