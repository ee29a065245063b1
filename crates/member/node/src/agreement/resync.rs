//! `etcdctl member resync`: chooses the peers to copy from, and restarts the member. The start then
//! fetches the database (`startup/src/repair/resync.rs`).

use std::time::Duration;

use data_dir::state_file::{StateFile, StateFiles};
use member_base::Error;
use membership::history::Resync;
use proto::error::{Code, Status};
use proto::oxetcd::v1::{ResyncRequest, ResyncResponse};
use startup::repair::{HISTORY_PREFIX, MAJORITY_LINE, Resynced};
use tokio::sync::oneshot;
use types::{Index, MemberId};

use super::AgreementService;
use super::round::{Ballot, Round, Vote};
use crate::pipeline::apply::ApplyEvent;

/// The time for the response and for other calls in flight to leave before the restart.
const RESTART_DELAY: Duration = Duration::from_millis(500);

/// Reads [`StateFile::Resynced`]. A corrupt file still shows that there was a resync, which was at
/// `applied` at the latest.
pub(super) fn resynced_at(files: StateFiles<'_>, applied: Index) -> Result<Index, Error> {
    match files.numbers(StateFile::Resynced) {
        Err(error) if error.is_malformed() => {
            tracing::error!(%error, "assuming that the last resync has just happened");
            // After a failure, the next start assumes the same.
            let _ = files.write_numbers(StateFile::Resynced, &[applied.get()]);
            Ok(applied)
        }
        Err(error) => Err(error.into()),
        Ok(Some([index])) => Ok(Index(index).min(applied)),
        Ok(None) => Ok(Index(0)),
    }
}

impl AgreementService {
    /// Makes the member restart and replace its database, in its turn. The response has no header.
    ///
    /// # Errors
    /// `FailedPrecondition` if no peer can provide the database. Nothing has changed then.
    pub async fn resync(&self, request: ResyncRequest) -> Result<ResyncResponse, Status> {
        let sides = self.context.fence().sides(self.context.now());
        let change = Resync::plan(&sides, request.member, request.from).map_err(refuse)?;

        if request.member != self.context.member_id().get() {
            // A member outside the quorum's history cannot log an operator in.
            let peer = sides.iter().find(|it| it.member == request.member && it.outage().is_some());
            let (peer, change) = match (peer, change) {
                (Some(peer), Some(change)) if sides[0].has_quorum && request.from == 0 => {
                    (peer, change)
                }
                _ => return Err(refuse("the endpoint belongs to another member")),
            };
            let started_unix_ns = peer.started_unix_ns;
            self.findings().relayed_resyncs.insert((peer.member, started_unix_ns));
            return Ok(ResyncResponse { header: None, sources: change.sources, started_unix_ns });
        }

        if self.is_forced_cluster {
            return Err(refuse("the member runs with --force-new-cluster; restart it without"));
        }

        // Choose the sources: the peers of another history, the named peer, or those that a fresh
        // comparison finds.
        let is_listed = self.state.view().cluster.is_member(self.context.member_id());
        let (sources, successors) = if let Some(change) = &change {
            (change.sources.clone(), Vec::new())
        } else if request.from != 0 && !is_listed {
            // A member that has refused its own addition takes part in no comparison.
            (vec![request.from], Vec::new())
        } else {
            let round = Box::pin(self.compare_for_resync()).await;
            let round = round.ok_or_else(|| refuse("the member cannot compare its data now"))?;
            let sources = sources(&round, MemberId(request.from)).map_err(refuse)?;
            let successors = sources.iter().filter(|it| it.is_voter && !it.is_diverged);
            (sources.iter().map(|it| it.id.get()).collect(), successors.map(|it| it.id).collect())
        };

        let mut members = self.state.other_members();
        members.retain(|member| sources.contains(&member.id.get()));
        if members.is_empty() {
            return Err(refuse(
                "the source is not in this member's member list; stop this member, move its data \
                 directory away, and replace it like one that lost its data",
            ));
        }

        // The next start reads the sources' URLs from these lines.
        let mut lines: Vec<_> = members.into_iter().flat_map(|member| member.peer_urls).collect();
        let is_majority = match &change {
            Some(change) => change.has_quorum,
            None => request.from == 0,
        };
        if is_majority {
            lines.push(MAJORITY_LINE.to_owned());
        }
        if let Some(change) = change {
            lines.push(format!("{HISTORY_PREFIX}{}", change.record.text()));
        }
        self.record_resync(lines, successors).await?;
        Ok(ResyncResponse { header: None, sources, started_unix_ns: self.started.0 })
    }

    /// Writes the lines of [`StateFile::Resync`], and then has the `fitness` core restart the
    /// member.
    async fn record_resync(
        &self,
        lines: Vec<String>,
        successors: Vec<MemberId>,
    ) -> Result<(), Status> {
        // A task of its own, so that a cancelled call cannot leave the marker for a later start.
        let (sender, recorded) = oneshot::channel();
        let service = self.clone();
        self.context.tasks().spawn(Box::pin(async move {
            let written = service.change_markers(move |markers| {
                let written = markers.write(StateFile::Resync, &lines.join("\n"));
                // The file may exist despite the error, and would start a resync that was refused.
                if written.is_err() {
                    let _ = markers.remove(StateFile::Resync);
                }
                written
            });
            let written = match service.resync_job.attempt(written).await {
                Ok(written) => written.map_err(|error| error.to_string()),
                Err(panic) => Err(format!("recording the request panicked: {}", panic.message)),
            };

            let _ = sender.send(written.clone());
            if written.is_ok() {
                service.context.signals().request(|it| it.resync = Some(successors));
            }
        }));

        let written = recorded.await.map_err(|_| refuse("the member is stopping"))?;
        written.map_err(|reason| refuse(&reason))
    }

    /// Compares a second time if a lagging peer hides the majority, as during a leader change.
    async fn compare_for_resync(&self) -> Option<Round> {
        let timeout = self.context.settings().peer_timeout();
        let round = self.compare_now(timeout).await?;
        if round.majority().is_some() || round.peers().all(|peer| peer.vote != Vote::OtherIndex) {
            return Some(round);
        }

        self.context.sleep(self.context.settings().election).await;
        self.compare_now(timeout).await
    }

    /// Runs once the core has taken the member out of service for its resync.
    pub(crate) async fn restart_for_resync(&self) {
        self.context.sleep(RESTART_DELAY).await;

        // The file that is kept must have everything that was applied.
        let (sender, committed) = oneshot::channel();
        self.queues.apply().push(ApplyEvent::CommittedSnapshot(sender));
        // Only the commit matters, not its snapshot. An error means that the member is stopping.
        drop(committed.await);

        self.lifecycle.stop_for_resync();
    }

    /// Records the outcome of the resync that preceded this start, for the report.
    pub(crate) fn set_resynced(&self, resynced: Option<Resynced>) {
        self.findings().resynced = resynced;
    }
}

fn refuse(reason: &str) -> Status {
    Status::new(Code::FailedPrecondition, reason.to_owned())
}

/// The peer `from`, or for 0 the peers of the majority.
fn sources(round: &Round, from: MemberId) -> Result<Vec<Ballot>, &'static str> {
    if from == MemberId(0) {
        let mut members = round.majority().map(|group| group.members).unwrap_or_default();
        members.retain(|member| member.id != round.ballots[0].id && !member.is_diverged);
        if members.is_empty() {
            return Err(
                "no peer is known to hold the data of a majority; choose a member with --from",
            );
        }
        return Ok(members);
    }

    let source = round.peers().find(|peer| peer.id == from);
    let source = source.ok_or("the source must be another member of the cluster")?;
    match source.vote {
        Vote::Holds(_) | Vote::OtherIndex => Ok(vec![*source]),
        Vote::Unsupported => Err("the source runs Go etcd or another release; remove the member \
                                  and add it again instead"),
        Vote::Refused => Err("the source does not recognize this member's certificate or address"),
        Vote::Failed | Vote::Unreachable => Err("the source does not respond"),
    }
}
