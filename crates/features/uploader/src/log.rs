//! Uploads the entries that follow a head, as one log.
//!
//! A log's name holds its last request, so the WAL is read twice: once to find that request, and
//! once to stream the entries. Neither pass keeps them in memory.

use std::io;
use std::ops::ControlFlow;

use backup::layout::{self, Head, Link, LogHeader, LogSum, Mark, Object, Timeline};
use proto::raftpb::Entry;
use types::Index;

use super::Context;
use super::heartbeat::Heartbeat;
use super::marks::Sample;

/// A backlog is cut at the first sample after this many bytes, so that a failure repeats little.
const LOG_BYTES: u64 = 32 << 20;

/// Where the next log ends.
struct Cut {
    /// The last sample that the log covers.
    sample: Sample,
    /// The last request up to that sample, if there is one.
    request: Option<Entry>,
    /// The size of the entries up to that sample.
    bytes: u64,
}

/// Logs that are stored, but whose head the store has refused. They are not uploaded again.
#[derive(Clone, Copy)]
pub struct Unrecorded {
    pub timeline: Timeline,
    /// The link of the stored head, at which the logs start.
    pub after: Link,
    /// The head that [`extend`] returned for the last of them.
    pub end: Head,
}

impl Unrecorded {
    /// `head` with these logs, if they continue it.
    pub fn added_to(self, timeline: Timeline, head: Head) -> Option<Head> {
        let Head { root, link, applied, revision, time_ms, log, .. } = self.end;
        let continues = timeline == self.timeline && head.link == self.after && head.root == root;
        let time_ms = time_ms.max(head.time_ms);
        continues.then_some(Head { link, applied, revision, time_ms, log, ..head })
    }
}

/// Uploads entries up to `end`. Returns the head that includes them, and the length of the log if
/// there is one; `None` if the WAL lacks the next entries.
pub fn extend(
    context: &mut Context,
    timeline: Timeline,
    head: &Head,
    end: Sample,
    heartbeat: Option<&Heartbeat>,
) -> io::Result<Option<(Head, Option<LogSum>)>> {
    let mut samples = context.source.marks().between(head.link.index, end.index);
    // Merging samples may have removed `end`.
    if end.index > samples.last().map_or(head.link.index, |last| last.index) {
        samples.push(end);
    }
    if samples.is_empty() {
        return Ok(Some((*head, None)));
    }

    let trial = heartbeat.and_then(|heartbeat| heartbeat.trial);
    let bytes_max = trial.map_or(LOG_BYTES, |trial| trial.bytes);
    let Some(Cut { sample, request, bytes }) = find_cut(context, head.link, &samples, bytes_max)?
    else {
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
    let tick = || match heartbeat {
        Some(heartbeat) => heartbeat.tick(&context.source, &*context.store),
        None => Ok(()),
    };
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

    if let Some(heartbeat) = heartbeat {
        heartbeat.stored_bytes.set(bytes);
    }
    let next = Head { link, applied: sample.index, revision, time_ms, log: Some(log), ..*head };
    Ok(Some((next, Some(LogSum { after: head.link, until: link, bytes: stored.bytes }))))
}

/// Finds the end of the log that starts after `after`. That is the last of `samples`, or an earlier
/// one at which the log has a request and at least `bytes_max`.
fn find_cut(
    context: &mut Context,
    after: Link,
    samples: &[Sample],
    bytes_max: u64,
) -> io::Result<Option<Cut>> {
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
            cut = Some(Cut { sample, request: request.clone(), bytes });
        }
        stop_if(sample.is_some() && request.is_some() && bytes >= bytes_max)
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
