//! A client that sends raw frames to a connection, and parses its output.

use std::io::IoSlice;
use std::time::Instant;

use http2::{Config, Connection, ErrorCode, Event, Meaning, PREFACE, Stream, block};

pub const DATA: u8 = 0;
pub const HEADERS: u8 = 1;
pub const PRIORITY: u8 = 2;
pub const RST_STREAM: u8 = 3;
pub const SETTINGS: u8 = 4;
pub const PUSH_PROMISE: u8 = 5;
pub const PING: u8 = 6;
pub const GOAWAY: u8 = 7;
pub const WINDOW_UPDATE: u8 = 8;
pub const CONTINUATION: u8 = 9;

pub const ACK: u8 = 1;
pub const END_STREAM: u8 = 1;
pub const END_HEADERS: u8 = 4;
pub const PADDED: u8 = 8;
pub const HAS_PRIORITY: u8 = 0x20;

/// `POST http:///`, from the static table.
pub const POST: &[u8] = &[0x83, 0x86, 0x84];

pub fn frame(kind: u8, flags: u8, id: u32, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    [&length[1..], &[kind, flags], &id.to_be_bytes(), payload].concat()
}

/// The head of a request with a body.
pub fn post(id: u32) -> Vec<u8> {
    frame(HEADERS, END_HEADERS, id, POST)
}

/// A request without a body, in as many frames as its block needs.
pub fn request(id: u32, block: &[u8]) -> Vec<u8> {
    let count = block.len().div_ceil(16_384);
    let frames = block.chunks(16_384).enumerate().flat_map(|(index, part)| {
        let (kind, flags) = if index == 0 { (HEADERS, END_STREAM) } else { (CONTINUATION, 0) };
        frame(kind, flags | if index + 1 == count { END_HEADERS } else { 0 }, id, part)
    });
    frames.collect()
}

/// `start`, followed by literal fields.
pub fn with_fields(start: &[u8], fields: &[(&str, &str)]) -> Vec<u8> {
    let mut block = start.to_vec();
    for (name, value) in fields {
        block::field(&mut block, name.as_bytes(), value.as_bytes());
    }
    block
}

/// A literal field that enters the dynamic table.
pub fn indexed(name: &str, value: &str) -> Vec<u8> {
    let mut block = with_fields(&[], &[(name, value)]);
    block[0] = 0x40;
    block
}

pub fn setting(setting: u8, value: u32) -> Vec<u8> {
    frame(SETTINGS, 0, 0, &[&[0, setting][..], &value.to_be_bytes()].concat())
}

pub fn initial_window(size: u32) -> Vec<u8> {
    setting(4, size)
}

pub fn window_update(id: u32, increment: u32) -> Vec<u8> {
    frame(WINDOW_UPDATE, 0, id, &increment.to_be_bytes())
}

pub fn reset(id: u32, code: ErrorCode) -> Vec<u8> {
    frame(RST_STREAM, 0, id, &code.0.to_be_bytes())
}

pub fn goaway(last_id: u32, code: ErrorCode, text: &str) -> Vec<u8> {
    frame(GOAWAY, 0, 0, &[&last_id.to_be_bytes(), &code.0.to_be_bytes(), text.as_bytes()].concat())
}

pub fn ping() -> Vec<u8> {
    frame(PING, 0, 0, b"12345678")
}

#[derive(Debug)]
pub struct Frame {
    pub kind: u8,
    pub flags: u8,
    pub id: u32,
    pub payload: Vec<u8>,
}

pub fn parse(mut bytes: &[u8]) -> Vec<Frame> {
    let mut frames = Vec::new();
    while let Some((&[high, middle, low, kind, flags, id @ ..], rest)) =
        bytes.split_first_chunk::<9>()
    {
        let (payload, rest) = rest.split_at(u32::from_be_bytes([0, high, middle, low]) as usize);
        frames.push(Frame { kind, flags, id: u32::from_be_bytes(id), payload: payload.to_vec() });
        bytes = rest;
    }
    assert!(bytes.is_empty());
    frames
}

pub struct Peer<M = ()> {
    pub server: Connection<M>,
    pub now: Instant,
}

impl Peer {
    pub fn new() -> Self {
        Self::with(Config::default())
    }

    pub fn with(config: Config) -> Self {
        Self::connect(config)
    }
}

impl<M: Meaning> Peer<M> {
    /// A connection on which the settings have been exchanged.
    pub fn connect(config: Config) -> Self {
        let now = Instant::now();
        let mut peer = Self { server: Connection::new(config, now), now };
        peer.send(&[PREFACE, &frame(SETTINGS, 0, 0, &[])].concat());
        assert!(peer.read().ends_with(&frame(SETTINGS, ACK, 0, &[])));
        peer
    }

    pub fn send<'a>(&mut self, mut input: &'a [u8]) -> Vec<Event<'a>> {
        std::iter::from_fn(|| self.server.next_event(&mut input, self.now)).collect()
    }

    /// Sends the head of a request, which stays available as `server.head()`.
    pub fn start(&mut self, mut input: &[u8]) -> Stream {
        match self.server.next_event(&mut input, self.now) {
            Some(Event::Request { stream, .. }) if input.is_empty() => stream,
            other => panic!("{other:?}, closed: {:?}", self.server.closed()),
        }
    }

    /// What one write of at most `count` bytes sends.
    pub fn read_some(&mut self, count: usize) -> Vec<u8> {
        let mut slices = [IoSlice::new(&[]); 8];
        let used = self.server.output(&mut slices);
        let mut bytes = Vec::new();
        for slice in &slices[..used] {
            bytes.extend_from_slice(&slice[..slice.len().min(count - bytes.len())]);
        }
        self.server.advance(bytes.len());
        bytes
    }

    /// All output that the windows allow.
    pub fn read(&mut self) -> Vec<u8> {
        let mut bytes = Vec::new();
        while self.server.has_output() {
            bytes.extend(self.read_some(usize::MAX));
        }
        bytes
    }

    /// The amount of DATA in [`read`](Self::read).
    pub fn read_data(&mut self) -> usize {
        parse(&self.read()).iter().filter(|it| it.kind == DATA).map(|it| it.payload.len()).sum()
    }
}
