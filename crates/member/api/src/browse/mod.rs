//! What the console reads besides the RPCs. Each method uses this member's own state, so it works
//! without a leader, on a learner, and before a restarted member has caught up.
//!
//! Invariant: listings, counts and sizes cover only keys that the caller may read in the view that
//! is read.

mod lists;

use ::auth::Access;
use bytes::Bytes;
use mvcc::ReadView;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::RangeRequest;
use service::{Caller, Children, Error, KeyHistory, Method, Rule, Sample, User};
use types::KeyRange;

pub use self::lists::LeaseKeys;
use crate::Server;
use crate::read::read_error;

/// The most entries of a page.
const PAGE_MAX: usize = 500;

impl Server {
    /// Identifies the caller.
    ///
    /// # Errors
    /// While auth is on, if the caller has no valid token and no certificate of a known user.
    pub async fn user(&self, caller: &Caller) -> Result<User, Error> {
        let identity = self.authorize(caller, Rule::LearnerToo).await?.identity;
        let auth = &self.node.view().auth;
        auth.access(&identity).readable().map_err(EtcdError::from)?;
        let is_root = auth.check_admin(&identity).is_ok();
        Ok(User { name: auth.is_enabled().then_some(identity.user), is_root })
    }

    /// The member's samples of the last hour, oldest first.
    ///
    /// # Errors
    /// While auth is on, if the caller does not have the root role.
    pub async fn samples(&self, caller: &Caller) -> Result<Vec<Sample>, Error> {
        self.authorize(caller, Rule::LearnerRoot).await?;
        Ok(self.node.inspection().samples())
    }

    /// A page of 1 to 500 of the keys and prefixes directly below `prefix`, from `start` on.
    ///
    /// # Errors
    /// As [`user`](Self::user), or if the database cannot be read.
    pub async fn children(
        &self,
        caller: &Caller,
        prefix: Bytes,
        start: Bytes,
        limit: usize,
    ) -> Result<Children, Error> {
        if let Some(call) = &caller.audit {
            call.describe(|fields| _ = fields.read_prefix("list", &prefix));
        }
        self.browse(caller, move |access, view| {
            let visible = access.readable()?;
            Ok(view.children(&visible, &prefix, &start, limit.clamp(1, PAGE_MAX)))
        })
        .await
    }

    /// A page of 1 to 500 changes of a key, from the revision `at_most` back; 0 means the newest.
    ///
    /// # Errors
    /// If the caller may not read the key, or the database cannot be read.
    pub async fn key_history(
        &self,
        caller: &Caller,
        key: Bytes,
        at_most: i64,
        limit: usize,
    ) -> Result<KeyHistory, Error> {
        if let Some(call) = &caller.audit {
            call.describe(|fields| _ = fields.read("list", &KeyRange::Key(key.clone())));
        }
        self.browse(caller, move |access, view| {
            access.read(&KeyRange::Key(key.clone()))?;
            Ok(view.key_history(&key, at_most, limit.clamp(1, PAGE_MAX)))
        })
        .await
    }

    /// The encoded `KeyValue` of a key at a revision; 0 means the newest.
    ///
    /// # Errors
    /// As [`key_history`](Self::key_history), or if the member does not have the revision.
    pub async fn key_record(
        &self,
        caller: &Caller,
        key: Bytes,
        revision: i64,
    ) -> Result<Option<Bytes>, Error> {
        // The audit log has every read of a value as a `Range`.
        let request = RangeRequest { key: key.clone(), revision, ..RangeRequest::default() };
        let audited = self.audit(caller, Method::Range, &request);

        let read = self.browse(audited.caller(), move |access, view| {
            access.read(&KeyRange::Key(key.clone()))?;
            Ok(view.get(&key, revision))
        });
        let result = read.await;
        audited.finish(self, result.as_ref().err());
        result
    }

    /// Runs `read` off the network threads, with the caller's permissions in the newest view.
    async fn browse<T: Send + 'static>(
        &self,
        caller: &Caller,
        read: impl FnOnce(Access<'_>, &ReadView) -> Result<mvcc::Result<T>, ::auth::Error>
        + Send
        + 'static,
    ) -> Result<T, Error> {
        let work = self.read_view(caller, |view, user| read(view.auth.access(user), &view.read));
        let result = work.await?;
        result.map_err(|error| read_error(&self.node, error))
    }
}
