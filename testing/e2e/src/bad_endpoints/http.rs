//! Sends raw bytes to an HTTP/1 listener and parses the responses.

use harness::poll::DEADLINE;
use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

use super::cases::Case;

/// After this much silence the server has nothing more to send, if it responds to a later request.
const SILENCE: Duration = Duration::from_secs(5);

/// How much of a body is compared.
const BODY_SHOWN_MAX: usize = 300;

/// Headers that are compared.
const HEADERS: [&str; 4] = ["allow", "content-type", "location", "x-content-type-options"];
/// A header with a server-specific value; only its presence is compared.
const CLUSTER_ID: &str = "x-etcd-cluster-id";

/// The listener that a request is sent to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Listener {
    /// `--listen-client-urls`.
    Clients,
    /// `--listen-metrics-urls`.
    Metrics,
    /// `--listen-peer-urls`.
    Peers,
}

/// An HTTP response.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Reply {
    /// 0 if no response arrived.
    pub status: u16,
    /// Lower-case names and their values, in order.
    pub headers: Vec<(String, String)>,
    /// As received: chunks are not decoded.
    pub body: String,
}

/// Sends a GET request.
pub fn get(port: u16, path: &str) -> Reply {
    let head = format!("GET {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
    let bytes = exchange(port, head.as_bytes(), false, DEADLINE, |bytes| is_complete(bytes, false));
    replies(&bytes, false).pop().unwrap_or_default()
}

/// Sends a case and returns the responses in comparable form.
pub fn send(port: u16, case: &Case) -> String {
    let has_all = |bytes: &[u8]| {
        replies(bytes, case.is_head).len() >= case.replies && is_complete(bytes, case.is_head)
    };
    let bytes = exchange(port, &case.bytes, case.half_closes, SILENCE, has_all);
    let shown: Vec<String> = replies(&bytes, case.is_head).iter().map(show).collect();
    if shown.is_empty() { "refused".to_owned() } else { shown.join(" | ") }
}

fn exchange(
    port: u16,
    bytes: &[u8],
    half_closes: bool,
    timeout: Duration,
    is_done: impl Fn(&[u8]) -> bool,
) -> Vec<u8> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(timeout)).unwrap();
    // The server may reject the request and close before all of it is sent.
    let sent = stream.write_all(bytes);
    if half_closes && sent.is_ok() {
        let _ = stream.shutdown(Shutdown::Write);
    }
    let (mut received, mut part) = (Vec::new(), vec![0; 64 << 10]);
    let mut may_be_busy = timeout == SILENCE;
    loop {
        match stream.read(&mut part) {
            Ok(0) => break,
            Ok(count) => received.extend_from_slice(&part[..count]),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock && may_be_busy => {
                get(port, "/version");
                stream.set_read_timeout(Some(SILENCE / 10)).unwrap();
                may_be_busy = false;
            }
            Err(_) => break,
        }
        if is_done(&received) {
            break;
        }
    }
    received
}

/// Whether the last response is complete. Never true for a body that is delimited by the
/// connection's close.
fn is_complete(bytes: &[u8], is_head: bool) -> bool {
    let text = String::from_utf8_lossy(bytes);
    let start = text.rfind("HTTP/1.").unwrap_or(0);
    let Some((head, body)) = text[start..].split_once("\r\n\r\n") else { return false };
    let head = head.to_ascii_lowercase();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    match length.and_then(|length| length.trim().parse::<usize>().ok()) {
        _ if is_head => true,
        Some(length) => body.len() >= length,
        None if head.contains("transfer-encoding: chunked") => body.ends_with("0\r\n\r\n"),
        None => head.contains(" 204 ") || head.contains(" 304 "),
    }
}

/// Parses the responses in the received bytes.
fn replies(bytes: &[u8], is_head: bool) -> Vec<Reply> {
    let text = String::from_utf8_lossy(bytes);
    let mut starts: Vec<usize> = text.match_indices("HTTP/1.").map(|(at, _)| at).collect();
    starts.push(text.len());
    let mut replies = Vec::new();
    for range in starts.windows(2) {
        let Some((head, body)) = text[range[0]..range[1]].split_once("\r\n\r\n") else { continue };
        let mut lines = head.split("\r\n");
        let status = lines.next().and_then(|line| line.split(' ').nth(1)?.parse().ok());
        let headers = lines.filter_map(|line| line.split_once(':'));
        let headers =
            headers.map(|(name, value)| (name.to_ascii_lowercase(), value.trim().to_owned()));
        let body = if is_head { "" } else { body };
        replies.push(Reply {
            status: status.unwrap_or_default(),
            headers: headers.collect(),
            body: body.to_owned(),
        });
    }
    replies
}

/// Formats a response for comparison. Rejections by the HTTP library all become `refused`: their
/// wording differs, and some close the connection without a response.
fn show(reply: &Reply) -> String {
    let words = ["", "400 Bad", "431 ", "501 ", "505 ", "Unsupported transfer", "request body too"];
    let is_own = words.iter().skip(1).any(|start| reply.body.starts_with(start));
    if matches!(reply.status, 400 | 413 | 431 | 501 | 505) && (is_own || reply.body.is_empty()) {
        return "refused".to_owned();
    }
    let mut shown = reply.status.to_string();
    for name in HEADERS {
        let values = reply.headers.iter().filter(|(other, _)| other == name);
        shown.extend(values.map(|(_, value)| format!(" {name}={value}")));
    }
    if reply.headers.iter().any(|(name, _)| name == CLUSTER_ID) {
        shown += " of a cluster";
    }
    if reply.body.contains("# HELP ") {
        return shown + " metrics";
    }
    if reply.body.contains("\"raft.status\": {\"id\":") {
        return shown + " variables";
    }
    let body: String = reply.body.chars().take(BODY_SHOWN_MAX).collect();
    format!("{shown} {:?}", without_numbers(&body))
}

/// Masks numbers, since versions, ids and times are server-specific.
fn without_numbers(text: &str) -> String {
    let mut masked = String::new();
    for character in text.chars() {
        if !character.is_ascii_digit() {
            masked.push(character);
        } else if !masked.ends_with('N') {
            masked.push('N');
        }
    }
    masked
}
