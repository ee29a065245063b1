//! A server process with TLS on its client and peer listeners.

use std::path::{Path, PathBuf};

use harness::{Finished, Port, Server, ServerOptions, poll};

use super::Pki;

/// The ports and flags of a member; it can be started more than once.
pub struct Member {
    pub client: Port,
    pub peer: Port,
    pub metrics: Port,
    pub options: ServerOptions,
}

pub fn oxetcd() -> PathBuf {
    harness::oxetcd().unwrap().join("etcd")
}

pub fn go_etcd() -> PathBuf {
    harness::reference().unwrap().program("etcd")
}

pub fn https(port: &Port) -> String {
    format!("https://127.0.0.1:{}", port.number())
}

impl Member {
    /// A member with https URLs and no certificate flags.
    pub fn bare(pki: &Pki, name: &str, program: PathBuf) -> Self {
        let [client, peer, metrics] = [(); 3].map(|()| Port::take().unwrap());
        let arguments = vec![
            format!("--listen-client-urls={}", https(&client)),
            format!("--advertise-client-urls={}", https(&client)),
            format!("--listen-peer-urls={}", https(&peer)),
            format!("--initial-advertise-peer-urls={}", https(&peer)),
            format!("--initial-cluster={name}={}", https(&peer)),
            format!("--listen-metrics-urls={}", metrics.url()),
        ];
        let (data_dir, log) = (pki.path(name), pki.path(&format!("{name}.log")));
        let (name, variables) = (name.to_owned(), Vec::new());
        let options = ServerOptions { program, name, data_dir, log, arguments, variables };
        Self { client, peer, metrics, options }
    }

    /// A member that presents `server.crt` and trusts `ca.crt` on both listeners.
    pub fn secured(pki: &Pki, name: &str, program: PathBuf) -> Self {
        let mut member = Self::bare(pki, name, program);
        for prefix in ["", "peer-"] {
            member = member
                .file(&format!("{prefix}cert-file"), &pki.server.cert_file)
                .file(&format!("{prefix}key-file"), &pki.server.key_file)
                .file(&format!("{prefix}trusted-ca-file"), &pki.ca.cert_file);
        }
        member
    }

    /// A [`secured`](Self::secured) oxetcd.
    pub fn new(pki: &Pki) -> Self {
        Self::secured(pki, "m", oxetcd())
    }

    pub fn flag(mut self, flag: impl Into<String>) -> Self {
        self.options.arguments.push(flag.into());
        self
    }

    pub fn file(self, flag: &str, path: &Path) -> Self {
        self.flag(format!("--{flag}={}", path.display()))
    }

    pub fn port(&self) -> u16 {
        self.client.number()
    }

    pub fn spawn(&self) -> Server {
        Server::spawn(&self.options, &self.client, &self.peer).unwrap()
    }

    pub fn start(&self) -> Server {
        Server::start(&self.options, &self.client, &self.peer).unwrap()
    }

    pub fn metrics(&self) -> String {
        harness::http_get(self.metrics.number(), "/metrics").unwrap().body
    }

    /// Runs Go's `etcdctl` against this member, presenting `<identity>.crt`.
    pub fn etcdctl(&self, pki: &Pki, identity: &str, arguments: &str) -> Finished {
        let mut command = harness::go_etcdctl_at(&https(&self.client));
        command
            .current_dir(pki.folder.path())
            .arg("--cacert=ca.crt")
            .args([format!("--cert={identity}.crt"), format!("--key={identity}.key")])
            .args(arguments.split(' '));
        harness::finish(command)
    }
}

/// Starts `members` as one cluster and waits until all serve.
pub fn start_cluster(members: &mut [Member]) -> Vec<Server> {
    let entry = |member: &Member| format!("{}={}", member.options.name, https(&member.peer));
    let cluster = members.iter().map(entry).collect::<Vec<_>>().join(",");
    for member in members.iter_mut() {
        member.options.arguments.push(format!("--initial-cluster={cluster}"));
    }
    let mut servers: Vec<_> = members.iter().map(Member::spawn).collect();
    servers.iter_mut().for_each(|server| server.wait_ready().unwrap());
    servers
}

pub async fn wait_for_log(server: &Server, text: &str) {
    poll::until_async(text, async || server.log().contains(text)).await;
}
