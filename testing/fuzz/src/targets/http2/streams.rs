//! A well-behaved client and an application, both driven by the input.
//!
//! No window is exceeded, each response arrives intact once the windows open, a full stream is
//! reported when it drains, and the client gets its connection window back.

use std::time::Instant;

use http2::{Config, Connection, ErrorCode, Event, PREFACE, Stream, block};

use super::wire::{
    DATA, END_HEADERS, END_STREAM, Frame, HEADERS, POST, RST_STREAM, SETTINGS, WINDOW_UPDATE,
    frame, next_frame, number, write,
};
use crate::features::Features;
use crate::input::Input;

const DEFAULT_WINDOW: i64 = 65_535;
const SIZES: [usize; 12] = [0, 1, 5, 300, 2047, 2048, 9000, 16_383, 16_384, 16_385, 40_000, 70_000];
const OPERATIONS_MAX: usize = 300;

/// One stream, as the client and the application see it.
struct Call {
    stream: Stream,
    /// What the application has sent, and how much of that the client has received.
    sent: Vec<u8>,
    received: usize,
    /// The client's WINDOW_UPDATEs for this stream, and the room for its own DATA.
    granted: i64,
    upload_window: i64,
    is_request_over: bool,
    is_response_over: bool,
    is_reset: bool,
    awaits_writable: bool,
}

struct Model {
    server: Connection<()>,
    now: Instant,
    calls: Vec<Call>,
    /// Output that does not yet make a whole frame.
    unparsed: Vec<u8>,
    /// The initial window of each SETTINGS frame, and how many of them are acknowledged.
    initial_windows: Vec<i64>,
    acknowledged: usize,
    download_window: i64,
    upload_window: i64,
}

pub(super) fn operations(input: &[u8]) -> u64 {
    let (mut input, mut model) = (Input::new(input), Model::new());
    for _ in 0..OPERATIONS_MAX {
        if input.is_empty() {
            break;
        }
        model.step(&mut input);
    }
    let mut features = Features::default();
    features.size(model.server.open_streams());
    features.size(model.server.buffered());
    features.size(model.calls.iter().filter(|call| call.is_response_over).count());
    features.size(model.calls.iter().filter(|call| call.awaits_writable).count());
    model.finish();
    features.number()
}

impl Model {
    fn new() -> Self {
        let config = Config {
            stream_window: DEFAULT_WINDOW as u32,
            connection_window: 100_000,
            send_buffer_bytes: 10_000,
            ..Config::default()
        };
        let now = Instant::now();
        let mut model = Self {
            server: Connection::new(config, now),
            now,
            calls: Vec::new(),
            unparsed: Vec::new(),
            initial_windows: vec![DEFAULT_WINDOW],
            acknowledged: 0,
            download_window: DEFAULT_WINDOW,
            upload_window: DEFAULT_WINDOW,
        };
        model.send(PREFACE);
        model.set_initial_window(DEFAULT_WINDOW);
        model
    }

    fn step(&mut self, input: &mut Input<'_>) {
        let (operation, size) = (input.below(24), SIZES[input.below(SIZES.len())]);
        if operation < 3 || self.calls.is_empty() {
            let id = 2 * self.calls.len() as u32 + 1;
            return self.send(&frame(HEADERS, END_HEADERS, id, POST));
        }
        let index = self.calls.len() - 1 - input.below(self.calls.len().min(5));
        let stream = self.calls[index].stream;
        match operation {
            3..=9 => self.respond(index, size, operation),
            10 => self.server.send_trailers(stream, block::GRPC_OK),
            11 => self.server.send_end(stream),
            12 if input.one_in(2) => {
                self.calls[index].is_reset = true;
                self.server.reset(stream, ErrorCode::CANCEL);
            }
            12 => {
                (self.calls[index].is_reset, self.calls[index].is_request_over) = (true, true);
                self.send(&frame(RST_STREAM, 0, stream.id(), &[0, 0, 0, 8]));
            }
            13 => self.server.release(stream, size),
            14 | 15 => self.upload(index, size, input.one_in(4)),
            16 | 17 => self.grant(Some(index), size as u32 + 1),
            18 | 19 => self.grant(None, 4 * size as u32 + 1),
            20 => self.set_initial_window(4 * size as i64),
            _ => self.read(size),
        }
    }

    fn respond(&mut self, index: usize, size: usize, method: usize) {
        let call = &mut self.calls[index];
        let mut data = [index as u8, call.sent.len() as u8, size as u8].repeat(size / 3 + 1);
        data.truncate(size);
        if self.server.is_open(call.stream) {
            call.sent.extend_from_slice(&data);
        }
        if method > 6 {
            self.server.end_frame(call.stream);
        }
        match method % 4 {
            3 => self.server.send_start(call.stream, &data),
            0 => self.server.send_data(call.stream, &data),
            1 => self.server.send_shared(call.stream, data.into()),
            _ => self.server.send_with(call.stream, 5, |buffer| buffer.extend_from_slice(&data)),
        }
        call.awaits_writable |= !self.server.is_writable(call.stream);
    }

    fn upload(&mut self, index: usize, size: usize, end: bool) {
        let call = &mut self.calls[index];
        if call.is_request_over {
            return;
        }
        let size = (size as i64).min(16_384).min(call.upload_window).min(self.upload_window);
        call.upload_window -= size;
        self.upload_window -= size;
        call.is_request_over = end;
        let data = frame(DATA, u8::from(end), call.stream.id(), &vec![0; size as usize]);
        self.send(&data);
    }

    fn grant(&mut self, index: Option<usize>, increment: u32) {
        let (id, window) = match index.map(|index| &mut self.calls[index]) {
            Some(call) => (call.stream.id(), &mut call.granted),
            None => (0, &mut self.download_window),
        };
        *window += i64::from(increment);
        self.send(&frame(WINDOW_UPDATE, 0, id, &increment.to_be_bytes()));
    }

    fn set_initial_window(&mut self, size: i64) {
        self.initial_windows.push(size);
        self.send(&frame(SETTINGS, 0, 0, &[&[0, 4][..], &(size as u32).to_be_bytes()].concat()));
    }

    fn send(&mut self, mut input: &[u8]) {
        while let Some(event) = self.server.next_event(&mut input, self.now) {
            match event {
                Event::Request { stream, .. } => self.calls.push(Call {
                    stream,
                    sent: Vec::new(),
                    received: 0,
                    granted: 0,
                    upload_window: DEFAULT_WINDOW,
                    is_request_over: false,
                    is_response_over: false,
                    is_reset: false,
                    awaits_writable: false,
                }),
                Event::Data { stream, .. } => assert!(self.server.is_open(stream)),
                Event::Reset { code, .. } => assert_eq!(code, ErrorCode::CANCEL),
                Event::Writable { stream } => {
                    self.calls[stream.id() as usize / 2].awaits_writable = false;
                }
            }
        }
        assert_eq!(self.server.closed(), None);
    }

    fn read(&mut self, limit: usize) {
        let mut bytes = std::mem::take(&mut self.unparsed);
        write(&mut self.server, limit, &mut bytes);
        let mut rest = &bytes[..];
        while let Some(frame) = next_frame(&mut rest) {
            match (frame.kind, frame.id) {
                (SETTINGS, _) => self.acknowledged += usize::from(frame.flags),
                (WINDOW_UPDATE, 0) => self.upload_window += i64::from(number(frame.payload)),
                _ => self.on_stream_frame(&frame),
            }
        }
        self.unparsed = rest.to_vec();
        self.send(&[]);
    }

    fn on_stream_frame(&mut self, frame: &Frame<'_>) {
        let call = &mut self.calls[frame.id as usize / 2];
        match frame.kind {
            WINDOW_UPDATE => call.upload_window += i64::from(number(frame.payload)),
            RST_STREAM => assert!(call.is_reset || call.is_response_over),
            _ => {
                assert!(!call.is_response_over);
                call.is_response_over = frame.flags & END_STREAM != 0;
            }
        }
        if frame.kind == DATA && !frame.payload.is_empty() {
            assert!(call.sent[call.received..].starts_with(frame.payload));
            call.received += frame.payload.len();
            self.download_window -= frame.payload.len() as i64;
            let allowed = self.initial_windows[self.acknowledged] + call.granted;
            assert!(self.download_window >= 0 && call.received as i64 <= allowed);
        }
        assert!(!call.is_response_over || call.received == call.sent.len());
        assert!(call.upload_window <= DEFAULT_WINDOW);
    }

    fn read_all(&mut self) {
        while self.server.has_output() {
            self.read(usize::MAX);
        }
    }

    fn finish(mut self) {
        self.set_initial_window(1 << 30);
        self.grant(None, 1 << 30);
        self.read_all();
        for call in &self.calls {
            assert!(!call.awaits_writable || !self.server.is_open(call.stream));
            self.server.send_end(call.stream);
        }
        self.read_all();
        assert!(self.calls.iter().all(|call| call.is_reset || call.is_response_over));
        assert_eq!((self.server.open_streams(), self.server.buffered()), (0, 0));
        assert!((75_000..=100_000).contains(&self.upload_window), "{}", self.upload_window);
    }
}
