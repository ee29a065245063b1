//! Uploads the entries that follow a head, as one log.
//!
//! A log's name holds its last request, so the WAL is read twice: once to find that request, and
//! once to stream the entries. Neither pass keeps them in memory.

use std::io;
use std::ops::ControlFlow;

use backup::layout::{self, Head, Link, LogHeader, LogSum, Mark, Object, Timeline};
use backup::store::BackupStore;
use proto::raftpb::Entry;
use types::Index;

use super::marks::Sample;
use super::{Context, Source};

/// A backlog is cut at the first sample after this many bytes, so that a failure repeats little.
const LOG_BYTES: u64 = 32 << 20;

/// Called while a log waits for the store. An error ends the upload.
pub type Tick<'a> = &'a dyn Fn(&Source, &dyn BackupStore) -> io::Result<()>;

/// Where the next log ends.
struct Cut {
    /// The last sample that the log covers.
    sample: Sample,
    /// The last request up to that sample, if there is one.
    request: Option<Entry>,
}

/// Uploads entries up to `end`. Returns the head that includes them, and the length of the log if
/// there is one; `None` if the WAL lacks the next entries.
pub fn extend(
    context: &mut Context,
    timeline: Timeline,
    head: &Head,
    end: Sample,
    tick: Tick,
) -> io::Result<Option<(Head, Option<LogSum>)>> {
    let mut samples = context.source.marks().between(head.link.index, end.index);
    // Merging samples may have removed `end`.
    if end.index > samples.last().map_or(head.link.index, |last| last.index) {
        samples.push(end);
    }
    if samples.is_empty() {
        return Ok(Some((*head, None)));
    }

    let Some(Cut { sample, request }) = find_cut(context, head.link, &samples)? else {
        return Ok(None);
    };
    // A log must end at a request. Without one, only the head's `applied` advances.
    let Some(link) = request.as_ref().map(Link::of) else {
        return Ok(Some((Head { applied: head.applied.max(sample.index), ..*head }, None)));
    };

    // Keep the samples through the first one that covers that request.
    samples.truncate(samples.partition_point(|it| it.index < link.index) + 1);
    // After a restart, or if the head moved back, no sample precedes the first entries.
    if samples[0].from > head.applied {
        samples[0].since_ms = 0;
    }
    let marks: Vec<_> = samples.iter().map(|sample| mark(sample, head)).collect();

    let revision = sample.revision;
    let time_ms = marks.last().map_or(0, |mark| mark.time_ms);
    let recipients = &context.source.settings.recipients;
    let encrypted = recipients.encrypts();
    let log = Object { link, time_ms, revision, after: Some(head.link), encrypted };
    let header = LogHeader { root: head.root, marks };

    let wal = &mut context.wal;
    let path = timeline.path(log);
    let tick = || tick(&context.source, &*context.store);
    let upload = context.store.create_with_tick(&path, &tick)?;
    let stored = layout::write_to(upload, &path, recipients, &mut |out| {
        header.write(out)?;
        let mut written = Ok(());
        let mut visit = |entry: Entry| {
            written = layout::write_entry(out, &entry);
            stop_if(written.is_err() || entry.index == link.index)
        };
        let read = wal.read(Index(head.link.index + 1), sample.entry(), &mut visit);
        read.map_err(io::Error::other).and(written)
    })?;

    let next = Head { link, applied: sample.index, revision, time_ms, log: Some(log), ..*head };
    Ok(Some((next, Some(LogSum { after: head.link, until: link, bytes: stored.bytes }))))
}

/// Finds the end of the log that starts after `after`. That is the last of `samples`, or an earlier
/// one at which the log has a request and at least [`LOG_BYTES`].
fn find_cut(context: &mut Context, after: Link, samples: &[Sample]) -> io::Result<Option<Cut>> {
    let Some(last) = samples.last() else { return Ok(None) };
    let mut samples = samples.iter().peekable();
    let mut cut = None;
    let mut request = None;
    let mut bytes = 0;
    let mut visit = |entry: Entry| {
        bytes += entry.data.len() as u64;
        let sample = samples.next_if(|sample| sample.index == entry.index);
        if Link::is_request(&entry) {
            request = Some(entry);
        }
        // Only a sample has the revision and the time for a log's name, so a cut lies at one.
        if let Some(&sample) = sample {
            cut = Some(Cut { sample, request: request.clone() });
        }
        stop_if(sample.is_some() && request.is_some() && bytes >= LOG_BYTES)
    };

    match context.wal.read(Index(after.index + 1), last.entry(), &mut visit) {
        Ok(()) => Ok(cut),
        // The entries before a received snapshot are still worth a log.
        Err(wal::Error::Compacted { .. }) => Ok(cut.filter(|cut| cut.request.is_some())),
        Err(error) => Err(io::Error::other(error)),
    }
}

/// Times never precede the head's, which another member's clock may have given.
fn mark(sample: &Sample, head: &Head) -> Mark {
    Mark {
        index: sample.index,
        since_ms: sample.since_ms.max(head.time_ms),
        time_ms: sample.time_ms.max(head.time_ms),
    }
}

const fn stop_if(is_done: bool) -> ControlFlow<()> {
    if is_done { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
}
