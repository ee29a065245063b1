//! The connections of a run, and the event loop that serves them.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use env::{RealClock, RealDisk};
use mio::{Events, Interest, Poll, Token};

use super::headers::TIMEOUT_MICROS;
use super::receiver::{Handler, Receiver, Response};
use super::sender::{Call, Sender};
use super::socket::Socket;

/// The size of the read buffer, which all connections share.
const READ_BYTES: usize = 256 << 10;

/// How long all connections may be silent before the run fails: more than a call's deadline.
const SILENCE_MAX: Duration = Duration::from_micros(2 * TIMEOUT_MICROS);

struct Connection {
    address: String,
    socket: Socket,
    sender: Sender,
    receiver: Receiver,
}

impl Connection {
    /// Reads once if `reads`, then writes. True if the socket may have more input.
    fn serve(
        &mut self,
        reads: bool,
        buffer: &mut [u8],
        handler: &mut impl Handler,
    ) -> Result<bool> {
        let Self { address, socket, sender, receiver } = self;
        let mut has_more = false;
        if reads {
            let count = socket.read(buffer, |input| receiver.receive(input, sender, handler));
            has_more = count.with_context(|| format!("read from {address}"))? == buffer.len();
        }
        socket.write(sender.output()).with_context(|| format!("write to {address}"))?;
        Ok(has_more)
    }
}

/// HTTP/2 connections that are served by the calling thread.
pub struct Pool {
    poll: Poll,
    connections: Vec<Connection>,
    buffer: Vec<u8>,
}

impl Pool {
    /// Opens a connection to each of `endpoints`, and waits for the servers' settings.
    ///
    /// An endpoint is `host:port` with an optional `http://` or `https://`. Without a scheme it uses
    /// TLS if `tls` names any file.
    pub fn connect<'a>(
        endpoints: impl Iterator<Item = &'a str>,
        tls: &tls::Options,
    ) -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let poll = Poll::new()?;
        let mut pool = Self { poll, connections: Vec::new(), buffer: vec![0; READ_BYTES] };
        let mut connector = None;
        for endpoint in endpoints {
            let (is_tls, address) = match endpoint.split_once("://") {
                Some((scheme @ ("http" | "https"), address)) => (scheme == "https", address),
                Some(_) => anyhow::bail!("connect to {endpoint}: expected http:// or https://"),
                None => (*tls != tls::Options::default(), endpoint),
            };
            if is_tls && connector.is_none() {
                let clock = Arc::new(RealClock::new());
                let context = tls::Context::load(tls.clone(), Arc::new(RealDisk), clock)?;
                connector = Some(tls::Connector::new(&context, tls::Protocol::Http2));
            }
            let socket = Socket::connect(address, connector.as_ref().filter(|_| is_tls));
            let added =
                runtime.block_on(socket).and_then(|socket| pool.add(socket, address, is_tls));
            added.with_context(|| format!("connect to {endpoint}"))?;
        }
        Ok(pool)
    }

    fn add(&mut self, mut socket: Socket, address: &str, is_tls: bool) -> Result<()> {
        let number = self.connections.len();
        let interest = Interest::READABLE | Interest::WRITABLE;
        self.poll.registry().register(&mut socket.stream, Token(number), interest)?;
        let (sender, receiver) = (Sender::new(address, is_tls), Receiver::default());
        self.connections.push(Connection { address: address.to_owned(), socket, sender, receiver });
        let mut events = Events::with_capacity(number + 1);
        let mut ready = vec![(number, true)];
        while !self.connections[number].receiver.has_settings() {
            self.turn(&mut ready, &mut events, None, &mut NoCalls)?;
        }
        Ok(())
    }

    /// The sender of the client or stream `number`. Connections are assigned round-robin.
    pub fn sender(&mut self, number: usize) -> &mut Sender {
        let count = self.connections.len();
        &mut self.connections[number % count].sender
    }

    /// Sends the queued requests, and serves all connections until `handler` is finished.
    pub fn run(&mut self, handler: &mut impl Handler) -> Result<()> {
        self.run_until(None, handler)
    }

    /// Like [`run`](Self::run), but also returns at `deadline`.
    pub fn run_until(
        &mut self,
        deadline: Option<Instant>,
        handler: &mut impl Handler,
    ) -> Result<()> {
        let mut events = Events::with_capacity(self.connections.len());
        let mut ready = (0..self.connections.len()).map(|number| (number, true)).collect();
        while !handler.is_finished() && deadline.is_none_or(|deadline| Instant::now() < deadline) {
            self.turn(&mut ready, &mut events, deadline, handler)?;
        }
        Ok(())
    }

    /// Serves each ready connection once. `ready` holds connection numbers, each with whether to
    /// read. Events are edge-triggered, so a connection stays in it until its input is drained.
    fn turn(
        &mut self,
        ready: &mut Vec<(usize, bool)>,
        events: &mut Events,
        deadline: Option<Instant>,
        handler: &mut impl Handler,
    ) -> Result<()> {
        let timeout = match deadline {
            _ if !ready.is_empty() => Duration::ZERO,
            Some(deadline) => deadline.saturating_duration_since(Instant::now()),
            None => SILENCE_MAX,
        };
        match self.poll.poll(events, Some(timeout)) {
            Err(error) if error.kind() == ErrorKind::Interrupted => return Ok(()),
            result => result.context("wait for responses")?,
        }
        let carried = ready.len();
        for event in events.iter() {
            let number = event.token().0;
            if !ready[..carried].contains(&(number, true)) {
                ready.push((number, event.is_readable()));
            }
            // Read again, to find the end of input that follows the last bytes.
            if event.is_read_closed() {
                ready.push((number, true));
            }
        }
        ensure!(!ready.is_empty() || deadline.is_some(), "no response within {SILENCE_MAX:?}");
        let served = ready.len();
        for at in 0..served {
            let (number, reads) = ready[at];
            if self.connections[number].serve(reads, &mut self.buffer, handler)? {
                ready.push((number, true));
            }
        }
        ready.drain(..served);
        Ok(())
    }
}

/// The handler while connections are opened.
struct NoCalls;

impl Handler for NoCalls {
    fn on_response(&mut self, _: &mut Sender, _: Call, _: Response) -> Result<()> {
        Ok(())
    }

    fn is_finished(&self) -> bool {
        true
    }
}
