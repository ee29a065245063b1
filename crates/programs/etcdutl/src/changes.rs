//! `get --changes`: replays a continuous backup, and prints the changes of a range for
//! `etcdctl history --from`.
//!
//! The replay starts at the last full snapshot before `--since` or `--rev`, and ends with the log that
//! holds `--to-time`. `etcdctl` selects the exact period. Memory holds the key index and one batch.

use backup::layout::Mark;
use backup::{Catalog, Plan, Target};
use cli::{Arguments, Flag, errln, write_out};
use display::utc_time;
use kv_cli::changes::{Batch, CASCADE, CASCADE_MS, LAST_SNAPSHOT, SINCE, time_of};
use mvcc::{EventKind, ReadView};
use offline::continuous::source::Source;
use offline::continuous::{point, replay};
use offline::error::{Result, failure};
use offline::progress::{catch_interrupts, check_interrupt};
use offline::restore::Staging;
use proto::etcdserverpb::RangeRequest;
use proto::mvccpb::event::EventType;
use proto::mvccpb::{Event, KeyValue};
use types::KeyRange;

use crate::continuous::arguments::{catalogs, keep_current, source, target};
use crate::get::CHUNK_BYTES;

pub const CHANGES: Flag<bool> =
    Flag::new("changes", "print a URL's changes in binary, for `etcdctl history --from`");

/// Prints the changes of the request's range, from its revision on.
pub fn run(url: &[u8], arguments: &Arguments, mut request: RangeRequest) -> Result<()> {
    let start = if arguments.changed(SINCE) {
        Target::Time(time_of(arguments, SINCE)?)
    } else if request.revision == LAST_SNAPSHOT {
        Target::Newest
    } else {
        Target::Revision(request.revision)
    };
    // A single key's changes follow its value in the full snapshot without a gap.
    if request.range_end.is_empty() {
        request.revision = 0;
    }

    let source = source(url, arguments)?;
    let catalogs = catalogs(&source, arguments)?;
    let (catalog, plan) =
        plan(&source, catalogs, start, target(arguments)?, arguments.get(CASCADE))?;

    catch_interrupts()?;
    let staging = Staging::temporary("changes")?;
    let database = staging.member.database();
    let mut staging = Some(staging);

    let needs_history = start.offset(plan.base.point()) >= 0;
    let mut writer = Writer::new(request);
    replay::run_observed(&source, &catalog, &plan, &database, &mut |state, mark| {
        let view = state.view().read;
        // The database is open now. Without a name, it is gone even if this process is killed.
        if staging.take().is_some() {
            writer.begin(&view, mark, needs_history)?;
        }
        writer.advance(&view, mark)
    })?;
    writer.flush()
}

/// Chooses the timeline by the period's end, and lists only the period's logs.
fn plan(
    source: &Source,
    mut catalogs: Vec<Catalog>,
    start: Target,
    mut end: Target,
    cascades: bool,
) -> Result<(Catalog, Plan)> {
    let newest = |catalog: &Catalog| catalog.nearest(Target::Newest);
    let has_end = end != Target::Newest;
    if catalogs.iter().filter_map(newest).all(|point| end.offset(point) < 0) {
        end = Target::Newest;
        keep_current(source, &mut catalogs)?;
    }
    let mut catalog = point::timeline(source, catalogs, end)?;

    if let Some(last) = newest(&catalog).filter(|_| end == Target::Newest) {
        let revision = last.revision;
        let time = utc_time(last.time_ms);
        if start != Target::Newest && start.offset(last) < 0 {
            return Err(failure(format!(
                "the backup ends earlier, with revision {revision} at {time}"
            )));
        }
        if has_end {
            let flag = if cascades { "--deleted-until" } else { "--until" };
            return Err(failure(format!(
                "the backup ends before {flag}, with revision {revision} at {time}; leave that \
                 flag out to read up to there"
            )));
        }
        errln!("The backup ends with revision {revision} at {time}.");
    }
    if cascades && let Target::Time(time_ms) = end {
        let later = Target::Time(time_ms + CASCADE_MS);
        let is_held = newest(&catalog).is_some_and(|last| later.offset(last) >= 0);
        end = if is_held { later } else { Target::Newest };
    }
    source.list(|store| catalog.add_logs_between(store, start, end))?;

    // A new full snapshot can be ahead of the logs, and has no times.
    let head = catalog.head.as_ref().ok().filter(|_| end == Target::Newest);
    let to_head = head.and_then(|head| catalog.plan_between(start, Target::Index(head.link.index)));
    let Some(plan) = to_head.or_else(|| catalog.plan_between(start, end)) else {
        return Err(failure(point::why_unrestorable(source, &catalog, end)));
    };

    let has_older = catalog
        .objects()
        .any(|object| object.link.index < plan.base.link.index && object.after.is_none());
    if has_older && start.offset(plan.base.point()) > 0 {
        let time = utc_time(plan.base.time_ms);
        errln!(
            "The backup has a gap before {time}. To read before the gap, set an earlier --until."
        );
    }
    source.list(|store| catalog.add_sizes(store, &plan))?;
    Ok((catalog, plan))
}

/// Collects the events of one mark, and prints them.
struct Writer {
    request: RangeRequest,
    range: KeyRange,
    /// The first revision that is not collected yet.
    next: i64,
    batch: Batch,
    batch_bytes: usize,
}

impl Writer {
    fn new(request: RangeRequest) -> Self {
        let range = KeyRange::parse(request.key.clone(), request.range_end.clone());
        Self {
            next: request.revision.max(1),
            request,
            range,
            batch: Batch::default(),
            batch_bytes: 0,
        }
    }

    /// Starts at the full snapshot. Its own history has no times, so it is read only if the period
    /// starts before the snapshot.
    fn begin(&mut self, view: &ReadView, mark: Mark, needs_history: bool) -> Result<()> {
        self.batch.by_ms = mark.time_ms;
        let mut known = view.revision();
        if !needs_history {
            self.next = self.next.max(known + 1);
        } else if view.compact_revision() > self.next {
            known = view.compact_revision();
            self.next = known;
            self.batch.compact_revision = known;
        } else {
            return Ok(());
        }

        // The first update of a single key is shown as a diff to this value.
        if self.request.range_end.is_empty()
            && let Some(kv) = view.get(&self.request.key, known)?
        {
            self.batch.events.push(Event { kv: Some(proto::decode(kv)?), ..Event::default() });
        }
        Ok(())
    }

    /// Collects the events up to the view's revision, which `mark` dates.
    fn advance(&mut self, view: &ReadView, mark: Mark) -> Result<()> {
        // An empty batch is printed too, so that a closed pipe stops the replay.
        if (mark.since_ms, mark.time_ms) != (self.batch.after_ms, self.batch.by_ms) {
            self.flush()?;
            self.batch.after_ms = mark.since_ms;
            self.batch.by_ms = mark.time_ms;
        }

        for event in view.events(self.next, view.revision())? {
            let event = event?;
            check_interrupt()?;
            if !self.range.contains(&event.key) {
                continue;
            }
            if self.batch_bytes >= CHUNK_BYTES {
                self.flush()?;
            }

            let kind = match event.kind {
                EventKind::Put => EventType::Put,
                EventKind::Delete => EventType::Delete,
            };
            self.batch_bytes += event.kv.len();
            let kv: KeyValue = proto::decode(event.kv)?;
            let may_be_object = kind == EventType::Delete || kubernetes::is_object(&kv.value);
            let prev_kv = may_be_object.then(|| previous_object(view, &kv)).flatten();
            self.batch_bytes += prev_kv.as_ref().map_or(0, |it| it.value.len());
            self.batch.events.push(Event { r#type: kind.into(), kv: Some(kv), prev_kv });
        }
        self.batch.revision = view.revision();
        self.next = self.next.max(view.revision() + 1);
        Ok(())
    }

    fn flush(&mut self) -> Result<()> {
        write_out(&self.batch.to_frame())?;
        self.batch.events.clear();
        self.batch_bytes = 0;
        Ok(())
    }
}

/// The value before `kv`, unless it is compacted. It is emptied unless it is a Kubernetes object.
fn previous_object(view: &ReadView, kv: &KeyValue) -> Option<KeyValue> {
    let mut previous: KeyValue =
        proto::decode(view.get(&kv.key, kv.mod_revision - 1).ok()??).ok()?;
    if !kubernetes::is_object(&previous.value) {
        previous.value.clear();
    }
    Some(previous)
}
