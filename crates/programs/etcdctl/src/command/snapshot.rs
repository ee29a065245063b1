//! `snapshot save`. The other subcommands are in `offline`.

use aws_lc_rs::digest::{self, SHA256};
use cli::failure::{BAD_CONNECTION, Failure, INTERRUPTED};
use cli::{Flag, Spec, flags, write_out};
use client::grpc::etcdserverpb::maintenance_client::MaintenanceClient;
use client::{Client, Safety};
use env::SyncStep;
use go_format::go_error_text;
use kv_cli::get::serializable;
use proto::etcdserverpb::{SnapshotRequest, SnapshotResponse};
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use tonic::Streaming;

use super::{offline, signal, snapshot_consistency};
use crate::context::Context;

const CONSISTENCY: Flag<String> =
    Flag::new("consistency", "l: only from a current member; s: without a quorum (oxetcd only)")
        .default("l");

/// The length of the SHA-256 hash that follows the database.
const HASH_BYTES: usize = 32;

/// The database's length is a multiple of this, which makes a missing hash detectable.
const SECTOR_BYTES: usize = 512;

/// Declares the subcommands and their flags.
pub fn spec() -> Spec {
    Spec {
        name: "snapshot",
        elsewhere: &[("list", "etcdutl snapshot list"), ("verify", "etcdutl snapshot verify")],
        summary: "Saves, inspects or restores a copy of a member's database",
        commands: vec![
            offline::restore_spec(),
            Spec {
                name: "save",
                arguments: "<filename>",
                summary: "Writes a member's database to a file",
                details: "Writes a member's database to a file. The file appears only once it is \
                      complete, verified and synced. The member must first confirm that it has \
                      the newest writes; --consistency=s skips that, and so needs no quorum.",
                flags: flags![CONSISTENCY],
                ..Spec::default()
            },
            offline::status_spec(),
        ],
        ..Spec::default()
    }
}

/// Saves a snapshot. Without `--command-timeout`, the transfer has no deadline.
///
/// # Errors
/// If the arguments are invalid, the member may not be current, the request fails, the stream is
/// truncated or does not match its hash, or file I/O fails. No partial file remains.
pub async fn run(context: &Context) -> Result<(), Failure> {
    if context.count() != 1 {
        return Err(Failure::arguments("snapshot save expects one argument <filename>"));
    }
    let endpoints = &context.globals.endpoints;
    if endpoints.len() != 1 {
        let message = format!(
            "snapshot must be requested to one selected node, not multiple [{}]",
            endpoints.join(" ")
        );
        return Err(Failure::new(INTERRUPTED, message));
    }
    let shown = context.positional(0);
    let path = PathBuf::from(std::ffi::OsStr::from_bytes(&shown));
    let is_serializable = serializable(&context.arguments.get(CONSISTENCY))?;

    let dialer = context.dialer(endpoints.clone())?;
    let client = dialer.clone().client().await;
    let client = client.map_err(|error| Failure::from_error(BAD_CONNECTION, error))?;
    let client = client.with_download_connection();
    context.wait_connected(&client).await?;

    let work = save(&client, &path);
    let saved = async {
        // On the connection of the transfer, so that a load balancer passes both to one member.
        if !is_serializable {
            Box::pin(snapshot_consistency::confirm(context, &dialer, &client)).await?;
        }
        if context.globals.command_timeout_given {
            let limit = context.globals.command_timeout;
            let timed_out = |_| Failure::from_error(INTERRUPTED, client::Error::Deadline);
            tokio::time::timeout(limit, work).await.map_err(timed_out)?
        } else {
            work.await
        }
    };
    // A signal drops the transfer, which removes the partial file.
    let version = tokio::select! {
        version = saved => version?,
        code = signal::interrupted() => return Err(Failure::silent(code?)),
    };

    write_out(&[b"Snapshot saved at ", &shown[..], b"\n"].concat())?;
    if !version.is_empty() {
        write_out(format!("Server version {version}\n").as_bytes())?;
    }
    Ok(())
}

/// Saves a snapshot and returns the server's version, which is empty for servers before 3.6.
async fn save(client: &Client, path: &Path) -> Result<String, Failure> {
    let part = PartFile::create(path)?;

    let open = |channel| async move {
        MaintenanceClient::new(channel)
            .max_decoding_message_size(usize::MAX)
            .snapshot(SnapshotRequest {})
            .await
    };
    let chunks = client.call(Safety::Read, open).await;
    let chunks = chunks.map_err(|error| Failure::from_error(INTERRUPTED, error))?;
    let (part, version) = receive(chunks, part).await?;
    part.finish(path)?;
    Ok(version)
}

async fn receive(
    mut chunks: Streaming<SnapshotResponse>,
    mut part: PartFile,
) -> Result<(PartFile, String), Failure> {
    let mut version = String::new();
    loop {
        let chunk = chunks.message().await.map_err(|status| {
            let error = client::Error::from(status);
            Failure::new(INTERRUPTED, format!("could not write snapshot: {error}"))
                .with_cause(error)
        })?;
        let Some(chunk) = chunk else { break };

        if !chunk.version.is_empty() {
            version = chunk.version;
        }
        part.write(&chunk.blob).map_err(|error| {
            Failure::new(INTERRUPTED, format_args!("could not write snapshot: {error}"))
        })?;
    }
    Ok((part, version))
}

/// The `.part` file that is written next to the target. Removed on drop unless it has been renamed.
struct PartFile {
    path: PathBuf,
    file: File,
    hash: digest::Context,
    /// The last bytes received, which are the hash once the stream is complete. They have been
    /// written to the file but not fed to `hash`.
    tail: Vec<u8>,
    length: usize,
    /// The length at the last sync.
    synced: usize,
    sync_step: SyncStep,
    /// The last sync, which overlaps with receiving.
    syncing: Option<JoinHandle<io::Result<Duration>>>,
    renamed: bool,
}

impl PartFile {
    fn create(target: &Path) -> Result<Self, Failure> {
        let mut path = target.as_os_str().to_owned();
        path.push(".part");
        let path = PathBuf::from(path);
        let file =
            OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&path);
        let file = file.map_err(|error| {
            let shown = path.display();
            let message =
                format!("could not open {shown} (open {shown}: {})", go_error_text(&error));
            Failure::new(INTERRUPTED, message)
        })?;

        Ok(Self {
            path,
            file,
            hash: digest::Context::new(&SHA256),
            tail: Vec::new(),
            length: 0,
            synced: 0,
            sync_step: SyncStep::default(),
            syncing: None,
            renamed: false,
        })
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)?;
        self.length += bytes.len();
        self.tail.extend_from_slice(bytes);
        let hashable = self.tail.len().saturating_sub(HASH_BYTES);
        self.hash.update(&self.tail[..hashable]);
        self.tail.drain(..hashable);

        // The last sync's duration sets the size of this step, so it is collected first.
        if self.is_sync_due() || self.syncing.as_ref().is_some_and(JoinHandle::is_finished) {
            self.wait_for_sync()?;
        }
        if self.is_sync_due() {
            let file = self.file.try_clone()?;
            self.syncing = Some(thread::Builder::new().spawn(move || sync(&file))?);
            self.synced = self.length;
        }
        Ok(())
    }

    const fn is_sync_due(&self) -> bool {
        (self.length - self.synced) as u64 >= self.sync_step.bytes()
    }

    fn wait_for_sync(&mut self) -> io::Result<()> {
        if let Some(syncing) = self.syncing.take() {
            let took = syncing.join().expect("a sync does not panic")?;
            self.sync_step.record(took);
        }
        Ok(())
    }

    /// Verifies the hash, syncs the file and renames it to `target`.
    fn finish(mut self, target: &Path) -> Result<(), Failure> {
        let failed = |message: String| Failure::new(INTERRUPTED, message);
        if self.length % SECTOR_BYTES != HASH_BYTES {
            let length = self.length;
            return Err(failed(format!("sha256 checksum not found [bytes: {length}]")));
        }
        if self.hash.clone().finish().as_ref() != self.tail {
            return Err(failed("sha256 checksum does not match what was received".to_owned()));
        }

        // The data is durable before it gets the target's name.
        self.wait_for_sync()
            .and_then(|()| self.file.sync_all())
            .map_err(|error| failed(format!("could not fsync snapshot: {error}")))?;
        std::fs::rename(&self.path, target).map_err(|error| {
            let from = self.path.display();
            let to = target.display();
            failed(format!("could not rename {from} to {to} ({error})"))
        })?;
        self.renamed = true;

        // The rename is durable only after the directory is synced.
        let folder = target.parent().filter(|folder| !folder.as_os_str().is_empty());
        match File::open(folder.unwrap_or(Path::new("."))) {
            // A write-only directory cannot be opened, so it cannot be synced.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
            folder => folder
                .and_then(|folder| folder.sync_all())
                .map_err(|error| failed(format!("could not fsync the directory: {error}"))),
        }
    }
}

impl Drop for PartFile {
    fn drop(&mut self) {
        if !self.renamed {
            // Best effort: `drop` cannot report an error.
            let _ = std::fs::remove_file(&self.path);
        }
    }
}

/// Syncs a file and returns how long that took. Afterwards the file leaves the OS cache, which a
/// member on the same machine needs more.
fn sync(file: &File) -> io::Result<Duration> {
    let start = Instant::now();
    file.sync_data()?;
    let took = start.elapsed();
    // This is only advice, so a failure is harmless.
    let _ = env::os::forget_cached(file, 0, None);
    Ok(took)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn folder(name: &str) -> PathBuf {
        let folder = std::env::temp_dir().join(format!("snapshot-{}-{name}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        folder
    }

    fn stream(database: &[u8]) -> Vec<u8> {
        [database, digest::digest(&SHA256, database).as_ref()].concat()
    }

    #[test]
    fn complete_stream_is_saved_for_any_chunk_size() {
        let folder = folder("whole");
        let bytes = stream(&[7; 1024]);
        for size in [1, 31, 32, 33, 1000, 4096] {
            let target = folder.join(size.to_string());
            let mut part = PartFile::create(&target).unwrap();
            bytes.chunks(size).for_each(|chunk| part.write(chunk).unwrap());
            part.finish(&target).unwrap();
            assert_eq!(std::fs::read(&target).unwrap(), bytes);
        }
        assert_eq!(std::fs::read_dir(&folder).unwrap().count(), 6);
        std::fs::remove_dir_all(folder).unwrap();
    }

    #[test]
    fn stream_that_is_synced_on_the_way_is_saved() {
        let folder = folder("synced");
        let bytes = stream(&vec![7; 6 << 20]);
        let target = folder.join("db");
        let mut part = PartFile::create(&target).unwrap();
        bytes.chunks(1 << 20).for_each(|chunk| part.write(chunk).unwrap());
        assert!(part.synced > 0);
        part.finish(&target).unwrap();
        assert!(std::fs::read(&target).unwrap() == bytes);
        std::fs::remove_dir_all(folder).unwrap();
    }

    #[test]
    fn slow_sync_postpones_the_next_one() {
        let folder = folder("slow");
        let mut part = PartFile::create(&folder.join("db")).unwrap();
        part.syncing = Some(thread::spawn(|| Ok(Duration::from_millis(30))));

        part.write(&vec![7; 3 << 20]).unwrap();
        assert_eq!(part.synced, 0);
        part.write(&vec![7; 1 << 20]).unwrap();
        assert_eq!(part.synced, 4 << 20);
        std::fs::remove_dir_all(folder).unwrap();
    }

    #[test]
    fn corrupt_or_truncated_stream_leaves_no_file() {
        let folder = folder("damaged");
        let target = folder.join("db");
        let mut corrupt = stream(&[7; 1024]);
        corrupt[100] ^= 1;
        for (bytes, expected) in [
            (corrupt, "sha256 checksum does not match what was received"),
            (stream(&[7; 1024])[..1024].to_vec(), "sha256 checksum not found [bytes: 1024]"),
            (Vec::new(), "sha256 checksum not found [bytes: 0]"),
        ] {
            let mut part = PartFile::create(&target).unwrap();
            part.write(&bytes).unwrap();
            assert_eq!(part.finish(&target).unwrap_err().message(), expected);
            assert_eq!(std::fs::read_dir(&folder).unwrap().count(), 0);
        }
        std::fs::remove_dir_all(folder).unwrap();
    }
}
