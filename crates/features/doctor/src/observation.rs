//! The facts about one member, from oxetcd's report or from etcd's status and metrics.

use go_format::{Scheme, UrlParts};
use proto::etcdserverpb::{self as pb, AlarmMember, StatusResponse};
use proto::outage::Outage;
use proto::oxetcd::v1::{
    Certificate, CpuWaits, Latency, Listener, Peer, ReportResponse, SelfCheckResponse, event,
    listener,
};
use proto::status_error::StatusError;
use std::net::IpAddr;
use std::time::Duration;

use crate::collect::{Refusal, RefusalKind};
use crate::{Metrics, Unchecked};

const HOUR: Duration = Duration::from_secs(3600);
/// The metric with the time of the last compaction, in seconds since 1970.
const LAST_COMPACTION: &str = "etcd_debugging_mvcc_db_compaction_last";

/// What a member said about itself. Facts that it did not provide are empty.
#[derive(Clone, Debug, Default)]
pub struct Observation {
    pub(crate) status: StatusResponse,
    /// Where it responded, if that is known.
    pub(crate) endpoint: Option<String>,
    /// Why its linearizable read failed.
    pub(crate) failed_read: Option<Refusal>,
    /// `None` if there is no limit or it is unknown.
    pub(crate) quota: Option<u64>,
    /// The version that its peers see; empty if unknown.
    pub(crate) advertised_version: String,
    /// Zero if unknown.
    pub(crate) heartbeat: Duration,
    /// Zero if unknown.
    pub(crate) election_timeout: Duration,
    pub(crate) uptime: Option<Duration>,
    /// The leader changes after the first election, and the period that they were counted in.
    pub(crate) leader_changes: (u64, Duration),
    pub(crate) wal_fsync: Latency,
    pub(crate) cpu: CpuWaits,
    pub(crate) history: Option<History>,
    /// Its own member list. That of a Go member is read after all reports.
    pub(crate) members: Vec<pb::Member>,
    pub(crate) peers: Vec<Peer>,
    pub(crate) listeners: Vec<Listener>,
    /// False if `listeners` are the advertised URLs, whose client authentication is unknown.
    pub(crate) has_report: bool,
    pub(crate) certificates: Vec<Certificate>,
    /// The member's clock, in seconds since 1970.
    pub(crate) now_unix: i64,
    pub(crate) check: SelfCheckResponse,
    /// The member responds, but not to the request that needs its file systems.
    pub(crate) check_timed_out: bool,
    /// Why the report, the self-check or the read is missing.
    pub(crate) refused: Option<RefusalKind>,
    pub(crate) unchecked: Vec<Unchecked>,
}

/// Why a member that gave its report did not check itself.
#[derive(Clone, Debug)]
pub enum NoCheck {
    /// It did not finish in time.
    TimedOut,
    /// Any other printable reason, such as an older release.
    Failed(String),
}

/// The available bytes on the fuller of a member's file systems.
#[must_use]
pub fn disk_free(check: &SelfCheckResponse) -> Option<u64> {
    check.database_volume.iter().chain(&check.wal_volume).filter_map(|it| it.available_bytes).min()
}

/// How short of disk space a member says that it is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiskShortage {
    /// The member is using its reserve.
    NearlyFull,
    /// The member stores no more entries, so it serves neither writes nor linearizable reads.
    Full,
}

/// The shortage among the errors of a status. Go etcd reports none.
#[must_use]
pub fn disk_shortage(status: &StatusResponse) -> Option<DiskShortage> {
    StatusError::all(status).find_map(|error| match error {
        StatusError::DiskNearlyFull => Some(DiskShortage::NearlyFull),
        StatusError::DiskFull | StatusError::Outage(Outage::DiskFull) => Some(DiskShortage::Full),
        _ => None,
    })
}

/// The state of compaction.
#[derive(Clone, Copy, Debug)]
pub(crate) struct History {
    /// 0 or less before the first compaction.
    pub compact_revision: i64,
    pub keys: i64,
    /// The time since the last compaction, or since the start if there was none.
    pub idle: Duration,
    /// `None` if auto-compaction is off or unknown.
    pub retention: Option<Retention>,
}

/// The history that auto-compaction keeps.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Retention {
    Period(Duration),
    Revisions(i64),
}

impl Retention {
    const fn of_report(report: &ReportResponse) -> Option<Self> {
        match (report.auto_compaction_period_ms, report.auto_compaction_revisions) {
            (0, 0) => None,
            (0, revisions) => Some(Self::Revisions(revisions)),
            (millis, _) => Some(Self::Period(Duration::from_millis(millis))),
        }
    }
}

impl Observation {
    /// The facts of an oxetcd member.
    #[must_use]
    pub fn of_report(report: &ReportResponse, check: Result<SelfCheckResponse, NoCheck>) -> Self {
        let status = report.status.clone().unwrap_or_default();
        let uptime = Duration::from_millis(report.uptime_ms);

        // The events are listed newest first.
        let compaction = report.events.iter().find(|it| it.kind() == event::Kind::Compaction);
        let age = |event: &proto::oxetcd::v1::Event| {
            let millis = report.now_unix_ms.saturating_sub(event.time_unix_ms);
            Duration::from_millis(millis.try_into().unwrap_or(0))
        };
        let gap =
            |reason| Unchecked { what: "free disk space, flags and TLS files".to_owned(), reason };

        Self {
            quota: positive(status.db_size_quota),
            status,
            advertised_version: report.advertised_version.clone(),
            heartbeat: Duration::from_millis(report.heartbeat_ms),
            election_timeout: Duration::from_millis(report.election_timeout_ms),
            uptime: Some(uptime),
            leader_changes: (report.leader_changes.into(), uptime.min(HOUR)),
            wal_fsync: report.wal_fsync.unwrap_or_default(),
            cpu: report.cpu.clone().unwrap_or_default(),
            history: Some(History {
                compact_revision: report.compact_revision,
                keys: report.keys,
                idle: compaction.map_or(uptime, age),
                retention: Retention::of_report(report),
            }),
            members: report.members.clone(),
            peers: report.peers.clone(),
            listeners: report.listeners.clone(),
            has_report: true,
            certificates: report.certificates.clone(),
            now_unix: report.now_unix_ms / 1000,
            unchecked: match &check {
                Ok(_) => Vec::new(),
                Err(NoCheck::TimedOut) => vec![gap("timed out".to_owned())],
                Err(NoCheck::Failed(reason)) => vec![gap(reason.clone())],
            },
            check_timed_out: matches!(check, Err(NoCheck::TimedOut)),
            check: check.unwrap_or_default(),
            ..Self::default()
        }
    }

    /// The facts of a member that gave no report, for the printable `reason`. Its metrics cover the
    /// whole time since its start. `now_unix` is in seconds since 1970.
    #[must_use]
    pub fn of_status(
        info: &pb::Member,
        status: StatusResponse,
        metrics: Result<Metrics, String>,
        reason: String,
        now_unix: i64,
    ) -> Self {
        let clients = info.client_urls.iter().map(|url| advertised(listener::Kind::Client, url));
        let peers = info.peer_urls.iter().map(|url| advertised(listener::Kind::Peer, url));
        let listeners: Vec<Listener> = clients.chain(peers).collect();

        let what = match listeners.iter().any(|listener| listener.tls) {
            true => "free disk space, flags, TLS files and settings, and unadvertised listeners",
            false => "free disk space, flags and unadvertised listeners",
        };
        let mut observation = Self {
            quota: positive(status.db_size_quota),
            status,
            listeners,
            now_unix,
            unchecked: vec![Unchecked { what: what.to_owned(), reason }],
            ..Self::default()
        };

        match metrics {
            Ok(metrics) => observation.add_metrics(&metrics),
            Err(error) => {
                let quota = if observation.status.db_size_quota == 0 { "quota, " } else { "" };
                observation.unchecked.push(Unchecked {
                    what: format!("{quota}elections, fsync, peer latency and compaction"),
                    reason: format!("/metrics failed: {error}"),
                });
            }
        }
        observation
    }

    fn add_metrics(&mut self, metrics: &Metrics) {
        let now = self.now_unix as f64;
        let since = |name| Duration::try_from_secs_f64(now - metrics.value(name)?).ok();
        self.uptime = since("process_start_time_seconds");
        let uptime = self.uptime.unwrap_or_default();
        let changes = metrics.value("etcd_server_leader_changes_seen_total").unwrap_or(0.0);
        // The counter includes the first leader that the member saw.
        self.leader_changes = ((changes as u64).saturating_sub(1), uptime);

        self.quota = self.quota.or_else(|| positive(metrics.quota()?));
        self.wal_fsync =
            metrics.latency("etcd_disk_wal_fsync_duration_seconds").unwrap_or_default();

        let compact_revision = metrics.value("etcd_debugging_mvcc_compact_revision");
        let keys = metrics.value("etcd_debugging_mvcc_keys_total");
        let idle = match metrics.value(LAST_COMPACTION) {
            Some(_) => since(LAST_COMPACTION).unwrap_or_default().min(uptime),
            // Nothing shows that the member has compacted since its start.
            None => uptime,
        };
        self.history = compact_revision.zip(keys).map(|(compact_revision, keys)| History {
            compact_revision: compact_revision as i64,
            keys: keys as i64,
            idle,
            retention: None,
        });

        let counts = metrics.series("etcd_network_peer_round_trip_time_seconds_count", "To");
        let sums = metrics.series("etcd_network_peer_round_trip_time_seconds_sum", "To");
        for ((id, sum), (_, count)) in sums.iter().zip(counts) {
            let Ok(id) = u64::from_str_radix(id, 16) else { continue };
            // The series exists before the first probe.
            if count > 0.0 {
                let round_trip_us = Some((sum / count * 1e6) as u64);
                self.peers.push(Peer { id, round_trip_us, ..Peer::default() });
            }
        }

        for id in metrics.peers("etcd_network_active_peers") {
            match self.peers.iter_mut().find(|peer| peer.id == id) {
                Some(peer) => peer.connected = true,
                None => self.peers.push(Peer { id, connected: true, ..Peer::default() }),
            }
        }

        self.check.open_files = metrics.value("process_open_fds").unwrap_or(0.0) as u64;
        self.check.open_files_max = metrics.value("process_max_fds").unwrap_or(0.0) as u64;
    }

    /// Why the member is out of service.
    pub(crate) fn outage(&self) -> Option<Outage> {
        self.status.errors.iter().find_map(|error| Outage::from_text(error))
    }

    /// The active alarms. `Status` lists them as text, and unlike `Alarm` needs no leader.
    pub(crate) fn alarms(&self) -> impl Iterator<Item = AlarmMember> {
        StatusError::all(&self.status).filter_map(|error| match error {
            StatusError::Alarm(alarm) => Some(alarm),
            _ => None,
        })
    }
}

fn positive(number: i64) -> Option<u64> {
    u64::try_from(number).ok().filter(|number| *number > 0)
}

/// Whether only its own machine can reach a URL.
#[must_use]
pub fn is_local(url: &str) -> bool {
    advertised(listener::Kind::Client, url).loopback
}

/// The listener that an advertised URL implies.
fn advertised(kind: listener::Kind, url: &str) -> Listener {
    let parts = UrlParts::of_endpoint(url);
    let host = parts.hostname();
    let is_local = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    Listener {
        kind: kind.into(),
        url: url.to_owned(),
        tls: parts.known_scheme().is_some_and(Scheme::is_tls),
        loopback: is_local || parts.is_unix(),
        client_cert_auth: false,
    }
}
