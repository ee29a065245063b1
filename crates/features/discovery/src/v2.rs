//! The v2 discovery protocol: the keys `_config/size` and `<ID>` in the directory that the
//! discovery URL names, through etcd's v2 keys API.

use std::time::Duration;

use http::{Method, StatusCode, Uri};
use membership::InitialCluster;
use serde::Deserialize;

use crate::ServiceError;
use crate::http_client::{self, HttpClient, Response};
use crate::registry::{self, Failure, Registration, Registry, State};

/// The timeout of a request other than a watch, as in Go's v2 client.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The v2 error codes for a key that exists, and for a watch whose index has left the history.
const NODE_EXISTS: u32 = 105;
const INDEX_CLEARED: u32 = 401;

/// Registers `own`, if given, and waits for the complete cluster.
pub async fn find(
    url: &str,
    proxy: &str,
    own: Option<&Registration>,
) -> Result<InitialCluster, ServiceError> {
    let uri = http_client::parse_url(url).map_err(ServiceError::Other)?;
    let client = HttpClient::new(proxy).map_err(ServiceError::Other)?;
    let path = uri.path().split('/').filter(|segment| !segment.is_empty());
    let path = path.flat_map(|segment| ["/", segment]).collect();
    registry::find(&Token { client, origin: http_client::origin(&uri), path }, own).await
}

struct Token {
    client: HttpClient,
    /// `scheme://host:port`.
    origin: String,
    /// The directory's path, without a trailing slash.
    path: String,
}

#[derive(Deserialize)]
struct Event {
    node: Node,
}

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "camelCase")]
struct Node {
    key: String,
    value: String,
    nodes: Vec<Node>,
    created_index: u64,
    modified_index: u64,
}

#[derive(Deserialize)]
struct KeysError {
    #[serde(rename = "errorCode", default)]
    code: u32,
    message: String,
    #[serde(default)]
    cause: String,
    #[serde(default)]
    index: u64,
}

impl From<KeysError> for Failure {
    fn from(KeysError { code, message, cause, index }: KeysError) -> Self {
        ServiceError::Other(format!("{code}: {message} ({cause}) [{index}]")).into()
    }
}

/// The node of a response, or the v2 error in it.
fn decode(response: &Response) -> Result<Result<Node, KeysError>, ServiceError> {
    let decoded = match response.status {
        StatusCode::OK | StatusCode::CREATED => {
            serde_json::from_slice(&response.body).map(|event: Event| Ok(event.node))
        }
        _ => serde_json::from_slice(&response.body).map(Err),
    };
    decoded.map_err(|_| ServiceError::BadEndpoint)
}

impl Token {
    /// Sends a request for `suffix` of the directory's URL; a PUT if there is a `form`. The error
    /// describes a connection failure or a server error.
    async fn send(&self, suffix: &str, form: Option<String>) -> Result<Response, String> {
        let url = format!("{}{}{suffix}", self.origin, self.path);
        let uri: Uri = url.parse().map_err(|error| format!("{url}: {error}"))?;
        let method = if form.is_some() { Method::PUT } else { Method::GET };
        let response = self.client.send(method, uri, form.unwrap_or_default()).await?;
        if response.status.is_server_error() {
            let origin = &self.origin;
            let status = response.status;
            return Err(format!("client: etcd member {origin} returns server error [{status}]"));
        }
        Ok(response)
    }

    fn transient(&self, message: &str, error: &str) -> Failure {
        tracing::warn!("discovery-url" = self.origin, path = self.path, error, "{message}");
        Failure::Transient
    }

    async fn get(&self, suffix: &str) -> Result<Response, Failure> {
        let response = timed(self.send(suffix, None)).await?;
        response.map_err(|error| self.transient("failed to get from discovery server", &error))
    }
}

/// As in Go, a timeout is fatal.
async fn timed<T>(request: impl Future<Output = T>) -> Result<T, ServiceError> {
    let response = tokio::time::timeout(REQUEST_TIMEOUT, request).await;
    response.map_err(|_| ServiceError::Other("context deadline exceeded".to_owned()))
}

impl Registry for Token {
    const NAME: &str = "discovery server";
    const INVALID_URL: &str = "discovery: invalid URL";

    async fn read(&self) -> Result<State, Failure> {
        let size = decode(&self.get("/_config/size").await?)??;
        let size = registry::parse_size(&size.value)?;

        let response = self.get("").await?;
        let mut nodes = decode(&response)??.nodes;
        nodes.sort_by_key(|node| node.created_index);
        let index = response.headers.get("x-etcd-index");
        let index = index.and_then(|index| index.to_str().ok()?.parse().ok());
        let revision = nodes.iter().map(|node| node.modified_index).chain(index).max().unwrap_or(0);

        let registration = |node: Node| {
            let id = node.key.rsplit('/').next().unwrap_or_default().to_owned();
            (id != "_config").then_some(Registration { id, value: node.value })
        };
        Ok(State { size, members: nodes.into_iter().filter_map(registration).collect(), revision })
    }

    /// Never retried: after a lost response, the member's own entry would be a duplicate.
    async fn register(&self, own: &Registration) -> Result<(), Failure> {
        let value: String = form_urlencoded::byte_serialize(own.value.as_bytes()).collect();
        let suffix = format!("/{}?prevExist=false", own.id);
        let response = timed(self.send(&suffix, Some(format!("value={value}")))).await?;
        match decode(&response.map_err(ServiceError::Other)?)? {
            Ok(_) => Ok(()),
            Err(error) if error.code == NODE_EXISTS => Err(ServiceError::DuplicateId.into()),
            Err(error) => Err(error.into()),
        }
    }

    async fn changed(&self, revision: u64) -> Result<(), Failure> {
        let query = format!("?recursive=true&wait=true&waitIndex={}", revision.saturating_add(1));
        let response = self.send(&query, None).await;
        let response =
            response.map_err(|error| self.transient("error while waiting for peers", &error))?;
        // A server closes an idle watch without an event, and a proxy with an error page.
        match decode(&response) {
            Ok(Err(error)) if error.code != INDEX_CLEARED => Err(error.into()),
            _ => Ok(()),
        }
    }
}
