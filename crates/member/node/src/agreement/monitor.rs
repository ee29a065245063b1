//! The background task that repeats the comparison, and records its results for the `fitness` core.
//!
//! Each step compares the digests and, during a pass over the values, the next chunk. The leader
//! starts a pass after each scrub interval, and a peer that differs in a chunk then compares that
//! chunk itself. A restored or diverged member needs a whole pass before it serves, and so does
//! one for which no majority has agreed.

use std::ops::Range;
use std::time::Duration;

use data_dir::state_file::StateFile;
use env::Monotonic;
use fitness::Admission;
use jobs::Job;
use proto::outage::Outage;
use proto::oxetcd::v1::event::Kind as EventKind;
use types::Index;

use super::AgreementService;
use super::compare::{CHUNK_BYTES_MAX, Query};
use super::round::{Group, Round, Vote};

/// The pause between two comparisons of the digests.
const INTERVAL: Duration = Duration::from_secs(1);
/// The bytes of a chunk and the pause after it, which limit a background pass to 10 MiB/s.
const CHUNK_BYTES: usize = 1 << 20;
const CHUNK_PAUSE: Duration = Duration::from_millis(100);
/// The least time between two log lines about the same finding.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// A pass over all values. Its first round cuts it to the current revision.
const ALL_VALUES: Range<i64> = 0..i64::MAX;

struct Monitor {
    service: AgreementService,
    job: Job,
    /// The index of the last round.
    index: Index,
    /// The mod revisions that the current pass has yet to compare.
    pass: Option<Range<i64>>,
    next_pass: Monotonic,
    chunk_bytes: usize,
    next_logs: NextLogs,
}

/// When each kind of finding may be logged again.
struct NextLogs {
    data: Monotonic,
    members: Monotonic,
    wait: Monotonic,
}

impl AgreementService {
    /// Compares for as long as the member runs, once it has caught up with its cluster.
    pub(crate) async fn monitor(self, job: Job) {
        self.lifecycle.ready().await;
        let began = self.context.now();
        self.update(|it| it.begin(began));

        let mut monitor = Monitor {
            index: self.state.view().index,
            pass: self.is_marked().then_some(ALL_VALUES),
            next_pass: began + self.scrub_interval,
            chunk_bytes: CHUNK_BYTES,
            next_logs: NextLogs { data: began, members: began, wait: began + Admission::GRACE },
            service: self.clone(),
            job,
        };

        while !self.findings().is_digest_faulty {
            let pause = monitor.step().await;
            self.context.sleep(pause).await;
        }
    }

    /// Whether the data is restored or diverged, each of which has a marker file.
    fn is_marked(&self) -> bool {
        let admission = self.admission();
        admission.is_restored() || admission.is_diverged()
    }

    fn is_out_of_service(&self) -> bool {
        let reasons = [Outage::Unconfirmed, Outage::Diverged, Outage::NoMajority];
        reasons.into_iter().any(|outage| self.has_outage(outage))
    }

    /// Returns whether a recomputation confirms the digest, and otherwise admits the member. The
    /// digest is updated incrementally, and a bug there must not exclude a sound member.
    async fn verify_digest(&self) -> bool {
        let view = self.state.view();
        let is_sound = self.context.blocking(move || view.recompute_digest() == view.digest());
        if is_sound.await == Some(false) {
            tracing::error!(
                "a recomputation contradicts this member's digest, which is a bug; it compares no \
                 data until it restarts"
            );
            self.findings().is_digest_faulty = true;
            self.admit().await;
            return false;
        }
        true
    }

    /// Takes the member out of service because no majority agrees. No marker records that.
    async fn split(&self, round: &Round) {
        if !self.verify_digest().await {
            return;
        }

        tracing::error!(
            index = round.index.get(),
            "the voters hold different data, and no majority agrees; etcdctl doctor shows each side \
             and the commands to choose one"
        );
        let event = "no majority of the voters holds the same data";
        self.state.events().record(self.context.clock(), EventKind::Alarm, event);
        self.update(Admission::split);
    }

    /// Takes the member out of service because a majority has other data.
    async fn exclude(&self, round: &Round, majority: &Group) {
        if !self.verify_digest().await {
            return;
        }

        let differences = round.own.differences(&majority.contents).join(", ");
        tracing::error!(
            index = round.index.get(),
            differences,
            "a majority of the voters has other data than this member; etcdctl doctor shows both \
             sides and the commands to choose one"
        );
        self.leave_service(&differences).await;
    }

    /// Takes the member out of service if `hash_vote` has found that a majority differs. Only the
    /// monitor does so, because a step that is in progress would admit the member again.
    async fn exclude_by_hash(&self) {
        let is_outvoted = std::mem::take(&mut self.findings().is_outvoted_by_hash);
        let admission = self.admission();
        if !is_outvoted || !admission.is_enforced() || admission.is_diverged() {
            return;
        }

        tracing::error!(
            differences = "HashKV",
            "a majority of the voters runs Go etcd and has applied a transaction differently; \
             remove this member, and add it again with an empty data directory"
        );
        self.leave_service("HashKV").await;
    }

    async fn leave_service(&self, differences: &str) {
        let event = format!("differs from the majority in: {differences}");
        self.state.events().record(self.context.clock(), EventKind::Alarm, &event);

        // The outage does not wait for the marker, which only carries it across a restart.
        self.update(Admission::exclude);
        if let Err(error) = self.change_markers(|it| it.write(StateFile::Diverged, "")).await {
            tracing::error!(%error, "failed to record that this member's data differs");
        }
    }

    /// Removes the markers, and ends the outages `unconfirmed`, `diverged` and `no_majority`.
    async fn admit(&self) {
        if self.is_marked() {
            let removed = self.change_markers(|markers| {
                markers.remove(StateFile::Unconfirmed)?;
                markers.remove(StateFile::Diverged)
            });
            if let Err(error) = removed.await {
                tracing::warn!(%error, "the next start will compare all values again");
            }
            tracing::info!("compared the data with the other members; no majority differs");
        }
        self.update(Admission::admit);
    }
}

impl Monitor {
    /// Runs one step, and returns the pause after it.
    async fn step(&mut self) -> Duration {
        self.service.exclude_by_hash().await;
        self.begin_pass_if_due();
        let Some(round) = self.compare().await else { return self.pause() };
        self.job.succeeded();
        self.index = round.index;

        self.record(&round);
        // Whether the database is disputed depends on the findings that were just recorded.
        self.service.update(|_| ());
        self.log(&round);

        // To serve again, the member needs a pass that begins with the chunk that differed.
        let remaining = round.chunk.map_or(0, |chunk| chunk.from)..ALL_VALUES.end;
        if let Some(majority) = round.outvoted_by()
            && !self.service.admission().is_diverged()
        {
            self.service.exclude(&round, &majority).await;
            self.pass = Some(remaining);
        } else if self.service.admission().finds_split(&round) {
            self.service.split(&round).await;
            self.pass = Some(remaining);
        }

        let now = self.service.context.now();
        let is_out = self.service.is_out_of_service();
        let has_passed = self.service.update(|it| it.record_round(now, &round, is_out));
        if !has_passed {
            self.chunk_bytes = CHUNK_BYTES;
            return self.pause();
        }

        // The pass continues after this round's chunk, if any revisions are left.
        self.pass = match (round.chunk, &self.pass) {
            (Some(chunk), Some(pass)) if chunk.to < pass.end => Some(chunk.to..pass.end),
            _ => None,
        };
        if self.pass.is_none() {
            self.service.admit().await;
            self.chunk_bytes = CHUNK_BYTES;
            self.service.context.until_tick(INTERVAL)
        } else if self.service.is_out_of_service() {
            // Clients are waiting for this pass, so it speeds up.
            self.chunk_bytes = CHUNK_BYTES_MAX.min(2 * self.chunk_bytes);
            Duration::ZERO
        } else {
            self.next_pass = self.service.context.now() + self.service.scrub_interval;
            CHUNK_PAUSE
        }
    }

    /// The pause after a step without progress. A starting member retries sooner.
    fn pause(&self) -> Duration {
        let is_overdue = self.service.admission().is_overdue(self.service.context.now());
        if self.service.is_out_of_service() && !is_overdue { CHUNK_PAUSE } else { INTERVAL }
    }

    fn begin_pass_if_due(&mut self) {
        let service = &self.service;
        let now = self.service.context.now();
        let mut findings = service.findings();
        if self.pass.is_some() || service.is_out_of_service() {
            return;
        }

        if now >= self.next_pass {
            self.next_pass = now + service.scrub_interval;
            // If the leader has no digest, every member takes its place.
            let status = service.state.raft_status();
            let leads = status.is_leader || findings.without_digest.contains(&status.leader);
            self.pass = leads.then_some(ALL_VALUES);
        } else if findings.is_suspect_new {
            findings.is_suspect_new = false;
            self.pass.clone_from(&findings.suspect);
        }
    }

    /// Compares the digests, and then the pass's next chunk if a peer has the same digest.
    async fn compare(&mut self) -> Option<Round> {
        let settings = *self.service.context.settings();
        let timeout = settings.peer_timeout();
        let is_waiting = self.service.has_outage(Outage::Unconfirmed);
        let linger = if is_waiting { settings.election / 2 } else { timeout };
        let query = Query { values: None, index_min: self.index, timeout, linger };
        let round = self.service.compare(&query).await?;
        self.follow_restored_peers(&round);

        let has_equal = round.peers().any(|peer| peer.vote == Vote::Holds(round.own));
        let has_votes = self.service.admission().has_votes(self.service.context.now(), &round);
        if !has_equal || !has_votes {
            return Some(round);
        }

        let Some(pass) = &mut self.pass else { return Some(round) };
        pass.end = pass.end.min(round.own.digest.revision + 1);
        let values = Some((pass.clone(), self.chunk_bytes));
        self.service.compare(&Query { values, timeout: settings.request_timeout, ..query }).await
    }

    fn follow_restored_peers(&self, round: &Round) {
        let is_empty = self.service.state.view().digest().is_empty();
        if let Some(peer) = self.service.update(|it| it.follow_restored_peers(round, is_empty)) {
            tracing::error!("remote-peer-id" = %peer,
                "this member started empty, but its peer was restored from a snapshot; etcdctl \
                 doctor shows the commands to copy that data");
        }
    }

    fn record(&self, round: &Round) {
        let mut findings = self.service.findings();

        let was_contested = findings.is_contested;
        findings.is_contested = round.differing().next().is_some();
        findings.differing.retain(|id| round.peers().any(|peer| peer.id == *id));
        for peer in round.peers() {
            let Vote::Holds(contents) = peer.vote else { continue };
            if contents != round.own {
                findings.differing.insert(peer.id);
                continue;
            }

            let has_differed = findings.differing.remove(&peer.id);
            if has_differed && !was_contested {
                // The peer has been away, and this round may not cover the values that differed.
                findings.is_suspect_new |= findings.suspect.is_some();
            }
        }

        let without =
            round.peers().filter(|it| matches!(it.vote, Vote::Unsupported | Vote::Refused));
        let without: Vec<_> = without.map(|peer| peer.id).collect();
        if without.iter().any(|id| !findings.without_digest.contains(id)) {
            self.service.found_peer_without_digest.notify_one();
        }
        findings.without_digest = without;
        let with = round.peers().filter(|it| matches!(it.vote, Vote::Holds(_) | Vote::OtherIndex));
        findings.with_digest = with.map(|peer| peer.id).collect();

        if findings.is_contested
            && let Some(chunk) = round.chunk
        {
            findings.suspect = Some(chunk.from..chunk.to);
        }
        if round.is_confirmed(&[Vote::Refused]) {
            findings.agreed_at = self.service.context.now();
        }
    }

    fn log(&mut self, round: &Round) {
        let now = self.service.context.now();
        let next = &mut self.next_logs;

        let index = round.index.get();
        let own = round.own.digest;
        if let Some(Group { contents, members }) = round.groups().get(1)
            && now >= next.data
        {
            next.data = now + LOG_INTERVAL;
            tracing::error!(index, "remote-peer-id" = %members[0].id,
                differences = round.own.differences(contents).join(", "),
                "local-member-revision" = own.revision, "local-member-keys" = own.key_count,
                "remote-peer-revision" = contents.digest.revision,
                "remote-peer-keys" = contents.digest.key_count, "found a data mismatch with a peer");
        }

        if let Some(peer) = round.peers().find(|peer| peer.has_other_members)
            && now >= next.members
        {
            next.members = now + LOG_INTERVAL;
            tracing::warn!(index, "remote-peer-id" = %peer.id, "a peer has another member list");
        }

        if self.service.has_outage(Outage::Unconfirmed) && now >= next.wait {
            next.wait = now + LOG_INTERVAL;
            tracing::warn!("waiting until a quorum is known to hold this member's data");
        }
    }
}
