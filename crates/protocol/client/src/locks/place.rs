//! A session's place in one queue. The session has one key there, which its tasks take in turns.
//!
//! Invariants: the key is deleted once no [`Ticket`] uses it. That deletion names the key's create
//! revision, and finishes before the key is created again. A creation runs to its end even if its
//! caller gives up.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;
use concurrency::{QueueEntry, election, lock, session_key};
use proto::mvccpb::event::EventType;
use tokio::sync::{OwnedMutexGuard, oneshot};
use tokio::time::sleep;
use types::locked;

use super::ticket::Ticket;
use crate::error::Error;
use crate::retry::repeat;
use crate::session::{Lease, Session};
use crate::store::RETRY_DELAY;

/// The places of a session, by the name of their queue.
#[derive(Debug, Default)]
pub(crate) struct Places {
    used: Mutex<HashMap<Bytes, Weak<Place>>>,
}

#[derive(Debug)]
pub(super) struct Place {
    name: Bytes,
    key: Bytes,
    pub lease: Arc<Lease>,
    places: Arc<Places>,
    /// Held by a guard, and by the wait for it.
    turn: Arc<tokio::sync::Mutex<()>>,
    /// The create revision of the key that may need deletion. Locked during each request that
    /// creates or deletes the key.
    created: Arc<tokio::sync::Mutex<Option<i64>>>,
    /// The number of tickets. It grows only while `created` is locked.
    tickets: AtomicUsize,
    /// Whether the task of [`sweep`](Self::sweep) has been started.
    is_swept: AtomicBool,
}

/// Excludes the session's other tasks from a place.
pub(super) type Turn = OwnedMutexGuard<()>;

impl Place {
    pub(super) fn of(session: &Session, name: &[u8]) -> Arc<Self> {
        let mut used = locked(&session.places.used);
        if let Some(place) = used.get(name).and_then(Weak::upgrade) {
            return place;
        }

        let place = Arc::new(Self {
            name: Bytes::copy_from_slice(name),
            key: session_key(name, session.lease.id.0),
            lease: Arc::clone(&session.lease),
            places: Arc::clone(&session.places),
            turn: Arc::default(),
            created: Arc::default(),
            tickets: AtomicUsize::new(0),
            is_swept: AtomicBool::new(false),
        });
        used.insert(place.name.clone(), Arc::downgrade(&place));
        place
    }

    /// Waits until no other task of the session holds or awaits the head of the queue.
    pub(super) async fn take_turn(&self) -> Turn {
        Arc::clone(&self.turn).lock_owned().await
    }

    /// As [`take_turn`](Self::take_turn), but returns `None` instead of waiting.
    pub(super) fn try_turn(&self) -> Option<Turn> {
        Arc::clone(&self.turn).try_lock_owned().ok()
    }

    /// Makes one attempt to join the queue: of an election with `value`, and of a lock without.
    pub(super) async fn enter(self: &Arc<Self>, value: Option<Bytes>) -> Result<Ticket, Error> {
        let mut created = Arc::clone(&self.created).lock_owned().await;
        let place = Arc::clone(self);
        let (sender, receiver) = oneshot::channel();
        self.lease.runtime.spawn(async move {
            let ticket =
                place.lease.until_expired(Box::pin(place.create(&mut created, value))).await;
            // If the caller has given up, this drops the ticket before the next task enters.
            drop(sender.send(ticket));
        });
        receiver.await.unwrap_or(Err(Error::SessionExpired))
    }

    async fn create(
        self: &Arc<Self>,
        created: &mut Option<i64>,
        value: Option<Bytes>,
    ) -> Result<Ticket, Error> {
        // A leftover key would give the new ticket the position and the fencing token of the old.
        self.delete_if_unused(created).await?;

        let store = &self.lease.store;
        let name = self.name.clone();
        let lease = self.lease.id.0;
        let enqueued = match value {
            None => lock::enqueue(store, name, lease).await,
            Some(value) => match election::enqueue(store, name, lease, value).await {
                Ok(Some((entry, _))) => Ok((entry, None)),
                Ok(None) => Err(Error::SessionExpired),
                Err(error) => Err(error),
            },
        };

        // A member can execute a write and then report that it exceeded the quota.
        let may_be_executed = |error: &Error| {
            error.is_temporary() || error.known() == Some(proto::error::Error::NoSpace)
        };
        if enqueued.as_ref().is_err_and(may_be_executed) {
            let was_swept = self.is_swept.swap(true, SeqCst);
            if !was_swept {
                self.lease.runtime.spawn(Arc::clone(self).sweep());
            }
        }

        let (entry, acquired) = enqueued?;
        *created = Some(entry.revision);
        self.tickets.fetch_add(1, SeqCst);
        Ok(Ticket::new(Arc::clone(self), entry, acquired))
    }

    /// Takes back a ticket, and deletes an unused key in the background.
    pub(super) fn leave(self: &Arc<Self>) {
        self.tickets.fetch_sub(1, SeqCst);
        let place = Arc::clone(self);
        self.lease.runtime.spawn(async move {
            let deletion = async {
                // Even a denied permission can return, and until then the key blocks the queue.
                while repeat(|| place.clean_up()).await.is_err() {
                    sleep(RETRY_DELAY).await;
                }
                Ok(())
            };
            place.lease.until_expired(deletion).await
        });
    }

    /// Makes one attempt to delete an unused key.
    pub(super) async fn clean_up(&self) -> Result<(), Error> {
        self.delete_if_unused(&mut *self.created.lock().await).await
    }

    async fn delete_if_unused(&self, created: &mut Option<i64>) -> Result<(), Error> {
        if self.tickets.load(SeqCst) > 0 {
            return Ok(());
        }
        if let Some(revision) = *created {
            let name = self.name.clone();
            let key = self.key.clone();
            let lease = self.lease.id.0;
            QueueEntry { name, key, revision, lease }.remove(&self.lease.store).await?;
        }
        *created = None;
        Ok(())
    }

    /// Deletes the key whenever it appears without a ticket, for the rest of the session. A stalled
    /// member can execute a creation with an unknown outcome at any later time.
    async fn sweep(self: Arc<Self>) {
        loop {
            match self.lease.while_alive(Box::pin(self.sweep_once())).await {
                Ok(()) => {}
                Err(Error::SessionExpired) => return,
                Err(_) => sleep(RETRY_DELAY).await,
            }
        }
    }

    async fn sweep_once(&self) -> Result<(), Error> {
        let mut created = self.created.lock().await;
        let (found, revision) = self.lease.store.created(&self.key).await?;
        *created = found;
        self.delete_if_unused(&mut created).await?;

        // The wait below lasts until the key is put, and `enter` needs this lock for that.
        drop(created);
        self.lease.store.event(&self.key, EventType::Put, revision).await.map(drop)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut used = locked(&self.places.used);
        // Another thread may have replaced the entry already.
        if used.get(&self.name).is_some_and(|place| place.strong_count() == 0) {
            used.remove(&self.name);
        }
    }
}
