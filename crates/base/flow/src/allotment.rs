//! One request's part of the [budget](super::RequestBudget).
//!
//! Invariants: every byte of the request is either reserved or held; a client cannot keep a
//! reservation by stalling, because it lapses and the bytes then count as held; a request that
//! waits for a reservation has none.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use activity::Outcome;
use env::Task;
use proto::error::{Error as EtcdError, Status as Error};

use crate::{Account, Permit, SMALL_REQUEST_BYTES, Turn};

/// The memory of a call besides its request: its stream, its future and its waiters.
pub const CALL_BYTES: usize = 2 << 10;

/// An upload keeps its reservation while it gains this many bytes in each interval.
const PROGRESS_BYTES_MIN: usize = 32 << 10;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);
/// After this many intervals without progress, an upload fails if memory is short.
const STALLED_INTERVALS: u32 = 4;
/// How long a call that is being served keeps its reservation. It may wait for a lock, or for its
/// client to read.
const SERVED_MAX: Duration = Duration::from_secs(10);
/// The memory of a request in JSON or in a form, in multiples of its text.
const TEXT_COPIES: usize = 3;

/// Accounts for the memory of one call. The default has no budget, and allows everything.
#[derive(Default)]
pub struct Allotment {
    account: Option<Arc<Account>>,
    has_priority: bool,
    is_refused: bool,
    /// The memory in use.
    bytes: usize,
    /// The part of `bytes` that no reservation covers.
    held: usize,
    /// Absent for a small request that arrives at once.
    upload: Option<Box<Upload>>,
}

#[derive(Default)]
struct Upload {
    grant: Grant,
    timer: Option<Task>,
    /// The allotment's bytes when the timer was set.
    checked_bytes: usize,
    stalled_intervals: u32,
}

#[derive(Default)]
enum Grant {
    #[default]
    None,
    Waiting(Turn),
    Reserved(Permit),
    /// The upload stalled at this many bytes. It needs a new reservation when it continues.
    Lapsed(usize),
}

impl Allotment {
    /// An empty allotment. Calls with priority are counted apart from a connection's others.
    #[must_use]
    pub fn new(account: Option<Arc<Account>>, has_priority: bool) -> Self {
        Self { account, has_priority, is_refused: false, bytes: 0, held: 0, upload: None }
    }

    /// Records the memory that the call now uses.
    ///
    /// # Errors
    /// "Too many requests" if it has grown, and the connection has more than its share. The error
    /// is final, and the caller must free the memory.
    #[inline]
    pub fn hold(&mut self, bytes: usize) -> Result<(), Error> {
        let before = self.held;
        self.bytes = bytes;
        let total = self.update();

        // Only growth is refused, so a call can always return memory.
        if self.held > before
            && let Some(account) = &self.account
            && account.is_too_much(total)
        {
            self.refuse();
        }
        self.check()
    }

    /// Fails if the call has been refused.
    ///
    /// # Errors
    /// "Too many requests".
    #[inline]
    pub fn check(&self) -> Result<(), Error> {
        if self.is_refused { Err(EtcdError::TooManyRequests.into()) } else { Ok(()) }
    }

    /// Whether the call has a reservation or waits for one. Such a call must be polled when it is
    /// woken, because other calls may be waiting for its memory.
    #[must_use]
    pub fn is_reserving(&self) -> bool {
        let grant = self.upload.as_ref().map(|upload| &upload.grant);
        matches!(grant, Some(Grant::Waiting(_) | Grant::Reserved(_)))
    }

    /// Ready once the call may grow to `bytes`. The first call determines the size.
    pub fn poll_reserve(&mut self, bytes: usize, context: &mut Context<'_>) -> Poll<()> {
        let Some(account) = &self.account else { return Poll::Ready(()) };
        let upload = self.upload.get_or_insert_default();

        match upload.grant {
            // A stalled upload must not take a reservation again until more of it arrives.
            Grant::Lapsed(at) if at == self.bytes => {}
            Grant::None | Grant::Lapsed(_) => {
                upload.timer = None;
                upload.stalled_intervals = 0;
                upload.grant = match account.reserve(bytes) {
                    Ok(reservation) => Grant::Reserved(reservation),
                    Err(turn) => Grant::Waiting(turn),
                };
            }
            Grant::Waiting(_) | Grant::Reserved(_) => {}
        }

        if let Grant::Waiting(turn) = &mut upload.grant {
            upload.grant = Grant::Reserved(ready!(Pin::new(turn).poll(context)));
        }
        self.update();
        Poll::Ready(())
    }

    /// Records the final size of a call whose request has arrived.
    ///
    /// # Errors
    /// As [`hold`](Self::hold).
    pub fn settle(&mut self, bytes: usize) -> Result<(), Error> {
        if let Some(upload) = &mut self.upload {
            upload.timer = None;
            if let Grant::Reserved(reservation) = &mut upload.grant {
                reservation.shrink_to(bytes);
            }
        }
        self.hold(bytes)
    }

    /// Accounts for the `received` bytes of a request in text, which has at most `expected`. Ready
    /// once more may be read.
    pub fn poll_text(
        &mut self,
        (received, expected): (usize, usize),
        context: &mut Context<'_>,
    ) -> Poll<Result<(), Error>> {
        self.hold(CALL_BYTES + received)?;
        if received > SMALL_REQUEST_BYTES {
            ready!(self.poll_reserve(text_bytes(expected.max(received)), context));
        }
        Poll::Ready(Ok(()))
    }

    /// Like [`settle`](Self::settle), for a request in text.
    ///
    /// # Errors
    /// As [`hold`](Self::hold).
    pub fn settle_text(&mut self, received: usize) -> Result<(), Error> {
        self.settle(text_bytes(received))
    }

    /// Checks the client's progress. Call it on each poll that waits for the rest of a request.
    ///
    /// # Errors
    /// "Too many requests" if the upload has stalled and its memory is needed.
    pub fn watch_upload(&mut self, context: &mut Context<'_>) -> Result<(), Error> {
        while !self.is_refused
            && let Some(gained) = self.poll_timer(PROGRESS_INTERVAL, context)
            && let Some(upload) = &mut self.upload
        {
            upload.stalled_intervals = if gained == 0 { upload.stalled_intervals + 1 } else { 0 };
            let is_stalled = upload.stalled_intervals >= STALLED_INTERVALS;

            // A slow upload only loses its reservation. One that has stopped can also be refused.
            if gained < PROGRESS_BYTES_MIN {
                self.lapse();
            }
            if is_stalled && self.account.as_ref().is_some_and(|it| it.is_nearly_full()) {
                self.refuse();
            }
        }
        self.check()
    }

    /// Gives up the reservation after a while. Call it on each poll that waits for the result.
    #[inline]
    pub fn watch_service(&mut self, context: &mut Context<'_>) {
        if self.is_reserving() && self.poll_timer(SERVED_MAX, context).is_some() {
            self.lapse();
        }
    }

    /// Returns all memory.
    pub fn release(&mut self) {
        self.bytes = 0;
        self.upload = None;
        self.update();
    }

    /// Starts the timer if it is not running. Once it has expired, returns the bytes gained since.
    fn poll_timer(&mut self, duration: Duration, context: &mut Context<'_>) -> Option<usize> {
        let account = self.account.as_ref()?;
        let upload = self.upload.get_or_insert_default();
        // The server is holding the client back, so this time does not count against the client.
        if matches!(upload.grant, Grant::Waiting(_)) {
            return None;
        }

        let timer = upload.timer.get_or_insert_with(|| {
            upload.checked_bytes = self.bytes;
            account.sleep(duration)
        });
        if timer.as_mut().poll(context).is_pending() {
            return None;
        }

        upload.timer = None;
        Some(self.bytes.abs_diff(upload.checked_bytes))
    }

    fn lapse(&mut self) {
        if let Some(upload) = &mut self.upload
            && matches!(upload.grant, Grant::Reserved(_))
        {
            upload.grant = Grant::Lapsed(self.bytes);
            self.update();
        }
    }

    #[cold]
    fn refuse(&mut self) {
        if !self.is_refused
            && let Some(account) = &self.account
        {
            account.count(Outcome::Refused);
        }
        self.is_refused = true;
        self.release();
    }

    /// Updates the connection's held bytes, and returns them. Zero if nothing has changed.
    #[inline]
    fn update(&mut self) -> usize {
        let held = match self.upload.as_ref().map(|upload| &upload.grant) {
            Some(Grant::Reserved(reservation)) => self.bytes.saturating_sub(reservation.cost()),
            _ => self.bytes,
        };

        let before = std::mem::replace(&mut self.held, held);
        match &self.account {
            Some(account) if held != before => account.change(self.has_priority, before, held),
            _ => 0,
        }
    }
}

impl Drop for Allotment {
    fn drop(&mut self) {
        self.release();
    }
}

const fn text_bytes(text: usize) -> usize {
    text.saturating_mul(TEXT_COPIES).saturating_add(CALL_BYTES)
}

#[cfg(test)]
#[path = "allotment_test.rs"]
mod tests;
