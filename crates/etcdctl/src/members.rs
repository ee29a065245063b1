//! Finds every member of the cluster, and an endpoint at which each responds. This needs no leader,
//! except to log in.

use cli::failure::{BAD_CONNECTION, Failure};
use client::{Client, Safety};
use futures_util::StreamExt;
use futures_util::future::{join_all, try_join_all};
use futures_util::stream::FuturesUnordered;
use proto::etcdserverpb::{self as pb, MemberListRequest, MemberListResponse, StatusResponse};
use proto::outage::Outage;
use std::error::Error;
use std::time::Duration;

use crate::context::{Context, Dialer};

/// The length at which an error text is cut, in characters.
const ERROR_CHARS_MAX: usize = 300;
/// How long to wait for a member that is in service, once another one has responded.
const IN_SERVICE_WAIT: Duration = Duration::from_secs(1);

/// Why a member has no [`Link`].
enum LinkError {
    /// A printable reason.
    Unreachable(String),
    /// It responds only after a login.
    NotLoggedIn,
}

/// An entry of the member list.
#[derive(Debug)]
pub struct Member {
    /// Its ID, name and URLs.
    pub info: pb::Member,
    /// The error is a printable reason why the member cannot be reached.
    pub link: Result<Link, String>,
    /// It returned the member list, so it runs even if it has no link.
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

    /// Whether it is reachable and takes itself for the leader.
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
    let (client, header) = (&client, list.header.unwrap_or_default());
    let members = list.members.into_iter().map(|info| async move {
        let link = match link(client, dialer, header.cluster_id, &info).await {
            Ok(link) => Ok(link),
            Err(LinkError::Unreachable(reason)) => Err(reason),
            // Members can differ in whether auth is on, and in the tokens that they accept.
            Err(LinkError::NotLoggedIn) if dialer.config.user.is_some() => {
                link_alone(context, dialer, &info).await.map_err(|it| it.message().to_owned())
            }
            Err(LinkError::NotLoggedIn) => {
                return Err(Failure::new(BAD_CONNECTION, "authentication is enabled; pass --user"));
            }
        };
        Ok(Member { served_list: info.id == header.member_id, info, link })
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
    let attempts = dialer.config.endpoints.iter().map(|endpoint| async move {
        let client = dialer.only(endpoint).client().await?;
        let client = client.with_timeout(context.globals.command_timeout);
        let request = MemberListRequest { linearizable: false };
        let list = client.send(Safety::Read, &request).await?;
        let is_preferred = dialer.config.endpoints.len() == 1
            || client.status(endpoint).await.ok().as_ref().is_none_or(is_in_service);
        Ok::<_, client::Error>(((client, list), is_preferred))
    });
    let mut attempts: FuturesUnordered<_> = attempts.collect();
    let mut failure = client::Error::NoEndpoints;
    while let Some(attempt) = attempts.next().await {
        match attempt {
            Ok((found, true)) => return Ok(found),
            Ok((found, false)) => {
                let mut preferred =
                    attempts.filter_map(|it| std::future::ready(it.ok().filter(|it| it.1)));
                let better = tokio::time::timeout(IN_SERVICE_WAIT, preferred.next()).await;
                return Ok(better.ok().flatten().map_or(found, |it| it.0));
            }
            // A server's refusal explains more than a timeout.
            Err(_) if failure.known().is_some() => {}
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

/// Prefers the member's own URLs, since one of `--endpoints` may be a load balancer.
async fn link(
    client: &Client,
    dialer: &Dialer,
    cluster_id: u64,
    member: &pb::Member,
) -> Result<Link, LinkError> {
    let attempt = async |endpoint: &String| {
        let shown = display::name(endpoint);
        let failed = |reason: &str| LinkError::Unreachable(format!("{shown}: {reason}"));
        if dialer.would_expose_credentials(endpoint) {
            return Err(failed("not tried, because it would get credentials without TLS"));
        }
        let status = client.status(endpoint).await.map_err(|error| match error.known() {
            Some(client::EtcdError::UserEmpty | client::EtcdError::InvalidAuthToken) => {
                LinkError::NotLoggedIn
            }
            _ => failed(&describe(&error)),
        })?;
        let header = status.header.unwrap_or_default();
        if (header.cluster_id, header.member_id) != (cluster_id, member.id) {
            return Err(failed(&format!("another member responds, {:x}", header.member_id)));
        }
        Ok(Link { endpoint: endpoint.clone(), client: client.clone(), status })
    };
    let mut reasons = Vec::new();
    // Without a quorum, a member that runs cannot publish its URLs, but may be one of the endpoints.
    if member.client_urls.is_empty() {
        reasons.push("added, but never started".to_owned());
    }
    for result in join_all(member.client_urls.iter().map(&attempt)).await {
        match result {
            Err(LinkError::Unreachable(reason)) => reasons.push(reason),
            result => return result,
        }
    }
    let others = dialer.config.endpoints.iter().filter(|endpoint| !advertises(member, endpoint));
    let link = join_all(others.map(&attempt)).await.into_iter().flatten().next();
    link.ok_or(LinkError::Unreachable(reasons.join("; ")))
}

/// Reaches a member with a login of its own, since its users may differ from its peers'.
///
/// # Errors
/// If neither one of its client URLs nor one of `--endpoints` leads to it.
pub async fn link_alone(
    context: &Context,
    dialer: &Dialer,
    member: &pb::Member,
) -> Result<Link, Failure> {
    let mut reasons = Vec::new();
    let others = dialer.config.endpoints.iter().filter(|endpoint| !advertises(member, endpoint));
    for endpoint in member.client_urls.iter().chain(others) {
        if dialer.would_expose_credentials(endpoint) {
            continue;
        }
        let linked = context.timed(async {
            let client = dialer.only(endpoint).client().await?;
            let client = client.with_timeout(context.globals.command_timeout);
            Ok(Link { status: client.status(endpoint).await?, endpoint: endpoint.clone(), client })
        });
        match linked.await {
            Ok(link) if link.status.header.is_some_and(|it| it.member_id == member.id) => {
                return Ok(link);
            }
            Ok(_) => {}
            Err(error) => {
                reasons.push(format!("; {}: {}", display::name(endpoint), describe(&error)))
            }
        }
    }
    let message = format!("cannot reach {}{}", doctor::label(member), reasons.concat());
    Err(Failure::new(BAD_CONNECTION, message))
}

/// Whether `endpoint`, which may lack a scheme, is one of the member's client URLs.
pub fn advertises(member: &pb::Member, endpoint: &str) -> bool {
    let same = |url: &String| url == endpoint || url.ends_with(&format!("://{endpoint}"));
    member.client_urls.iter().any(same)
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
