//! Where a learner requests its promotion, and when it takes itself for promoted.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use env::{RealRng, Task, Tasks, Work};
use futures_util::FutureExt as _;
use membership::{Attributes, Change, Member};
use node::stepped::{SteppedNode, Worker};
use peer_api::{Alone, Incoming};
use proto::etcdserverpb as pb;
use proto::raftpb::{Entry, EntryType, Message, MessageType};
use simenv::{SimClock, SimDisk};
use types::MemberId;

use super::*;
use startup::empty_start::{Call, CallError, Connection, Host};

/// How the member at a client URL responds to a promotion.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Response {
    Down,
    Denied,
    NotReady,
    Promoted,
}

/// The servers by client URL, and the URLs at which a user has logged in.
#[derive(Clone, Default)]
struct Servers {
    responses: Vec<(String, Response)>,
    logins: Arc<Mutex<Vec<String>>>,
}

fn failure(known: Option<EtcdError>) -> CallError {
    CallError { outage: None, known, text: String::new(), cause: String::new() }
}

impl Host for Servers {
    fn read_credentials(&self) -> Result<(), String> {
        Ok(())
    }

    fn connect<'a>(&'a self, url: &'a str, login: Login) -> Call<'a, Box<dyn Connection>> {
        if login == Login::User {
            self.logins.lock().unwrap().push(url.to_owned());
        }
        let (_, response) = *self.responses.iter().find(|(known, _)| known == url).unwrap();
        Box::pin(async move {
            match response {
                Response::Down => Err(failure(None)),
                _ => Ok(Box::new(response) as Box<dyn Connection>),
            }
        })
    }

    fn sleep(&self, _: Duration) -> Task {
        unreachable!("one attempt does not pause")
    }

    fn random(&self) -> u64 {
        unreachable!("a promotion needs no randomness")
    }
}

impl Connection for Response {
    fn status(&self) -> Call<'_, pb::StatusResponse> {
        Box::pin(async { Ok(pb::StatusResponse::default()) })
    }

    fn promote(&self, _: MemberId) -> Call<'_, ()> {
        Box::pin(std::future::ready(match self {
            Self::Promoted => Ok(()),
            Self::NotReady => Err(failure(Some(EtcdError::LearnerNotReady))),
            Self::Denied | Self::Down => Err(failure(Some(EtcdError::PermissionDenied))),
        }))
    }

    fn member_list(&self) -> Call<'_, pb::MemberListResponse> {
        unreachable!("a running member knows the members")
    }

    fn add(&self, _: Vec<String>, _: bool) -> Call<'_, pb::MemberAddResponse> {
        unreachable!("a promotion adds no member")
    }

    fn remove(&self, _: MemberId) -> Call<'_, ()> {
        unreachable!("a promotion removes no member")
    }
}

/// Runs no background task, and lets no timer expire.
struct NoTasks;

impl Tasks for NoTasks {
    fn spawn(&self, _: Task) {}

    fn spawn_blocking(&self, _: Work) {}

    fn sleep(&self, _: Duration) -> Task {
        Box::pin(std::future::pending())
    }
}

fn step_all(member: &mut SteppedNode) {
    for worker in Worker::ALL.repeat(8) {
        if member.due(worker).is_some()
            && let Some(io) = member.step(worker)
        {
            member.deliver(io);
        }
    }
}

/// The member `default`, whose leader has this name and client URL.
fn member_led_by(name: &str, client_url: &str) -> SteppedNode {
    let env = node::Env {
        disk: Arc::new(SimDisk::new()),
        clock: Arc::new(SimClock::new()),
        tasks: Arc::new(NoTasks),
        network: Arc::new(Alone),
        randomness: Arc::new(|| Box::new(RealRng)),
    };
    let options = node::Options {
        paths: data_dir::Paths::new("/data".as_ref(), None),
        initial_cluster: "default=http://localhost:2380,other=http://other:2380".to_owned(),
        segment_bytes: 16 << 10,
        allow_empty_start: true,
        ..node::Options::default()
    };
    let started = SteppedNode::start(&env, &Default::default(), &options).now_or_never();
    let mut member = started.unwrap().unwrap();
    step_all(&mut member);

    // The leader replicates its own addition.
    let leader = Member {
        id: MemberId(9),
        peer_urls: vec!["http://leader:2380".to_owned()],
        is_learner: false,
        attributes: Attributes { name: name.to_owned(), client_urls: vec![client_url.to_owned()] },
    };
    let data = Change::Add(leader).to_conf_change(1).encode_to_vec().into();
    let append = Message {
        message_type: MessageType::App,
        from: 9,
        to: member.node().member_id().get(),
        term: 2,
        log_term: 1,
        index: 2,
        entries: vec![Entry { index: 3, term: 2, entry_type: EntryType::ConfChange, data }],
        commit: 3,
        ..Message::default()
    };
    member.node().receive(Incoming::Message(Box::new(append)));
    step_all(&mut member);
    member
}

/// Whether an attempt succeeds, and where it logs in. All URLs but the first are those of `--join`.
fn run_attempt(node: &Node, responses: Vec<(String, Response)>) -> (bool, Vec<String>) {
    let urls = responses[1..].iter().map(|(url, _)| url.parse().unwrap()).collect();
    let servers = Servers { responses, ..Servers::default() };
    let endpoints = Endpoints { urls, host: Box::new(servers.clone()) };

    let is_promoted = attempt(&endpoints, node).now_or_never().unwrap().is_ok();
    let logins = servers.logins.lock().unwrap().clone();
    (is_promoted, logins)
}

#[test]
fn learner_is_promoted_exactly_if_the_first_member_to_decide_accepts() {
    let all = [Response::Down, Response::Denied, Response::NotReady, Response::Promoted];
    for (leader_scheme, join_scheme) in [("http", "http"), ("https", "https"), ("http", "https")] {
        let urls = [
            format!("{leader_scheme}://leader:2379"),
            format!("{join_scheme}://a:2379"),
            format!("{join_scheme}://b:2379"),
        ];
        let member = member_led_by("leader", &urls[0]);

        for number in 0..64 {
            let responses = [all[number % 4], all[number / 4 % 4], all[number / 16]];
            let servers: Vec<_> = urls.iter().cloned().zip(responses).collect();

            // The leader comes first, unless that would send the password in plain text.
            let usable = &servers[usize::from(leader_scheme != join_scheme)..];
            let mut expected = (false, Vec::new());
            for (url, response) in usable.iter().filter(|it| it.1 != Response::Down) {
                expected.0 = *response == Response::Promoted;
                expected.1.push(url.clone());
                if *response != Response::Denied {
                    break;
                }
            }
            assert_eq!(run_attempt(&member.node(), servers.clone()), expected, "{servers:?}");
        }
    }
}

#[test]
fn learner_with_another_members_name_requests_no_promotion() {
    let member = member_led_by("default", "http://leader:2379");
    let servers = ["http://leader:2379", "http://a:2379"].map(|it| (it.into(), Response::Promoted));
    assert_eq!(run_attempt(&member.node(), servers.to_vec()), (false, Vec::new()));
}
