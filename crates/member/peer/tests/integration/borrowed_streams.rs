//! Streams that their sender writes, on the real listener and with real threads.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::mpsc;
use std::time::Duration;

use env::{Rng as _, SeededRng};
use harness::poll::{DEADLINE, until_async};
use httpd::{Address, Limits, Listener, Security};
use hyper::service::service_fn;
use proto::raftpb::{Message, MessageType};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;
use types::MemberId;

use crate::support::{Member, append, message};
use crate::transport::open_stream;

const SENDER: MemberId = MemberId(1);
const RECEIVER: MemberId = MemberId(2);

/// Without link heartbeats, nothing makes up for a lost wake-up.
async fn quiet_member(id: MemberId) -> Member {
    Member::start_with(id.get(), |options| options.read_timeout = 100 * DEADLINE).await
}

/// A member whose listener has one thread, like the peers' runtime of a server.
struct Sender {
    member: Member,
    /// `None` only during the drop.
    runtime: Option<Runtime>,
    _stop: watch::Sender<bool>,
}

impl Sender {
    async fn start() -> Self {
        let mut member = quiet_member(SENDER).await;
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let any = Address::Tcp(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)));
        let listener = runtime.spawn(async move { Listener::bind(&any).await.unwrap() });
        let listener = listener.await.unwrap();
        let Ok(Address::Tcp(address)) = listener.local() else { panic!("no TCP address") };
        member.address = address;

        let transport = member.transport.clone();
        let service = move |_| {
            let transport = transport.clone();
            service_fn(move |request| {
                let transport = transport.clone();
                async move { Ok::<_, Infallible>(transport.serve(request).await) }
            })
        };
        let limits = Limits { lends_http1: true, ..Limits::default() };
        let (stop, stopped) = watch::channel(false);
        runtime.spawn(httpd::serve(listener, Security::Plain, service, limits, stopped));
        Self { member, runtime: Some(runtime), _stop: stop }
    }

    /// Blocks the listener's thread until the result is dropped.
    fn stall(&self) -> mpsc::SyncSender<()> {
        let (stalled, is_stalled) = mpsc::sync_channel(1);
        let (resume, resumed) = mpsc::sync_channel(1);
        self.runtime.as_ref().unwrap().spawn(async move {
            stalled.send(()).unwrap();
            let _ = resumed.recv();
        });
        is_stalled.recv().unwrap();
        resume
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        self.runtime.take().unwrap().shutdown_background();
    }
}

/// Reads the end of an HTTP chunk with a small message, which has no line break of its own.
async fn read_small_message(stream: &mut TcpStream) {
    let mut lines = 0;
    while lines < 2 {
        let byte = tokio::time::timeout(DEADLINE, stream.read_u8()).await;
        lines += usize::from(byte.expect("the message is not written").unwrap() == b'\r');
    }
    stream.read_u8().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn sender_writes_a_heartbeat_and_leaves_a_large_append_to_the_runtime() {
    // The smaller append fits the budget once: it is encoded, but not written.
    for (bytes, is_encoded) in [(1 << 20, false), (lend::POLL_BYTES_MAX * 3 / 4, true)] {
        let sender = Sender::start().await;
        let member = &sender.member;
        member.transport.add_peer(RECEIVER, &["http://127.0.0.1:1".to_owned()]);
        let mut appends = open_stream(member, RECEIVER, "msgapp").await;
        let mut messages = open_stream(member, RECEIVER, "message").await;
        let heartbeat = message(MessageType::Heartbeat, SENDER, RECEIVER);

        // After its first message, a stream is idle.
        member.transport.send(vec![append(SENDER, RECEIVER, 1, 1), heartbeat.clone()]);
        read_small_message(&mut appends).await;
        read_small_message(&mut messages).await;

        let stall = sender.stall();
        lend::scope(|| member.transport.send(vec![heartbeat, append(SENDER, RECEIVER, 2, bytes)]));
        read_small_message(&mut messages).await;

        let appends = appends.into_std().unwrap();
        let written = appends.peek(&mut [0]).map_err(|error| error.kind());
        assert_eq!(written, Err(ErrorKind::WouldBlock), "{bytes}");
        let encoded = member.metric("etcd_network_peer_sent_bytes_total{To=\"2\"}").unwrap();
        assert_eq!(encoded > 1000.0, is_encoded, "{bytes}");

        drop(stall);
        let mut appends = TcpStream::from_std(appends).unwrap();
        let mut whole = vec![0; bytes];
        tokio::time::timeout(DEADLINE, appends.read_exact(&mut whole)).await.unwrap().unwrap();
    }
}

/// In each round several threads send at once, and only all their messages end the round.
#[tokio::test(flavor = "multi_thread")]
async fn no_message_is_stranded_by_senders_that_race_with_the_runtime() {
    const THREADS: u64 = 3;
    let sender = Sender::start().await;
    let transport = &sender.member.transport;
    let mut receiver = quiet_member(RECEIVER).await;
    transport.add_peer(RECEIVER, &receiver.urls());
    receiver.transport.add_peer(SENDER, &sender.member.urls());
    until_async("a stream", async || transport.is_dialed_by(RECEIVER)).await;

    let send = |index| {
        let mut rng = SeededRng::new(index);
        let bytes = [10, 10, 10, 40_000, 200_000][rng.below(5) as usize];
        let proposal =
            Message { message_type: MessageType::Prop, ..append(SENDER, RECEIVER, index, bytes) };
        let is_in_turn = rng.below(4) > 0;
        let mut delay = || std::thread::sleep(Duration::from_micros(rng.below(3) * 50));

        delay();
        if is_in_turn {
            lend::scope(|| {
                transport.send(vec![proposal]);
                delay();
            });
        } else {
            transport.send(vec![proposal]);
        }
    };

    for round in 1..=300 {
        let mut missing = BTreeSet::from_iter(round * THREADS..(round + 1) * THREADS);
        std::thread::scope(|scope| {
            for index in missing.iter().copied() {
                scope.spawn(move || send(index));
            }
        });
        while !missing.is_empty() {
            assert!(missing.remove(&receiver.next_message().await.entries[0].index));
        }
    }
}
