//! The caller of a request, as the transport identified it.

use std::sync::{Arc, Once, OnceLock};

use activity::{Activity, Cause, Outcome, Source};
use flow::{Account, Allotment, ConnectionId, RequestBudget};

use crate::Method;

/// The remote end of a connection. A transport attaches it to each request.
#[derive(Clone)]
pub struct Remote {
    address: Arc<str>,
    connection: ConnectionId,
    common_name: Option<Arc<str>>,
    account: Option<Arc<Account>>,
    certificate: Option<Arc<str>>,
    audit: Option<audit::Call>,
}

impl Remote {
    /// A new connection of a client at this address.
    #[must_use]
    pub fn new(address: &str) -> Self {
        let connection = ConnectionId::unique();
        Self {
            address: address.into(),
            connection,
            common_name: None,
            account: None,
            certificate: None,
            audit: None,
        }
    }

    /// Charges the memory of the connection's requests to `budget`. Without one it is not limited.
    #[must_use]
    pub fn with_budget(self, budget: &Arc<RequestBudget>) -> Self {
        let account = Account::new(budget, self.connection, Arc::clone(&self.address));
        Self { account: Some(Arc::new(account)), ..self }
    }

    /// An empty allotment for a call of `method`.
    #[must_use]
    pub fn allotment(&self, method: Method) -> Allotment {
        Allotment::new(self.account.clone(), method.has_priority())
    }

    /// Adds the common name, possibly empty, of the client's verified certificate. The name is a
    /// user, so the server adds it only under `--client-cert-auth`.
    #[must_use]
    pub fn with_common_name(self, common_name: &str) -> Self {
        Self { common_name: Some(common_name.into()), ..self }
    }

    /// Adds the certificate's common name for the audit log. It grants nothing.
    #[must_use]
    pub fn with_certificate(self, common_name: &str) -> Self {
        Self { certificate: Some(common_name.into()), ..self }
    }

    /// Attaches the audit log's call for one HTTP request.
    #[must_use]
    pub fn with_audit(self, call: &audit::Call) -> Self {
        Self { audit: Some(call.clone()), ..self }
    }

    /// See [`with_audit`](Self::with_audit).
    #[must_use]
    pub const fn audit(&self) -> Option<&audit::Call> {
        self.audit.as_ref()
    }

    /// A new source for a caller on this connection.
    #[must_use]
    pub fn source(&self, activity: &Arc<Activity>) -> Arc<Source> {
        Arc::new(Source::new(activity, &self.address).with_certificate(self.certificate.clone()))
    }

    /// The sender of an HTTP request with these header names. If a proxy forwarded the request, the
    /// certificate is the proxy's and names no user.
    #[must_use]
    pub fn for_request<'a>(&self, mut headers: impl Iterator<Item = &'a str>) -> Self {
        let is_forwarded =
            self.common_name.is_some() && headers.any(|name| is_proxy_header(name.as_bytes()));
        let common_name = self.user(is_forwarded).cloned();
        Self { common_name, ..self.clone() }
    }

    /// The user that the certificate names for a request, which is none for a forwarded one. The
    /// first such case is logged, since Go etcd would accept the name.
    #[must_use]
    pub fn user(&self, is_forwarded: bool) -> Option<&Arc<str>> {
        static WARNING: Once = Once::new();
        let name = self.common_name.as_ref()?;
        if !is_forwarded {
            return Some(name);
        }

        if !name.is_empty() {
            WARNING.call_once(|| {
                tracing::warn!(
                    "remote-addr" = self.as_str(),
                    "common-name" = &**name,
                    "a request with a Forwarded, Via, X-Real-IP or X-Forwarded-* header gets no \
                     user from its certificate, which is the proxy's; its client needs a token"
                );
            });
        }
        None
    }

    /// The address, as logs show it.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.address
    }

    /// The same for all requests of the connection, whatever their protocol.
    #[must_use]
    pub const fn connection(&self) -> ConnectionId {
        self.connection
    }

    /// See [`with_common_name`](Self::with_common_name).
    #[must_use]
    pub const fn common_name(&self) -> Option<&Arc<str>> {
        self.common_name.as_ref()
    }
}

/// Whether a header, named in lower case, shows that a proxy forwarded the request. Its value is
/// never used, so a client that forges one only gives up its own certificate's user.
///
/// Go's JSON gateway, which dials with the server's certificate, adds `grpcgateway-accept`
/// (CVE-2018-16886).
#[must_use]
pub fn is_proxy_header(name: &[u8]) -> bool {
    matches!(name, b"forwarded" | b"via" | b"x-real-ip" | b"grpcgateway-accept")
        || name.starts_with(b"x-forwarded-")
}

/// The user that a stream's token proved while it was valid.
#[derive(PartialEq, Eq)]
pub struct StreamLogin {
    /// The user's name.
    pub user: String,
    /// The user's password hash at that time. The login holds while the hash is the same.
    pub password_hash: Vec<u8>,
}

/// The version of the API that a client was written for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ClientApi {
    /// The client does not say. Only etcd's own clients do.
    #[default]
    Unknown,
    /// The request came through the v2 API.
    V2,
    /// 3.0 to 3.5.
    UpTo3_5,
    /// 3.6 or later.
    Since3_6,
}

impl ClientApi {
    /// Classifies the value of the `client-api-version` metadata, such as `3.5`.
    #[must_use]
    pub fn parse(version: &str) -> Self {
        let mut numbers = version.split('.').map_while(|number| number.parse::<u32>().ok());
        match numbers.next().zip(numbers.next()) {
            Some(version) if version <= (3, 5) => Self::UpTo3_5,
            Some(_) => Self::Since3_6,
            None => Self::Unknown,
        }
    }
}

/// The credentials and metadata that accompany a request message.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Caller {
    /// The token of the `token` (or `authorization`) metadata, as sent.
    pub token: Option<String>,
    /// The `hasleader` metadata is `true`: the request must fail instead of waiting while there is
    /// no leader.
    pub requires_leader: bool,
    /// The `oxetcd-accepts-learner` metadata is `true`: a learner serves `MemberList` to root.
    pub accepts_learner: bool,
    /// The transport needs a [`Chunked`](crate::Chunked) response twice in a row, because it sends
    /// the length of another encoding first.
    pub needs_two_passes: bool,
    /// Decides how a learner refuses the request.
    pub client_api: ClientApi,
    /// The common name of the client's verified certificate, which is the user if there is no
    /// token. Never set for the JSON gateway.
    pub common_name: Option<Arc<str>>,
    /// The connection, whose calls share limits whatever their metadata.
    pub connection: Option<ConnectionId>,
    /// Where the transport counts the caller's requests. The API adds what only it knows.
    pub source: Option<Arc<Source>>,
    /// Shared by the requests of one stream, and filled by the API; `None` outside a stream.
    pub stream_login: Option<Arc<OnceLock<StreamLogin>>>,
    /// The call that is being served, on a member with an audit log.
    pub audit: Option<audit::Call>,
}

impl Caller {
    /// A caller without credentials, whose calls are steps of an HTTP request in the audit log.
    #[must_use]
    pub fn within(remote: &Remote) -> Self {
        Self { audit: remote.audit.clone(), ..Self::default() }
    }

    /// Counts a request of this caller for which there was no room.
    pub fn hold_back(&self, cause: Cause, outcome: Outcome) {
        if let Some(source) = &self.source {
            source.hold_back(cause, outcome);
        }
    }

    /// The caller for all requests of one stream or waiting call, which cannot replace its token.
    #[must_use]
    pub fn for_stream(&self) -> Self {
        let login = || self.stream_login.clone().unwrap_or_default();
        Self { stream_login: self.token.is_some().then(login), ..self.clone() }
    }
}

impl std::fmt::Debug for Caller {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Caller")
            .field("token", &self.token.as_ref().map(|_| "<redacted>"))
            .field("requires_leader", &self.requires_leader)
            .field("common_name", &self.common_name)
            .field("connection", &self.connection)
            .field("source", &self.source)
            .finish_non_exhaustive()
    }
}
