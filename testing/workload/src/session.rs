//! A client's session: one connection at a time, with failover to another member.

use crate::api::Api;
use crate::send::{Failure, is_plain_refusal, send};
use crate::shared::Shared;
use checker::{Call, Member, Operation, Outcome};
use env::{Rng as _, SeededRng};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tonic::{Code, Status};

/// How long to wait for a connection.
pub const DIAL_TIMEOUT: Duration = Duration::from_secs(1);

/// The delay before trying to connect to the next member.
const RETRY_INTERVAL: Duration = Duration::from_millis(30);

/// The connection state of one client.
#[derive(Debug)]
pub struct Session {
    pub shared: Arc<Shared>,
    pub client: u32,
    pub rng: SeededRng,
    call_timeout: Duration,
    open: Option<(Member, Api)>,
    /// Selects the member, modulo the member count. Incremented on each failure.
    cursor: usize,
}

impl Session {
    pub fn new(shared: Arc<Shared>, client: u32, rng: SeededRng, call_timeout: Duration) -> Self {
        Self { shared, client, rng, call_timeout, open: None, cursor: client as usize }
    }

    /// Sends a call to the connected member and records the outcome. `None` once the workload has
    /// stopped.
    pub async fn call(&mut self, call: Call) -> Option<Outcome> {
        let (member, api) = self.connected().await?;
        let caller = Caller { shared: &self.shared, client: self.client, member };
        let (outcome, stay) = caller.call(&api, call, self.call_timeout).await;
        if !stay {
            self.next_member();
        }
        Some(outcome)
    }

    /// Sends the next call to the next member.
    pub fn next_member(&mut self) {
        self.open = None;
        self.cursor += 1;
    }

    /// Sends the next call to a random member.
    pub fn pick_random_member(&mut self) {
        self.open = None;
        self.cursor = self.rng.below(1 << 20) as usize;
    }

    async fn connected(&mut self) -> Option<(Member, Api)> {
        loop {
            if self.shared.is_stopped() {
                return None;
            }
            if let Some((member, api)) = self.open.clone() {
                if !self.shared.is_removed(member) {
                    return Some((member, api));
                }
                self.next_member();
            }
            let members = self.shared.members();
            let (member, endpoint) = members[self.cursor % members.len()].clone();
            match self.shared.connect(&endpoint, DIAL_TIMEOUT).await {
                Ok(api) => self.open = Some((member, api)),
                Err(_) => {
                    self.cursor += 1;
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
            }
        }
    }
}

/// The client and the member under which a call is recorded.
#[derive(Clone, Copy, Debug)]
pub struct Caller<'a> {
    pub shared: &'a Shared,
    pub client: u32,
    pub member: Member,
}

impl Caller<'_> {
    /// Sends a call and records the outcome. Also returns whether to keep using the connection.
    pub async fn call(self, api: &Api, call: Call, limit: Duration) -> (Outcome, bool) {
        let Self { shared, client, member } = self;
        let begin = shared.now();
        let sent = tokio::time::timeout(limit, send(api, &call)).await;
        let sent = sent.unwrap_or_else(|_| Err(Status::deadline_exceeded("the client gave up")));
        let end = shared.now();
        let (outcome, stay) = match sent {
            Ok((header, reply)) => {
                shared.see(header.revision);
                shared.completed.fetch_add(1, Ordering::Relaxed);
                (Outcome::Done { end, header, reply }, true)
            }
            Err(status) => {
                let outcome = Outcome::of_error(status.message(), end);
                let (code, message) = (status.code(), status.message().to_owned());
                let stay = outcome != Outcome::Unknown && code != Code::Unavailable;
                if !is_plain_refusal(&outcome) {
                    let failure = Failure { member, begin, end, code, message };
                    shared.record(|record| record.failures.push(failure));
                }
                (outcome, stay)
            }
        };
        let operation = Operation { client, member, begin, call, outcome: outcome.clone() };
        shared.record(|record| record.operations.push(operation));
        (outcome, stay)
    }
}
