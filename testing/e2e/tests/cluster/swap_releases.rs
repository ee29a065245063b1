//! For each supported Go release, a cluster with auth and leases is swapped to oxetcd and back, one
//! member at a time. After each swap, all members must have the same contents and enforce auth.
//!
//! In each direction, the first member stays down until it needs a raft snapshot, which only the
//! other implementation can send. The other two members start from their own directories.

use e2e::clusters::started;
use e2e::golden::contents::{Contents, connect};
use e2e::golden::fill::fill;
use e2e::mixed::snapshots;
use e2e::{Api, require_oxetcd, runtime, server_under_test};
use harness::{Cluster, GoRelease, poll};
use proto::etcdserverpb::{
    AuthRoleAddRequest, AuthenticateRequest, CompactionRequest, LeaseGrantRequest,
    LeaseLeasesRequest, LeaseTimeToLiveRequest, PutRequest, RangeRequest,
};
use std::path::PathBuf;
use tonic::Code;

const MEMBERS: usize = 3;

/// In seconds. It outlasts the test.
const LONG_TTL: i64 = 10_000;

/// In seconds.
const SHORT_TTL: i64 = 10;

#[test]
#[ignore = "third-party programs"]
fn go_3_5_is_swapped_and_put_back() {
    swap_and_put_back(GoRelease::V3_5);
}

#[test]
#[ignore = "third-party programs"]
fn newest_go_3_5_is_swapped_and_put_back() {
    swap_and_put_back(GoRelease::V3_5Newest);
}

#[test]
#[ignore = "third-party programs"]
fn go_3_6_is_swapped_and_put_back() {
    swap_and_put_back(GoRelease::V3_6);
}

#[test]
#[ignore = "third-party programs"]
fn go_3_7_is_swapped_and_put_back() {
    swap_and_put_back(GoRelease::V3_7);
}

fn swap_and_put_back(release: GoRelease) {
    require_oxetcd("the reference cannot replace a later release");
    let program = release.etcd().unwrap();
    let flags = [snapshots::flags(release), &["--bcrypt-cost=4"]].concat();
    let cluster = started(vec![program.clone(); MEMBERS], &flags);

    let arguments = cluster.members()[0].options.arguments.clone();
    let go = Implementation { program, arguments: arguments.clone() };
    let oxetcd = Implementation { program: server_under_test(), arguments };

    runtime().block_on(async {
        let expected = fill(&cluster.endpoints()[0]).await;
        let mut swap = Swap { cluster, release, expected };
        swap.all_members_to(&oxetcd).await;
        swap.all_members_to(&go).await;
    });
}

struct Implementation {
    program: PathBuf,
    arguments: Vec<String>,
}

struct Swap {
    cluster: Cluster,
    release: GoRelease,
    /// The contents after the last change.
    expected: Contents,
}

impl Swap {
    async fn all_members_to(&mut self, implementation: &Implementation) {
        for position in 0..MEMBERS {
            let options = &mut self.cluster.member(position).options;
            options.program.clone_from(&implementation.program);
            options.arguments.clone_from(&implementation.arguments);

            if position == 0 {
                self.restart_first_from_snapshot().await;
                self.assert_contents().await;
                expire_lease(&self.root(position).await).await;
            } else {
                self.stop(position);
                self.cluster.start().unwrap();
                self.assert_contents().await;
            }

            assert_auth_is_enforced(&self.cluster.endpoints()[position]).await;
            self.change_through(position).await;
            self.assert_contents().await;
        }
    }

    async fn restart_first_from_snapshot(&mut self) {
        for _ in 0..snapshots::ATTEMPTS_MAX {
            self.stop(0);
            // These changes come first, so that the snapshot holds them and the raft log does not.
            self.change_through(1).await;
            let api = self.root(1).await;
            for _ in 0..snapshots::lag(self.release) {
                api.put(b"missed", b"v").await.unwrap();
            }
            self.expected = Contents::read(&api, &[api.revision().await]).await;

            self.cluster.start().unwrap();
            if snapshots::sender_to(&self.cluster.members()[0]).is_some() {
                return;
            }
        }
        panic!("the swapped member got no snapshot");
    }

    /// Stops a member, and waits until the others serve.
    fn stop(&mut self, position: usize) {
        self.cluster.member(position).terminate().unwrap();
        for other in (0..MEMBERS).filter(|other| *other != position) {
            self.cluster.member(other).wait_ready().unwrap();
        }
    }

    /// Adds a lease with a key and a role, and compacts.
    async fn change_through(&mut self, position: usize) {
        let mut api = self.root(position).await;
        let name = put_leased_key(&api, LONG_TTL).await;
        api.auth.role_add(AuthRoleAddRequest { name }).await.unwrap();

        let revision = api.revision().await;
        api.put(b"as-root", b"first").await.unwrap();
        api.put(b"as-root", b"second").await.unwrap();
        api.kv.compact(CompactionRequest { revision, physical: true }).await.unwrap();
        self.expected = Contents::read(&api, &[revision + 1, revision + 2]).await;
    }

    async fn assert_contents(&self) {
        for (position, member) in self.cluster.members().iter().enumerate() {
            let api = self.root(position).await;
            let found = Contents::read(&api, &self.expected.revisions()).await;
            let what = format!("{} on {}", member.name(), member.options.program.display());
            self.expected.assert_equal(&found, &what);
        }
    }

    /// Connects as root, and waits until no lease has more than its TTL left, as [`Contents::read`]
    /// requires. A new leader adds an election timeout to every lease.
    async fn root(&self, position: usize) -> Api {
        let mut api = connect(&self.cluster.endpoints()[position]).await;
        let listed = api.lease.lease_leases(LeaseLeasesRequest {}).await.unwrap();
        for lease in listed.into_inner().leases {
            poll::until_async("the extension of a lease is used up", async || {
                let request = LeaseTimeToLiveRequest { id: lease.id, keys: false };
                let left = api.lease.lease_time_to_live(request).await.unwrap().into_inner();
                left.ttl <= left.granted_ttl
            })
            .await;
        }
        api
    }
}

/// Grants a lease, attaches a new key to it, and returns the key.
async fn put_leased_key(api: &Api, ttl: i64) -> String {
    let granted = api.lease.clone().lease_grant(LeaseGrantRequest { ttl, id: 0 }).await.unwrap();
    let lease = granted.into_inner().id;
    let key = format!("leased/{lease}");
    let put = PutRequest { key: key.clone().into(), lease, ..PutRequest::default() };
    api.kv.clone().put(put).await.unwrap();
    key
}

/// The leader revokes an expired lease without a client's identity, and every member must apply that.
async fn expire_lease(api: &Api) {
    let key = put_leased_key(api, SHORT_TTL).await;
    poll::until_async("the lease expires", async || count(api, &key).await == Ok(0)).await;
}

async fn assert_auth_is_enforced(endpoint: &str) {
    let mut anonymous = Api::connect(endpoint, None).await;
    assert_eq!(count(&anonymous, "k\0").await, Err(Code::InvalidArgument));

    let login = AuthenticateRequest { name: "alice".to_owned(), password: "alicepw".to_owned() };
    let token = anonymous.auth.authenticate(login).await.unwrap().into_inner().token;
    let alice = Api::connect(endpoint, Some(token)).await;
    assert_eq!(count(&alice, "k\0").await, Ok(1));
    assert_eq!(count(&alice, "as-root").await, Err(Code::PermissionDenied));
    assert_eq!(alice.put(b"k\0", b"v").await.unwrap_err().code(), Code::PermissionDenied);
}

async fn count(api: &Api, key: &str) -> Result<i64, Code> {
    let request = RangeRequest { key: key.to_owned().into(), ..RangeRequest::default() };
    let response = api.kv.clone().range(request).await.map_err(|status| status.code())?;
    Ok(response.into_inner().count)
}
