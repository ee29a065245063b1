//! Merges the desired and the current keys into the changes that make them equal.

use bytes::Bytes;
use cli::failure::Failure;
use proto::mvccpb::KeyValue;
use std::cmp::Ordering;

use crate::plan::Planner;
use crate::source::{Desired, Source};
use crate::unfinished::Unfinished;
use crate::{Action, Change, Mode, Outcome, Plan, Revisions};

impl Change {
    /// Compares two states of a key. Copies the bytes, since a slice would keep its page in memory.
    fn between(
        desired: Option<&KeyValue>,
        current: Option<&KeyValue>,
        leased: Leased,
    ) -> Option<Self> {
        let action = Action::between(desired, current);
        let is_same_value = desired.map(|it| &it.value) == current.map(|it| &it.value);
        let [lease, held_by] = [desired, current].map(|kv| kv.map_or(0, |kv| kv.lease));

        // A change that already has an outcome is reported, but never written.
        let if_held = (held_by != 0).then_some(Outcome::Leased(held_by));
        let outcome = match leased {
            Leased::Skipped if lease != 0 => Some(Outcome::LeasedInFile),
            _ if is_same_value && lease == held_by => return None,
            Leased::Skipped => if_held,
            Leased::NeverTaken if action == Action::Delete => if_held,
            // A client has registered the key again.
            Leased::NeverTaken if is_same_value && lease != 0 && held_by != 0 => return None,
            Leased::NeverTaken if lease != 0 && lease != held_by => if_held,
            Leased::NeverTaken => None,
        };

        Some(Self {
            action,
            key: Bytes::copy_from_slice(&desired.or(current)?.key),
            value: desired.map(|it| Bytes::copy_from_slice(&it.value)).unwrap_or_default(),
            lease: if leased == Leased::Skipped { 0 } else { lease },
            mod_revision: current.map_or(0, |current| current.mod_revision),
            outcome,
            is_object: desired
                .into_iter()
                .chain(current)
                .any(|it| kubernetes::is_object(&it.value)),
            ..Self::default()
        })
    }
}

/// The actions that a diff may have.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Actions {
    /// Existing keys stay as they are.
    Create,
    /// No key is deleted.
    CreateAndUpdate,
    /// The range becomes equal to the desired one.
    All,
}

impl Actions {
    const fn allow(self, (desired, current): &Pair) -> bool {
        match self {
            Self::Create => current.is_none(),
            Self::CreateAndUpdate => desired.is_some(),
            Self::All => true,
        }
    }
}

/// What happens to keys with a lease.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Leased {
    /// A running client owns the key. Deleting a held lock, or moving it to another lease, would
    /// give it to a second client.
    NeverTaken,
    /// A file's leases may be those of another cluster, and a write would detach the current lease.
    Skipped,
}

/// The desired and the current state of a key. At least one exists.
pub type Pair = (Option<KeyValue>, Option<KeyValue>);

/// The changes that have not been returned yet.
pub struct Diff<'a> {
    /// What the range should hold.
    pub desired: Desired<'a>,
    /// What it holds.
    pub current: Source<'a>,
    /// Other changes are left out.
    pub actions: Actions,
    /// Which keys with a lease are skipped.
    pub leased: Leased,
}

impl Diff<'_> {
    /// Returns the next key that the actions allow, whether it differs or not; `None` after the last.
    ///
    /// # Errors
    /// If a page cannot be read.
    pub async fn next_pair(&mut self) -> Result<Option<Pair>, Failure> {
        while let Some(pair) = self.next_key().await? {
            if self.actions.allow(&pair) {
                return Ok(Some(pair));
            }
        }
        Ok(None)
    }

    /// Like [`Diff::next_pair`], but also returns keys that the actions leave alone.
    async fn next_key(&mut self) -> Result<Option<Pair>, Failure> {
        let order = match (self.desired.peek().await?, self.current.peek().await?) {
            (Some(desired), Some(current)) => desired.key.cmp(&current.key),
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) if self.actions == Actions::All => Ordering::Greater,
            (None, _) => return Ok(None),
        };
        let desired = if order.is_le() { self.desired.pop().await? } else { None };
        let current = if order.is_ge() { self.current.pop() } else { None };
        Ok(Some((desired, current)))
    }

    /// Reads both sides to their ends.
    ///
    /// # Errors
    /// If a page cannot be read, or a temporary file fails.
    pub async fn plan(mut self, mode: Mode) -> Result<Plan, Failure> {
        let mut planner = Planner::new(mode, None);
        let mut unfinished = Unfinished::default();
        while let Some(pair) = self.next_key().await? {
            let desired = pair.0.as_ref();
            let current = pair.1.as_ref();
            let is_allowed = self.actions.allow(&pair);
            let change =
                is_allowed.then(|| Change::between(desired, current, self.leased)).flatten();
            if let Some((desired, current)) = desired.zip(current) {
                unfinished.add(desired, current, change.is_some());
                // A file need not have revisions.
                let is_same_creation =
                    [0, current.create_revision].contains(&desired.create_revision);
                if change.is_none() && !is_same_creation {
                    planner.push_restored(desired, current.create_revision)?;
                }
            }
            if let Some(change) = change {
                planner.push(change)?;
            }
        }

        let revisions =
            Revisions { current: self.current.revision(), desired: self.desired.revision() };
        let mut plan = planner.finish(revisions)?;
        plan.set_repeats(unfinished.into_repeats());
        Ok(plan)
    }
}
