//! A member with authentication on and every kind of listener, each in plain text and with TLS.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use auth::jwt::{Jwt, Key, Method};
use bytes::Bytes;
use client::{Channel, TlsOptions};
use env::{Clock as _, RealClock, WallTime};
use harness::pki::{Ca, Issued, Profile};
use harness::{Folder, Port};
use prost::Message;
use proto::etcdserverpb as pb;

use super::grpc;
use super::identity::{IDENTITIES, Identity, ROOT_CERTIFICATE, Token};
use super::running::{self, Running, https, port};

/// The value of `--auth-token`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Tokens {
    Simple,
    Jwt,
}

/// A kind of listener.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Listener {
    Client,
    Metrics,
    Peer,
}

pub struct Fixture {
    running: Running,
    metrics: Port,
    /// By [`Listener`].
    tls_ports: [Port; 3],
    /// By common name; `None` is the plain-text listener.
    channels: BTreeMap<Option<&'static str>, Channel>,
    certificates: BTreeMap<&'static str, TlsOptions>,
    signing_key: Issued,
    other_key: Issued,
    /// By user and auth revision.
    logins: BTreeMap<(&'static str, u64), String>,
    /// Every token that was sent.
    tokens: BTreeSet<String>,
    /// The peer URLs of learners that never start.
    reserved: Vec<Port>,
    files: Folder,
}

impl Fixture {
    pub async fn start(tokens: Tokens) -> Self {
        let files = Folder::new("authorization-files").unwrap();
        let ca = Ca::new(files.path(), "ca").unwrap();
        let issue = |file: &str, name| ca.issue(file, &Profile::client(name)).unwrap();
        let (signing_key, other_key) = (issue("jwt", "jwt"), issue("other", "other"));
        let (client, metrics, peer, tls_ports) = (port(), port(), port(), [port(), port(), port()]);
        let mut flags = running::client_tls_flags(&ca);
        flags.extend(flags.clone().iter().map(|flag| flag.replacen("--", "--peer-", 1)));
        flags.extend([
            format!("--listen-client-urls={},{}", client.url(), https(&tls_ports[0])),
            format!("--listen-metrics-urls={},{}", metrics.url(), https(&tls_ports[1])),
            format!("--listen-peer-urls={},{}", peer.url(), https(&tls_ports[2])),
            "--strict-reconfig-check=false".to_owned(),
            format!("--audit-log={}/audit.log", files.path().display()),
            "--audit-reads=app/".to_owned(),
            // Every request is logged, and logged again as slow.
            "--log-level=debug".to_owned(),
            "--warning-unary-request-duration=1ns".to_owned(),
            "--warning-apply-duration=1ns".to_owned(),
        ]);
        if tokens == Tokens::Jwt {
            let key = signing_key.key_file.display();
            flags.push(format!("--auth-token=jwt,sign-method=ES256,priv-key={key},ttl=1h"));
        }
        let running = Running::spawn(running::oxetcd(), &flags, client, peer).ready();
        // Setting the version changes the database's hash.
        e2e::clusters::wait_for_any_version(running.client.number());
        let mut channels = BTreeMap::from([(None, running.channel().await)]);
        running::enable_auth(&channels[&None]).await;
        let mut certificates = BTreeMap::new();
        for name in IDENTITIES.iter().filter_map(|identity| identity.common_name) {
            let options = running::tls_options(&ca.cert_file, &issue(&format!("cn-{name}"), name));
            channels.insert(Some(name), running::tls_channel(&tls_ports[0], options.clone()).await);
            certificates.insert(name, options);
        }
        Self {
            running,
            metrics,
            tls_ports,
            channels,
            certificates,
            signing_key,
            other_key,
            logins: BTreeMap::new(),
            tokens: BTreeSet::new(),
            reserved: Vec::new(),
            files,
        }
    }

    /// The port that an identity calls, and its TLS settings.
    pub fn address(&self, listener: Listener, identity: Identity) -> (u16, Option<TlsOptions>) {
        let tls = identity.common_name.map(|name| self.certificates[name].clone());
        let plain = [&self.running.client, &self.metrics, &self.running.peer];
        let ports = if tls.is_some() { self.tls_ports.each_ref() } else { plain };
        (ports[listener as usize].number(), tls)
    }

    /// Sends a gRPC request that has no placeholders left.
    pub async fn call(&mut self, identity: Identity, call: (&str, &str)) -> Result<Bytes, String> {
        let token = self.token(identity.token).await;
        let mut metadata = Vec::from_iter(token.as_deref().map(|token| ("token", token)));
        metadata.extend(identity.is_via_go_gateway.then_some(("grpcgateway-accept", "*/*")));
        grpc::call(&self.channels[&identity.common_name], call, &metadata).await
    }

    async fn query<T: Message + Default>(&self, method: &str) -> T {
        let root = &self.channels[&ROOT_CERTIFICATE.common_name];
        T::decode(grpc::call(root, (method, "{}"), &[]).await.unwrap()).unwrap()
    }

    /// A hash of the whole database: keys, leases, users, roles, members and alarms.
    pub async fn database_hash(&self) -> u32 {
        self.query::<pb::HashResponse>("Maintenance/Hash").await.hash
    }

    /// The lines that have been written so far.
    pub fn audit_log(&self) -> String {
        std::fs::read_to_string(self.files.path().join("audit.log")).unwrap()
    }

    pub async fn cluster_id(&self) -> u64 {
        self.query::<pb::StatusResponse>("Maintenance/Status").await.header.unwrap().cluster_id
    }

    /// Replaces the placeholders of a request in the table.
    pub async fn expand(&mut self, request: &str) -> String {
        let mut request = request.to_owned();
        if request.contains("$URL") {
            // A new one each time: a member's id follows from its URL, and is never reused.
            let port = port();
            request = request.replace("$URL", &port.url());
            self.reserved.push(port);
        }
        if request.contains("$LEARNER") {
            let members = self.query::<pb::MemberListResponse>("Cluster/MemberList").await.members;
            let id = members.iter().find(|member| member.is_learner).map_or(1, |member| member.id);
            request = request.replace("$LEARNER", &id.to_string());
        }
        if request.contains("$REVISION") {
            let header = self.query::<pb::StatusResponse>("Maintenance/Status").await.header;
            request = request.replace("$REVISION", &header.unwrap().revision.to_string());
        }
        request
    }

    /// Makes a token for the current auth revision.
    pub async fn token(&mut self, token: Token) -> Option<String> {
        if token == Token::None {
            return None;
        }
        let revision = self.query::<pb::AuthStatusResponse>("Auth/AuthStatus").await.auth_revision;
        let now = RealClock::new().wall();
        let token = match token {
            Token::None | Token::Garbage => "canary-token".to_owned(),
            Token::Forged => sign(&self.other_key, now, "root", revision),
            Token::Expired => sign(&self.signing_key, WallTime(now.0 / 2), "root", revision),
            Token::Stale => sign(&self.signing_key, now, "alice", revision - 1),
            Token::Of(user) => match self.logins.get(&(user, revision)) {
                Some(token) => token.clone(),
                None => {
                    let token = running::login(&self.channels[&None], user).await.unwrap();
                    self.logins.insert((user, revision), token.clone());
                    token
                }
            },
        };
        self.tokens.insert(token.clone());
        Some(token)
    }

    /// Fails if a password, a password hash, a token or a private key is in the log, in the metrics
    /// or in `responses`, or if a password is on disk.
    pub fn assert_no_secret_leaked(self, responses: &str) {
        let metrics = harness::http_get(self.metrics.number(), "/metrics").unwrap().body;
        let log = self.running.server.log();
        assert!(log.contains("request stats") && log.contains("apply request took too long"));
        // A bcrypt hash starts with `$2a$`, which is `JDJh` in base64.
        let mut secrets = Vec::from(["canary-", "$2a$", "JDJhJ"].map(str::to_owned));
        // The random part of a simple token, or the signature of a JWT.
        let secret_part = |token: &String| match token.split('.').collect::<Vec<_>>()[..] {
            [_, _, secret] | [secret, ..] => secret.to_owned(),
            [] => unreachable!(),
        };
        secrets.extend(self.tokens.iter().map(secret_part));
        for name in ["jwt.key", "server.key"] {
            let key = std::fs::read_to_string(self.files.path().join(name)).unwrap();
            secrets.push(key.lines().nth(1).unwrap().to_owned());
        }
        let audit = self.audit_log();
        assert!(!audit.contains("stored-value"), "a value is in the audit log");
        for (place, text) in
            [("log", &*log), ("audit log", &audit), ("metrics", &metrics), ("responses", responses)]
        {
            // Most words repeat, and there are hundreds of secrets to search for.
            let words: BTreeSet<&str> = text.split(['"', ' ', '\n']).collect();
            let words = Vec::from_iter(words).join(" ");
            for secret in secrets.iter().filter(|secret| words.contains(*secret)) {
                let line = text.lines().find(|line| line.contains(secret));
                assert_eq!(line, None, "a secret is in the {place}");
            }
        }
        self.running.server.terminate().unwrap();
        assert_no_password_in(&self.running.folder.path().join("data"));
    }
}

fn sign(key: &Issued, now: WallTime, user: &str, revision: u64) -> String {
    let file = std::fs::read(&key.key_file).unwrap();
    let key = Key::private(Method::named("ES256").unwrap(), &file).unwrap();
    let identity = auth::Identity { user: user.to_owned(), revision };
    Jwt::new(key, Duration::from_secs(3600)).sign(now, &identity, None).unwrap()
}

fn assert_no_password_in(path: &Path) {
    if path.is_dir() {
        return path
            .read_dir()
            .unwrap()
            .for_each(|entry| assert_no_password_in(&entry.unwrap().path()));
    }
    let contents = std::fs::read(path).unwrap();
    let has_password = String::from_utf8_lossy(&contents).contains("canary-");
    assert!(!has_password, "a password is in {}", path.display());
}
