//! A client that sends any request over either version of HTTP, with or without TLS.

use std::sync::Arc;

use bytes::Bytes;
use dial::http1::{Error, Io};
use env::{RealClock, RealDisk};
use futures_util::future::BoxFuture;
use harness::poll::DEADLINE;
use http::HeaderMap;
use tls::{Connector, Context, Protocol};
use tokio::time::timeout;

#[derive(Clone, Debug)]
pub struct Request {
    pub method: &'static str,
    pub path: String,
    pub host: &'static str,
    headers: HeaderMap,
    body: Bytes,
}

impl Request {
    pub fn new(method: &'static str, path: &str, body: &str) -> Self {
        let body = Bytes::from(body.to_owned());
        Self { method, path: path.to_owned(), host: "127.0.0.1", headers: HeaderMap::new(), body }
    }

    pub fn get(path: &str) -> Self {
        Self::new("GET", path, "")
    }

    /// A gRPC call whose message is a range of the key `key`.
    pub fn grpc(path: &str) -> Self {
        Self::new("POST", path, "\0\0\0\0\x05\x0a\x03key").with("content-type", "application/grpc")
    }

    pub fn with(mut self, header: &'static str, value: &str) -> Self {
        self.headers.insert(header, value.parse().unwrap());
        self
    }

    fn head(&self, uri: &str) -> http::request::Builder {
        let mut head = http::Request::builder().method(self.method).uri(uri);
        head.headers_mut().unwrap().clone_from(&self.headers);
        head
    }
}

#[derive(Debug)]
pub struct Response {
    pub status: u16,
    pub headers: HeaderMap,
    pub body: String,
}

impl Response {
    /// The first JSON string with this name.
    pub fn field(&self, name: &str) -> &str {
        let (_, rest) = self.body.split_once(&format!("\"{name}\":\"")).expect(&self.body);
        rest.split('"').next().unwrap()
    }
}

/// A response whose body is still to be read.
pub struct Started {
    head: http::response::Parts,
    body: BoxFuture<'static, Result<Bytes, Error>>,
}

impl Started {
    pub async fn finish(self) -> Result<Response, Error> {
        let body = timeout(DEADLINE, self.body).await.expect("the end of the body")?;
        let body = String::from_utf8_lossy(&body).into_owned();
        Ok(Response { status: self.head.status.as_u16(), headers: self.head.headers, body })
    }
}

pub struct Client {
    port: u16,
    protocol: Protocol,
    tls: Option<Arc<Context>>,
    connection: Option<Connection>,
}

impl Client {
    pub fn new(port: u16, protocol: Protocol, tls: Option<tls::Options>) -> Self {
        let load = |options| Context::load(options, Arc::new(RealDisk), Arc::new(RealClock::new()));
        Self { port, protocol, tls: tls.map(load).transpose().unwrap(), connection: None }
    }

    /// Fails if neither the open connection nor a new one yields a response.
    pub async fn send(&mut self, request: &Request) -> Result<Response, Error> {
        let started = timeout(DEADLINE, self.start(request)).await.expect("a response")?;
        started.finish().await
    }

    pub async fn status(&mut self, request: &Request) -> u16 {
        self.send(request).await.unwrap().status
    }

    /// Sends a request that must succeed.
    pub async fn succeed(&mut self, request: &Request) -> Response {
        let response = self.send(request).await.unwrap();
        assert!(response.status < 300, "{request:?}: {response:?}");
        response
    }

    /// Boxed, to keep the futures of the tests small.
    pub fn start<'a>(&'a mut self, request: &'a Request) -> BoxFuture<'a, Result<Started, Error>> {
        Box::pin(async move {
            if let Some(connection) = &mut self.connection
                && let Ok(started) = connection.start(request).await
            {
                return Ok(started);
            }
            let connection = self.connect().await?;
            self.connection.insert(connection).start(request).await
        })
    }

    async fn connect(&self) -> Result<Connection, Error> {
        let mut stream: Box<dyn Io> = Box::new(dial::connect("127.0.0.1", self.port).await?);
        if let Some(context) = &self.tls {
            let connector = Connector::new(context, self.protocol);
            stream = Box::new(connector.connect("127.0.0.1", stream).await?);
        }
        if self.protocol == Protocol::Http1 {
            return Ok(Connection::Http1(dial::http1::Connection::new(stream).await?));
        }

        let (sender, driver) = h2::client::handshake(stream).await?;
        tokio::spawn(driver);
        Ok(Connection::Http2(sender))
    }
}

enum Connection {
    Http1(dial::http1::Connection),
    Http2(h2::client::SendRequest<Bytes>),
}

impl Connection {
    async fn start(&mut self, request: &Request) -> Result<Started, Error> {
        match self {
            Self::Http1(connection) => {
                let head = request.head(&request.path).header("host", request.host);
                let request = head.body(dial::http1::full_body(request.body.clone())).unwrap();
                let (head, body) = connection.send(request).await?.into_parts();
                Ok(Started { head, body: Box::pin(dial::http1::read_body(body, usize::MAX)) })
            }
            Self::Http2(sender) => {
                let head = request.head(&format!("http://{}{}", request.host, request.path));
                let mut sender = sender.clone().ready().await?;
                let (response, mut body) = sender.send_request(head.body(()).unwrap(), false)?;
                body.send_data(request.body.clone(), true)?;
                let (head, body) = response.await?.into_parts();
                Ok(Started { head, body: Box::pin(read_stream(body)) })
            }
        }
    }
}

async fn read_stream(mut stream: h2::RecvStream) -> Result<Bytes, Error> {
    let mut body = Vec::new();
    while let Some(data) = stream.data().await {
        let data = match data {
            // The server has responded without reading the whole request.
            Err(error) if error.reason() == Some(h2::Reason::NO_ERROR) => break,
            data => data?,
        };
        stream.flow_control().release_capacity(data.len())?;
        body.extend_from_slice(&data);
    }
    Ok(body.into())
}
