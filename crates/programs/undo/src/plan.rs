//! All changes of a run, collected before the first write, and their division into transactions.
//!
//! The deletions can therefore be counted first, and left out after a refused put. A compaction
//! cannot stop a run that has begun to write, because the values wait in a temporary file.
//!
//! Kubernetes' objects come first, in their [`Order`], then other keys, and by default the deletions
//! last. Kubernetes resumes a watch after the last revision that it saw, and so loses the rest of a
//! transaction. So an object shares a transaction only with its family, also when it is deleted.

use std::collections::VecDeque;

use bytes::Bytes;
use cli::failure::Failure;
use kubernetes::{Layout, Metadata, ObjectKey, restore};
use kv_cli::key_file::{Queue, QueueReader};
use kv_cli::key_line;
use prost::Message;
use proto::mvccpb::KeyValue;

use crate::limits::{BATCH_BYTES, BATCH_CHANGES_MAX};
use crate::order::{Order, Step};
use crate::parents::Parents;
use crate::vanished::{self, Created};
use crate::writer::{Repeat, Wave, cut_near};
use crate::{Action, Change, Outcome};

/// The most objects in a transaction. The comparisons of their parents count as operations too.
const FAMILY_MAX: usize = BATCH_CHANGES_MAX - 8;

/// How a plan is carried out.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// The changes are only listed, in the order of their keys.
    DryRun,
    /// The deletions come last.
    Write,
    /// The deletions come first, to make room in a quota.
    DeleteFirst,
}

/// The revisions at which the two sides were read.
#[derive(Clone, Copy)]
pub struct Revisions {
    /// That of the cluster.
    pub current: i64,
    /// 0 unless all desired keys have one revision.
    pub desired: i64,
}

/// Collects the changes of a plan.
pub(crate) struct Planner {
    mode: Mode,
    /// `None` if the API server's prefix is unknown.
    layout: Option<Layout>,
    records: Queue,
    order: Order,
    total: u64,
    put_count: u64,
    delete_count: u64,
    /// The created objects that may own another.
    possible_owners: u64,
    /// Whether the garbage collector may miss an owner: encryption hides which must come first, and
    /// an API server denies a custom resource until it has seen the definition.
    may_be_collected: bool,
    created: Created,
    notes: String,
}

impl Planner {
    pub fn new(mode: Mode, layout: Option<Layout>) -> Self {
        Self {
            mode,
            layout,
            records: Queue::default(),
            order: Order::default(),
            total: 0,
            put_count: 0,
            delete_count: 0,
            possible_owners: 0,
            may_be_collected: false,
            created: Created::default(),
            notes: String::new(),
        }
    }

    /// Adds a change. One that already has an outcome is only reported.
    pub fn push(&mut self, mut change: Change) -> Result<(), Failure> {
        self.total += 1;
        match change.action {
            _ if change.outcome.is_some() => {}
            Action::Delete => self.delete_count += 1,
            _ => self.put_count += 1,
        }
        if is_ordered(&change) {
            self.push_object(&change)?;
        }

        if self.mode == Mode::DryRun {
            change.value.clear();
        }
        self.records.push(&Record::from(change))
    }

    /// Takes an object that an earlier run may have created, at `revision`. If that run was
    /// interrupted before the object's owner, the garbage collector can still delete it.
    pub fn push_restored(&mut self, old: &KeyValue, revision: i64) -> Result<(), Failure> {
        let key = object_key(self.layout.as_ref(), &old.key);
        if self.mode == Mode::DryRun || old.lease != 0 || !vanished::may_return(key, &old.value) {
            return Ok(());
        }

        self.created.add_earlier(&old.key, self.records.position()?, revision);
        let record = Record::from(Change::creation(old.clone()));
        self.records.push(&Record { is_restored: true, ..record })
    }

    fn push_object(&mut self, change: &Change) -> Result<(), Failure> {
        let key = object_key(self.layout.as_ref(), &change.key);
        let metadata = Metadata::parse(&change.value);
        self.order.push(self.records.position()?, key, metadata.as_ref());
        if change.action == Action::Create {
            self.possible_owners += u64::from(!key.is_built_in("namespaces"));
            self.may_be_collected |= metadata.is_none() || key.is_definition();
        }

        // The API server keeps its allocations in a key of its own, and repairs that only now and
        // then. No etcd client can update that key safely.
        if !key.is_built_in("services") || change.action != Action::Create {
            return Ok(());
        }
        let delay = "for three minutes, the API server can give";
        let ports = restore::node_ports(&change.value);
        if metadata.is_none() {
            let unchecked = "it is unreadable, so its cluster IP and node ports are not checked";
            self.note(&change.key, &format!("{unchecked}; {delay} them to another Service"));
        } else if !ports.is_empty() {
            let ports = display::name(ports.join(", "));
            self.note(&change.key, &format!("{delay} its node ports ({ports}) to another Service"));
        }
        Ok(())
    }

    /// Adds a line about a key to the summary. `text` is escaped.
    pub fn note(&mut self, key: &[u8], text: &str) {
        self.notes += &format!("note   {}: {text}\n", key_line(key));
    }

    pub fn finish(self, revisions: Revisions) -> Result<Plan, Failure> {
        let passes = match self.mode {
            Mode::DryRun => vec![Pass::All],
            Mode::Write => vec![Pass::Objects, Pass::Puts, Pass::Deletions],
            Mode::DeleteFirst => vec![Pass::Deletions, Pass::Objects, Pass::Puts],
        };
        let families = |stage: Vec<Vec<Step>>| stage.into_iter().map(VecDeque::from).collect();
        let is_watched = (self.may_be_collected && self.possible_owners > 1)
            || (!self.created.is_empty() && self.possible_owners > 0);
        Ok(Plan {
            revisions,
            put_count: self.put_count,
            delete_count: self.delete_count,
            summary: self.notes,
            mode: self.mode,
            layout: self.layout,
            total: self.total,
            parents: Parents::default(),
            repeats: Vec::new(),
            skips: Vec::new(),
            is_watched,
            created: self.created,
            records: self.records.into_reader()?,
            stages: self.order.into_stages().into_iter().map(families).collect(),
            passes: passes.into(),
            is_at_start: true,
            held: None,
        })
    }
}

/// A reading of the records, which returns some of them.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pass {
    All,
    Objects,
    Puts,
    Deletions,
}

/// The changes that have not been written yet.
pub struct Plan {
    /// For the output.
    pub revisions: Revisions,
    /// The number of keys to put, without those that are skipped.
    pub put_count: u64,
    /// The number of keys to delete, likewise.
    pub delete_count: u64,
    /// Escaped lines for the user, which belong after the list of changes.
    pub summary: String,
    pub(crate) mode: Mode,
    pub(crate) layout: Option<Layout>,
    pub(crate) total: u64,
    pub(crate) parents: Parents,
    /// What an interrupted run has left to do.
    pub(crate) repeats: Vec<Repeat>,
    /// Objects that cannot return. They are reported last, where a long list does not hide them.
    pub(crate) skips: Vec<Change>,
    /// Whether the garbage collector may delete a created object.
    pub(crate) is_watched: bool,
    /// The objects of an earlier run that are watched too.
    pub(crate) created: Created,
    records: QueueReader,
    stages: VecDeque<VecDeque<VecDeque<Step>>>,
    passes: VecDeque<Pass>,
    /// Whether the current pass has read no record yet.
    is_at_start: bool,
    /// A change that was read, but belongs to the next wave.
    held: Option<Change>,
}

impl Plan {
    /// Whether the plan is that of a range, so that a revert of the same range undoes it.
    pub const fn is_of_range(&self) -> bool {
        self.layout.is_none()
    }

    /// Adds what an interrupted run has left to do, with a line in the summary.
    pub(crate) fn set_repeats(&mut self, repeats: Vec<Repeat>) {
        if !repeats.is_empty() {
            let count = display::count(repeats.len() as u64);
            self.summary += &format!(
                "Controllers may have missed objects of an earlier run ({count}), so --yes writes them again, unchanged.\n"
            );
        }
        self.repeats = repeats;
    }

    /// The next transactions that may be in flight together; `None` after the last.
    pub(crate) fn next_wave(&mut self) -> Result<Option<Wave>, Failure> {
        let mut changes: Vec<Change> = Vec::new();
        let mut bytes = 0;
        let is_alone = |change: &Change| change.is_object && change.outcome.is_none();
        while changes.len() < BATCH_CHANGES_MAX
            && bytes < BATCH_BYTES
            && let Some(change) = self.next_in_sequence()?
        {
            // A deletion must not overtake a put, which may be refused.
            if changes.first().is_some_and(|first| is_alone(first) != is_alone(&change)) {
                self.held = Some(change);
                break;
            }
            bytes += change.bytes();
            changes.push(change);
        }

        let groups = match changes.first() {
            None => return self.next_families(),
            Some(first) if is_alone(first) => changes.into_iter().map(|it| vec![it]).collect(),
            Some(_) => vec![changes],
        };
        Ok(Some(Wave { groups, is_cut: false }))
    }

    /// The next change that is not in a family; `None` also if families come first.
    fn next_in_sequence(&mut self) -> Result<Option<Change>, Failure> {
        if self.held.is_some() {
            return Ok(self.held.take());
        }

        while let Some(&pass) = self.passes.front() {
            let record: Option<Record> = match pass {
                Pass::Objects if self.stages.is_empty() => None,
                Pass::Objects => return Ok(None),
                _ if std::mem::take(&mut self.is_at_start) => self.records.get(0)?,
                _ => self.records.pop()?,
            };
            if record.as_ref().is_some_and(|record| record.is_restored) {
                continue;
            }
            let Some(change) = record.map(Record::into_change) else {
                self.passes.pop_front();
                self.is_at_start = true;
                continue;
            };

            let own = if change.action == Action::Delete { Pass::Deletions } else { Pass::Puts };
            if pass == Pass::All || (pass == own && !is_ordered(&change)) {
                return Ok(Some(change));
            }
        }
        Ok(None)
    }

    /// The next families of the current stage. One that exceeds a transaction ends the wave.
    fn next_families(&mut self) -> Result<Option<Wave>, Failure> {
        if self.passes.front() != Some(&Pass::Objects) {
            return Ok(None);
        }

        let mut stage = self.stages.pop_front().unwrap_or_default();
        let mut wave = Wave::default();
        let mut bytes = 0;
        while wave.groups.len() < BATCH_CHANGES_MAX
            && bytes < BATCH_BYTES
            && !wave.is_cut
            && let Some(mut family) = stage.pop_front()
        {
            let group = self.first_part(&family)?;
            family.drain(..group.len());
            bytes += group.iter().map(Change::bytes).sum::<usize>();
            wave.groups.push(group);
            if !family.is_empty() {
                wave.is_cut = true;
                stage.push_front(family);
            }
        }

        if !stage.is_empty() {
            self.stages.push_front(stage);
        }
        Ok(Some(wave))
    }

    /// As much of a family as fits in a transaction.
    fn first_part(&mut self, family: &VecDeque<Step>) -> Result<Vec<Change>, Failure> {
        let mut part = Vec::new();
        let mut bytes = 0;
        for step in family {
            let change = Change { depth: step.depth, ..self.change_at(step.id)? };
            bytes += change.bytes();
            part.push(change);
            if part.len() > FAMILY_MAX || (part.len() > 1 && bytes > BATCH_BYTES) {
                part.truncate(cut_near(&part, part.len()));
                break;
            }
        }
        Ok(part)
    }

    /// The change of an object, before it was written. This moves the cursor of a pass.
    pub(crate) fn change_at(&mut self, position: u64) -> Result<Change, Failure> {
        let record: Record = self.records.get(position)?.expect("a record is at each position");
        Ok(Change { position, ..record.into_change() })
    }
}

/// Whether the change is written with its family.
fn is_ordered(change: &Change) -> bool {
    change.is_object && change.action != Action::Delete && change.outcome.is_none()
}

/// The parts of an object's key. All keys of an unknown form count as one resource.
pub(crate) fn object_key<'k>(layout: Option<&Layout>, key: &'k [u8]) -> ObjectKey<'k> {
    let parsed = match layout {
        Some(layout) => layout.parse(key),
        None => Layout::guess(key).and_then(|layout| layout.parse(key)),
    };
    parsed.unwrap_or(ObjectKey { group: "", resource: "", namespace: None, name: "" })
}

/// A [`Change`] in a queue.
#[derive(Message)]
struct Record {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
    #[prost(int64, tag = "3")]
    lease: i64,
    #[prost(int64, tag = "4")]
    mod_revision: i64,
    #[prost(bool, tag = "5")]
    is_deletion: bool,
    #[prost(bool, tag = "6")]
    is_object: bool,
    /// The lease of [`Outcome::Leased`].
    #[prost(int64, optional, tag = "7")]
    held_by: Option<i64>,
    #[prost(bool, tag = "8")]
    is_leased_in_file: bool,
    /// The object exists, and is written only if it vanishes.
    #[prost(bool, tag = "9")]
    is_restored: bool,
}

impl From<Change> for Record {
    fn from(change: Change) -> Self {
        let Change { action, key, value, lease, mod_revision, outcome, is_object, .. } = change;
        let held_by = match outcome {
            Some(Outcome::Leased(lease)) => Some(lease),
            None | Some(Outcome::LeasedInFile) => None,
            Some(other) => unreachable!("a change is {other:?} before it is written"),
        };
        let is_deletion = action == Action::Delete;
        let is_leased_in_file = outcome == Some(Outcome::LeasedInFile);
        Self {
            key,
            value,
            lease,
            mod_revision,
            is_deletion,
            is_object,
            held_by,
            is_leased_in_file,
            is_restored: false,
        }
    }
}

impl Record {
    fn into_change(self) -> Change {
        let action = match self.mod_revision {
            _ if self.is_deletion => Action::Delete,
            0 => Action::Create,
            _ => Action::Update,
        };
        let outcome = if self.is_leased_in_file {
            Some(Outcome::LeasedInFile)
        } else {
            self.held_by.map(Outcome::Leased)
        };
        let Self { key, value, lease, mod_revision, is_object, .. } = self;
        Change { action, key, value, lease, mod_revision, outcome, is_object, ..Change::default() }
    }
}
