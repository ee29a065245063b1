//! Arbitrary bytes as a client's frames. The result must not depend on how they are split.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use http2::{Closed, Config, Connection, ErrorCode, Event, PREFACE, block};

use super::wire::{
    DATA, END_HEADERS, END_STREAM, GOAWAY, HEADERS, POST, RST_STREAM, SETTINGS, WINDOW_UPDATE,
    frame, next_frame, write,
};
use crate::features::Features;

pub(super) fn seeds() -> Vec<Vec<u8>> {
    let sized = [POST, b"\x5c\x012\x41\x03a:1"].concat();
    let padded = [&[1, 0, 0, 0, 0, 7], POST, &[0]].concat();
    let sequences = [
        vec![frame(HEADERS, END_HEADERS, 1, &sized), frame(DATA, END_STREAM, 1, b"ab")],
        vec![
            frame(HEADERS, 0x28, 3, &padded),
            frame(9, END_HEADERS, 3, b"\x00\x01a\x01b"),
            frame(DATA, 8, 3, b"\x02body\0\0"),
            frame(HEADERS, END_HEADERS | END_STREAM, 3, b"\x40\x01t\x00"),
        ],
        vec![
            frame(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 1, 0, 1, 0, 0, 0, 0, 0, 5, 0, 1, 0, 0]),
            frame(HEADERS, END_HEADERS, 1, POST),
            frame(DATA, END_STREAM, 1, b"queued"),
            frame(WINDOW_UPDATE, 0, 1, &[0, 0, 0, 2]),
            frame(2, 0, 1, &[0, 0, 0, 3, 1]),
            frame(RST_STREAM, 0, 1, &[0, 0, 0, 8]),
        ],
        vec![frame(6, 0, 0, &[1; 8]).repeat(3), frame(GOAWAY, 0, 0, &[0; 9])],
        (0..6).map(|number| frame(HEADERS, END_HEADERS, 2 * number + 1, POST)).collect(),
    ];
    sequences.map(|frames| [vec![2], frames.concat()].concat()).into()
}

#[derive(PartialEq, Debug)]
struct Outcome {
    /// By stream: the body, and the reset.
    requests: BTreeMap<u32, (Vec<u8>, Option<ErrorCode>)>,
    closed: Option<Closed>,
}

/// The first byte is the size of the pieces. The rest follows a valid start of a connection.
pub(super) fn bytes(input: &[u8]) -> u64 {
    let Some((size, frames)) = input.split_first() else {
        return 0;
    };
    let input = [PREFACE, &frame(SETTINGS, 0, 0, &[]), frames].concat();
    let mut features = Features::default();
    let whole = serve(&input, input.len(), &mut features);
    let split = serve(&input, usize::from(*size) + 1, &mut Features::default());
    // A window that a setting makes overflow is found at the end of a piece.
    let has_overflowed = |outcome: &Outcome| {
        matches!(outcome.closed, Some(Closed::Error { code: ErrorCode::FLOW_CONTROL_ERROR, .. }))
    };
    assert!(whole == split || has_overflowed(&split), "{whole:?} and {split:?}");
    features.size(whole.requests.len());
    features.outcome(whole.closed.map_or(Ok(0), Err));
    features.number()
}

/// Echoes each body once it is complete.
fn serve(input: &[u8], piece_size: usize, features: &mut Features) -> Outcome {
    let config = Config {
        max_concurrent_streams: 4,
        header_bytes_max: 400,
        ping_min_time: Some(Duration::from_secs(5)),
        ..Config::default()
    };
    let now = Instant::now();
    let mut server = Connection::<()>::new(config, now);
    let (mut requests, mut open) = (BTreeMap::new(), BTreeSet::new());
    for mut piece in input.chunks(piece_size) {
        while let Some(event) = server.next_event(&mut piece, now) {
            let (stream, data, end) = match event {
                Event::Request { stream, end } => {
                    let head = server.head();
                    assert!(head.method() == b"CONNECT" || !head.path().is_empty());
                    assert!(requests.insert(stream.id(), (Vec::new(), None)).is_none());
                    open.insert(stream.id());
                    server.send_headers(stream, block::GRPC_HEADERS, false);
                    (stream, &[][..], end)
                }
                Event::Data { stream, data, end } => (stream, data, end),
                Event::Reset { stream, code } => {
                    assert!(open.remove(&stream.id()) && !server.is_open(stream));
                    requests.entry(stream.id()).or_default().1 = Some(code);
                    continue;
                }
                Event::Writable { .. } => panic!("nothing has been written"),
            };
            assert!(open.contains(&stream.id()), "an event of an ended stream");
            let body: &mut Vec<u8> = &mut requests.entry(stream.id()).or_default().0;
            body.extend_from_slice(data);
            if end {
                open.remove(&stream.id());
                server.send_data(stream, body);
                server.send_trailers(stream, block::GRPC_OK);
            }
        }
        assert!(piece.is_empty() && server.open_streams() <= 4);
    }
    check_output(&mut server, features);
    Outcome { requests, closed: server.closed() }
}

fn check_output(server: &mut Connection<()>, features: &mut Features) {
    let mut output = Vec::new();
    while server.has_output() {
        write(server, usize::MAX, &mut output);
    }
    let (mut rest, mut ended, mut kinds) = (&output[..], BTreeSet::new(), BTreeSet::new());
    while let Some(frame) = next_frame(&mut rest) {
        assert!(!kinds.contains(&(GOAWAY, 0)), "a frame after GOAWAY");
        let is_response = matches!(frame.kind, DATA | HEADERS);
        assert!(!is_response || !ended.contains(&frame.id), "a response after its end");
        if frame.kind == RST_STREAM || (is_response && frame.flags & END_STREAM != 0) {
            ended.insert(frame.id);
        }
        kinds.insert((frame.kind, if frame.kind == RST_STREAM { frame.payload[3] } else { 0 }));
    }
    assert!(rest.is_empty());
    assert_eq!(kinds.contains(&(GOAWAY, 0)), server.closed().is_some());
    kinds.iter().for_each(|(kind, code)| features.note(u64::from(*kind) << 8 | u64::from(*code)));
}
