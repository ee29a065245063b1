//! Raw gRPC calls with arbitrary paths, headers and bodies.

use bytes::{BufMut as _, Bytes, BytesMut};
use harness::poll::DEADLINE;
use http::{HeaderMap, HeaderValue, Request};

/// A request in wire form.
#[derive(Clone, Debug)]
pub struct Raw {
    /// `/<service>/<method>`.
    pub path: String,
    /// `application/grpc` in a well-formed call.
    pub content_type: &'static str,
    /// Additional headers, whose values need not be text.
    pub headers: Vec<(&'static str, Vec<u8>)>,
    /// Including gRPC's length prefix.
    pub body: Bytes,
}

impl Raw {
    /// A well-formed call of a method with these bytes as its message.
    pub fn call(path: &str, message: &[u8]) -> Self {
        let body = frame(0, message);
        let path = path.to_owned();
        Self { path, content_type: "application/grpc", headers: Vec::new(), body }
    }

    /// Adds a header.
    pub fn header(mut self, name: &'static str, value: &[u8]) -> Self {
        self.headers.push((name, value.to_vec()));
        self
    }
}

/// A gRPC frame: the compression flag, the length and the message.
pub fn frame(compressed: u8, message: &[u8]) -> Bytes {
    let mut frame = BytesMut::with_capacity(message.len() + 5);
    frame.put_u8(compressed);
    frame.put_u32(u32::try_from(message.len()).expect("the messages here are short"));
    frame.put_slice(message);
    frame.freeze()
}

/// Returns the gRPC `status: message`, `http <status>` for a non-gRPC response, `broken` if the
/// connection or stream closed without a response, or `silent` on a timeout.
pub async fn send(endpoint: &str, raw: &Raw) -> String {
    match tokio::time::timeout(DEADLINE, exchange(endpoint, raw)).await {
        Ok(Ok(response)) => response,
        Ok(Err(_)) => "broken".to_owned(),
        Err(_) => "silent".to_owned(),
    }
}

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Opens a bare HTTP/2 connection, because tonic's client would enforce the deadline itself.
pub async fn open(endpoint: &str) -> Result<h2::client::SendRequest<Bytes>, Failure> {
    let stream = tokio::net::TcpStream::connect(endpoint).await?;
    // Each message has its own frame, as from Go etcd. By default h2 allows only 100 small unread ones.
    let mut builder = h2::client::Builder::new();
    let (client, connection) = builder.data_frame_budget(usize::MAX).handshake(stream).await?;
    tokio::spawn(connection);
    Ok(client.ready().await?)
}

async fn exchange(endpoint: &str, raw: &Raw) -> Result<String, Failure> {
    let mut client = open(endpoint).await?;
    let mut request = Request::post(format!("http://{endpoint}{}", raw.path))
        .header("content-type", raw.content_type)
        .header("te", "trailers");
    for (name, value) in &raw.headers {
        request = request.header(*name, HeaderValue::from_bytes(value)?);
    }
    let (response, mut body) = client.send_request(request.body(())?, false)?;
    // A server that rejects the headers may already have responded and closed the stream.
    drop(body.send_data(raw.body.clone(), true));
    let (head, body) = response.await?.into_parts();
    // A trailers-only response is complete after its headers; a reset may follow.
    let final_headers = if head.headers.contains_key("grpc-status") {
        head.headers
    } else {
        trailers(body).await?
    };
    let Some(status) = final_headers.get("grpc-status") else {
        return Ok(format!("http {}", head.status.as_u16()));
    };
    let message = final_headers.get("grpc-message").map_or(&b""[..], HeaderValue::as_bytes);
    Ok(format!("{}: {}", status.to_str()?, percent_decoded(message)))
}

/// Discards the response messages and returns the trailers.
async fn trailers(mut body: h2::RecvStream) -> Result<HeaderMap, h2::Error> {
    while let Some(data) = body.data().await {
        let received = data?.len();
        body.flow_control().release_capacity(received)?;
    }
    Ok(body.trailers().await?.unwrap_or_default())
}

/// Decodes gRPC's percent-encoding, since libraries differ in which characters they escape.
fn percent_decoded(text: &[u8]) -> String {
    let mut decoded = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some((first, tail)) = rest.split_first() {
        let digits = tail.get(..2).and_then(|digits| std::str::from_utf8(digits).ok());
        let byte = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok());
        match (first, byte) {
            (b'%', Some(byte)) => {
                decoded.push(byte);
                rest = &tail[2..];
            }
            _ => {
                decoded.push(*first);
                rest = tail;
            }
        }
    }
    String::from_utf8_lossy(&decoded).into_owned()
}
