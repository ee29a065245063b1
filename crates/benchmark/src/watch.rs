//! The watch workload: many watchers of one key, and clients that write to it.
//!
//! Every put produces one event per watcher. A run finishes when all events have arrived.
//!
//! Decoding every event would cost more CPU than a server needs to send it. Readers count the
//! events of a response and decode one, whose latency is recorded for all of them.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use client::Channel;
use client::grpc::etcdserverpb::kv_client::KvClient;
use http::uri::PathAndQuery;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{PutRequest, WatchCreateRequest, WatchRequest};
use proto::mvccpb::Event;
use proto::raw::WatchResponse;
use tokio::sync::{Notify, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::client::Grpc;
use tonic::{Request, Streaming};
use tonic_prost::ProstCodec;

use crate::Arguments;
use crate::latency::Latencies;
use crate::load::Stopwatch;
use crate::report::Report;

const KEY: &[u8] = b"watched";

/// The parameters of the watch workload.
#[derive(Clone, Copy, Debug)]
pub struct WatchOptions {
    /// The number of watch streams.
    pub streams: usize,
    /// The total number of watchers on all streams.
    pub watchers: usize,
    /// The value size in bytes.
    pub val_size: usize,
}

/// What the readers have received so far.
struct Received {
    /// The origin of the timestamps stored in values.
    origin: Instant,
    events: AtomicU64,
    newest_revision: AtomicI64,
    /// Notified when events arrive.
    more: Notify,
}

async fn connect(arguments: &Arguments) -> Result<Vec<Channel>> {
    let mut channels = Vec::new();
    for endpoint in arguments.endpoints_of_connections() {
        let channel = client::connect(endpoint, &client::Options::default()).await;
        channels.push(channel.with_context(|| format!("connect to {endpoint}"))?);
    }
    Ok(channels)
}

/// Creates the watchers, sends the puts and waits for all events.
pub async fn run(arguments: &Arguments, options: WatchOptions) -> Result<Report> {
    let channels = connect(arguments).await?;
    let received = Arc::new(Received {
        origin: Instant::now(),
        events: AtomicU64::new(0),
        newest_revision: AtomicI64::new(0),
        more: Notify::new(),
    });
    let WatchOptions { streams, watchers, .. } = options;
    ensure!(streams > 0 && watchers >= streams, "every stream needs a watch");
    let puts = Puts { warm_up: arguments.warm_up, all: arguments.warm_up + arguments.total };
    let mut readers = Vec::new();
    for number in 0..streams {
        let watches = watchers / streams + usize::from(number < watchers % streams);
        let stream = open(&channels[number % channels.len()], watches).await?;
        readers.push(tokio::spawn(read(stream, Arc::clone(&received), watches as u64, puts)));
    }
    put(arguments, &channels, options, &received, 0..puts.warm_up).await?;
    while received.events.load(Ordering::Acquire) < puts.warm_up * watchers as u64 {
        received.more.notified().await;
    }
    let clock = Stopwatch::start(arguments)?;
    put(arguments, &channels, options, &received, puts.warm_up..puts.all).await?;
    let last_put = Instant::now();
    let mut latencies = Latencies::default();
    for reader in readers {
        latencies.merge(&reader.await.context("a reader panicked")??);
    }
    let drain = Some(last_put.elapsed());
    let cost = clock.stop(arguments)?;
    let newest_revision = received.newest_revision.load(Ordering::Relaxed);
    let requests = arguments.total * watchers as u64;
    Ok(Report { requests, cost, drain, latencies, newest_revision })
}

/// The number of puts to send.
#[derive(Clone, Copy)]
struct Puts {
    warm_up: u64,
    /// Including the warm-up.
    all: u64,
}

/// A watch stream. The server closes it when the sender is dropped.
type Stream = (mpsc::Sender<WatchRequest>, Streaming<WatchResponse>);

/// Opens a stream and waits until `watches` watchers have been created on it.
async fn open(channel: &Channel, watches: usize) -> Result<Stream> {
    let (sender, receiver) = mpsc::channel(16);
    let mut client = Grpc::new(channel.clone()).max_decoding_message_size(usize::MAX);
    let requests = sender.clone();
    // Send concurrently with the reads below: a server may not accept more requests until its
    // responses are read.
    let creates = tokio::spawn(async move {
        for _ in 0..watches {
            let create = WatchCreateRequest { key: KEY.into(), ..WatchCreateRequest::default() };
            let request_union = Some(RequestUnion::CreateRequest(create));
            if sender.send(WatchRequest { request_union }).await.is_err() {
                return;
            }
        }
    });
    client.ready().await?;
    let request = Request::new(ReceiverStream::new(receiver));
    let method = PathAndQuery::from_static("/etcdserverpb.Watch/Watch");
    let mut responses: Streaming<WatchResponse> =
        client.streaming(request, method, ProstCodec::default()).await?.into_inner();
    for _ in 0..watches {
        let response = responses.message().await?.context("the watch stream was closed")?;
        ensure!(response.created && !response.canceled, "refused: {}", response.cancel_reason);
    }
    creates.await.context("the task that creates watches panicked")?;
    Ok((requests, responses))
}

/// Reads all events of a stream and returns the latencies of those after the warm-up.
async fn read(
    stream: Stream,
    received: Arc<Received>,
    watches: u64,
    puts: Puts,
) -> Result<Latencies> {
    let (_requests, mut responses) = stream;
    let mut latencies = Latencies::default();
    let mut events = 0;
    let mut samples = 0;
    while events < puts.all * watches {
        let response = responses.message().await?.context("a watch stream was closed")?;
        ensure!(!response.canceled, "a watch was cancelled: {}", response.cancel_reason);
        let count = response.events.len();
        events += count as u64;
        if count > 0 && events > puts.warm_up * watches {
            // The sample's position rotates, since the first event of a response is the oldest.
            samples += 1;
            let sent_at = sent_at(response.events[samples % count].clone())?;
            latencies.record_many(received.origin.elapsed().saturating_sub(sent_at), count as u64);
        }
        let revision = response.header.map_or(0, |header| header.revision);
        received.newest_revision.fetch_max(revision, Ordering::Relaxed);
        received.events.fetch_add(count as u64, Ordering::Release);
        received.more.notify_one();
    }
    Ok(latencies)
}

fn sent_at(event: Bytes) -> Result<Duration> {
    let kv = proto::decode::<Event>(event)?.kv.context("an event without a key")?;
    let nanos = kv.value.first_chunk().context("an event without a time")?;
    Ok(Duration::from_nanos(u64::from_be_bytes(*nanos)))
}

/// Sends the puts numbered `numbers` from all clients concurrently.
async fn put(
    arguments: &Arguments,
    channels: &[Channel],
    options: WatchOptions,
    received: &Arc<Received>,
    numbers: std::ops::Range<u64>,
) -> Result<()> {
    let next = Arc::new(AtomicU64::new(numbers.start));
    let writers: Vec<_> = (0..arguments.clients.max(1))
        .map(|number| {
            let mut kv = KvClient::new(channels[number % channels.len()].clone());
            let (received, next) = (Arc::clone(received), Arc::clone(&next));
            tokio::spawn(async move {
                while next.fetch_add(1, Ordering::Relaxed) < numbers.end {
                    let nanos = received.origin.elapsed().as_nanos() as u64;
                    let mut value = nanos.to_be_bytes().to_vec();
                    value.resize(options.val_size.max(value.len()), b'v');
                    let value = Bytes::from(value);
                    let put = PutRequest { key: KEY.into(), value, ..PutRequest::default() };
                    kv.put(put).await?;
                }
                Ok::<_, tonic::Status>(())
            })
        })
        .collect();
    for writer in writers {
        writer.await.context("a writer panicked")??;
    }
    Ok(())
}
