//! Writes changes in guarded transactions.
//!
//! A transaction that is rejected, or whose comparisons fail, has written nothing. It is split in
//! two until the parts succeed or a single key is left, which is then skipped. Nested transactions
//! would isolate a conflict in one request, but Go etcd 3.5 does not count their puts against the
//! quota. A refusal for any other reason than a size, a lease or a rate stops the run.
//!
//! Invariants: the changes of a group are written in the order given; a key is written only if its
//! `mod_revision` is still the one that was read; no key is deleted after a put was refused.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;

use bytes::Bytes;
use cli::failure::Failure;
use client::messages::CompareResult;
use client::{EtcdError, Safety};
use futures_util::future::join_all;
use kubernetes::{Layout, restore};
use kv_cli::key_line;
use proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
use proto::mvccpb::KeyValue;

use crate::limits::Limits;
use crate::parents::Parents;
use crate::plan::object_key;
use crate::{Action, Change, Cluster, Mode, Outcome, Plan, objects};

/// The number of leases at which their cache is cleared.
const LEASES_MAX: usize = 4096;

/// Groups of changes that are written concurrently, each in one transaction if it is accepted.
#[derive(Default)]
pub struct Wave {
    pub groups: Vec<Vec<Change>>,
    /// Whether the next wave continues a family, which nothing should delay.
    pub is_cut: bool,
}

/// An object that shares a revision with another of its resource. A watcher whose stream ends
/// between the two never gets the second. So each is written again, unchanged and alone.
pub struct Repeat {
    pub key: Bytes,
    pub revision: i64,
}

/// Writes the waves of a plan. In a dry run, it only checks the leases.
pub struct Writer<'a> {
    cluster: &'a Cluster<'a>,
    is_dry_run: bool,
    layout: Option<Layout>,
    parents: Parents,
    limits: Limits,
    /// Whether a put was too large. The keys to delete may hold the only copy of its value.
    has_refused_put: Cell<bool>,
    repeats: RefCell<Vec<Repeat>>,
    /// Whether each lease exists, by ID.
    leases: HashMap<i64, bool>,
}

impl<'a> Writer<'a> {
    pub fn new(cluster: &'a Cluster<'a>, plan: &mut Plan) -> Self {
        Self {
            cluster,
            is_dry_run: plan.mode == Mode::DryRun,
            layout: plan.layout.clone(),
            parents: std::mem::take(&mut plan.parents),
            limits: Limits::default(),
            has_refused_put: Cell::new(false),
            repeats: RefCell::default(),
            leases: HashMap::new(),
        }
    }

    /// Writes a wave, and sets the outcome of each change. One that another client has made
    /// meanwhile gets none.
    ///
    /// # Errors
    /// If a request fails. Its changes may have been written nevertheless.
    pub async fn write(&mut self, wave: &mut Wave) -> Result<(), Failure> {
        for change in wave.groups.iter_mut().flatten().filter(|change| change.outcome.is_none()) {
            if !self.lease_exists(change.lease).await? {
                change.outcome = Some(Outcome::LeaseNotFound);
            } else if self.is_dry_run {
                change.outcome = Some(Outcome::Accepted);
            }
        }
        if self.is_dry_run {
            return Ok(());
        }

        let mut groups = &mut wave.groups[..];
        while !groups.is_empty() {
            let (next, rest) = groups.split_at_mut(self.limits.concurrency().min(groups.len()));
            // Every request gets its response, so that the output lists all that was written.
            let results = join_all(next.iter_mut().map(|group| self.write_group(group))).await;
            results.into_iter().collect::<Result<(), Failure>>()?;
            groups = rest;
        }

        for change in wave.groups.iter().flatten() {
            if change.outcome == Some(Outcome::LeaseNotFound) {
                // The lease may have expired or been revoked since it was cached.
                self.leases.insert(change.lease, false);
            }
        }
        if wave.is_cut { Ok(()) } else { self.repeat(&self.repeats.take()).await }
    }

    async fn write_group(&self, group: &mut [Change]) -> Result<(), Failure> {
        // The sort is stable, and moves the changes that are only reported to the end.
        group.sort_by_key(|change| change.outcome.is_some());
        let pending = group.partition_point(|change| change.outcome.is_none());

        // A deletion makes no room in a quota for the puts of its own transaction.
        let deletions =
            group[..pending].iter().take_while(|it| it.action == Action::Delete).count();
        let (deletions, rest) = group[..pending].split_at_mut(deletions);
        let mut parts = vec![rest, deletions];
        parts.retain(|part| !part.is_empty());

        // `parts` is a stack, so the part that is pushed last is written first.
        while let Some(part) = parts.pop() {
            let outcome = Box::pin(self.write_part(part)).await?;
            if outcome != Outcome::Accepted && part.len() > 1 {
                let (first, second) = part.split_at_mut(cut_near(part, part.len() / 2));
                parts.extend([second, first]);
                continue;
            }

            if outcome == Outcome::TooLarge && part[0].action != Action::Delete {
                self.has_refused_put.set(true);
            }
            let outcome = match outcome {
                Outcome::Conflict if part[0].is_object => self.object_conflict(&part[0]).await?,
                outcome => Some(outcome),
            };
            for change in part {
                change.outcome.clone_from(&outcome);
            }
        }
        Ok(())
    }

    /// Writes all of the changes or none.
    async fn write_part(&self, part: &mut [Change]) -> Result<Outcome, Failure> {
        if self.has_refused_put.get() && part.iter().any(|it| it.action == Action::Delete) {
            return Ok(Outcome::AfterRefusedPut);
        }

        let revision = loop {
            let guards = match self.parents.guards(part) {
                Ok(guards) => guards,
                Err(parent) => {
                    return Ok(Outcome::Harmful(format!("{} was not created", key_line(&parent))));
                }
            };
            let mut request = transaction(part);
            request.compare.extend(guards.iter().map(|(key, revision)| unchanged(key, *revision)));
            match self.send(request).await? {
                Ok(revision) => break revision,
                Err(Outcome::Conflict) if self.parents.refresh(self.cluster, &guards).await? => {}
                Err(outcome) => return Ok(outcome),
            }
        };

        for change in part.iter_mut() {
            change.revision = revision;
            self.parents.add(change);
        }
        self.queue_repeats(part);
        Ok(Outcome::Accepted)
    }

    /// The outcome for an object that another client has written; `None` if it is as desired.
    async fn object_conflict(&self, change: &Change) -> Result<Option<Outcome>, Failure> {
        let key = object_key(self.layout.as_ref(), &change.key);
        Ok(match (change.action, self.cluster.get(&change.key).await?) {
            // The garbage collector was faster, after the deletion of the object's owner.
            (Action::Delete, None) => None,
            (Action::Create, Some(_)) if restore::is_derived(key, &change.value) => None,
            (Action::Create, Some(live)) if self.layout.is_some() => {
                let old = KeyValue { value: change.value.clone(), ..KeyValue::default() };
                objects::conflict(&old, &live)
            }
            _ => Some(Outcome::Conflict),
        })
    }

    /// Finds the objects of a written transaction that share their resource with another.
    fn queue_repeats(&self, part: &[Change]) {
        let mut resources: HashMap<_, Vec<Repeat>> = HashMap::new();
        for Change { key, revision, .. } in part.iter().filter(|change| change.is_object) {
            let object = object_key(self.layout.as_ref(), key);
            let repeat = Repeat { key: Bytes::copy_from_slice(key), revision: *revision };
            resources.entry((object.group, object.resource)).or_default().push(repeat);
        }
        let shared = resources.into_values().filter(|objects| objects.len() > 1);
        self.repeats.borrow_mut().extend(shared.flatten());
    }

    /// Writes the objects again. If another client has written one meanwhile, watchers get
    /// that write instead.
    pub async fn repeat(&self, repeats: &[Repeat]) -> Result<(), Failure> {
        let mut repeats = if self.is_dry_run { &[] } else { repeats };
        while !repeats.is_empty() {
            let (next, rest) = repeats.split_at(self.limits.concurrency().min(repeats.len()));
            for result in join_all(next.iter().map(|repeat| self.send(repetition(repeat)))).await {
                result.map(drop)?;
            }
            repeats = rest;
        }
        Ok(())
    }

    /// Whether a write may attach `lease`. The lease 0 stands for none. Results are cached.
    async fn lease_exists(&mut self, lease: i64) -> Result<bool, client::Error> {
        if lease == 0 {
            return Ok(true);
        }
        if let Some(&exists) = self.leases.get(&lease) {
            return Ok(exists);
        }

        if self.leases.len() >= LEASES_MAX {
            self.leases.clear();
        }
        let exists =
            self.cluster.timed(self.cluster.client.lease_time_to_live(lease)).await?.ttl >= 0;
        self.leases.insert(lease, exists);
        Ok(exists)
    }

    /// Sends one transaction. Returns its revision, or why it has written nothing.
    async fn send(&self, request: TxnRequest) -> Result<Result<i64, Outcome>, client::Error> {
        let cluster = self.cluster;
        if !self.limits.allow(&request) || !cluster.caller.may_send(&request) {
            return Ok(Err(Outcome::TooLarge));
        }

        let send = async || cluster.transfer(cluster.client.send(Safety::Write, &request)).await;
        Ok(match self.limits.throttled(&request, send).await {
            Ok(response) if response.succeeded => Ok(response.header.unwrap_or_default().revision),
            Ok(_) => Err(Outcome::Conflict),
            Err(error) if error.known() == Some(EtcdError::LeaseNotFound) => {
                Err(Outcome::LeaseNotFound)
            }
            Err(error) if self.limits.lower_after(&request, &error) => Err(Outcome::TooLarge),
            Err(error) => return Err(error),
        })
    }
}

/// Where to cut two or more changes: before one of the least depth, and then closest to `wanted`.
pub fn cut_near(changes: &[Change], wanted: usize) -> usize {
    let cost = |index: &usize| (changes[*index].depth, index.abs_diff(wanted));
    (1..changes.len()).min_by_key(cost).expect("there are two changes")
}

/// Writes the changes if none of their keys was written since it was read.
fn transaction(changes: &[Change]) -> TxnRequest {
    let mut request = TxnRequest::default();
    for change in changes {
        let key = change.key.clone();
        let value = change.value.clone();
        let lease = change.lease;
        request.compare.push(unchanged(&key, change.mod_revision));
        let operation = match change.action {
            Action::Delete => {
                Request::RequestDeleteRange(DeleteRangeRequest { key, ..Default::default() })
            }
            _ => Request::RequestPut(PutRequest { key, value, lease, ..PutRequest::default() }),
        };
        request.success.push(RequestOp { request: Some(operation) });
    }
    request
}

fn repetition(Repeat { key, revision }: &Repeat) -> TxnRequest {
    let key = key.clone();
    let compare = vec![unchanged(&key, *revision)];
    let put = PutRequest { key, ignore_value: true, ignore_lease: true, ..PutRequest::default() };
    let success = vec![RequestOp { request: Some(Request::RequestPut(put)) }];
    TxnRequest { compare, success, failure: Vec::new() }
}

/// Holds if `key` has this `mod_revision`, or for 0 if it is missing.
fn unchanged(key: &Bytes, mod_revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Mod.into(),
        key: key.clone(),
        target_union: Some(TargetUnion::ModRevision(mod_revision)),
        ..Compare::default()
    }
}
