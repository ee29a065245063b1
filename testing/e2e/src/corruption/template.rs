//! An oxetcd data directory that is copied for each corruption.

use crate::golden::contents::Contents;
use crate::{Api, Member, runtime, server_under_test};
use harness::Folder;
use proto::etcdserverpb::{
    AuthRoleAddRequest, AuthUserAddRequest, AuthUserGrantRoleRequest, CompactionRequest,
    DeleteRangeRequest, LeaseGrantRequest, PutRequest,
};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The only WAL segment.
pub const SEGMENT: &str = "member/wal/0000000000000000-0000000000000000.wal";
/// The bbolt file, relative to the data directory.
pub const DATABASE: &str = "member/snap/db";

/// How the server that wrote the directory was stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StopMode {
    /// By SIGTERM: the database has all writes.
    Terminated,
    /// By SIGKILL: the database lags the WAL.
    Killed,
}

/// The directory and its expected contents.
pub struct Template {
    folder: Folder,
    /// What the server served before it was stopped.
    pub expected: Contents,
}

impl Template {
    /// Has oxetcd write a directory at this cluster version.
    pub fn new(version: &str, mode: StopMode) -> Self {
        Self::of_cluster("etcd-cluster", version, mode)
    }

    /// Like [`new`](Self::new), with this cluster token.
    pub fn of_cluster(token: &str, version: &str, mode: StopMode) -> Self {
        let version = format!("--max-cluster-version={version}");
        let token = format!("--initial-cluster-token={token}");
        let mut flags = vec![&*version, &*token, "--snapshot-count=25", "--bcrypt-cost=4"];
        if mode == StopMode::Killed {
            flags.extend(["--backend-batch-interval=1h", "--backend-batch-limit=1000000"]);
        }
        let mut member = Member::started("template", server_under_test(), &flags);
        let expected = runtime().block_on(async {
            let api = member.api().await;
            fill(&api).await;
            Contents::read(&api, &[api.revision().await]).await
        });
        match mode {
            StopMode::Terminated => assert_eq!(member.terminate(), 128 + 15),
            StopMode::Killed => member.kill(),
        }
        let folder = Folder::new("template-of-damage").unwrap();
        copy(&member.options.data_dir, &folder.path().join("data"));
        Self { folder, expected }
    }

    /// The template's data directory, which must not be modified.
    pub fn data(&self) -> PathBuf {
        self.folder.path().join("data")
    }

    /// A member on a copy of the directory, with the original member's name.
    pub fn member(&self, program: PathBuf) -> Member {
        let member = Member::new("template", program, &["--snapshot-count=25"]);
        let data = &member.options.data_dir;
        copy(&self.data(), data);
        // The corruptions stand for faults of the member's own disk.
        wal::copies::stamp(&env::RealDisk, &data.join("member/wal"), &data.join("member/format"))
            .unwrap();
        member
    }
}

/// Copies a directory recursively, keeping files sparse.
pub fn copy(from: &Path, to: &Path) {
    let mut copy = Command::new("cp");
    let status = copy.arg("-a").arg("--sparse=always").arg(from).arg(to).status().unwrap();
    assert!(status.success(), "copy {}", from.display());
}

/// Writes every kind of data, enough for several snapshots and for branch pages in the database.
async fn fill(api: &Api) {
    let lease = LeaseGrantRequest { ttl: 100_000, id: 7 };
    api.lease.clone().lease_grant(lease).await.unwrap();
    for number in 0..50 {
        put(api, &format!("key {}", number % 20), &[b'0' + number % 10; 150], 0).await;
    }
    for number in 0..3 {
        put(api, &format!("leased {number}"), b"value", 7).await;
    }
    let mut auth = api.auth.clone();
    auth.role_add(AuthRoleAddRequest { name: "r".to_owned() }).await.unwrap();
    let user = AuthUserAddRequest {
        name: "u".to_owned(),
        password: "p".to_owned(),
        ..AuthUserAddRequest::default()
    };
    auth.user_add(user).await.unwrap();
    let grant = AuthUserGrantRoleRequest { user: "u".to_owned(), role: "r".to_owned() };
    auth.user_grant_role(grant).await.unwrap();
    let gone = DeleteRangeRequest { key: "key 3".into(), ..DeleteRangeRequest::default() };
    api.kv.clone().delete_range(gone).await.unwrap();
    let compaction = CompactionRequest { revision: 20, physical: true };
    api.kv.clone().compact(compaction).await.unwrap();
    for number in 0..30 {
        put(api, &format!("long {number}"), &[b'a' + number % 26; 900], 0).await;
    }
}

async fn put(api: &Api, key: &str, value: &[u8], lease: i64) {
    let request = PutRequest {
        key: key.as_bytes().to_vec().into(),
        value: value.to_vec().into(),
        lease,
        ..PutRequest::default()
    };
    api.kv.clone().put(request).await.unwrap();
}
