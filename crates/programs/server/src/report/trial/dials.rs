//! New connections to the peers' registered URLs.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use node::Node;
use peer::Connector;
use peer::client::{Client, Error, Request};
use peer_api::CLUSTER_ID_HEADER;
use proto::oxetcd::v1::Dial;
use proto::self_check::OtherCluster;

/// A request with this header gets the responding member's ID in the same header. Go etcd and older
/// releases ignore it.
pub const MEMBER_ID_HEADER: &str = "x-oxetcd-member-id";

const RESPONSE_BYTES_MAX: usize = 4 << 20;

pub async fn dial_peers(
    node: &Node,
    connector: &Arc<dyn Connector>,
    timeout: Duration,
) -> Vec<Dial> {
    let cluster = node.cluster_id();
    let own = node.member_id();
    let mut dials = Vec::new();
    for member in node.view().cluster.members().filter(|member| member.id != own) {
        let member_id = member.id.get();
        dials.extend(member.peer_urls.iter().cloned().map(|url| async move {
            let (dialed, lookup) = tokio::join!(
                dial(connector, &url, cluster.0, member_id, timeout),
                client::contact::look_up(&url, timeout)
            );
            let error = match (dialed, lookup) {
                (Ok(()), _) => String::new(),
                // A failed lookup is the cause of the failed dial.
                (Err(_), Err(failed_lookup)) => failed_lookup.to_string(),
                (Err(error), Ok(_)) => error,
            };
            Dial { member_id, url, error }
        }));
    }

    join_all(dials).await
}

/// Sends a request, because in TLS 1.3 only the response shows that the peer accepts the
/// certificate.
async fn dial(
    connector: &Arc<dyn Connector>,
    url: &str,
    cluster_id: u64,
    member_id: u64,
    timeout: Duration,
) -> Result<(), String> {
    let mut headers = HeaderMap::new();
    headers.insert(MEMBER_ID_HEADER, HeaderValue::from_static("?"));
    let request = Request {
        method: Method::GET,
        url: &url.parse().map_err(|error: peer::UrlError| error.to_string())?,
        path: "/members",
        headers,
        body: bytes::Bytes::new(),
        timeout,
        response_bytes_max: RESPONSE_BYTES_MAX,
    };

    // A new client has no pooled connection.
    let response = Client::new(Arc::clone(connector)).send(request).await;
    let response = response.map_err(|error| match error {
        Error::Connect { source, .. } => source.to_string(),
        error => error.to_string(),
    })?;

    let id = |name| membership::ids::parse(response.headers.get(name)?.to_str().ok()?);
    match (id(CLUSTER_ID_HEADER), id(MEMBER_ID_HEADER)) {
        _ if response.status != StatusCode::OK => Err(format!("status {}", response.status)),
        (None, _) => Err("the server is no etcd peer listener".to_owned()),
        (Some(id), _) if id != cluster_id => Err(OtherCluster(id).to_string()),
        (_, Some(id)) if id != member_id => Err(format!("another member responds, {id:x}")),
        _ => Ok(()),
    }
}
