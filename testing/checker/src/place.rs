//! Places each call in revision order, checks its response against the state there, and finds the
//! cause of each revision: an acknowledged call, a call with an unknown outcome, or a lease expiry.

use crate::evaluate::{self, evaluate, same_kvs, same_reply};
use crate::history::{Call, Header, History, Operation, Outcome, Reply};
use crate::log::{describe, may_write};
use crate::report::{Kind, Report};
use crate::store::{Change, Store};
use bytes::Bytes;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{RequestOp, TxnRequest};
use std::collections::BTreeMap;
use types::{KeyRange, LeaseId};

/// A position in revision order. A write is at its revision, and a read is after the revision it
/// saw.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Position {
    /// The revision that the call created or saw.
    pub revision: i64,
    /// True if the call only saw the revision and did not create it.
    pub is_after: bool,
}

/// What created a revision.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    /// No cause has been found.
    Unknown,
    /// The call with this index in the history.
    Call(usize),
    /// A lease expiry.
    Lease {
        /// The expired lease.
        id: LeaseId,
        /// False if a call with an unknown outcome could have made the same changes.
        certain: bool,
    },
}

/// The position of every call and the cause of every revision.
#[derive(Clone, Debug)]
pub struct Places {
    /// Indexed by call. `None` if the call was not executed or has no guaranteed position.
    pub calls: Vec<Option<Position>>,
    base: i64,
    causes: Vec<Cause>,
}

impl Places {
    /// What created a revision.
    pub fn cause(&self, revision: i64) -> Cause {
        let position = usize::try_from(revision - self.base - 1).ok();
        let cause = position.and_then(|position| self.causes.get(position));
        cause.copied().unwrap_or(Cause::Unknown)
    }

    fn set_cause(&mut self, revision: i64, cause: Cause) {
        let position = usize::try_from(revision - self.base - 1).expect("a revision of the log");
        self.causes[position] = cause;
    }

    /// The revisions with their causes.
    pub fn causes(&self) -> impl Iterator<Item = (i64, Cause)> {
        (self.base + 1..).zip(self.causes.iter().copied())
    }
}

/// Places all calls and attributes all revisions.
pub fn place(history: &History, store: &Store, report: &mut Report) -> Places {
    let count = (store.last() - store.base()) as usize;
    let mut placing = Placing {
        history,
        store,
        report,
        places: Places {
            calls: vec![None; history.operations.len()],
            base: store.base(),
            causes: vec![Cause::Unknown; count],
        },
    };
    for number in 0..history.operations.len() {
        placing.place_completed(number);
    }
    placing.assign_the_rest();
    placing.places
}

struct Placing<'a> {
    history: &'a History,
    store: &'a Store,
    report: &'a mut Report,
    places: Places,
}

impl<'a> Placing<'a> {
    fn place_completed(&mut self, number: usize) {
        let operation = &self.history.operations[number];
        self.report.counts.operations += 1;
        let (header, reply) = match &operation.outcome {
            Outcome::Done { header, reply, .. } => (*header, reply),
            Outcome::Refused { .. } => return self.report.counts.refused += 1,
            Outcome::Unknown => return self.report.counts.unknown += 1,
        };
        if header.revision < self.store.base() {
            return;
        }
        let after = Position { revision: header.revision, is_after: true };
        match &operation.call {
            Call::KeepAlive(_) | Call::TimeToLive(_) => {}
            Call::Grant(_) | Call::Compact(_) => self.places.calls[number] = Some(after),
            call if may_write(call) => self.place_write(number, header, reply),
            _ => {
                self.places.calls[number] = Some(after);
                self.compare(number, header.revision, reply);
            }
        }
    }

    /// Places a possible write at its header revision if it created that revision, and otherwise
    /// after it. If both fit, as for two deletes of one key, the response decides.
    fn place_write(&mut self, number: usize, header: Header, reply: &Reply) {
        let call = &self.history.operations[number].call;
        let revision = header.revision;
        let changes = self.store.changes(revision);
        let made = evaluate(call, self.store, revision - 1);
        let made = made.filter(|made| !made.changes.is_empty() && Some(&*made.changes) == changes);
        let no_op = evaluate(call, self.store, revision)
            .filter(|found| found.changes.is_empty() && revision <= self.store.last());
        let matches_reply = |result: &evaluate::Result| {
            result.reply.as_ref().is_ok_and(|expected| same_reply(expected, reply))
        };
        match (made, no_op) {
            (Some(made), no_op)
                if matches_reply(&made) || !no_op.as_ref().is_some_and(matches_reply) =>
            {
                self.assign(number, revision);
                self.compare(number, revision - 1, reply);
            }
            (_, Some(_)) => {
                self.places.calls[number] = Some(Position { revision, is_after: true });
                self.compare(number, revision, reply);
            }
            _ => self.report.add(Kind::LostWrite, || {
                let actual = changes.map_or("nothing".to_owned(), describe);
                let description = show(number, &self.history.operations[number]);
                format!("{description} was acknowledged, but there is {actual}")
            }),
        }
    }

    fn assign(&mut self, number: usize, revision: i64) {
        self.places.calls[number] = Some(Position { revision, is_after: false });
        if let Cause::Call(other) = self.places.cause(revision) {
            let operations = &self.history.operations;
            self.report.add(Kind::AppliedTwice, || {
                let (one, other) = (&operations[number], (other, &operations[other]));
                format!(
                    "both made revision {revision}: {}, {}",
                    show(number, one),
                    show(other.0, other.1)
                )
            });
            return;
        }
        self.places.set_cause(revision, Cause::Call(number));
    }

    /// Compares a response with the model's response at revision `at`.
    fn compare(&mut self, number: usize, at: i64, reply: &Reply) {
        let operation = &self.history.operations[number];
        let Some(expected) = evaluate(&operation.call, self.store, at) else { return };
        self.report.counts.responses += 1;
        let good = match &expected.reply {
            Ok(expected) => same_reply(expected, reply),
            Err(_) => false,
        };
        if !good {
            self.report.add(Kind::WrongReply, || {
                let expected = match &expected.reply {
                    Ok(reply) => brief(reply),
                    Err(refusal) => format!("{refusal:?}"),
                };
                format!(
                    "{}: the state at {at} gives {expected}, the response was {}",
                    show(number, operation),
                    brief(reply)
                )
            });
        }
    }

    /// Attributes the revisions that no acknowledged call created.
    fn assign_the_rest(&mut self) {
        let values = self.calls_by_value();
        let mut others = self.unknown_without_value();
        for revision in self.store.base() + 1..=self.store.last() {
            if self.places.cause(revision) != Cause::Unknown {
                continue;
            }
            let changes = self.store.changes(revision).expect("a revision of the log");
            let writer = changes.iter().find_map(|change| {
                let kv = change.kv.as_ref()?;
                // An unchanged value comes from `ignore_value`, not from the put that first wrote
                // it.
                let before = self.store.get(&change.key, revision - 1);
                let kept = before.is_some_and(|before| before.value == kv.value);
                let writer = values.get(&(kv.key.clone(), kv.value.clone())).copied();
                writer.filter(|_| !kept)
            });
            match writer {
                Some(writer) => self.assign_by_value(writer, revision, changes),
                None => self.assign_by_effect(&mut others, revision, changes),
            }
        }
    }

    fn assign_by_value(&mut self, number: usize, revision: i64, changes: &[Change]) {
        let operation = &self.history.operations[number];
        let description = || show(number, operation);
        match &operation.outcome {
            Outcome::Refused { .. } => self.report.add(Kind::RefusedButApplied, || {
                format!("revision {revision} is {}, which was refused", description())
            }),
            _ if self.places.calls[number].is_some_and(|place| !place.is_after) => {
                let before = self.places.calls[number].map_or(0, |place| place.revision);
                self.report.add(Kind::AppliedTwice, || {
                    format!("at revisions {before} and {revision}: {}", description())
                });
            }
            Outcome::Done { header, .. } => self.report.add(Kind::LostWrite, || {
                let acknowledged = header.revision;
                format!(
                    "{} was acknowledged at {acknowledged}, but is at {revision}",
                    description()
                )
            }),
            Outcome::Unknown => {
                let made = evaluate(&operation.call, self.store, revision - 1);
                if made.is_some_and(|made| made.changes == changes) {
                    self.report.counts.unknown_applied += 1;
                } else {
                    self.report.add(Kind::UnassignedRevision, || {
                        let found = describe(changes);
                        format!("revision {revision} is {found}, not all of {}", description())
                    });
                }
                self.assign(number, revision);
            }
        }
    }

    /// Attributes a revision without a new value: deletes, and puts with `ignore_value`.
    fn assign_by_effect(&mut self, others: &mut Vec<usize>, revision: i64, changes: &[Change]) {
        let lease = self.expired_lease(revision, changes);
        let found = others.iter().position(|&number| {
            let call = &self.history.operations[number].call;
            touches(call, &changes[0].key)
                && evaluate(call, self.store, revision - 1)
                    .is_some_and(|made| made.changes == changes)
        });
        match (lease, found) {
            (Some(id), found) => {
                self.report.counts.expiries += 1;
                self.places.set_cause(revision, Cause::Lease { id, certain: found.is_none() });
            }
            (None, Some(position)) => {
                self.report.counts.unknown_applied += 1;
                let number = others.remove(position);
                self.assign(number, revision);
            }
            (None, None) => self.unassigned(revision, changes),
        }
    }

    /// The lease whose keys are exactly the ones that this revision deletes, in order.
    fn expired_lease(&self, revision: i64, changes: &[Change]) -> Option<LeaseId> {
        let id = self.lease_of(revision, changes)?;
        let keys = self.store.attached(id, revision - 1).map(|kv| &kv.key);
        keys.eq(changes.iter().map(|change| &change.key)).then_some(id)
    }

    /// The lease of the deleted keys, if they all have the same one.
    fn lease_of(&self, revision: i64, changes: &[Change]) -> Option<LeaseId> {
        let lease = |change: &Change| {
            let before = self.store.get(&change.key, revision - 1)?;
            change.kv.is_none().then_some(LeaseId(before.lease)).filter(|lease| lease.is_some())
        };
        let id = lease(changes.first()?)?;
        changes.iter().all(|change| lease(change) == Some(id)).then_some(id)
    }

    fn unassigned(&mut self, revision: i64, changes: &[Change]) {
        match self.lease_of(revision, changes) {
            Some(id) => self.report.add(Kind::LeasePartial, || {
                let keys: Vec<String> = self
                    .store
                    .attached(id, revision - 1)
                    .map(|kv| crate::history::show(&kv.key))
                    .collect();
                let gone = describe(changes);
                format!("revision {revision}: lease {id} had {keys:?}, but the changes are {gone}")
            }),
            None => self.report.add(Kind::UnassignedRevision, || {
                format!("no call explains revision {revision}: {}", describe(changes))
            }),
        }
    }

    /// Maps each key-value pair to the call that puts it.
    fn calls_by_value(&self) -> BTreeMap<(Bytes, Bytes), usize> {
        let mut values = BTreeMap::new();
        for (number, operation) in self.history.operations.iter().enumerate() {
            pairs(&operation.call, &mut |key, value| {
                values.insert((key.clone(), value.clone()), number);
            });
        }
        values
    }

    /// The calls with an unknown outcome whose effect may not include a unique value.
    fn unknown_without_value(&self) -> Vec<usize> {
        let operations = self.history.operations.iter().enumerate();
        let mut found: Vec<usize> = operations
            .filter(|(_, operation)| {
                operation.outcome == Outcome::Unknown && may_write(&operation.call)
            })
            .filter(
                |(_, operation)| !matches!(&operation.call, Call::Put(put) if !put.ignore_value),
            )
            .map(|(number, _)| number)
            .collect();
        // Earliest first, because calls are usually applied in the order sent.
        found.sort_by_key(|&number| self.history.operations[number].begin);
        found
    }
}

/// Whether a call may change a key.
fn touches(call: &Call, key: &Bytes) -> bool {
    match call {
        Call::Put(request) => request.key == key,
        Call::Delete(request) => {
            KeyRange::parse(request.key.clone(), request.range_end.clone()).contains(key)
        }
        Call::Txn(_) | Call::Revoke(_) => true,
        _ => false,
    }
}

/// Visits every pair that a call may put.
fn pairs(call: &Call, each: &mut impl FnMut(&Bytes, &Bytes)) {
    match call {
        Call::Put(request) if !request.ignore_value => each(&request.key, &request.value),
        Call::Txn(request) => txn_pairs(request, each),
        _ => {}
    }
}

fn txn_pairs(request: &TxnRequest, each: &mut impl FnMut(&Bytes, &Bytes)) {
    for RequestOp { request } in request.success.iter().chain(&request.failure) {
        match request {
            Some(Request::RequestPut(put)) if !put.ignore_value => each(&put.key, &put.value),
            Some(Request::RequestTxn(txn)) => txn_pairs(txn, each),
            _ => {}
        }
    }
}

/// Formats a call for reports.
pub fn show(number: usize, operation: &Operation) -> String {
    let Operation { client, member, begin, call, .. } = operation;
    let call: String = format!("{call:?}").chars().take(400).collect();
    let end = operation.end();
    let header = operation.header();
    let at = header.map_or(String::new(), |header| format!(" at revision {}", header.revision));
    format!("call {number} (client {client} to {member}, {begin} to {end}{at}) {call}")
}

/// Formats a response for reports.
fn brief(reply: &Reply) -> String {
    if let Reply::Range(range) = reply {
        let kvs: Vec<String> = range.kvs.iter().map(crate::log::describe_kv).collect();
        let text = format!("{kvs:?} count {} more {}", range.count, range.more);
        return text.chars().take(700).collect();
    }
    format!("{reply:?}").chars().take(700).collect()
}

/// Whether `kvs` equals the whole store at revision `at`.
pub fn same_state(store: &Store, at: i64, kvs: &[proto::mvccpb::KeyValue]) -> bool {
    let expected: Vec<_> = store.range(&KeyRange::All, at).cloned().collect();
    same_kvs(&expected, kvs)
}
