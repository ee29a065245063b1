//! One HTTP/1 exchange on a connection of its own, chunk by chunk.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;

use crate::gateway_client;

/// Headers whose values differ between servers or between runs.
const MASKED: [&str; 6] =
    ["content-length", "date", "x-etcd-cluster-id", "x-etcd-index", "x-raft-index", "x-raft-term"];

/// A request, and how much of its response to read.
#[derive(Clone, Debug)]
pub struct Request {
    /// Such as `GET /version HTTP/1.1`.
    pub line: &'static str,
    /// Whole lines, besides `Host` and `Content-Length`.
    pub headers: &'static [&'static str],
    /// May be empty.
    pub body: String,
    /// The lines to read of a body that does not finish.
    pub lines: Option<usize>,
}

/// Sends a request, and returns the shape of its response.
pub fn shape(endpoint: &str, request: &Request) -> String {
    let Request { line, headers, body, lines } = request;
    let length = format!("Content-Length: {}", body.len());
    let head = [&[*line, "Host: etcd", &length], *headers].concat().join("\r\n");
    let mut socket = gateway_client::connect(&endpoint.to_owned());
    socket.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).unwrap();

    let mut response = Response { socket: BufReader::new(socket), shape: Vec::new() };
    let mut fields = response.read_head();
    if headers.contains(&"Expect: 100-continue") {
        fields = response.read_head();
    }

    let field = |name: &str| fields.iter().find(|field| field.0.eq_ignore_ascii_case(name));
    if line.starts_with("HEAD ") || field("upgrade").is_some() {
        // No body follows.
    } else if let Some((_, length)) = field("content-length") {
        let body = response.read_exactly(length.parse().unwrap());
        response.shape.push(format!("a body with {}", describe(&body)));
    } else if field("transfer-encoding").is_some() {
        response.read_chunks(lines.unwrap_or(usize::MAX));
    } else {
        let mut body = Vec::new();
        response.socket.read_to_end(&mut body).unwrap();
        response.shape.push(format!("a body with {}, until the close", describe(&body)));
    }
    response.shape.join("\n")
}

struct Response {
    socket: BufReader<TcpStream>,
    shape: Vec<String>,
}

impl Response {
    /// Records the status line and the headers, which it also returns. Their order is left out, and so
    /// are the values that vary.
    fn read_head(&mut self) -> Vec<(String, String)> {
        let status = self.read_line();
        self.shape.push(status);

        let mut fields = Vec::new();
        while let Some((name, value)) = self.read_line().split_once(": ") {
            fields.push((name.to_owned(), value.to_owned()));
        }
        fields.sort_by_key(|(name, _)| name.to_ascii_lowercase());

        for (name, value) in &fields {
            let is_masked = MASKED.contains(&name.to_ascii_lowercase().as_str());
            self.shape.push(format!("{name}: {}", if is_masked { "*" } else { value }));
        }
        fields
    }

    /// Records chunks until the last one, or until they hold `lines_max` lines. Repetitions are left out,
    /// because their number depends on the size of the data.
    fn read_chunks(&mut self, lines_max: usize) {
        let mut chunks = Vec::new();
        let mut lines = 0;
        while lines < lines_max {
            let size = usize::from_str_radix(&self.read_line(), 16).unwrap();
            let chunk = self.read_exactly(size);
            let rest = self.read_line();
            if size == 0 {
                chunks.push(if rest.is_empty() { "the last chunk".to_owned() } else { rest });
                break;
            }

            lines += chunk.split(|byte| *byte == b'\n').count() - 1;
            let described = format!("a chunk with {}", describe(&chunk));
            if !chunks.contains(&described) {
                chunks.push(described);
            }
        }
        self.shape.append(&mut chunks);
    }

    fn read_exactly(&mut self, length: usize) -> Vec<u8> {
        let mut bytes = vec![0; length];
        self.socket.read_exact(&mut bytes).unwrap();
        bytes
    }

    fn read_line(&mut self) -> String {
        let mut line = String::new();
        let read = self.socket.read_line(&mut line);
        read.unwrap_or_else(|error| panic!("{error}, after {:#?}", self.shape));
        line.strip_suffix("\r\n").expect("a line ends with CRLF").to_owned()
    }
}

/// What a client finds if it parses these bytes on their own.
fn describe(bytes: &[u8]) -> String {
    let content = bytes.strip_suffix(b"\n").unwrap_or(bytes);
    let kind = if content.is_empty() {
        "nothing"
    } else if serde_json::from_slice::<serde_json::Value>(content).is_ok() {
        "one JSON value"
    } else {
        "other text"
    };
    let ending = if content.len() < bytes.len() { " before a newline" } else { "" };
    format!("{kind}{ending}")
}
