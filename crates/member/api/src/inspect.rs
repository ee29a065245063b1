//! `oxetcd.v1.Inspect`. Every method uses this member's own state, so it works without a leader.

use kubernetes::Layout;
use mvcc::{ReadView, UsageScan};
use proto::etcdserverpb::{AlarmType, StatusRequest};
use proto::oxetcd::v1::{self, Grouping};
use proto::space::Groups;
use service::Error;
use service::stream::Boxed;

use crate::authorize::Principal;
use crate::read::{read_error, run_holding};
use crate::{Server, cluster, maintenance};

/// The defaults and limits of `SpaceRequest`.
const DEPTH: u32 = 3;
const DEPTH_MAX: u32 = 16;
const PREFIXES: u32 = 20;
const PREFIXES_MAX: u32 = 1000;
/// The longest prefix that can be measured. Each listed prefix repeats it.
const PREFIX_BYTES_MAX: usize = 16 << 10;

/// What only the program around a member knows.
pub trait Deployment: Send + Sync + 'static {
    /// The URLs that the member listens on.
    fn listeners(&self) -> Vec<v1::Listener>;

    /// The voters that have yet to connect to the member after its start.
    fn unconnected_peers(&self) -> Vec<String> {
        Vec::new()
    }

    /// The certificates in use now.
    fn certificates(&self) -> Vec<v1::Certificate>;

    /// Adds the disks, TLS files, flags and limits to `check`. Blocks on the file system.
    fn check(&self, check: &mut v1::SelfCheckResponse);

    /// Makes a new connection to each peer URL of the other members.
    fn dial_peers(&self) -> Boxed<'_, Vec<v1::Dial>>;

    /// Searches the audit files for the calls that made `revisions`.
    fn authors(&self, revisions: Vec<i64>) -> Boxed<'_, Result<Vec<v1::Author>, String>>;

    /// The state of the continuous backup; `None` without one.
    fn backup(&self) -> Option<v1::Backup>;

    /// Like [`backup`](Self::backup), but looks at the store again before it reports a problem.
    fn fresh_backup(&self) -> Boxed<'_, Option<v1::Backup>> {
        Box::pin(std::future::ready(self.backup()))
    }

    /// Finds what would prevent an automatic restore; `None` if the member has none.
    fn rehearse_restore(&self) -> Option<Boxed<'_, Option<String>>> {
        None
    }

    /// Uploads a full snapshot; `None` without a continuous backup.
    fn backup_now(&self) -> Option<Boxed<'_, Result<(), String>>>;
}

pub(crate) async fn report(
    server: &Server,
    principal: &Principal<'_>,
    _: v1::ReportRequest,
) -> Result<v1::ReportResponse, Error> {
    // Boxed, because few calls get here and the queries of the peers make a large future.
    let report = Box::pin(server.node.inspection().report()).await;
    let status = maintenance::status(server, principal, StatusRequest {}).await?;
    let view = server.node.view();
    let deployment = server.deployment.as_deref();
    Ok(v1::ReportResponse {
        header: status.header,
        status: Some(status),
        members: view.cluster.members().map(cluster::to_wire).collect(),
        alarms: view.alarms.of_kind(AlarmType::None.into()),
        listeners: deployment.map(Deployment::listeners).unwrap_or_default(),
        certificates: deployment.map(Deployment::certificates).unwrap_or_default(),
        ..report
    })
}

pub(crate) async fn self_check(
    server: &Server,
    _: &Principal<'_>,
    _: v1::SelfCheckRequest,
) -> Result<v1::SelfCheckResponse, Error> {
    // Several of these parts wait for the network, so they run concurrently.
    let check = Box::pin(server.node.inspection().self_check());
    let agreement = Box::pin(server.node.agreement().report());
    let dials = async { Some(server.deployment.as_ref()?.dial_peers().await) };
    let obstacle = async { server.deployment.as_ref()?.rehearse_restore()?.await };
    let (mut check, agreement, dials, obstacle) = tokio::join!(check, agreement, dials, obstacle);

    check.restore_obstacle = obstacle.unwrap_or_default();
    check.agreement = Some(agreement);
    if let Some(quotas) = &server.quotas {
        check.quotas = Some(quotas.report().await?);
    }
    check.header = server.header_now();
    let users = server.node.view().auth.user_list();
    check.users = users.len() as u64;
    check.has_root_user = users.iter().any(|it| it == "root");

    let Some(deployment) = server.deployment.clone() else { return Ok(check) };
    check.trial.get_or_insert_default().dials = dials.unwrap_or_default();
    check.backup = deployment.backup();

    // The rest visits every lease and blocks on the file system, so it takes another thread.
    let grants = std::sync::Arc::clone(&server.grants);
    let leases = server.node.view().leases.clone();
    let work = move || {
        check.leases = Some(grants.report(&leases));
        deployment.check(&mut check);
        check
    };
    run_holding(&server.node, server.self_checks.acquire(None, 1).await, work).await
}

pub(crate) async fn resync(
    server: &Server,
    _: &Principal<'_>,
    request: v1::ResyncRequest,
) -> Result<v1::ResyncResponse, Error> {
    let response = Box::pin(server.node.agreement().resync(request)).await?;
    Ok(v1::ResyncResponse { header: server.header_now(), ..response })
}

pub(crate) async fn authors(
    server: &Server,
    _: &Principal<'_>,
    request: v1::AuthorsRequest,
) -> Result<v1::AuthorsResponse, Error> {
    if request.revisions.len() > audit::REVISIONS_MAX {
        let message = format!("the request has more than {} revisions", audit::REVISIONS_MAX);
        return Err(Error::new(proto::error::Code::InvalidArgument, message));
    }

    let authors = match &server.deployment {
        Some(it) if !request.revisions.is_empty() => it.authors(request.revisions).await,
        _ => Ok(Vec::new()),
    };
    let authors = authors.map_err(|cause| Error::new(proto::error::Code::Internal, cause))?;

    let enabled = server.node.audit_log().is_some();
    Ok(v1::AuthorsResponse { header: server.header_now(), enabled, authors })
}

/// A member that is out of service may have other revisions than the cluster.
pub(crate) async fn revision_times(
    server: &Server,
    _: &Principal<'_>,
    _: v1::RevisionTimesRequest,
) -> Result<v1::RevisionTimesResponse, Error> {
    let times = match server.outage() {
        None => server.node.inspection().revision_times(),
        Some(_) => Vec::new(),
    };
    let bumped_compact_revision = server.node.view().read.bumped_compact_revision().unwrap_or(0);
    Ok(v1::RevisionTimesResponse { header: server.header_now(), times, bumped_compact_revision })
}

pub(crate) async fn backup_status(
    server: &Server,
    _: &Principal<'_>,
    _: v1::BackupStatusRequest,
) -> Result<v1::BackupResponse, Error> {
    let backup = async { server.deployment.as_ref()?.fresh_backup().await }.await;
    Ok(v1::BackupResponse { header: server.header_now(), backup })
}

pub(crate) async fn backup_now(
    server: &Server,
    principal: &Principal<'_>,
    _: v1::BackupNowRequest,
) -> Result<v1::BackupResponse, Error> {
    let refuse = |message| Error::new(proto::error::Code::FailedPrecondition, message);
    let upload = server.deployment.as_deref().and_then(Deployment::backup_now);
    let upload = upload.ok_or_else(|| refuse("the member runs without --backup-url".to_owned()))?;
    tokio::select! {
        biased;
        uploaded = upload => uploaded.map_err(|cause| refuse(format!("backup failed: {cause}")))?,
        () = server.draining() => return Err(proto::error::Error::Stopped.into()),
    }
    backup_status(server, principal, v1::BackupStatusRequest {}).await
}

/// Each step of the scan is a large read of its own, so the scan stops when its caller leaves.
pub(crate) async fn space(
    server: &Server,
    _: &Principal<'_>,
    request: v1::SpaceRequest,
) -> Result<v1::SpaceResponse, Error> {
    if request.prefix.len() > PREFIX_BYTES_MAX {
        let message = format!("the prefix is longer than {PREFIX_BYTES_MAX} bytes");
        return Err(Error::new(proto::error::Code::InvalidArgument, message));
    }

    let bounded = |value: u32, default, max| if value == 0 { default } else { value.min(max) };
    let depth = bounded(request.depth, DEPTH, DEPTH_MAX) as usize;
    let limit = bounded(request.limit, PREFIXES, PREFIXES_MAX) as usize;

    let by = request.by();
    let layout = match &request.kubernetes_prefix[..] {
        [] => Layout::default(),
        prefix => Layout::new(prefix),
    };

    let usage = UsageScan::new(request.prefix, depth, limit);
    let mut scan = SpaceScan { usage, by, layout, groups: Groups::new(by, limit) };
    let mut has_more = true;
    while has_more {
        let node = server.node.clone();
        let step = move || scan.step(&node.view().read).map(|has_more| (scan, has_more));
        let result = server.spawn_large_read(step).await?;
        (scan, has_more) = result.map_err(|error| read_error(&server.node, error))?;
    }
    let is_partial = scan.groups.is_partial();
    let (total, prefixes) = scan.usage.finish();
    let prefixes = if by == Grouping::Prefix { prefixes } else { scan.groups.finish() };

    // The scan has counted buffered writes, which the file's sizes include only after a commit.
    server.node.maintenance().committed_snapshot().await.map(drop)?;
    let sizes = server.node.maintenance().sizes();
    Ok(v1::SpaceResponse {
        header: server.header_now(),
        db_size: sizes.committed(),
        free_bytes: sizes.committed().saturating_sub(sizes.referenced()),
        quota_bytes: maintenance::quota_bytes(server),
        compact_revision: server.node.view().read.compact_revision(),
        total: Some(total),
        prefixes,
        by: by.into(),
        is_partial,
    })
}

/// A scan of the database for one grouping.
struct SpaceScan {
    usage: UsageScan,
    by: Grouping,
    layout: Layout,
    groups: Groups,
}

impl SpaceScan {
    /// Returns whether there may be more records.
    fn step(&mut self, view: &ReadView) -> mvcc::Result<bool> {
        let Self { usage, by, layout, groups } = self;
        usage.step_visiting(view, &mut |key, value, added| match by {
            Grouping::Prefix => {}
            Grouping::Key => groups.add(key, added),
            Grouping::Namespace => {
                groups.add(layout.namespace_of(key).unwrap_or_default().as_bytes(), added);
            }
            Grouping::Writer => {
                groups.add(kubernetes::newest_manager(value).unwrap_or_default().as_bytes(), added);
            }
        })
    }
}

pub(crate) async fn activity(
    server: &Server,
    _: &Principal<'_>,
    request: v1::ActivityRequest,
) -> Result<v1::ActivityResponse, Error> {
    let report = server.node.activity_report(request.limit).await.activity.unwrap_or_default();
    Ok(v1::ActivityResponse { header: server.header_now(), ..report })
}

pub(crate) async fn activity_details(
    server: &Server,
    _: &Principal<'_>,
    request: v1::ActivityDetailsRequest,
) -> Result<v1::ActivityDetailsResponse, Error> {
    let mut details = server.node.activity_report(request.limit).await;
    details.header = server.header_now();
    details.activity.get_or_insert_default().header = details.header;
    Ok(details)
}
