//! Reads the `prev_kv` of upcoming events in groups. Each is a random read. A group costs less CPU
//! time than single reads, and the device serves it in parallel.
//!
//! Nothing is done before the first `prev_kv` is needed, so other watchers pay nothing for this.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;

use bytes::Bytes;

use crate::change::{Change, History};

/// The number of values in a group.
const VALUES_MAX: usize = 128;

/// The progress of reading ahead in a list of changes.
pub(crate) struct ReadAhead<'a> {
    changes: &'a [Change],
    /// The position after the last group.
    end: Cell<usize>,
    /// The unused values of the last group, with the ascending positions of their changes.
    values: RefCell<VecDeque<(usize, Option<Bytes>)>>,
}

impl<'a> ReadAhead<'a> {
    pub(crate) fn new(changes: &'a [Change]) -> Self {
        Self { changes, end: Cell::new(0), values: RefCell::default() }
    }

    /// The `prev_kv` of one of the changes, or `None` if the caller must read it. `is_needed` says
    /// which changes are likely to need theirs.
    pub(crate) fn take<H: History>(
        &self,
        view: &H,
        change: &Change,
        is_needed: impl Fn(&Change) -> bool,
    ) -> Result<Option<Bytes>, H::Error> {
        let position = self.changes.element_offset(change).expect("the change is in the list");
        let mut values = self.values.borrow_mut();
        if position >= self.end.get() && self.changes.len() > 1 {
            let upcoming = (position..).zip(&self.changes[position..]);
            let needed = upcoming.filter(|(_, change)| is_needed(change));
            let (positions, group): (Vec<_>, Vec<_>) = needed.take(VALUES_MAX).unzip();
            self.end.set(positions.last().unwrap_or(&position) + 1);
            *values = positions.into_iter().zip(view.read_previous_ahead(&group)?).collect();
        }

        // Watchers join and leave during a scan, so the group may have other changes than are
        // needed.
        while values.pop_front_if(|(at, _)| *at < position).is_some() {}
        match values.pop_front_if(|(at, _)| *at == position) {
            Some((_, value)) => Ok(value),
            None => Ok(None),
        }
    }
}
