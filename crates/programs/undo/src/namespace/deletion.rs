//! Finds where the namespace's deletion began, and the deletions of its objects shortly before.
//!
//! A backup is searched from its last full snapshot on, and then from ever earlier ones. So the
//! time depends on the age of the deletion, and not on the length of the backup.

use cli::errln;
use cli::failure::Failure;
use kubernetes::{DeletionMarkers, Metadata, restore};
use kv_cli::changes::LAST_SNAPSHOT;
use kv_cli::key_line;
use proto::mvccpb::Event;
use proto::mvccpb::event::EventType;

use super::Target;
use crate::Scope;
use crate::source::replay::{Moment, Replay};
use crate::times::{Span, Times};

pub const UNREADABLE: &str = "is encrypted or unreadable, which hides when it was marked for \
                              deletion; set --to-revision or --to-time to a point before that";
/// How long before the marker an uninstaller may have emptied the namespace.
const EMPTYING_MS: u64 = 10 * 60 * 1000;
/// Each search of a backup covers at least this many times the revisions of the one before.
const SEARCH_GROWTH: i64 = 4;

/// The state of the Namespace object after a change.
#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Active,
    MarkedOrDeleted,
    Unreadable,
}

/// The last marker, or deletion without one, up to the revision `newest`. `times` are the members';
/// without them, the backup is searched. `None` if that ends before the deletion.
pub async fn find_marker(
    target: &Target<'_>,
    times: Option<&Times>,
    newest: i64,
    is_missing: bool,
) -> Result<Option<Moment>, Failure> {
    let scope = target.scope;
    let mut first = LAST_SNAPSHOT;
    let mut oldest = i64::MAX;
    loop {
        let mut state = None;
        let mut marker = None;
        let mut previous = None;
        let mut each = |event: &Event, at: Moment| {
            let next = match event.kv.as_ref().and_then(|kv| Metadata::parse(&kv.value)) {
                Some(metadata) if metadata.deletion_time.is_none() => State::Active,
                None if event.r#type() == EventType::Put => State::Unreadable,
                _ => State::MarkedOrDeleted,
            };
            match (state.replace(next), next) {
                (Some(State::Active), State::MarkedOrDeleted) => previous = marker.replace(at),
                (Some(State::Unreadable), State::MarkedOrDeleted) => {
                    state = Some(State::Unreadable);
                }
                _ => {}
            }
        };
        let mut replay = Replay { key: &target.key, first, last: newest, ..Replay::default() };
        replay.run(scope, times, &mut each).await?;

        let is_last_try = times.is_some() || first == 1;
        match (state, marker) {
            (Some(State::Unreadable), _) => return Err(target.failure(UNREADABLE)),
            // A deletion that the backup does show was undone long ago.
            (Some(State::Active), _) if is_missing => return Ok(None),
            (_, Some(_)) => {
                if let Some(revision) = previous.map(|it| it.revision - 1) {
                    errln!(
                        "The namespace was deleted before, too. To undo that, use --to-revision={revision}."
                    );
                }
                return Ok(marker);
            }
            _ if !is_last_try => {}
            (Some(State::Active), _) if times.is_none() => return Ok(None),
            _ => {
                let prefix = key_line(scope.layout.prefix());
                let source = match times {
                    Some(_) => "history. After a compaction, give a backup with --from",
                    None => "backup",
                };
                let advice =
                    "For the objects of an existing namespace, set --to-revision or --to-time";
                return Err(target.failure(&format!(
                    "has no deletion under {prefix} that begins in the {source}. {advice}"
                )));
            }
        }
        let earlier = replay.last - (replay.last - replay.first) * SEARCH_GROWTH;
        first = if replay.first < oldest { earlier.max(1) } else { 1 };
        oldest = replay.first;
    }
}

/// Lines about the deletions before `marker`, apart from those that a healthy namespace has too.
pub async fn emptying(
    scope: &Scope<'_>,
    times: Option<&Times>,
    marker: Moment,
) -> Result<String, Failure> {
    let since_ms = marker.window.after_ms.saturating_sub(EMPTYING_MS);
    let mut markers = DeletionMarkers::default();
    let mut objects = 0;
    let mut revision = marker.revision;
    let mut when = "In the ten minutes before the mark";
    let mut each = |event: &Event, at: Moment| {
        let is_counted = |key| {
            scope.object(key).is_some_and(|it| it.namespace.is_some() && !restore::is_transient(it))
        };
        let Some(kv) = event.kv.as_ref().filter(|kv| is_counted(&kv.key)) else { return };
        let begins = match event.r#type() {
            EventType::Put => markers.put(&kv.key, &kv.value, at.revision),
            EventType::Delete => markers.delete(&kv.key).is_none(),
        };
        if begins && at.window.by_ms >= since_ms {
            objects += 1;
            revision = revision.min(at.revision - 1);
            if at.window.time_ms().and(marker.window.time_ms()).is_none() {
                when = "At unknown times before the mark";
            }
        }
    };
    let mut replay = Replay {
        key: scope.layout.prefix(),
        is_prefix: true,
        span: Span { since_ms: Some(since_ms), until_ms: None },
        last: marker.revision - 1,
        ..Replay::default()
    };
    replay.run(scope, times, &mut each).await?;

    let mut text = String::new();
    if objects > 0 {
        text = format!("{when}, objects were deleted from it ({}).\n", display::count(objects));
        text += &format!("To bring them back too, use --to-revision={revision}.\n");
    }
    if replay.is_cut {
        text += "A compaction may hide deletions of the ten minutes before the mark.\n";
    }
    Ok(text)
}
