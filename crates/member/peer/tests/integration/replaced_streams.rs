//! A stream that falls silent at any byte is replaced, and leaves nothing in the reader.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use harness::poll::DEADLINE;
use peer::{Chunks, Connector, Io, PeerUrl, append_stream, message_stream};
use proto::raftpb::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use types::{MemberId, locked};

use crate::support::{Member, STREAM_HEAD, append};

const LOCAL: MemberId = MemberId(1);
/// The peer `FIRST_PEER + n` falls silent after `n` bytes. All these IDs have encodings of one size.
const FIRST_PEER: u64 = 0x100;

/// The messages of the silent stream. The append stream has another kind of frame for each.
fn interrupted(from: MemberId) -> [Message; 2] {
    [append(from, LOCAL, 2, 3), append(from, LOCAL, 3, 3)]
}

/// The message of the replacement.
fn last(from: MemberId) -> Message {
    append(from, LOCAL, 9, 3)
}

/// A stream's response body with one HTTP chunk.
fn body(kind: &str, messages: &[Message]) -> Vec<u8> {
    let mut encoder = append_stream::Encoder::default();
    let mut out = Chunks::default();
    for message in messages {
        match kind {
            "msgapp" => encoder.encode(message, &mut out),
            _ => message_stream::encode(message, &mut out),
        }
    }

    let mut body = format!("{:x}\r\n", out.len()).into_bytes();
    body.extend(std::iter::from_fn(|| out.pop()).flatten());
    body.extend(b"\r\n");
    body
}

/// Plays all peers, in memory. Each responds only to requests for streams of one kind.
#[derive(Clone)]
struct Peers {
    kind: &'static str,
    dials: Arc<Mutex<BTreeMap<MemberId, usize>>>,
}

impl Peers {
    async fn serve(self, mut stream: DuplexStream) -> io::Result<()> {
        let mut request = String::new();
        while !request.ends_with("\r\n\r\n") {
            request.push(stream.read_u8().await?.into());
        }

        if request.starts_with(&format!("GET /raft/stream/{}/", self.kind)) {
            let id = request.lines().find_map(|line| line.strip_prefix("x-raft-to: ")).unwrap();
            let body = self.next_body(MemberId(u64::from_str_radix(id, 16).unwrap()));
            stream.write_all(&[STREAM_HEAD, &body].concat()).await?;
        }
        // The connection stays open until the member closes it.
        stream.read_u8().await.map(drop)
    }

    /// The two bodies alternate, because a busy machine can make the member give up a dial.
    fn next_body(&self, peer: MemberId) -> Vec<u8> {
        let mut dials = locked(&self.dials);
        let count = dials.entry(peer).or_default();
        *count += 1;
        if count.is_multiple_of(2) {
            return body(self.kind, &[last(peer)]);
        }

        let mut body = body(self.kind, &interrupted(peer));
        body.truncate((peer.get() - FIRST_PEER) as usize);
        body
    }
}

impl Connector for Peers {
    fn connect<'a>(
        &'a self,
        _: &'a PeerUrl,
    ) -> Pin<Box<dyn Future<Output = io::Result<Box<dyn Io>>> + Send + 'a>> {
        let (near, far) = tokio::io::duplex(4096);
        tokio::spawn(self.clone().serve(far));
        Box::pin(async { Ok(Box::new(near) as Box<dyn Io>) })
    }
}

async fn replace_at_every_byte(kind: &'static str) {
    let mut member = Member::start_with(LOCAL.get(), |options| {
        options.read_timeout = Duration::from_secs(2);
        options.connector = Arc::new(Peers { kind, dials: Arc::default() });
    })
    .await;
    let bytes = body(kind, &interrupted(MemberId(FIRST_PEER))).len() as u64;
    let mut waiting = BTreeSet::from_iter((FIRST_PEER..=FIRST_PEER + bytes).map(MemberId));
    for peer in &waiting {
        member.transport.add_peer(*peer, &["http://played:2380".to_owned()]);
    }

    let receive = async {
        while !waiting.is_empty() {
            let message = member.next_message().await;
            let from = MemberId(message.from);
            if message == last(from) {
                waiting.remove(&from);
            } else {
                assert!(interrupted(from).contains(&message), "no peer has sent {message:?}");
            }
        }
    };
    let received = tokio::time::timeout(DEADLINE, receive).await;
    assert!(received.is_ok(), "the replacements of {waiting:?} delivered nothing");
}

#[tokio::test]
async fn append_stream_is_replaced_at_every_byte_of_a_message() {
    replace_at_every_byte("msgapp").await;
}

#[tokio::test]
async fn message_stream_is_replaced_at_every_byte_of_a_message() {
    replace_at_every_byte("message").await;
}
