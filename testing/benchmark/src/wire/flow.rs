//! Inbound flow control by grpc-go's rules.
//!
//! Windows start at 64 KiB, and a quarter of a window is acknowledged at once. To estimate the
//! bandwidth-delay product (BDP), every DATA frame is followed by a PING unless one is in flight.
//! The windows grow when the bytes that arrive until its acknowledgement nearly fill them.

use std::time::Instant;

use super::frame::{self, DEFAULT_WINDOW};
use super::sender::Sender;

/// The payload of grpc-go's BDP pings.
const BDP_PING: [u8; 8] = [2, 4, 16, 16, 9, 14, 7, 7];
/// The largest window. The pings stop when it is reached.
const WINDOW_MAX: u32 = 16 << 20;

/// The receive window of a connection, and its BDP estimate.
#[derive(Debug)]
pub struct ConnectionFlow {
    /// The size of the connection's window and of each stream's.
    window: u32,
    unacknowledged: u32,
    /// When the ping in flight was sent, and the bytes received since.
    sample: Option<(Instant, u32)>,
    samples: u64,
    round_trip_seconds: f64,
    /// In bytes per second.
    bandwidth_max: f64,
}

impl Default for ConnectionFlow {
    fn default() -> Self {
        Self {
            window: DEFAULT_WINDOW,
            unacknowledged: 0,
            sample: None,
            samples: 0,
            round_trip_seconds: 0.0,
            bandwidth_max: 0.0,
        }
    }
}

impl ConnectionFlow {
    pub fn window(&self) -> u32 {
        self.window
    }

    /// Accounts for a DATA frame of `bytes`.
    pub fn on_data(&mut self, bytes: u32, sender: &mut Sender) {
        let pings = self.sample.is_none() && self.window < WINDOW_MAX;
        self.unacknowledged += bytes;
        if pings || self.unacknowledged >= self.window / 4 {
            sender.window_update(0, std::mem::take(&mut self.unacknowledged));
        }
        if pings {
            sender.control(frame::PING, 0, &BDP_PING);
            self.sample = Some((Instant::now(), bytes));
        } else if let Some((_, sampled)) = &mut self.sample {
            *sampled = sampled.saturating_add(bytes);
        }
    }

    /// Completes the sample, and grows the windows if they limit the bandwidth.
    pub fn on_ping_ack(&mut self, sender: &mut Sender) {
        let Some((sent_at, bytes)) = self.sample.take() else { return };
        self.samples += 1;
        let weight = if self.samples < 10 { 1.0 / self.samples as f64 } else { 0.9 };
        let seconds = sent_at.elapsed().as_secs_f64();
        self.round_trip_seconds += (seconds - self.round_trip_seconds) * weight;
        let bandwidth = f64::from(bytes) / self.round_trip_seconds;
        if bandwidth < self.bandwidth_max {
            return;
        }
        self.bandwidth_max = bandwidth;
        if f64::from(bytes) >= 0.66 * f64::from(self.window) {
            let window = bytes.saturating_mul(2).min(WINDOW_MAX);
            sender.window_update(0, window - self.window);
            let mut setting = frame::INITIAL_WINDOW_SIZE.to_be_bytes().to_vec();
            setting.extend_from_slice(&window.to_be_bytes());
            sender.control(frame::SETTINGS, 0, &setting);
            self.window = window;
        }
    }
}

/// The receive window of a stream. The methods return the increment to send, or 0.
#[derive(Debug, Default)]
pub struct StreamFlow {
    unacknowledged: u32,
    /// The bytes of a large message that were granted in advance and have not arrived.
    granted: u32,
}

impl StreamFlow {
    /// Grants a whole message in advance if it does not fit into the rest of the window.
    pub fn on_message_start(&mut self, length: u32, window: u32) -> u32 {
        if length <= window - self.unacknowledged {
            return 0;
        }
        self.granted = length.min(i32::MAX as u32 - WINDOW_MAX);
        self.granted
    }

    pub fn on_read(&mut self, bytes: u32, window: u32) -> u32 {
        let granted = bytes.min(self.granted);
        self.granted -= granted;
        self.unacknowledged += bytes - granted;
        if self.unacknowledged < window / 4 { 0 } else { std::mem::take(&mut self.unacknowledged) }
    }
}
