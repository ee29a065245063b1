//! The transport of the doctor's collector: queries the other members through their client URLs, with
//! the visitor's auth token. They authorize each request themselves.
//!
//! Invariants: nothing is dialed before the local member has accepted the visitor as root; every
//! request has a timeout; a response counts only if it comes from the expected member; a member that
//! this one cannot query is not a finding by itself, because clients may well reach it.

use std::time::Duration;

use client::{Client, EtcdError, Security, Tls};
use doctor::collect::{
    HASH_TIMEOUT, Probe, Refusal, RefusalKind, Responses, collect, compare_hashes,
};
use doctor::{Cause, Facts, Metrics, Presented};
use futures_util::FutureExt;
use futures_util::future::{join_all, select_ok};
use proto::etcdserverpb::{HashKvResponse, Member, StatusResponse};
use proto::outage::Outage;
use proto::oxetcd::v1::{
    ActivityDetailsRequest, ActivityDetailsResponse, ActivityRequest, ActivityResponse, Author,
    ReportResponse, SelfCheckResponse,
};
use service::{Caller, Error};
use tokio::time::timeout;

use crate::Source;

/// The wait for a member's first response.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(3);
/// The wait for a report. The page must appear even if a file system hangs.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_BYTES_MAX: usize = 16 << 20;
const REASON_CHARS_MAX: usize = 300;

/// The members by name, and the result of contacting each.
pub(crate) struct Cluster<'a, S> {
    source: &'a S,
    caller: &'a Caller,
    pub(crate) members: Vec<Contact>,
}

pub(crate) struct Contact {
    pub(crate) info: Member,
    /// The error is printable, as are all reasons in this module.
    link: Result<Link, Refusal>,
}

struct Link {
    url: String,
    /// `None` for the local member.
    client: Option<Client>,
    status: StatusResponse,
}

/// Everything that the overview shows.
pub(crate) struct Survey {
    /// The local member's.
    pub(crate) report: ReportResponse,
    pub(crate) check: SelfCheckResponse,
    pub(crate) facts: Facts,
    /// In the order of `facts.members`.
    pub(crate) rows: Vec<Row>,
}

/// What is known about one member, besides the facts.
pub(crate) struct Row {
    pub(crate) info: Member,
    pub(crate) status: Result<StatusResponse, String>,
    pub(crate) report: Option<ReportResponse>,
    pub(crate) activity: Result<ActivityResponse, Refusal>,
}

impl Contact {
    fn link(&self) -> Result<&Link, Refusal> {
        self.link.as_ref().map_err(Refusal::clone)
    }

    async fn authors(&self, revisions: &[i64]) -> Result<Vec<Author>, Refusal> {
        let label = doctor::label(&self.info);
        let named = |it: Refusal| Refusal { reason: format!("{label}: {it}"), ..it };
        let Link { url, client, .. } = self.link().map_err(named)?;
        let Some(client) = client else { return Ok(Vec::new()) };
        Ok(client.authors(url, revisions).await.map_err(refusal).map_err(named)?.authors)
    }

    pub(crate) const fn is_local(&self) -> bool {
        matches!(self.link, Ok(Link { client: None, .. }))
    }
}

impl<'a, S: Source> Cluster<'a, S> {
    /// Requests every member's status at once.
    pub(crate) async fn contact(source: &'a S, caller: &'a Caller) -> Result<Self, Error> {
        // This fails unless the visitor may inspect the members, so it precedes every dial.
        let mut members = source.members(caller).await?;
        let status = source.status(caller).await?;
        let own = status.header.unwrap_or_default();
        if members.iter().all(|member| member.id != own.member_id) {
            // A member that is joining has not applied its own addition yet.
            members.push(Member { id: own.member_id, ..Member::default() });
        }
        members.sort_by_key(doctor::label);

        let remote = Caller { token: source.token(caller).await, ..caller.clone() };
        let contacts = members.into_iter().map(|info| async {
            let link = if info.id == own.member_id {
                let url = info.client_urls.first().cloned().unwrap_or_default();
                Ok(Link { url, client: None, status: status.clone() })
            } else {
                link(source, &remote, &info, own.cluster_id).await
            };
            Contact { info, link }
        });
        let mut members = join_all(contacts).await;

        // The local member may advertise another member's URL, which must not count as its own.
        let links = members.iter_mut().flat_map(|member| &mut member.link);
        let (local, others): (Vec<_>, Vec<_>) = links.partition(|link| link.client.is_none());
        for own in local {
            if others.iter().any(|other| other.url == own.url) {
                own.url.clear();
            }
        }
        Ok(Self { source, caller, members })
    }

    /// A member's recent requests, with up to `limit` rows in each table.
    pub(crate) async fn activity(
        &self,
        member: &Contact,
        limit: u32,
    ) -> Result<ActivityResponse, Refusal> {
        let Link { url, client, .. } = member.link()?;
        match client {
            Some(client) => client.activity(url, ActivityRequest { limit }).await.map_err(refusal),
            None => locally(REPORT_TIMEOUT, self.source.activity(self.caller, limit)).await,
        }
    }

    /// Like [`activity`](Self::activity), with the hosts and the connections with the most watchers.
    pub(crate) async fn activity_details(
        &self,
        member: &Contact,
        limit: u32,
    ) -> Result<ActivityDetailsResponse, Refusal> {
        let Link { url, client, .. } = member.link()?;
        let Some(client) = client else {
            return locally(REPORT_TIMEOUT, self.source.activity_details(self.caller, limit)).await;
        };
        client.activity_details(url, ActivityDetailsRequest { limit }).await.map_err(refusal)
    }

    /// The authors of `revisions` that each other member knows, or its name and why it failed.
    pub(crate) async fn remote_authors(
        &self,
        revisions: &[i64],
    ) -> Vec<Result<Vec<Author>, Refusal>> {
        let requests = Vec::from_iter(self.members.iter().map(|member| member.authors(revisions)));
        join_all(requests).await
    }

    /// Runs the doctor's collector. `with_hashes` also compares the members' hashes.
    pub(crate) async fn survey(&self, with_hashes: bool) -> Result<Survey, Error> {
        let probes =
            Vec::from_iter(self.members.iter().map(|member| Visit { cluster: self, member }));
        let activities = Vec::from_iter(self.members.iter().map(|member| self.activity(member, 1)));
        let ((mut facts, responses), activities) =
            tokio::join!(collect(&probes, now_unix()).boxed(), join_all(activities));
        if with_hashes {
            compare_hashes(&probes, &mut facts).boxed().await;
        }

        let local = self.members.iter().position(Contact::is_local).unwrap_or(0);
        let report = match responses[local].report.clone() {
            Some(report) => report,
            // The page needs the error itself, such as an expired login.
            None => self.source.report(self.caller).await?,
        };
        facts.endpoint_as_variable = true;
        let check = facts.members[local].self_check().cloned().unwrap_or_default();

        let rows = self.members.iter().zip(responses).zip(activities);
        let rows = rows.map(|((member, Responses { status, report }), activity)| Row {
            info: member.info.clone(),
            status,
            report,
            activity,
        });
        Ok(Survey { report, check, facts, rows: rows.collect() })
    }
}

/// The visitor's requests to one member.
struct Visit<'a, S> {
    cluster: &'a Cluster<'a, S>,
    member: &'a Contact,
}

impl<S: Source> Probe for Visit<'_, S> {
    const IS_CLIENT: bool = false;

    fn info(&self) -> &Member {
        &self.member.info
    }

    fn found(&self) -> Result<(&str, &StatusResponse), Refusal> {
        self.member.link().map(|link| (&*link.url, &link.status))
    }

    async fn status(&self) -> Result<StatusResponse, Refusal> {
        match self.member.link()? {
            Link { url, client: Some(client), .. } => client.status(url).await.map_err(refusal),
            _ => locally(REPORT_TIMEOUT, self.cluster.source.status(self.cluster.caller)).await,
        }
    }

    async fn report(&self) -> Result<ReportResponse, Refusal> {
        match self.member.link()? {
            Link { url, client: Some(client), .. } => client.report(url).await.map_err(refusal),
            _ => locally(REPORT_TIMEOUT, self.cluster.source.report(self.cluster.caller)).await,
        }
    }

    async fn read(&self, limit: Duration) -> Result<(), Refusal> {
        match self.member.link()? {
            Link { url, client: Some(client), .. } => {
                client.with_timeout(limit).try_read(url).await.map_err(refusal)
            }
            _ => locally(limit, self.cluster.source.try_read()).await,
        }
    }

    async fn self_check(&self, limit: Duration) -> Result<SelfCheckResponse, Refusal> {
        match self.member.link()? {
            Link { url, client: Some(client), .. } => {
                client.with_timeout(limit).self_check(url).await.map_err(refusal)
            }
            _ => locally(limit, self.cluster.source.self_check(self.cluster.caller)).await,
        }
    }

    async fn hash(&self, revision: i64) -> Result<HashKvResponse, Refusal> {
        match self.member.link()? {
            Link { url, client: Some(client), .. } => {
                client.with_timeout(HASH_TIMEOUT).hash_kv(url, revision).await.map_err(refusal)
            }
            _ => {
                locally(HASH_TIMEOUT, self.cluster.source.hash(self.cluster.caller, revision)).await
            }
        }
    }

    async fn metrics(&self) -> Result<Metrics, String> {
        let Cluster { source, caller, .. } = *self.cluster;
        let url = match self.member.link() {
            Ok(link) => link.url.clone(),
            Err(error) => {
                source.client_urls(caller, self.info()).into_iter().next().ok_or(error.reason)?
            }
        };
        let request = client::fetch_metrics(&url, tls_for(source, &url));
        let text = timeout(REPORT_TIMEOUT, request).await.map_err(|_| "timed out")?;
        let text = text.map_err(|error| line(error.to_string()))?;
        Ok(Metrics(String::from_utf8_lossy(&text).into_owned()))
    }

    async fn handshakes(&self) -> Vec<(Presented, Cause)> {
        let Cluster { source, caller, .. } = *self.cluster;
        let handshakes =
            source.client_urls(caller, self.info()).into_iter().map(|endpoint| async {
                let tls = tls_for(source, &endpoint)?;
                let contact = client::contact::attempt(&endpoint, Some(tls), CONTACT_TIMEOUT).await;
                let owner = doctor::label(self.info());
                let certificates = contact.presented;
                let validities = contact.validities;
                Some((
                    Presented { owner, endpoint, certificates, validities, now_unix: now_unix() },
                    Cause::Other,
                ))
            });
        join_all(handshakes).await.into_iter().flatten().collect()
    }
}

/// Runs a request to the local member.
async fn locally<T>(
    limit: Duration,
    request: impl Future<Output = Result<T, Error>>,
) -> Result<T, Refusal> {
    let response = timeout(limit, request).await.map_err(|_| refusal(client::Error::Deadline))?;
    response.map_err(|Error { message, .. }| {
        let kind = RefusalKind::of(EtcdError::from_text(&message), Outage::from_text(&message));
        Refusal { kind, reason: line(&*message) }
    })
}

fn refusal(error: client::Error) -> Refusal {
    use EtcdError::{AuthOldRevision, InvalidAuthToken, PermissionDenied, UserEmpty, UserNotFound};
    let new = |kind, reason: &str| Refusal { kind, reason: line(reason) };
    let kind = RefusalKind::of(error.known(), error.outage());
    match (error.known(), error) {
        (Some(InvalidAuthToken | AuthOldRevision), _) => {
            new(kind, "it does not accept this login any more; log in again")
        }
        (Some(PermissionDenied | UserEmpty | UserNotFound), _) => new(
            RefusalKind::NeedsRoot,
            "a client certificate cannot be passed on; log in with root's password",
        ),
        (_, error) if error.is_unimplemented() => {
            new(RefusalKind::Unimplemented, "its release does not report this")
        }
        (_, client::Error::Deadline) => new(RefusalKind::TimedOut, "it did not respond in time"),
        (_, client::Error::Status(status)) => new(kind, status.message()),
        (_, error) => new(kind, &error.to_string()),
    }
}

/// Whether a member that refused a request would accept it after a new login. Each member expires
/// a simple token that is not used there, and forgets it at a restart.
pub(crate) const fn needs_login(refusal: &Refusal) -> bool {
    matches!(refusal.kind, RefusalKind::NotLoggedIn | RefusalKind::NeedsRoot)
}

/// Dials all of a member's URLs at once, and returns the first link that works.
async fn link(
    source: &impl Source,
    caller: &Caller,
    member: &Member,
    cluster_id: u64,
) -> Result<Link, Refusal> {
    let mut attempts = Vec::new();
    for url in source.client_urls(caller, member) {
        let tls = tls_for(source, &url).cloned();
        attempts.push(dial(url, tls, caller.token.clone(), (cluster_id, member.id)).boxed());
    }

    if attempts.is_empty() {
        let reason = if member.client_urls.is_empty() {
            "it has no client URL yet"
        } else {
            "its client URLs are local to its machine, or lack the TLS that this member has"
        };
        return Err(reason.to_owned().into());
    }
    Ok(select_ok(attempts).await?.0)
}

/// `ids` are those of the cluster and of the expected member.
async fn dial(
    url: String,
    tls: Option<Tls>,
    token: Option<String>,
    ids: (u64, u64),
) -> Result<Link, Refusal> {
    let options = client::Options { token, dial_timeout: CONTACT_TIMEOUT, ..Default::default() };
    let config = client::Config { endpoints: vec![url.clone()], options, user: None };
    let client = config.connect().tls(tls).sticky().await;
    let client = client.map_err(refusal)?.with_response_limit(RESPONSE_BYTES_MAX);

    let status = client.with_timeout(CONTACT_TIMEOUT).status(&url).await.map_err(refusal)?;
    Refusal::unless_from(&status, ids).map_err(|refusal| refusal.at(&url))?;
    Ok(Link { url, client: Some(client.with_timeout(REPORT_TIMEOUT)), status })
}

fn tls_for<'a>(source: &'a impl Source, url: &str) -> Option<&'a Tls> {
    source.tls().filter(|_| Security::of(url) == Security::Required)
}

fn line(reason: impl AsRef<[u8]>) -> String {
    display::line(reason, REASON_CHARS_MAX)
}

fn now_unix() -> i64 {
    time::OffsetDateTime::now_utc().unix_timestamp()
}
