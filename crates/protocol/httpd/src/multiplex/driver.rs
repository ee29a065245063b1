//! The loop of a connection's task.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use http2::{Closed, Config, Connection, ErrorCode, Event, Exchange, Head, PREFACE};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::task::{coop, yield_now};
use tokio::time::Sleep;

use super::bridge::{Bridge, HttpService};
use super::scheduler::{Handler, Scheduler, earlier};
use super::wakers::{KeyedWaker, WokenList};
use crate::availability::{Availability, Reception};
use crate::limits::LINGER_TIMEOUT;
use crate::linger::Lingering;
use crate::listener::Stream;

/// The most input of one round.
const READ_BYTES_MAX: usize = 64 << 10;
/// A round starts no further write once it has written this much.
const WRITE_BYTES_MAX: usize = 1 << 20;
/// The most buffers in one vectored write.
const SLICES_MAX: usize = 64;
/// The key that the timer and the signals wake.
const CONTROL: usize = usize::MAX;

thread_local! {
    /// The input buffer of a thread's connections. On the stack, each round would touch all its
    /// pages.
    static INPUT: RefCell<Box<[MaybeUninit<u8>]>> =
        RefCell::new(Box::new_uninit_slice(READ_BYTES_MAX));
}

/// Returns the exchange of a request that does not go to the HTTP service.
type Open<E> = Box<dyn FnMut(Head<'_, <E as Exchange>::Meaning>) -> Option<E> + Send>;
type Signal = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The events of the server that concern a connection.
pub(crate) struct Signals {
    pub(crate) availability: Availability,
    /// Begins a graceful shutdown.
    pub(crate) stop: Signal,
}

/// An HTTP/2 connection with its socket and its requests.
pub(crate) struct Driver<E: Exchange> {
    socket: Lingering,
    connection: Connection<E::Meaning>,
    open: Open<E>,
    http: HttpService,
    scheduler: Scheduler<E>,
    woken: WokenList,
    /// Empty between rounds; kept for its capacity.
    woken_keys: Vec<usize>,
    control: KeyedWaker,
    timer: Pin<Box<Sleep>>,
    /// The timer's deadline, while it runs.
    armed: Option<Instant>,
    /// `None` once it has resolved.
    stop: Option<Signal>,
    availability: Availability,
    /// `None` once the connection has found the server in service.
    in_service: Option<Signal>,
    /// `Some` from the time `in_service` resolves until the server leaves service.
    out_of_service: Option<Signal>,
    /// Output is withheld until the server is in service or a request arrives.
    is_silent: bool,
    /// Resets the connection if it is still silent.
    first_request_timeout: Option<Signal>,
    /// Resets the connection. Runs from the first request that waits for the start.
    start_timeout: Option<Signal>,
    must_reset: bool,
    has_input_ended: bool,
    /// TLS may hold written bytes back until a flush.
    needs_flush: bool,
}

impl<E: Exchange> Driver<E> {
    /// Takes over a socket from which the preface has been read.
    pub(crate) fn new(
        socket: Lingering,
        config: Config,
        (http, open): (HttpService, Open<E>),
        Signals { availability, stop }: Signals,
    ) -> Self {
        let now = Instant::now();
        let woken = WokenList::default();
        let is_tls = matches!(socket.get_ref(), Stream::Tls(_));
        let first_request_timeout = availability.clone().first_request_timeout(is_tls);
        let mut driver = Self {
            socket,
            connection: Connection::new(config, now),
            open,
            http,
            scheduler: Scheduler::new(woken.clone()),
            control: woken.waker(CONTROL),
            woken,
            woken_keys: Vec::new(),
            timer: Box::pin(tokio::time::sleep(Duration::ZERO)),
            armed: None,
            stop: Some(stop),
            in_service: Some(Box::pin(availability.clone().in_service())),
            out_of_service: None,
            availability,
            is_silent: true,
            first_request_timeout: Some(Box::pin(first_request_timeout)),
            start_timeout: None,
            must_reset: false,
            has_input_ended: false,
            needs_flush: false,
        };

        // The state machine expects the preface, which protocol detection has consumed.
        driver.dispatch(PREFACE, now);
        // The signals register their waker only when they are first polled.
        driver.control.get().wake_by_ref();
        driver
    }

    /// Serves requests until the connection closes.
    pub(crate) async fn run(mut self: Box<Self>) -> io::Result<()> {
        let served = self.run_rounds().await;
        // There may be too many exchanges for a borrower to drop.
        lend::leave().await;
        served?;

        // Dropping the exchanges cancels their work, which must not wait for the close.
        self.scheduler = Scheduler::new(self.woken.clone());
        let Some(reason) = self.connection.closed() else { return Ok(()) };
        if reason == Closed::Drained {
            return self.close().await;
        }

        // The client may never read the GOAWAY frame.
        let _ = tokio::time::timeout(2 * LINGER_TIMEOUT, self.close()).await;
        Err(io::Error::other(reason.to_string()))
    }

    async fn run_rounds(&mut self) -> io::Result<()> {
        // A round has its own bounds. tokio's budget would split it into many small writes.
        while coop::unconstrained(poll_fn(|context| self.poll_round(context))).await? {
            yield_now().await;
        }
        Ok(())
    }

    /// Writes the remaining output and waits for the client to close.
    async fn close(&mut self) -> io::Result<()> {
        while !poll_fn(|context| self.poll_write(context)).await? {}
        self.socket.shutdown().await
    }

    /// Runs one round. Returns `true` if more work is ready, and `false` if the connection is over.
    fn poll_round(&mut self, context: &mut Context<'_>) -> Poll<io::Result<bool>> {
        let now = Instant::now();
        let is_input_drained =
            INPUT.with_borrow_mut(|input| self.read(context, ReadBuf::uninit(input), now))?;
        self.collect_woken();
        if self.must_reset {
            return Poll::Ready(Err(self.socket.reset.arm()));
        }

        if self.connection.closed().is_none() {
            self.scheduler.run(&mut self.connection);
        }
        let has_output = !self.is_silent && self.poll_write(context)? == Poll::Ready(false);
        // Writing can produce events without any input, such as a stream that is writable again.
        if self.connection.has_events() {
            self.dispatch(&[], now);
        }
        if self.has_input_ended || self.connection.closed().is_some() {
            return Poll::Ready(Ok(false));
        }

        self.scheduler.shrink(&self.connection);
        self.arm_timer();

        // `sleep` returns false if a waker has fired during this round, so no wake-up is lost.
        let has_input = !is_input_drained && self.connection.wants_input();
        let has_work = has_input || has_output || self.scheduler.has_runnable(&self.connection);
        if has_work || !self.woken.sleep(context.waker()) {
            return Poll::Ready(Ok(true));
        }
        Poll::Pending
    }

    /// Reads and dispatches input. Returns `true` if there is no more for now.
    ///
    /// After a short read tokio knows that the socket is empty, so the last poll is no system call.
    fn read(
        &mut self,
        context: &mut Context<'_>,
        mut buffer: ReadBuf<'_>,
        now: Instant,
    ) -> io::Result<bool> {
        while buffer.remaining() > 0 && self.connection.wants_input() && !self.must_reset {
            let start = buffer.filled().len();
            if Pin::new(&mut self.socket).poll_read(context, &mut buffer)?.is_pending() {
                return Ok(true);
            }
            if buffer.filled().len() == start {
                self.has_input_ended = true;
                return Ok(true);
            }
            self.dispatch(&buffer.filled()[start..], now);
        }
        Ok(false)
    }

    /// Feeds `input` to the state machine, and passes its events to the scheduler.
    fn dispatch(&mut self, mut input: &[u8], now: Instant) {
        while let Some(event) = self.connection.next_event(&mut input, now) {
            match event {
                Event::Request { stream, end } => {
                    self.is_silent = false;
                    let head = self.connection.head();

                    // Only a connection that has never found the server in service can be reset.
                    // The others get GOAWAY.
                    let reception = match self.in_service {
                        Some(_) => self.availability.admit_http2(head),
                        None => Reception::Serve,
                    };
                    match reception {
                        Reception::Reset if self.availability.is_full() => {
                            // A probe may follow on the same connection, so only this stream is
                            // refused.
                            self.connection.reset(stream, ErrorCode::REFUSED_STREAM);
                            continue;
                        }
                        Reception::Reset => {
                            self.must_reset = true;
                            return;
                        }
                        Reception::Wait if self.start_timeout.is_none() => {
                            let timeout = self.availability.clone().start_timeout();
                            self.start_timeout = Some(Box::pin(timeout));
                            // The timeout starts at its first poll.
                            self.control.get().wake_by_ref();
                        }
                        Reception::Wait | Reception::Serve => {}
                    }

                    let handler = match (self.open)(head) {
                        Some(exchange) => Handler::Direct(exchange),
                        None => Handler::Boxed(Box::new(Bridge::new(head, end, &self.http))),
                    };
                    self.scheduler.insert(stream, handler, now);
                    if end {
                        self.scheduler.receive(stream, &[], end);
                    }
                }
                Event::Data { stream, data, end } => self.scheduler.receive(stream, data, end),
                Event::Reset { stream, .. } => self.scheduler.cancel(stream),
                Event::Writable { stream } => self.scheduler.schedule(stream.slot()),
            }
        }
    }

    /// Handles the wakers that have fired since the last round.
    fn collect_woken(&mut self) {
        let mut keys = std::mem::take(&mut self.woken_keys);
        self.woken.take(&mut keys);
        for key in keys.drain(..) {
            match key {
                CONTROL => self.poll_control(),
                slot => self.scheduler.wake(slot),
            }
        }
        self.woken_keys = keys;
    }

    /// Handles the signals and the timer.
    fn poll_control(&mut self) {
        self.control.rearm();
        let mut context = Context::from_waker(self.control.get());
        // An expiry visits all streams.
        if lend::poll_leave(&context).is_pending() {
            return;
        }

        // Polls a signal, and removes it if it has resolved, since it must not be polled again.
        let mut take_resolved = |signal: &mut Option<Signal>| {
            signal.take_if(|signal| signal.as_mut().poll(&mut context).is_ready()).is_some()
        };

        if take_resolved(&mut self.in_service) {
            self.is_silent = false;
            self.first_request_timeout = None;
            self.start_timeout = None;
            let availability = std::mem::take(&mut self.availability);
            self.out_of_service = Some(Box::pin(availability.out_of_service()));
        }

        if self.is_silent && take_resolved(&mut self.first_request_timeout) {
            self.must_reset = true;
        }
        if take_resolved(&mut self.start_timeout) {
            self.must_reset = true;
        }

        if take_resolved(&mut self.stop) || take_resolved(&mut self.out_of_service) {
            // SETTINGS would invite calls, so a silent connection is just closed.
            self.has_input_ended |= self.is_silent;
            self.connection.shut_down(Instant::now());
        }

        if self.armed.is_some() && self.timer.as_mut().poll(&mut context).is_ready() {
            self.armed = None;
            let now = Instant::now();
            self.connection.on_timer(now);
            self.scheduler.expire(&mut self.connection, now);
        }
    }

    /// Moves the timer if something is due before it fires.
    fn arm_timer(&mut self) {
        let due = earlier(self.connection.deadline(), self.scheduler.next_expiry());
        let Some(due) = due else { return };
        if self.armed.is_some_and(|armed| armed <= due) {
            return;
        }

        self.armed = Some(due);
        self.timer.as_mut().reset(due.into());

        // The poll registers the waker. A deadline that has already passed needs a wake-up now.
        let mut context = Context::from_waker(self.control.get());
        if self.timer.as_mut().poll(&mut context).is_ready() {
            self.control.get().wake_by_ref();
        }
    }

    /// Writes output. Returns `false` if some is left for the next round.
    fn poll_write(&mut self, context: &mut Context<'_>) -> Poll<io::Result<bool>> {
        let mut total = 0;
        while self.connection.has_output() {
            if total >= WRITE_BYTES_MAX {
                return Poll::Ready(Ok(false));
            }

            let mut slices = [IoSlice::new(&[]); SLICES_MAX];
            let count = self.connection.output(&mut slices);
            let socket = Pin::new(&mut self.socket);
            let written = ready!(match &slices[..count] {
                [] => break,
                [slice] => socket.poll_write(context, slice),
                slices => socket.poll_write_vectored(context, slices),
            })?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }

            self.connection.advance(written);
            self.needs_flush = true;
            total += written;
        }

        if self.needs_flush {
            ready!(Pin::new(&mut self.socket).poll_flush(context))?;
            self.needs_flush = false;
        }
        Poll::Ready(Ok(true))
    }
}
