//! Unary gRPC calls directly over HTTP/2.
//!
//! The load generator shares the machine with the servers that it measures, so any CPU it uses is
//! taken from them. Calls therefore bypass the layers that `client` needs for applications: there
//! is no request queue per connection, no task other than the connection's, and no interceptor.
//!
//! TLS, authentication and retries are not supported.

use anyhow::{Context, Result, bail, ensure};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use h2::RecvStream;
use h2::client::SendRequest;
use http::uri::{Authority, Uri};
use http::{HeaderMap, HeaderValue, Method, Request, header};
use prost::Message;
use tokio::net::TcpStream;
use tonic::{Code, Status};

/// The gRPC message prefix: a one-byte compression flag and a four-byte length.
const PREFIX_BYTES: usize = 5;

/// The largest window that HTTP/2 allows, so that flow control never limits the load.
const WINDOW_BYTES: u32 = (1 << 31) - 1;

/// An HTTP/2 connection. Clones share it.
#[derive(Clone)]
pub struct Connection {
    requests: SendRequest<Bytes>,
    authority: Authority,
}

impl Connection {
    /// Connects to `host:port`, with an optional `http://` prefix.
    ///
    /// # Errors
    /// If the address is invalid or the connection fails.
    pub async fn open(endpoint: &str) -> Result<Self> {
        let address = endpoint.strip_prefix("http://").unwrap_or(endpoint);
        let authority: Authority = address.parse().context("expected host:port")?;
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (requests, connection) = h2::client::Builder::new()
            .initial_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .handshake(stream)
            .await?;
        // A connection error surfaces in the calls that use it.
        tokio::spawn(connection);
        Ok(Self { requests, authority })
    }

    /// The URI of the method `path` (`/package.Service/Method`) on this connection's server.
    ///
    /// # Errors
    /// If `path` is not a valid URI path.
    pub fn method(&self, path: &'static str) -> Result<Uri> {
        let uri = Uri::builder().scheme("http").authority(self.authority.clone());
        Ok(uri.path_and_query(path).build()?)
    }

    /// Sends one request and waits for its response.
    ///
    /// # Errors
    /// If the status is not OK or the connection closes.
    pub async fn call<A: Message + Default>(
        &mut self,
        method: &Uri,
        message: &impl Message,
    ) -> Result<A> {
        let mut requests = self.requests.clone().ready().await?;
        let (response, mut body) = requests.send_request(head(method), false)?;
        body.send_data(framed(message), true)?;
        let (head, body) = response.await?.into_parts();
        ensure!(head.status.is_success(), "HTTP status {}", head.status);
        fail_unless_ok(&head.headers, false)?;
        read(body).await
    }
}

fn head(method: &Uri) -> Request<()> {
    let mut head = Request::new(());
    *head.method_mut() = Method::POST;
    *head.uri_mut() = method.clone();
    let headers = head.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    headers.insert(header::TE, HeaderValue::from_static("trailers"));
    head
}

fn framed(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut bytes = BytesMut::with_capacity(PREFIX_BYTES + length);
    bytes.put_u8(0);
    bytes.put_u32(u32::try_from(length).expect("requests are far shorter than 4 GiB"));
    message.encode(&mut bytes).expect("the buffer has room for it");
    bytes.freeze()
}

async fn read<A: Message + Default>(mut body: RecvStream) -> Result<A> {
    let mut bytes = BytesMut::new();
    while let Some(chunk) = body.data().await {
        let chunk = chunk?;
        body.flow_control().release_capacity(chunk.len())?;
        bytes.extend_from_slice(&chunk);
    }
    fail_unless_ok(&body.trailers().await?.context("the response has no status")?, true)?;
    ensure!(bytes.len() >= PREFIX_BYTES, "the response has no message");
    ensure!(bytes.get_u8() == 0, "the response is compressed");
    let length = bytes.get_u32();
    ensure!(u32::try_from(bytes.len()) == Ok(length), "the response is not exactly one message");
    Ok(A::decode(bytes)?)
}

/// Fails on a status other than OK. A status is optional in the headers (a trailers-only response
/// has it there) and required in the trailers.
fn fail_unless_ok(headers: &HeaderMap, is_trailers: bool) -> Result<()> {
    match Status::from_header_map(headers) {
        Some(status) if status.code() == Code::Ok => Ok(()),
        Some(status) => Err(status.into()),
        None if is_trailers => bail!("the response has no status"),
        None => Ok(()),
    }
}
