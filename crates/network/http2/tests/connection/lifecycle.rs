//! Pings in both directions, and graceful shutdown.

use std::time::Duration;

use http2::block::GRPC_HEADERS;
use http2::{Closed, Config, ErrorCode, Keepalive, Stream};

use crate::peer::*;

const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

fn strict() -> Peer {
    Peer::with(Config { ping_min_time: Some(seconds(5)), ..Config::default() })
}

/// Pings after each of these pauses, and returns whether the connection is still open.
fn survives(peer: &mut Peer, pauses: &[u64]) -> bool {
    for pause in pauses {
        peer.now += seconds(*pause);
        peer.send(&ping());
    }
    peer.server.closed().is_none()
}

#[test]
fn pings_during_a_call_must_keep_the_minimum_interval() {
    let mut peer = strict();
    peer.start(&post(1));
    peer.send(&frame(PING, ACK, 0, &[0; 8]).repeat(9));
    assert!(survives(&mut peer, &[0, 5, 5, 10, 4, 60, 4]));
    peer.read();
    // Data from the client clears no strike.
    peer.send(&frame(DATA, 0, 1, b"x"));
    assert!(!survives(&mut peer, &[4]));
    let goaway = goaway(1, ErrorCode::ENHANCE_YOUR_CALM, "too_many_pings");
    assert_eq!(peer.read(), [frame(PING, ACK, 0, b"12345678"), goaway].concat());
    assert_eq!(peer.server.closed(), Some(Closed::TooManyPings));
    assert!(survives(&mut Peer::new(), &[0; 9]));
}

#[test]
fn headers_and_data_from_the_server_clear_the_strikes() {
    let mut peer = strict();
    let stream = peer.start(&post(1));
    assert!(survives(&mut peer, &[0; 3]));
    peer.server.send_headers(stream, GRPC_HEADERS, false);
    assert!(survives(&mut peer, &[0; 3]));
    peer.server.send_data(stream, b"x");
    assert!(survives(&mut peer, &[0; 3]));
    assert!(!survives(&mut peer, &[0]));
}

#[test]
fn pings_without_a_call_must_be_two_hours_apart() {
    assert!(survives(&mut strict(), &[0, 7200, 7200, 7200, 7199, 7199]));
    let mut peer = strict();
    peer.send(&[post(1), reset(1, ErrorCode::CANCEL)].concat());
    assert!(!survives(&mut peer, &[0, 7199, 7199, 7199]));
}

/// Fires the timer until there is output, and returns the seconds that this took and the output.
fn wait(peer: &mut Peer) -> (u64, Vec<u8>) {
    let start = peer.now;
    while !peer.server.has_output() {
        peer.now = peer.server.deadline().unwrap();
        peer.server.on_timer(peer.now);
    }
    ((peer.now - start).as_secs(), peer.read())
}

/// A connection whose first call has finished, so that a gRPC client would now ping.
fn after_a_response() -> Peer {
    let mut peer = Peer::new();
    let stream = peer.start(&request(1, POST));
    peer.server.send_headers(stream, GRPC_HEADERS, true);
    peer.read();
    peer
}

#[test]
fn ping_after_a_response_is_acknowledged_after_the_next_response() {
    let mut peer = after_a_response();
    peer.send(&ping());
    let stream = peer.start(&request(3, POST));
    assert!(!peer.server.has_output());
    peer.server.send_headers(stream, GRPC_HEADERS, true);
    let kinds: Vec<u8> = parse(&peer.read()).iter().map(|frame| frame.kind).collect();
    assert_eq!((kinds, peer.server.deadline()), (vec![HEADERS, PING], None));
}

#[test]
fn ping_acknowledgement_waits_at_most_40_ms_and_only_for_a_due_response() {
    let ack = frame(PING, ACK, 0, b"12345678");
    let mut peer = after_a_response();
    peer.send(&[ping(), request(3, POST)].concat());
    let start = peer.now;
    assert_eq!(wait(&mut peer).1, ack);
    assert_eq!(peer.now - start, Duration::from_millis(40));
    // No response has been sent since the last ping, so this one is a keepalive.
    peer.send(&ping());
    assert_eq!(peer.read(), ack);
    for (input, acks) in [(vec![], 1), (post(3), 1), ([request(3, POST), ping()].concat(), 2)] {
        let mut peer = after_a_response();
        peer.send(&[ping(), input].concat());
        assert_eq!(peer.read(), ack.repeat(acks));
    }
}

/// A stream whose two events were `apart`. The ping after the second has just arrived.
fn after_two_events(apart: Duration) -> (Peer, Stream) {
    let mut peer = Peer::new();
    let stream = peer.start(&post(1));
    peer.server.send_headers(stream, GRPC_HEADERS, false);
    for _ in 0..2 {
        peer.now += apart;
        peer.server.send_data(stream, b"event");
        peer.read();
        peer.send(&ping());
    }
    (peer, stream)
}

#[test]
fn ping_acknowledgement_waits_for_the_next_event_only_if_events_are_frequent() {
    let ack = frame(PING, ACK, 0, b"12345678");
    let (mut peer, _) = after_two_events(Duration::from_millis(40));
    assert_eq!(peer.read(), ack);

    let (mut peer, stream) = after_two_events(Duration::from_millis(39));
    assert!(!peer.server.has_output());
    peer.server.send_data(stream, b"next");
    assert_eq!(peer.read(), [frame(DATA, 0, 1, b"next"), ack.clone()].concat());

    let (mut peer, _) = after_two_events(Duration::from_millis(5));
    let start = peer.now;
    assert_eq!(wait(&mut peer).1, ack);
    assert_eq!(peer.now - start, Duration::from_millis(40));
}

#[test]
fn ping_acknowledgement_neither_follows_queued_data_nor_waits_for_a_window() {
    let ack = frame(PING, ACK, 0, b"12345678");
    let (mut peer, stream) = after_two_events(Duration::from_millis(5));
    peer.server.send_data(stream, &vec![0; 100_000]);
    assert!(peer.read().starts_with(&ack));

    peer.send(&ping());
    assert_eq!(peer.read(), ack);
}

#[test]
fn a_silent_client_is_pinged_and_then_dropped() {
    for (interval, timeout) in [(60, 20), (7, 20)] {
        let keepalive = Keepalive { interval: seconds(interval), timeout: seconds(timeout) };
        let mut peer = Peer::with(Config { keepalive: Some(keepalive), ..Config::default() });
        let ping = frame(PING, 0, 0, &[0; 8]);
        assert_eq!(wait(&mut peer), (interval, ping.clone()));
        peer.now += seconds(1);
        peer.send(&window_update(0, 1));
        assert_eq!(wait(&mut peer), (interval, ping));
        let goaway = goaway(0, ErrorCode::NO_ERROR, "keepalive ping timed out");
        assert_eq!(wait(&mut peer), (timeout, goaway));
        assert_eq!(peer.server.closed(), Some(Closed::KeepaliveTimeout));
        assert_eq!(peer.server.deadline(), None);
    }
    let never = Keepalive { interval: Duration::MAX, timeout: Duration::MAX };
    let peer = Peer::with(Config { keepalive: Some(never), ..Config::default() });
    assert_eq!(peer.server.deadline(), None);
}

#[test]
fn shutdown_serves_the_requests_that_were_in_flight() {
    let mut peer = Peer::new();
    let first = peer.start(&request(1, POST));
    peer.server.shut_down(peer.now);
    let output = peer.read();
    assert!(output.starts_with(&goaway(u32::MAX >> 1, ErrorCode::NO_ERROR, "")));
    // The acknowledgement of another ping does not count.
    peer.send(&frame(PING, ACK, 0, &[0; 8]));
    let second = peer.start(&request(3, POST));
    peer.send(&frame(PING, ACK, 0, &parse(&output)[1].payload));
    assert_eq!(peer.read(), goaway(3, ErrorCode::NO_ERROR, ""));
    assert_eq!(peer.send(&post(5)), []);
    assert_eq!(peer.read(), reset(5, ErrorCode::REFUSED_STREAM));
    peer.server.send_headers(first, GRPC_HEADERS, true);
    peer.server.send_data(second, &vec![0; 65_536]);
    peer.server.send_end(second);
    assert_eq!((peer.read_data(), peer.server.closed()), (65_535, None));
    peer.send(&[window_update(0, 1), window_update(3, 1)].concat());
    assert_eq!((peer.read_data(), peer.server.closed()), (1, Some(Closed::Drained)));
}

#[test]
fn shutdown_does_not_wait_long_for_a_silent_client() {
    let mut peer = Peer::new();
    peer.server.shut_down(peer.now);
    peer.read();
    assert_eq!(wait(&mut peer), (1, goaway(0, ErrorCode::NO_ERROR, "")));
    assert_eq!(peer.server.closed(), Some(Closed::Drained));
}
