//! A client's session: uses one member at a time, with failover to another.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use checker::{Call, Header, Member, Operation, Outcome, Refusal, Reply};
use env::{Rng as _, SeededRng};
use proto::error::Status;
use proto::etcdserverpb::InternalRaftRequest;
use service::{Caller, ConnectionId};
use tokio::sync::oneshot;

use crate::clients::access::Access;
use crate::clients::alarm;
use crate::clients::login::{self, APP, GUEST, READER};
use crate::clients::read_forms::Handler;
use crate::clients::send::send;
use crate::clients::tally::Tally;
use crate::kernel::Owner;
use crate::record::Record;
use crate::servers::ServerHandle;
use crate::sim::Sim;

/// How long a client waits for a response.
const CALL_TIMEOUT: Duration = Duration::from_secs(8);
/// The delay between attempts to find a running member.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// Maximum one-way latency between a client and a member.
const LATENCY_MAX_NANOS: u64 = 1_000_000;

/// A member's response to a call, or its error.
type Sent = Result<(Header, Reply), Status>;

/// The state of one client.
pub(super) struct Session {
    pub(super) record: Arc<Record>,
    pub(super) client: u32,
    pub(super) rng: SeededRng,
    /// Selects the member, modulo the member count. Incremented after each unknown outcome.
    cursor: usize,
    call_timeout: Duration,
    /// The user to log in as when auth is enabled.
    pub(super) user: &'static str,
    caller: Caller,
    /// The calls so far, which select the handler. `None` if all calls use [`Handler::Unary`].
    calls: Option<u64>,
}

impl Session {
    pub(super) fn new(record: Arc<Record>, client: u32, rng: SeededRng) -> Self {
        // Two clients share a connection.
        let connection = Some(ConnectionId(u64::from(client / 2)));
        let (cursor, caller) = (client as usize, Caller { connection, ..Caller::default() });
        Self {
            record,
            client,
            rng,
            cursor,
            call_timeout: CALL_TIMEOUT,
            user: APP,
            caller,
            calls: None,
        }
    }

    /// Sets the user to log in as.
    pub(super) const fn for_user(mut self, user: &'static str) -> Self {
        self.user = user;
        self
    }

    /// Replaces the connection that follows from the client's number.
    pub(super) const fn on_connection(mut self, connection: ConnectionId) -> Self {
        self.caller.connection = Some(connection);
        self
    }

    /// Sets the call timeout.
    pub(super) const fn with_timeout(mut self, time: Duration) -> Self {
        self.call_timeout = time;
        self
    }

    /// Lets the handlers take turns.
    pub(super) const fn varying_handlers(mut self) -> Self {
        self.calls = Some(0);
        self
    }

    /// Whether the next call, if it is a plain range, is streamed.
    pub(super) fn streams_next(&self) -> bool {
        self.calls.map(Handler::in_turn) == Some(Handler::Stream)
    }

    /// Sends the next call to a random member.
    pub(super) fn pick_random_member(&mut self) {
        self.cursor = self.rng.below(1 << 20) as usize;
    }

    /// Sleeps for a random time below `limit`.
    pub(super) async fn pause(&mut self, limit: Duration) {
        let limit = u64::try_from(limit.as_nanos()).unwrap_or(u64::MAX);
        let time = Duration::from_nanos(self.rng.below(limit.max(1)));
        self.record.sleep(time).await;
    }

    /// The client's current member, waiting until one runs. `None` once clients must stop.
    pub(super) async fn member(&mut self) -> Option<ServerHandle> {
        loop {
            if self.record.is_stopped() {
                return None;
            }
            let all = self.record.servers.all();
            if let Some(handle) = all.get(self.cursor % all.len().max(1)) {
                return Some(handle.clone());
            }
            self.record.sleep(RETRY_INTERVAL).await;
        }
    }

    /// Sends a call, checks it and records the outcome. `None` once clients must stop.
    pub(super) async fn call(&mut self, call: Call) -> Option<Outcome> {
        let handle = self.member().await?;
        let begin = self.record.now();
        let access = self.access(&handle, &call);
        let alarmed = self.record.disarm_requests().alarmed(&handle);
        self.pause(Duration::from_nanos(LATENCY_MAX_NANOS)).await;
        let sent = self.send(&handle, call.clone()).await;
        let refusal = sent.as_ref().and_then(|sent| sent.as_ref().err());
        let refusal = refusal.map_or("", |status| &status.message);
        let is_denied = login::is_denial(refusal);
        if is_denied || was_executed(sent.as_ref()) {
            self.check_access(&handle, &call, access, is_denied);
        }
        // A denied guest usually has a valid token already, so it rarely logs in again.
        if login::needs_login(refusal) && !(is_denied && self.is_guest() && self.rng.below(8) > 0) {
            self.log_in(&handle).await;
        }
        if let Some(Ok((_, Reply::TimeToLive(reply)))) = &sent {
            self.check_listed_keys(&handle, &reply.keys, access);
        }
        let is_alarmed = alarmed
            .is_some_and(|alarmed| alarmed.is_still(*self.record.disarm_requests(), &handle));
        self.check_alarm(&handle, &call, sent.as_ref(), is_alarmed);
        if let Some(Ok((header, reply))) = &sent {
            self.acknowledge(&call, header.revision, reply);
        }
        self.pause(Duration::from_nanos(LATENCY_MAX_NANOS)).await;
        let end = self.record.now();
        let is_lost = self.record.kernel.happens(self.record.loss.load(Ordering::Relaxed));
        let outcome = match sent {
            _ if is_lost => Outcome::Unknown,
            Some(Ok((header, reply))) => Outcome::Done { end, header, reply },
            // Unlike in Go etcd, a write that gets this error is never applied.
            Some(Err(Status { message, .. })) if alarm::is_refusal(&message) => {
                Outcome::Refused { end, reason: Refusal::Other(message.into_owned()) }
            }
            Some(Err(status)) => Outcome::of_error(&status.message, end),
            None => Outcome::Unknown,
        };
        if outcome == Outcome::Unknown {
            self.cursor += 1;
        }
        self.trace(&handle, &call, &outcome);
        let member = Member(handle.number as u32);
        let operation =
            Operation { client: self.client, member, begin, call, outcome: outcome.clone() };
        let mut seen = self.record.seen();
        seen.lost += u64::from(is_lost);
        seen.completed += u64::from(matches!(outcome, Outcome::Done { .. }));
        seen.operations.push(operation);
        drop(seen);
        Some(outcome)
    }

    /// Whether this client has restricted permissions.
    pub(super) fn is_guest(&self) -> bool {
        [GUEST, READER].contains(&self.user)
    }

    /// This client's access for a call, according to the member's current state.
    pub(super) fn access(&self, handle: &ServerHandle, call: &Call) -> Option<Access> {
        Access::of_call(&handle.node.view(), self.user, call)
    }

    /// Compares the member's decision on a call with this client's access before and after it.
    pub(super) fn check_access(
        &self,
        handle: &ServerHandle,
        call: &Call,
        before: Option<Access>,
        is_denied: bool,
    ) {
        let verdict = Access::check_access(before, self.access(handle, call), is_denied);
        let matters = verdict.is_some() && before.is_some_and(Access::is_auth_enabled);
        self.count(|tally| {
            tally.calls_denied += u64::from(is_denied);
            tally.permissions_checked += u64::from(matters);
            let is_guests_lease = self.is_guest() && before.is_some_and(Access::names_lease);
            tally.lease_permissions_checked += u64::from(matters && is_guests_lease);
        });
        if verdict == Some(false) {
            let done = if is_denied { "denied" } else { "allowed" };
            self.report_violation(handle, &format!("wrongly {done} {}: {call:?}", self.user));
        }
    }

    /// Checks that this client may read the lease keys in a response. They can differ from the keys
    /// that this member had applied.
    fn check_listed_keys(&self, handle: &ServerHandle, keys: &[Bytes], before: Option<Access>) {
        let now = Access::of_keys(&handle.node.view(), self.user, keys);
        if before.is_some_and(|before| before.has_same_auth_state(now)) && !now.is_allowed() {
            self.report_violation(
                handle,
                &format!("showed {} forbidden keys: {keys:?}", self.user),
            );
        }
    }

    pub(super) fn report_violation(&self, handle: &ServerHandle, message: &str) {
        let message = format!("m{} {message}", handle.number + 1);
        self.record.kernel.after(Duration::ZERO, move |sim| sim.oracles.report(message));
    }

    /// Checks a call's result against the NOSPACE alarm.
    fn check_alarm(
        &self,
        handle: &ServerHandle,
        call: &Call,
        sent: Option<&Sent>,
        is_alarmed: bool,
    ) {
        self.count(|tally| tally.calls_under_alarm += u64::from(is_alarmed));
        if let Some(violation) = sent.and_then(|sent| alarm::violation(call, sent, is_alarmed)) {
            self.report_violation(handle, &format!("has {call:?} {violation}"));
        }
    }

    /// Updates the coverage counters.
    pub(super) fn count(&self, add: impl FnOnce(&mut Tally)) {
        add(&mut self.record.seen().tally);
    }

    /// Executes a call in the member's process. `None` if the process exits first or the call times
    /// out.
    async fn send(&mut self, handle: &ServerHandle, call: Call) -> Option<Sent> {
        let handler = self.calls.map_or(Handler::Unary, Handler::in_turn).for_call(&call);
        self.calls = self.calls.map(|calls| calls + 1);
        let is_read_txn = matches!(&call, Call::Txn(txn) if proto::access::is_read_only(txn));

        let member = handle.clone();
        let caller = self.caller.clone();
        let sending = async move { Box::pin(send(&member, &caller, call, handler)).await };
        let sent = self.serve(handle, sending).await?;

        if sent.is_ok() {
            self.count(|tally| {
                tally.ranges_streamed += u64::from(handler == Handler::Stream);
                tally.read_txns += u64::from(is_read_txn);
            });
        }
        Some(sent)
    }

    /// The credentials from the last login.
    pub(super) fn caller(&self) -> Caller {
        self.caller.clone()
    }

    /// Logs in, if auth is enabled.
    pub(super) async fn log_in(&mut self, handle: &ServerHandle) {
        self.record.seen().logins += 1;
        let (server, user) = (Arc::clone(&handle.server), self.user);
        let caller = self.serve(handle, async move { login::log_in(&server, user).await }).await;
        self.caller.token = caller.unwrap_or_default().token;
    }

    /// Proposes a request as root on the current member. `None` unless it was applied, now or
    /// earlier.
    pub(super) async fn propose(&mut self, request: InternalRaftRequest) -> Option<()> {
        let handle = self.member().await?;
        self.record.seen().auth_changes += 1;
        let node = handle.node.clone();
        let proposed =
            self.serve(&handle, async move { node.propose_as_root(request).await }).await;
        let done = match proposed {
            Some(Ok(_)) => true,
            Some(Err(status)) => login::is_already_exists(&status),
            None => false,
        };
        done.then_some(())
    }

    /// Runs a future in the member's process. `None` if the process exits first or the future times
    /// out.
    pub(super) async fn serve<T: Send + 'static>(
        &self,
        handle: &ServerHandle,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let (sender, receiver) = oneshot::channel();
        let serving = async move {
            // The client may have timed out.
            let _ = sender.send(work.await);
        };
        let process = Owner::Process(handle.number, handle.process);
        self.record.kernel.spawn(process, Box::pin(serving));
        let received = env::timeout(&*self.record.tasks, self.call_timeout, receiver).await;
        received.ok()?.ok()
    }

    /// Adds an acknowledged put to the receipts, even if its response is then lost.
    fn acknowledge(&self, call: &Call, revision: i64, reply: &Reply) {
        if let (Call::Put(put), Reply::Put(_)) = (call, reply)
            && !put.ignore_value
        {
            let (key, value) = (put.key.clone(), put.value.clone());
            let acknowledged = move |sim: &mut Sim| sim.acknowledged(revision, key, value);
            self.record.kernel.after(Duration::ZERO, acknowledged);
        }
    }

    fn trace(&self, handle: &ServerHandle, call: &Call, outcome: &Outcome) {
        let name = match call {
            Call::Range(_) => "range",
            Call::Put(_) => "put",
            Call::Delete(_) => "delete",
            Call::Txn(_) => "txn",
            Call::Compact(_) => "compact",
            Call::Grant(_) => "grant",
            Call::Revoke(_) => "revoke",
            Call::KeepAlive(_) => "keep-alive",
            Call::TimeToLive(_) => "time-to-live",
        };
        let (actor, member) = (format!("c{}", self.client), handle.number + 1);
        match outcome {
            Outcome::Done { header, .. } => self
                .record
                .kernel
                .trace(&actor, format_args!("{name} at m{member}: revision {}", header.revision)),
            Outcome::Refused { reason, .. } => {
                self.record.kernel.trace(&actor, format_args!("{name} at m{member}: {reason:?}"));
            }
            Outcome::Unknown => {
                self.record.kernel.trace(&actor, format_args!("{name} at m{member}: unknown"));
            }
        }
    }
}

/// Whether a call took effect. Some lease calls report a missing lease without an error.
const fn was_executed(sent: Option<&Result<(Header, Reply), Status>>) -> bool {
    match sent {
        Some(Ok((_, Reply::KeepAlive { ttl }))) => *ttl > 0,
        Some(Ok((_, Reply::TimeToLive(reply)))) => reply.ttl >= 0,
        Some(Ok(_)) => true,
        Some(Err(_)) | None => false,
    }
}
