//! Tests of the frames that a connection sends in reaction to a server's.

use super::*;
use crate::wire::Method;

#[derive(Default)]
struct Recorder {
    responses: Vec<Vec<u8>>,
    completions: usize,
}

impl Handler for Recorder {
    fn on_response(&mut self, _: &mut Sender, _: Call, response: Response) -> Result<()> {
        self.responses.push(response.bytes.to_vec());
        Ok(())
    }

    fn on_completion(&mut self, _: &mut Sender, _: Call) {
        self.completions += 1;
    }

    fn is_finished(&self) -> bool {
        false
    }
}

/// A sender with one call on stream 1, and no output.
fn sender_with_call() -> Sender {
    let mut sender = Sender::new("127.0.0.1:1", false);
    sender.call(Method::RangeStream, 0, &());
    sender.output().clear();
    sender
}

/// Removes the sender's output, and returns the type, stream and payload of each frame.
fn sent(sender: &mut Sender) -> Vec<(u8, u32, Vec<u8>)> {
    let output = std::mem::take(sender.output());
    let mut rest = output.as_slice();
    let frames = std::iter::from_fn(|| Frame::take(&mut rest));
    frames.map(|frame| (frame.kind, frame.stream, frame.payload.to_vec())).collect()
}

fn window_update(stream: u32, increment: u32) -> (u8, u32, Vec<u8>) {
    (frame::WINDOW_UPDATE, stream, increment.to_be_bytes().to_vec())
}

#[test]
fn responses_survive_any_split_and_cause_one_bdp_ping() {
    let mut input = Vec::new();
    frame::put(&mut input, frame::HEADERS, frame::END_HEADERS, 1, b"\x88");
    frame::put(&mut input, frame::DATA, 0, 1, b"\0\0\0\0\x02ab\0\0");
    frame::put(&mut input, frame::DATA, 0, 1, b"\0\0\x03c");
    frame::put(&mut input, frame::DATA, 0, 1, b"de\0\0\0\0\0");
    frame::put(&mut input, frame::HEADERS, frame::END_STREAM, 1, b"\x00\x0bgrpc-");
    frame::put(&mut input, frame::CONTINUATION, frame::END_HEADERS, 1, b"status\x010");
    for size in 1..=input.len() {
        let (mut sender, mut recorder) = (sender_with_call(), Recorder::default());
        let mut receiver = Receiver::default();
        for chunk in input.chunks(size) {
            receiver.receive(chunk, &mut sender, &mut recorder).unwrap();
        }
        assert_eq!(recorder.responses, [b"ab".to_vec(), b"cde".to_vec(), Vec::new()]);
        assert_eq!(recorder.completions, 1);
        let ping = (frame::PING, 0, vec![2, 4, 16, 16, 9, 14, 7, 7]);
        assert_eq!(sent(&mut sender), [window_update(0, 9), ping]);
    }
}

#[test]
fn large_response_is_granted_in_advance_and_grows_the_windows() {
    let mut payload = vec![0; 16_000];
    let mut input = Vec::new();
    payload[1..5].copy_from_slice(&1_000_000_u32.to_be_bytes());
    for _ in 0..4 {
        frame::put(&mut input, frame::DATA, 0, 1, &payload);
    }
    frame::put(&mut input, frame::PING, frame::ACK, 0, &[2, 4, 16, 16, 9, 14, 7, 7]);
    let mut sender = sender_with_call();
    Receiver::default().receive(&input, &mut sender, &mut Recorder::default()).unwrap();
    let setting = [[0, 4].as_slice(), &128_000_u32.to_be_bytes()].concat();
    let expected = [
        window_update(1, 1_000_000),
        window_update(0, 32_000),
        window_update(0, 128_000 - 65_535),
        (frame::SETTINGS, 0, setting),
    ];
    assert_eq!(sent(&mut sender)[2..], expected);
}

#[test]
fn ok_status_without_a_message_is_an_error() {
    let mut input = Vec::new();
    let flags = frame::END_STREAM | frame::END_HEADERS;
    frame::put(&mut input, frame::HEADERS, flags, 1, b"\x88\x00\x0bgrpc-status\x010");
    let result =
        Receiver::default().receive(&input, &mut sender_with_call(), &mut Recorder::default());
    assert!(result.unwrap_err().to_string().ends_with("incomplete response"));
}

#[test]
fn canceled_call_is_reset_and_its_response_is_ignored() {
    let (mut sender, mut recorder) = (sender_with_call(), Recorder::default());
    sender.cancel(sender.find(1).unwrap());
    assert_eq!(sent(&mut sender), [(frame::RST_STREAM, 1, vec![0, 0, 0, 8])]);
    let mut input = Vec::new();
    frame::put(&mut input, frame::DATA, 0, 1, b"\0\0\0\0\0");
    let flags = frame::END_STREAM | frame::END_HEADERS;
    frame::put(&mut input, frame::HEADERS, flags, 1, b"\x00\x0bgrpc-status\x010");
    Receiver::default().receive(&input, &mut sender, &mut recorder).unwrap();
    assert_eq!((recorder.responses.len(), recorder.completions), (0, 0));
}

#[test]
fn large_requests_take_turns_across_window_updates() {
    let mut sender = sender_with_call();
    for caller in 0..3 {
        sender.call(Method::Put, caller, &vec![0_u8; 50_000]);
    }
    let data_streams = |sender: &mut Sender| -> Vec<u32> {
        sent(sender).iter().filter(|frame| frame.0 == frame::DATA).map(|frame| frame.1).collect()
    };
    assert_eq!(data_streams(&mut sender), [3, 5, 7, 3]);
    sender.on_window_update(0, 40_000);
    assert_eq!(data_streams(&mut sender), [5, 7, 3]);
}
