//! Finds every member of the cluster, and an endpoint at which each responds. This needs no leader,
//! except to log in.

use cli::failure::{BAD_CONNECTION, ERROR, Failure};
use client::{Client, EtcdError, Safety};
use doctor::collect::{Refusal, RefusalKind};
use futures_util::StreamExt;
use futures_util::future::{join_all, try_join_all};
use futures_util::stream::FuturesUnordered;
use proto::etcdserverpb::{self as pb, MemberListRequest, MemberListResponse, StatusResponse};
use proto::outage::Outage;
use proto::oxetcd::v1::SelfCheckResponse;
use proto::self_check::Timeouts;
use std::error::Error;
use std::time::Duration;

use crate::context::{Context, Dialer};

/// The length at which an error text is cut, in characters.
const ERROR_CHARS_MAX: usize = 300;
/// How long to wait for a member that is in service, once another one has responded.
const IN_SERVICE_WAIT: Duration = Duration::from_secs(1);

/// An entry of the member list.
#[derive(Debug)]
pub struct Member {
    /// Its ID, name and URLs.
    pub info: pb::Member,
    /// The error says why the member cannot be reached.
    pub link: Result<Link, Refusal>,
    /// Whether this member returned the member list. It then runs, even if `link` is an error.
    pub served_list: bool,
}

/// A way to reach one member.
#[derive(Debug)]
pub struct Link {
    /// One of its client URLs or, if none works, of `--endpoints`.
    pub endpoint: String,
    /// Shared by all members: only its methods that take an endpoint go to this one. It has the
    /// command timeout.
    pub client: Client,
    /// Its status when it was found.
    pub status: StatusResponse,
}

impl Member {
    /// The printable name, or the ID of a member that has never started.
    pub fn label(&self) -> String {
        doctor::label(&self.info)
    }

    /// Whether the member is reachable and reports itself as the leader.
    pub fn is_leader(&self) -> bool {
        self.link.as_ref().is_ok_and(|link| link.status.leader == self.info.id)
    }
}

impl Link {
    /// The member's revision when it was found.
    pub fn revision(&self) -> i64 {
        self.status.header.unwrap_or_default().revision
    }
}

/// Whether a status names no reason for which the member is out of service.
pub fn is_in_service(status: &StatusResponse) -> bool {
    status.errors.iter().all(|error| Outage::from_text(error).is_none())
}

/// Lists the members, ordered by name, and queries them all at once.
///
/// # Errors
/// If none of `--endpoints` returns the member list, or a member needs a login.
pub async fn discover(context: &Context, dialer: &Dialer) -> Result<Vec<Member>, Failure> {
    let (client, list) = first_member_list(context, dialer).await.map_err(|error| {
        Failure::new(BAD_CONNECTION, format!("failed to list the members: {}", describe(&error)))
            .with_cause(error)
    })?;
    // A gRPC proxy lists proxies, which have no ID.
    if list.members.iter().any(|member| member.id == 0) {
        let message = "the endpoint is a gRPC proxy; name a member in --endpoints";
        return Err(Failure::new(BAD_CONNECTION, message));
    }

    let client = &client;
    let list = &list;
    let members = list.members.iter().cloned().map(|info| async move {
        let link = link(context, dialer, Some(client), list, &info).await;
        let needs_login = link.as_ref().is_err_and(|it| it.kind == RefusalKind::NotLoggedIn);
        if needs_login && dialer.config.user.is_none() {
            return Err(Failure::new(BAD_CONNECTION, "authentication is enabled; pass --user"));
        }
        Ok(Member { served_list: info.id == list.header.unwrap_or_default().member_id, info, link })
    });
    let mut members = try_join_all(members).await?;
    members.sort_by_key(Member::label);
    Ok(members)
}

/// Tries all endpoints at once, so that a stalled member does not use up the timeout. Prefers a
/// member that is in service, because the others may have an old list.
///
/// # Errors
/// If no endpoint returns the list.
pub async fn first_member_list(
    context: &Context,
    dialer: &Dialer,
) -> Result<(Client, MemberListResponse), client::Error> {
    struct Attempt {
        found: (Client, MemberListResponse),
        is_preferred: bool,
    }

    let attempts = dialer.config.endpoints.iter().map(|endpoint| async move {
        let client = dialer.only(endpoint).client().await?;
        let client = client.with_timeout(context.globals.command_timeout);
        let request = MemberListRequest { linearizable: false };
        let list = client.send(Safety::Read, &request).await?;
        let is_preferred = dialer.config.endpoints.len() == 1
            || client.status(endpoint).await.ok().as_ref().is_none_or(is_in_service);
        Ok::<_, client::Error>(Attempt { found: (client, list), is_preferred })
    });

    let mut attempts: FuturesUnordered<_> = attempts.collect();
    let mut failure = client::Error::NoEndpoints;
    while let Some(attempt) = attempts.next().await {
        match attempt {
            Ok(Attempt { found, is_preferred: true }) => return Ok(found),
            Ok(Attempt { found, is_preferred: false }) => {
                let first_preferred = async {
                    while let Some(attempt) = attempts.next().await {
                        if let Ok(Attempt { found: preferred, is_preferred: true }) = attempt {
                            return Some(preferred);
                        }
                    }
                    None
                };
                return match tokio::time::timeout(IN_SERVICE_WAIT, first_preferred).await {
                    Ok(Some(preferred)) => Ok(preferred),
                    Ok(None) | Err(_) => Ok(found),
                };
            }
            // A server's refusal explains more than a timeout.
            Err(_) if failure.known().is_some() => {}
            Err(error) => failure = error,
        }
    }

    if failure.known() == Some(EtcdError::NotSupportedForLearner) {
        let lists = dialer.config.endpoints.iter().map(|it| learners_list(context, dialer, it));
        return join_all(lists).await.into_iter().flatten().next().ok_or(failure);
    }
    Err(failure)
}

/// A learner refuses `MemberList`, but oxetcd's report has the members.
async fn learners_list(
    context: &Context,
    dialer: &Dialer,
    endpoint: &str,
) -> Option<(Client, MemberListResponse)> {
    let client = dialer.only(endpoint).client().await.ok()?;
    let client = client.with_timeout(context.globals.command_timeout);
    let report = client.report(endpoint).await.ok()?;
    Some((client, MemberListResponse { header: report.header, members: report.members }))
}

/// The endpoints of `--cluster` in oxetcd's own commands.
pub struct ClusterEndpoints {
    /// The members' client URLs, each once. For a member that may advertise another's, the one of
    /// `--endpoints` that leads to it.
    pub urls: Vec<String>,
    /// What to do if they do not lead to every member.
    pub gap: Option<String>,
}

/// Finds the endpoints of all members.
///
/// # Errors
/// If no endpoint returns the member list.
pub async fn cluster_endpoints(
    context: &Context,
    dialer: &Dialer,
) -> Result<ClusterEndpoints, Failure> {
    let (client, list) = first_member_list(context, dialer).await.map_err(|error| {
        let message = "failed to fetch endpoints from etcd cluster member list";
        Failure::new(ERROR, format!("{message}: {}", describe(&error))).with_cause(error)
    })?;

    let mut urls = Vec::new();
    let mut gap = None;
    let is_shared = |url| list.members.iter().filter(|it| it.client_urls.contains(url)).count() > 1;
    for member in &list.members {
        let mut own = member.client_urls.clone();
        // A member may advertise the URL of another, and be reachable only at one of `--endpoints`.
        let may_be_hidden = member.is_learner || member.client_urls.iter().any(is_shared);
        if may_be_hidden
            && let Ok(found) = link(context, dialer, Some(&client), &list, member).await
            && !own.contains(&found.endpoint)
        {
            own = vec![found.endpoint];
        }
        for url in own {
            if urls.contains(&url) {
                let url = display::name(url);
                gap = Some(format!(
                    "several members advertise {url}; add their own URLs to --endpoints"
                ));
            } else {
                urls.push(url);
            }
        }
    }
    Ok(ClusterEndpoints { urls, gap })
}

/// Reaches a member of `list`. Prefers its own URLs, since one of `--endpoints` may be a load
/// balancer. Without a `shared` client, the member gets a login of its own.
///
/// # Errors
/// If neither one of its client URLs nor one of `--endpoints` leads to it.
pub async fn link(
    context: &Context,
    dialer: &Dialer,
    shared: Option<&Client>,
    list: &MemberListResponse,
    member: &pb::Member,
) -> Result<Link, Refusal> {
    let ids = (list.header.unwrap_or_default().cluster_id, member.id);
    let attempt = async |endpoint: &String| {
        let link = Box::pin(link_at(context, dialer, shared, endpoint)).await;
        let link = link.and_then(|it| Refusal::unless_from(&it.status, ids).map(|()| it));
        link.map_err(|refusal| refusal.at(endpoint))
    };

    let mut refusals = Vec::new();
    for result in join_all(member.client_urls.iter().map(&attempt)).await {
        match result {
            Ok(link) => return Ok(link),
            Err(refusal) => refusals.push(refusal),
        }
    }

    let reason = if doctor::is_hidden(member, &list.members) {
        "it advertises a voter's client URL, and responds at none of --endpoints".to_owned()
    } else if refusals.is_empty() {
        // Without a quorum, a member that runs cannot publish its URLs, but may be an endpoint.
        "added, but never started".to_owned()
    } else {
        Vec::from_iter(refusals.iter().map(Refusal::to_string)).join("; ")
    };
    let kind = refusals.iter().map(|it| it.kind).find(|kind| *kind != RefusalKind::Failed);

    // The reason stays that of the member's own URLs, even if `--endpoints` fail too.
    let others = dialer.config.endpoints.iter().filter(|endpoint| !advertises(member, endpoint));
    let link = join_all(others.map(&attempt)).await.into_iter().flatten().next();
    link.ok_or(Refusal { kind: kind.unwrap_or(RefusalKind::Failed), reason })
}

/// Reaches whichever member is at `endpoint`.
async fn link_at(
    context: &Context,
    dialer: &Dialer,
    shared: Option<&Client>,
    endpoint: &str,
) -> Result<Link, Refusal> {
    if dialer.would_expose_credentials(endpoint) {
        return Err("not tried, because it would get credentials without TLS".to_owned().into());
    }

    let through = async |client: Client| {
        Ok(Link { status: client.status(endpoint).await?, endpoint: endpoint.to_owned(), client })
    };
    let failed = |error: client::Error| {
        let kind = match error.known() {
            Some(EtcdError::UserEmpty) => RefusalKind::NotLoggedIn,
            known => RefusalKind::of(known, error.outage()),
        };
        Refusal { kind, reason: describe(&error) }
    };

    if let Some(client) = shared {
        match through(client.clone()).await.map_err(failed) {
            // Members can differ in whether auth is on, and in the tokens that they accept.
            Err(it) if it.kind == RefusalKind::NotLoggedIn && dialer.config.user.is_some() => {}
            result => return result,
        }
    }

    let alone = context.timed(async {
        let client = dialer.only(endpoint).client().await?;
        through(client.with_timeout(context.globals.command_timeout)).await
    });
    alone.await.map_err(failed)
}

/// Whether `endpoint`, which may lack a scheme, is one of the member's client URLs.
pub fn advertises(member: &pb::Member, endpoint: &str) -> bool {
    member.client_urls.iter().any(|url| crate::global::is_same_endpoint(url, endpoint))
}

/// An error as one printable line. For a failed dial, this is the root cause.
pub fn describe(error: &client::Error) -> String {
    let text = match error {
        client::Error::Connect { source, .. } => {
            let causes = std::iter::successors(Some(source as &dyn Error), |&cause| cause.source());
            causes.last().map(ToString::to_string).unwrap_or_default()
        }
        other => other.to_string(),
    };
    display::line(text, ERROR_CHARS_MAX)
}

/// Classifies the error of a request to one member.
pub fn refusal(error: client::Error) -> Refusal {
    let kind = match error {
        client::Error::Deadline => {
            let reason = "timed out; raise --command-timeout".to_owned();
            return Refusal { kind: RefusalKind::TimedOut, reason };
        }
        _ if error.is_unimplemented() => RefusalKind::Unimplemented,
        _ if needs_root(&error) => RefusalKind::NeedsRoot,
        _ => RefusalKind::of(error.known(), error.outage()),
    };
    Refusal { kind, reason: describe_refusal(&error) }
}

/// Requests a self-check, in which the member may wait for its peers beyond the command timeout.
///
/// # Errors
/// If the member does not return it.
pub async fn self_check(
    context: &Context,
    client: &Client,
    endpoint: &str,
) -> Result<SelfCheckResponse, client::Error> {
    let report = context.timed(client.report(endpoint)).await?;
    let election = Duration::from_millis(report.election_timeout_ms);
    let timeout = Timeouts::new(election).self_check.max(context.globals.command_timeout);
    client.with_timeout(timeout).self_check(endpoint).await
}

/// Why a member refused a method of oxetcd's own service.
pub fn describe_refusal(error: &client::Error) -> String {
    if needs_root(error) {
        "this needs the root role".to_owned()
    } else if error.is_unimplemented() {
        "Go etcd does not report this".to_owned()
    } else {
        describe(error)
    }
}

/// Whether a member refused a method because the caller lacks the root role.
pub fn needs_root(error: &client::Error) -> bool {
    use client::EtcdError::{PermissionDenied, UserEmpty};
    matches!(error.known(), Some(PermissionDenied | UserEmpty))
}

/// The metrics of the member at `endpoint`, or a printable error.
pub async fn metrics(context: &Context, endpoint: &str) -> Result<doctor::Metrics, String> {
    page(context, endpoint, "/metrics").await.map(doctor::Metrics)
}

/// The body of an HTTP path at `endpoint`, or a printable error.
pub async fn page(context: &Context, endpoint: &str, path: &str) -> Result<String, String> {
    let text = crate::metrics::fetch_path(endpoint, path, &context.globals).await;
    text.map_err(|error| display::line(error.to_string(), ERROR_CHARS_MAX))
}
