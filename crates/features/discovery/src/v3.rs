//! The v3 discovery service: the keys `_config/size` and `members/<ID>` under
//! `/_etcd/registry/<token>` in another etcd.

use client::{Client, Keys, StreamExt, Tls, User};
use config::V3Discovery;
use membership::InitialCluster;

use crate::ServiceError;
use crate::registry::{self, Failure, Registration, Registry, State};

/// Registers `own`, if given, and waits for the complete cluster.
pub async fn find(
    settings: &V3Discovery,
    own: Option<&Registration>,
) -> Result<InitialCluster, ServiceError> {
    tracing::info!(
        "discovery-token" = settings.token,
        "discovery-endpoints" = settings.endpoints.join(","),
        "Bootstrapping cluster using v3 discovery."
    );
    let found = async { registry::find(&Token::connect(settings).await?, own).await }.await;
    match &found {
        Ok(cluster) => tracing::info!(%cluster, "discovery joined cluster successfully"),
        Err(error) => tracing::error!(%error, "discovery failed to join cluster"),
    }
    found
}

struct Token {
    client: Client,
    tls: Option<Tls>,
    size_key: String,
    members_prefix: String,
}

impl Token {
    async fn connect(settings: &V3Discovery) -> Result<Self, ServiceError> {
        let name = settings.user.clone();
        let password = settings.password.0.clone();
        let config = client::Config {
            endpoints: settings.endpoints.clone(),
            options: client::Options {
                dial_timeout: settings.dial_timeout,
                keepalive_time: settings.keepalive_time,
                keepalive_timeout: settings.keepalive_timeout,
                ..client::Options::default()
            },
            user: (!name.is_empty() && !password.is_empty()).then_some(User { name, password }),
        };

        // The client would load TLS for an https endpoint by itself. It is loaded here because
        // `describe` needs it to report why a handshake fails.
        let mut options = settings.tls.clone();
        if options.is_none()
            && let Some(first) = settings.endpoints.first()
            && client::Security::of(first) == client::Security::Required
        {
            options = Some(tls::Options::default());
        }
        let tls = options.map(Tls::load).transpose();
        let tls = tls.map_err(|error| ServiceError::Other(error.to_string()))?;

        let client = match config.connect().tls(tls.clone()).sticky().await {
            Ok(client) => client,
            Err(error) => {
                let text = describe(error, &settings.endpoints, tls.as_ref()).await;
                return Err(ServiceError::Other(text));
            }
        };

        let prefix = prefix(&settings.token);
        Ok(Self {
            client: client.with_timeout(settings.request_timeout),
            tls,
            size_key: format!("{prefix}/_config/size"),
            members_prefix: format!("{prefix}/members"),
        })
    }

    /// Logs a failed request. Only an invalid endpoint is fatal: even a missing permission can be
    /// granted while the member waits.
    async fn check<T>(
        &self,
        result: Result<T, client::Error>,
        key: &str,
        message: &str,
    ) -> Result<T, Failure> {
        match result {
            Ok(response) => Ok(response),
            Err(error @ client::Error::Endpoint { .. }) => {
                Err(ServiceError::Other(error.to_string()).into())
            }
            Err(error) => {
                let error = describe(error, self.client.endpoints(), self.tls.as_ref()).await;
                tracing::warn!(key, error, "{message}");
                Err(Failure::Transient)
            }
        }
    }
}

impl Registry for Token {
    const NAME: &str = "discovery service";
    const INVALID_URL: &str = "discovery: invalid peer URL";

    async fn read(&self) -> Result<State, Failure> {
        let size_key = &self.size_key;
        let prefix = &self.members_prefix;
        let message = "failed to get cluster size from discovery service";
        let size = self.check(self.client.get(size_key).await, size_key, message).await?;
        let size = size.kvs.first().ok_or(ServiceError::SizeNotFound)?;
        let size = registry::parse_size(&String::from_utf8_lossy(&size.value))?;

        let message = "failed to get cluster members from discovery service";
        let mut range =
            self.check(self.client.get(Keys::prefix(prefix)).await, prefix, message).await?;
        range.kvs.sort_by_key(|kv| kv.create_revision);

        let mut members = Vec::new();
        for kv in &range.kvs {
            let key = String::from_utf8_lossy(&kv.key);
            let value = String::from_utf8_lossy(&kv.value);
            if value.contains('=') {
                let id = key.trim().rsplit('/').next().unwrap_or_default().to_owned();
                members.push(Registration { id, value: value.trim().to_owned() });
            } else {
                tracing::warn!(memberKey = %key, memberInfo = %value,
                    "invalid peer info returned from discovery service");
            }
        }

        let revision = range.header.map_or(0, |header| header.revision.unsigned_abs());
        Ok(State { size, members, revision })
    }

    async fn register(&self, own: &Registration) -> Result<(), Failure> {
        let key = format!("{}/{}", self.members_prefix, own.id);
        let message = "failed to register members itself to the discovery service";
        self.check(self.client.put(&key, &own.value).await.map(drop), &key, message).await
    }

    async fn changed(&self, revision: u64) -> Result<(), Failure> {
        let prefix = &self.members_prefix;
        let next = revision.saturating_add(1).cast_signed();
        let watch = self.client.watch(Keys::prefix(prefix)).start_revision(next);
        let response = async { watch.await?.try_next().await }.await;
        self.check(response.map(drop), prefix, "error while waiting for peers").await
    }
}

/// The key prefix of a token, normalized as a path like Go's, so that both use the same keys.
fn prefix(token: &str) -> String {
    go_format::path::clean(&format!("/_etcd/registry/{token}")).trim_end_matches('/').to_owned()
}

/// The error with the endpoints' problems, which otherwise appear only as a timeout.
async fn describe(error: client::Error, endpoints: &[String], tls: Option<&Tls>) -> String {
    if !error.is_temporary() {
        return error.to_string();
    }
    let problems = Box::pin(client::diagnose(endpoints, tls, client::DIAL_TIMEOUT)).await;
    let causes = problems.iter().map(|(endpoint, problem)| format!("; {endpoint}: {problem}"));
    std::iter::once(error.to_string()).chain(causes).collect()
}
