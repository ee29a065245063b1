//! The work that may take minutes, and so runs beside the uploader's rounds.

use std::io::{self, Write};

use backend::Committed;
use backup::StateHash;
use backup::layout::{self, Checksum, Head, Object, Timeline};
use sha2::{Digest as _, Sha256};
use wal::EntryId;

use super::check::{Check, Checked, Loss};
use super::retention::Expiry;
use super::schedule::Cause;
use super::{Context, Source};

/// The size of one read from the database file.
const BLOCK_BYTES: usize = 512 << 10;

/// What a job does.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Kind {
    /// Uploads a full snapshot, then hashes the state.
    Full,
    /// Removes the objects that no retained point needs.
    Expire,
    /// Hashes the state, so that `snapshot verify` checks the logs too.
    Hash,
    /// Checks that the store still restores the newest point.
    Check,
}

/// Work that the uploader has handed out. It hands out no more until it has the result.
pub struct Job {
    pub(super) kind: Kind,
    pub(super) timeline: Timeline,
    pub(super) head: Head,
    /// Set for a full snapshot that no client requested.
    pub(super) cause: Option<Cause>,
    pub(super) expiry: Expiry,
    pub(super) check: Check,
}

/// The result of a [`Job`].
#[derive(Default)]
pub struct Done {
    pub(super) full: Option<(Object, Checksum)>,
    pub(super) hash: Option<StateHash>,
    pub(super) checked: Option<Checked>,
    pub(super) expired: Option<Expiry>,
    pub(super) error: Option<String>,
}

impl Done {
    /// The result of a job's panic, which may have left the pages marked as pinned.
    pub(crate) fn after_panic(source: &Source, message: &str) -> Self {
        source.set_pinned(false);
        Self { error: Some(format!("a job panicked: {message}")), ..Self::default() }
    }
}

impl Job {
    /// Blocks until the job has finished or failed.
    pub fn run(self, context: &mut Context) -> Done {
        let Self { kind, timeline, .. } = self;
        let mut done = Done::default();

        // Each step stores its result at once, so a full snapshot counts even if its hash fails.
        let (action, result) = match kind {
            Kind::Full => (
                "upload a full snapshot",
                self.upload_full(context).and_then(|full| {
                    done.full = Some(full);
                    hash_state(context, &mut done)
                }),
            ),
            Kind::Expire => (
                "remove expired objects",
                self.expiry.run(&*context.store, timeline).map(|it| done.expired = Some(it)),
            ),
            Kind::Hash => ("hash the state", hash_state(context, &mut done)),
            Kind::Check => ("check the backup", self.check(context, &mut done)),
        };

        Done { error: result.err().map(|error| format!("{action}: {error}")), ..done }
    }

    fn upload_full(&self, context: &mut Context) -> io::Result<(Object, Checksum)> {
        if let Some(Cause::Extra(reason)) = self.cause {
            tracing::info!(reason, "uploading a full backup before its interval is over");
        }

        let state = context.committed()?;
        let start = context.source.clock.now();
        let time_ms = context.source.time_ms();
        let last = EntryId { index: state.position().index, term: state.position().term };
        let full = Object {
            link: context.last_request(self.head.link, last)?,
            // Another member's clock may have dated the head, and times must not go back.
            time_ms: time_ms.max(self.head.time_ms),
            revision: mvcc::Store::revision_of(&state).map_err(io::Error::other)?,
            after: None,
            encrypted: context.source.settings.recipients.encrypts(),
        };

        let source = &*context.source;
        let path = self.timeline.path(full);
        let bytes = state.size();

        // `state` pins the database's pages. The callback runs at most once, and takes `state` to
        // release the pages before the store completes the object.
        let mut state = Some(state);
        source.set_pinned(true);
        let written =
            layout::write(&*context.store, &path, bytes, &source.settings.recipients, &mut |out| {
                let copied = match state.take() {
                    Some(state) => copy(source, &state, out),
                    None => Ok(()),
                };
                source.set_pinned(false);
                copied
            });
        // The write may have failed before it ran the callback.
        source.set_pinned(false);
        let checksum = written?;

        let took = go_format::GoDuration::from(source.clock.now().since(start));
        tracing::info!(object = path, revision = full.revision, "db-size-bytes" = bytes, %took,
            "uploaded a full backup");
        Ok((full, checksum))
    }

    fn check(&self, context: &Context, done: &mut Done) -> io::Result<()> {
        let checked =
            done.checked.insert(self.check.run(&*context.store, self.timeline, &self.head)?);
        let Some(Loss { reason, .. }) = &checked.loss else { return Ok(()) };
        Err(io::Error::other(format!("the newest point is not restorable: {reason}")))
    }
}

/// Adds the hash of the member's current state to `done`.
fn hash_state(context: &Context, done: &mut Done) -> io::Result<()> {
    done.hash = Some(StateHash::of(&context.source.node.view()).map_err(io::Error::other)?);
    Ok(())
}

/// Writes the database file and its SHA-256, as `Maintenance.Snapshot` does.
fn copy(source: &Source, state: &Committed, out: &mut dyn Write) -> io::Result<()> {
    let mut image = state.image();
    let mut digest = Sha256::new();
    let mut block = vec![0; BLOCK_BYTES];

    while image.remaining() > 0 {
        if let Some(reason) = source.overgrown() {
            return Err(io::Error::other(reason));
        }
        let filled = image.read(&mut block).map_err(io::Error::other)?;
        if filled == 0 {
            return Err(io::Error::other("the database file is shorter than expected"));
        }
        digest.update(&block[..filled]);
        out.write_all(&block[..filled])?;
    }

    // The data may have come into doubt during the copy. The error discards the object.
    source.check_trusted()?;
    out.write_all(&digest.finalize())
}
