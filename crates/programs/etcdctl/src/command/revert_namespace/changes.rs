//! Replays the changes of a key or a prefix with their times, from the members or from a backup.

use cli::failure::Failure;
use client::{Client, Keys};
use proto::mvccpb::Event;

use super::scope::Scope;
use crate::command::history::{SEARCHING, backup::Changes, next_response, period::Period};
use crate::context::Context;
use crate::progress::Progress;
use crate::times::{Times, Window};

/// A change's place in the history.
#[derive(Clone, Copy)]
pub struct Moment {
    pub revision: i64,
    pub window: Window,
}

/// The changes from the time `since_ms`, or else the revision `first`, to the revision `last`. A
/// replay may start earlier, and narrows `first` and `last` to the revisions that it has covered.
#[derive(Default)]
pub struct Replay<'a> {
    pub key: &'a [u8],
    pub is_prefix: bool,
    pub since_ms: Option<u64>,
    pub first: i64,
    pub last: i64,
    /// Whether a compaction has cut off the start.
    pub is_cut: bool,
}

type Each<'a> = &'a mut dyn FnMut(&Event, Moment);

impl Replay<'_> {
    /// Reads from the members that have `times`, or else from the backup. The first change of a
    /// single key may be its value before the start.
    pub async fn run(
        &mut self,
        scope: &Scope<'_>,
        times: Option<&Times>,
        each: Each<'_>,
    ) -> Result<(), Failure> {
        let Some(times) = times else {
            return Box::pin(self.read_backup(scope.context, each)).await;
        };
        let first = self.since_ms.and_then(|ms| times.revision_before(ms));
        self.first = first.unwrap_or(1).min(self.last);
        let Err(error) =
            Box::pin(scope.context.timed_if_given(self.watch(scope.client, times, each))).await
        else {
            return Ok(());
        };

        self.first = error.compact_revision().ok_or(error)?;
        self.is_cut = true;
        Ok(Box::pin(scope.context.timed_if_given(self.watch(scope.client, times, each))).await?)
    }

    async fn read_backup(&mut self, context: &Context, each: Each<'_>) -> Result<(), Failure> {
        let Self { key, is_prefix, first, last, .. } = *self;
        let mut period = Period::default();
        period.since_ms = self.since_ms;
        let mut changes = Changes::open(&context.arguments, &period, first, key, is_prefix)?;
        self.first = i64::MAX;
        let mut reached = 0;
        while reached < last
            && let Some(batch) = changes.next(&mut period).await?
        {
            let window = Window { after_ms: batch.after_ms, by_ms: batch.by_ms };
            self.pass(&batch.events, &|_| window, each);
            reached = batch.revision;
            self.first = self.first.min(reached);
            self.is_cut |= batch.compact_revision > 0;
        }
        self.last = reached;
        Ok(())
    }

    async fn watch(
        &self,
        client: &Client,
        times: &Times,
        each: Each<'_>,
    ) -> Result<(), client::Error> {
        let window = |revision| times.window(revision);
        if self.is_cut && !self.is_prefix {
            let kv = client.get(self.key).revision(self.first).await?.kvs.pop();
            self.pass(&[Event { kv, ..Event::default() }], &window, each);
        }

        let keys = if self.is_prefix { Keys::prefix(self.key) } else { self.key.into() };
        let mut watch = client.watch(keys).start_revision(self.first).await?;
        let mut progress = Progress::default();
        let mut reached = 0;
        while reached < self.last {
            let needs_progress = true;
            let response =
                progress.during(SEARCHING, next_response(&mut watch, needs_progress)).await?;
            self.pass(&response.events, &window, each);
            let last = response.events.last().and_then(|event| event.kv.as_ref());
            reached =
                last.map_or(response.header.unwrap_or_default().revision, |kv| kv.mod_revision);
        }
        Ok(())
    }

    fn pass(&self, events: &[Event], window: &dyn Fn(i64) -> Window, each: Each<'_>) {
        for event in events {
            if let Some(kv) = event.kv.as_ref().filter(|kv| kv.mod_revision <= self.last) {
                each(event, Moment { revision: kv.mod_revision, window: window(kv.mod_revision) });
            }
        }
    }
}
