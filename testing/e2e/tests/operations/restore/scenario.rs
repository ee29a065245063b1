//! A cluster with a backup and a load, and the restores that are compared with it.
//!
//! A background task writes transactions all the time. The test itself changes leases and users,
//! compacts and kills, and after each change records the contents at a random revision. Any request
//! may fail, so the expected contents are read from the live cluster and never predicted.

use client::{Client, Compare, Delete, Error, Keys, Put};
use harness::{Cluster, ClusterOptions, Finished, Member, Network, http_get_at, poll};
use proto::authpb::permission::Type::Readwrite;
use serde_json::Value;
use std::hash::{BuildHasher as _, RandomState};
use std::path::PathBuf;
use std::process::Command;
use tokio::task::JoinHandle;

use super::contents::{Contents, PASSWORD, Unversioned, connect};

const VOTERS: usize = 3;
/// The revisions from which one is picked at random.
const WINDOW_REVISIONS: i64 = 8;

/// A store, as members and `etcdutl` reach it.
pub struct Backup {
    pub url: String,
    pub variables: Vec<(String, String)>,
}

impl Backup {
    /// Makes a stopped member upload to the store.
    pub fn configure(&self, member: &mut Member) {
        let flags = [format!("--backup-url={}", self.url), "--backup-log-interval=200ms".into()];
        member.options.arguments.extend(flags);
        member.options.variables.clone_from(&self.variables);
    }

    fn etcdutl(&self, action: &str, flags: &[String]) -> Result<Finished, String> {
        let mut command = harness::etcdutl();
        command.args(["snapshot", action, &self.url]).args(flags).envs(self.variables.clone());
        run(command)
    }

    /// Waits until one range reaches `revision`, and is the only one.
    pub fn wait_for(&self, revision: i64) -> Value {
        poll::until("the backup reaches a revision without a gap", || {
            let listed = self.etcdutl("list", &["-w=json".to_owned()])?.out();
            match &serde_json::from_str::<Vec<Value>>(&listed).unwrap()[..] {
                [range] if range["lastRevision"].as_i64() >= Some(revision) => Ok(range.clone()),
                _ => Err(listed),
            }
        })
    }

    /// Restores a member of a new cluster. Returns the flags that `etcdutl` prints for the others.
    fn restore(&self, cluster: &Cluster, position: usize, point: &[String]) -> Vec<String> {
        let member = &cluster.members()[position];
        let flags = [
            format!("--name={}", member.name()),
            format!("--data-dir={}", member.options.data_dir.display()),
            format!("--initial-advertise-peer-urls={}", member.peer_url()),
            format!("--initial-cluster={}", cluster.initial_cluster()),
            // The history is compared too.
            "--bump-revision=0".to_owned(),
        ];
        let output = self.etcdutl("restore", &[&flags, point].concat()).unwrap().out();
        let line = output[output.find("--timeline").unwrap()..].lines().next().unwrap();
        line.split(' ').map(str::to_owned).collect()
    }
}

fn run(command: Command) -> Result<Finished, String> {
    let finished = harness::finish(command);
    if finished.code == 0 { Ok(finished) } else { Err(finished.err()) }
}

fn cluster_of(programs: Vec<PathBuf>) -> Cluster {
    let arguments = ["--bcrypt-cost=4", "--strict-reconfig-check=false"].map(String::from).into();
    Cluster::new(&ClusterOptions { programs, arguments, network: Network::Loopback }).unwrap()
}

/// Three stopped voters.
pub fn cluster(program: PathBuf) -> Cluster {
    cluster_of(vec![program; VOTERS])
}

fn random() -> u64 {
    RandomState::new().hash_one(())
}

/// Repeats a request until it succeeds, or fails because an earlier attempt has.
async fn ensure<T>(done: &str, mut request: impl AsyncFnMut() -> Result<T, Error>) {
    poll::until_async("a request succeeds", async || match request().await {
        Err(error) if !error.to_string().contains(done) => Err(error),
        _ => Ok(()),
    })
    .await;
}

async fn write_transactions(client: Client) {
    for number in 0_u64.. {
        let key = |offset| format!("load/{}", (number * 7 + offset) % 23);
        let txn = client.txn().when(Compare::missing(key(0)));
        let txn = txn.then(Put::new(key(0), number.to_string())).then(Put::new(key(1), "second"));
        // A request fails with its member, or with a change of the auth revision.
        let _ = txn.otherwise(Delete::new(key(0))).await;
        e2e::write_pause().await;
    }
}

/// A running cluster, and the contents that it had.
pub struct Scenario {
    cluster: Cluster,
    backup: Backup,
    writer: JoinHandle<()>,
    leases: Vec<i64>,
    expected: Vec<Contents>,
}

impl Scenario {
    /// Waits for the first full snapshot, enables authentication, and starts the load.
    pub async fn start(cluster: Cluster, backup: Backup) -> Self {
        backup.wait_for(1);
        let voters = cluster.endpoints()[..VOTERS].to_vec();
        let client = e2e::connect(voters.clone()).await;
        ensure("already exists", async || client.user_add("root", PASSWORD).await).await;
        ensure("already exists", async || client.role_add("root").await).await;
        poll::until_async("a grant", async || client.user_grant_role("root", "root").await).await;
        ensure("user name is empty", async || client.auth_enable().await).await;
        let writer = tokio::spawn(write_transactions(connect(voters).await));
        Self { cluster, backup, writer, leases: Vec::new(), expected: Vec::new() }
    }

    /// The timeline of the backup.
    pub fn timeline(&self) -> String {
        self.backup.wait_for(1)["timeline"].as_str().unwrap().to_owned()
    }

    /// Runs `etcdctl backup now`.
    pub fn back_up_now(&self) {
        poll::until("a full snapshot", || {
            let mut command = harness::etcdctl_at(&self.cluster.members()[0].endpoint());
            command.args(["backup", "now"]).arg(format!("--user=root:{PASSWORD}"));
            run(command)
        });
    }

    /// Writes values that do not compress.
    pub async fn write_random_bytes(&self, bytes: u64) {
        let client = self.client().await;
        for number in 0..bytes >> 20 {
            let mut value = vec![0; 1 << 20];
            aws_lc_rs::rand::fill(&mut value).unwrap();
            let key = format!("random/{number}");
            poll::until_async("a put", async || client.put(&key, &value).await).await;
        }
    }

    /// A client of a random voter.
    async fn client(&self) -> Client {
        connect(vec![self.cluster.members()[random() as usize % VOTERS].endpoint()]).await
    }

    /// Makes one change of each kind and kills the leader. Records three revisions.
    pub async fn round(&mut self) {
        self.change_leases().await;
        self.change_users().await;
        self.record().await;

        let (client, revision) = (self.client().await, self.expected.last().unwrap().revision);
        ensure("compacted", async || client.compact(revision - 2).await).await;
        self.change_leases().await;
        self.record().await;

        let leader = poll::until("a leader", || self.leader());
        self.cluster.member(leader).kill().unwrap();
        poll::until("another leader", || self.leader());
        self.cluster.member(leader).start().unwrap();
        self.change_users().await;
        self.record().await;
    }

    /// The metrics need no token, which a restarted member would not know.
    fn leader(&self) -> Option<usize> {
        self.cluster.members().iter().position(|member| {
            let metrics =
                member.is_running().then(|| http_get_at(member.address.client, "/metrics"));
            metrics
                .is_some_and(|it| it.is_ok_and(|it| it.body.contains("\netcd_server_is_leader 1")))
        })
    }

    /// Grants a lease with keys, and revokes every second one later.
    async fn change_leases(&mut self) {
        let client = self.client().await;
        let id = poll::until_async("a grant", async || client.lease_grant(3600).await).await.id;
        for key in [format!("load/leased/{id}"), "load/moved".to_owned()] {
            poll::until_async("a put", async || client.put(&key, "leased").lease(id).await).await;
        }
        self.leases.push(id);
        if let [.., older, _] = self.leases[..]
            && self.leases.len().is_multiple_of(2)
        {
            ensure("not found", async || client.lease_revoke(older).await).await;
        }
    }

    /// Adds a user with a role, and deletes the previous user.
    async fn change_users(&self) {
        let client = self.client().await;
        let name = format!("user-{}", self.expected.len());
        ensure("already exists", async || client.user_add(&name, PASSWORD).await).await;
        ensure("already exists", async || client.role_add(&name).await).await;
        let permit =
            async || client.role_grant_permission(&name, Keys::prefix(&name), Readwrite).await;
        poll::until_async("a permission", permit).await;
        poll::until_async("a grant", async || client.user_grant_role(&name, &name).await).await;
        if let Some(previous) = self.expected.len().checked_sub(2) {
            ensure("not found", async || client.user_delete(&format!("user-{previous}")).await)
                .await;
        }
    }

    /// Records the contents at a random revision of the load.
    async fn record(&mut self) {
        let client = self.client().await;
        let newest = async || {
            let read = poll::until_async("a read", async || client.get("key").await).await;
            read.header.unwrap().revision
        };
        let contents = poll::until_async("the contents at a revision", async || {
            let before = Unversioned::read(&client).await?;
            let revision = newest().await + 1 + (random() % WINDOW_REVISIONS as u64).cast_signed();
            poll::until_async("the load writes", async || newest().await >= revision).await;
            let contents = Contents::read(&client, revision).await?;
            // A request that had timed out may still have been applied.
            anyhow::ensure!(contents.unversioned == before, "leases or users have changed");
            Ok(contents)
        });
        self.expected.push(contents.await);
    }

    /// Kills all members under load and removes their data. Then restores every recorded revision,
    /// and the newest point as a cluster.
    pub async fn destroy_and_restore(self) {
        let Self { cluster, backup, writer, expected, .. } = self;
        let (program, last) =
            (cluster.members()[0].options.program.clone(), expected.last().unwrap());
        backup.wait_for(last.revision);
        poll::until("the backup has a hash after the first round", || {
            let verified = backup.etcdutl("verify", &["-w=json".to_owned()]);
            let verified =
                verified.inspect_err(|error| assert!(!error.contains("differs"), "{error}"));
            let revision =
                serde_json::from_str::<Value>(&verified?.out()).unwrap()[0]["revision"].as_i64();
            (revision >= Some(expected[0].revision)).then_some(()).ok_or(format!("{revision:?}"))
        });
        drop(cluster);
        writer.abort();
        backup.etcdutl("verify", &[]).unwrap();

        for contents in &expected {
            let mut single = cluster_of(vec![program.clone()]);
            backup.restore(&single, 0, &[format!("--to-revision={}", contents.revision)]);
            single.start().unwrap();
            assert_eq!(&Contents::of(single.members()[0].endpoint()).await, contents);
        }

        let mut cluster = self::cluster(program);
        let point = backup.restore(&cluster, 0, &[]);
        (1..VOTERS)
            .for_each(|position| assert_eq!(backup.restore(&cluster, position, &point), point));
        cluster.start().unwrap();
        let newest = Contents::of(cluster.members()[0].endpoint()).await;
        for endpoint in cluster.endpoints().split_off(1) {
            assert_eq!(Contents::of(endpoint).await, newest);
        }
        let client = connect(cluster.endpoints()).await;
        let read =
            poll::until_async("a read", async || Contents::read(&client, last.revision).await);
        assert_eq!(&read.await, last);
        println!("restored {} revisions of {}", expected.len(), newest.revision);
    }
}
