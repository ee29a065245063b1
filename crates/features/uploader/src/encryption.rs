//! Keeps a member that lacks `--backup-recipient` from uploading plaintext beside one that has it.
//!
//! Each member of a cluster declares in the store whether it encrypts. Go members, earlier releases
//! and members without a backup declare nothing, so they only get time to upload first.

use std::io::{self, Read as _, Write as _};
use std::time::Duration;

use backup::layout::{Head, Ledger, Reason, Recipients};
use env::Monotonic;
use types::MemberId;

use super::Context;
use super::role::{RETRY_MAX, UNKNOWN_INTERVALS};
use super::timeline::{Finder, Found};

const ENCRYPTED: &[u8] = b"encrypted\n";
const PLAIN: &[u8] = b"plain\n";
/// How long other members have to declare encryption before a plain timeline starts: a retry of
/// their round and this margin, but at least the minimum.
const DECLARATION_MARGIN: Duration = Duration::from_secs(1);
const DECLARATION_WAIT_MIN: Duration = Duration::from_secs(3);
/// How long the other members have to join a restored one, and to declare encryption.
const JOIN_WAIT: Duration = Duration::from_secs(60);
/// The time between rounds that wait for other members to start.
pub const START_POLL: Duration = Duration::from_millis(500);

/// Whether a member may upload, unless that is refused.
#[derive(Clone, Copy)]
pub enum Permission {
    Granted,
    /// Not before a round after this time.
    After(Duration),
    /// Only if no member that has declared nothing continues the encrypted timeline.
    IfHeadStops,
}

/// This member's declaration, and its waits for those of the others.
#[derive(Default)]
pub struct Encryption {
    declared_at: Option<Monotonic>,
    /// Whether the last round found the member's timeline, and whether that was ever encrypted.
    had_timeline: bool,
    was_encrypted: bool,
    join_wait_since: Option<Monotonic>,
}

impl Encryption {
    /// Writes the declaration, also if the store has it.
    pub fn declare(&mut self, context: &Context) -> io::Result<()> {
        let source = &context.source;
        let mut upload = context.store.create(&path(context, source.node.member_id()))?;
        upload.write_all(if source.settings.recipients.encrypts() { ENCRYPTED } else { PLAIN })?;
        upload.finish()?;
        self.declared_at.get_or_insert(source.clock.now());
        Ok(())
    }

    /// Declares as soon as the cluster has another member. Fails if plain uploads are refused.
    pub fn permission(
        &mut self,
        context: &Context,
        finder: &Finder,
        found: Found,
    ) -> io::Result<Permission> {
        let head = found.own().map(|(_, head)| head);
        let encryptor = head.filter(|it| finder.ledger.is_encrypted(it)).map(|it| it.member);
        // The declaration may have been removed with the timeline.
        self.declared_at.take_if(|_| self.had_timeline && head.is_none());
        self.had_timeline = head.is_some();
        self.was_encrypted |= encryptor.is_some();

        let is_due = self.declared_at.is_none() && !others(context).is_empty();
        let declared = if is_due { self.declare(context) } else { Ok(()) };
        let settings = &context.source.settings;
        // A full store must not hold up an existing timeline, whose expiry makes room.
        if settings.recipients.encrypts() || (head.is_some() && encryptor.is_none()) {
            return Ok(Permission::Granted);
        }
        if head.is_some() {
            let is_agreed = have_all_declared_plain(context, encryptor)?;
            return Ok(if is_agreed { Permission::Granted } else { Permission::IfHeadStops });
        }

        declared?;
        let is_agreed = have_all_declared_plain(context, None)?;
        let now = context.source.clock.now();
        // A restored member is alone at first, so no other member could object.
        if let Some(encrypted) = finder.newest_if_encrypted(context)?
            && now.since(*self.join_wait_since.get_or_insert(now)) < JOIN_WAIT
        {
            return Err(io::Error::other(format!(
                "refusing to upload plaintext for {JOIN_WAIT:?}, in case a member that encrypts \
                 joins: timeline {encrypted} is encrypted, and this member has no --backup-recipient"
            )));
        }

        // A new timeline starts only after the other members have had time to declare encryption.
        let retry = settings.log_interval.min(RETRY_MAX) + DECLARATION_MARGIN;
        let takeover = settings.log_interval * UNKNOWN_INTERVALS;
        let wait = if self.was_encrypted { takeover } else { retry }.max(DECLARATION_WAIT_MIN);
        let left = (self.declared_at.unwrap_or(now) + wait).since(now).min(START_POLL);
        Ok(if is_agreed || left.is_zero() { Permission::Granted } else { Permission::After(left) })
    }
}

/// Why the `own` keys need a new full snapshot after `head`, if they do.
pub fn change_of_keys(own: &Recipients, head: &Head, ledger: &Ledger) -> Option<Reason> {
    match &ledger.keys {
        Some(keys) => (*keys != own.fingerprint()).then_some(Reason::ChangedKeys),
        None if ledger.is_encrypted(head) != own.encrypts() => Some(Reason::ChangedKeys),
        None => own.encrypts().then_some(Reason::UnknownKeys),
    }
}

/// Reads the other members' declarations. `encryptor` made the last upload, if that was encrypted.
///
/// # Errors
/// If a member encrypts, or the store fails.
fn have_all_declared_plain(context: &Context, encryptor: Option<u64>) -> io::Result<bool> {
    let mut have_all = true;
    for member in others(context) {
        let path = path(context, member);
        let mut text = Vec::new();
        let limit = ENCRYPTED.len() as u64;
        match context.store.open(&path).and_then(|it| it.take(limit).read_to_end(&mut text)) {
            Ok(_) if text == PLAIN => {}
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            // A member without a declaration objects only if it made the last, encrypted upload.
            Err(_) if encryptor != Some(member.get()) => have_all = false,
            _ => {
                return Err(io::Error::other(format!(
                    "refusing to upload plaintext: member {member} encrypts the backup, and this \
                     member has no --backup-recipient; set that flag on all members or on none"
                )));
            }
        }
    }
    Ok(have_all)
}

fn others(context: &Context) -> Vec<MemberId> {
    let node = &context.source.node;
    node.view().cluster.members().map(|it| it.id).filter(|id| *id != node.member_id()).collect()
}

fn path(context: &Context, member: MemberId) -> String {
    format!("members/{}-{member}", context.source.node.cluster_id())
}
