//! Members with scripted responses, for tests. Their facts pass through the real collector.

mod go_member;
pub mod network;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use proto::etcdserverpb::{self as pb, HashKvResponse, ResponseHeader, StatusResponse};
use proto::oxetcd::v1::{Agreement, Dial, Peer, ReportResponse, SelfCheckResponse, Trial};

use crate::collect::{Probe, Refusal, RefusalKind, collect, compare_hashes};
use crate::{Cause, Facts, Metrics, Presented, State};

/// The program of a member, which decides the facts that it can report.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Release {
    #[default]
    Current,
    /// An older oxetcd, whose self-check has no trial.
    WithoutTrial,
    /// An older oxetcd, which has only the report.
    WithoutSelfCheck,
    /// Set by [`Scripted::run_go`].
    Go,
}

#[derive(Default)]
pub struct Scripted {
    pub release: Release,
    pub info: pb::Member,
    pub status: StatusResponse,
    /// Its own member list.
    pub members: Vec<pb::Member>,
    pub peers: Vec<Peer>,
    pub force_new_cluster: bool,
    pub trial: Trial,
    pub agreement: Option<Agreement>,
    pub now_unix_ms: i64,
    /// `None` if the page fails.
    pub metrics: Option<String>,
    /// The error of every request.
    pub error: Option<Refusal>,
    /// The method that fails.
    pub refuses: Option<(&'static str, RefusalKind)>,
    /// The first hash precedes a compaction that the others have applied.
    pub lags: AtomicBool,
}

/// Members m1, m2, ..., of which m1 leads. They report neither peers nor a member list.
pub fn members(size: u64) -> Vec<Scripted> {
    let member = |id| {
        let header = Some(ResponseHeader { member_id: id, ..Default::default() });
        Scripted {
            info: pb::Member { id, name: format!("m{id}"), ..Default::default() },
            status: StatusResponse { header, leader: 1, ..Default::default() },
            metrics: Some(String::new()),
            ..Default::default()
        }
    };
    (1..=size).map(member).collect()
}

/// The facts that `etcdctl doctor` would collect.
pub fn facts_of(members: &[Scripted]) -> Facts {
    let (mut facts, _) = collect(members, 0).now_or_never().unwrap();
    compare_hashes(members, &mut facts).now_or_never().unwrap();

    // `etcdctl` adds the lists of the members that gave no report.
    for view in &mut facts.views {
        let member = members.iter().find(|it| it.status.header == view.status.header).unwrap();
        view.members.clone_from(&member.members);
    }
    facts
}

impl Scripted {
    /// The result of querying this member at `now_unix`.
    pub fn state_at(&self, now_unix: i64) -> State {
        let (mut facts, _) = collect(std::slice::from_ref(self), now_unix).now_or_never().unwrap();
        facts.members.remove(0).state
    }

    pub fn cannot_dial(&mut self, member_id: u64) {
        self.trial.dials.push(Dial { member_id, url: "u".into(), error: "refused\x1b".into() });
    }

    fn respond<T>(&self, method: &str, response: T) -> Result<T, Refusal> {
        let kind = match (self.refuses, self.release, method) {
            (Some((refused, kind)), ..) if refused == method => kind,
            (_, Release::Go, "report") | (_, Release::Go | Release::WithoutSelfCheck, "check") => {
                RefusalKind::Unimplemented
            }
            _ => return Ok(response),
        };
        Err(Refusal { kind, reason: "no".to_owned() })
    }
}

impl Probe for Scripted {
    const IS_CLIENT: bool = true;

    fn info(&self) -> &pb::Member {
        &self.info
    }

    fn found(&self) -> Result<(&str, &StatusResponse), Refusal> {
        self.error.clone().map_or(Ok(("", &self.status)), Err)
    }

    async fn status(&self) -> Result<StatusResponse, Refusal> {
        Ok(self.status.clone())
    }

    async fn report(&self) -> Result<ReportResponse, Refusal> {
        let report = ReportResponse {
            status: Some(self.status.clone()),
            members: self.members.clone(),
            peers: self.peers.clone(),
            now_unix_ms: self.now_unix_ms,
            ..Default::default()
        };
        self.respond("report", report)
    }

    async fn member_list(&self) -> Option<Vec<pb::Member>> {
        Some(self.members.clone())
    }

    async fn read(&self, _: Duration) -> Result<(), Refusal> {
        self.respond("read", ())
    }

    async fn self_check(&self, _: Duration) -> Result<SelfCheckResponse, Refusal> {
        let mut check =
            SelfCheckResponse { force_new_cluster: self.force_new_cluster, ..Default::default() };
        check.agreement.clone_from(&self.agreement);
        if self.release == Release::Current {
            check.trial = Some(self.trial.clone());
        }
        self.respond("check", check)
    }

    async fn hash(&self, _: i64) -> Result<HashKvResponse, Refusal> {
        let compact_revision = if self.lags.swap(false, Ordering::Relaxed) { 1 } else { 2 };
        let header = self.status.header;
        self.respond("hash", HashKvResponse { header, compact_revision, ..Default::default() })
    }

    async fn metrics(&self) -> Result<Metrics, String> {
        self.metrics.clone().map(Metrics).ok_or_else(|| "404".to_owned())
    }

    async fn handshakes(&self) -> Vec<(Presented, Cause)> {
        Vec::new()
    }
}
