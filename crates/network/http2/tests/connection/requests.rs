//! Valid requests: heads, HPACK, bodies and the receive windows.

use std::cell::Cell;

use http2::hpack::Decoder;
use http2::{Config, Connection, ErrorCode, Event, Meaning, PREFACE, block};

use crate::peer::*;

fn hex(text: &str) -> Vec<u8> {
    let byte = |at| u8::from_str_radix(&text[at..at + 2], 16).unwrap();
    (0..text.len()).step_by(2).map(byte).collect()
}

#[test]
fn the_huffman_requests_of_rfc_7541_are_decoded() {
    let mut decoder = Decoder::<()>::default();
    let mut decode = |text| {
        decoder.decode(&hex(text), usize::MAX).unwrap();
        let lines = decoder.fields().map(|it| [it.name, b"=", it.value, b" "].concat());
        String::from_utf8(lines.flatten().collect()).unwrap()
    };
    let first = ":method=GET :scheme=http :path=/ :authority=www.example.com ";
    assert_eq!(decode("828684418cf1e3c2e5f23a6ba0ab90f4ff"), first);
    assert_eq!(decode("828684be5886a8eb10649cbf"), format!("{first}cache-control=no-cache "));
    assert_eq!(
        decode("828785bf408825a849e95ba97d7f8925a849e95bb8e8b4bf"),
        ":method=GET :scheme=https :path=/index.html :authority=www.example.com \
         custom-key=custom-value "
    );
}

#[test]
fn encoded_blocks_decode_to_their_fields() {
    let mut encoded = [block::GRPC_HEADERS, block::GRPC_OK].concat();
    block::status(&mut encoded, 431);
    let mut expected = vec![
        ":status=200".to_owned(),
        "content-type=application/grpc".to_owned(),
        "grpc-status=0".to_owned(),
        "grpc-message=".to_owned(),
        ":status=431".to_owned(),
    ];
    for length in [0, 126, 127, 128, 254, 255, 20_000] {
        block::field(&mut encoded, b"x", "v".repeat(length).as_bytes());
        expected.push(format!("x={}", "v".repeat(length)));
    }
    let mut decoder = Decoder::<()>::default();
    decoder.decode(&encoded, usize::MAX).unwrap();
    let found = decoder
        .fields()
        .map(|it| format!("{}={}", it.name.escape_ascii(), it.value.escape_ascii()));
    assert_eq!(found.collect::<Vec<_>>(), expected);
}

thread_local!(static PARSED: Cell<usize> = const { Cell::new(0) });

struct ValueLength(usize);

impl Meaning for ValueLength {
    fn parse(_: &[u8], value: &[u8]) -> Self {
        PARSED.set(PARSED.get() + 1);
        Self(value.len())
    }
}

#[test]
fn an_indexed_field_is_parsed_once() {
    let mut peer = Peer::<ValueLength>::connect(Config::default());
    peer.start(&request(1, &[POST, &indexed("token", "secret")].concat()));
    let parsed = PARSED.get();
    peer.start(&request(3, &[POST, &[0xbe]].concat()));
    assert_eq!(PARSED.get(), parsed);
    let lengths: Vec<usize> = peer.server.head().meanings().map(|it| it.0).collect();
    assert_eq!(lengths, [4, 4, 1, 6]);
}

#[test]
fn a_field_survives_its_eviction_by_its_own_block() {
    let mut peer = Peer::new();
    peer.start(&request(1, &[POST, &indexed("a", "old")].concat()));
    let large = "v".repeat(4060);
    peer.start(&request(3, &[POST, &[0xbe], &indexed("b", &large), &[0xbe]].concat()));
    let values: Vec<&[u8]> = peer.server.head().fields().skip(3).map(|it| it.value).collect();
    assert_eq!(values, [b"old", large.as_bytes(), large.as_bytes()]);
    peer.send(&request(5, &[POST, &[0xbf]].concat()));
    assert!(peer.server.closed().is_some());
}

#[test]
fn any_authority_is_accepted() {
    let mut peer = Peer::new();
    let authorities = ["tmp%2Fetcd.sock", "/tmp/etcd.sock", "", "a b", "user@h:x", "[::1", "é"];
    for (authority, id) in authorities.into_iter().zip((1..).step_by(2)) {
        peer.start(&request(id, &with_fields(POST, &[(":authority", authority)])));
        assert_eq!(peer.server.head().authority(), Some(authority.as_bytes()));
    }
    peer.start(&request(99, POST));
    let head = peer.server.head();
    assert_eq!([head.method(), head.scheme(), head.path()], [&b"POST"[..], b"http", b"/"]);
    assert_eq!(head.authority(), None);
    peer.start(&request(101, &with_fields(&[], &[(":method", "CONNECT"), (":authority", "h:1")])));
    assert_eq!(peer.server.head().method(), b"CONNECT");
}

#[test]
fn events_do_not_depend_on_how_the_input_is_split() {
    let block = with_fields(POST, &[("content-length", "11")]);
    let padded_head = [&[2, 0, 0, 0, 0, 9][..], &block[..4], &[0, 0]].concat();
    let input = [
        PREFACE,
        &initial_window(100),
        &frame(HEADERS, PADDED | HAS_PRIORITY, 1, &padded_head),
        &frame(CONTINUATION, 0, 1, &[]),
        &frame(CONTINUATION, END_HEADERS, 1, &block[4..]),
        &frame(0xee, 0xff, 7, b"unknown"),
        &frame(PRIORITY, 0, 9, &[0; 5]),
        &frame(DATA, PADDED, 1, b"\x03hello\0\0\0"),
        &frame(DATA, 0, 1, b""),
        &frame(DATA, 0, 1 | 1 << 31, b" world"),
        &frame(HEADERS, END_HEADERS | END_STREAM, 1, &with_fields(&[], &[("trailer", "1")])),
        &post(3),
        &frame(DATA, PADDED | END_STREAM, 3, b"\x01ab\0"),
        &reset(3, ErrorCode::CANCEL),
    ]
    .concat();
    for size in 1..=input.len() {
        let now = std::time::Instant::now();
        let mut peer = Peer::<()> { server: Connection::new(Config::default(), now), now };
        let mut log = String::new();
        for event in input.chunks(size).flat_map(|piece| peer.send(piece)) {
            log += &match event {
                Event::Request { stream, .. } => format!("<{}:", stream.id()),
                Event::Data { data, end: false, .. } => data.escape_ascii().to_string(),
                Event::Data { data, .. } => format!("{}>", data.escape_ascii()),
                Event::Reset { code, .. } => format!("reset {}", code.0),
                Event::Writable { .. } => "writable".to_owned(),
            };
        }
        assert_eq!(log, "<1:hello world><3:ab>reset 8", "{size}");
    }
}

fn small_windows() -> Peer {
    Peer::with(Config { stream_window: 65_536, connection_window: 131_072, ..Config::default() })
}

fn full_window(id: u32) -> Vec<u8> {
    frame(DATA, 0, id, &[0; 16_384]).repeat(4)
}

#[test]
fn windows_reopen_only_for_released_data() {
    let mut peer = small_windows();
    let stream = peer.start(&post(1));
    assert_eq!(peer.send(&full_window(1)).len(), 4);
    assert_eq!(peer.read(), []);
    // The stream's window is exhausted, so even one byte is worth an update.
    peer.server.release(stream, 1);
    assert_eq!(peer.read(), window_update(1, 1));
    peer.server.release(stream, usize::MAX);
    assert_eq!(peer.read(), [window_update(1, 65_535), window_update(0, 65_536)].concat());
    assert_eq!(peer.send(&full_window(1)).len(), 4);
    let code = ErrorCode::FLOW_CONTROL_ERROR;
    assert_eq!(peer.send(&frame(DATA, 0, 1, b"x")), [Event::Reset { stream, code }]);
}

#[test]
fn small_stream_window_allows_the_default_size_and_can_be_widened() {
    let config = Config { stream_window: 16_384, wide_stream_window: 100_000, ..Config::default() };
    let mut peer = Peer::with(config);
    let stream = peer.start(&post(1));
    assert_eq!(peer.send(&frame(DATA, 0, 1, &[0; 13_107]).repeat(5)).len(), 5);
    assert_eq!(peer.read(), []);
    peer.server.widen(stream);
    peer.server.widen(stream);
    assert_eq!(peer.read(), window_update(1, 100_000 - 16_384));
}

#[test]
fn data_that_is_set_aside_returns_to_the_connection_window_once() {
    let mut peer = small_windows();
    let stream = peer.start(&post(1));
    peer.send(&full_window(1));
    peer.server.set_aside(stream);
    assert_eq!(peer.read(), window_update(0, 65_536));
    peer.send(&[post(3), full_window(3)].concat());
    peer.server.release(stream, 40_000);
    peer.server.reset(stream, ErrorCode::CANCEL);
    assert_eq!(peer.read(), [window_update(1, 40_000), reset(1, ErrorCode::CANCEL)].concat());
}

#[test]
fn exceeding_the_connection_window_closes_the_connection() {
    let mut peer = small_windows();
    peer.send(&[post(1), post(3), post(5), full_window(1), full_window(3)].concat());
    assert_eq!(peer.server.closed(), None);
    peer.send(&frame(DATA, 0, 5, b"x"));
    let text = "DATA exceeds the connection window";
    assert_eq!(peer.read(), goaway(5, ErrorCode::FLOW_CONTROL_ERROR, text));
}

#[test]
fn discarded_data_and_padding_return_to_the_connection_window() {
    let mut peer = small_windows();
    let padding = [&[255][..], &[0; 255]].concat();
    for id in (1..40).step_by(2) {
        let stream = peer.start(&post(id));
        peer.send(&frame(DATA, PADDED, id, &padding).repeat(300));
        peer.send(&frame(DATA, 0, id, &[0; 16_000]).repeat(3));
        peer.server.reset(stream, ErrorCode::CANCEL);
        // These frames were in flight.
        assert_eq!(peer.send(&full_window(id)), []);
        assert_eq!(parse(&peer.read()).iter().filter(|it| it.kind == RST_STREAM).count(), 1);
    }
    assert_eq!(peer.server.closed(), None);
}

#[test]
fn streams_above_the_limit_are_refused_until_one_closes() {
    let mut peer = Peer::with(Config { max_concurrent_streams: 2, ..Config::default() });
    let first = peer.start(&request(1, POST));
    peer.start(&post(3));
    let refused = frame(HEADERS, END_HEADERS, 5, &[POST, &indexed("a", "b")].concat());
    assert_eq!(peer.send(&[refused, frame(DATA, 0, 5, b"x")].concat()), []);
    assert_eq!(peer.read(), reset(5, ErrorCode::REFUSED_STREAM));
    peer.server.send_headers(first, block::GRPC_HEADERS, true);
    // The refused request has updated the table.
    let next = peer.start(&request(7, &[POST, &[0xbe]].concat()));
    assert_eq!(peer.server.head().fields().last().unwrap().value, b"b");
    assert_eq!(next.slot(), first.slot());
    peer.server.reset(first, ErrorCode::CANCEL);
    assert!(peer.server.is_open(next) && !peer.server.is_open(first));
}

#[test]
fn headers_above_the_limit_get_status_431() {
    let mut peer = Peer::new();
    let with_size = |id, size| request(id, &with_fields(POST, &[("a", &"v".repeat(size))]));
    peer.start(&with_size(1, 1_000_000));
    assert_eq!(peer.send(&with_size(3, 1 << 20)), []);
    assert_eq!(peer.read(), frame(HEADERS, END_HEADERS | END_STREAM, 3, b"\x08\x03431"));
    peer.start(&post(5));
}
