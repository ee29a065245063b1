//! The HTTP interface to a server's fail points.

use std::io::{Read, Write};
use std::net::TcpStream;

use harness::Port;

pub struct Control(Port);

impl Control {
    pub const fn new(port: Port) -> Self {
        Self(port)
    }

    /// Whether the server accepts connections.
    pub fn is_listening(&self) -> bool {
        TcpStream::connect(("127.0.0.1", self.0.number())).is_ok()
    }

    /// Sends a request. Returns the response's status and body.
    fn send(&self, method: &str, path: &str, body: &str) -> (u16, String) {
        self.try_send(method, path, body).expect("the server responds")
    }

    /// Like [`send`](Self::send); `None` if the server exits first.
    fn try_send(&self, method: &str, path: &str, body: &str) -> Option<(u16, String)> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.0.number())).ok()?;
        let length = body.len();
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: x\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}"
        );
        stream.write_all(request.as_bytes()).ok()?;
        let mut response = String::new();
        stream.read_to_string(&mut response).ok()?;
        let (head, body) = response.split_once("\r\n\r\n")?;
        let status = head.split(' ').nth(1).unwrap().parse().unwrap();
        Some((status, body.to_owned()))
    }

    pub fn get(&self, path: &str) -> (u16, String) {
        self.send("GET", path, "")
    }

    pub fn put(&self, path: &str, terms: &str) -> (u16, String) {
        self.send("PUT", path, terms)
    }

    /// Makes a fail point panic with its name. The server may reach it before it responds.
    pub fn arm_panic(&self, name: &str) {
        let response = self.try_send("PUT", &format!("/{name}"), &format!("panic({name:?})"));
        assert!(matches!(response, None | Some((204, _))), "{name}: {response:?}");
    }

    pub fn delete(&self, path: &str) -> (u16, String) {
        self.send("DELETE", path, "")
    }

    /// The name and terms of each fail point.
    pub fn list(&self) -> Vec<(String, String)> {
        let (status, body) = self.get("/");
        assert_eq!(status, 200);
        let pair = |line: &str| {
            let (name, terms) = line.split_once('=').unwrap();
            (name.to_owned(), terms.to_owned())
        };
        body.lines().map(pair).collect()
    }

    /// How often a fail point has triggered.
    pub fn count(&self, name: &str) -> u64 {
        match self.get(&format!("/{name}/count")) {
            (200, count) => count.parse().unwrap(),
            (status, text) => panic!("{name}: {status} {text}"),
        }
    }
}
