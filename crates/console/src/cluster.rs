//! Queries the other members as `etcdctl doctor` does: through their client URLs, with the visitor's
//! auth token. They authorize each request themselves.
//!
//! Invariants: nothing is dialed before the local member has accepted the visitor as root; every
//! request has a timeout; a response counts only if it comes from the expected member; a member that
//! this one cannot query is not a finding by itself, because clients may well reach it.

use std::time::Duration;

use client::{Client, EtcdError, Security, Tls};
use doctor::{Facts, Hash, Metrics, NoCheck, Observation, Presented, State, View};
use futures_util::FutureExt;
use futures_util::future::{join_all, select_ok};
use proto::etcdserverpb::{Member, StatusResponse};
use proto::oxetcd::v1::{ActivityRequest, ActivityResponse, ReportResponse, SelfCheckResponse};
use service::{Caller, Error};
use tokio::time::timeout;

use crate::Source;

/// The wait for a member's first response.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(3);
/// The wait for a report. The page must appear even if a file system hangs.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// A hash reads the whole database.
const HASH_TIMEOUT: Duration = Duration::from_secs(60);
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
    link: Result<Link, String>,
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
    pub(crate) check: Result<SelfCheckResponse, NoCheck>,
    pub(crate) facts: Facts,
    /// In the order of `facts.members`.
    pub(crate) rows: Vec<Row>,
}

/// What is known about one member, besides the facts.
pub(crate) struct Row {
    pub(crate) info: Member,
    pub(crate) status: Result<StatusResponse, String>,
    pub(crate) report: Option<ReportResponse>,
    pub(crate) activity: Option<ActivityResponse>,
}

/// The result of querying one member.
struct Seen {
    row: Row,
    state: State,
    presented: Vec<Presented>,
}

impl Contact {
    pub(crate) const fn is_local(&self) -> bool {
        matches!(self.link, Ok(Link { client: None, .. }))
    }
}

impl<'a, S: Source> Cluster<'a, S> {
    /// Requests every member's status at once.
    pub(crate) async fn contact(source: &'a S, caller: &'a Caller) -> Result<Self, Error> {
        let mut members = source.members(caller).await?;
        let status = source.status(caller).await?;
        let own = status.header.unwrap_or_default();
        if members.iter().all(|member| member.id != own.member_id) {
            // A member that is joining has not applied its own addition yet.
            members.push(Member { id: own.member_id, ..Member::default() });
        }
        members.sort_by_key(doctor::label);
        let contacts = members.into_iter().map(|info| async {
            let link = if info.id == own.member_id {
                let url = info.client_urls.first().cloned().unwrap_or_default();
                Ok(Link { url, client: None, status: status.clone() })
            } else {
                link(source, caller, &info, own.cluster_id).await
            };
            Contact { info, link }
        });
        Ok(Self { source, caller, members: join_all(contacts).await })
    }

    /// A member's recent requests, with up to `limit` rows in each table.
    pub(crate) async fn activity(
        &self,
        member: &Contact,
        limit: u32,
    ) -> Result<ActivityResponse, String> {
        let Link { url, client, .. } = member.link.as_ref().map_err(String::clone)?;
        match client {
            Some(client) => client.activity(url, ActivityRequest { limit }).await.map_err(describe),
            None => self.source.activity(self.caller, limit).await.map_err(|it| line(&*it.message)),
        }
    }

    /// Gathers the doctor's facts, except for the hashes.
    pub(crate) async fn survey(&self) -> Result<Survey, Error> {
        let (report, check, seen) = tokio::join!(
            self.source.report(self.caller),
            timeout(REPORT_TIMEOUT, self.source.self_check(self.caller)),
            join_all(self.members.iter().map(|member| self.observe(member).boxed())),
        );
        let report = report?;
        let check = match check {
            Ok(check) => Ok(check?),
            Err(_) => Err(NoCheck::TimedOut),
        };
        let links = self.members.iter().filter_map(|member| member.link.as_ref().ok());
        let mut facts = Facts {
            members: Vec::new(),
            commit_index: links.map(|link| link.status.raft_index).max().unwrap_or(0),
            hashes: Err("they read each member's whole database, so they are not automatic".into()),
            ..Facts::of_member(&report, check.clone())
        };
        let mut rows = Vec::new();
        for (member, Seen { mut row, mut state, presented }) in self.members.iter().zip(seen) {
            if member.is_local() {
                state = State::Observed(Box::new(Observation::of_report(&report, check.clone())));
                row.status = Ok(report.status.clone().unwrap_or_default());
                row.report = Some(report.clone());
            }
            if let (Ok(link), Ok(status)) = (&member.link, &row.status) {
                let (endpoint, status) = (link.url.clone(), status.clone());
                let members = row.report.as_ref().map(|it| it.members.clone()).unwrap_or_default();
                facts.views.push(View { endpoint, status, members, started: None });
            }
            facts.presented.extend(presented);
            facts.members.push(doctor::Member { info: member.info.clone(), state });
            rows.push(row);
        }
        Ok(Survey { report, check, facts, rows })
    }

    /// Of the local member, this gets only the activity.
    async fn observe(&self, member: &Contact) -> Seen {
        let (activity, (status, report, state)) =
            tokio::join!(self.activity(member, 1), self.examine(member));
        let needs_handshake = report.is_none() && !member.is_local();
        let presented = if needs_handshake { self.presented(member).await } else { Vec::new() };
        let row = Row { info: member.info.clone(), status, report, activity: activity.ok() };
        Seen { row, state, presented }
    }

    async fn examine(
        &self,
        member: &Contact,
    ) -> (Result<StatusResponse, String>, Option<ReportResponse>, State) {
        let Ok(Link { url, client: Some(client), .. }) = &member.link else {
            let status = member.link.as_ref().map(|link| link.status.clone());
            return (status.map_err(String::clone), None, State::NotQueried);
        };
        let refusal = match tokio::join!(client.report(url), client.self_check(url)) {
            (Ok(report), check) => {
                let check = check.map_err(|error| match error {
                    client::Error::Deadline => NoCheck::TimedOut,
                    error => NoCheck::Failed(describe(error)),
                });
                let state = State::Observed(Box::new(Observation::of_report(&report, check)));
                return (Ok(report.status.clone().unwrap_or_default()), Some(report), state);
            }
            (Err(error), _) => describe(error),
        };
        // The applied index must be newer than the commit index that it is compared with.
        let metrics =
            timeout(REPORT_TIMEOUT, client::fetch_metrics(url, tls_for(self.source, url)));
        let (status, metrics) = match tokio::join!(client.status(url), metrics) {
            (Ok(status), metrics) => (status, metrics),
            (Err(error), _) => return (Err(describe(error)), None, State::NotQueried),
        };
        let metrics = match metrics {
            Ok(Ok(text)) => Ok(Metrics(String::from_utf8_lossy(&text).into_owned())),
            Ok(Err(error)) => Err(line(error.to_string())),
            Err(_) => Err("timed out".to_owned()),
        };
        let observation =
            Observation::of_status(&member.info, status.clone(), metrics, refusal, now_unix());
        (Ok(status), None, State::Observed(Box::new(observation)))
    }

    /// The certificates in the handshakes of a member that gave no report, as with an expired one.
    async fn presented(&self, member: &Contact) -> Vec<Presented> {
        let urls = self.source.client_urls(self.caller, &member.info);
        let handshakes = urls.into_iter().map(|endpoint| async {
            let tls = tls_for(self.source, &endpoint)?;
            let contact = client::contact::attempt(&endpoint, Some(tls), CONTACT_TIMEOUT).await;
            let (owner, certificates) = (doctor::label(&member.info), contact.presented);
            Some(Presented { owner, endpoint, certificates, now_unix: now_unix() })
        });
        join_all(handshakes).await.into_iter().flatten().collect()
    }

    /// The members' hashes at the newest revision that all voters have.
    pub(crate) async fn hashes(&self) -> Result<Vec<Hash>, String> {
        let linked: Vec<_> =
            self.members.iter().filter_map(|it| Some((&it.info, it.link.as_ref().ok()?))).collect();
        if linked.len() < 2 {
            return Err("fewer than two members responded".to_owned());
        }
        let voters = linked.iter().filter(|(info, _)| !info.is_learner);
        let revisions = voters.map(|(_, link)| link.status.header.unwrap_or_default().revision);
        let revision = revisions.min().unwrap_or(0);
        let mut queries = Vec::new();
        for (info, link) in linked {
            queries.push(self.hash(info, link, revision));
        }
        Ok(join_all(queries).await)
    }

    async fn hash(&self, info: &Member, link: &Link, revision: i64) -> Hash {
        let response = match &link.client {
            Some(client) => client
                .with_timeout(HASH_TIMEOUT)
                .hash_kv(&link.url, revision)
                .await
                .map_err(describe),
            None => match timeout(HASH_TIMEOUT, self.source.hash(self.caller, revision)).await {
                Ok(response) => response.map_err(|error| line(&*error.message)),
                Err(_) => Err("timed out".to_owned()),
            },
        };
        Hash { member: doctor::label(info), revision, response }
    }
}

/// The first of a member's URLs at which it responds.
async fn link(
    source: &impl Source,
    caller: &Caller,
    member: &Member,
    cluster_id: u64,
) -> Result<Link, String> {
    let mut attempts = Vec::new();
    for url in source.client_urls(caller, member) {
        let tls = tls_for(source, &url).cloned();
        attempts.push(dial(url, tls, caller.token.clone(), (cluster_id, member.id)).boxed());
    }
    if attempts.is_empty() {
        return Err(match member.client_urls.is_empty() {
            true => "it has no client URL yet",
            false => {
                "its client URLs are local to its machine, or lack the TLS that this member has"
            }
        }
        .to_owned());
    }
    Ok(select_ok(attempts).await?.0)
}

/// `ids` are those of the cluster and of the expected member.
async fn dial(
    url: String,
    tls: Option<Tls>,
    token: Option<String>,
    ids: (u64, u64),
) -> Result<Link, String> {
    let options = client::Options { token, dial_timeout: CONTACT_TIMEOUT, ..Default::default() };
    let config = client::Config { endpoints: vec![url.clone()], options, user: None };
    let client = match tls {
        Some(tls) => Client::with_tls(config, tls).await,
        None => Client::new(config).await,
    };
    let client = client.map_err(describe)?.with_response_limit(RESPONSE_BYTES_MAX);
    let status = client.with_timeout(CONTACT_TIMEOUT).status(&url).await.map_err(describe)?;
    let header = status.header.unwrap_or_default();
    if (header.cluster_id, header.member_id) != ids {
        return Err(format!("another member responds at {}", display::name(url)));
    }
    Ok(Link { url, client: Some(client.with_timeout(REPORT_TIMEOUT)), status })
}

fn tls_for<'a>(source: &'a impl Source, url: &str) -> Option<&'a Tls> {
    source.tls().filter(|_| Security::of(url) == Security::Required)
}

fn describe(error: client::Error) -> String {
    use EtcdError::{AuthOldRevision, InvalidAuthToken, PermissionDenied, UserEmpty, UserNotFound};
    match (error.known(), error) {
        (Some(InvalidAuthToken | AuthOldRevision), _) => {
            "it does not accept this login any more; log in again".to_owned()
        }
        (Some(PermissionDenied | UserEmpty | UserNotFound), _) => {
            "a client certificate cannot be passed on; log in with root's password".to_owned()
        }
        (_, error) if error.is_unimplemented() => "its release does not report this".to_owned(),
        (_, client::Error::Deadline) => "it did not respond in time".to_owned(),
        (_, client::Error::Status(status)) => line(status.message()),
        (_, error) => line(error.to_string()),
    }
}

fn line(reason: impl AsRef<[u8]>) -> String {
    display::line(reason, REASON_CHARS_MAX)
}

fn now_unix() -> i64 {
    time::OffsetDateTime::now_utc().unix_timestamp()
}
