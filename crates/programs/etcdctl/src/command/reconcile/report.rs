//! The output of `revert` and `import`: a line for each change, written after its batch, and the
//! totals.

use cli::failure::{ERROR, Failure};
use cli::{errln, write_out};
use display::count;

use super::diff::{Action, Change, Outcome};
use crate::print::json::{Object, base64, string};
use crate::print::key_line;

/// The revisions at which the two sides were read.
#[derive(Clone, Copy)]
pub struct Revisions {
    pub current: i64,
    /// 0 for a file.
    pub desired: i64,
}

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
    /// The skipped keys that make the command fail.
    conflicts: u64,
    too_large: u64,
    after_refused_put: u64,
    other_uids: u64,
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
            self.conflicts += u64::from(*outcome == Outcome::Conflict);
            self.too_large += u64::from(*outcome == Outcome::TooLarge);
            self.after_refused_put += u64::from(*outcome == Outcome::AfterRefusedPut);
            self.other_uids += u64::from(matches!(outcome, Outcome::OtherUid(_)));
        }
        write_out(out.as_bytes())
    }

    /// Prints the totals, also after a failure, and returns the command's result. `advice` says how
    /// to continue an incomplete run.
    ///
    /// # Errors
    /// That of `outcome`, or else if a key was skipped for a conflict or for its size.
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

        let mut problems = Vec::new();
        for (keys, reason) in [
            (self.conflicts, "that another client wrote meanwhile; a new run would overwrite them"),
            (self.too_large, "that exceed --max-request-bytes, of etcdctl or of the server"),
            (self.after_refused_put, "that are deleted only if no put is refused"),
            (
                self.other_uids,
                "that exist with another or an unreadable UID, and were left as they are",
            ),
        ] {
            if keys > 0 {
                problems.push(format!("skipped keys ({}) {reason}", count(keys)));
            }
        }
        if problems.is_empty() { Ok(()) } else { Err(Failure::new(ERROR, problems.join("; "))) }
    }

    /// The keys that were deleted, or in a dry run would be.
    pub const fn deleted(&self) -> u64 {
        self.deleted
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
        Outcome::OtherUid(which) => format!("it exists with {which} UID"),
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
        Outcome::OtherUid(_) => "other_uid",
    };
    let object = Object::new().always("key", base64(&change.key));
    let object = object.always("action", string(change.action.verb()));
    object.number("lease", change.lease).text("skipped", skipped).finish()
}
