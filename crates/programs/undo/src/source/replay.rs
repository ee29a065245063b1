//! Replays the changes of a key or a prefix with their times, from the members or from a backup.

use std::time::Duration;

use cli::Arguments;
use cli::failure::Failure;
use client::{Client, Keys, StreamExt as _, WatchStream};
use proto::etcdserverpb::WatchResponse;
use proto::mvccpb::Event;

use super::changes::Changes;
use crate::Scope;
use crate::progress::Progress;
use crate::times::{Span, Times, Window};

/// The text of the [`Progress`] of a replay.
pub const SEARCHING: &str = "Searching the history";

/// How often progress is requested. A server ignores the request while the watch catches up.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// A change's place in the history.
#[derive(Clone, Copy)]
pub(crate) struct Moment {
    pub revision: i64,
    pub window: Window,
}

/// The changes from the start of `span`, or else the revision `first`, to the revision `last`. A
/// replay may start earlier, and narrows `first` and `last` to the revisions that it has covered.
#[derive(Default)]
pub(crate) struct Replay<'a> {
    pub key: &'a [u8],
    pub is_prefix: bool,
    pub span: Span,
    /// Whether events need their previous values, and a backup is read on after the span.
    pub finds_deletions: bool,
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
            return Box::pin(self.read_backup(scope.arguments, each)).await;
        };
        let first = self.span.since_ms.and_then(|ms| times.revision_before(ms.saturating_sub(1)));
        self.first = first.unwrap_or(1).min(self.last);
        let Err(error) = self.search(scope, times, each).await else { return Ok(()) };

        self.first = error.compact_revision().ok_or(error)?;
        self.is_cut = true;
        Ok(self.search(scope, times, each).await?)
    }

    async fn read_backup(&mut self, arguments: &Arguments, each: Each<'_>) -> Result<(), Failure> {
        let Self { key, is_prefix, span, first, last, .. } = *self;
        let mut changes =
            Changes::open(arguments, span, first, key, is_prefix, self.finds_deletions)?;
        self.first = i64::MAX;
        let mut reached = 0;
        while reached < last
            && let Some(batch) = changes.next().await?
        {
            self.pass(&batch.events, &|_| Window::from(&batch), each);
            reached = batch.revision;
            self.first = self.first.min(reached);
            self.is_cut |= batch.compact_revision > 0;
        }
        self.last = reached;
        Ok(())
    }

    async fn search(
        &self,
        scope: &Scope<'_>,
        times: &Times,
        each: Each<'_>,
    ) -> Result<(), client::Error> {
        let watch = Box::pin(self.watch(&scope.cluster.client, times, each));
        let limit = scope.cluster.caller.search_timeout().unwrap_or(Duration::MAX);
        tokio::time::timeout(limit, watch).await.unwrap_or(Err(client::Error::Deadline))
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
        let watch = client.watch(keys).start_revision(self.first);
        let mut watch = if self.finds_deletions { watch.prev_kv() } else { watch }.await?;
        let mut progress = Progress::default();
        let mut reached = 0;
        while reached < self.last {
            let needs_progress = true;
            let response =
                progress.during(SEARCHING, next_response(&mut watch, needs_progress)).await?;
            self.pass(&response.events, &window, each);
            reached = reached_by(&response);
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

/// Waits for events or, if `needs_progress`, for the revision up to which all events have been
/// sent.
///
/// # Errors
/// If the watch fails or is cancelled.
pub async fn next_response(
    watch: &mut WatchStream,
    needs_progress: bool,
) -> Result<WatchResponse, client::Error> {
    loop {
        match tokio::time::timeout(PROGRESS_INTERVAL, watch.try_next()).await {
            Ok(response) => return response?.ok_or(client::Error::WatchLost),
            Err(_) if needs_progress => watch.request_progress(),
            Err(_) => {}
        }
    }
}

/// The revision up to which a watch has sent all events with this response.
pub fn reached_by(response: &WatchResponse) -> i64 {
    match response.events.last().and_then(|event| event.kv.as_ref()) {
        Some(kv) => kv.mod_revision,
        None => response.header.unwrap_or_default().revision,
    }
}
