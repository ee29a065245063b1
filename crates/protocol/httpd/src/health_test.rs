//! Tests `/health`, `/livez` and `/readyz` in every state of a member, against the manual's table
//! of what each of them promises (`docs/metrics.md`).

use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::FutureExt;
use service::stream::Boxed;
use service::table::types::*;
use service::{Caller, Error, Health, Reply, Versions, WatchStream};

use super::*;
use crate::Endpoints;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Leader {
    Known,
    /// A short election is under way, and will succeed.
    Elected,
    Missing,
}

#[derive(Clone, Copy, Debug)]
struct State {
    alarms: &'static [&'static str],
    leader: Leader,
    outage: Option<Outage>,
    is_learner: bool,
    reads_store: bool,
    reaches_quorum: bool,
    has_all_peers: bool,
}

impl State {
    fn all() -> Vec<Self> {
        let alarm_lists: [&[&str]; 6] = [
            &[],
            &["NOSPACE"],
            &["CORRUPT"],
            &["NOSPACE", "NOSPACE"],
            &["NOSPACE", "CORRUPT"],
            &["CORRUPT", "NOSPACE"],
        ];
        let mut states = Vec::new();
        for alarms in alarm_lists {
            for leader in [Leader::Known, Leader::Elected, Leader::Missing] {
                for outage in [None, Some(Outage::NotReady), Some(Outage::Diverged)] {
                    states.extend((0..16).map(|bits| Self {
                        alarms,
                        leader,
                        outage,
                        is_learner: bits & 1 != 0,
                        reads_store: bits & 2 != 0,
                        reaches_quorum: bits & 4 != 0,
                        has_all_peers: bits & 8 != 0,
                    }));
                }
            }
        }
        states
    }

    /// Whether each check must pass.
    fn promises(self) -> [(&'static str, bool); 14] {
        let has_no_alarm = self.alarms.is_empty();
        let is_intact = !self.alarms.contains(&"CORRUPT");
        let is_alive = self.reads_store;
        let serves_reads = is_alive && self.reaches_quorum && self.outage.is_none();
        let is_led = self.leader != Leader::Missing;
        let is_ready = serves_reads && is_intact && !self.is_learner;
        [
            ("/livez", is_alive),
            ("/livez/serializable_read", is_alive),
            ("/readyz", is_ready),
            ("/readyz?verbose", is_ready),
            ("/readyz?include=peer_connections", is_ready && self.has_all_peers),
            ("/readyz?exclude=non_learner", serves_reads && is_intact),
            ("/readyz?exclude=data_corruption&exclude=non_learner", serves_reads),
            ("/readyz/linearizable_read", serves_reads),
            ("/readyz/serializable_read", is_alive && self.outage.is_none()),
            ("/readyz/data_corruption", is_intact),
            ("/health", serves_reads && is_led && has_no_alarm),
            ("/health?serializable=false", serves_reads && is_led && has_no_alarm),
            ("/health?serializable=true", is_alive && has_no_alarm),
            ("/health?exclude=NOSPACE", serves_reads && is_led && is_intact),
        ]
    }
}

/// A member that serves no RPC.
struct Member {
    state: std::sync::Mutex<State>,
    has_waited_for_election: AtomicBool,
}

macro_rules! no_rpcs {
    ($($service:literal { $(
        $method:ident $columns:tt
        $(=> $name:ident($request:ty) -> $reply:ty, $handler:path, $proxy:ident)?;
    )* })*) => {
        $($($(
            fn $name<'a>(&'a self, _: &'a Caller, _: $request) -> Boxed<'a, Result<$reply, Error>> {
                unreachable!()
            }
        )?)*)*
    };
}

impl Service for Member {
    service::with_rpc_table!(no_rpcs);

    fn health(&self) -> Health {
        let state = *types::locked(&self.state);
        let has_leader = match state.leader {
            Leader::Known => true,
            Leader::Elected => self.has_waited_for_election.load(Ordering::Relaxed),
            Leader::Missing => false,
        };
        Health {
            alarms: state.alarms.to_vec(),
            has_leader,
            outage: state.outage,
            is_learner: state.is_learner,
            unconnected_peers: if state.has_all_peers { vec![] } else { vec!["2".to_owned()] },
            ..Health::default()
        }
    }

    fn wait_for_election(&self) -> Boxed<'_, ()> {
        Box::pin(async { self.has_waited_for_election.store(true, Ordering::Relaxed) })
    }

    /// Like that of a real member, this read ignores outages and alarms.
    fn try_read(&self, read: Read) -> Boxed<'_, Result<(), Error>> {
        let state = *types::locked(&self.state);
        let succeeds = state.reads_store && (read == Read::Serializable || state.reaches_quorum);
        Box::pin(ready(if succeeds { Ok(()) } else { Err(Outage::Repairing.into()) }))
    }

    fn lease_keep_alive<'a>(
        &'a self,
        _: &'a Caller,
        _: pb::LeaseKeepAliveRequest,
    ) -> Boxed<'a, Result<pb::LeaseKeepAliveResponse, Error>> {
        unreachable!()
    }

    fn watch<'a>(&'a self, _: &'a Caller) -> Boxed<'a, Result<WatchStream, Error>> {
        unreachable!()
    }

    fn check_stream(&self, _: &Caller) -> Result<(), Error> {
        unreachable!()
    }

    fn stream_aborted<'a>(&'a self, _: &'a Caller) -> Boxed<'a, Error> {
        unreachable!()
    }

    fn versions(&self) -> Versions {
        unreachable!()
    }

    fn raft_json(&self) -> Boxed<'_, Option<String>> {
        unreachable!()
    }
}

struct Fixture {
    member: Arc<Member>,
    endpoints: Endpoints<Member>,
}

impl Fixture {
    fn new() -> Self {
        let state = State::all()[0].into();
        let member = Arc::new(Member { state, has_waited_for_election: false.into() });
        let endpoints = Endpoints::new(Arc::clone(&member), Registry::new(), String::new);
        Self { member, endpoints }
    }

    fn get(&self, state: State, target: &str) -> (StatusCode, String) {
        *types::locked(&self.member.state) = state;
        self.member.has_waited_for_election.store(false, Ordering::Relaxed);

        let request = http::Request::get(target).header("host", "member").body(()).unwrap();
        let reply = self.endpoints.call(&request.into_parts().0).now_or_never().unwrap();
        let status = reply.status();
        let body = http_body_util::BodyExt::collect(reply.into_body()).now_or_never().unwrap();
        (status, String::from_utf8(body.unwrap().to_bytes().to_vec()).unwrap())
    }
}

#[test]
fn each_check_passes_exactly_in_the_states_that_the_manual_names() {
    let fixture = Fixture::new();
    for state in State::all() {
        for (target, passes) in state.promises() {
            let (status, body) = fixture.get(state, target);
            let expected = if passes { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
            assert_eq!(status, expected, "{target} in {state:?}");

            // Older tools read only the body.
            if target.starts_with("/health") {
                assert!(body.contains(&format!(r#""health":"{passes}""#)), "{body} in {state:?}");
            }
        }
    }
}

#[test]
fn misspelled_check_does_not_pass() {
    let fixture = Fixture::new();
    for target in ["/readyz/linearizable", "/livez/linearizable_read"] {
        assert_eq!(fixture.get(State::all()[0], target).0, StatusCode::NOT_FOUND, "{target}");
    }
}
