//! HTTP requests with short responses, over connections that are reused between requests.

use std::time::Duration;

use bytes::Bytes;
use dial::http1::{Connection, RequestBody};
use http::{Method, Request, StatusCode};
use hyper::body::Incoming;

use crate::address::PeerUrl;
use crate::connect::{self, Error};
use crate::headers::Incompatible;
use crate::limits::RESPONSE_BYTES_MAX;
use crate::shared::Shared;

/// A response whose body has been read completely.
pub(crate) struct BufferedResponse {
    pub(crate) status: StatusCode,
    pub(crate) body: Bytes,
}

/// Holds at most one idle connection between requests.
#[derive(Default)]
pub(crate) struct CachedConnection {
    idle: Option<(PeerUrl, Connection)>,
}

impl CachedConnection {
    /// Whether the next request to `url` needs no dial.
    pub(crate) fn is_open_to(&self, url: &PeerUrl) -> bool {
        self.idle.as_ref().is_some_and(|(to, connection)| to == url && connection.is_usable())
    }

    /// Sends a request and waits for the whole response. `make` may be called twice, for a retry.
    pub(crate) async fn exchange(
        &mut self,
        shared: &Shared,
        url: &PeerUrl,
        timeout: Duration,
        make: impl Fn() -> Result<Request<RequestBody>, http::Error>,
    ) -> Result<BufferedResponse, Error> {
        let exchange = async {
            if !self.is_open_to(url) {
                self.idle = None;
            }

            if let Some((_, mut connection)) = self.idle.take() {
                let request = make()?;
                // A POST that was cut off may have been processed, so only a GET is sent again
                // then.
                let may_repeat = request.method() == Method::GET;
                match connection.send(request).await {
                    Ok(response) => return self.finish(url, connection, response).await,
                    // The peer closed the connection while it was idle.
                    Err(error) if error.is_canceled() || error.is_closed() => {}
                    Err(error) if may_repeat && error.is_incomplete_message() => {}
                    Err(error) => return Err(error.into()),
                }
            }

            let mut connection =
                connect::http(&*shared.connector, url, shared.dial_timeout).await?;
            let response = connection.send(make()?).await?;
            self.finish(url, connection, response).await
        };

        let outcome = tokio::time::timeout(timeout, exchange).await;
        outcome.unwrap_or(Err(Error::Timeout { action: "wait for a response" }))
    }

    async fn finish(
        &mut self,
        url: &PeerUrl,
        connection: Connection,
        response: hyper::Response<Incoming>,
    ) -> Result<BufferedResponse, Error> {
        let status = response.status();
        let body = dial::http1::read_body(response.into_body(), RESPONSE_BYTES_MAX).await;
        let body = body.map_err(Error::Body)?;
        self.idle = Some((url.clone(), connection));
        Ok(BufferedResponse { status, body })
    }
}

/// Why a posted message did not reach the peer's raft.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PostError {
    #[error("no valid URL")]
    NoUrl,
    #[error("{0}")]
    Exchange(#[from] Error),
    #[error("{0}")]
    Incompatible(Incompatible),
    #[error("unhandled error {0:?} when precondition failed")]
    Precondition(String),
    #[error("unexpected http status {status} while posting to {url:?}")]
    Status { status: StatusCode, url: String },
}

/// Interprets the response to a posted message.
pub(crate) fn check_post(
    url: &PeerUrl,
    path: &str,
    response: &BufferedResponse,
) -> Result<(), PostError> {
    let text = || String::from_utf8_lossy(&response.body).into_owned();
    match response.status {
        StatusCode::NO_CONTENT => Ok(()),
        StatusCode::PRECONDITION_FAILED => match Incompatible::from_response(&response.body) {
            Some(reason) => Err(PostError::Incompatible(reason)),
            None => Err(PostError::Precondition(text())),
        },
        // Go takes a 403 for its own removal. No member sends one, but a proxy or another server at
        // a peer's URL may. A removed member gets a 410 for its streams.
        status => Err(PostError::Status { status, url: format!("{url}{path}") }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn post_responses_map_to_errors() {
        let url: PeerUrl = "http://m1:2380".parse().unwrap();
        let check = |status: u16, body: &'static [u8]| {
            let status = StatusCode::from_u16(status).unwrap();
            let response = BufferedResponse { status, body: Bytes::from_static(body) };
            check_post(&url, "/raft", &response).map_err(|error| error.to_string())
        };
        assert_eq!(check(204, b""), Ok(()));
        assert_eq!(check(412, b"cluster ID mismatch\n"), Err("cluster ID mismatch".to_owned()));
        assert!(check(403, b"").unwrap_err().starts_with("unexpected http status 403"));
        assert_eq!(
            check(500, b"error processing raft message\n").unwrap_err(),
            "unexpected http status 500 Internal Server Error while posting to \
             \"http://m1:2380/raft\""
        );
    }
}
