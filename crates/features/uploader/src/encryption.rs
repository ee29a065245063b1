//! Keeps a member that lacks `--backup-recipient` from uploading plaintext beside one that has it.
//!
//! Each member of a cluster declares in the store whether it encrypts. Go members, earlier releases
//! and members without a backup declare nothing, so they only get time to upload first.

use std::io::{self, Read as _, Write as _};
use std::time::Duration;

use backup::layout::Timeline;
use env::Monotonic;
use types::MemberId;

use super::Context;

const ENCRYPTED: &[u8] = b"encrypted\n";
const PLAIN: &[u8] = b"plain\n";
/// How long the other members have to join a restored one, and to declare encryption.
const JOIN_WAIT: Duration = Duration::from_secs(60);

/// The answer to a member that wants to upload plaintext, unless it is refused.
#[derive(PartialEq, Eq)]
pub enum Consent {
    /// All other members have declared plain uploads.
    All,
    /// Some have declared nothing.
    NoObjection,
}

/// This member's declaration.
#[derive(Default)]
pub struct Declaration {
    written_at: Option<Monotonic>,
}

impl Declaration {
    /// Writes it once, as soon as the cluster has another member. Returns its age.
    pub fn write(&mut self, context: &Context) -> io::Result<Duration> {
        let source = &context.source;
        if self.written_at.is_none() && !others(context).is_empty() {
            let mut upload = context.store.create(&path(context, source.node.ids().1))?;
            upload.write_all(if source.settings.recipients.encrypts() {
                ENCRYPTED
            } else {
                PLAIN
            })?;
            upload.finish()?;
            self.written_at = Some(source.clock.now());
        }
        Ok(self.written_at.map_or(Duration::ZERO, |at| source.clock.now().since(at)))
    }
}

/// Delays a plain timeline that follows an encrypted one. A restored member is alone at first, so no
/// other member could object.
#[derive(Default)]
pub struct JoinWait {
    since: Option<Monotonic>,
}

impl JoinWait {
    /// Fails until [`JOIN_WAIT`] after the first call.
    pub fn check(&mut self, encrypted: Timeline, now: Monotonic) -> io::Result<()> {
        let since = *self.since.get_or_insert(now);
        if now.since(since) >= JOIN_WAIT {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "refusing to upload plaintext for {JOIN_WAIT:?}, in case a member that encrypts joins: \
             timeline {encrypted} is encrypted, and this member has no --backup-recipient"
        )))
    }
}

/// Reads the other members' declarations. `encryptor` made the last upload, if that was encrypted.
///
/// # Errors
/// If a member encrypts, or the store fails.
pub fn consent_to_plaintext(context: &Context, encryptor: Option<u64>) -> io::Result<Consent> {
    let mut consent = Consent::All;
    for member in others(context) {
        let path = path(context, member);
        let mut text = Vec::new();
        let limit = ENCRYPTED.len() as u64;
        match context.store.open(&path).and_then(|it| it.take(limit).read_to_end(&mut text)) {
            Ok(_) if text == PLAIN => {}
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            // A member without a declaration objects only if it made the last, encrypted upload.
            Err(_) if encryptor != Some(member.get()) => consent = Consent::NoObjection,
            _ => {
                return Err(io::Error::other(format!(
                    "refusing to upload plaintext: member {member} encrypts the backup, and this \
                     member has no --backup-recipient; set that flag on all members or on none"
                )));
            }
        }
    }
    Ok(consent)
}

fn others(context: &Context) -> Vec<MemberId> {
    let node = &context.source.node;
    node.view().cluster.members().map(|it| it.id).filter(|id| *id != node.ids().1).collect()
}

fn path(context: &Context, member: MemberId) -> String {
    format!("members/{}-{member}", context.source.node.ids().0)
}
