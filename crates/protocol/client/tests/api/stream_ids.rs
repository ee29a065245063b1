//! No write fails or runs twice when the only connection uses up its stream IDs.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::SeqCst;

use client::{Client, Config, Relay, RelayCall, RelayConfig, Safety, UnaryRequest};
use futures_util::future::join_all;
use prost::Message;
use proto::etcdserverpb::PutRequest;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::support::{connect, options, start};

harness::on_both_servers!(async relay_repeats_unsent_writes, async clients_repeat_unsent_writes);

const LAST_ID: u32 = (1 << 31) - 1;
/// Each connection continues after this ID, which leaves it 100 streams.
const SKIPPED_ID: u32 = LAST_ID - 200;
const WRITERS: i64 = 30;
const PUTS_PER_WRITER: i64 = 5;

/// A TCP proxy that makes each client skip nearly all stream IDs.
///
/// tonic cannot set the first ID. But h2 resets a stream that depends on itself, and continues
/// after that stream's ID. The proxy sends such a PRIORITY frame, and drops the reset.
struct AgingProxy {
    endpoint: String,
    highest_id: Arc<AtomicU32>,
}

impl AgingProxy {
    async fn start(target: String) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = listener.local_addr().unwrap().to_string();
        let highest_id = Arc::new(AtomicU32::new(0));
        let shared = Arc::clone(&highest_id);
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let server = TcpStream::connect(&target).await.unwrap();
                tokio::spawn(forward(client, server, Arc::clone(&shared)));
            }
        });
        Self { endpoint, highest_id }
    }

    /// Calls `put` concurrently until the IDs have run out. Each call must write `key` once.
    async fn check_puts(&self, direct: &Client, key: &str, put: impl AsyncFn()) {
        let writer = async |_| {
            for _ in 0..PUTS_PER_WRITER {
                put().await;
            }
        };
        join_all((0..WRITERS).map(writer)).await;

        assert_eq!(direct.get(key).await.unwrap().kvs[0].version, WRITERS * PUTS_PER_WRITER);
        // The very last stream may be canceled before its headers are written.
        assert!(self.highest_id.swap(0, SeqCst) >= LAST_ID - 2);
    }
}

async fn forward(client: TcpStream, server: TcpStream, highest_id: Arc<AtomicU32>) {
    let (from_client, to_client) = client.into_split();
    let (from_server, to_server) = server.into_split();
    tokio::select! {
        _ = forward_requests(from_client, to_server, &highest_id) => {}
        _ = forward_responses(from_server, to_client) => {}
    }
}

async fn forward_requests(
    mut client: impl AsyncRead + Unpin,
    mut server: impl AsyncWrite + Unpin,
    highest_id: &AtomicU32,
) -> io::Result<()> {
    let mut preface = [0; 24];
    client.read_exact(&mut preface).await?;
    server.write_all(&preface).await?;
    loop {
        let frame = read_frame(&mut client).await?;
        let id = u32::from_be_bytes(frame[5..9].try_into().unwrap());
        highest_id.fetch_max(id, SeqCst);
        if id != SKIPPED_ID {
            server.write_all(&frame).await?;
        }
    }
}

async fn forward_responses(
    mut server: impl AsyncRead + Unpin,
    mut client: impl AsyncWrite + Unpin,
) -> io::Result<u64> {
    const LENGTH_TYPE_AND_FLAGS: &[u8] = &[0, 0, 5, 2, 0];
    const WEIGHT: &[u8] = &[0];
    let settings = read_frame(&mut server).await?;
    let id = SKIPPED_ID.to_be_bytes();
    let priority = [LENGTH_TYPE_AND_FLAGS, &id, &id, WEIGHT].concat();
    client.write_all(&[settings, priority].concat()).await?;
    tokio::io::copy(&mut server, &mut client).await
}

pub async fn read_frame(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut frame = vec![0; 9];
    from.read_exact(&mut frame).await?;
    let length = u32::from_be_bytes([0, frame[0], frame[1], frame[2]]);
    from.take(length.into()).read_to_end(&mut frame).await?;
    Ok(frame)
}

async fn relay_repeats_unsent_writes(program: &Path) {
    let (cluster, direct) = start(program, 1, &[]).await;
    let proxy = AgingProxy::start(cluster.endpoints().remove(0)).await;
    let config = RelayConfig {
        options: options(),
        tls: None,
        pings_while_idle: false,
        send_bytes_max: usize::MAX,
        receive_bytes_max: usize::MAX,
    };
    let relay = Relay::new(vec![proxy.endpoint.clone()], config).unwrap();
    let call = RelayCall {
        path: PutRequest::PATH,
        safety: Safety::Write,
        token: None,
        requires_leader: false,
        is_urgent: false,
    };
    let request = PutRequest { key: "relayed".into(), ..PutRequest::default() };

    let put = async || {
        relay.unary(call, request.encode_to_vec().into()).await.unwrap();
    };
    proxy.check_puts(&direct, "relayed", put).await;
}

async fn clients_repeat_unsent_writes(program: &Path) {
    let (cluster, direct) = start(program, 1, &[]).await;
    let proxy = AgingProxy::start(cluster.endpoints().remove(0)).await;
    let endpoints = vec![proxy.endpoint.clone()];
    let balanced = connect(endpoints.clone()).await.unwrap();
    let sticky =
        Config { endpoints, options: options(), user: None }.connect().sticky().await.unwrap();

    for (key, client) in [("balanced", balanced), ("sticky", sticky)] {
        let put = async || {
            client.put(key, "").await.unwrap();
        };
        proxy.check_puts(&direct, key, put).await;
    }
}
