//! Members and proxies that together have every kind of listener.

use std::collections::BTreeSet;
use std::process::{Command, Stdio};

use harness::pki::{Ca, Issued, Profile};
use harness::poll::until_async;
use harness::{Background, Folder, Port};
use tls::Protocol;

use super::http_client::{Client, Request, Response};
use crate::listen::router::Traffic;
use crate::{Handle, Server};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Listener {
    Member(Traffic),
    /// A client address that is listed with and without TLS, on a member without optional routes.
    Minimal,
    Peer,
    V2Proxy,
    ReadOnlyV2Proxy,
    GrpcProxy,
    GrpcProxyMetrics,
    /// `etcd gateway`, in front of [`CLIENT`].
    TcpProxy,
}

pub const CLIENT: Listener = Listener::Member(Traffic::GrpcAndHttp);

/// Each listener, with the subcommand and the flag that open it.
const LISTENERS: [(Listener, &str, &str); 11] = [
    (CLIENT, "", "--listen-client-urls"),
    (Listener::Member(Traffic::Grpc), "", "--listen-client-urls"),
    (Listener::Member(Traffic::Http), "", "--listen-client-http-urls"),
    (Listener::Member(Traffic::Metrics), "", "--listen-metrics-urls"),
    (Listener::Minimal, "", "--listen-client-urls"),
    (Listener::Peer, "", "--listen-peer-urls"),
    (Listener::V2Proxy, "", "--listen-client-urls"),
    (Listener::ReadOnlyV2Proxy, "", "--listen-client-urls"),
    (Listener::GrpcProxy, "grpc-proxy start", "--listen-addr"),
    (Listener::GrpcProxyMetrics, "grpc-proxy start", "--metrics-addr"),
    (Listener::TcpProxy, "gateway start", "--listen-addr"),
];

pub fn listeners() -> impl Iterator<Item = Listener> {
    LISTENERS.into_iter().map(|(listener, ..)| listener)
}

#[test]
fn every_flag_that_opens_a_listener_has_a_row() {
    let opens_listener = |word: &&str| {
        word.starts_with("--")
            && (word.ends_with("-addr") || word.contains("listen") && word.ends_with("-urls"))
    };
    for subcommand in BTreeSet::from(LISTENERS.map(|(_, subcommand, _)| subcommand)) {
        let output = etcd(subcommand).arg("--help").output().unwrap();
        let help = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        let flags: BTreeSet<&str> = help.split_whitespace().filter(opens_listener).collect();

        let rows = LISTENERS.iter().filter(|(_, of_row, _)| *of_row == subcommand);
        assert_eq!(flags, rows.map(|(.., flag)| *flag).collect());
    }
}

/// The TLS flags of all listeners. Each level includes those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Debug)]
pub enum Security {
    Plain,
    Tls,
    /// Also revocation lists and allowed names.
    TrustedCa,
    ClientCertAuth,
}

/// The host that client listeners require in a certificate. No caller has this address.
pub const ALLOWED_HOST: &str = "127.0.0.9";
pub const ALLOWED_ORIGIN: &str = "http://allowed.test:1";
const OPTIONAL_ROUTES: [&str; 3] = ["--enable-v2", "--enable-ui", "--enable-pprof"];

/// A certificate that every listener accepts, if its own CA has issued it.
pub fn accepted_profile() -> Profile {
    Profile::client("root").hosts(&["127.0.0.1", ALLOWED_HOST])
}

pub struct Site {
    security: Security,
    servers: Vec<Handle>,
    processes: Vec<Background>,
    /// In the order of [`LISTENERS`].
    ports: Vec<Port>,
    /// The first member's listeners without TLS, for proxies and for a test's set-up.
    plain_client: Port,
    plain_peer: Port,
    other_peers: [Port; 2],
    pub client_ca: Ca,
    pub peer_ca: Ca,
    folder: Folder,
}

impl Site {
    /// Starts only the first member, which has [`CLIENT`] and the peer and metrics listeners.
    pub async fn with_one_member(security: Security) -> Box<Self> {
        let folder = Folder::new("listeners").unwrap();
        let port = || Port::take().unwrap();
        let ca = |side| {
            let ca = Ca::new(&folder.path().join(side), side).unwrap();
            ca.issue("server", &Profile::loopback("server")).unwrap();
            ca.revoke("revoked", &[]).unwrap();
            ca
        };
        let mut site = Box::new(Self {
            security,
            servers: Vec::new(),
            processes: Vec::new(),
            ports: listeners().map(|_| port()).collect(),
            plain_client: port(),
            plain_peer: port(),
            other_peers: [port(), port()],
            client_ca: ca("client"),
            peer_ca: ca("peer"),
            folder,
        });

        let client = site.plain_client.url();
        let mut flags = member_flags(&client, &site.plain_peer);
        flags.extend(OPTIONAL_ROUTES.map(str::to_owned));
        flags.extend([
            format!("--listen-client-urls={client},{}", site.url(CLIENT)),
            format!("--listen-peer-urls={},{}", site.plain_peer.url(), site.url(Listener::Peer)),
            format!("--listen-metrics-urls={}", site.url(Listener::Member(Traffic::Metrics))),
        ]);
        site.serve(flags).await;
        site
    }

    pub async fn start(security: Security) -> Box<Self> {
        let mut site = Self::with_one_member(security).await;
        site.start_other_members().await;
        site.start_proxies().await;
        for port in &site.ports {
            let connect = async || dial::connect("127.0.0.1", port.number()).await;
            until_async("an open port", connect).await;
        }
        site
    }

    async fn start_other_members(&mut self) {
        let grpc = self.url(Listener::Member(Traffic::Grpc));
        let http = self.url(Listener::Member(Traffic::Http));
        let mut flags = member_flags(&grpc, &self.other_peers[0]);
        flags.extend(OPTIONAL_ROUTES.map(str::to_owned));
        flags.push(format!("--listen-client-http-urls={http}"));
        self.serve(flags).await;

        let plain = format!("http://{}", self.address(Listener::Minimal));
        let mut flags = member_flags(&plain, &self.other_peers[1]);
        flags.push(format!("--listen-client-urls={plain},{}", self.url(Listener::Minimal)));
        flags.push("--enable-grpc-gateway=false".to_owned());
        self.serve(flags).await;
    }

    async fn start_proxies(&mut self) {
        for (listener, mode) in [(Listener::V2Proxy, "on"), (Listener::ReadOnlyV2Proxy, "readonly")]
        {
            let flags = vec![
                format!("--proxy={mode}"),
                format!("--initial-cluster=member={}", self.plain_peer.url()),
                format!("--listen-client-urls={}", self.url(listener)),
            ];
            self.serve(flags).await;
        }

        let mut grpc = etcd("grpc-proxy start --enable-pprof");
        grpc.args(["--endpoints", &self.plain_client.url()]);
        grpc.args(["--listen-addr", &self.address(Listener::GrpcProxy)]);
        grpc.args(["--advertise-client-url", &self.address(Listener::GrpcProxy)]);
        grpc.args(["--metrics-addr", &self.url(Listener::GrpcProxyMetrics)]);
        grpc.args(self.file_flags("client", ""));

        let mut tcp = etcd("gateway start");
        tcp.args(["--endpoints", &self.address(CLIENT)]);
        tcp.args(["--listen-addr", &self.address(Listener::TcpProxy)]);

        for mut command in [grpc, tcp] {
            command.current_dir(self.folder.path()).stderr(Stdio::null());
            self.processes.push(Background(command.spawn().unwrap()));
        }
    }

    async fn serve(&mut self, mut flags: Vec<String>) {
        flags.push(format!("--data-dir={}/{}", self.folder.path().display(), self.servers.len()));
        flags.extend(self.file_flags("client", ""));
        flags.extend(self.file_flags("peer", "peer-"));
        if self.security >= Security::TrustedCa {
            flags.push(format!("--client-cert-allowed-hostname={ALLOWED_HOST}"));
            flags.push("--peer-cert-allowed-cn=root".to_owned());
        }
        if self.security == Security::ClientCertAuth {
            flags.extend(["--client-cert-auth", "--peer-client-cert-auth"].map(str::to_owned));
        }

        let server = Server::start(config::from_flags(flags).unwrap()).unwrap();
        server.ready().await.unwrap();
        self.servers.push(server);
    }

    fn file_flags(&self, side: &str, prefix: &str) -> Vec<String> {
        let folder = self.folder.path().join(side).display().to_string();
        let mut flags = Vec::new();
        if self.security >= Security::Tls {
            flags.push(format!("--{prefix}cert-file={folder}/server.crt"));
            flags.push(format!("--{prefix}key-file={folder}/server.key"));
        }
        if self.security >= Security::TrustedCa {
            flags.push(format!("--{prefix}trusted-ca-file={folder}/{side}.crt"));
            flags.push(format!("--{side}-crl-file={folder}/revoked.crl"));
        }
        flags
    }

    pub fn port(&self, listener: Listener) -> u16 {
        self.ports[listeners().position(|it| it == listener).unwrap()].number()
    }

    fn address(&self, listener: Listener) -> String {
        format!("127.0.0.1:{}", self.port(listener))
    }

    fn url(&self, listener: Listener) -> String {
        let scheme = if self.security == Security::Plain { "http" } else { "https" };
        format!("{scheme}://{}", self.address(listener))
    }

    pub fn ca(&self, listener: Listener) -> &Ca {
        if listener == Listener::Peer { &self.peer_ca } else { &self.client_ca }
    }

    /// A client that the listener accepts.
    pub fn client(&self, listener: Listener, protocol: Protocol) -> Client {
        if self.security == Security::Plain {
            return Client::new(self.port(listener), protocol, None);
        }
        let certificate = self.ca(listener).issue("accepted", &accepted_profile()).unwrap();
        self.tls_client(listener, protocol, Some(&certificate))
    }

    pub fn tls_client(
        &self,
        listener: Listener,
        protocol: Protocol,
        certificate: Option<&Issued>,
    ) -> Client {
        let options = tls::Options {
            trusted_ca_file: Some(self.ca(listener).cert_file.clone()),
            cert_file: certificate.map(|it| it.cert_file.clone()),
            key_file: certificate.map(|it| it.key_file.clone()),
            ..tls::Options::default()
        };
        Client::new(self.port(listener), protocol, Some(options))
    }

    /// A client of the first member without TLS.
    pub fn plain_client(&self) -> Client {
        Client::new(self.plain_client.number(), Protocol::Http1, None)
    }

    /// Calls the first member's JSON gateway, without a token.
    pub async fn call(&self, path: &str, body: &str) -> Response {
        self.plain_client().succeed(&Request::new("POST", path, body)).await
    }

    /// Sets the key `key` to `secret`, and turns v3 auth on. The password of `root` is `pw`.
    pub async fn enable_auth(&self) {
        self.call("/v3/kv/put", r#"{"key":"a2V5","value":"c2VjcmV0"}"#).await;
        self.call("/v3/auth/user/add", r#"{"name":"root","password":"pw"}"#).await;
        self.call("/v3/auth/user/grant", r#"{"user":"root","role":"root"}"#).await;
        self.call("/v3/auth/enable", "{}").await;
    }

    pub async fn token(&self, user: &str) -> String {
        let login = format!(r#"{{"name":"{user}","password":"pw"}}"#);
        self.call("/v3/auth/authenticate", &login).await.field("token").to_owned()
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        self.processes.clear();
        for server in self.servers.iter_mut().rev() {
            server.abort();
        }
    }
}

/// The flags of a sole member. A later flag replaces an earlier one.
fn member_flags(client_url: &str, peer: &Port) -> Vec<String> {
    vec![
        format!("--listen-client-urls={client_url}"),
        format!("--advertise-client-urls={client_url}"),
        format!("--listen-peer-urls={}", peer.url()),
        format!("--initial-advertise-peer-urls={}", peer.url()),
        format!("--initial-cluster=default={}", peer.url()),
        format!("--cors={ALLOWED_ORIGIN}"),
        "--host-whitelist=127.0.0.1".to_owned(),
        "--bcrypt-cost=4".to_owned(),
        "--unsafe-no-fsync".to_owned(),
    ]
}

fn etcd(arguments: &str) -> Command {
    let mut command = Command::new(harness::oxetcd().unwrap().join("etcd"));
    command.args(arguments.split_whitespace());
    command
}
