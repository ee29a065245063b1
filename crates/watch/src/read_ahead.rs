//! Starts reading the `prev_kv` of upcoming events in parallel. Each is a random read, and one at a
//! time they would be slower than the writes that cause them.
//!
//! Nothing is done before the first `prev_kv` is needed, so other watchers pay nothing for this.

use std::cell::Cell;

use crate::change::{Change, History};

/// The number of values whose reads are started at once.
const VALUES_MAX: usize = 128;

/// The progress of reading ahead in a list of changes.
pub(crate) struct ReadAhead<'a> {
    /// The changes that have not been considered yet.
    rest: Cell<&'a [Change]>,
    /// The number of values that were read ahead and have not been read since.
    announced: Cell<usize>,
}

impl<'a> ReadAhead<'a> {
    pub(crate) const fn new(changes: &'a [Change]) -> Self {
        Self { rest: Cell::new(changes), announced: Cell::new(0) }
    }

    /// Call before each read of a `prev_kv`. `is_needed` says which changes will have one read.
    pub(crate) fn before_read<H: History>(
        &self,
        view: &H,
        is_needed: impl Fn(&Change) -> bool,
    ) -> Result<(), H::Error> {
        if self.announced.get() == 0 && self.rest.get().len() > 1 {
            let mut rest = self.rest.get().iter();
            let needed = rest.by_ref().filter(|change| is_needed(change));
            let needed: Vec<&Change> = needed.take(VALUES_MAX).collect();
            self.rest.set(rest.as_slice());
            self.announced.set(needed.len());
            view.read_previous_ahead(&needed)?;
        }
        self.announced.set(self.announced.get().saturating_sub(1));
        Ok(())
    }
}
