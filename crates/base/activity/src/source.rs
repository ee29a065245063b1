//! The sender of requests, and the counting of its unary calls.

use std::any::Any;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use env::Monotonic;
use proto::oxetcd::v1::{RequestWaits, SlowRequest};
use types::locked;

use crate::counts::Counts;
use crate::message::{self, Kind};
use crate::sketch::{Label, Name};
use crate::slow::Slow;
use crate::tables::Sender;
use crate::timeline::{Period, Span};
use crate::{Activity, Cause, Outcome, shortened};

/// The length at which a user's name is cut.
const USER_BYTES_MAX: usize = 96;

/// A connection with one set of credentials. Its row names are built and hashed once.
pub struct Source {
    activity: Arc<Activity>,
    address: Arc<str>,
    certificate: Option<Arc<str>>,
    /// The client's row while the user is unknown.
    anonymous: Label,
    identity: OnceLock<Identity>,
    /// The raft index of the write that is about to finish, or zero.
    applied: AtomicU64,
    /// When the last queued write that has finished left the queue of proposals.
    admitted: AtomicU64,
    /// The last wait of a write for the quota of its prefix.
    quota_wait: Mutex<Period>,
}

struct Identity {
    user: String,
    user_row: Label,
    client_row: Label,
}

/// A unary call in progress.
pub struct Call {
    kind: Kind,
    /// Such a call is counted only if it fails.
    reads_activity: bool,
    key: Option<Bytes>,
    received_bytes: usize,
    start: Monotonic,
    /// When a response in pieces began to be sent.
    sending: Option<Monotonic>,
    /// The raft index of a finished write; zero if it is unknown.
    index: u64,
}

impl Call {
    fn span(&self, took: Duration) -> Span {
        let end = self.start + took;
        Span { start: self.start, sending: self.sending.unwrap_or(end), end }
    }

    fn index(&self) -> Option<u64> {
        Some(self.index).filter(|it| *it > 0)
    }
}

impl Source {
    /// A client at `address`, which has no spaces.
    #[must_use]
    pub fn new(activity: &Arc<Activity>, address: &str) -> Self {
        Self {
            activity: Arc::clone(activity),
            address: address.into(),
            certificate: None,
            anonymous: client_row(address, ""),
            identity: OnceLock::new(),
            applied: AtomicU64::new(0),
            admitted: AtomicU64::new(0),
            quota_wait: Mutex::default(),
        }
    }

    /// Adds the common name of the connection's certificate.
    #[must_use]
    pub fn with_certificate(self, certificate: Option<Arc<str>>) -> Self {
        Self { certificate, ..self }
    }

    /// Empty without a certificate. The name need not be a user's.
    #[must_use]
    pub fn certificate(&self) -> &str {
        self.certificate.as_deref().unwrap_or_default()
    }

    /// The connection's remote address.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// The user, cut if it is long; empty until it is [identified](Self::identify).
    #[must_use]
    pub fn user(&self) -> &str {
        self.identity.get().map_or("", |identity| &identity.user)
    }

    /// Records the user that the credentials were verified to name. Only the first name counts.
    #[inline]
    pub fn identify(&self, user: &str) {
        if !user.is_empty() {
            self.identity.get_or_init(|| {
                let user = &user[..user.floor_char_boundary(USER_BYTES_MAX)];
                let client_row = client_row(&self.address, user);
                Identity { user: user.to_owned(), user_row: Label::new(user.into()), client_row }
            });
        }
    }

    /// Records the raft index of a write. The call must finish before its task next waits, because
    /// the connection's other writes use the same place.
    #[inline]
    pub fn applied(&self, index: u64) {
        self.applied.store(index, Ordering::Relaxed);
    }

    /// Records when a write left the queue of proposals, under the rule of [`applied`](Self::applied).
    pub fn admitted(&self, time: Monotonic) {
        self.admitted.store(time.0, Ordering::Relaxed);
    }

    /// Records a write's wait for the quota of its prefix, which would look like one for the leader.
    pub fn waited_for_quota(&self, start: Monotonic, end: Monotonic) {
        if end.since(start) >= self.activity.stalls().threshold() {
            *locked(&self.quota_wait) = Period { start, end };
        }
    }

    /// Counts a request for which there was no room.
    pub fn hold_back(&self, cause: Cause, outcome: Outcome) {
        self.activity.hold_back(&self.address, cause, outcome);
    }

    /// Starts timing a unary call, whose `request` has `bytes` in protobuf.
    #[inline(always)]
    #[must_use]
    pub fn begin(&self, request: &dyn Any, bytes: usize) -> Call {
        let (kind, key) = message::of_request(request);
        let key = key.cloned();
        let start = self.now();
        let reads_activity = message::reads_activity(request);
        Call { kind, reads_activity, key, received_bytes: bytes, start, sending: None, index: 0 }
    }

    /// Records that the rest of a call's time is spent sending its response.
    pub fn start_sending(&self, call: &mut Call) {
        call.sending = Some(self.now());
    }

    /// Counts a finished call and returns its duration. `sent_bytes` is `None` if it failed.
    #[inline(never)]
    pub fn finish(&self, call: &mut Call, sent_bytes: Option<usize>) -> Duration {
        call.index = self.applied.swap(0, Ordering::Relaxed);
        let now = self.now();
        let nanos = now.0.saturating_sub(call.start.0);

        let timed = u64::from(call.kind != Kind::Blocking);
        let counts = Counts {
            requests: 1,
            writes: u64::from(call.kind == Kind::Write),
            failed: u64::from(sent_bytes.is_none()),
            received_bytes: call.received_bytes as u64,
            sent_bytes: sent_bytes.unwrap_or(0) as u64,
            events: 0,
            timed,
            latency_nanos: nanos * timed,
            latency_max_nanos: nanos * timed,
        };

        if !call.reads_activity || sent_bytes.is_none() {
            self.count(now, call.key.as_deref(), &counts);
        }
        Duration::from_nanos(nanos)
    }

    /// Where a call that has just finished after `took` spent that time. On a follower, this is an
    /// estimate for a write that failed or is not a put, delete or transaction.
    #[must_use]
    pub fn waits(&self, call: &Call, took: Duration) -> RequestWaits {
        self.activity.timeline().waits(call.kind, call.span(took), call.index())
    }

    /// Adds a call that has just finished to the slow requests, unless it waits by design.
    /// Returns it with its cause. `sent_bytes` is `None` if it failed.
    pub fn record_slow(
        &self,
        call: &Call,
        method: &str,
        (took, waits): (Duration, RequestWaits),
        sent_bytes: Option<usize>,
    ) -> Option<SlowRequest> {
        if call.kind == Kind::Blocking {
            return None;
        }
        let took_nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        let request = SlowRequest {
            start_unix_nanos: self.activity.clock.wall().0.saturating_sub(took_nanos),
            took_nanos,
            method: method.to_owned(),
            client: self.address().to_owned(),
            user: self.user().to_owned(),
            key: call.key.as_deref().map(shortened).unwrap_or_default(),
            failed: sent_bytes.is_none(),
            waits: Some(waits),
            response_bytes: sent_bytes.unwrap_or(0) as u64,
            index: call.index,
            ..SlowRequest::default()
        };

        let period = Period { start: call.start, end: call.start + took };
        let longest = self.activity.timeline().longest(call.kind, call.span(took), call.index());
        let slow = Slow { request, period, longest, is_write: call.kind == Kind::Write };
        let admitted = Monotonic(self.admitted.swap(0, Ordering::Relaxed));
        let quota = (*locked(&self.quota_wait), "waiting for the quota of its prefix");
        let window = (Period { end: admitted, ..period }, "the window of proposals was full");
        Some(self.activity.add_slow(slow, &[quota, window]))
    }

    #[inline]
    pub(crate) fn now(&self) -> Monotonic {
        self.activity.clock.now()
    }

    pub(crate) fn count(&self, now: Monotonic, key: Option<&[u8]>, counts: &Counts) {
        let sender = match self.identity.get() {
            Some(known) => Sender { client: known.client_row.name(), user: known.user_row.name() },
            None => Sender { client: self.anonymous.name(), user: Name::EMPTY },
        };
        self.activity.count(now, sender, key, counts);
    }
}

fn client_row(address: &str, user: &str) -> Label {
    Label::new([address, " ", user].concat().into_bytes())
}

impl PartialEq for Source {
    /// A source equals only itself.
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for Source {}

impl fmt::Debug for Source {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Source").field(&self.address).field(&self.user()).finish()
    }
}
