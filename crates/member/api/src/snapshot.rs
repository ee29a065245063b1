//! `Maintenance.Snapshot`: a consistent copy of the database file in chunks, followed by its
//! SHA-256.
//!
//! Invariants: the chunks are exactly the file of one committed state; a caller that does not read
//! for [`SEND_TIMEOUT`] stops pinning the file's pages, and sooner if the database needs them.

use std::pin::pin;
use std::time::Duration;

use aws_lc_rs::digest::{self, SHA256};
use backend::Image;
use backend::schema::{Bucket, storage_version as row};
use bytes::{Bytes, BytesMut};
use go_format::GoDuration;
use node::Node;
use proto::error::Code;
use proto::etcdserverpb as pb;
use tokio::sync::mpsc;

use crate::Server;
use crate::authorize::{Principal, certificate_name};
use crate::read::unreadable;
use service::{Error, Replies, stream};

/// The size of a message's chunk (etcd's `snapshotSendBufferSize`).
const CHUNK_BYTES: usize = 32 << 10;
/// The size of one read from the file. Each is a trip to another thread, which is slow on busy
/// cores.
const READ_BYTES: usize = 16 * CHUNK_BYTES;
/// The most messages buffered for the caller.
const MESSAGES_MAX: usize = 4;
/// How long a caller may take to read a message. Go has no limit; this one exists because the
/// database grows while an abandoned snapshot pins its pages.
const SEND_TIMEOUT: Duration = Duration::from_mins(10);
/// Replaces [`SEND_TIMEOUT`] while the database needs the pinned pages, except under `NOSPACE`.
const STALLED_AFTER: Duration = Duration::from_millis(500);
/// How often a blocked send checks both limits.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

type Sender = mpsc::Sender<Result<pb::SnapshotResponse, Error>>;

pub(crate) async fn open(
    server: &Server,
    principal: &Principal<'_>,
    _: pb::SnapshotRequest,
) -> Result<Replies<pb::SnapshotResponse>, Error> {
    let state = server.node.maintenance().committed_snapshot().await?.state;
    let stored = state.get(Bucket::Meta, row::KEY);
    let stored = stored.map_err(|error| unreadable(&server.node, &error))?;
    let version = stored.and_then(|stored| row::decode(&stored));
    let version = version.map_or_else(String::new, |version| version.to_string());

    // While auth is off, the caller has no user. If auth is enabled during the transfer, the name
    // in its certificate is checked.
    let mut identity = principal.identity.clone();
    if identity.user.is_empty() {
        certificate_name(principal.caller).clone_into(&mut identity.user);
    }
    let transfer = Transfer {
        server: server.clone(),
        identity,
        image: state.image(),
        digest: digest::Context::new(&SHA256),
        version,
    };

    let (sender, replies) = stream::replies_of(MESSAGES_MAX);
    server.spawn_producer(
        sender.clone(),
        Box::pin(async move {
            if let Err(error) = transfer.send(&sender).await {
                tracing::warn!(%error, "failed to send database snapshot to client");
                // The file is already released, so it is harmless if the caller never reads this.
                let _ = sender.send(Err(error)).await;
            }
        }),
    );
    Ok(replies)
}

/// A snapshot transfer in progress.
struct Transfer {
    server: Server,
    /// Needs the root role until the last block is read.
    identity: ::auth::Identity,
    image: Image,
    digest: digest::Context,
    version: String,
}

impl Transfer {
    async fn send(self, sender: &Sender) -> Result<(), Error> {
        let node = &self.server.node.clone();
        let start = node.now();
        let version = self.version.clone();
        let total = self.image.len();
        tracing::info!("total-bytes" = total, "storage-version" = %version,
            size = display::size(total), "sending database snapshot to client");

        // Each block is sent while the next one is read.
        let (mut transfer, mut block) = self.read().await?;
        while !block.is_empty() {
            let later = transfer.image.remaining();
            let sending = send_block(node, sender, &version, block, later);
            let (read, client) = tokio::join!(biased; transfer.read(), sending);
            if client? == Client::Disconnected {
                return Ok(());
            }
            (transfer, block) = read?;
        }

        // The last message is the file's SHA-256, which a restore verifies.
        let digest = transfer.digest.finish();
        send(node, sender, &version, 0, Bytes::copy_from_slice(digest.as_ref())).await?;

        let took = node.now().since(start);
        node.metrics().storage.snapshot_sent(took);
        tracing::info!("total-bytes" = total, "storage-version" = %version,
            size = display::size(total), took = %GoDuration::from(took),
            "successfully sent database snapshot to client");
        Ok(())
    }

    /// Reads the next block of the file, which is empty at its end.
    async fn read(mut self) -> Result<(Self, Bytes), Error> {
        let server = self.server.clone();
        server.node.view().auth.check_admin(&self.identity).map_err(proto::error::Error::from)?;

        // Allocated on the thread that frees it: the allocator retains memory that is freed by
        // another thread.
        let mut block = BytesMut::zeroed(READ_BYTES);
        let reading = move || {
            let filled = self.image.read(&mut block);
            let filled = filled.map_err(|error| unreadable(&self.server.node, &error))?;
            block.truncate(filled);
            self.digest.update(&block);
            Ok::<_, Error>((self, block.freeze()))
        };
        let (transfer, block) = server.spawn_large_read(reading).await??;
        if block.is_empty() && transfer.image.remaining() > 0 {
            return Err(Error::new(Code::Internal, "the database file is shorter than expected"));
        }
        Ok((transfer, block))
    }
}

/// Whether the client still reads the stream.
#[derive(PartialEq, Eq)]
enum Client {
    Connected,
    Disconnected,
}

async fn send(
    node: &Node,
    sender: &Sender,
    version: &str,
    remaining_bytes: u64,
    blob: Bytes,
) -> Result<Client, Error> {
    let version = version.to_owned();
    let message = pb::SnapshotResponse { header: None, remaining_bytes, blob, version };
    let mut sending = pin!(sender.send(Ok(message)));
    let mut idle = Duration::ZERO;
    while idle < SEND_TIMEOUT {
        if let Ok(sent) = tokio::time::timeout(CHECK_INTERVAL, &mut sending).await {
            return Ok(if sent.is_ok() { Client::Connected } else { Client::Disconnected });
        }

        idle += CHECK_INTERVAL;
        // Under the alarm nothing is left to prevent, and an operator may want a backup first.
        let has_alarm = || node.view().alarms.is_active(pb::AlarmType::Nospace);
        if idle >= STALLED_AFTER && node.maintenance().needs_held_pages() && !has_alarm() {
            let text = "the client stopped reading the snapshot, and the database needs its space";
            return Err(Error::new(Code::Aborted, text));
        }
    }
    Err(Error::new(Code::DeadlineExceeded, "timed out sending the snapshot to the client"))
}

/// Sends a block in message-sized chunks. `later` bytes of the file follow it.
async fn send_block(
    node: &Node,
    sender: &Sender,
    version: &str,
    mut block: Bytes,
    later: u64,
) -> Result<Client, Error> {
    while !block.is_empty() {
        let blob = block.split_to(block.len().min(CHUNK_BYTES));
        let remaining_bytes = later + block.len() as u64;
        if send(node, sender, version, remaining_bytes, blob).await? == Client::Disconnected {
            return Ok(Client::Disconnected);
        }
    }
    Ok(Client::Connected)
}
