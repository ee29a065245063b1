//! The store's operation counters. They are local to a member, and saved with the store.

use serde::{Deserialize, Serialize};

use crate::error::{Code, Error};
use crate::event::Action;

/// How many operations of each kind succeeded and failed.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[allow(missing_docs)]
pub struct Stats {
    pub gets_success: u64,
    pub gets_fail: u64,
    pub sets_success: u64,
    pub sets_fail: u64,
    pub delete_success: u64,
    pub delete_fail: u64,
    pub update_success: u64,
    pub update_fail: u64,
    pub create_success: u64,
    pub create_fail: u64,
    pub compare_and_swap_success: u64,
    pub compare_and_swap_fail: u64,
    pub compare_and_delete_success: u64,
    pub compare_and_delete_fail: u64,
    pub expire_count: u64,
    /// The number of watchers that are waiting now.
    pub watchers: u64,
}

impl Stats {
    /// The body of `/v2/stats/store`.
    #[must_use]
    pub fn to_json(&self) -> String {
        crate::json::compact(self)
    }

    /// Counts an operation. The exceptions reproduce Go etcd's counts.
    pub(crate) fn count(&mut self, action: Action, error: Option<&Error>) {
        let code = error.map(|error| error.code);
        let is_missing = matches!(code, Some(Code::KeyNotFound | Code::NotDir));
        let has_failed = match action {
            Action::Update | Action::CompareAndDelete => is_missing,
            Action::Delete | Action::CompareAndSwap if code == Some(Code::RootReadOnly) => false,
            _ => code.is_some(),
        };
        if action == Action::Create && code == Some(Code::NotDir) {
            self.sets_fail = self.sets_fail.wrapping_add(1);
        }

        let counter = match (action, has_failed) {
            (Action::Get, false) => &mut self.gets_success,
            (Action::Get, true) => &mut self.gets_fail,
            (Action::Set, false) => &mut self.sets_success,
            (Action::Set, true) => &mut self.sets_fail,
            (Action::Delete, false) => &mut self.delete_success,
            (Action::Delete, true) => &mut self.delete_fail,
            (Action::Update, false) => &mut self.update_success,
            (Action::Update, true) => &mut self.update_fail,
            (Action::Create, false) => &mut self.create_success,
            (Action::Create, true) => &mut self.create_fail,
            (Action::CompareAndSwap, false) => &mut self.compare_and_swap_success,
            (Action::CompareAndSwap, true) => &mut self.compare_and_swap_fail,
            (Action::CompareAndDelete, false) => &mut self.compare_and_delete_success,
            (Action::CompareAndDelete, true) => &mut self.compare_and_delete_fail,
            (Action::Expire, _) => &mut self.expire_count,
        };
        *counter = counter.wrapping_add(1);
    }
}
