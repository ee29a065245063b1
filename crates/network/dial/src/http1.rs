//! The client side of HTTP/1.1, on a stream that the caller has dialed. The caller sets timeouts.

use bytes::Bytes;
use http::header::{HOST, PROXY_AUTHORIZATION};
use http::{HeaderValue, Request, Response};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::JoinHandle;

/// Why a request has no complete response.
pub type Error = Box<dyn std::error::Error + Send + Sync>;

/// The byte stream of a connection.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// The body type of requests.
pub type RequestBody = UnsyncBoxBody<Bytes, std::io::Error>;

/// An HTTP/1.1 connection. Dropping it closes it, even in the middle of a response.
pub struct Connection {
    sender: http1::SendRequest<RequestBody>,
    /// `None` once its result has been taken.
    driver: Option<JoinHandle<hyper::Result<()>>>,
}

impl Connection {
    /// Starts the task that drives `io`.
    pub async fn new(io: Box<dyn Io>) -> hyper::Result<Self> {
        let (sender, connection) = http1::handshake(TokioIo::new(io)).await?;
        let driver = Some(tokio::spawn(connection.with_upgrades()));
        Ok(Self { sender, driver })
    }

    /// Whether the connection is not known to be closed. The next request can still fail.
    pub fn is_usable(&self) -> bool {
        !self.sender.is_closed()
    }

    /// Sends a request. The response body is readable only while this connection is alive.
    pub async fn send(
        &mut self,
        request: Request<RequestBody>,
    ) -> hyper::Result<Response<Incoming>> {
        if let Err(closed) = self.sender.ready().await {
            // Only the driver has the cause of a failure that preceded the request.
            let Some(driver) = self.driver.take_if(|driver| driver.is_finished()) else {
                return Err(closed);
            };
            return Err(driver.await.ok().and_then(Result::err).unwrap_or(closed));
        }
        self.sender.send_request(request).await
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        if let Some(driver) = &self.driver {
            driver.abort();
        }
    }
}

/// Turns a connection to an HTTP proxy into one to `address`, which is `host:port`.
pub async fn tunnel(
    proxy: Box<dyn Io>,
    address: &str,
    authorization: Option<HeaderValue>,
) -> Result<Box<dyn Io>, Error> {
    let mut request =
        Request::connect(address).header(HOST, address).body(full_body(Bytes::new()))?;
    request.headers_mut().extend(authorization.map(|value| (PROXY_AUTHORIZATION, value)));

    let mut connection = Connection::new(proxy).await?;
    let response = connection.send(request).await?;
    if !response.status().is_success() {
        return Err(format!("the proxy responded with {}", response.status()).into());
    }
    Ok(Box::new(TokioIo::new(hyper::upgrade::on(response).await?)))
}

/// A request body that is already in memory.
pub fn full_body(bytes: Bytes) -> RequestBody {
    Full::new(bytes).map_err(|error| match error {}).boxed_unsync()
}

/// Reads a whole response body. Fails if it is truncated or longer than `bytes_max`.
pub async fn read_body(body: Incoming, bytes_max: usize) -> Result<Bytes, Error> {
    Ok(Limited::new(body, bytes_max).collect().await?.to_bytes())
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt as _;

    use super::*;

    #[tokio::test]
    async fn failure_before_the_request_keeps_its_cause() {
        let (client, mut server) = tokio::io::duplex(64);
        let mut connection = Connection::new(Box::new(client)).await.unwrap();
        server.write_all(b"unrequested").await.unwrap();
        while connection.is_usable() {
            tokio::task::yield_now().await;
        }

        let error = connection.send(Request::new(full_body(Bytes::new()))).await.unwrap_err();
        assert!(error.to_string().contains("unexpected message"), "{error}");
    }
}
