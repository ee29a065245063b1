//! The member as the uploader sees it. The uploader only reads; only a trim of the WAL waits for it.

use std::io;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, mpsc};
use std::time::Duration;

use apply::Quota;
use backend::Committed;
use backup::Settings;
use backup::layout::{Link, Stamp, is_login};
use backup::store::BackupStore;
use data_dir::state_file::StateFiles;
use env::{Clock, Disk, Monotonic};
use node::Node;
use proto::etcdserverpb::{AlarmRequest, InternalRaftRequest};
use proto::outage::Outage;
use proto::oxetcd::v1;
use proto::raftpb::{Entry, EntryType};
use types::{Index, locked};
use wal::{CommittedReader, EntryId};

use super::clock::{Reading, SteadyClock};
use super::last_timeline::Place;
use super::marks::{Applied, Marks, Sample};
use super::status::Status;

/// The interval between samples, which is the precision of a restore to a time.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
/// After a longer pause between two samples, the member may lag.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// A member without a quorum still uploads what it has, after this long.
const LINEARIZE_TIMEOUT: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Takes the place of the quota, if there is none.
const ROOM_BYTES_MIN: u64 = 2 << 30;
const NOT_PINNED: u64 = u64::MAX;

/// Runs a task of the member, and blocks until it finishes or the time is over.
pub type Wait = Box<dyn Fn(env::Task, Duration)>;

/// A member and its backup settings, shared by the sampler, the uploader and its jobs.
pub struct Source {
    pub(crate) node: Node,
    pub(crate) settings: Settings,
    pub(super) clock: Arc<dyn Clock>,
    disk: Arc<dyn Disk>,
    wal_dir: PathBuf,
    record_place: Option<Place>,
    marks: Mutex<Marks>,
    steady: Mutex<SteadyClock>,
    status: Mutex<Status>,
    /// The time of the last sample, if the member had the cluster's state then.
    current_at: Mutex<Option<Monotonic>>,
    /// The size of the database file when the running full snapshot pinned its pages.
    pinned_at_bytes: AtomicU64,
}

impl Source {
    /// A source for the member whose WAL is in `wal_dir`.
    #[must_use]
    pub fn new(
        node: Node,
        settings: Settings,
        clock: Arc<dyn Clock>,
        disk: Arc<dyn Disk>,
        wal_dir: PathBuf,
    ) -> Self {
        let status = Mutex::new(Status::new(clock.now()));
        let steady = Mutex::new(SteadyClock::new(Reading::of(&*clock)));
        Self {
            node,
            settings,
            clock,
            disk,
            wal_dir,
            record_place: None,
            marks: Mutex::default(),
            steady,
            status,
            current_at: Mutex::default(),
            pinned_at_bytes: AtomicU64::new(NOT_PINNED),
        }
    }

    /// Keeps the timeline at `url` on record in `member_dir`, to report if the store loses it.
    #[must_use]
    pub fn recording_in(self, member_dir: PathBuf, url: String) -> Self {
        Self { record_place: Some(Place { member_dir, url }), ..self }
    }

    pub(super) fn record_place(&self) -> Option<(&Place, StateFiles<'_>)> {
        let place = self.record_place.as_ref()?;
        Some((place, StateFiles::new(&*self.disk, &place.member_dir)))
    }

    /// The state of the backup now, without its URL.
    #[must_use]
    pub fn report(&self) -> v1::Backup {
        self.status().to_wire(&self.settings, self.clock.now(), self.time_ms())
    }

    /// Why an automatic restore would not choose this member's timeline, as of the last listing.
    #[must_use]
    pub fn restore_obstacle(&self) -> Option<String> {
        self.status().standing.obstacle.clone()
    }

    pub(super) fn member(&self) -> u64 {
        self.node.member_id().get()
    }

    pub(crate) fn status(&self) -> MutexGuard<'_, Status> {
        locked(&self.status)
    }

    /// Records when entries were applied. Returns the time until the next call.
    pub async fn sample(&self) -> Duration {
        let is_recent = |at: Monotonic| self.clock.now().since(at) <= PAUSE_MAX;
        let was_current = locked(&self.current_at).is_some_and(is_recent);
        let mut is_current = self.node.has_leader();
        if is_current && !was_current {
            self.record_maybe_lagging();
            is_current = self.node.linearize().await.is_ok();
        }

        self.record(is_current);
        *locked(&self.current_at) = is_current.then(|| self.clock.now());
        SAMPLE_INTERVAL.min(self.settings.log_interval)
    }

    /// Takes a sample that need not be the cluster's state.
    fn record_maybe_lagging(&self) -> Sample {
        let is_current = false;
        self.record(is_current)
    }

    /// Takes a sample. `is_current` means that the member is known to have the cluster's state.
    pub(super) fn record(&self, is_current: bool) -> Sample {
        // Under the lock, so that the samples of two threads are in order.
        let mut marks = self.marks();
        let view = self.node.view();
        let index = view.index.get();
        let term = view.term.get();
        let revision = view.read.revision();
        let state = Applied { index, term, revision, time_ms: self.time_ms() };
        marks.record(state, is_current)
    }

    pub(super) fn marks(&self) -> MutexGuard<'_, Marks> {
        locked(&self.marks)
    }

    /// Fails while the member's data may differ from the cluster's.
    pub(super) fn check_trusted(&self) -> io::Result<()> {
        for doubt in [
            Outage::Duplicate,
            Outage::Superseded,
            Outage::LogConflict,
            Outage::Claimed,
            Outage::Diverged,
            Outage::NoMajority,
            Outage::Unconfirmed,
        ] {
            if self.node.outages().has(doubt) {
                return Err(io::Error::other(doubt.text()));
            }
        }
        if self.node.agreement().is_disputed() {
            return Err(io::Error::other(Outage::Diverged.text()));
        }
        Ok(())
    }

    pub(super) fn reading(&self) -> Reading {
        Reading::of(&*self.clock)
    }

    /// The time of the [`SteadyClock`], in milliseconds since 1970.
    pub(super) fn time_ms(&self) -> u64 {
        locked(&self.steady).time_ms(self.reading())
    }

    pub(super) fn stamp(&self, last: Option<Stamp>) -> Stamp {
        locked(&self.steady).stamp(self.reading(), last)
    }

    /// Calls [`SteadyClock::reconcile`], whose `head` is `(stamp, is_foreign)`, and dates the
    /// samples anew if the clock was set. Returns whether this member's clock is the better one.
    pub(super) fn reconcile_clock(&self, start: Reading, head: Option<(Stamp, bool)>) -> bool {
        let mut marks = self.marks();
        let verdict = locked(&self.steady).reconcile(start, self.reading(), head);
        if verdict.shift_ms != 0 {
            marks.shift(verdict.shift_ms);
        }
        verdict.is_better
    }

    /// Records whether a full snapshot pins pages, for [`overgrown`](Self::overgrown).
    pub(super) fn set_pinned(&self, is_pinned: bool) {
        let size = self.node.maintenance().sizes().committed();
        self.pinned_at_bytes.store(if is_pinned { size } else { NOT_PINNED }, Ordering::Relaxed);
    }

    /// Why the running full snapshot must stop, if it must. The database cannot reuse the pages
    /// that it pins, so a slow store would let the file grow to its quota, or fill its disk.
    #[must_use]
    pub fn overgrown(&self) -> Option<String> {
        let maintenance = self.node.maintenance();
        let size = maintenance.sizes().committed();
        let referenced = maintenance.sizes().referenced();
        let room = match maintenance.quota() {
            Quota::Bytes(quota) => quota.saturating_sub(referenced),
            Quota::Unlimited => referenced.max(ROOM_BYTES_MIN),
        };
        let is_tight = size.saturating_sub(referenced) > room / 2
            || self.node.disk_guard().disk_problem().is_some();

        let has_grown = size > self.pinned_at_bytes.load(Ordering::Relaxed);
        let reason = "the store is so slow that the database file grew during the upload";
        (has_grown && is_tight).then(|| reason.to_owned())
    }
}

/// One thread's blocking access to the member and the store.
pub struct Context {
    pub(super) source: Arc<Source>,
    pub(super) store: Box<dyn BackupStore>,
    pub(super) wal: CommittedReader,
    wait: Wait,
}

impl Context {
    /// Opens no file and sends no request.
    #[must_use]
    pub fn new(source: Arc<Source>, store: Box<dyn BackupStore>, wait: Wait) -> Self {
        let wal = CommittedReader::new(Arc::clone(&source.disk), &source.wal_dir);
        Self { source, store, wal, wait }
    }

    fn call<T: Send + 'static>(
        &self,
        limit: Duration,
        request: impl Future<Output = Result<T, proto::error::Status>> + Send + 'static,
    ) -> io::Result<T> {
        let (sender, result) = mpsc::sync_channel(1);
        (self.wait)(Box::pin(async move { _ = sender.send(request.await) }), limit);
        let result = result.try_recv().map_err(|_| io::Error::other("the member did not respond"));
        result?.map_err(|status| io::Error::other(status.message.into_owned()))
    }

    /// Whether the member has applied all that the cluster had committed before the call.
    pub(super) fn linearize(&self) -> bool {
        let node = self.source.node.clone();
        node.has_leader()
            && self.call(LINEARIZE_TIMEOUT, async move { node.linearize().await }).is_ok()
    }

    /// Commits a request that changes nothing and that no other history has. Returns its index.
    pub(super) fn propose_unique_request(&self) -> io::Result<u64> {
        let node = self.source.node.clone();
        // Lists the alarms.
        let request =
            InternalRaftRequest { alarm: Some(AlarmRequest::default()), ..Default::default() };
        let applied =
            self.call(REQUEST_TIMEOUT, async move { node.propose_as_root(request).await });
        Ok(applied?.index.get())
    }

    /// The database with all that is applied. The WAL is durable at least as far.
    pub(super) fn committed(&self) -> io::Result<Committed> {
        let node = self.source.node.clone();
        let request = async move { node.maintenance().committed_snapshot().await };
        Ok(self.call(REQUEST_TIMEOUT, request)?.state)
    }

    /// Samples the member, and waits until its WAL has the sampled entry. A member applies what a
    /// quorum has stored, so its own WAL may lag.
    pub(super) fn durable_sample(&self) -> io::Result<Sample> {
        let sample = self.source.record_maybe_lagging();
        let stored = self.source.node.view().read.records().committed().position().index;
        if stored.get() < sample.index {
            self.committed()?;
        }
        Ok(sample)
    }

    /// The last request from `known` through the entry `last`.
    pub(super) fn last_request(&mut self, known: Link, last: EntryId) -> io::Result<Link> {
        let mut request = None;
        let mut visit = |entry: Entry| {
            if Link::is_request(&entry) {
                request = Some(entry);
            }
            ControlFlow::Continue(())
        };
        self.wal.read(Index(known.index + 1), last, &mut visit).map_err(io::Error::other)?;
        Ok(request.as_ref().map_or(known, Link::of))
    }

    /// Proposes a request if other entries follow `link` through `last`, since a log ends at a request.
    /// Returns whether the next log is due at once. After a failure, the next round tries again.
    pub(super) fn close_tail(&mut self, link: Link, last: EntryId) -> bool {
        // An automatic restore must know the voters.
        let mut has_member_change = false;
        // Clients that only log in and read would otherwise keep the WAL from being purged.
        let mut has_login = false;
        let _ = self.wal.read(Index(link.index + 1), last, &mut |entry: Entry| {
            has_member_change |= entry.entry_type != EntryType::Normal;
            has_login |= is_login(&entry);
            ControlFlow::Continue(())
        });

        let is_closed = (has_member_change || has_login) && self.propose_unique_request().is_ok();
        is_closed && has_member_change
    }

    /// The link at `index`, which is at most `last`'s; `None` if the WAL lacks the entry.
    pub(super) fn link_at(&mut self, index: u64, last: EntryId) -> io::Result<Option<Link>> {
        let mut link = None;
        let mut visit = |entry: Entry| {
            link = Some(Link::of(&entry));
            ControlFlow::Break(())
        };
        match self.wal.read(Index(index), last, &mut visit) {
            Ok(()) | Err(wal::Error::Compacted { .. }) => Ok(link),
            Err(error) => Err(io::Error::other(error)),
        }
    }
}
