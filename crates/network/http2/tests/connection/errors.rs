//! The stream errors and connection errors of RFC 9113.

use std::time::Instant;

use http2::{Closed, Config, Connection, ErrorCode, Event, PREFACE};

use crate::peer::*;

const PROTOCOL: ErrorCode = ErrorCode::PROTOCOL_ERROR;
const FRAME_SIZE: ErrorCode = ErrorCode::FRAME_SIZE_ERROR;
const FLOW_CONTROL: ErrorCode = ErrorCode::FLOW_CONTROL_ERROR;
const STREAM_CLOSED: ErrorCode = ErrorCode::STREAM_CLOSED;
const COMPRESSION: ErrorCode = ErrorCode::COMPRESSION_ERROR;

/// Asserts that each input closes a connection on which stream 3 is open.
#[track_caller]
fn assert_connection_errors(expected: ErrorCode, inputs: &[Vec<u8>]) {
    for (index, input) in inputs.iter().enumerate() {
        let mut peer = Peer::new();
        let stream = peer.start(&post(3));
        peer.send(input);
        let Some(Closed::Error { code, reason }) = peer.server.closed() else {
            panic!("input {index} is accepted");
        };
        assert_eq!(code, expected, "input {index}: {reason}");
        assert_eq!(peer.send(&post(101)), []);
        peer.server.send_data(stream, b"late");
        let last = parse(&peer.read()).pop().unwrap();
        assert_eq!((last.kind, &last.payload[4..8]), (GOAWAY, &code.0.to_be_bytes()[..]));
        assert!(!peer.server.wants_input());
    }
}

#[test]
fn a_connection_must_start_with_the_preface_and_settings() {
    let ack = frame(SETTINGS, ACK, 0, &[]);
    for input in [b"GET /".to_vec(), [PREFACE, &ping()].concat(), [PREFACE, &ack].concat()] {
        let mut server = Connection::<()>::new(Config::default(), Instant::now());
        assert_eq!(server.next_event(&mut &input[..], Instant::now()), None);
        assert!(matches!(server.closed(), Some(Closed::Error { code: PROTOCOL, .. })));
    }
}

#[test]
fn misplaced_frames_close_the_connection() {
    let unfinished = |next: Vec<u8>| [frame(HEADERS, 0, 5, POST), next].concat();
    assert_connection_errors(
        PROTOCOL,
        &[
            frame(DATA, 0, 0, b"x"),
            frame(DATA, 0, 2, b"x"),
            frame(DATA, 0, 5, b"x"),
            post(0),
            post(1),
            post(4),
            frame(PRIORITY, 0, 0, &[0, 0, 0, 1, 0]),
            frame(PRIORITY, 0, 5, &[0, 0, 0, 5, 0]),
            reset(0, PROTOCOL),
            reset(5, PROTOCOL),
            frame(SETTINGS, 0, 3, &[]),
            frame(PUSH_PROMISE, END_HEADERS, 3, &[0, 0, 0, 2]),
            frame(PING, 0, 3, &[0; 8]),
            frame(GOAWAY, 0, 3, &[0; 8]),
            window_update(5, 1),
            frame(CONTINUATION, END_HEADERS, 3, &[]),
            unfinished(ping()),
            unfinished(frame(DATA, 0, 3, b"x")),
            unfinished(frame(0xee, 0, 5, &[])),
            unfinished(frame(CONTINUATION, END_HEADERS, 3, &[])),
        ],
    );
    assert_connection_errors(STREAM_CLOSED, &[[reset(3, ErrorCode::CANCEL), post(3)].concat()]);
}

#[test]
fn invalid_payloads_close_the_connection() {
    assert_connection_errors(
        PROTOCOL,
        &[
            frame(DATA, PADDED, 3, &[2, 0]),
            frame(HEADERS, PADDED | END_HEADERS, 5, &[2, 0]),
            setting(2, 2),
            setting(5, 16_383),
            setting(5, 1 << 24),
            window_update(0, 0),
        ],
    );
    assert_connection_errors(
        FRAME_SIZE,
        &[
            frame(DATA, 0, 3, &[0; 16_385]),
            frame(DATA, PADDED, 3, &[]),
            frame(HEADERS, HAS_PRIORITY | END_HEADERS, 5, &[0; 4]),
            frame(RST_STREAM, 0, 3, &[0; 3]),
            frame(SETTINGS, 0, 0, &[0; 5]),
            frame(SETTINGS, ACK, 0, &[0; 6]),
            frame(PING, 0, 0, &[0; 7]),
            frame(GOAWAY, 0, 0, &[0; 7]),
            frame(WINDOW_UPDATE, 0, 3, &[1; 5]),
        ],
    );
    let largest = u32::MAX >> 1;
    assert_connection_errors(
        FLOW_CONTROL,
        &[
            initial_window(largest + 1),
            window_update(0, largest),
            [window_update(3, 1), initial_window(largest)].concat(),
        ],
    );
}

#[test]
fn invalid_hpack_closes_the_connection() {
    let blocks: [&[u8]; 10] = [
        &[0x80],
        &[0xbe],
        &[0x7e, 0],
        &[0x04, 2, b'/'],
        &[0xff, 0xff, 0xff, 0xff, 0xff, 0x01],
        // Table size updates: to 4097, and after a field.
        &[0x3f, 0xe2, 0x1f],
        &[0x83, 0x20],
        // Huffman codes: padding of zeros, 8 bits of padding, and EOS.
        &[0x04, 0x81, 0x60],
        &[0x04, 0x81, 0xff],
        &[0x04, 0x84, 0xff, 0xff, 0xff, 0xff],
    ];
    assert_connection_errors(COMPRESSION, &blocks.map(|block| request(5, block)));
}

#[test]
fn a_malformed_request_is_reset_without_an_event() {
    let fields = [
        ("Upper", "1"),
        ("a b", "1"),
        ("", "1"),
        ("a:b", "1"),
        ("a", "line\nbreak"),
        ("a", "nul\0"),
        (":unknown", "1"),
        (":status", "200"),
        (":path", "/again"),
        (":method", "CONNECT"),
        ("connection", "close"),
        ("transfer-encoding", "chunked"),
        ("te", "gzip"),
        ("content-length", "+0"),
        ("content-length", "1"),
    ];
    let mut blocks: Vec<Vec<u8>> = fields.map(|field| with_fields(POST, &[field])).into();
    blocks.extend([vec![0x83, 0x86], vec![0x83, 0x84], vec![0x86, 0x84]]);
    blocks.push(with_fields(&[0x83, 0x86], &[(":path", "")]));
    blocks.push(with_fields(POST, &[("a", "1"), (":authority", "late")]));
    blocks.push(with_fields(POST, &[("content-length", "1"), ("content-length", "0")]));
    let mut peer = Peer::new();
    for (block, id) in blocks.iter().zip((1..).step_by(2)) {
        assert_eq!(peer.send(&request(id, block)), [], "{}", block.escape_ascii());
        assert_eq!(peer.read(), reset(id, PROTOCOL));
    }
    let own_parent = [&[0, 0, 0, 99, 0], POST].concat();
    assert_eq!(peer.send(&frame(HEADERS, HAS_PRIORITY | END_HEADERS, 99, &own_parent)), []);
    assert_eq!(peer.read(), reset(99, PROTOCOL));
    peer.start(&post(101));
}

#[test]
fn a_stream_error_resets_only_its_stream() {
    let body = frame(DATA, 0, 1, b"ab");
    let end = frame(DATA, END_STREAM, 1, b"ab");
    let trailers = |flags, block| frame(HEADERS, END_HEADERS | flags, 1, block);
    for (code, frames) in [
        (PROTOCOL, vec![frame(DATA, 0, 1, b"abc")]),
        (PROTOCOL, vec![frame(DATA, END_STREAM, 1, b"a")]),
        (PROTOCOL, vec![trailers(END_STREAM, &[])]),
        (PROTOCOL, vec![body.clone(), trailers(0, &[])]),
        (PROTOCOL, vec![body.clone(), trailers(END_STREAM, POST)]),
        (PROTOCOL, vec![window_update(1, 0)]),
        (PROTOCOL, vec![frame(PRIORITY, 0, 1, &[0, 0, 0, 1, 0])]),
        (FRAME_SIZE, vec![frame(PRIORITY, 0, 1, &[0; 4])]),
        (FLOW_CONTROL, vec![window_update(1, u32::MAX >> 1)]),
        (STREAM_CLOSED, vec![end.clone(), body.clone()]),
        (STREAM_CLOSED, vec![end.clone(), trailers(END_STREAM, &[])]),
    ] {
        let mut peer = Peer::new();
        let block = with_fields(POST, &[("content-length", "2")]);
        let stream = peer.start(&frame(HEADERS, END_HEADERS, 1, &block));
        let other = peer.start(&post(3));
        let input = frames.concat();
        assert_eq!(peer.send(&input).last(), Some(&Event::Reset { stream, code }), "{input:?}");
        assert_eq!(peer.read(), reset(1, code));
        assert!(peer.server.is_open(other));
    }
}

#[test]
fn after_the_clients_reset_only_data_is_an_error() {
    let mut peer = Peer::new();
    let cancel = reset(1, ErrorCode::CANCEL);
    peer.send(&[post(1), cancel.clone(), cancel, window_update(1, 1)].concat());
    assert_eq!(peer.read(), []);
    peer.send(&frame(DATA, 0, 1, b"x").repeat(2));
    assert_eq!(peer.read(), reset(1, STREAM_CLOSED));
}
