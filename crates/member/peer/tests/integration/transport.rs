//! Tests with two or three transports over loopback.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use harness::poll::{DEADLINE, until_async};
use peer::{Event, Transport};
use proto::raftpb::MessageType;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UnixListener};
use tokio::sync::mpsc;
use types::MemberId;

use crate::support::{CLUSTER, Member, STREAM_HEAD, append, connect, message, serve_unix};

/// Sends one heartbeat and checks that it arrives.
async fn exchange(from: &Transport, from_id: MemberId, to: &mut Member) {
    from.send(vec![message(MessageType::Heartbeat, from_id, to.id)]);
    let arrived = to.next_message().await;
    assert_eq!(arrived, message(MessageType::Heartbeat, from_id, to.id));
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_of_all_kinds_arrive_in_order() {
    let (one, mut two) = (Member::start(1).await, Member::start(2).await);
    connect(&[&one, &two]).await;
    let appends: Vec<_> = (1..=200).map(|index| append(one.id, two.id, index, 3000)).collect();
    one.transport.send(appends.clone());
    for append in appends {
        assert_eq!(two.next_message().await, append);
    }
    for kind in [
        MessageType::Heartbeat,
        MessageType::Vote,
        MessageType::AppResp,
        MessageType::ReadIndex,
        MessageType::Prop,
    ] {
        one.transport.send(vec![message(kind, one.id, two.id)]);
        assert_eq!(two.next_message().await.message_type, kind);
    }
    // None of them was posted.
    assert_eq!(two.served("/raft"), 0);
    // Messages to id 0 and to an unknown member are dropped.
    one.transport.send(vec![
        message(MessageType::App, one.id, MemberId(0)),
        message(MessageType::App, one.id, MemberId(99)),
    ]);
    exchange(&one.transport, one.id, &mut two).await;
}

/// On one thread, a stall delays the reader as much as the writer, and timers fire in order.
#[tokio::test]
async fn link_heartbeats_keep_idle_streams_alive() {
    let quick = |options: &mut peer::Options| options.read_timeout = Duration::from_secs(1);
    let one = Member::start_with(1, quick).await;
    let two = Member::start_with(2, quick).await;
    connect(&[&one, &two]).await;
    let since = (one.transport.active_since(two.id), two.transport.active_since(one.id));
    // Heartbeats of 26 and 1 bytes, three a second, until two timeouts have passed.
    let sent = "etcd_network_peer_sent_bytes_total{To=\"2\"}";
    let begin = one.metric(sent).unwrap();
    until_async("six heartbeats", async || one.metric(sent).unwrap() >= begin + 6.0 * 27.0).await;
    let now = (one.transport.active_since(two.id), two.transport.active_since(one.id));
    assert_eq!(now, since);
    assert_eq!(one.metric("etcd_network_disconnected_peers_total{Local=\"1\",Remote=\"2\"}"), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_reconnect_after_a_listener_restart() {
    let (mut one, mut two) = (Member::start(1).await, Member::start(2).await);
    connect(&[&one, &two]).await;
    two.stop_listening().await;
    let down = "etcd_network_disconnected_peers_total{Local=\"1\",Remote=\"2\"}";
    until_async("a disconnect", async || one.metric(down).is_some_and(|count| count >= 1.0)).await;
    two.listen_again().await;
    connect(&[&one, &two]).await;
    exchange(&one.transport.clone(), one.id, &mut two).await;
    exchange(&two.transport.clone(), two.id, &mut one).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn working_url_is_picked_from_several() {
    let (one, mut two) = (Member::start(1).await, Member::start(2).await);
    let dead = harness::Port::take().unwrap();
    one.transport.add_peer(two.id, &[dead.url(), two.url(), "not a URL".to_owned()]);
    two.transport.add_peer(one.id, &one.urls());
    until_async("an active peer", async || one.transport.active_since(two.id).is_some()).await;
    exchange(&one.transport, one.id, &mut two).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn updated_peer_urls_are_used() {
    let (one, mut two) = (Member::start(1).await, Member::start(2).await);
    one.transport.add_peer(two.id, &["http://127.0.0.1:1".to_owned()]);
    one.transport.update_peer(two.id, &two.urls());
    two.transport.add_peer(one.id, &one.urls());
    until_async("an active peer", async || one.transport.active_since(two.id).is_some()).await;
    exchange(&one.transport, one.id, &mut two).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ipv6_and_unix_sockets_are_supported() {
    let (one, mut two) = (Member::start(1).await, Member::start(2).await);
    let path = one.folder.path().join("socket");
    let unix = UnixListener::bind(&path).unwrap();
    tokio::spawn(serve_unix(unix, two.transport.clone()));
    one.transport.add_peer(two.id, &[format!("unix://{}", path.display())]);
    exchange(&one.transport, one.id, &mut two).await;

    let six: peer::PeerUrl = "http://[::1]:2380".parse().unwrap();
    let Ok(listener) = TcpListener::bind(("::1", 0)).await else {
        // Without IPv6, check only that the URL parses.
        return assert_eq!(six.host_header(), "[::1]:2380");
    };
    let port = listener.local_addr().unwrap().port();
    let accepted = tokio::spawn(async move { listener.accept().await.unwrap().1.is_ipv6() });
    one.transport.update_peer(two.id, &[format!("http://[::1]:{port}")]);
    two.stop_listening().await;
    one.transport.add_peer(MemberId(3), &[format!("http://[::1]:{port}")]);
    assert!(tokio::time::timeout(DEADLINE, accepted).await.unwrap().unwrap());
}

/// Opens a stream as member `from`, and reads only the response head.
pub async fn open_stream(to: &Member, from: MemberId, kind: &str) -> TcpStream {
    let mut stream = TcpStream::connect(to.address).await.unwrap();
    let request = format!(
        "GET /raft/stream/{kind}/{from} HTTP/1.1\r\nHost: x\r\nX-Server-From: {from}\r\n\
         X-Server-Version: 3.5.16\r\nX-Min-Cluster-Version: 3.0.0\r\nX-Etcd-Cluster-ID: {CLUSTER}\r\n\
         X-Raft-To: {}\r\n\r\n",
        to.id
    );
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(tokio::time::timeout(DEADLINE, stream.read_u8()).await.unwrap().unwrap());
    }
    let head = String::from_utf8(head).unwrap().to_lowercase();
    assert!(head.starts_with("http/1.1 200 ok"), "{head}");
    assert!(head.contains("x-server-version: 3.7.5") && head.contains("x-etcd-cluster-id: c1"));
    assert!(head.contains("transfer-encoding: chunked"), "{head}");
    stream
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_that_does_not_read_delays_no_other_and_is_reported() {
    // The write timeout expires only when the test advances this clock.
    let clock = simenv::SimClock::new();
    let quick = |options: &mut peer::Options| {
        options.write_timeout = Duration::from_millis(100);
        options.clock = Arc::new(clock.clone());
    };
    let mut one = Member::start_with(1, quick).await;
    let mut two = Member::start(2).await;
    connect(&[&one, &two]).await;
    // Member 3 opens its stream and never reads; nothing listens at its URL.
    let three = MemberId(3);
    one.transport.add_peer(three, &["http://127.0.0.1:1".to_owned()]);
    let mut stuck = open_stream(&one, three, "msgapp").await;
    // More than the socket buffers and the queue can hold together.
    for index in 1..=6000 {
        one.transport
            .send(vec![append(one.id, three, index, 8000), append(one.id, two.id, index, 10)]);
        if index % 100 == 0 {
            for arrived in index - 99..=index {
                assert_eq!(two.next_message().await.entries[0].index, arrived);
            }
        }
    }
    one.wait_for(&Event::Unreachable(three)).await;
    let failures = "etcd_network_peer_sent_failures_total{To=\"3\"}";
    let while_full = one.metric(failures).unwrap();
    assert!(while_full > 0.0);
    // The stream is dropped, along with its queued messages.
    until_async("the write timeout", async || {
        clock.advance(Duration::from_millis(500));
        // Both streams to member 2 make progress meanwhile.
        one.transport.send(vec![append(one.id, two.id, 1, 10)]);
        two.next_message().await;
        exchange(&one.transport, one.id, &mut two).await;
        one.metric(failures).unwrap() > while_full
    })
    .await;
    let mut rest = Vec::new();
    while !rest.ends_with(b"\r\n0\r\n\r\n") {
        let read = tokio::time::timeout(DEADLINE, stuck.read_buf(&mut rest)).await;
        assert_ne!(read.unwrap().unwrap(), 0, "the stream has no last chunk");
    }
    exchange(&one.transport, one.id, &mut two).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn second_stream_replaces_the_first() {
    let one = Member::start(1).await;
    let two = MemberId(2);
    one.transport.add_peer(two, &["http://127.0.0.1:1".to_owned()]);
    let mut first = open_stream(&one, two, "message").await;
    let mut second = open_stream(&one, two, "message").await;
    // The first stream terminates properly, with an empty HTTP chunk.
    let mut rest = Vec::new();
    while !rest.ends_with(b"0\r\n\r\n") {
        rest.push(tokio::time::timeout(DEADLINE, first.read_u8()).await.unwrap().unwrap());
    }
    one.transport.send(vec![message(MessageType::Heartbeat, one.id, two)]);
    let size = tokio::time::timeout(DEADLINE, second.read_u8()).await.unwrap().unwrap();
    assert!(size.is_ascii_hexdigit());
}

/// A forwarded proposal keeps its first sender, so it can arrive on another member's stream.
#[tokio::test(flavor = "multi_thread")]
async fn streamed_message_of_a_removed_member_is_dropped() {
    let one = Member::start(1).await;
    let mut two = Member::start(2).await;
    connect(&[&one, &two]).await;
    let removed = MemberId(3);
    two.transport.remove_peer(removed);

    one.transport.send(vec![message(MessageType::Prop, removed, two.id)]);
    exchange(&one.transport, one.id, &mut two).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn undeliverable_messages_report_the_peer_unreachable() {
    let mut one = Member::start(1).await;
    // Accepts connections and never responds.
    let silent = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    let two = MemberId(2);
    one.transport.add_peer(two, &[url]);
    for _ in 0..100 {
        one.transport.send(vec![message(MessageType::Heartbeat, one.id, two)]);
    }
    assert_eq!(one.next().await, Event::Unreachable(two));
    let failures = one.metric("etcd_network_peer_sent_failures_total{To=\"2\"}").unwrap();
    assert!(failures >= 100.0 - 64.0 - 4.0, "{failures}");
}

#[tokio::test(flavor = "multi_thread")]
async fn withheld_message_counts_as_a_failure_only_for_an_unconnected_peer() {
    let one = Member::start(1).await;
    let two = Member::start(2).await;
    connect(&[&one, &two]).await;
    one.transport.add_peer(MemberId(3), &["http://127.0.0.1:1".to_owned()]);

    let failures = [2, 3, 4].map(|to| {
        one.transport.report_withheld(MemberId(to));
        one.metric(&format!("etcd_network_peer_sent_failures_total{{To=\"{to}\"}}"))
    });
    assert_eq!(failures, [None, Some(1.0), None]);
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_member_learns_of_its_removal_through_its_streams() {
    let (one, mut two) = (Member::start(1).await, Member::start(2).await);
    connect(&[&one, &two]).await;
    let known =
        |id| one.metric(&format!("etcd_network_known_peers{{Local=\"1\",Remote=\"{id}\"}}"));
    assert_eq!((known(1), known(2)), (Some(1.0), Some(1.0)));
    one.transport.remove_peer(two.id);
    assert_eq!((known(1), known(2)), (Some(1.0), Some(0.0)));
    assert_eq!(one.transport.active_since(two.id), None);
    two.wait_for(&Event::RemovedBy(one.id)).await;
    // A removed member cannot be added again.
    one.transport.add_peer(two.id, &two.urls());
    one.transport.send(vec![message(MessageType::Heartbeat, one.id, two.id)]);
    assert_eq!(one.transport.active_since(two.id), None);
    let active = "etcd_network_active_peers{Local=\"1\",Remote=\"2\"}";
    assert_eq!(one.metric(active), Some(0.0));
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_queued_for_a_remote_arrive_after_it_becomes_a_peer() {
    let (one, mut two) = (Member::start(1).await, Member::start(2).await);
    // A member that requests a stream before it is a peer becomes a remote.
    two.transport.add_peer(one.id, &one.urls());
    let heartbeat = message(MessageType::Heartbeat, one.id, two.id);
    until_async("a posted message", async || {
        one.transport.send(vec![heartbeat.clone()]);
        two.served("/raft") > 0
    })
    .await;
    // More messages than the remote posts concurrently.
    let sent: Vec<_> = (1..=32).map(|index| append(one.id, two.id, index, 1000)).collect();
    one.transport.send(sent.clone());
    one.transport.add_peer(two.id, &two.urls());
    // Posts may be reordered.
    let mut arrived = Vec::new();
    while arrived.len() < sent.len() {
        let message = two.next_message().await;
        if message.message_type == MessageType::App {
            arrived.push(message);
        }
    }
    arrived.sort_by_key(|message| message.index);
    assert_eq!(arrived, sent);
    exchange(&one.transport, one.id, &mut two).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_of_other_clusters_get_no_connection() {
    let one = Member::start(1).await;
    let mut two = Member::start_with(2, |options| options.cluster = types::ClusterId(0xc2)).await;
    one.transport.add_peer(two.id, &two.urls());
    two.transport.add_peer(one.id, &one.urls());
    two.transport.send(vec![message(MessageType::Vote, two.id, one.id)]);
    assert_eq!(two.next().await, Event::Unreachable(one.id));
    assert_eq!(one.transport.active_since(two.id), None);
    assert_eq!(two.transport.active_since(one.id), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_sender_is_reached_through_the_pipeline() {
    let (mut one, mut two) = (Member::start(1).await, Member::start(2).await);
    // Member 1 does not know member 2, which tries to open streams and posts.
    two.transport.add_peer(one.id, &one.urls());
    exchange(&two.transport, two.id, &mut one).await;
    exchange(&one.transport, one.id, &mut two).await;
    // Once member 2 is a peer, streams take over.
    one.transport.add_peer(two.id, &two.urls());
    until_async("an active peer", async || one.transport.active_since(two.id).is_some()).await;
    exchange(&one.transport, one.id, &mut two).await;
}

/// Responds to every request with a stream of these bytes.
async fn respond_with(listener: TcpListener, bytes: Vec<u8>) {
    loop {
        let (mut stream, _) = listener.accept().await.unwrap();
        let bytes = bytes.clone();
        tokio::spawn(async move {
            let mut request = [0; 4096];
            let _ = stream.read(&mut request).await;
            let head =
                "HTTP/1.1 200 OK\r\nX-Server-Version: 3.5.16\r\nTransfer-Encoding: chunked\r\n\r\n";
            let size = format!("{:x}\r\n", bytes.len());
            let all = [head.as_bytes(), size.as_bytes(), &bytes, b"\r\n"].concat();
            let _ = stream.write_all(&all).await;
            // Keep the connection open: the reader must detect the corruption itself.
            let _ = stream.read(&mut request).await;
        });
    }
}

/// Sends only a response head to every request, except message stream requests, which it passes to
/// `streams` without responding.
async fn respond_with_silence(listener: TcpListener, streams: mpsc::Sender<TcpStream>) {
    let mut others = Vec::new();
    loop {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut request = Vec::new();
        while !request.ends_with(b"\r\n\r\n") {
            let Ok(byte) = stream.read_u8().await else { break };
            request.push(byte);
        }
        if request.starts_with(b"GET /raft/stream/message/") {
            let _ = streams.send(stream).await;
        } else if stream.write_all(STREAM_HEAD).await.is_ok() {
            others.push(stream);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_stream_is_replaced_before_it_counts_as_broken() {
    // The test has half of this timeout to accept the replacement.
    let mut one =
        Member::start_with(1, |options| options.read_timeout = Duration::from_secs(20)).await;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (sender, mut streams) = mpsc::channel(10);
    let peer = tokio::spawn(respond_with_silence(listener, sender));
    one.transport.add_peer(MemberId(2), &[url]);
    let mut next = async || tokio::time::timeout(DEADLINE, streams.recv()).await.unwrap().unwrap();
    let mut first = next().await;
    first.write_all(STREAM_HEAD).await.unwrap();
    let mut second = next().await;
    let mut byte = [0];
    let still_open = first.try_read(&mut byte).unwrap_err();
    assert_eq!(still_open.kind(), std::io::ErrorKind::WouldBlock);
    second.write_all(STREAM_HEAD).await.unwrap();
    let sent = message(MessageType::Heartbeat, MemberId(2), one.id);
    let bytes = sent.encode_to_vec();
    let mut chunk = format!("{:x}\r\n", bytes.len() + 8).into_bytes();
    chunk.extend((bytes.len() as u64).to_be_bytes());
    chunk.extend(bytes);
    chunk.extend(b"\r\n");
    second.write_all(&chunk).await.unwrap();
    assert_eq!(one.next_message().await, sent);
    // The first stream is closed once the second is open.
    let closed = async { first.read(&mut byte).await.unwrap() };
    assert_eq!(tokio::time::timeout(DEADLINE, closed).await.unwrap(), 0);
    peer.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_stream_does_not_affect_other_peers() {
    let (mut one, mut two) = (Member::start(1).await, Member::start(2).await);
    connect(&[&one, &two]).await;
    let corrupt: [&[u8]; 4] = [
        &[0xff; 64],
        &[2, 0, 0, 0, 0, 0, 0, 0, 3, 0x0f, 0x0f, 0x0f],
        &[1, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0],
        &[0, 0, 0, 0, 0, 0, 0, 2, 0x08, 0xff],
    ];
    for (position, bytes) in corrupt.into_iter().enumerate() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(respond_with(listener, bytes.to_vec()));
        let bad = MemberId(10 + position as u64);
        one.transport.add_peer(bad, &[url]);
        let down = format!("etcd_network_disconnected_peers_total{{Local=\"1\",Remote=\"{bad}\"}}");
        // The stream is redialed, and breaks again.
        until_async("two disconnects", async || {
            one.metric(&down).is_some_and(|count| count >= 2.0)
        })
        .await;
    }
    exchange(&one.transport.clone(), one.id, &mut two).await;
    exchange(&two.transport.clone(), two.id, &mut one).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stop_closes_the_inbound_queue_and_all_connections() {
    let (mut one, two) = (Member::start(1).await, Member::start(2).await);
    connect(&[&one, &two]).await;
    one.transport.stop();
    while tokio::time::timeout(DEADLINE, one.inbound.next()).await.unwrap().is_some() {}
    assert_eq!(one.transport.active_since(two.id), None);
    until_async("an inactive peer", async || two.transport.active_since(one.id).is_none()).await;
    one.transport.add_peer(MemberId(5), &two.urls());
    one.transport.send(vec![message(MessageType::Vote, one.id, two.id)]);
}

#[tokio::test]
async fn exit_is_reported_only_for_a_peer_that_has_no_stream_left() {
    let (one, mut two, mut three) =
        (Member::start(1).await, Member::start(2).await, Member::start(3).await);
    connect(&[&one, &two, &three]).await;
    // Member 2 refuses connections, but keeps the streams that it has dialed.
    two.stop_listening().await;
    until_async("member 2 is lost", async || one.transport.active_since(two.id).is_none()).await;
    three.transport.stop();
    three.stop_listening().await;
    let exit = tokio::time::timeout(harness::poll::DEADLINE, one.transport.next_exit()).await;
    assert_eq!(exit, Ok(three.id));
}

/// The write timeout applies to each chunk, so a slow link must carry one in a few seconds.
#[tokio::test(flavor = "multi_thread")]
async fn large_entry_is_streamed_in_small_chunks() {
    use tokio::io::{AsyncBufReadExt as _, BufReader};

    let one = Member::start(1).await;
    let two = MemberId(2);
    one.transport.add_peer(two, &["http://127.0.0.1:1".to_owned()]);
    let mut stream = BufReader::new(open_stream(&one, two, "msgapp").await);
    one.transport.send(vec![append(one.id, two, 1, 1 << 20)]);

    let mut received = 0;
    while received < 1 << 20 {
        let mut line = String::new();
        stream.read_line(&mut line).await.unwrap();
        let size = usize::from_str_radix(line.trim_end(), 16).unwrap();
        assert!((1..=32 << 10).contains(&size), "{size}");
        stream.read_exact(&mut vec![0; size + "\r\n".len()]).await.unwrap();
        received += size;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn large_appends_avoid_other_connections_while_a_blocked_stream_drains() {
    let clock = simenv::SimClock::new();
    let one = Member::start_with(1, |options: &mut peer::Options| {
        options.write_timeout = Duration::from_millis(100);
        options.clock = Arc::new(clock.clone());
    })
    .await;
    // Member 2 accepts posts. Its only stream is never read.
    let mut two = Member::start(2).await;
    two.transport.add_peer(one.id, &["http://127.0.0.1:1".to_owned()]);
    one.transport.add_peer(two.id, &two.urls());
    let _blocked = open_stream(&one, two.id, "msgapp").await;
    let send = |index, size| one.transport.send(vec![append(one.id, MemberId(2), index, size)]);
    send(1, 16 << 20);
    let failures = || one.metric("etcd_network_peer_sent_failures_total{To=\"2\"}").unwrap_or(0.0);
    until_async("the write timeout", async || {
        clock.advance(Duration::from_millis(500));
        failures() > 0.0
    })
    .await;

    send(2, 1 << 20);
    assert_eq!(failures(), 2.0);
    send(3, 10);
    assert_eq!(two.next_message().await.entries[0].index, 3);

    clock.advance(Duration::from_secs(90));
    send(4, 1 << 20);
    assert_eq!(two.next_message().await.entries[0].index, 4);
}
