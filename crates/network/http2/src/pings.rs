//! The rules for pings in both directions. The limits are those of grpc-go.

use std::time::{Duration, Instant};

use crate::config::{Keepalive, PING_ACK_DELAY_MAX};

/// Pings that may come too soon, without a response in between, before the connection is closed.
const STRIKES_MAX: u32 = 2;
/// The shortest interval between a client's pings while it has no call open.
const IDLE_PING_MIN_TIME: Duration = Duration::from_secs(7200);

/// Counts the client's pings that come too soon.
///
/// A ping that follows headers or data from the server clears all strikes, so the pings with which
/// clients estimate bandwidth never count.
#[derive(Default)]
pub(crate) struct Strikes {
    count: u32,
    last_ping: Option<Instant>,
}

impl Strikes {
    /// Records a ping, and returns whether the connection may stay open. `min_time` is `None`
    /// while no call is open.
    pub(crate) fn allow(
        &mut self,
        now: Instant,
        min_time: Option<Duration>,
        follows_response: bool,
    ) -> bool {
        let interval = self.last_ping.replace(now).map(|previous| now - previous);
        if follows_response {
            self.count = 0;
        } else if interval.is_some_and(|it| it < min_time.unwrap_or(IDLE_PING_MIN_TIME)) {
            self.count += 1;
        }
        self.count <= STRIKES_MAX
    }
}

/// The acknowledgement of a ping that followed a response, until it enters the output.
///
/// gRPC clients ping after each response to estimate the bandwidth, unless a ping is in flight.
/// Acknowledging at once would double the writes. And if the acknowledgement follows the next
/// response, that response causes no ping.
pub(crate) struct HeldAck {
    pub(crate) payload: [u8; 8],
    pub(crate) deadline: Instant,
    /// The last such ping was so recent that another response is likely before the deadline.
    /// Waiting in vain would cost a wake-up, which is more than a write.
    pub(crate) is_frequent: bool,
}

impl HeldAck {
    pub(crate) fn new(payload: [u8; 8], now: Instant, previous: Option<Instant>) -> Self {
        let is_frequent = previous.is_some_and(|previous| now - previous < PING_ACK_DELAY_MAX);
        Self { payload, deadline: now + PING_ACK_DELAY_MAX, is_frequent }
    }
}

/// What the keepalive timer demands.
pub(crate) enum Liveness {
    Wait,
    Ping,
    TimedOut,
}

/// Detects a client that has vanished. Any input counts as a sign of life.
pub(crate) struct KeepaliveTimer {
    timing: Keepalive,
    last_input: Instant,
    /// When the ping was sent that no input has followed.
    pinged: Option<Instant>,
    /// Changes only in `check`, so that input never makes the driver reset its timer.
    pub(crate) deadline: Option<Instant>,
}

impl KeepaliveTimer {
    pub(crate) fn new(timing: Keepalive, now: Instant) -> Self {
        Self { timing, last_input: now, pinged: None, deadline: now.checked_add(timing.interval) }
    }

    pub(crate) const fn record_input(&mut self, now: Instant) {
        self.last_input = now;
        self.pinged = None;
    }

    pub(crate) fn check(&mut self, now: Instant) -> Liveness {
        let Keepalive { interval, timeout } = self.timing;
        if self.pinged.is_none() && now - self.last_input < interval {
            self.deadline = self.last_input.checked_add(interval);
            return Liveness::Wait;
        }

        let is_new = self.pinged.is_none();
        let pinged = *self.pinged.get_or_insert(now);
        let left = timeout.saturating_sub(now - pinged);
        // If the client reacts at once, the next ping may be due before this one's timeout.
        self.deadline = now.checked_add(left.min(interval));
        match (is_new, left.is_zero()) {
            (true, _) => Liveness::Ping,
            (false, true) => Liveness::TimedOut,
            (false, false) => Liveness::Wait,
        }
    }
}
