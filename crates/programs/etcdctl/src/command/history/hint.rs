//! The advice after a list of changes: the revision that undoes the last [`Burst`] of deletions,
//! and for Kubernetes its period. Both precede the markers of objects, since an object with its
//! marker is deleted again.

use client::Client;
use display::{count, shell_word, utc_time};
use kubernetes::{DeletionMarkers, Layout, Stored, restore};
use proto::mvccpb::Event;
use proto::mvccpb::event::EventType;
use std::collections::HashMap;
use undo::times::Window;

use super::burst::{Burst, Step};
use super::namespace::Namespace;
use super::period::Period;
use crate::context::Context;

const UNKNOWN_REVISION: i64 = 0;

/// Follows the listed changes.
#[derive(Default)]
pub struct Hint {
    /// Whether deleted keys count as Kubernetes objects, although their values are unknown.
    pub has_objects: bool,
    markers: DeletionMarkers,
    marker_times: HashMap<i64, u64>,
    /// Kubernetes deletes some objects all the time. They count only if nothing else was deleted.
    routine: Burst,
    burst: Burst,
    /// The revision that has created the burst's last key, if that was an object.
    created: Option<i64>,
}

/// The last burst of a complete list.
pub struct Advice {
    burst: Burst,
    begin: (i64, Option<u64>),
    before: Before,
    has_objects: bool,
}

/// What the keys held before the burst.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Before {
    #[default]
    Values,
    Objects,
    Encrypted,
    /// Objects with a marker that precedes the part of the backup that was read.
    MarkedEarlier,
    Compacted,
}

impl Hint {
    /// Takes the next change. One that is not listed can still hold a marker.
    pub fn add(&mut self, event: &Event, is_listed: bool, window: Window) {
        let Some(kv) = &event.kv else { return };
        let revision = kv.mod_revision;
        // The object may have been marked before the first change that was read.
        if let Some(earlier) = &event.prev_kv {
            self.markers.put(&kv.key, &earlier.value, UNKNOWN_REVISION);
        }
        if event.r#type() == EventType::Put {
            if self.markers.put(&kv.key, &kv.value, revision) {
                self.marker_times.extend(window.time_ms().map(|time_ms| (revision, time_ms)));
            }
            if is_listed {
                let is_object = kubernetes::is_object(&kv.value);
                self.routine.put(kv, is_object, window);
                self.burst.put(kv, is_object, window);
            }
            return;
        }

        let (begin, before) = match self.markers.delete(&kv.key) {
            _ if !is_listed => return,
            None => ((revision, window.time_ms()), Before::Values),
            Some(UNKNOWN_REVISION) => ((revision, None), Before::MarkedEarlier),
            Some(marker) => ((marker, self.marker_times.get(&marker).copied()), Before::Objects),
        };
        let step = Step { revision, window, keys: 1, begin, before };
        let object = event.prev_kv.as_ref().filter(|old| kubernetes::is_object(&old.value));
        let key = Layout::guess(&kv.key).and_then(|layout| layout.parse(&kv.key));
        let value = object.map(|old| &old.value[..]).or(self.has_objects.then_some(&[]));
        if key.zip(value).is_some_and(|(key, value)| restore::is_routine(key, value)) {
            self.routine.delete(&kv.key, step);
        } else {
            self.created = object.map(|old| old.create_revision);
            self.burst.delete(&kv.key, step);
        }
    }

    /// `None` if no deletion was listed.
    pub fn finish(self) -> Option<Advice> {
        let mut burst = if self.burst.steps.is_empty() { self.routine } else { self.burst };
        // No revision before its creation has the last object, unless it has replaced another.
        let (last, _) = burst.last.front()?;
        if burst.last.iter().skip(1).all(|(key, _)| key != last) {
            burst.begin_after(self.created.unwrap_or(0));
        }

        let begin = burst.steps.iter().map(|step| step.begin).min()?;
        let before = burst.steps.iter().map(|step| step.before).max()?;
        Some(Advice { burst, begin, before, has_objects: self.created.is_some() })
    }
}

impl Advice {
    /// For a backup, which cannot be traced. Its point may be days old, so the advice must not
    /// roll back other keys.
    pub fn assume_objects(&mut self) {
        self.before = self.before.max(Before::Objects);
    }

    /// Reads the last deleted keys back to their markers, which can precede the list.
    pub async fn trace(&mut self, context: &Context, client: &Client, period: &Period) {
        self.before = self.before.min(Before::Objects);
        for (key, deleted) in &self.burst.last {
            let mut begin = *deleted;
            let before = loop {
                let get = client.get(key).revision(begin - 1).into_future();
                let Ok(mut response) = context.timed(get).await else { break Before::Compacted };
                let kv = response.kvs.pop().unwrap_or_default();
                match Stored::parse(&kv.value) {
                    Stored::Plain(it) if it.deletion_time.is_some() => begin = kv.mod_revision,
                    Stored::Plain(_) => break Before::Objects,
                    Stored::Encrypted(_) => break Before::Encrypted,
                    Stored::Unreadable => break Before::Values,
                }
            };
            self.begin = self.begin.min((begin, period.time_ms(begin)));
            self.before = self.before.max(before);
            if before == Before::Compacted {
                return;
            }
        }
    }

    /// The advice for a list from the revision `start` on; empty if there is none.
    pub fn text(&self, start: i64, namespace: Option<&Namespace>) -> String {
        let first = self.burst.steps[0].revision;
        let revert = |flag| format!("use revert with {flag}--to-revision={}", self.begin.0 - 1);
        let advice = match self.before {
            // Before `start`, the burst may have more deletions, or the revision may be compacted.
            _ if first <= start => return String::new(),
            Before::Values if self.burst.interrupted_at < first => revert(""),
            Before::Values | Before::Objects => revert("--deleted-only "),
            Before::Encrypted => revert("--deleted-only ") + ", or before any encrypted mark",
            Before::MarkedEarlier => "find their marks with an earlier --since".to_owned(),
            Before::Compacted => "find the revision before their marks with --from=URL".to_owned(),
        };
        let period = self.period(namespace).unwrap_or_default();
        let keys = count(self.burst.steps.iter().map(|step| step.keys).sum());
        format!("{period}\nTo undo the last deletions ({keys}), {advice}.\n")
    }

    /// A paragraph with the flags of the burst's period, if its times are known.
    fn period(&self, namespace: Option<&Namespace>) -> Option<String> {
        let since_ms =
            self.begin.1.filter(|_| self.has_objects && self.before <= Before::Encrypted);
        let since = utc_time(since_ms?);
        let until = utc_time(self.burst.steps.back()?.window.time_ms()?);
        let mut flags = format!("--deleted-since={since} --deleted-until={until}");

        let layout = match namespace {
            Some(namespace) => {
                flags += &format!(" --namespace={}", shell_word(&namespace.name));
                namespace.layout.clone()
            }
            None => Layout::guess(&self.burst.last.front()?.0)?,
        };
        if layout != Layout::default() {
            flags += &format!(" {}", shell_word(layout.prefix()));
        }
        Some(format!(
            "\nTo bring back the objects of the last deletions' period in a safe order, use revert with {flags}\n"
        ))
    }
}
