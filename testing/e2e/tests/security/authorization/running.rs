//! One server, oxetcd or Go etcd, on ports of its own.

use std::path::{Path, PathBuf};

use client::{Channel, Tls, TlsOptions};
use harness::pki::{Ca, Issued, Profile};
use harness::{Folder, Port, Server, ServerOptions};
use prost::Message;
use proto::etcdserverpb as pb;

use super::grpc;

/// A server and what it needs while it runs.
pub struct Running {
    pub server: Server,
    pub client: Port,
    pub peer: Port,
    pub folder: Folder,
}

pub fn oxetcd() -> PathBuf {
    harness::oxetcd().unwrap().join("etcd")
}

pub fn go_etcd() -> PathBuf {
    harness::reference().unwrap().program("etcd")
}

pub fn port() -> Port {
    Port::take().unwrap()
}

pub fn https(port: &Port) -> String {
    format!("https://127.0.0.1:{}", port.number())
}

impl Running {
    /// Starts the process and does not wait for it.
    pub fn spawn(program: PathBuf, flags: &[String], client: Port, peer: Port) -> Self {
        let folder = Folder::new("authorization").unwrap();
        let fast = ["--bcrypt-cost=4", "--unsafe-no-fsync"].map(str::to_owned);
        let options = ServerOptions {
            program,
            name: "m1".to_owned(),
            data_dir: folder.path().join("data"),
            log: folder.path().join("log"),
            arguments: [&fast, flags].concat(),
            variables: Vec::new(),
        };
        Self { server: Server::spawn(&options, &client, &peer).unwrap(), client, peer, folder }
    }

    pub fn start(program: PathBuf, flags: &[String]) -> Self {
        Self::spawn(program, flags, port(), port()).ready()
    }

    pub fn ready(mut self) -> Self {
        self.server.wait_ready().unwrap();
        self
    }

    pub async fn channel(&self) -> Channel {
        client::connect(&self.client.url(), &e2e::dial_options()).await.unwrap()
    }
}

/// The flags of a client listener that takes users from certificates of `ca`.
pub fn client_tls_flags(ca: &Ca) -> Vec<String> {
    let server = ca.issue("server", &Profile::loopback("server")).unwrap();
    vec![
        format!("--cert-file={}", server.cert_file.display()),
        format!("--key-file={}", server.key_file.display()),
        format!("--trusted-ca-file={}", ca.cert_file.display()),
        "--client-cert-auth".to_owned(),
    ]
}

pub fn tls_options(ca: &Path, certificate: &Issued) -> TlsOptions {
    TlsOptions {
        trusted_ca_file: Some(ca.to_owned()),
        cert_file: Some(certificate.cert_file.clone()),
        key_file: Some(certificate.key_file.clone()),
        ..TlsOptions::default()
    }
}

pub async fn tls_channel(port: &Port, options: TlsOptions) -> Channel {
    client::connect_tls(&https(port), &e2e::dial_options(), &Tls::load(options).unwrap())
        .await
        .unwrap()
}

/// Creates `root`, `alice` with the role `app`, and `bob` with no role, and enables authentication.
pub async fn enable_auth(channel: &Channel) {
    let permission =
        r#"{"name":"app","perm":{"permType":"READWRITE","key":"app/","range_end":"app0"}}"#;
    for call in [
        ("KV/Put", r#"{"key":"app/key","value":"stored-value"}"#),
        ("Auth/UserAdd", r#"{"name":"root","password":"canary-root"}"#),
        ("Auth/UserAdd", r#"{"name":"alice","password":"canary-alice"}"#),
        ("Auth/UserAdd", r#"{"name":"bob","password":"canary-bob"}"#),
        ("Auth/RoleAdd", r#"{"name":"app"}"#),
        ("Auth/RoleGrantPermission", permission),
        ("Auth/UserGrantRole", r#"{"user":"alice","role":"app"}"#),
        ("Auth/UserGrantRole", r#"{"user":"root","role":"root"}"#),
        ("Auth/AuthEnable", "{}"),
    ] {
        grpc::call(channel, call, &[]).await.unwrap();
    }
}

/// Returns a token of one of the users of [`enable_auth`].
pub async fn login(channel: &Channel, user: &str) -> Result<String, String> {
    let request = format!(r#"{{"name":"{user}","password":"canary-{user}"}}"#);
    let response = grpc::call(channel, ("Auth/Authenticate", &request), &[]).await?;
    Ok(pb::AuthenticateResponse::decode(response).unwrap().token)
}
