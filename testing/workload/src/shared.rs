//! State shared by all clients of a workload.

use crate::api::Api;
use crate::send::Failure;
use anyhow::Result;
use checker::{Hash, Member, Operation, Time, Watch};
use client::Tls;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError, RwLock};
use std::time::{Duration, Instant};

/// The clock, the member list, the stop flag and the record.
#[derive(Debug)]
pub struct Shared {
    start: Instant,
    tls: Option<Tls>,
    stopped: AtomicBool,
    endpoints: RwLock<Vec<String>>,
    /// Members that were removed permanently.
    removed: RwLock<Vec<Member>>,
    /// The revision up to which the history was watched without a gap. Compactions must not go past
    /// it.
    pub recorded: AtomicI64,
    /// The newest revision that any client has seen.
    pub newest: AtomicI64,
    /// The number of successful calls.
    pub completed: AtomicU64,
    /// A watch is complete once it reaches this revision. 0 while clients are still writing.
    pub target: AtomicI64,
    record: Mutex<Record>,
}

/// Everything that the clients have observed so far.
#[derive(Debug, Default)]
pub struct Record {
    pub operations: Vec<Operation>,
    pub watches: Vec<Watch>,
    pub hashes: Vec<Hash>,
    pub starts: Vec<(Member, Time)>,
    pub failures: Vec<Failure>,
    /// Compactions after which every member returned its hash.
    pub compared: u64,
    /// Leases that expired although they were being kept alive.
    pub kept_lost: u64,
    /// Descriptions of what could not be recorded.
    pub errors: Vec<String>,
}

impl Shared {
    pub fn new(endpoints: Vec<String>, tls: Option<Tls>) -> Self {
        Self {
            start: Instant::now(),
            tls,
            stopped: AtomicBool::new(false),
            endpoints: RwLock::new(endpoints),
            removed: RwLock::default(),
            recorded: AtomicI64::new(0),
            newest: AtomicI64::new(0),
            completed: AtomicU64::new(0),
            target: AtomicI64::new(0),
            record: Mutex::default(),
        }
    }

    /// Connects to a member, with TLS if the plan has it.
    pub async fn connect(&self, endpoint: &str, dial_timeout: Duration) -> Result<Api> {
        Api::connect_with(endpoint, dial_timeout, self.tls.as_ref()).await
    }

    /// The time since the workload started.
    pub fn now(&self) -> Time {
        Time(self.start.elapsed())
    }

    /// Stops the clients. Watches continue.
    pub fn stop(&self) {
        self.stopped.store(true, Ordering::Release);
    }

    /// Whether the clients must stop.
    pub fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Acquire)
    }

    /// Adds a member.
    pub fn add_member(&self, endpoint: String) -> Member {
        let mut endpoints = self.endpoints.write().unwrap_or_else(PoisonError::into_inner);
        endpoints.push(endpoint);
        Member(endpoints.len() as u32 - 1)
    }

    /// Removes a member permanently.
    pub fn remove_member(&self, member: Member) {
        self.removed.write().unwrap_or_else(PoisonError::into_inner).push(member);
    }

    /// Whether a member was removed.
    pub fn is_removed(&self, member: Member) -> bool {
        self.removed.read().unwrap_or_else(PoisonError::into_inner).contains(&member)
    }

    /// The current members and their addresses.
    pub fn members(&self) -> Vec<(Member, String)> {
        let endpoints = self.endpoints.read().unwrap_or_else(PoisonError::into_inner).clone();
        let numbered = endpoints.into_iter().enumerate();
        let members = numbered.map(|(number, endpoint)| (Member(number as u32), endpoint));
        members.filter(|(member, _)| !self.is_removed(*member)).collect()
    }

    /// A member's address.
    pub fn endpoint(&self, member: Member) -> String {
        let endpoints = self.endpoints.read().unwrap_or_else(PoisonError::into_inner);
        endpoints[member.0 as usize].clone()
    }

    /// Raises `newest` to `revision`.
    pub fn see(&self, revision: i64) {
        self.newest.fetch_max(revision, Ordering::Relaxed);
    }

    /// Runs `add` with the record locked.
    pub fn record<T>(&self, add: impl FnOnce(&mut Record) -> T) -> T {
        add(&mut self.record.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Sleeps for `time`, or until the workload stops.
    pub async fn pause(&self, time: Duration) {
        let until = Instant::now() + time;
        while !self.is_stopped() {
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return;
            }
            tokio::time::sleep(left.min(Duration::from_millis(100))).await;
        }
    }
}
