//! The output of `revert` and `import`: a line for each change, written after its batch, and the
//! totals.

use std::collections::BTreeMap;

use cli::failure::{ERROR, Failure};
use cli::{errln, write_out};
use display::count;
use undo::{Action, Change, Outcome, Revisions};

use crate::print::json::{Object, base64, string};
use crate::print::key_line;

/// Prints and counts the changes.
#[derive(Default)]
pub struct Report {
    command: &'static str,
    /// The revision at which the current keys were read.
    revision: i64,
    is_dry_run: bool,
    is_json: bool,
    created: u64,
    updated: u64,
    deleted: u64,
    skipped: u64,
    /// The skipped keys that make the command fail, by the reason.
    failures: BTreeMap<&'static str, u64>,
}

impl Report {
    /// Starts the output.
    ///
    /// # Errors
    /// If the write fails.
    pub fn start(
        command: &'static str,
        revisions: Revisions,
        is_dry_run: bool,
        is_json: bool,
    ) -> Result<Self, Failure> {
        let revision = revisions.current;
        if is_json {
            let revisions = match revisions.desired {
                0 => format!(r#""revision":{revision}"#),
                to_revision => format!(r#""to_revision":{to_revision},"revision":{revision}"#),
            };
            write_out(format!(r#"{{{revisions},"dry_run":{is_dry_run},"changes":["#).as_bytes())?;
        }
        Ok(Self { command, revision, is_dry_run, is_json, ..Self::default() })
    }

    /// Prints the changes that have an outcome.
    ///
    /// # Errors
    /// If the write fails.
    pub fn changes(&mut self, changes: &[Change]) -> Result<(), Failure> {
        let mut out = String::new();
        for change in changes {
            let Some(outcome) = &change.outcome else { continue };
            if self.is_json && self.accepted() + self.skipped > 0 {
                out.push(',');
            }
            out += &if self.is_json { json(change, outcome) } else { text(change, outcome) };

            let total = match (outcome, change.action) {
                (Outcome::Accepted, Action::Create) => &mut self.created,
                (Outcome::Accepted, Action::Update) => &mut self.updated,
                (Outcome::Accepted, Action::Delete) => &mut self.deleted,
                _ => &mut self.skipped,
            };
            *total += 1;
            if *outcome == Outcome::Vanished {
                self.created -= 1;
            }
            if let Some(reason) = self.failure(change, outcome) {
                *self.failures.entry(reason).or_default() += 1;
            }
        }
        write_out(out.as_bytes())
    }

    /// Prints the totals, also after a failure, and returns the command's result. `advice` says how
    /// to continue an incomplete run.
    ///
    /// # Errors
    /// That of `outcome`, or else if a key that should be back is not.
    pub fn finish(
        self,
        outcome: Result<(), Failure>,
        advice: Option<String>,
    ) -> Result<(), Failure> {
        let is_complete = outcome.is_ok();
        let totals = match self.is_json {
            true => self.json_totals(is_complete),
            false => self.text_totals(is_complete),
        };
        let printed = write_out(totals.as_bytes());
        if let Some(advice) = advice {
            errln!("The {} is incomplete. {advice}", self.command);
        }

        outcome?;
        printed?;

        let verb = if self.is_dry_run { "would skip" } else { "skipped" };
        let problem =
            |(reason, keys): (_, &u64)| format!("{verb} keys ({}) {reason}", count(*keys));
        let problems = Vec::from_iter(self.failures.iter().map(problem));
        if problems.is_empty() { Ok(()) } else { Err(Failure::new(ERROR, problems.join("; "))) }
    }

    /// Why a change with this outcome makes the command fail, if it does.
    const fn failure(&self, change: &Change, outcome: &Outcome) -> Option<&'static str> {
        Some(match outcome {
            Outcome::OtherUid | Outcome::UnreadableUid => {
                "that exist with another or an unreadable UID"
            }
            _ if self.is_dry_run => return None,
            // This may be a lock that has changed hands, but also the very mistake.
            Outcome::Leased(_) if change.lease != 0 => {
                "that keep their newer values, because another lease holds them; put the old values yourself, or add --deleted-only"
            }
            // A key with a lease belongs to a running client, and ends with that lease.
            Outcome::Accepted | Outcome::Leased(_) | Outcome::LeasedInFile => return None,
            Outcome::LeaseNotFound if matches!(change.action, Action::Create) => return None,
            Outcome::LeaseNotFound => {
                "that keep their newer values, because the old lease is gone; put the old values yourself, or add --deleted-only"
            }
            Outcome::Conflict => {
                "that another client wrote meanwhile; a new run would overwrite them"
            }
            Outcome::TooLarge => "that exceed --max-request-bytes, of etcdctl or of the server",
            Outcome::AfterRefusedPut => "that are deleted only if no put is refused",
            Outcome::Harmful(_) => "that are not safe to write",
            Outcome::Marked => "that still exist, but are marked for deletion",
            Outcome::Vanished => "that were deleted again after their creation",
        })
    }

    const fn accepted(&self) -> u64 {
        self.created + self.updated + self.deleted
    }

    fn json_totals(&self, is_complete: bool) -> String {
        let Self { created, updated, deleted, skipped, .. } = self;
        let accepted = format!(r#""created":{created},"updated":{updated},"deleted":{deleted}"#);
        format!("],{accepted},\"skipped\":{skipped},\"complete\":{is_complete}}}\n")
    }

    fn text_totals(&self, is_complete: bool) -> String {
        if self.accepted() + self.skipped == 0 {
            return if is_complete {
                format!("Nothing to {}.\n", self.command)
            } else {
                String::new()
            };
        }

        let [created, updated, deleted, skipped] =
            [self.created, self.updated, self.deleted, self.skipped].map(count);
        if self.is_dry_run {
            let totals = format!("create {created}, update {updated}, delete {deleted}");
            return format!("\nWould {totals}, skip {skipped}. Add --yes to write the changes.\n");
        }
        let totals = format!("Created {created}, updated {updated}, deleted {deleted}");
        let before = format!("The state before is at revision {}.", self.revision);
        format!("\n{totals}, skipped {skipped}. {before}\n")
    }
}

fn text(change: &Change, outcome: &Outcome) -> String {
    let key = key_line(&change.key);
    let reason = match outcome {
        Outcome::Accepted => return format!("{} {key}\n", change.action.verb()),
        Outcome::LeaseNotFound => format!("lease {:016x} has expired or was revoked", change.lease),
        Outcome::Leased(lease) => format!("it is held by lease {lease:016x}"),
        Outcome::LeasedInFile => "it has a lease in the file".to_owned(),
        Outcome::Conflict => "another client wrote it meanwhile".to_owned(),
        Outcome::TooLarge => "the request is too large".to_owned(),
        Outcome::AfterRefusedPut => "nothing is deleted after a refused put".to_owned(),
        Outcome::Harmful(reason) => reason.clone(),
        Outcome::OtherUid => "it exists with another UID".to_owned(),
        Outcome::UnreadableUid => "it exists with an unreadable UID".to_owned(),
        Outcome::Marked => "it still exists, but is marked for deletion".to_owned(),
        Outcome::Vanished => "it was deleted again after its creation".to_owned(),
    };
    format!("skip   {key}: {reason}\n")
}

fn json(change: &Change, outcome: &Outcome) -> String {
    let skipped = match outcome {
        Outcome::Accepted => "",
        Outcome::LeaseNotFound => "lease_not_found",
        Outcome::Leased(_) | Outcome::LeasedInFile => "leased",
        Outcome::Conflict => "conflict",
        Outcome::TooLarge => "too_large",
        Outcome::AfterRefusedPut => "after_refused_put",
        Outcome::Harmful(_) => "harmful",
        Outcome::OtherUid | Outcome::UnreadableUid => "other_uid",
        Outcome::Marked => "marked",
        Outcome::Vanished => "vanished",
    };
    let object = Object::new().always("key", base64(&change.key));
    let object = object.always("action", string(change.action.verb()));
    object.number("lease", change.lease).text("skipped", skipped).finish()
}
