//! The cluster under test: its members, certificates and backup.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use client::messages::RangeResponse;
use client::{Client, Keys, Tls, TlsOptions};
use harness::pki::{Ca, Profile};
use harness::{Address, Member, Namespaces, ServerOptions, poll};

pub const MEMBERS: usize = 3;
/// The last host runs the restored member.
pub const HOSTS: usize = MEMBERS + 1;
/// The limit of each wait. It only catches a hang.
pub const TIMEOUT: Duration = Duration::from_secs(300);
const METRICS_PORT: u16 = 2381;

/// Short retention, so that each kind of file soon reaches its steady size.
const RETENTION_FLAGS: [&str; 7] = [
    "--snapshot-count=500",
    "--snapshot-catchup-entries=200",
    "--max-wals=2",
    "--backup-log-interval=2s",
    "--backup-full-interval=30s",
    "--backup-retention=1m",
    r#"--log-rotation-config-json={"maxsize": 1, "maxbackups": 2}"#,
];
/// The workload stays far below these, unless the counts drift. Each lease has a new `l/` prefix.
const QUOTAS: &str = "- {prefix: k/, bytes: 16MiB, keys: 1000}\n- {prefix: l/*/, keys: 100}\n";

/// Dropping it kills the members, and then removes their network.
pub struct Site {
    pub members: Vec<Member>,
    pub network: Namespaces,
    /// The certificate of the user `root`.
    pub tls: Tls,
    /// Connected to the first member.
    pub admin: Client,
    pub folder: PathBuf,
    programs: PathBuf,
    ca: Ca,
    renewals: u32,
}

impl Site {
    /// Starts the members, and enables auth.
    pub async fn start(network: Namespaces, programs: &Path, folder: &Path) -> Result<Self> {
        let ca = Ca::new(folder, "ca")?;
        ca.issue("root", &Profile::client("root"))?;
        issue_member_certificate(&ca, &network, "initial.test")?;
        std::fs::write(folder.join("quotas.yaml"), QUOTAS)?;
        std::fs::create_dir(folder.join("backup"))?;

        let members = (0..MEMBERS).map(|host| new_member(&network, host, programs, folder));
        let mut members = members.collect::<Result<Vec<_>>>()?;
        let entries: Vec<_> = members.iter().map(|it| it.address.initial_cluster.clone()).collect();
        for member in &mut members {
            let audit = folder.join(member.name()).join("audit");
            std::fs::create_dir(&audit)?;
            member.address.initial_cluster = entries.join(",");
            member.options.arguments.extend(RETENTION_FLAGS.map(String::from));
            member.options.arguments.extend([
                format!("--audit-log={}/audit.log", audit.display()),
                format!("--quota-file={}/quotas.yaml", folder.display()),
                format!("--backup-url={}", backup_url(folder)),
            ]);
            member.spawn()?;
        }
        members.iter_mut().try_for_each(|member| member.wait_ready_within(TIMEOUT))?;

        let tls = Tls::load(root_tls(folder))?;
        let admin = connect(&members[0].endpoint(), &tls).await?;
        retry("auth is enabled", async || enable_auth(&admin).await).await?;
        Ok(Self {
            members,
            network,
            tls,
            admin,
            folder: folder.to_owned(),
            programs: programs.to_owned(),
            ca,
            renewals: 0,
        })
    }

    pub fn endpoints(&self) -> Vec<String> {
        self.members.iter().map(Member::endpoint).collect()
    }

    /// Fails if a member has exited.
    pub fn wait_ready(&mut self) -> Result<()> {
        self.members.iter_mut().try_for_each(|member| member.wait_ready_within(TIMEOUT))
    }

    /// A linearizable read of all keys at one member.
    pub async fn read_all(&self, endpoint: &str) -> Result<RangeResponse> {
        let client = connect(endpoint, &self.tls).await?;
        retry("a read of all keys", async || Ok(client.get(Keys::all()).await?)).await
    }

    /// Replaces the members' certificate, and waits until each presents the new one.
    pub async fn renew_certificate(&mut self) -> Result<()> {
        self.renewals += 1;
        let name = format!("renewal-{}.test", self.renewals);
        issue_member_certificate(&self.ca, &self.network, &name)?;

        let tls = Tls::load(TlsOptions { server_name: Some(name), ..root_tls(&self.folder) })?;
        for endpoint in self.endpoints() {
            connect(&endpoint, &tls).await?;
        }
        Ok(())
    }

    /// Starts a member from the backup, and compares it with the idle cluster. Returns the number of keys.
    pub async fn check_restore(&self) -> Result<usize> {
        let live = self.read_all(&self.members[0].endpoint()).await?;
        ensure!(!live.kvs.is_empty(), "the clients have written no key");
        let revision = live.header.context("a response has no header")?.revision;
        let has_uploaded =
            |member| metric(member, "oxetcd_backup_revision").is_ok_and(|it| it >= revision as f64);
        poll::within(TIMEOUT, "the backup has the last write", || {
            self.members.iter().any(has_uploaded)
        })?;

        let mut member = new_member(&self.network, MEMBERS, &self.programs, &self.folder)?;
        let mut command = Command::new(self.programs.join("etcdutl"));
        command.args(["snapshot", "restore", &backup_url(&self.folder)]);
        command.args(["--name", member.name()]);
        command.args(["--initial-cluster", &member.address.initial_cluster]);
        command.args(["--initial-advertise-peer-urls", &peer_url(&member.address)]);
        command.arg("--data-dir").arg(&member.options.data_dir);
        let finished = harness::run_within(command, TIMEOUT)?;
        ensure!(finished.code == 0, "{}", finished.err());

        member.spawn()?;
        member.wait_ready_within(TIMEOUT)?;
        let restored = self.read_all(&member.endpoint()).await?;
        ensure!(restored.kvs == live.kvs, "the restored keys differ from revision {revision}");
        member.kill()?;
        member.wipe()?;
        Ok(live.kvs.len())
    }
}

/// Repeats a step, since an election or a busy machine can fail any single request.
pub async fn retry<T>(what: &str, step: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    Box::pin(poll::within_async(TIMEOUT, what, step)).await
}

/// The value of a metric without labels.
pub fn metric(member: &Member, name: &str) -> Result<f64> {
    let body = harness::http_get_at(metrics_address(&member.address), "/metrics")?.body;
    let value = body.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    Ok(value.with_context(|| format!("{} has no metric {name}", member.name()))?.parse()?)
}

pub fn peer_url(address: &Address) -> String {
    format!("https://{}", address.peer)
}

fn metrics_address(address: &Address) -> SocketAddr {
    SocketAddr::new(address.client.ip(), METRICS_PORT)
}

fn backup_url(folder: &Path) -> String {
    format!("file://{}/backup", folder.display())
}

/// A stopped member with mutual TLS, which is alone in its initial cluster.
fn new_member(network: &Namespaces, host: usize, programs: &Path, folder: &Path) -> Result<Member> {
    let name = format!("m{}", host + 1);
    let mut address = network.address(host)?;
    address.initial_cluster = format!("{name}={}", peer_url(&address));
    let mut arguments = vec![
        format!("--listen-client-urls=https://{}", address.client),
        format!("--advertise-client-urls=https://{}", address.client),
        format!("--listen-peer-urls={}", peer_url(&address)),
        format!("--initial-advertise-peer-urls={}", peer_url(&address)),
        format!("--listen-metrics-urls=http://{}", metrics_address(&address)),
    ];
    for prefix in ["--", "--peer-"] {
        arguments.extend([
            format!("{prefix}cert-file={}/member.crt", folder.display()),
            format!("{prefix}key-file={}/member.key", folder.display()),
            format!("{prefix}trusted-ca-file={}/ca.crt", folder.display()),
            format!("{prefix}client-cert-auth"),
        ]);
    }

    let own = folder.join(&name);
    std::fs::create_dir_all(&own)?;
    let options = ServerOptions {
        program: programs.join("etcd"),
        name,
        data_dir: own.join("data"),
        log: own.join("log"),
        arguments,
        variables: Vec::new(),
    };
    Ok(Member::new(options, address, Vec::new()))
}

/// Issues one certificate for all hosts. `dns_name` distinguishes it from the previous one.
fn issue_member_certificate(ca: &Ca, network: &Namespaces, dns_name: &str) -> Result<()> {
    let mut profile = Profile::new("member").hosts(&[dns_name]);
    for host in 0..HOSTS {
        profile.hosts.push(network.address(host)?.client.ip().to_string());
    }
    ca.issue("member", &profile)?;
    Ok(())
}

fn root_tls(folder: &Path) -> TlsOptions {
    TlsOptions {
        cert_file: Some(folder.join("root.crt")),
        key_file: Some(folder.join("root.key")),
        trusted_ca_file: Some(folder.join("ca.crt")),
        ..TlsOptions::default()
    }
}

async fn connect(endpoint: &str, tls: &Tls) -> Result<Client> {
    let dial = async || Ok(Client::connect([endpoint]).tls(tls.clone()).await?);
    Ok(retry("a connection", dial).await?.with_timeout(poll::DEADLINE))
}

/// May be repeated after a failure of any step.
async fn enable_auth(admin: &Client) -> Result<()> {
    if admin.user_list().await?.users.is_empty() {
        admin.user_add_without_password("root").await?;
    }
    admin.user_grant_role("root", "root").await?;
    admin.auth_enable().await?;
    Ok(())
}
