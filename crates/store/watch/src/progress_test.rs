//! Tests all four causes of a progress notification together, against the list of changes.
//!
//! A client resumes after the revision of a notification. So [`Clients`] requires that a watch has
//! received exactly its events up to that revision, and that the revision is not before its start.

use env::Monotonic;

use super::*;

const STREAMS: u64 = 2;

/// What prompts a notification.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Cause {
    Request,
    Tick,
    Probe,
    StandingRequest,
}

struct Scenario {
    rng: SeededRng,
    clients: Clients,
    now: Monotonic,
    is_denied: bool,
    /// The causes that have led to a notification at once.
    causes: BTreeSet<Cause>,
}

impl Scenario {
    fn new(seed: u64) -> Self {
        let limits = Limits { stream_bytes_max: 450, ..LIMITS };
        let mut clients = Clients::with_limits(STREAMS, limits);
        clients.hub.set_has_peers(true);
        for stream in (0..STREAMS).map(StreamId) {
            clients.event(Event::Connection(stream, CONNECTION));
            clients.event(Event::User(stream, "ann".to_owned()));
        }

        let rng = SeededRng::new(seed);
        Self { rng, clients, now: Monotonic(0), is_denied: false, causes: BTreeSet::new() }
    }

    fn step(&mut self) {
        let stream = StreamId(self.rng.below(STREAMS));
        match self.rng.below(24) {
            0 => self.create(stream),
            1..=4 => {
                self.write();
                self.clients.event(Event::View(self.clients.list.clone()));
            }
            5 => {
                self.write();
                self.clients.event(Event::Replaced(self.clients.list.clone()));
            }
            6 => {
                let is_denied = self.rng.below(3) == 0;
                self.set_denied(is_denied);
            }
            7 | 8 => self.prompt(Cause::Request, stream),
            9 | 10 => self.prompt(Cause::Tick, stream),
            11 | 12 => self.prompt(Cause::Probe, stream),
            13 | 14 => self.prompt(Cause::StandingRequest, stream),
            15..=19 => self.clients.take(stream),
            _ => self.clients.catch_up_once(),
        }
    }

    /// Creates a watch that starts now, in the past or in the future.
    fn create(&mut self, stream: StreamId) {
        if self.is_denied {
            return;
        }

        let start_revision = self.rng.below(self.clients.list.revision as u64 + 8) as i64;
        let create = Create { prev_kv: self.rng.below(2) == 0, ..pods(start_revision) };
        self.clients.pending_creates.entry(stream).or_default().push(create.clone());
        self.clients.event(Event::Create(stream, create));
    }

    fn write(&mut self) {
        let list = &mut self.clients.list;
        for _ in 0..=self.rng.below(3) {
            list.revision += 1;
            let revision = list.revision;
            let folder = if self.rng.below(2) == 0 { "pods" } else { "other" };
            let key = Bytes::from(format!("{folder}/{revision}"));
            let kv =
                mvccpb::KeyValue { key: key.clone(), mod_revision: revision, ..Default::default() };
            let kv = kv.encode_to_vec().into();
            let change = Change { revision, key, kind: Kind::Put, creates: true, kv };
            Rc::make_mut(&mut list.changes).push(change);
        }
    }

    fn set_denied(&mut self, is_denied: bool) {
        self.is_denied = is_denied;
        let permissions = Uniform(is_denied.then_some(Denial::NotGranted));
        self.clients.event(Event::Permissions(Arc::new(permissions)));
    }

    fn prompt(&mut self, cause: Cause, stream: StreamId) {
        let hub = &mut self.clients.hub;
        let actions = match cause {
            Cause::Request => hub.handle(Event::Progress(stream)).unwrap(),
            Cause::Tick => hub.handle(Event::ProgressTick(stream.0)).unwrap(),
            Cause::Probe => {
                // A read may see a write before the hub does.
                let read_at = self.clients.list.revision + self.rng.below(2) as i64;
                let _ = hub.probes.record(CONNECTION, "pods".into(), read_at);
                hub.respond_to_probes()
            }
            Cause::StandingRequest => {
                self.now = self.now + Duration::from_millis(10);
                hub.respond_to_standing_requests(self.now)
            }
        };

        for (_, revision) in positions(actions.clone()) {
            assert_eq!(revision, self.clients.list.revision, "{cause:?}");
            self.causes.insert(cause);
        }
        self.clients.perform(actions);
    }
}

#[test]
fn progress_of_any_cause_follows_all_events_up_to_its_revision() {
    let mut causes = BTreeSet::new();
    for seed in seeds() {
        println!("seed {seed}");
        let mut scenario = Scenario::new(seed);
        for _ in 0..150 {
            scenario.step();
        }
        causes.append(&mut scenario.causes);

        scenario.set_denied(false);
        let clients = &mut scenario.clients;
        clients.drain_all();
        for watch in clients.watches.values() {
            assert_eq!(watch.events, clients.list.expected(watch));
        }
    }

    assert_eq!(causes.len(), 4, "{causes:?}");
}

#[test]
fn waiting_progress_request_gets_its_response_when_the_lagging_watcher_is_cancelled() {
    let mut fixture = Fixture::new([pods(0)]);
    fixture.put(&["pods/a"]);
    fixture.handle(Event::Create(STREAM, pods(2)));
    assert_eq!(fixture.handle(Event::Progress(STREAM)), 0);

    let actions = fixture.hub.handle(Event::Cancel(STREAM, 1)).unwrap();
    assert_eq!(positions(actions), [(1, 2), (response::NO_WATCH, 2)]);
}
