//! The periods of a timeline that cannot be restored. The objects show them too, but only in a
//! listing of all logs.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Object, Point};

/// Beyond this many gaps, the oldest is forgotten.
const GAPS_MAX: usize = 16;

/// The gaps, oldest first. Only the last can be open, which means that the newest point is in it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Gaps(Vec<Gap>);

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Gap {
    /// The last restorable point before the gap, if one is known.
    after: Option<Point>,
    /// The full snapshot that ends it; `None` while it is open.
    until: Option<Point>,
    /// The [`Object::id`] of the head's full snapshot when the gap opened, which cannot end it.
    despite: Option<(u64, u64)>,
}

impl Gaps {
    /// Whether no gap is recorded, open or closed.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the newest gap still waits for a full snapshot.
    pub fn has_open(&self) -> bool {
        self.0.last().is_some_and(|gap| gap.until.is_none())
    }

    /// Records that nothing `after` a point is restorable, `despite` the head's full snapshot.
    pub fn open(&mut self, after: Option<Point>, despite: Option<Object>) {
        if self.has_open() {
            return;
        }
        if self.0.len() >= GAPS_MAX {
            self.0.remove(0);
        }
        self.0.push(Gap { after, until: None, despite: despite.map(|full| full.id()) });
    }

    /// Forgets the open gap, since its objects are back.
    pub fn cancel(&mut self) {
        self.0.pop_if(|gap| gap.until.is_none());
    }

    /// Ends the open gap, if the head's snapshot `full` is a new one.
    pub fn close(&mut self, full: Object) {
        if let Some(gap) = self.0.last_mut()
            && gap.despite != Some(full.id())
        {
            gap.until.get_or_insert(full.point());
        }
    }

    /// Forgets the gaps that ended before the retention, which is zero for ever.
    pub fn expire(&mut self, retention: Duration, now_ms: u64) {
        let is_old = |end: Point| {
            let age = Duration::from_millis(now_ms.saturating_sub(end.time_ms));
            !retention.is_zero() && age > retention
        };
        self.0.retain(|gap| !gap.until.is_some_and(is_old));
    }

    /// The gaps that have ended, in words.
    pub fn describe(&self) -> Vec<String> {
        let describe = |gap: &Gap| {
            let until = gap.until?;
            Some(match gap.after {
                Some(after) => format!("between {after} and {until}"),
                None => format!("before {until}"),
            })
        };
        self.0.iter().filter_map(describe).collect()
    }
}
