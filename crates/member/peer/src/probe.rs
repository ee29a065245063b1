//! Probes a peer every few seconds to measure round-trip time and clock drift. The results feed
//! only metrics, log lines and the member's report.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::WallTime;
use go_format::GoDuration;
use http::{Method, StatusCode};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::time::MissedTickBehavior;

use crate::http_pool::CachedConnection;
use crate::limits::PROBE_INTERVAL;
use crate::peer_status::{LastProbe, PeerStatus};

const PATH: &str = "/raft/probing";

/// The reporting interval at startup and while the peer is unhealthy.
const REPORT_INTERVAL_UNHEALTHY: Duration = Duration::from_secs(5);
/// The reporting interval while the peer is healthy.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);
/// After this many probes, the snapshot route dials again. An open connection hides a fault of DNS,
/// a firewall or a certificate.
const PROBES_PER_CONNECTION: u32 = 15;
/// The clock drift above which a warning is logged.
const CLOCK_DIFFERENCE_MAX: Duration = Duration::from_secs(1);
/// The weight of one sample in the smoothed round-trip time.
const SMOOTHING: f64 = 0.125;

/// The two connections that Go probes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Route {
    /// The connection for streams.
    Messages,
    /// The connection for the pipeline and snapshots.
    Snapshots,
}

impl Route {
    const fn name(self) -> &'static str {
        match self {
            Self::Messages => "ROUND_TRIPPER_RAFT_MESSAGE",
            Self::Snapshots => "ROUND_TRIPPER_SNAPSHOT",
        }
    }
}

/// The latest probe results of a peer.
#[derive(Default)]
struct State {
    is_healthy: bool,
    /// The smoothed round-trip time.
    round_trip: Duration,
    /// The round-trip time of the last successful probe.
    last_round_trip: Duration,
    clock_difference: GoDuration,
    error: Option<String>,
}

/// Probes a peer forever.
pub(crate) async fn run(peer_status: Arc<PeerStatus>, route: Route) {
    let mut probes = tokio::time::interval(PROBE_INTERVAL);
    probes.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut next_report = Box::pin(tokio::time::sleep(REPORT_INTERVAL_UNHEALTHY));
    let mut state = State::default();
    let mut cached = CachedConnection::default();
    let mut picked = 0;
    let mut count = 0;
    loop {
        tokio::select! {
            _ = probes.tick() => {
                probe(&peer_status, &mut state, &mut cached, &mut picked).await;
                peer_status.probes()[route as usize] = if state.is_healthy {
                    LastProbe::Took(state.last_round_trip)
                } else {
                    LastProbe::Failed
                };

                count = (count + 1) % PROBES_PER_CONNECTION;
                if count == 0 && matches!(route, Route::Snapshots) {
                    // Closes the connection, so that the next probe dials.
                    cached = CachedConnection::default();
                }
            }
            () = &mut next_report => {
                let interval = report(&peer_status, route, &state);
                next_report = Box::pin(tokio::time::sleep(interval));
            }
        }
    }
}

async fn probe(
    peer_status: &PeerStatus,
    state: &mut State,
    cached: &mut CachedConnection,
    picked: &mut usize,
) {
    let shared = &peer_status.shared;
    let urls = peer_status.all_urls();
    let Some(url) = urls.get(*picked % urls.len().max(1)) else { return };
    let make = || shared.request(Method::GET, url, PATH).body(dial::http1::full_body(Bytes::new()));
    let timeout = shared.scaled(PROBE_INTERVAL);

    let was_open = cached.is_open_to(url);
    let mut before = shared.now();
    let mut outcome = cached.exchange(shared, url, timeout, make).await;
    if !was_open && outcome.is_ok() {
        // That request's time includes the dial and the TLS handshake.
        before = shared.now();
        outcome = cached.exchange(shared, url, timeout, make).await;
    }
    let round_trip = shared.now().since(before);

    let error = match outcome {
        Ok(response) if response.status == StatusCode::OK => match time_in(&response.body) {
            Some(remote) => return state.record(round_trip, shared.clock.wall(), remote),
            None => "invalid response".to_owned(),
        },
        Ok(response) => format!("unexpected status {}", response.status),
        Err(error) => error.to_string(),
    };

    // The next probe tries the peer's next URL.
    state.is_healthy = false;
    state.error = Some(error);
    *picked = picked.wrapping_add(1);
}

impl State {
    /// A response that was delayed, as by a member without a CPU, also has an old time.
    fn has_clock_drift(&self) -> bool {
        self.clock_difference > GoDuration::from(CLOCK_DIFFERENCE_MAX + self.last_round_trip)
    }

    fn record(&mut self, round_trip: Duration, local: WallTime, remote: i128) {
        // The peer read its clock about half a round trip ago.
        let half = i128::try_from(self.round_trip.as_nanos()).unwrap_or(0) / 2;
        let difference = i128::from(local.0) - remote - half;
        let saturated = difference.clamp(i128::from(i64::MIN), i128::from(i64::MAX));
        self.clock_difference = GoDuration(saturated as i64);

        self.round_trip = self.round_trip.mul_f64(1.0 - SMOOTHING) + round_trip.mul_f64(SMOOTHING);
        self.last_round_trip = round_trip;
        self.is_healthy = true;
        self.error = None;
    }
}

/// Reports the state to metrics and the logger; returns the delay until the next report.
fn report(peer_status: &PeerStatus, route: Route, state: &State) -> Duration {
    let error = state.error.as_deref();
    let round_trip = GoDuration::from(state.round_trip);
    if !state.is_healthy {
        tracing::warn!(
            "round-tripper-name" = route.name(),
            "remote-peer-id" = %peer_status.id,
            rtt = %round_trip,
            error,
            "prober detected unhealthy status"
        );
    }
    if state.has_clock_drift() {
        tracing::warn!(
            "round-tripper-name" = route.name(),
            "remote-peer-id" = %peer_status.id,
            "clock-drift" = %state.clock_difference,
            rtt = %round_trip,
            error,
            "prober found high clock drift"
        );
    }

    peer_status.shared.metrics.round_trip(peer_status.id).observe_duration(state.round_trip);
    if state.is_healthy { REPORT_INTERVAL } else { REPORT_INTERVAL_UNHEALTHY }
}

/// Extracts the time from `{"OK":true,"Now":"2026-11-28T10:20:30.123456789+01:00"}`, in nanoseconds
/// since 1970.
fn time_in(body: &[u8]) -> Option<i128> {
    let body = std::str::from_utf8(body).ok()?;
    let (_, rest) = body.split_once("\"Now\":\"")?;
    parse_time(rest.split('"').next()?)
}

/// Parses an RFC 3339 time into nanoseconds since 1970.
fn parse_time(text: &str) -> Option<i128> {
    OffsetDateTime::parse(text, &Rfc3339).ok().map(OffsetDateTime::unix_timestamp_nanos)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_parse_with_fraction_and_zone() {
        let second = 1_795_861_230_i128;
        let cases = [
            ("2026-11-28T10:20:30Z", second * 1_000_000_000),
            ("2026-11-28T10:20:30.5Z", second * 1_000_000_000 + 500_000_000),
            ("2026-11-28T11:20:30.000000001+01:00", second * 1_000_000_000 + 1),
            ("2026-11-28T04:50:30-05:30", second * 1_000_000_000),
            ("1970-01-01T00:00:00Z", 0),
        ];
        for (text, expected) in cases {
            assert_eq!(parse_time(text), Some(expected), "{text}");
            let body = format!("{{\"OK\":true,\"Now\":\"{text}\"}}\n");
            assert_eq!(time_in(body.as_bytes()), Some(expected), "{text}");
        }
    }

    #[test]
    fn invalid_times_are_rejected() {
        for text in ["", "now", "2026-11-28", "2026-11-28T10:20:30", "2026-11-28T10:20:30.x1Z"] {
            assert_eq!(parse_time(text), None, "{text}");
        }
        assert_eq!(time_in(b"{}"), None);
        assert_eq!(time_in(b"\xff"), None);
    }

    #[test]
    fn delayed_response_is_no_clock_drift() {
        for (round_trip_ms, has_drift) in [(1, true), (3000, false)] {
            let mut state = State::default();
            let round_trip = Duration::from_millis(round_trip_ms);
            state.record(round_trip, WallTime(5_000_000_000), 2_000_000_000);
            assert_eq!(state.has_clock_drift(), has_drift);
        }
    }

    #[test]
    fn round_trips_are_smoothed() {
        let mut state = State::default();
        state.record(Duration::from_millis(8), WallTime(5_000_000_000), 2_000_000_000);
        assert_eq!(state.round_trip, Duration::from_millis(1));
        assert_eq!(state.clock_difference, GoDuration(3_000_000_000));
        state.record(Duration::from_millis(9), WallTime(5_000_000_000), 5_000_000_000);
        assert_eq!(state.round_trip, Duration::from_millis(2));
        assert_eq!(state.clock_difference, GoDuration(-500_000));
    }
}
