//! Handles the frames that carry no part of a request.

use std::time::Instant;

use super::receive::Handled;
use super::{Connection, Event, SHUTDOWN_PING};
use crate::error::{Closed, ErrorCode};
use crate::frame::{
    ACK, BAD_LENGTH, ENABLE_PUSH, GOAWAY, HEADER_TABLE_SIZE, Header, INITIAL_WINDOW_SIZE,
    MAX_FRAME_SIZE, PAYLOAD_BYTES_MAX, PING, PRIORITY, PUSH_PROMISE, RST_STREAM, SETTINGS,
    WINDOW_UPDATE, u31,
};
use crate::hpack::{Meaning, TABLE_BYTES_MAX};
use crate::pings::HeldAck;
use crate::window::WINDOW_BYTES_MAX;

const WINDOW_OVERFLOW: Closed = ErrorCode::FLOW_CONTROL_ERROR.because("a window is above 2^31-1");

impl<M: Meaning> Connection<M> {
    pub(super) fn on_control(
        &mut self,
        header: Header,
        payload: &[u8],
        now: Instant,
    ) -> Handled<'static> {
        let Header { kind, id, length, .. } = header;
        let violation = |reason| Err(ErrorCode::PROTOCOL_ERROR.because(reason));

        // The arms that reject a frame come before those that index its payload.
        match kind {
            SETTINGS | PING | GOAWAY if id != 0 => violation("a connection frame has a stream ID"),
            PRIORITY | RST_STREAM if id == 0 => violation("a stream frame has no stream ID"),
            PUSH_PROMISE => violation("PUSH_PROMISE from a client"),
            RST_STREAM | WINDOW_UPDATE if length != 4 => Err(BAD_LENGTH),
            RST_STREAM | WINDOW_UPDATE if id != 0 && self.streams.is_idle(id) => {
                violation("RST_STREAM or WINDOW_UPDATE on an idle stream")
            }
            RST_STREAM => {
                let code = u32::from_be_bytes([payload[0], payload[1], payload[2], payload[3]]);
                Ok(self.abort(id, ErrorCode(code)))
            }
            WINDOW_UPDATE if id == 0 => self.on_connection_update(u31(payload)).map(|()| None),
            WINDOW_UPDATE => Ok(self.on_stream_update(id, u31(payload))),
            PING => self.on_ping(header, payload, now).map(|()| None),
            SETTINGS => self.on_settings(header, payload).map(|()| None),
            PRIORITY => self.on_priority(id, payload),
            GOAWAY if length < 8 => Err(BAD_LENGTH),
            // A client's GOAWAY concerns only pushed streams, and unknown types must be ignored.
            _ => Ok(None),
        }
    }

    /// Priorities are validated and then ignored.
    fn on_priority(&mut self, id: u32, payload: &[u8]) -> Handled<'static> {
        let code = match payload.len() {
            5 if u31(payload) != id => return Ok(None),
            5 => ErrorCode::PROTOCOL_ERROR,
            _ => ErrorCode::FRAME_SIZE_ERROR,
        };
        // An idle stream must not be reset.
        if self.streams.is_idle(id) {
            return Err(code.because("invalid PRIORITY frame"));
        }
        Ok(self.stream_error(id, code))
    }

    fn on_ping(&mut self, header: Header, payload: &[u8], now: Instant) -> Result<(), Closed> {
        let payload = <[u8; 8]>::try_from(payload).map_err(|_| BAD_LENGTH)?;
        if header.has(ACK) {
            if payload == *SHUTDOWN_PING {
                self.stop_accepting();
            }
            return Ok(());
        }

        let follows_response = std::mem::take(&mut self.output.has_responded);
        self.release_ack();
        if follows_response && self.output.len() == 0 {
            self.held_ack = Some(HeldAck::new(payload, now, self.last_held.replace(now)));
        } else {
            self.output.frame(PING, ACK, 0, &payload);
        }

        let Some(min_time) = self.config.ping_min_time else {
            return Ok(());
        };
        let min_time = (self.streams.len() > 0).then_some(min_time);
        let is_allowed = self.strikes.allow(now, min_time, follows_response);
        if is_allowed { Ok(()) } else { Err(Closed::TooManyPings) }
    }

    /// Moves a held acknowledgement to the end of the output.
    pub(super) fn release_ack(&mut self) {
        if let Some(ack) = self.held_ack.take() {
            self.output.frame(PING, ACK, 0, &ack.payload);
        }
    }

    fn on_settings(&mut self, header: Header, payload: &[u8]) -> Result<(), Closed> {
        // Each setting is a 16-bit identifier and a 32-bit value.
        let (settings, rest) = payload.as_chunks::<6>();
        if !rest.is_empty() || (header.has(ACK) && !payload.is_empty()) {
            return Err(BAD_LENGTH);
        }
        if header.has(ACK) {
            return Ok(());
        }

        for &[high, low, value @ ..] in settings {
            let value = u32::from_be_bytes(value);
            match u16::from_be_bytes([high, low]) {
                HEADER_TABLE_SIZE if (value as usize) < TABLE_BYTES_MAX => {
                    // The update empties the table for good, so one is enough.
                    self.output.owes_table_update |= !self.client.has_table_shrunk;
                    self.client.has_table_shrunk = true;
                }
                ENABLE_PUSH if value > 1 => {
                    return Err(ErrorCode::PROTOCOL_ERROR.because("invalid ENABLE_PUSH"));
                }
                INITIAL_WINDOW_SIZE if value > WINDOW_BYTES_MAX => return Err(WINDOW_OVERFLOW),
                INITIAL_WINDOW_SIZE => {
                    self.client.has_window_grown |= i64::from(value) > self.client.initial_window;
                    self.client.initial_window = value.into();
                }
                MAX_FRAME_SIZE if !(PAYLOAD_BYTES_MAX..1 << 24).contains(&(value as usize)) => {
                    return Err(ErrorCode::PROTOCOL_ERROR.because("invalid MAX_FRAME_SIZE"));
                }
                _ => {}
            }
        }

        self.client.have_arrived = true;
        self.output.frame(SETTINGS, ACK, 0, &[]);
        Ok(())
    }

    /// Examines the streams if the initial window size has grown. This runs once per input, and not
    /// once per setting, so that a flood of settings does not multiply with the number of streams.
    pub(super) fn apply_window_growth(&mut self) -> Result<(), Closed> {
        if !self.client.has_window_grown {
            return Ok(());
        }
        self.client.has_window_grown = false;

        let mut waiting = Vec::new();
        for (stream, state) in self.streams.iter_mut() {
            if self.client.initial_window + state.send_credit > WINDOW_BYTES_MAX.into() {
                return Err(WINDOW_OVERFLOW);
            }
            if state.backlog.is_some() {
                waiting.push(stream);
            }
        }
        for stream in waiting {
            self.schedule(stream);
        }
        Ok(())
    }

    fn on_connection_update(&mut self, increment: u32) -> Result<(), Closed> {
        if increment == 0 {
            return Err(ErrorCode::PROTOCOL_ERROR.because("WINDOW_UPDATE of 0 bytes"));
        }
        self.send_window += i64::from(increment);
        if self.send_window > WINDOW_BYTES_MAX.into() { Err(WINDOW_OVERFLOW) } else { Ok(()) }
    }

    fn on_stream_update(&mut self, id: u32, increment: u32) -> Option<Event<'static>> {
        if increment == 0 {
            return self.stream_error(id, ErrorCode::PROTOCOL_ERROR);
        }
        let (stream, state) = self.streams.find(id)?;
        state.send_credit += i64::from(increment);
        if self.client.initial_window + state.send_credit > WINDOW_BYTES_MAX.into() {
            return self.stream_error(id, ErrorCode::FLOW_CONTROL_ERROR);
        }

        self.schedule(stream);
        None
    }
}
