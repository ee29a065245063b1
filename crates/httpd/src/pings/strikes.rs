//! grpc-go's rule for pings, as a state machine over the frames of a connection.
//!
//! A ping is a strike if it follows the previous one too soon and the server has sent no headers or
//! data in between. A ping that does follow headers or data clears all strikes, so the pings with
//! which clients estimate bandwidth never count.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::frames::{ACK, DATA, END_STREAM, Frame, HEADERS, PING, RST_STREAM};
use crate::limits::{IDLE_PING_MIN_TIME, PING_STRIKES_MAX};

/// The strikes of one connection.
pub(super) struct Strikes {
    min_time: Duration,
    count: u32,
    last_ping: Option<Instant>,
    has_sent_since_ping: bool,
    open_streams: BTreeSet<u32>,
    last_stream: u32,
}

impl Strikes {
    pub(super) const fn new(min_time: Duration) -> Self {
        Self {
            min_time,
            count: 0,
            last_ping: None,
            has_sent_since_ping: false,
            open_streams: BTreeSet::new(),
            last_stream: 0,
        }
    }

    /// Whether the connection must be closed.
    pub(super) const fn are_exceeded(&self) -> bool {
        self.count > PING_STRIKES_MAX
    }

    /// The highest stream that the client has opened.
    pub(super) const fn last_stream(&self) -> u32 {
        self.last_stream
    }

    /// Records a frame from the client. Reads the clock only for a ping.
    pub(super) fn received(&mut self, frame: Frame, now: impl FnOnce() -> Instant) {
        match frame.kind {
            HEADERS if frame.stream > self.last_stream => {
                self.last_stream = frame.stream;
                self.open_streams.insert(frame.stream);
            }
            RST_STREAM => drop(self.open_streams.remove(&frame.stream)),
            PING if frame.flags & ACK == 0 => self.pinged(now()),
            _ => {}
        }
    }

    /// Records a frame from the server.
    pub(super) fn sent(&mut self, frame: Frame) {
        let is_response = matches!(frame.kind, DATA | HEADERS);
        self.has_sent_since_ping |= is_response;
        if frame.kind == RST_STREAM || (is_response && frame.flags & END_STREAM != 0) {
            self.open_streams.remove(&frame.stream);
        }
    }

    fn pinged(&mut self, now: Instant) {
        let previous = self.last_ping.replace(now);
        let min_time =
            if self.open_streams.is_empty() { IDLE_PING_MIN_TIME } else { self.min_time };
        if std::mem::take(&mut self.has_sent_since_ping) {
            self.count = 0;
        } else if previous.is_some_and(|previous| now - previous < min_time) {
            self.count += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    enum Step {
        Client(u8, u8),
        Server(u8, u8),
        /// A ping, this many seconds after the previous one.
        Ping(u64),
    }
    use Step::{Client, Ping, Server};

    /// The strikes after these steps on stream 1, with a minimum of 5 s.
    fn strikes(steps: &[Step]) -> u32 {
        let (mut strikes, mut now) = (Strikes::new(Duration::from_secs(5)), Instant::now());
        for step in steps {
            match *step {
                Client(kind, flags) => strikes.received(Frame { kind, flags, stream: 1 }, || now),
                Server(kind, flags) => strikes.sent(Frame { kind, flags, stream: 1 }),
                Ping(seconds) => {
                    now += Duration::from_secs(seconds);
                    strikes.received(Frame { kind: PING, flags: 0, stream: 0 }, || now);
                }
            }
        }
        strikes.count
    }

    const OPEN: Step = Client(HEADERS, END_STREAM);

    #[test]
    fn pings_during_a_call_must_keep_the_minimum_interval() {
        assert_eq!(strikes(&[OPEN, Ping(0), Ping(5), Ping(5), Ping(10)]), 0);
        assert_eq!(strikes(&[OPEN, Ping(0), Ping(4), Ping(60), Ping(4)]), 2);
        assert_eq!(strikes(&[OPEN, Ping(0), Client(PING, ACK), Client(PING, ACK)]), 0);
    }

    #[test]
    fn only_headers_and_data_from_the_server_clear_the_strikes() {
        let after = |step| strikes(&[OPEN, Ping(0), Ping(0), step, Ping(0)]);
        assert_eq!([after(Server(DATA, 0)), after(Server(HEADERS, 0))], [0, 0]);
        assert_eq!([after(Server(PING, ACK)), after(Client(DATA, 0))], [2, 2]);
    }

    #[test]
    fn pings_without_a_call_must_be_two_hours_apart() {
        assert_eq!(strikes(&[Ping(0), Ping(7199), Ping(7200)]), 1);
        let after = |step| strikes(&[OPEN, step, Ping(0), Ping(60)]);
        for close in [
            Server(HEADERS, END_STREAM),
            Server(DATA, END_STREAM),
            Server(RST_STREAM, 0),
            Client(RST_STREAM, 0),
        ] {
            assert_eq!(after(close), 1);
        }
        assert_eq!([after(Server(HEADERS, 0)), after(Client(DATA, END_STREAM))], [0, 0]);
        // Late trailers do not reopen a stream.
        assert_eq!(strikes(&[OPEN, Server(RST_STREAM, 0), OPEN, Ping(0), Ping(60)]), 1);
    }
}
