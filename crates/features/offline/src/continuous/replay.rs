//! Builds a database from a plan: downloads its full snapshot, and applies the entries of its logs.
//!
//! Objects are streamed, so an entry is applied before its log is verified. After any failure the
//! database must be discarded.

use backup::layout::{Link, LogReader, Mark, Object, Point, Timeline};
use backup::{Catalog, Plan, Target};
use cli::failure::Failure;
use membership::{Change, Member};
use proto::raftpb::{ConfChange, Entry, EntryType};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use types::MemberId;

use super::source::{Meter, Source};
use crate::error::{IoContext as _, Result};
use crate::raft_log::Subject;
use crate::restore::{State, without_foreign};

const DIGEST_BYTES: usize = 32;
const CHUNK_BYTES: u64 = 1 << 20;
/// How much earlier than `--to-time` a restored state may be without a warning.
const PRECISION_MS: u64 = 1000;

/// The outcome of a replay.
pub struct Replayed {
    /// The state, which is committed but not synced.
    pub state: State,
    /// The last applied request.
    pub point: Point,
    /// Whether writes to the v2 store were left out.
    pub has_v2_writes: bool,
    /// The mark of the first request that was left out, if it may have preceded the target's time
    /// by more than a second.
    pub imprecise: Option<Mark>,
    /// The old cluster's members.
    pub members: BTreeMap<MemberId, Member>,
}

/// Receives the state of the full snapshot, and then the state at each new revision, with its time.
pub type Observer<'a> = &'a mut dyn FnMut(&State, Mark) -> Result<()>;

/// Writes the plan's state to a new database at `path`, replacing any file there.
pub fn run(source: &Source, catalog: &Catalog, plan: &Plan, path: &Path) -> Result<Replayed> {
    run_observed(source, catalog, plan, path, &mut |_, _| Ok(()))
}

/// Like [`run`], and shows each revision to `observer` before a compaction can remove it.
pub fn run_observed(
    source: &Source,
    catalog: &Catalog,
    plan: &Plan,
    path: &Path,
    observer: Observer<'_>,
) -> Result<Replayed> {
    let mut meter = source.meter(catalog, [&plan.base].into_iter().chain(&plan.logs));
    let timeline = catalog.timeline;
    let base = plan.base;

    let created = File::options().write(true).create(true).truncate(true).mode(0o600).open(path);
    let mut file = created.context("create", path)?;
    let mut write = |chunk: &[u8]| file.write_all(chunk).context("write", path);
    read_full(source, timeline, base, &mut meter, &mut write)?;

    // The caller syncs the finished file.
    let options = backend::Options { sync: backend::Sync::Off, ..backend::Options::new(path) };
    let state = State::load(options)?;

    // The database may be ahead of its name by entries that are not requests.
    let index = state.index();
    let revision = state.view().read.revision();
    if index < base.link.index || revision != base.revision {
        let reason = format!("it holds revision {revision} at index {index}, unlike its name");
        return Err(source.unusable(timeline, base, reason).into());
    }

    observer(&state, Mark { index, since_ms: 0, time_ms: base.time_ms })?;

    let members = state.view().cluster.members().map(|it| (it.id, it.clone())).collect();
    let done =
        Replayed { state, point: base.point(), has_v2_writes: false, imprecise: None, members };
    let mut replay = Replay { source, timeline, plan, meter, observer, done, is_stopped: false };
    for log in &plan.logs {
        replay.log(*log)?;
    }
    replay.done.state.commit()?;
    Ok(replay.done)
}

/// Passes the database in a full snapshot to `write`, and checks the digest that follows it.
pub fn read_full(
    source: &Source,
    timeline: Timeline,
    full: Object,
    meter: &mut Meter<'_>,
    write: &mut dyn FnMut(&[u8]) -> Result<()>,
) -> Result<()> {
    let mut content = source.open(timeline, full)?;
    let mut hasher = Sha256::new();
    let mut buffer = Vec::new();
    loop {
        let read = content.by_ref().take(CHUNK_BYTES).read_to_end(&mut buffer);
        let read_bytes = read.map_err(|error| source.read_error(timeline, full, &error))?;
        if read_bytes == 0 {
            break;
        }

        // The last bytes so far may be the digest.
        let len = buffer.len().saturating_sub(DIGEST_BYTES);
        hasher.update(&buffer[..len]);
        write(&buffer[..len])?;
        buffer.drain(..len);
        meter.update()?;
    }

    if hasher.finalize()[..] != buffer {
        return Err(source.unusable(timeline, full, "its SHA-256 digest does not match").into());
    }
    Ok(())
}

struct Replay<'a> {
    source: &'a Source,
    timeline: Timeline,
    plan: &'a Plan,
    meter: Meter<'a>,
    observer: Observer<'a>,
    done: Replayed,
    /// The target is reached, and further entries are only verified.
    is_stopped: bool,
}

impl Replay<'_> {
    /// Applies the entries of `log` up to the target, and reads the rest to verify the object.
    fn log(&mut self, log: Object) -> Result<()> {
        let source = self.source;
        let timeline = self.timeline;
        let unreadable = |error| source.read_error(timeline, log, &error);
        let mut reader = LogReader::new(&log, source.open(timeline, log)?).map_err(unreadable)?;

        let mut applied = Ok(());
        while let Some(entry) = reader.next_entry().map_err(unreadable)? {
            self.meter.update()?;
            // After a failure the log is still read, in case the cause is that it is corrupt.
            if applied.is_ok() {
                applied = self.entry(log, &reader.header.marks, entry);
            }
        }
        applied?;

        // Only a replay that has reached the log's end must have the revision in its name.
        let revision = self.done.point.revision;
        if self.done.point.index == log.link.index && revision != log.revision {
            let expected = log.revision;
            let reason = format!("it replays to revision {revision}, and not to {expected}");
            return Err(self.unusable(log, reason));
        }
        Ok(())
    }

    /// Applies one entry, unless the full snapshot has it or it is after the target.
    fn entry(&mut self, log: Object, marks: &[Mark], entry: Entry) -> Result<()> {
        let base = self.plan.base;
        let index = entry.index;
        let is_request = Link::is_request(&entry);

        if index <= self.done.state.index() {
            // The snapshot includes this entry. Its last request is the one in its name. Up
            // to 0.7.0 that could be a login, which a later release's log holds as an empty entry.
            let is_named = index == base.link.index && !entry.data.is_empty();
            let must_match = is_named || (is_request && index > base.link.index);
            if must_match && Link::of(&entry) != base.link {
                return Err(self.unusable(base, format!("its history differs from that of {log}")));
            }
            return Ok(());
        }

        // A mark dates the entries up to its index.
        let Some(&mark) = marks.get(marks.partition_point(|mark| mark.index < index)) else {
            return Err(self.unusable(log, "an entry has no time"));
        };
        if !self.is_stopped {
            self.is_stopped = self.check_target(&entry, mark);
        }
        if self.is_stopped {
            return Ok(());
        }

        let subject = Subject::of(&entry).map_err(|error| self.unusable(log, error.message()))?;
        self.done.has_v2_writes |= subject == Subject::V2Write;
        if entry.entry_type == EntryType::ConfChange {
            self.follow_members(&entry);
        }

        // A bad entry is a fault of this log, which another log may avoid. Other errors are local.
        let applied = self.done.state.apply(&without_foreign(entry, subject));
        let revision = applied.map_err(|error| match error.cause() {
            Some(apply::Error::Entry { .. }) => self.unusable(log, error.message()),
            _ => error,
        })?;
        if revision > self.done.point.revision {
            (self.observer)(&self.done.state, mark)?;
        }
        if is_request {
            self.done.point = Point { index, revision, time_ms: mark.time_ms };
        }
        Ok(())
    }

    /// Tracks the old cluster's members, whose changes the restored database leaves out.
    fn follow_members(&mut self, entry: &Entry) {
        let change = ConfChange::decode(entry.data.clone());
        let members = &mut self.done.members;
        match change.ok().and_then(|change| Change::parse(&change).ok()) {
            Some(Change::Add(member)) => {
                members.insert(member.id, member);
            }
            Some(Change::Update { id, peer_urls }) => {
                members.entry(id).and_modify(|member| member.peer_urls = peer_urls);
            }
            Some(Change::Promote(id)) => {
                members.entry(id).and_modify(|member| member.is_learner = false);
            }
            Some(Change::Remove(id)) => {
                members.remove(&id);
            }
            None => {}
        }
    }

    /// Returns whether `entry` is after the target. For a time, also records how precise that is.
    fn check_target(&mut self, entry: &Entry, mark: Mark) -> bool {
        match self.plan.target {
            Target::Newest => false,
            Target::Index(index) => entry.index > index,
            Target::Revision(revision) => self.done.point.revision >= revision,
            Target::Time(time_ms) if Link::is_request(entry) && mark.time_ms > time_ms => {
                let is_imprecise = time_ms.saturating_sub(mark.since_ms) > PRECISION_MS;
                self.done.imprecise = is_imprecise.then_some(mark);
                true
            }
            Target::Time(_) => false,
        }
    }

    fn unusable(&self, object: Object, reason: impl std::fmt::Display) -> Failure {
        self.source.unusable(self.timeline, object, reason).into()
    }
}
