//! What the cluster's client URLs show.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use member_base::Error::{self, CannotJoin};
use membership::{Attributes, Member, Url};
use proto::error::Error as EtcdError;
use proto::etcdserverpb::{self as pb, MemberListResponse, StatusResponse};
use proto::outage::Outage;
use types::MemberId;

use crate::empty_start::decide::View;
use crate::empty_start::host::{CallError, Connection, Host, Login};

/// The `--join` endpoints.
pub struct Endpoints {
    /// `--join`.
    pub urls: Vec<Url>,
    /// Connects to them.
    pub host: Box<dyn Host>,
}

/// What the `--join` endpoints have shown, and a connection to one that has a quorum.
pub struct Survey {
    pub view: View,
    /// The URLs at which nothing has responded, each with its error.
    pub silent_urls: Vec<(Url, String)>,
    pub client: Option<Box<dyn Connection>>,
}

/// An endpoint that has provided the member list.
struct Listed {
    client: Box<dyn Connection>,
    list: MemberListResponse,
    is_in_service: bool,
}

/// Why one endpoint provided no member list.
enum Failure {
    Silent(String),
    /// The member has no data either, and waits.
    Empty(String),
    NoQuorum(String),
    Denied(String),
}

impl Endpoints {
    /// Whether the credentials may be sent to `url`: never in plain text if `--join` uses TLS.
    pub fn may_use(&self, url: &str) -> bool {
        !self.urls.iter().any(Url::is_tls) || url.parse().is_ok_and(|url: Url| url.is_tls())
    }

    /// Reads the members through every `--join` endpoint at once, and prefers one that is in
    /// service.
    pub(super) async fn survey(&self) -> Result<Survey, Error> {
        let urls: Vec<String> = self.urls.iter().map(Url::to_string).collect();
        let results = join_all(urls.iter().map(|url| self.list(url))).await;

        let mut silent = Vec::new();
        let mut silent_urls = Vec::new();
        let mut no_quorum = Vec::new();
        let mut lists = Vec::new();
        let mut denied = None;
        for (url, result) in self.urls.iter().zip(results) {
            if let Err(Failure::Silent(cause)) = &result {
                silent_urls.push((url.clone(), cause.clone()));
            }
            match result {
                Ok(list) => lists.push(list),
                Err(Failure::Silent(cause) | Failure::Empty(cause)) => {
                    silent.push(format!("{url}: {cause}"))
                }
                Err(Failure::NoQuorum(cause)) => no_quorum.push(format!("{url}: {cause}")),
                Err(Failure::Denied(error)) => denied = denied.or(Some(error)),
            }
        }

        // A diverged member may have other users than the cluster, so its refusal is not final
        // while a member in service accepts the login.
        if let Some(error) = denied
            && !lists.iter().any(|listed| listed.is_in_service)
        {
            return Err(CannotJoin(error));
        }

        let cluster_id = |listed: &Listed| listed.list.header.map(|header| header.cluster_id);
        let cluster_ids: BTreeSet<_> = lists.iter().map(cluster_id).collect();
        if cluster_ids.len() > 1 {
            return Err(CannotJoin("the URLs of --join belong to different clusters".to_owned()));
        }

        let (view, client) = match lists.into_iter().min_by_key(|listed| !listed.is_in_service) {
            Some(listed) => (View::Members(members(listed.list.members)), Some(listed.client)),
            None if no_quorum.is_empty() => (View::Silent(silent.join("; ")), None),
            None => (View::NoQuorum(no_quorum.join("; ")), None),
        };
        Ok(Survey { view, silent_urls, client })
    }

    async fn list(&self, url: &str) -> Result<Listed, Failure> {
        // A login redials until its timeout, so an anonymous request first finds a member that is
        // down or cannot list the members.
        let status = match self.status_as(url, Login::Anonymous).await {
            Ok(status) if status.leader == 0 => return Err(Failure::NoQuorum("no leader".into())),
            Ok(status) if status.is_learner => return Err(Failure::NoQuorum("a learner".into())),
            Err(error) if error.outage == Some(Outage::Joining) => {
                return Err(Failure::Empty(error.cause));
            }
            Err(error) if denial(&error).is_none() => return Err(Failure::Silent(error.cause)),
            status => status.ok(),
        };

        let failure = |error| match denial(&error) {
            Some(denial) => Failure::Denied(denial),
            None => Failure::NoQuorum(error.cause),
        };
        let client = self.host.connect(url, Login::User).await.map_err(failure)?;
        let list = client.member_list().await.map_err(failure)?;

        // With auth, the member may have refused the anonymous status.
        let status = if status.is_some() { status } else { client.status().await.ok() };
        let is_outage = |error: &String| Outage::from_text(error).is_some();
        let is_in_service = status.is_some_and(|status| !status.errors.iter().any(is_outage));
        Ok(Listed { client, list, is_in_service })
    }

    /// The status of the member at `url`. Logs in only if that member demands it.
    pub async fn status(&self, url: &str) -> Result<StatusResponse, CallError> {
        match self.status_as(url, Login::Anonymous).await {
            Err(error) if denial(&error).is_some() => self.status_as(url, Login::User).await,
            result => result,
        }
    }

    /// The ID of the member that responds at `url`.
    pub(super) async fn member_at(&self, url: &str) -> Option<MemberId> {
        Some(MemberId(self.status(url).await.ok()?.header?.member_id))
    }

    async fn status_as(&self, url: &str, login: Login) -> Result<StatusResponse, CallError> {
        let connection = self.host.connect(url, login).await?;
        connection.status().await
    }
}

/// The members of the cluster at `urls`, from a linearizable read. Changes nothing.
///
/// # Errors
/// Why a join would wait or fail: no quorum responds, or the credentials are unusable.
pub async fn confirmed_members(urls: Vec<Url>, host: Box<dyn Host>) -> Result<Vec<Member>, Error> {
    host.read_credentials().map_err(CannotJoin)?;
    let endpoints = Endpoints { urls, host };
    match endpoints.survey().await?.view {
        View::Members(members) => Ok(members),
        View::Silent(cause) => Err(CannotJoin(format!("no member responds ({cause})"))),
        View::NoQuorum(cause) => Err(CannotJoin(format!("it has no quorum ({cause})"))),
    }
}

/// The advice for a request that the cluster refused because of the credentials.
#[must_use]
pub fn denial(error: &CallError) -> Option<String> {
    use EtcdError::{AuthFailed, PermissionDenied, UserEmpty, UserNotFound};
    // Go 3.5 does not translate all of these.
    let is_denied =
        matches!(error.known, Some(AuthFailed | PermissionDenied | UserEmpty | UserNotFound))
            || error.text.contains("desc = auth: ");
    if !is_denied {
        return None;
    }
    Some(format!(
        "{}; joining needs a user with the root role: set --join-user and \
             --join-password-file, or a --join-cert with that user's name",
        error.text
    ))
}

/// Converts a response's members.
pub fn members(members: Vec<pb::Member>) -> Vec<Member> {
    let convert = |member: pb::Member| Member {
        id: MemberId(member.id),
        peer_urls: member.peer_urls,
        is_learner: member.is_learner,
        attributes: Attributes { name: member.name, client_urls: member.client_urls },
    };
    members.into_iter().map(convert).collect()
}
