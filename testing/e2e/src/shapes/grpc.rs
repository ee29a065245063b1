//! One gRPC call on a connection of its own, frame by frame.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use http2::hpack::Decoder;
use http2::{PREFACE, block};
use prost::Message;
use proto::etcdserverpb::PutRequest;

use crate::bad_input::raw;
use crate::gateway_client;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;

const ACK: u8 = 1;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

/// The largest frame, unless a setting raises it.
const FRAME_BYTES_MAX: usize = 16 << 10;
/// A window that no response here fills.
const WINDOW_BYTES: u32 = 1 << 28;
/// The compression flag and the length before each message.
const PREFIX_BYTES: usize = 5;

/// The stream of the recorded call. Later streams are barriers.
const CALL: u32 = 1;

/// A call, and the shape of its response so far.
pub struct Call {
    socket: TcpStream,
    decoder: Decoder<()>,
    last_stream: u32,
    /// The highest stream that the server has finished, apart from the call.
    finished_barrier: u32,
    lines: Vec<String>,
    /// The received part of an incomplete message.
    partial: Vec<u8>,
    /// The size of the frame in which that message began.
    first_frame_bytes: usize,
    messages: usize,
    is_finished: bool,
}

impl Call {
    /// Starts a call of a path such as `/etcdserverpb.KV/Range`. `headers` replace the default ones.
    pub fn open(endpoint: &str, path: &str, headers: &[(&str, &str)]) -> Self {
        let mut call = Self::open_without_window(endpoint, path, headers);
        call.open_window();
        call
    }

    /// Like [`open`](Self::open), but responses wait for [`open_window`](Self::open_window).
    pub fn open_without_window(endpoint: &str, path: &str, headers: &[(&str, &str)]) -> Self {
        const NO_INITIAL_WINDOW: [u8; 6] = [0, 4, 0, 0, 0, 0];

        let mut call = Self {
            socket: gateway_client::connect(&endpoint.to_owned()),
            decoder: Decoder::default(),
            last_stream: CALL,
            finished_barrier: 0,
            lines: Vec::new(),
            partial: Vec::new(),
            first_frame_bytes: 0,
            messages: 0,
            is_finished: false,
        };
        call.socket.write_all(PREFACE).unwrap();
        call.write_frame(SETTINGS, 0, 0, &NO_INITIAL_WINDOW);
        call.write_frame(WINDOW_UPDATE, 0, 0, &WINDOW_BYTES.to_be_bytes());
        call.write_head(CALL, path, headers);
        call
    }

    /// Lets the server send the call's messages.
    pub fn open_window(&mut self) -> &mut Self {
        self.write_frame(WINDOW_UPDATE, 0, CALL, &WINDOW_BYTES.to_be_bytes());
        self
    }

    /// Sends requests in one frame.
    pub fn send(&mut self, requests: &[impl Message]) -> &mut Self {
        let framed: Vec<_> = requests.iter().map(|it| raw::frame(0, &it.encode_to_vec())).collect();
        self.write_frame(DATA, 0, CALL, &framed.concat());
        self
    }

    /// Sends the rest of the request body, and half-closes the stream.
    pub fn send_last(&mut self, body: &[u8]) -> &mut Self {
        self.write_frame(DATA, END_STREAM, CALL, body);
        self
    }

    /// Reads until the call has received `count` messages in all.
    pub fn read_messages(&mut self, count: usize) -> &mut Self {
        while self.messages < count && !self.is_finished {
            self.read_frame();
        }
        self
    }

    /// Reads until the server has finished the call.
    pub fn read_to_end(&mut self) -> &mut Self {
        self.read_messages(usize::MAX)
    }

    /// Completes a write on the same connection. That takes longer than the server needs for what it
    /// does at once, so its frames have been recorded.
    pub fn barrier(&mut self) -> &mut Self {
        self.last_stream += 2;
        let stream = self.last_stream;
        let put = PutRequest { key: "barrier".into(), ..PutRequest::default() };
        self.write_head(stream, "/etcdserverpb.KV/Put", &[]);
        self.write_frame(WINDOW_UPDATE, 0, stream, &WINDOW_BYTES.to_be_bytes());
        self.write_frame(DATA, END_STREAM, stream, &raw::frame(0, &put.encode_to_vec()));

        while self.finished_barrier < stream {
            self.read_frame();
        }
        self
    }

    /// The shape after a last [`barrier`](Self::barrier). Equal neighbors are one line, because the
    /// number of messages in a snapshot depends on the database.
    pub fn shape(&mut self) -> String {
        self.barrier();
        self.lines.dedup();
        self.lines.join("\n")
    }

    fn write_head(&mut self, stream: u32, path: &str, headers: &[(&str, &str)]) {
        let pseudo =
            [(":method", "POST"), (":scheme", "http"), (":path", path), (":authority", "etcd")];
        let defaults = [("content-type", "application/grpc"), ("te", "trailers")];
        let is_replaced = |name: &str| headers.iter().any(|header| header.0 == name);
        let defaults = defaults.iter().filter(|(name, _)| !is_replaced(name));

        let mut fields = Vec::new();
        for (name, value) in pseudo.iter().chain(defaults).chain(headers) {
            block::field(&mut fields, name.as_bytes(), value.as_bytes());
        }
        self.write_frame(HEADERS, END_HEADERS, stream, &fields);
    }

    fn write_frame(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
        let frame = [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat();
        self.socket.write_all(&frame).unwrap();
    }

    /// Reads a frame. Those of the connection are not recorded: its windows and pings differ on purpose.
    fn read_frame(&mut self) {
        let mut header = [0; 9];
        let read = self.socket.read_exact(&mut header);
        read.unwrap_or_else(|error| panic!("{error}, after {:#?}", self.lines));
        let [high, middle, low, kind, flags, stream @ ..] = header;
        let stream = u32::from_be_bytes(stream);
        let mut payload = vec![0; u32::from_be_bytes([0, high, middle, low]) as usize];
        self.socket.read_exact(&mut payload).unwrap();

        let is_last = flags & END_STREAM != 0;
        match (kind, stream) {
            (SETTINGS, _) if flags & ACK == 0 => self.write_frame(SETTINGS, ACK, 0, &[]),
            (GOAWAY, _) => panic!("GOAWAY {}, after {:#?}", payload.escape_ascii(), self.lines),
            (HEADERS, CALL) => self.record_headers(&payload, is_last),
            (HEADERS, _) => {
                // Later blocks may refer to these fields.
                self.decoder.decode(&payload, usize::MAX).unwrap();
                if is_last {
                    self.finished_barrier = stream;
                }
            }
            (DATA, CALL) => self.record_data(&payload),
            // A reset follows the trailers if they overtook the end of the request, which is a race.
            (RST_STREAM, CALL) if !self.is_finished => {
                self.lines.push(format!("reset with code {}", payload[3]));
                self.is_finished = true;
            }
            _ => {}
        }
    }

    fn record_headers(&mut self, block: &[u8], is_last: bool) {
        self.decoder.decode(block, usize::MAX).unwrap();
        let mut line = String::from(if is_last { "trailers" } else { "headers" });
        for field in self.decoder.fields() {
            line += &format!(" {}=\"{}\"", field.name.escape_ascii(), field.value.escape_ascii());
        }
        self.lines.push(line);
        self.is_finished |= is_last;
    }

    fn record_data(&mut self, payload: &[u8]) {
        if payload.is_empty() {
            self.lines.push("an empty frame".to_owned());
        }
        let mut is_continued = !self.partial.is_empty();
        if !is_continued {
            self.first_frame_bytes = payload.len();
        }
        self.partial.extend_from_slice(payload);

        while let Some(length) = first_message_length(&self.partial) {
            let kind = if self.partial[0] == 0 { "a message" } else { "a compressed message" };
            self.partial.drain(..length);
            self.messages += 1;

            let layout = if !self.partial.is_empty() {
                "followed by the next one in the same frame"
            } else if !is_continued {
                "in one frame"
            } else if self.first_frame_bytes == FRAME_BYTES_MAX {
                "in several frames, of which the first is full"
            } else {
                "in several frames, of which the first is short"
            };
            self.lines.push(format!("{kind} {layout}"));
            is_continued = false;
        }
    }
}

/// The length of the first message with its prefix, if `bytes` hold all of it.
fn first_message_length(bytes: &[u8]) -> Option<usize> {
    let [_, length @ ..] = *bytes.first_chunk::<PREFIX_BYTES>()?;
    let length = PREFIX_BYTES + u32::from_be_bytes(length) as usize;
    (length <= bytes.len()).then_some(length)
}
