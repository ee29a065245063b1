//! [Every RPC](crate::calls) without a quorum, without a permission, and out of service.
//!
//! No test measures a wait. It begins the calls and then stops the member, so a call that has
//! waited fails as stopped, and any other call has its response.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use env::RealClock;
use harness::poll::{DEADLINE, until_async};
use peer_api::Incoming;
use proto::error::{Error as EtcdError, Status};
use proto::etcdserverpb as pb;
use service::{Caller, Method, Outage, Read, Service};
use types::MemberId;

use crate::auth::{enable_auth, login};
use crate::calls::{self, Access, CLOSED, Call, LEASE, Purpose, Response, Scope};
use crate::fixture::{TestMember, anonymous, refusal};
use crate::tenants::caller;

/// A sole member with the key and the lease of the calls, and without auth.
pub async fn start(name: &str) -> TestMember {
    let member = TestMember::with_options(name, &|options| {
        // A leader that has lost its quorum does not find out during the test.
        options.election_ticks = 1000;
        options.settings.request_timeout = DEADLINE;
        options.settings.strict_reconfig_check = false;
    })
    .await;
    member.version_decided().await;

    let grant = pb::LeaseGrantRequest { ttl: 3600, id: LEASE };
    member.lease_grant(&anonymous(), grant).await.unwrap();
    member.put(&anonymous(), calls::put()).await.unwrap();
    member
}

/// Adds a second voter that never starts, and returns its ID.
pub async fn lose_quorum(member: &TestMember) -> u64 {
    let peer_urls = vec!["http://127.0.0.1:2".to_owned()];
    let request = pb::MemberAddRequest { peer_urls, is_learner: false };
    let added = member.member_add(&caller("root"), request).await.unwrap();

    let id = added.member.unwrap().id;
    let hex = format!("{id:x}");
    until_async("raft counts it", async || member.raft_json().await.unwrap().contains(&hex)).await;
    // Raft has published the effects of one step when it responds in the next.
    member.raft_json().await.unwrap();
    id
}

/// Runs a call up to its first wait.
fn begin(response: &mut Response<'_>) {
    if let Poll::Ready(result) = response.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        *response = Box::pin(std::future::ready(result));
    }
}

async fn result_of(call: &mut Call<'_>) -> Result<(), Status> {
    let result = tokio::time::timeout(DEADLINE / 2, &mut call.response).await;
    result.unwrap_or_else(|_| panic!("{} does not return", call.name))
}

/// Requires that each call fails with this text.
async fn assert_refused(calls: Vec<Call<'_>>, text: &str) {
    let mut wrong = Vec::new();
    for mut call in calls {
        match result_of(&mut call).await {
            Err(error) if error.message.ends_with(text) => {}
            Err(error) if call.method == Method::Observe && error.message == CLOSED => {}
            result => wrong.push(format!("{}: {result:?}", call.name)),
        }
    }
    assert!(wrong.is_empty(), "expected {text:?}: {wrong:#?}");
}

/// Requires that each call reaches its handler. Operators' calls may then fail for their arguments.
async fn assert_served(calls: Vec<Call<'_>>) {
    use EtcdError::{PermissionDenied, UserEmpty};

    for mut call in calls {
        let Err(error) = result_of(&mut call).await else { continue };
        let is_refusal = call.purpose == Purpose::Data
            || Outage::from_text(&error.message).is_some()
            || matches!(EtcdError::from_text(&error.message), Some(PermissionDenied | UserEmpty));
        assert!(!is_refusal, "{}: {error}", call.name);
    }
}

/// Requires that each call waits until the member stops.
async fn assert_wait(member: &TestMember, mut calls: Vec<Call<'_>>) {
    for call in &mut calls {
        begin(&mut call.response);
    }
    member.node().begin_stop();
    assert_refused(calls, EtcdError::Stopped.text()).await;
}

fn select<'a>(
    member: &'a TestMember,
    caller: &'a Caller,
    is_selected: &dyn Fn(&Call<'_>) -> bool,
) -> Vec<Call<'a>> {
    let mut calls = calls::all(&**member, caller);
    calls.retain(is_selected);
    assert!(!calls.is_empty());
    calls
}

#[tokio::test(flavor = "multi_thread")]
async fn member_without_a_quorum_serves_no_write_and_no_linearizable_read() {
    let root = caller("root");
    for member in [start("minority").await, enable_auth(start("minority-auth").await).await] {
        lose_quorum(&member).await;

        assert_served(select(&member, &root, &|call| call.scope == Scope::Local)).await;
        member.try_read(Read::Serializable).await.unwrap();

        let mut health_check = member.try_read(Read::Linearizable);
        begin(&mut health_check);
        assert_wait(&member, select(&member, &root, &|call| call.scope == Scope::Quorum)).await;
        assert_eq!(refusal(health_check.await), Some(EtcdError::Stopped));
    }
}

/// The user or its permission may have been added through another member.
#[tokio::test(flavor = "multi_thread")]
async fn member_without_a_quorum_denies_no_write_and_no_linearizable_read() {
    let member = enable_auth(start("minority-denials").await).await;
    lose_quorum(&member).await;

    let ann = caller("ann");
    let unknown = caller("unknown");
    let mut calls = select(&member, &ann, &|call| match call.method {
        Method::UserGet | Method::RoleGet => true,
        method => {
            method.service() == "etcdserverpb.KV"
                && call.purpose == Purpose::Data
                && call.scope == Scope::Quorum
        }
    });
    calls.extend(select(&member, &unknown, &|call| call.method.service() == "etcdserverpb.Lease"));
    assert_wait(&member, calls).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn call_without_its_permission_is_refused_and_not_proposed() {
    let member = enable_auth(start("denials").await).await;
    let users = [login(&member, "ann").await, caller("ann")];
    let anonymous = anonymous();
    // The certificate does not make up for the token.
    let forged = Caller { token: Some("forged".to_owned()), ..caller("root") };
    let unknown = caller("unknown");
    let applied = member.node().view().index;

    let private = select(&member, &anonymous, &|call| call.access != Access::Public);
    assert_refused(private, EtcdError::UserEmpty.text()).await;
    let with_token = select(&member, &forged, &|call| call.method != Method::Authenticate);
    assert_refused(with_token, EtcdError::InvalidAuthToken.text()).await;
    let leases = select(&member, &unknown, &|call| call.method.service() == "etcdserverpb.Lease");
    assert_refused(leases, EtcdError::PermissionDenied.text()).await;
    for user in &users {
        let for_root = select(&member, user, &|call| call.access == Access::Root);
        assert_refused(for_root, EtcdError::PermissionDenied.text()).await;
    }
    assert_eq!(member.node().view().index, applied);

    assert_served(select(&member, &anonymous, &|call| call.access == Access::Public)).await;
    let reports = |call: &Call<'_>| call.access != Access::Root && call.purpose == Purpose::Report;
    assert_served(select(&member, &unknown, &reports)).await;
    for user in &users {
        assert_served(select(&member, user, &|call| call.access != Access::Root)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_denial_is_in_the_audit_log() {
    let member = enable_auth(start("audited-denials").await).await;
    let log = audit::Log::new(Arc::new(RealClock::new()), "m1", &[]);
    member.node().audit_to(&log);

    let mut lines = String::new();
    for user in ["ann", "unknown"] {
        let caller = caller(user);
        for mut call in select(&member, &caller, &|call| call.access == Access::Root) {
            result_of(&mut call).await.unwrap_err();
            log.take_lines(&mut lines);
            assert!(lines.contains(r#""denied""#), "{}: {lines}", call.name);
            assert!(lines.contains(&format!(r#""user":"{user}""#)), "{}: {lines}", call.name);
        }
    }
}

/// Whether a member that is out of service for this reason must refuse the call or let it wait.
fn holds_back(outage: Outage, call: &Call<'_>) -> bool {
    use Purpose::{ClusterChange, Data, Maintenance};

    let held_back: &[Purpose] = match outage {
        Outage::Repairing | Outage::DiskFull | Outage::Unconfirmed | Outage::NoMajority => &[Data],
        Outage::Diverged | Outage::Claimed | Outage::Duplicate => &[Data, ClusterChange],
        Outage::NotReady | Outage::Removed | Outage::Superseded | Outage::LogConflict => {
            &[Data, ClusterChange, Maintenance]
        }
        other => panic!("{other:?} has no row"),
    };
    held_back.contains(&call.purpose) || outage == Outage::NotReady && call.scope == Scope::Quorum
}

#[tokio::test(flavor = "multi_thread")]
async fn member_out_of_service_returns_no_data() {
    let caller = anonymous();
    // `Joining` ends before the member is opened.
    for outage in Outage::ALL.iter().filter(|outage| **outage != Outage::Joining) {
        let is_held_back = |call: &Call<'_>| holds_back(*outage, call);

        let member = start(outage.name()).await;
        until_async("it is in service", async || member.outage().is_none()).await;
        match outage {
            Outage::Removed => member.node().receive(Incoming::RemovedBy(MemberId(1))),
            _ => member.node().outages().set(*outage, true),
        }

        assert_eq!(member.health().outage, Some(*outage));
        assert_eq!(member.check_ready().is_err(), *outage == Outage::NotReady);
        assert_eq!(member.check_stream(&caller).is_ok(), outage.is_startup());
        // The console shows no data, also during a start.
        for is_starting in [true, *outage == Outage::NotReady] {
            member.node().outages().set(Outage::NotReady, is_starting);
            let refusal = Some(member.outage().unwrap().into());
            assert_eq!(member.children(&caller, "".into(), "".into(), 1).await.err(), refusal);
            assert_eq!(member.key_record(&caller, "k".into(), 0).await.err(), refusal);
        }

        // Raft drops a change of members that follows another at once.
        let is_served = |call: &Call<'_>| {
            !is_held_back(call) && !matches!(call.method, Method::MemberAdd | Method::MemberUpdate)
        };
        assert_served(select(&member, &caller, &is_served)).await;

        let calls = select(&member, &caller, &is_held_back);
        if outage.is_startup() {
            assert_wait(&member, calls).await;
        } else {
            assert_refused(calls, outage.text()).await;
            assert_eq!(member.stream_aborted(&caller).await, (*outage).into());
        }
    }
}

/// Clients are given only the first reason, which must not hide the rules of the second.
#[tokio::test(flavor = "multi_thread")]
async fn member_with_two_outages_serves_only_what_both_allow() {
    use Outage::{DiskFull, Diverged, NotReady, Repairing, Superseded, Unconfirmed};
    const REASONS: [Outage; 6] = [Repairing, Superseded, Diverged, DiskFull, NotReady, Unconfirmed];

    let member = start("two-outages").await;
    until_async("it is in service", async || member.outage().is_none()).await;
    // A call that would wait now fails as stopped.
    member.drain();
    let outages = member.node().outages();

    for requires_leader in [false, true] {
        let caller = Caller { requires_leader, ..anonymous() };
        for pair in REASONS.into_iter().flat_map(|one| REASONS.map(|other| [one, other])) {
            for reason in REASONS {
                outages.set(reason, pair.contains(&reason));
            }

            // A superseded member has no leader, whatever it believes.
            let lacks_leader = requires_leader && pair.contains(&Superseded);
            let is_sample = |call: &Call<'_>| {
                use Method::{AuthStatus, LeaseLeases, MemberList, MemberPromote, Status};
                matches!(
                    call.method,
                    LeaseLeases | MemberPromote | AuthStatus | MemberList | Status
                )
            };
            for mut call in select(&member, &caller, &is_sample) {
                let is_held_back = result_of(&mut call).await.is_err_and(|error| {
                    Outage::from_text(&error.message).is_some()
                        || error == EtcdError::Stopped.into()
                });
                let expected = lacks_leader || pair.iter().any(|outage| holds_back(*outage, &call));
                assert_eq!(is_held_back, expected, "{} in {pair:?}, {caller:?}", call.name);
            }
        }
    }
}
