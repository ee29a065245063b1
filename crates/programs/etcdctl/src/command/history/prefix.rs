//! `history --prefix`: one line for each change of a key with the prefix.
//!
//! Memory holds one watch response. Fragments would bound that further, but Go etcd takes
//! quadratic time to split a response with many small events.

use bytes::Bytes;
use cli::failure::{ERROR, Failure};
use cli::write_out;
use client::{Client, Keys};
use display::{count, size};
use proto::mvccpb::Event;
use proto::mvccpb::event::EventType;

use super::authors::Attribution;
use super::print::{action, json};
use super::{COMPACTED_MEANWHILE, REV, next_response};
use crate::context::Context;
use crate::print::json::base64;
use crate::print::key_line;

/// The number of events that are formatted for one write to the output.
const WRITE_EVENTS_MAX: usize = 64;

/// Lists the changes up to the store's current revision.
///
/// # Errors
/// If `--rev` is invalid, a request fails, or a compaction overtakes the command.
pub async fn run(context: &Context) -> Result<(), Failure> {
    let start = context.arguments.get(REV);
    if start < 0 {
        return Err(Failure::arguments("--rev must not be negative"));
    }

    let prefix = context.positional(0);
    let is_json = context.is_json()?;
    let client = context.client().await?;

    // Only the header is needed. The prefix is the first key of the range, so the permission to
    // watch the range also covers reading that key.
    let key: &[u8] = if prefix.is_empty() { b"\0" } else { &prefix };
    let current = context.timed(client.get(key).into_future()).await?;
    let end = current.header.unwrap_or_default().revision;
    if start > end {
        let message = format!("the cluster has no revision {start}; its newest revision is {end}");
        return Err(Failure::new(ERROR, message));
    }

    let mut list = List { prefix, is_json, start: start.max(1), end, ..List::default() };
    list.attribution = Attribution::connect(context, &client).await;
    context.timed_if_given(async { Ok(list.replay(&client).await) }).await??;
    list.finish()
}

/// Prints the changes of the revisions `start..=end`.
#[derive(Default)]
struct List {
    prefix: Bytes,
    is_json: bool,
    attribution: Attribution,
    start: i64,
    end: i64,
    /// 0 unless a compaction has moved `start`.
    compact_revision: i64,
    has_events: bool,
    /// The first revision and the length of the last series of deletions without a put between.
    deletions: Option<(i64, u64)>,
    /// Whether the last event was a deletion.
    is_deleting: bool,
}

impl List {
    async fn replay(&mut self, client: &Client) -> Result<(), Failure> {
        loop {
            let Err(failure) = self.replay_from_start(client).await else { return Ok(()) };
            match failure.cause().and_then(client::Error::compact_revision) {
                None => return Err(failure),
                Some(revision) if revision > self.start && !self.has_events => {
                    self.start = revision;
                    self.compact_revision = revision;
                }
                Some(_) => return Err(Failure::new(ERROR, COMPACTED_MEANWHILE)),
            }
        }
    }

    async fn replay_from_start(&mut self, client: &Client) -> Result<(), Failure> {
        let mut watch = client.watch(Keys::prefix(&self.prefix)).start_revision(self.start).await?;
        loop {
            // The revision `end` may have no event with the prefix.
            let needs_progress = true;
            let response = next_response(&mut watch, needs_progress).await?;
            self.attribution.fetch(&response.events).await;
            for events in response.events.chunks(WRITE_EVENTS_MAX) {
                let text: String = events.iter().filter_map(|event| self.format(event)).collect();
                write_out(text.as_bytes())?;
            }

            let reached = match response.events.last().and_then(|event| event.kv.as_ref()) {
                Some(kv) => kv.mod_revision,
                None => response.header.unwrap_or_default().revision,
            };
            if reached >= self.end {
                return Ok(());
            }
        }
    }

    /// The output for the next event; `None` if it is after `end`.
    fn format(&mut self, event: &Event) -> Option<String> {
        let kv = event.kv.as_ref().filter(|kv| kv.mod_revision <= self.end)?;
        let kind = event.r#type();
        let revision = kv.mod_revision;
        let separator = if !self.has_events {
            self.head()
        } else if self.is_json {
            ",".to_owned()
        } else {
            String::new()
        };

        // `finish` offers the command that undoes the last series of deletions.
        if kind == EventType::Delete {
            self.deletions = match self.deletions {
                Some((first, length)) if self.is_deleting => Some((first, length + 1)),
                _ => Some((revision, 1)),
            };
        }
        self.has_events = true;
        self.is_deleting = kind == EventType::Delete;

        if self.is_json {
            let event = json(kind, kv).always("key", base64(&kv.key));
            return Some(separator + &self.attribution.json(revision, event).finish());
        }
        let size = match kind {
            EventType::Put => format!(" ({})", size(kv.value.len() as u64)),
            EventType::Delete => String::new(),
        };
        let action = action(kind, kv);
        let key = key_line(&kv.key);
        let author = self.attribution.text(revision);
        Some(format!("{separator}revision {revision}: {action} {key}{size}{author}\n"))
    }

    fn head(&self) -> String {
        super::print::head("prefix", &self.prefix, self.compact_revision, self.is_json)
    }

    fn finish(self) -> Result<(), Failure> {
        let head = if self.has_events { String::new() } else { self.head() };
        let tail = match self.deletions {
            _ if self.is_json => format!("],\"revision\":{}}}\n", self.end),
            _ if !self.has_events => "No key with this prefix has changed.\n".to_owned(),
            // Before `start`, the series may have more deletions, or the revision may be compacted.
            Some((first, length)) if first > self.start => format!(
                "\nTo undo the last deletions ({}), use revert with --to-revision={}.\n",
                count(length),
                first - 1
            ),
            _ => String::new(),
        };
        write_out((head + &tail).as_bytes())
    }
}
