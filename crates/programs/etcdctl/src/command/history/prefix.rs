//! `history --prefix` and `--namespace`: one line for each change of a key with the prefix.
//!
//! Memory holds one watch response. Fragments would bound that further, but Go etcd takes
//! quadratic time to split a response with many small events.

use bytes::Bytes;
use cli::failure::{ERROR, Failure};
use client::{Client, Keys};
use display::size;
use kubernetes::DEFAULT_PREFIX;
use proto::mvccpb::Event;
use proto::mvccpb::event::EventType;
use undo::progress::Progress;
use undo::source::changes::{Changes, FROM};
use undo::source::replay::{SEARCHING, next_response, reached_by};

use super::authors::Attribution;
use super::hint::{Advice, Hint};
use super::namespace::Namespace;
use super::period::Period;
use super::print::{NONE_IN_PERIOD, action, json, origin_json, origin_text};
use super::{COMPACTED_MEANWHILE, REV, previous};
use crate::context::Context;
use crate::print::json::base64;
use crate::print::key_line;

/// The number of events that are formatted for one write to the output.
const WRITE_EVENTS_MAX: usize = 64;

/// Lists the changes up to the store's current revision, or to the end of the backup.
///
/// # Errors
/// If `--rev` is invalid, a request fails, or a compaction overtakes the command.
pub async fn run(
    context: &Context,
    period: Period,
    namespace: Option<Namespace>,
) -> Result<(), Failure> {
    let prefix = match &namespace {
        Some(namespace) => Bytes::copy_from_slice(namespace.layout.prefix()),
        None => context.positional(0),
    };
    let is_json = context.is_json()?;
    let start = context.arguments.get(REV).max(1);
    let mut list = List { prefix, is_json, period, namespace, start, ..List::default() };
    if context.arguments.changed(FROM) {
        list.read_backup(context).await?;
        let mut advice = std::mem::take(&mut list.hint).finish();
        if let Some(advice) = &mut advice {
            advice.assume_objects();
        }
        return list.finish(advice);
    }

    let client = context.client().await?;

    let first_key = client.get(Keys::prefix(&list.prefix)).limit(1);
    let current = context.timed_transfer(&client, first_key.into_future()).await?;
    list.hint.has_objects = list.namespace.is_some()
        || list.prefix.starts_with(DEFAULT_PREFIX.as_bytes())
        || current.kvs.iter().any(|kv| kubernetes::is_object(&kv.value));
    let end = current.header.unwrap_or_default().revision;
    if start > end {
        let message = format!("the cluster has no revision {start}; its newest revision is {end}");
        return Err(Failure::new(ERROR, message));
    }

    let (first, last) = list.period.ask_members(context, &client, end).await?.into_inner();
    list.start = start.max(first);
    list.end = last;
    list.attribution = Attribution::connect(context, &client).await;
    context.timed_if_given(async { Ok(list.replay(context, &client).await) }).await??;
    if list.compact_revision > 0 {
        crate::restored::note_compaction(context, &client).await;
    }
    let mut advice = std::mem::take(&mut list.hint).finish();
    if let Some(advice) = &mut advice {
        advice.trace(context, &client, &list.period).await;
    }
    list.finish(advice)
}

/// Prints the changes of the revisions `start..=end`.
#[derive(Default)]
struct List {
    prefix: Bytes,
    is_json: bool,
    attribution: Attribution,
    period: Period,
    namespace: Option<Namespace>,
    progress: Progress,
    start: i64,
    end: i64,
    /// 0 unless a compaction has moved `start`.
    compact_revision: i64,
    /// Whether an event has arrived, and whether one was listed.
    has_read: bool,
    has_events: bool,
    hint: Hint,
}

impl List {
    async fn read_backup(&mut self, context: &Context) -> Result<(), Failure> {
        let is_prefix = true;
        let first = context.arguments.get(REV);
        let mut changes = Changes::open(
            &context.arguments,
            self.period.span,
            first,
            &self.prefix,
            is_prefix,
            false,
        )?;

        // A batch that was cut for its size has events after the last revision that it completes.
        let mut reached = 0;
        self.end = i64::MAX;
        while let Some(batch) = changes.next().await? {
            self.period.set_window((&batch).into());
            self.compact_revision = batch.compact_revision;
            self.start = self.start.max(batch.compact_revision);
            reached = batch.revision;
            let events = self.select(batch.events);
            self.print(&events)?;
        }

        self.end = reached;
        Ok(())
    }

    async fn replay(&mut self, context: &Context, client: &Client) -> Result<(), Failure> {
        loop {
            let Err(failure) = self.replay_from_start(context, client).await else { return Ok(()) };
            match failure.cause().and_then(client::Error::compact_revision) {
                None => return Err(failure),
                Some(revision) if revision > self.start && !self.has_read => {
                    self.start = revision;
                    self.compact_revision = revision;
                }
                Some(_) => return Err(Failure::new(ERROR, COMPACTED_MEANWHILE)),
            }
        }
    }

    async fn replay_from_start(
        &mut self,
        context: &Context,
        client: &Client,
    ) -> Result<(), Failure> {
        let mut watch = client.watch(Keys::prefix(&self.prefix)).start_revision(self.start).await?;
        let mut reached = self.start - 1;
        loop {
            // The revision `end` may have no event with the prefix.
            let needs_progress = true;
            let status = format!("{SEARCHING}: revision {reached} of {}", self.end);
            let response =
                self.progress.during(&status, next_response(&mut watch, needs_progress)).await?;
            reached = reached_by(&response);

            self.has_read |= !response.events.is_empty();
            let mut events = response.events;
            let is_wanted = |key: &[u8]| self.namespace.as_ref().is_none_or(|it| it.contains(key));
            previous::fetch(context, client, &mut events, self.hint.has_objects, is_wanted).await;
            let events = self.select(events);
            self.attribution.fetch(&events).await;
            self.print(&events)?;
            if reached >= self.end {
                return Ok(());
            }
        }
    }

    /// Keeps the events up to `end` that are in the namespace and in the period.
    fn select(&mut self, mut events: Vec<Event>) -> Vec<Event> {
        let Self { namespace, period, end, hint, .. } = self;
        events.retain(|event| {
            let Some(kv) = event.kv.as_ref().filter(|kv| kv.mod_revision <= *end) else {
                return false;
            };
            let is_listed = namespace.as_ref().is_none_or(|it| it.contains(&kv.key))
                && period.admit(kv.mod_revision)
                && !namespace.as_mut().is_some_and(|it| it.leaves_out(&kv.key));
            hint.add(event, is_listed, period.window(kv.mod_revision));
            is_listed
        });
        events
    }

    fn print(&mut self, events: &[Event]) -> Result<(), Failure> {
        for events in events.chunks(WRITE_EVENTS_MAX) {
            let text: String = events.iter().filter_map(|event| self.format(event)).collect();
            self.progress.write_out(&text)?;
        }
        Ok(())
    }

    /// The output for the next event; `None` if it is after `end`.
    fn format(&mut self, event: &Event) -> Option<String> {
        let kv = event.kv.as_ref().filter(|kv| kv.mod_revision <= self.end)?;
        let kind = event.r#type();
        let revision = kv.mod_revision;
        let previous = event.prev_kv.as_ref().map(|kv| &kv.value[..]);
        let separator = if !self.has_events {
            self.head()
        } else if self.is_json {
            ",".to_owned()
        } else {
            String::new()
        };

        self.has_events = true;

        if self.is_json {
            let event = json(kind, kv).always("key", base64(&kv.key));
            return Some(
                separator
                    + &origin_json(event, previous, kv, &self.period, &self.attribution).finish(),
            );
        }
        let size = match kind {
            EventType::Put => format!(" ({})", size(kv.value.len() as u64)),
            EventType::Delete => String::new(),
        };
        let action = action(kind, kv);
        let key = key_line(&kv.key);
        let origin = origin_text(previous, kv, &self.period, &self.attribution);
        Some(format!("{separator}revision {revision}: {action} {key}{size}{origin}\n"))
    }

    fn head(&self) -> String {
        super::print::head("prefix", &self.prefix, self.compact_revision, self.is_json)
    }

    fn finish(self, advice: Option<Advice>) -> Result<(), Failure> {
        let head = if self.has_events { String::new() } else { self.head() };
        let left_out = match &self.namespace {
            Some(namespace) if self.is_json => format!("\"left_out\":{},", namespace.json()),
            Some(namespace) => namespace.text(),
            None => String::new(),
        };
        let tail = match self.has_events {
            _ if self.is_json => format!("],{left_out}\"revision\":{}}}\n", self.end),
            false if self.period.is_limited() => NONE_IN_PERIOD.to_owned(),
            false if self.namespace.is_some() => {
                "No change of this namespace is listed.\n".to_owned()
            }
            false => "No key with this prefix has changed.\n".to_owned(),
            true => {
                advice.map(|it| it.text(self.start, self.namespace.as_ref())).unwrap_or_default()
            }
        };
        let notes = if self.is_json { "" } else { &left_out };
        self.progress.write_out(&(head + notes + &tail))?;
        self.period.finish(self.compact_revision, self.end)
    }
}
