//! `space reclaim`: compacts, defragments one member at a time, and disarms NOSPACE.
//!
//! Invariants: at most one voter defragments at a time, so the command stops at the first that
//! fails; the alarm stays active while a reachable member is known to be full.

use cli::failure::{ERROR, Failure};
use cli::{Flag, Spec, flags, write_out};
use client::{Client, EtcdError};
use display::{duration, human_size, size};
use doctor::collect::Refusal;
use doctor::{DiskShortage, QUOTA_CRITICAL_PERCENT, QUOTA_WARNING_PERCENT};
use futures_util::future::join_all;
use proto::etcdserverpb::{AlarmType, StatusResponse};
use proto::oxetcd::v1::SpaceRequest;
use proto::status_error::StatusError;
use std::time::Instant;

use super::print::{member_object, with_usage};
use super::usage::{Usage, disks_raise_alarm};
use super::{leader_last, measure};
use crate::context::{Context, Dialer};
use crate::members::{self, Link, Member, describe};
use crate::print::json::{Object, array};
use crate::split;

const KEEP: Flag<u64> = Flag::new("keep", "number of most recent revisions whose history is kept");
const DRY_RUN: Flag<bool> = Flag::new("dry-run", "print the steps without changing anything");

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "reclaim",
        arguments: "[options]",
        summary: "Discards the history, defragments each member and disarms NOSPACE",
        details: "\
Compacts the history, defragments one member at a time with the leader last, and disarms the NOSPACE
alarm. Live keys are not changed. Old revisions can no longer be read or watched, except those of
--keep. A Go member delays its requests while it defragments; an oxetcd member serves them.

The command fails, and leaves the alarm active, if a member still uses 95% of its quota or no quorum
has disk space. It also fails if a member is down, after it has done the rest. Compaction and
defragmentation have no timeout unless --command-timeout is given.",
        examples: &["etcdctl space reclaim --dry-run", "etcdctl space reclaim --keep=1000"],
        flags: flags![KEEP, DRY_RUN],
        ..Spec::default()
    }
}

/// The state of one run.
struct Reclaim<'a> {
    context: &'a Context,
    dialer: &'a Dialer,
    is_json: bool,
    is_dry: bool,
    /// The revision to compact to; `None` if `--keep` covers the whole history.
    revision: Option<i64>,
    /// The JSON object of each member that has been handled.
    members: Vec<String>,
    /// The members that have been handled, with their usage afterwards.
    usages: Vec<(&'a Member, Usage)>,
    /// The IDs of the learners that could not be defragmented.
    skipped_learners: Vec<u64>,
    has_disarmed: bool,
}

/// Runs the command.
///
/// # Errors
/// If a step fails, a member is down, or the remaining data does not fit.
pub async fn run(context: &Context) -> Result<(), Failure> {
    if context.count() != 0 {
        return Err(Failure::arguments("space reclaim command accepts no arguments"));
    }
    let is_json = context.is_json()?;

    let dialer = context.dialer(context.globals.endpoints.clone())?;
    split::warn(context).await?;
    let members = members::discover(context, &dialer).await?;

    let mut reclaim = Reclaim {
        context,
        dialer: &dialer,
        is_json,
        is_dry: context.arguments.get(DRY_RUN),
        revision: None,
        members: Vec::new(),
        usages: Vec::new(),
        skipped_learners: Vec::new(),
        has_disarmed: false,
    };
    let outcome = reclaim.all_steps(&members).await;

    // The JSON is printed after a failure too, with the steps that were done.
    if is_json {
        let object = Object::new()
            .always("dry_run", reclaim.is_dry)
            .maybe("compact_revision", reclaim.revision.map(|revision| revision.to_string()))
            .always("members", array(reclaim.members))
            .always("disarmed", reclaim.has_disarmed)
            .text("error", outcome.as_ref().err().map_or("", Failure::message));
        write_out((object.finish() + "\n").as_bytes())?;
    }
    outcome
}

fn failed(step: &str, error: client::Error) -> Failure {
    Failure::new(ERROR, format!("failed to {step}: {}", describe(&error))).with_cause(error)
}

impl<'a> Reclaim<'a> {
    async fn all_steps(&mut self, members: &'a [Member]) -> Result<(), Failure> {
        let reachable = leader_last(members);
        let voters = reachable.iter().rev().filter(|(member, _)| !member.info.is_learner);
        let with_leader = voters.map(|(_, link)| link).filter(|link| link.status.leader != 0);
        let Some(main) = with_leader.min_by_key(|link| !members::is_in_service(&link.status))
        else {
            return Err(Failure::new(ERROR, "no reachable voter has a leader; run etcdctl doctor"));
        };
        let was_active = StatusError::all(&main.status).any(|it| it.is_alarm(AlarmType::Nospace));
        let client = self.client_of(main).await?;
        // Go 3.5 lets any caller compact. Without root, the history would be gone for nothing.
        let root_check =
            client.with_timeout(self.context.globals.command_timeout).user_list().await;
        root_check.map_err(|error| failed("check for the root role", error))?;

        // A member that is short of space releases pages as soon as it has compacted.
        let available = join_all(reachable.iter().map(|(_, link)| self.available(link))).await;
        self.compact(&client, main.revision()).await?;
        for ((member, link), available) in reachable.into_iter().zip(available) {
            self.defragment(member, link, available).await?;
        }

        let mut down = Vec::new();
        for member in members {
            let Err(Refusal { reason, .. }) = &member.link else { continue };
            self.say(format!("Skipped {}: {reason}", member.label()))?;
            self.members.push(member_object(member).text("error", reason).finish());
            down.push(member.label());
        }

        // The alarm is disarmed only if no member would raise it again at once.
        if self.is_dry {
            self.predict(members).await?;
        } else {
            self.check_disks(members)?;
            self.check_fit()?;
        }
        self.disarm(&client, was_active).await?;

        if down.is_empty() {
            return Ok(());
        }
        let advice = "run the command again when it is back, or it may raise NOSPACE. A learner that \
                      advertises the URL of a voter needs its own in --endpoints";
        Err(Failure::new(ERROR, format!("{} could not be reached; {advice}", down.join(", "))))
    }

    async fn client_of(&self, link: &Link) -> Result<Client, Failure> {
        self.dialer.only(&link.endpoint).client().await.map_err(|error| failed("log in", error))
    }

    /// Prints a line of the simple format.
    fn say(&self, line: impl AsRef<str>) -> Result<(), Failure> {
        if self.is_json { Ok(()) } else { write_out(format!("{}\n", line.as_ref()).as_bytes()) }
    }

    async fn compact(&mut self, client: &Client, current: i64) -> Result<(), Failure> {
        let keep = self.context.arguments.get(KEEP);
        let revision = current.saturating_sub_unsigned(keep);
        if revision < 1 {
            return self.say(format!("Nothing to compact: the newest revision is {current}."));
        }

        let line = match self.is_dry {
            true => format!("Would compact the history to revision {revision} of {current}."),
            false => match self.context.timed_if_given(client.compact_physical(revision)).await {
                Ok(_) => format!("Compacted the history to revision {revision}."),
                Err(error) if error.known() == Some(EtcdError::Compacted) => {
                    crate::restored::note_compaction(self.context, client).await;
                    format!("The history up to revision {revision} is already compacted.")
                }
                Err(error) => return Err(failed("compact", error)),
            },
        };

        self.revision = Some(revision);
        self.say(line)
    }

    /// The free space on the volume of a member's database, if the member reports it in time.
    async fn available(&self, link: &Link) -> Option<u64> {
        if self.is_dry {
            return None;
        }
        let check = self.context.timed(link.client.self_check(&link.endpoint)).await.ok()?;
        check.database_volume?.available_bytes
    }

    /// After a defragmentation in place, prints and returns the free space that the volume has
    /// gained.
    async fn measure_gain(
        &self,
        link: &Link,
        usage: &Usage,
        available_before: Option<u64>,
    ) -> Result<Option<u64>, Failure> {
        if !usage.is_sparse() {
            return Ok(None);
        }
        let Some(before) = available_before else { return Ok(None) };
        let Some(after) = self.available(link).await else { return Ok(None) };
        let gain = after.saturating_sub(before);
        self.say(format!("Its file system gained {}, and has {} free.", size(gain), size(after)))?;

        if usage.shortage.is_some() && gain < usage.free.unsigned_abs() / 2 {
            self.say(
                "The other pages were released earlier, or the file system keeps their space. \
                 Btrfs does that, and so do snapshots of a volume.",
            )?;
        }
        Ok(Some(gain))
    }

    async fn defragment(
        &mut self,
        member: &'a Member,
        link: &Link,
        available_before: Option<u64>,
    ) -> Result<(), Failure> {
        let label = member.label();
        let before = Usage::found(self.context, member).await;
        let before = before.map_err(|reason| Failure::new(ERROR, reason))?;

        let object = member_object(member);
        let (after, object) = if self.is_dry {
            let free = human_size(before.free);
            self.say(format!("Would defragment {label}: {}, {free} free.", before.text()))?;
            (before, object.always("defragmented", false))
        } else {
            let start = Instant::now();
            match self.rewrite(link).await {
                Ok(status) => {
                    let after = Usage::new(&status, before.quota);
                    let took = duration(start.elapsed());
                    let from = human_size(before.file);
                    self.say(match after.is_sparse() {
                        true => format!(
                            "Released the free pages of {label} in {took}: up to {} of {}. Its disk \
                             has no room for a copy, so the file keeps its size.",
                            human_size(after.free),
                            after.text()
                        ),
                        false => {
                            format!("Defragmented {label} in {took}: {from} -> {}.", after.text())
                        }
                    })?;
                    let gain = self.measure_gain(link, &after, available_before).await?;
                    let object = object
                        .always("defragmented", true)
                        .always("size_before", before.file)
                        .maybe("disk_gain", gain.map(|bytes| bytes.to_string()));
                    (after, object)
                }
                // A Go learner rejects the requests, and one that is catching up times out.
                Err(error) if member.info.is_learner => {
                    self.say(format!("Skipped {label}: {}", describe(&error)))?;
                    self.skipped_learners.push(member.info.id);
                    (before, object.always("defragmented", false))
                }
                Err(error) => return Err(failed(&format!("defragment {label}"), error)),
            }
        };

        self.members.push(with_usage(object, &after).finish());
        self.usages.push((member, after));
        Ok(())
    }

    /// Waits until a member has deleted the compacted records, and defragments it. A physical
    /// compaction waits only for the member that receives it, so each gets the request again.
    async fn rewrite(&self, link: &Link) -> Result<StatusResponse, client::Error> {
        let client = self.dialer.only(&link.endpoint).client().await?;
        let steps = async {
            // A member that stores no entries cannot compact.
            let is_following = doctor::disk_shortage(&link.status) != Some(DiskShortage::Full);
            if is_following
                && let Some(revision) = self.revision
                && let Err(error) = client.compact_physical(revision).await
                && error.known() != Some(EtcdError::Compacted)
            {
                return Err(error);
            }
            client.defragment(&link.endpoint).await
        };
        self.context.timed_if_given(steps).await?;
        link.client.status(&link.endpoint).await
    }

    /// Prints how much a run can free, if a member can measure it.
    async fn predict(&self, members: &[Member]) -> Result<(), Failure> {
        if self.is_json {
            return Ok(());
        }
        let Ok(Some(contents)) = measure(self.context, members, &SpaceRequest::default()).await
        else {
            return Ok(());
        };
        let total = contents.space.total.unwrap_or_default();
        let history = size(total.history_bytes);
        let live = size(total.live_bytes);
        self.say(format!("The whole history takes {history}; the live keys take {live} and stay."))
    }

    /// Fails if the members would raise the alarm again at once, for lack of disk space.
    fn check_disks(&self, members: &[Member]) -> Result<(), Failure> {
        let short = self.usages.iter().filter(|(_, usage)| usage.shortage.is_some());
        let short: Vec<&Member> = short.map(|(member, _)| *member).collect();
        if short.is_empty() {
            return Ok(());
        }

        let labels: Vec<String> = short.iter().map(|member| member.label()).collect();
        let state = format!("the disk of {} is still nearly full", labels.join(", "));
        if !disks_raise_alarm(members.iter(), &short) {
            return self
                .say(format!("Warning: {state}. Enlarge the volume, or replace the member."));
        }
        let advice = "delete keys (etcdctl space shows the largest prefixes) or enlarge the \
                      volumes, and run this command again. A list or snapshot that is still being \
                      sent keeps its pages until it finishes, or is unread for a minute";
        Err(Failure::new(ERROR, format!("{state}; {advice}. No alarm was disarmed.")))
    }

    /// Fails if a member would raise the alarm again at once, because of its quota.
    fn check_fit(&self) -> Result<(), Failure> {
        let fullest = self.usages.iter().max_by_key(|(_, usage)| usage.percent());
        let Some((member, usage)) = fullest else { return Ok(()) };
        let state = format!("{} still has {}", member.label(), usage.text());
        let percent = usage.percent().unwrap_or(0);
        if percent < QUOTA_WARNING_PERCENT {
            return Ok(());
        }
        if percent < QUOTA_CRITICAL_PERCENT {
            return self
                .say(format!("Warning: {state}. etcdctl space shows the largest prefixes."));
        }

        let advice = "delete keys (etcdctl space shows the largest prefixes) and run this command \
                      again, or restart the members with a higher --quota-backend-bytes";
        let is_skipped = self.skipped_learners.contains(&member.info.id);
        let message = match (is_skipped, self.context.arguments.get(KEEP)) {
            (true, _) => format!(
                "the learner {state}; stop it, run etcdutl defrag on its data directory, start it, \
                 and run this command again"
            ),
            (false, _) if usage.is_sparse() => format!(
                "{state}, and its disk has no room for the copy that shrinks the file; enlarge the \
                 volume, or {advice}"
            ),
            (false, 0) => format!("the live data does not fit: {state}; {advice}"),
            (false, _) => format!(
                "the live data and the kept history do not fit: {state}; lower --keep, or {advice}"
            ),
        };
        Err(Failure::new(ERROR, format!("{message}. No alarm was disarmed.")))
    }

    /// Disarms NOSPACE. `was_active` is the alarm's state at the start of the run: an alarm for
    /// lack of disk space may have cleared itself during the earlier steps.
    async fn disarm(&mut self, client: &Client, was_active: bool) -> Result<(), Failure> {
        let client = client.with_timeout(self.context.globals.command_timeout);
        let list = client.alarm_list().await.map_err(|error| failed("list the alarms", error))?;
        let mut alarms = list.alarms;
        alarms.retain(|alarm| alarm.alarm() == AlarmType::Nospace);

        if alarms.is_empty() && !was_active {
            return self.say("The NOSPACE alarm is not active.");
        }
        if self.is_dry {
            return self.say("Would disarm the NOSPACE alarm, if the remaining data fits.");
        }

        for alarm in alarms {
            let member = client::MemberId(alarm.member_id);
            let disarmed = client.alarm_disarm(member, AlarmType::Nospace).await;
            disarmed.map_err(|error| failed("disarm the NOSPACE alarm", error))?;
        }
        self.has_disarmed = true;
        self.say("Disarmed the NOSPACE alarm. The cluster accepts writes again.")
    }
}
