//! Responses: framing, the send windows, backpressure, fairness and cost.

use std::io::IoSlice;

use bytes::Bytes;
use http2::block::{GRPC_HEADERS, GRPC_OK};
use http2::{Config, ErrorCode, Event};

use crate::peer::*;

const WINDOW_MAX: u32 = u32::MAX >> 1;

/// A client whose windows never close.
fn wide_open() -> Peer {
    let mut peer = Peer::new();
    peer.send(&[initial_window(WINDOW_MAX), window_update(0, WINDOW_MAX - 65_535)].concat());
    peer.read();
    peer
}

#[test]
fn small_sends_share_a_frame() {
    let mut peer = Peer::new();
    let stream = peer.start(&request(1, POST));
    peer.server.send_headers(stream, GRPC_HEADERS, false);
    peer.server.send_data(stream, b"");
    peer.server.send_data(stream, b"one");
    peer.server.send_shared(stream, Bytes::from_static(b"two"));
    peer.server.send_end(stream);
    peer.server.send_data(stream, b"late");
    let expected =
        [frame(HEADERS, END_HEADERS, 1, GRPC_HEADERS), frame(DATA, END_STREAM, 1, b"onetwo")];
    assert_eq!(peer.read(), expected.concat());
    assert_eq!(peer.server.open_streams(), 0);
}

fn payloads(output: &[u8]) -> Vec<String> {
    parse(output).into_iter().map(|frame| String::from_utf8(frame.payload).unwrap()).collect()
}

#[test]
fn an_ended_frame_takes_no_further_data() {
    let mut peer = Peer::new();
    let [stream, other] = [1, 3].map(|id| peer.start(&request(id, POST)));
    peer.server.end_frame(stream);
    peer.server.send_data(stream, b"one");
    peer.server.end_frame(other);
    peer.server.send_data(stream, b"two");
    peer.server.end_frame(stream);
    peer.server.send_data(stream, b"three");
    assert_eq!(payloads(&peer.read()), ["onetwo", "three"]);
}

#[test]
fn ends_of_frames_outlast_a_wait_for_the_window() {
    let mut peer = Peer::new();
    peer.send(&initial_window(0));
    peer.read();
    let stream = peer.start(&request(1, POST));
    for message in ["one", "two", "three"] {
        peer.server.send_start(stream, b"<");
        peer.server.send_shared(stream, message.into());
        peer.server.end_frame(stream);
        // This is how a caller learns that a message has left the queue.
        peer.server.send_shared(stream, Bytes::new());
        peer.server.end_frame(stream);
    }
    peer.server.send_end(stream);

    peer.send(&window_update(1, 6));
    assert_eq!(payloads(&peer.read()), ["<one", "<t"]);
    peer.send(&window_update(1, 100));
    assert_eq!(payloads(&peer.read()), ["wo", "<three"]);
    assert_eq!(peer.server.open_streams(), 0);
}

#[test]
fn short_frames_get_as_many_bytes_in_a_turn_as_a_full_one() {
    let mut peer = wide_open();
    let [large, short] = [1, 3].map(|id| peer.start(&request(id, POST)));
    peer.server.send_shared(large, vec![1; 2 << 14].into());
    for _ in 0..32 {
        peer.server.send_data(short, &[2; 1 << 10]);
        peer.server.end_frame(short);
    }
    let ids: Vec<u32> = parse(&peer.read()).iter().map(|it| it.id).collect();
    assert_eq!(ids, [vec![1], vec![3; 16]].concat().repeat(2));
}

#[test]
fn a_frame_does_not_grow_once_its_write_has_started() {
    let mut peer = Peer::new();
    let stream = peer.start(&request(1, POST));
    peer.server.send_data(stream, b"one");
    let start = peer.read_some(4);
    peer.server.send_data(stream, b"two");
    let expected = [frame(DATA, 0, 1, b"one"), frame(DATA, 0, 1, b"two")];
    assert_eq!([start, peer.read()].concat(), expected.concat());
}

#[test]
fn a_response_before_the_end_of_its_request_resets_the_stream_without_an_error() {
    let mut peer = Peer::new();
    let stream = peer.start(&post(1));
    peer.server.send_headers(stream, GRPC_HEADERS, true);
    let headers = frame(HEADERS, END_HEADERS | END_STREAM, 1, GRPC_HEADERS);
    assert_eq!(peer.read(), [headers, reset(1, ErrorCode::NO_ERROR)].concat());
    let trailers = frame(HEADERS, END_HEADERS | END_STREAM, 1, &[]);
    assert_eq!(peer.send(&[frame(DATA, 0, 1, b"x"), trailers].concat()), []);
    assert_eq!(peer.read(), []);
}

#[test]
fn a_large_block_is_continued_and_confirms_a_smaller_table_once() {
    let mut peer = Peer::new();
    peer.send(&setting(1, 0));
    peer.read();
    let stream = peer.start(&request(1, POST));
    let block = with_fields(&[], &[("a", &"v".repeat(40_000))]);
    peer.server.send_headers(stream, GRPC_HEADERS, false);
    peer.server.send_trailers(stream, &block);
    let head = frame(HEADERS, END_HEADERS, 1, &[&[0x20], GRPC_HEADERS].concat());
    assert_eq!(peer.read(), [head, request(1, &block)].concat());
}

#[test]
fn data_and_trailers_wait_for_both_windows() {
    let mut peer = Peer::new();
    peer.send(&initial_window(10));
    let stream = peer.start(&request(1, POST));
    // The hint is too small.
    peer.server.send_with(stream, 1, |buffer| buffer.extend([7; 70_000]));
    peer.server.send_trailers(stream, GRPC_OK);
    assert_eq!(peer.read_data(), 10);
    for (input, expected) in [
        // The window becomes -6, then 0.
        (initial_window(4), 0),
        (window_update(1, 6), 0),
        (initial_window(9), 5),
        (window_update(1, 100_000), 65_535 - 15),
        (window_update(0, 70_000 - 65_535 - 1), 70_000 - 65_535 - 1),
    ] {
        peer.send(&input);
        assert_eq!(peer.read_data(), expected);
    }
    assert_eq!(peer.server.buffered(), 1);
    peer.send(&window_update(0, 1));
    let trailers = frame(HEADERS, END_HEADERS | END_STREAM, 1, GRPC_OK);
    assert_eq!(peer.read(), [frame(DATA, 0, 1, &[7]), trailers].concat());
    assert_eq!((peer.server.buffered(), peer.server.open_streams()), (0, 0));
}

#[test]
fn a_full_stream_becomes_writable_at_half_and_does_not_block_others() {
    let mut peer = Peer::with(Config { send_buffer_bytes: 100, ..Config::default() });
    peer.send(&initial_window(0));
    let [slow, other] = [1, 3].map(|id| peer.start(&request(id, POST)));
    peer.server.send_data(slow, &[0; 99]);
    assert!(peer.server.is_writable(slow));
    peer.server.send_data(slow, &[0]);
    assert!(!peer.server.is_writable(slow));
    peer.server.send_data(other, &[0; 3]);
    peer.send(&[window_update(3, 3), window_update(1, 49)].concat());
    assert_eq!((peer.read_data(), peer.server.has_events()), (52, false));
    peer.send(&window_update(1, 1));
    assert_eq!((peer.read_data(), peer.server.has_events()), (1, true));
    assert_eq!(peer.send(&[]), [Event::Writable { stream: slow }]);
    peer.send(&reset(1, ErrorCode::CANCEL));
    assert_eq!(peer.server.buffered(), 0);
}

#[test]
fn a_small_response_overtakes_large_ones_which_alternate() {
    let mut peer = wide_open();
    let [first, second, small] = [1, 3, 5].map(|id| peer.start(&request(id, POST)));
    peer.server.send_shared(first, vec![1; 1 << 20].into());
    peer.server.send_data(second, &vec![2; 1 << 20]);
    let start = peer.read_some(100);
    peer.server.send_data(small, b"event");
    let ids: Vec<u32> = parse(&[start, peer.read()].concat()).iter().map(|it| it.id).collect();
    // The output held 16 frames, and each large response gets one more turn.
    assert_eq!(ids, [[1, 3].repeat(9), vec![5], [1, 3].repeat(55)].concat());
}

#[test]
fn shared_data_is_not_copied_and_survives_partial_writes() {
    let data: Bytes = (0..400_000_u32).map(|number| (number % 251) as u8).collect();
    for size in [1000, 16_393, 70_001] {
        let mut peer = wide_open();
        let stream = peer.start(&request(1, POST));
        peer.server.send_data(stream, b"prefix");
        peer.server.send_shared(stream, data.clone());
        data.chunks(1500).for_each(|part| peer.server.send_shared(stream, data.slice_ref(part)));
        peer.server.send_end(stream);
        let mut slices = [IoSlice::new(&[]); 2];
        assert_eq!(peer.server.output(&mut slices), 2);
        assert_eq!(slices[1].as_ptr(), data.as_ptr());
        let mut output = Vec::new();
        while peer.server.has_output() {
            output.extend(peer.read_some(size));
        }
        let frames = parse(&output);
        assert_eq!(frames.last().unwrap().flags, END_STREAM);
        let body: Vec<Vec<u8>> = frames.into_iter().map(|frame| frame.payload).collect();
        assert!(body.concat() == [b"prefix", &data[..], &data[..]].concat());
    }
    assert!(data.is_unique());
}

/// As in grpc-go's requests, each call adds a new `grpc-timeout` to the HPACK table.
#[test]
fn unary_calls_do_not_allocate() {
    let mut peer = wide_open();
    let call = |id: u32| {
        let block = [POST, &indexed("grpc-timeout", &format!("{id:07}u"))].concat();
        [frame(HEADERS, END_HEADERS, id, &block), frame(DATA, END_STREAM, id, &[0; 300])].concat()
    };
    let calls: Vec<Vec<u8>> = (1..4000).step_by(2).map(call).collect();
    let batches: Vec<Vec<u8>> = calls.chunks(10).map(<[_]>::concat).collect();
    let mut serve = |batches: &[Vec<u8>]| {
        for batch in batches {
            let mut input = &batch[..];
            while let Some(event) = peer.server.next_event(&mut input, peer.now) {
                let Event::Data { stream, data, .. } = event else { continue };
                peer.server.send_headers(stream, GRPC_HEADERS, false);
                peer.server.send_data(stream, data);
                peer.server.send_trailers(stream, GRPC_OK);
            }
            assert_eq!(peer.server.output(&mut [IoSlice::new(&[]); 4]), 1);
            peer.server.advance(peer.server.buffered());
        }
    };
    serve(&batches[..50]);
    assert_eq!(allocation_counter::measure(|| serve(&batches[50..])).count_total, 0);
}
