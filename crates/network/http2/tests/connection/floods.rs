//! Floods take bounded memory, and the bursts of real clients are no error.

use http2::{Closed, ErrorCode, Event};

use crate::peer::*;

/// The peak and the remaining growth of the heap during `work`.
fn memory(work: impl FnOnce()) -> (u64, i64) {
    let usage = allocation_counter::measure(work);
    (usage.bytes_max, usage.bytes_current)
}

fn assert_told_to_calm_down(peer: &Peer) {
    let closed = peer.server.closed();
    assert!(matches!(closed, Some(Closed::Error { code: ErrorCode::ENHANCE_YOUR_CALM, .. })));
}

#[test]
fn resets_and_empty_frames_leave_nothing_behind() {
    let mut peer = Peer::new();
    // The connection's window closes, so that queued data stays in the round robin.
    let lasting = peer.start(&post(1));
    peer.server.send_data(lasting, &vec![0; 65_535]);
    peer.read();
    let (peak, _) = memory(|| {
        for id in (3..40_000).step_by(2) {
            let stream = peer.start(&post(id));
            peer.server.send_data(stream, b"queued");
            assert_eq!(peer.send(&frame(DATA, 0, id, &[])), []);
            assert_eq!(peer.send(&reset(id, ErrorCode::CANCEL)).len(), 1);
        }
    });
    assert!(peak < 4096, "{peak}");
    assert_eq!((peer.server.closed(), peer.server.buffered()), (None, 0));
}

#[test]
fn a_client_that_does_not_read_is_no_longer_read() {
    let mut ids = (1..).step_by(2);
    let floods: [&mut dyn FnMut() -> Vec<u8>; 3] =
        [&mut || ping().repeat(1000), &mut || frame(SETTINGS, 0, 0, &[]).repeat(1000), &mut || {
            ids.by_ref().take(1000).flat_map(|id| request(id, &[0x83])).collect()
        }];
    for flood in floods {
        let mut peer = Peer::new();
        let (peak, remaining) = memory(|| {
            while peer.server.wants_input() {
                peer.send(&flood());
                assert!(peer.server.buffered() < 1_100_000);
            }
            peer.server.advance(peer.server.buffered());
        });
        assert!(peak < 4 << 20 && remaining < 4096, "{peak} {remaining}");
        assert!(peer.server.wants_input());
    }
}

#[test]
fn an_endless_header_block_closes_the_connection() {
    for size in [0, 16_384] {
        let mut peer = Peer::with(http2::Config { header_bytes_max: 50_000, ..<_>::default() });
        peer.send(&frame(HEADERS, 0, 1, POST));
        peer.send(&frame(CONTINUATION, 0, 1, &vec![0; size]).repeat(100_000 / (9 + size) + 1));
        assert_told_to_calm_down(&peer);
    }
}

#[test]
fn a_small_block_cannot_expand_without_bound() {
    let mut peer = Peer::new();
    peer.start(&request(1, &[POST, &indexed("a", &"v".repeat(4000))].concat()));
    peer.start(&request(3, &[POST, &[0xbe; 8]].concat()));
    assert_eq!(peer.send(&request(5, &[POST, &[0xbe; 10]].concat())), []);
    assert_eq!(parse(&peer.read())[0].payload, b"\x08\x03431");
    peer.send(&request(7, &[POST, &[0xbe; 100]].concat()));
    assert_told_to_calm_down(&peer);
}

#[test]
fn an_idle_connection_gives_back_the_memory_of_a_burst() {
    let mut peer = Peer::new();
    let large = [POST, &indexed("a", &"v".repeat(100_000))].concat();
    let (_, remaining) = memory(|| {
        let mut streams = vec![peer.start(&request(1, &large))];
        streams.extend((3..4000).step_by(2).map(|id| peer.start(&request(id, POST))));
        streams.iter().for_each(|stream| peer.server.send_data(*stream, &[0; 500]));
        streams.iter().for_each(|stream| peer.server.send_end(*stream));
        peer.send(&window_update(0, 1 << 20));
        peer.read();
    });
    assert_eq!(peer.server.open_streams(), 0);
    assert!(remaining < 4096, "{remaining}");
}

#[test]
fn a_stream_window_full_of_keep_alives_is_accepted() {
    let mut peer = Peer::new();
    peer.start(&post(1));
    let input = frame(DATA, 0, 1, &[0; 16]).repeat(1 << 16);
    let events = peer.send(&input);
    assert_eq!(events.iter().filter(|it| matches!(it, Event::Data { .. })).count(), 1 << 16);
    assert_eq!(peer.read(), []);
}
