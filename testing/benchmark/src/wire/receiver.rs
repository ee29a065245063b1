//! The receiving half of a connection: parses frames and passes responses to the workload.

use std::collections::BTreeMap;

use anyhow::{Context, Error, Result, anyhow, bail, ensure};

use super::flow::{ConnectionFlow, StreamFlow};
use super::frame::{self, Frame, PREFIX_BYTES};
use super::sender::{Call, Sender};
use super::status::Decoder;

/// A response message.
#[derive(Clone, Copy, Debug)]
pub struct Response<'a> {
    /// The encoded message, or at least its first [`Handler::bytes_needed`] bytes.
    pub bytes: &'a [u8],
    /// The length of the whole message.
    pub length: usize,
}

/// A workload's reaction to responses. `sender` belongs to the call's connection.
pub trait Handler {
    /// How much of each response the handler reads. The rest is not copied.
    fn bytes_needed(&self) -> usize {
        usize::MAX
    }

    fn on_response(&mut self, sender: &mut Sender, call: Call, response: Response) -> Result<()>;

    /// Called when a call with one request has completed with status OK.
    fn on_completion(&mut self, _sender: &mut Sender, _call: Call) {}

    /// Called when the server has failed or reset a call. Returning the error aborts the run.
    fn on_failure(&mut self, _sender: &mut Sender, _call: Call, error: Error) -> Result<()> {
        Err(error)
    }

    /// Whether [`Pool::run`](super::Pool::run) should return.
    fn is_finished(&self) -> bool;
}

/// The messages of one stream.
#[derive(Debug, Default)]
struct Body {
    flow: StreamFlow,
    prefix: [u8; PREFIX_BYTES],
    prefix_filled: usize,
    /// The bytes of the current message that have not arrived.
    missing: usize,
    /// The start of a message that spans frames.
    kept: Vec<u8>,
    has_message: bool,
}

impl Body {
    /// Reads the payload of a DATA frame. `window` is the size of the stream's receive window.
    fn read(
        &mut self,
        mut data: &[u8],
        window: u32,
        call: Call,
        sender: &mut Sender,
        handler: &mut impl Handler,
    ) -> Result<()> {
        while !data.is_empty() {
            let is_new = self.prefix_filled < PREFIX_BYTES;
            let prefix = take_up_to(&mut data, PREFIX_BYTES - self.prefix_filled);
            self.prefix[self.prefix_filled..][..prefix.len()].copy_from_slice(prefix);
            self.prefix_filled += prefix.len();
            sender.window_update(call.stream, self.flow.on_read(prefix.len() as u32, window));
            if self.prefix_filled < PREFIX_BYTES {
                break;
            }
            let [compressed, length @ ..] = self.prefix;
            let length = u32::from_be_bytes(length);
            if is_new {
                ensure!(compressed == 0, "the response is compressed");
                sender.window_update(call.stream, self.flow.on_message_start(length, window));
                self.missing = length as usize;
                self.kept.clear();
            }
            let mut bytes = take_up_to(&mut data, self.missing);
            self.missing -= bytes.len();
            sender.window_update(call.stream, self.flow.on_read(bytes.len() as u32, window));
            if bytes.len() < length as usize {
                let needed = handler.bytes_needed().saturating_sub(self.kept.len());
                self.kept.extend_from_slice(take_up_to(&mut bytes, needed));
                bytes = &self.kept;
            }
            if self.missing == 0 {
                self.prefix_filled = 0;
                self.has_message = true;
                handler.on_response(sender, call, Response { bytes, length: length as usize })?;
            }
        }
        Ok(())
    }
}

/// Consumes the bytes that the server writes to one connection.
#[derive(Debug, Default)]
pub struct Receiver {
    /// The start of a frame that the last read cut off.
    partial: Vec<u8>,
    /// The header block being received, and whether it closes its stream.
    block: Vec<u8>,
    block_closes: bool,
    decoder: Decoder,
    flow: ConnectionFlow,
    bodies: BTreeMap<u32, Body>,
    has_settings: bool,
}

impl Receiver {
    /// Whether the server's preface has arrived.
    pub fn has_settings(&self) -> bool {
        self.has_settings
    }

    /// Handles all frames of `input`. Fails if the handler fails or the server closes the connection.
    pub fn receive(
        &mut self,
        mut input: &[u8],
        sender: &mut Sender,
        handler: &mut impl Handler,
    ) -> Result<()> {
        let mut partial = std::mem::take(&mut self.partial);
        while !partial.is_empty() && !input.is_empty() {
            let missing = Frame::size(&partial) - partial.len();
            partial.extend_from_slice(take_up_to(&mut input, missing));
            if let Some(frame) = Frame::take(&mut partial.as_slice()) {
                self.on_frame(frame, sender, handler)?;
                partial.clear();
            }
        }
        while let Some(frame) = Frame::take(&mut input) {
            self.on_frame(frame, sender, handler)?;
        }
        partial.extend_from_slice(input);
        let size_max = frame::HEADER_BYTES + frame::PAYLOAD_BYTES_MAX;
        ensure!(Frame::size(&partial) <= size_max, "the response is not HTTP/2");
        self.partial = partial;
        Ok(())
    }

    fn on_frame(
        &mut self,
        frame: Frame,
        sender: &mut Sender,
        handler: &mut impl Handler,
    ) -> Result<()> {
        let word = |at: usize| -> Result<u32> {
            let bytes = frame.payload.get(at..).and_then(<[u8]>::first_chunk);
            Ok(u32::from_be_bytes(*bytes.context("a frame is too short")?))
        };
        match frame.kind {
            frame::DATA => self.on_data(frame, sender, handler)?,
            frame::HEADERS | frame::CONTINUATION => self.on_headers(frame, sender, handler)?,
            frame::WINDOW_UPDATE => sender.on_window_update(frame.stream, word(0)? & 0x7fff_ffff),
            frame::PING if frame.has(frame::ACK) => self.flow.on_ping_ack(sender),
            frame::PING => sender.control(frame::PING, frame::ACK, frame.payload),
            frame::SETTINGS if !frame.has(frame::ACK) => {
                for &[high, low, value @ ..] in frame.payload.as_chunks::<6>().0 {
                    sender.on_setting(u16::from_be_bytes([high, low]), u32::from_be_bytes(value));
                }
                sender.control(frame::SETTINGS, frame::ACK, &[]);
                self.has_settings = true;
            }
            frame::RST_STREAM => {
                if let Some(call) = sender.find(frame.stream) {
                    let (path, code) = (call.method.path(), word(0)?);
                    self.bodies.remove(&call.stream);
                    sender.close(call.stream);
                    let error = anyhow!("{path}: stream reset with error code {code}");
                    handler.on_failure(sender, call, error)?;
                }
            }
            frame::GOAWAY => {
                let code = word(4)?;
                bail!("GOAWAY with error code {code} {}", frame.payload[8..].escape_ascii());
            }
            _ => {}
        }
        Ok(())
    }

    /// The call that a response frame belongs to; `None` if it was canceled.
    fn call_of(&mut self, frame: Frame, sender: &Sender) -> Result<Option<Call>> {
        if sender.is_canceled(frame.stream) {
            self.bodies.remove(&frame.stream);
            return Ok(None);
        }
        sender.find(frame.stream).context("a response on a closed stream").map(Some)
    }

    fn on_data(
        &mut self,
        frame: Frame,
        sender: &mut Sender,
        handler: &mut impl Handler,
    ) -> Result<()> {
        self.flow.on_data(frame.payload.len() as u32, sender);
        let Some(call) = self.call_of(frame, sender)? else { return Ok(()) };
        ensure!(!frame.has(frame::END_STREAM), "{}: no status", call.method.path());
        let data = content(frame)?;
        sender.window_update(call.stream, (frame.payload.len() - data.len()) as u32);
        let body = self.bodies.entry(frame.stream).or_default();
        body.read(data, self.flow.window(), call, sender, handler)
    }

    fn on_headers(
        &mut self,
        frame: Frame,
        sender: &mut Sender,
        handler: &mut impl Handler,
    ) -> Result<()> {
        if frame.kind == frame::HEADERS {
            self.block.clear();
            self.block_closes = frame.has(frame::END_STREAM);
        }
        self.block.extend_from_slice(content(frame)?);
        if !frame.has(frame::END_HEADERS) {
            return Ok(());
        }
        let status = self.decoder.decode(&self.block)?;
        let Some(call) = self.call_of(frame, sender)? else { return Ok(()) };
        let path = call.method.path();
        if let Some(status) = status.http_error {
            bail!("{path}: HTTP status {status}");
        }
        if !self.block_closes {
            return Ok(());
        }
        let code = status.code.with_context(|| format!("{path}: no status"))?;
        let body = self.bodies.remove(&frame.stream).unwrap_or_default();
        if code != 0 {
            if sender.is_sending(call) {
                sender.cancel(call);
            } else {
                sender.close(call.stream);
            }
            let error = anyhow!("{path}: gRPC status {code}: {}", status.message);
            return handler.on_failure(sender, call, error);
        }
        ensure!(!call.method.is_bidirectional(), "{path}: the server closed the stream");
        ensure!(body.has_message && body.prefix_filled == 0, "{path}: incomplete response");
        sender.close(frame.stream);
        handler.on_completion(sender, call);
        Ok(())
    }
}

/// The payload of a frame without its padding and priority.
fn content(frame: Frame<'_>) -> Result<&[u8]> {
    let is_padded = frame.has(frame::PADDED);
    let padding = frame.payload.first().filter(|_| is_padded).map_or(0, |n| usize::from(*n));
    let has_priority = frame.kind == frame::HEADERS && frame.has(frame::PRIORITY);
    let start = usize::from(is_padded) + if has_priority { 5 } else { 0 };
    let content = frame.payload.get(start..frame.payload.len().saturating_sub(padding));
    content.context("a frame has invalid padding")
}

fn take_up_to<'a>(bytes: &mut &'a [u8], count: usize) -> &'a [u8] {
    let (taken, rest) = bytes.split_at(count.min(bytes.len()));
    *bytes = rest;
    taken
}

#[cfg(test)]
#[path = "receiver_test.rs"]
mod tests;
