//! For tests of the JSON gateway: a blocking HTTP/1.1 client that can write a request body and read
//! the response at the same time.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use harness::poll::{self, DEADLINE};
use serde_json::Value;

use crate::{Member, allow_closed};

/// Starts a single oxetcd member.
pub fn start(name: &str, flags: &[&str]) -> Member {
    Member::started(name, harness::oxetcd().unwrap().join("etcd"), flags)
}

/// Waits until the storage version is 3.7. A member sets it with a commit of its own, which may come
/// after it is ready. That follows its first commit, and the snapshot of an upgrade.
pub fn wait_for_storage_version(member: &impl Server) {
    let request = serde_json::json!({});
    poll::until("the storage version is set", || {
        call(member, "/v3/maintenance/hash", &request);
        call(member, "/v3/maintenance/status", &request)["storageVersion"] == "3.7.0"
    });
}

/// One request on its own connection.
pub struct Exchange {
    stream: BufReader<TcpStream>,
    /// Body bytes that have been read but not returned.
    buffer: Vec<u8>,
    is_chunked: bool,
}

/// A status and its headers.
#[derive(Debug)]
pub struct Head {
    /// The HTTP status code.
    pub status: u16,
    headers: Vec<(String, String)>,
}

impl Head {
    /// The value of a header, by its lower-case name.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }
}

/// Anything that has a client address.
pub trait Server {
    /// `host:port`.
    fn endpoint(&self) -> String;
}

impl Server for Member {
    fn endpoint(&self) -> String {
        Self::endpoint(self)
    }
}

impl Server for String {
    fn endpoint(&self) -> String {
        self.clone()
    }
}

/// Opens a connection whose reads and writes time out after [`DEADLINE`].
pub fn connect(member: &impl Server) -> TcpStream {
    let stream = TcpStream::connect(member.endpoint()).unwrap();
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    stream.set_write_timeout(Some(DEADLINE)).unwrap();
    stream.set_nodelay(true).unwrap();
    stream
}

impl Exchange {
    /// Sends the head of a request such as `POST /v3/watch`. `headers` are whole lines.
    pub fn open(member: &impl Server, request: &str, headers: &[&str]) -> Self {
        let mut head = format!("{request} HTTP/1.1\r\n");
        if !headers.iter().any(|header| header.starts_with("Host:")) {
            head += &format!("Host: {}\r\n", member.endpoint());
        }
        for header in headers {
            head += &format!("{header}\r\n");
        }
        let stream = BufReader::new(connect(member));
        let mut exchange = Self { stream, buffer: Vec::new(), is_chunked: false };
        exchange.write(format!("{head}\r\n").as_bytes());
        exchange
    }

    /// Sends a whole request.
    pub fn send(member: &impl Server, request: &str, headers: &[&str], body: &[u8]) -> Self {
        let length = format!("Content-Length: {}", body.len());
        let mut exchange = Self::open(member, request, &[headers, &[&length]].concat());
        exchange.write(body);
        exchange
    }

    /// Starts a POST whose body follows through [`Self::write_chunk`].
    pub fn duplex(member: &impl Server, path: &str) -> Self {
        Self::open(member, &format!("POST {path}"), &["Transfer-Encoding: chunked"])
    }

    /// Sends bytes without any framing. The server may already have responded and closed.
    pub fn write(&mut self, bytes: &[u8]) {
        allow_closed(self.stream.get_mut().write_all(bytes));
    }

    /// Sends one chunk of the body. An empty chunk ends the body.
    pub fn write_chunk(&mut self, text: &str) {
        self.write(format!("{:x}\r\n{text}\r\n", text.len()).as_bytes());
    }

    /// Half-closes the connection.
    pub fn close_write(&mut self) {
        allow_closed(self.stream.get_ref().shutdown(std::net::Shutdown::Write));
    }

    /// Reads the status and headers. Must be called before the body is read.
    pub fn head(&mut self) -> Head {
        let status = self.raw_line().split(' ').nth(1).expect("a status line").parse().unwrap();
        let mut head = Head { status, headers: Vec::new() };
        while let Some((name, value)) = self.raw_line().split_once(':') {
            head.headers.push((name.to_lowercase(), value.trim().to_owned()));
        }
        self.is_chunked = head.header("transfer-encoding") == Some("chunked");
        self.buffer = vec![0; head.header("content-length").map_or(0, |n| n.parse().unwrap())];
        self.stream.read_exact(&mut self.buffer).unwrap();
        head
    }

    /// The next line of the body; `None` at the end of the body.
    pub fn line(&mut self) -> Option<String> {
        while self.is_chunked && !self.buffer.contains(&b'\n') {
            let length = usize::from_str_radix(&self.raw_line(), 16).expect("a chunk size");
            let mut chunk = vec![0; length + 2];
            self.stream.read_exact(&mut chunk).unwrap();
            self.buffer.extend(&chunk[..length]);
            self.is_chunked = length > 0;
        }
        let mut line = String::new();
        let length = self.buffer.as_slice().read_line(&mut line).unwrap();
        self.buffer.drain(..length);
        (length > 0).then(|| line.trim_end().to_owned())
    }

    /// The next line of the body, parsed as JSON.
    pub fn json(&mut self) -> Value {
        serde_json::from_str(&self.line().expect("another line")).unwrap()
    }

    fn raw_line(&mut self) -> String {
        let mut line = String::new();
        self.stream.read_line(&mut line).unwrap();
        line.trim_end().to_owned()
    }
}

/// The status and the first JSON value of the response to a POST.
pub fn post(member: &impl Server, path: &str, headers: &[&str], body: &str) -> (u16, Value) {
    let mut exchange = Exchange::send(member, &format!("POST {path}"), headers, body.as_bytes());
    (exchange.head().status, exchange.json())
}

/// The response to a POST that must succeed.
pub fn call(member: &impl Server, path: &str, body: &Value) -> Value {
    let (status, response) = post(member, path, &[], &body.to_string());
    assert_eq!(status, 200, "{path}: {response}");
    response
}

/// Encodes bytes as the gateway expects them in JSON.
pub fn base64(bytes: impl AsRef<[u8]>) -> String {
    STANDARD.encode(bytes)
}

/// Puts a key through the gateway.
pub fn put(member: &impl Server, key: &str, value: &str) {
    call(member, "/v3/kv/put", &serde_json::json!({ "key": base64(key), "value": base64(value) }));
}

/// Enables auth with the user `root`.
pub fn enable_auth(member: &impl Server, password: &str) {
    use serde_json::json;
    call(member, "/v3/auth/user/add", &json!({ "name": "root", "password": password }));
    call(member, "/v3/auth/user/grant", &json!({ "user": "root", "role": "root" }));
    call(member, "/v3/auth/enable", &json!({}));
}

/// A token of the user `root`.
pub fn root_token(member: &impl Server, password: &str) -> String {
    let request = serde_json::json!({ "name": "root", "password": password });
    call(member, "/v3/auth/authenticate", &request)["token"].as_str().unwrap().to_owned()
}

/// Waits until a [`metric`] has this value. A server may count a call after it has responded.
#[track_caller]
pub fn wait_for_metric(member: &impl Server, prefix: &str, expected: f64) {
    poll::until(&format!("{prefix} is {expected}"), || {
        let found = metric(member, prefix);
        (found == expected).then_some(()).ok_or(found)
    });
}

/// The value of the metric whose line starts with `prefix`.
pub fn metric(member: &impl Server, prefix: &str) -> f64 {
    let mut exchange = Exchange::send(member, "GET /metrics", &[], b"");
    assert_eq!(exchange.head().status, 200);
    let line = std::iter::from_fn(|| exchange.line()).find(|line| line.starts_with(prefix));
    line.expect("the metric exists").rsplit(' ').next().unwrap().parse().unwrap()
}
