//! The cluster's client API, reached with the `--join-*` credentials.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use client::messages::{self, StatusResponse};
use client::{Client, EtcdError, Tls, User};
use config::{Config, Join};
use env::{Disk, OpenMode};
use futures_util::future::join_all;
use membership::{Attributes, Member, Url};
use types::MemberId;

use crate::Error;
use crate::decide::View;

/// The limit on the password file's size.
const PASSWORD_BYTES_MAX: u64 = 4096;

/// The settings of all connections.
pub struct Endpoints {
    pub join: Join,
    disk: Arc<dyn Disk>,
    options: client::Options,
    timeout: Duration,
}

/// The credentials, as read for one attempt, so that the files can be corrected or renewed.
pub struct Dialer<'a> {
    endpoints: &'a Endpoints,
    tls: Option<Tls>,
    user: Option<User>,
}

/// What the `--join` endpoints have shown, and a client of one that has a quorum.
pub struct Survey {
    pub view: View,
    pub client: Option<Client>,
}

/// Why one endpoint provided no member list.
enum Failure {
    Silent(String),
    NoQuorum(String),
    Denied(Error),
}

impl Endpoints {
    pub fn new(config: &Config, join: &Join, disk: &Arc<dyn Disk>) -> Self {
        let dial_timeout = client::DIAL_TIMEOUT.max(Duration::from_secs(1) + config.election);
        Self {
            join: join.clone(),
            disk: Arc::clone(disk),
            options: client::Options { dial_timeout, ..client::Options::default() },
            timeout: config.request_timeout(),
        }
    }

    /// The timeout of a request that needs no quorum.
    pub const fn probe_timeout(&self) -> Duration {
        self.options.dial_timeout
    }

    /// Whether the credentials may be sent to `url`: never in plain text if `--join` uses TLS.
    pub fn may_use(&self, url: &str) -> bool {
        !self.join.urls.iter().any(Url::is_tls) || url.parse().is_ok_and(|url: Url| url.is_tls())
    }

    /// Reads the files that the flags name.
    pub fn dialer(&self) -> Result<Dialer<'_>, Error> {
        let has_tls = self.join.urls.iter().any(Url::is_tls) || self.join.tls != Default::default();
        let tls = has_tls.then(|| Tls::load(self.join.tls.clone())).transpose();
        let tls = tls.map_err(|error| Error(error.to_string()))?;
        let mut user = None;
        if let Some((name, path)) = &self.join.user {
            let read = || {
                let file = self.disk.open(path, OpenMode::Read)?;
                let len = usize::try_from(file.len()?.min(PASSWORD_BYTES_MAX)).unwrap_or(0);
                let mut text = vec![0; len];
                file.read_exact_at(&mut text, 0)?;
                String::from_utf8(text).map_err(std::io::Error::other)
            };
            let text = read().map_err(|error| {
                Error(format!("read --join-password-file {}: {error}", path.display()))
            })?;
            let password = text.trim_end_matches(['\r', '\n']).to_owned();
            user = Some(User { name: name.clone(), password });
        }
        Ok(Dialer { endpoints: self, tls, user })
    }
}

impl Dialer<'_> {
    /// Reads the members through every `--join` endpoint at once.
    pub async fn survey(&self) -> Result<Survey, Error> {
        let urls: Vec<String> = self.endpoints.join.urls.iter().map(Url::to_string).collect();
        let results = join_all(urls.iter().map(|url| Box::pin(self.list(url)))).await;
        let (mut silent, mut no_quorum, mut lists) = (Vec::new(), Vec::new(), Vec::new());
        for (url, result) in urls.iter().zip(results) {
            match result {
                Ok(list) => lists.push(list),
                Err(Failure::Silent(cause)) => silent.push(format!("{url}: {cause}")),
                Err(Failure::NoQuorum(cause)) => no_quorum.push(format!("{url}: {cause}")),
                Err(Failure::Denied(error)) => return Err(error),
            }
        }
        let cluster = |list: &messages::MemberListResponse| list.header.map(|it| it.cluster_id);
        if lists.iter().map(|(_, list)| cluster(list)).collect::<BTreeSet<_>>().len() > 1 {
            return Err(Error("the URLs of --join belong to different clusters".to_owned()));
        }
        let (view, client) = match lists.into_iter().next() {
            Some((client, list)) => (View::Members(members(list.members)), Some(client)),
            None if no_quorum.is_empty() => (View::Silent(silent.join("; ")), None),
            None => (View::NoQuorum(no_quorum.join("; ")), None),
        };
        Ok(Survey { view, client })
    }

    async fn list(&self, url: &str) -> Result<(Client, messages::MemberListResponse), Failure> {
        match self.anonymous_status(url).await {
            Ok(status) if status.leader == 0 => return Err(Failure::NoQuorum("no leader".into())),
            Ok(status) if status.is_learner => return Err(Failure::NoQuorum("a learner".into())),
            Err(error) if denial(&error).is_none() => return Err(Failure::Silent(cause(&error))),
            _ => {}
        }
        let listed = async {
            let client = self.connect(url).await?;
            let list = client.member_list().await?;
            Ok((client, list))
        };
        listed.await.map_err(|error| {
            denial(&error).map_or_else(|| Failure::NoQuorum(cause(&error)), Failure::Denied)
        })
    }

    /// The status of the member at `url`. Logs in only if that member demands it.
    pub async fn status(&self, url: &str) -> Result<StatusResponse, client::Error> {
        match self.anonymous_status(url).await {
            Err(error) if denial(&error).is_some() => self.connect(url).await?.status(url).await,
            result => result,
        }
    }

    /// The ID of the member that responds at `url`.
    pub async fn member_at(&self, url: &str) -> Option<MemberId> {
        Some(MemberId(self.status(url).await.ok()?.header?.member_id))
    }

    /// Fails at once if the endpoint is down, whereas a login redials until its timeout.
    async fn anonymous_status(&self, url: &str) -> Result<StatusResponse, client::Error> {
        let client = self.client(url, None).await?;
        client.with_timeout(self.endpoints.probe_timeout()).status(url).await
    }

    /// A client of the one endpoint `url`, logged in if there is a user.
    pub async fn connect(&self, url: &str) -> Result<Client, client::Error> {
        self.client(url, self.user.clone()).await
    }

    async fn client(&self, url: &str, user: Option<User>) -> Result<Client, client::Error> {
        let mut options = self.endpoints.options.clone();
        if user.is_some() {
            // This also limits the login, which hashes a password and needs a quorum.
            options.dial_timeout = self.endpoints.timeout;
        }
        let config = client::Config { endpoints: vec![url.to_owned()], options, user };
        let client = match &self.tls {
            Some(tls) => Box::pin(Client::with_tls(config, tls.clone())).await?,
            None => Box::pin(Client::new(config)).await?,
        };
        Ok(client.with_timeout(self.endpoints.timeout))
    }
}

/// The fatal error for a request that the cluster refused because of the credentials.
pub fn denial(error: &client::Error) -> Option<Error> {
    use EtcdError::{AuthFailed, PermissionDenied, UserEmpty, UserNotFound};
    // Go 3.5 does not translate all of these.
    let is_denied =
        matches!(error.known(), Some(AuthFailed | PermissionDenied | UserEmpty | UserNotFound))
            || error.to_string().contains("desc = auth: ");
    is_denied.then(|| {
        Error(format!(
            "{error}; joining needs a user with the root role: set --join-user and \
             --join-password-file, or a --join-cert with that user's name"
        ))
    })
}

/// The text of an error, without the endpoint and the gRPC code.
pub fn cause(error: &client::Error) -> String {
    match error {
        client::Error::Status(status) if !error.is_temporary() => status.message().to_owned(),
        other => other.to_string(),
    }
}

/// Converts a response's members.
pub fn members(members: Vec<messages::Member>) -> Vec<Member> {
    let convert = |member: messages::Member| Member {
        id: MemberId(member.id),
        peer_urls: member.peer_urls,
        is_learner: member.is_learner,
        attributes: Attributes { name: member.name, client_urls: member.client_urls },
    };
    members.into_iter().map(convert).collect()
}
