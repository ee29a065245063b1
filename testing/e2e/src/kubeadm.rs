//! Three members with kubeadm's etcd flags and certificates.

use std::path::PathBuf;

use harness::pki::{Ca, Issued, KeyType, Profile};
use harness::{Cluster, ClusterOptions, Finished, Network, Port, poll};
use serde_json::Value;

/// A cluster that is configured but not started.
pub struct Etcd {
    /// The three members.
    pub cluster: Cluster,
    /// kubeadm's `etcd-ca`, which signs all certificates.
    pub ca: Ca,
    /// kubeadm's `apiserver-etcd-client`.
    pub client: Issued,
    scheme: &'static str,
    metrics_ports: Vec<Port>,
}

impl Etcd {
    /// Members without TLS.
    pub fn plain(programs: Vec<PathBuf>) -> Self {
        let options = ClusterOptions { programs, arguments: vec![], network: Network::Loopback };
        let cluster = Cluster::new(&options).unwrap();
        let profile = Profile::new("etcd-ca").key(KeyType::Rsa2048).valid_days(-1, 3650);
        let ca = Ca::with(&cluster.folder().join("pki"), "ca", &profile).unwrap();
        let profile = Profile::client("kube-apiserver-etcd-client").key(KeyType::Rsa2048);
        let client = ca.issue("apiserver-etcd-client", &profile).unwrap();
        Self { cluster, ca, client, scheme: "http", metrics_ports: Vec::new() }
    }

    /// Members with the flags of kubeadm's static pod, apart from those that depend on the version.
    pub fn kubeadm(programs: Vec<PathBuf>) -> Self {
        let Self { mut cluster, ca, client, .. } = Self::plain(programs);
        let initial_cluster = cluster.initial_cluster().replace("http://", "https://");
        let metrics_ports: Vec<Port> = (0..3).map(|_| Port::take().unwrap()).collect();
        for (index, metrics) in metrics_ports.iter().enumerate() {
            let member = cluster.member(index);
            let name = member.name().to_owned();
            let profile = Profile::new(&name)
                .hosts(&[&name, "localhost", "127.0.0.1", "::1"])
                .key(KeyType::Rsa2048);
            let server = ca.issue(&format!("{name}-server"), &profile).unwrap();
            let peer = ca.issue(&format!("{name}-peer"), &profile).unwrap();
            member.options.arguments = vec![
                format!("--advertise-client-urls=https://{}", member.address.client),
                format!("--cert-file={}", server.cert_file.display()),
                "--client-cert-auth=true".to_owned(),
                format!("--initial-advertise-peer-urls=https://{}", member.address.peer),
                format!("--initial-cluster={initial_cluster}"),
                format!("--key-file={}", server.key_file.display()),
                format!("--listen-client-urls=https://{}", member.address.client),
                format!("--listen-metrics-urls={}", metrics.url()),
                format!("--listen-peer-urls=https://{}", member.address.peer),
                format!("--peer-cert-file={}", peer.cert_file.display()),
                "--peer-client-cert-auth=true".to_owned(),
                format!("--peer-key-file={}", peer.key_file.display()),
                format!("--peer-trusted-ca-file={}", ca.cert_file.display()),
                "--snapshot-count=10000".to_owned(),
                format!("--trusted-ca-file={}", ca.cert_file.display()),
            ];
        }
        Self { cluster, ca, client, scheme: "https", metrics_ports }
    }

    /// A member's client URL, with `https` if the cluster uses TLS.
    pub fn client_url(&self, index: usize) -> String {
        format!("{}://{}", self.scheme, self.cluster.members()[index].endpoint())
    }

    /// A member's `/metrics` page. Only members with kubeadm's flags have that listener.
    pub fn metrics(&self, index: usize) -> String {
        harness::http_get(self.metrics_ports[index].number(), "/metrics").unwrap().body
    }

    /// Runs Go's `etcdctl` against one member.
    pub fn etcdctl(&self, index: usize, arguments: &[&str]) -> Finished {
        let mut command = harness::go_etcdctl();
        command.arg(format!("--endpoints={}", self.client_url(index)));
        if self.scheme == "https" {
            command.arg("--cacert").arg(&self.ca.cert_file);
            command.arg("--cert").arg(&self.client.cert_file);
            command.arg("--key").arg(&self.client.key_file);
        }
        command.args(arguments);
        harness::finish(command)
    }

    /// Repeats an `etcdctl` command until it succeeds; returns its output.
    pub fn etcdctl_eventually(&self, index: usize, arguments: &[&str]) -> String {
        poll::until(arguments[0], || {
            Some(self.etcdctl(index, arguments)).filter(|result| result.code == 0)
        })
        .out()
    }

    /// The index of the leader. All members must be running.
    pub fn leader(&self) -> usize {
        let is_leader = |index: &usize| {
            let output = self.etcdctl_eventually(*index, &["endpoint", "status", "-w=json"]);
            let status = &serde_json::from_str::<Value>(&output).unwrap()[0]["Status"];
            status["leader"] == status["header"]["member_id"]
        };
        poll::until("a leader", || (0..3).find(is_leader))
    }
}
