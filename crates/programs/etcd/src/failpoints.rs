//! gofail's interface to the fail points, in builds that have them. `GOFAIL_FAILPOINTS` enables
//! fail points at startup; `GOFAIL_HTTP` is the address of an HTTP server that lists and enables
//! them.
//!
//! That server has its own threads, so it responds whatever a fail point blocks. A response in
//! progress is sent completely before a fail point exits the process, so the client that enables a
//! `panic` gets its response.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::Builder;
use std::time::Duration;

use env::fail::{self, Failure};

/// How many connections are served at once.
const CONNECTIONS_MAX: usize = 64;
/// How long a connection may be idle.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The limits on a request's head and body, in bytes.
const HEAD_BYTES_MAX: u64 = 16 << 10;
const BODY_BYTES_MAX: u64 = 64 << 10;

/// Applies `GOFAIL_FAILPOINTS` and `GOFAIL_HTTP`.
///
/// # Errors
/// The text that gofail prints before it exits.
pub fn start() -> Result<(), String> {
    fail::on_panic(|text| {
        // Exit like a Go program that panics: immediately, with all threads.
        crate::logs::flush();
        eprintln!("panic: {text}");
        std::process::exit(2);
    });

    // In Go only one goroutine sleeps, so do not block the other tasks on this thread.
    fail::block_by(|terms| tokio::task::block_in_place(terms));

    if let Ok(list) = std::env::var("GOFAIL_FAILPOINTS") {
        let armed = fail::parse_list(&list);
        for (name, terms) in armed.map_err(|error| format!("fail to parse failpoint: {error}"))? {
            // Invalid terms have already been printed, and an unknown name belongs to another
            // program.
            let _ = fail::enable(name, terms);
        }
    }

    match std::env::var("GOFAIL_HTTP") {
        Ok(address) if !address.is_empty() => serve(&address).map_err(|error| error.to_string()),
        _ => Ok(()),
    }
}

fn serve(address: &str) -> io::Result<()> {
    let listener = TcpListener::bind(address)?;
    let open = Arc::new(AtomicUsize::new(0));
    Builder::new().name("failpoints".to_owned()).spawn(move || {
        for connection in listener.incoming() {
            let Ok(connection) = connection else { continue };
            let already_open = open.fetch_add(1, Ordering::Relaxed);
            if already_open >= CONNECTIONS_MAX {
                open.fetch_sub(1, Ordering::Relaxed);
                continue;
            }

            let counted = Arc::clone(&open);
            let served = Builder::new().name("failpoint".to_owned()).spawn(move || {
                // An error only means that the client is gone.
                let _ = serve_connection(&connection);
                counted.fetch_sub(1, Ordering::Relaxed);
            });
            // No thread has started that would release the place.
            if served.is_err() {
                open.fetch_sub(1, Ordering::Relaxed);
            }
        }
    })?;
    Ok(())
}

/// Serves requests until the client closes the connection.
fn serve_connection(connection: &TcpStream) -> io::Result<()> {
    connection.set_read_timeout(Some(IDLE_TIMEOUT))?;
    let mut reader = BufReader::new(connection);
    while let Some(request) = read(&mut reader)? {
        // No fail point may exit the process until the response is sent.
        let guard = fail::without_panics();
        let response = respond(&request.method, &request.target, &request.body);
        (&mut &*connection).write_all(&response.encode())?;
        drop(guard);
        if request.is_last {
            break;
        }
    }
    Ok(())
}

struct Request {
    method: String,
    target: String,
    body: String,
    /// The client wants the connection closed.
    is_last: bool,
}

/// Reads a request; `None` at the end of the connection.
fn read(reader: &mut impl BufRead) -> io::Result<Option<Request>> {
    let mut head = reader.by_ref().take(HEAD_BYTES_MAX);
    let mut line = String::new();
    if head.read_line(&mut line)? == 0 {
        return Ok(None);
    }

    let mut words = line.split_ascii_whitespace();
    let (Some(method), Some(target), Some(version)) = (words.next(), words.next(), words.next())
    else {
        return Err(io::ErrorKind::InvalidData.into());
    };
    let method = method.to_owned();
    let target = target.to_owned();
    let mut is_last = version == "HTTP/1.0";

    let mut length = 0;
    loop {
        let mut header = String::new();
        if head.read_line(&mut header)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        // The empty line after the headers has no colon.
        let Some((name, value)) = header.split_once(':') else { break };
        match (name.to_ascii_lowercase().as_str(), value.trim()) {
            ("content-length", value) => {
                length = value.parse().map_err(|_| io::ErrorKind::InvalidData)?;
            }
            ("connection", value) => is_last |= value.eq_ignore_ascii_case("close"),
            ("transfer-encoding", _) => return Err(io::ErrorKind::Unsupported.into()),
            _ => {}
        }
    }

    if length > BODY_BYTES_MAX {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut body = String::new();
    reader.take(length).read_to_string(&mut body)?;
    Ok(Some(Request { method, target, body, is_last }))
}

#[derive(PartialEq, Eq, Debug)]
struct Response {
    status: u16,
    text: String,
}

impl Response {
    fn new(status: u16, text: impl Into<String>) -> Self {
        Self { status, text: text.into() }
    }

    fn error(status: u16, text: &str) -> Self {
        Self::new(status, format!("{text}\n"))
    }

    fn encode(&self) -> Vec<u8> {
        let reason = match self.status {
            200 => "OK",
            204 => "No Content",
            400 => "Bad Request",
            404 => "Not Found",
            405 => "Method Not Allowed",
            _ => "Internal Server Error",
        };

        let mut head = format!("HTTP/1.1 {} {reason}\r\n", self.status);
        if self.status == 405 {
            head.push_str("Allow: PUT\r\n");
        }
        if self.status != 204 {
            head.push_str("Content-Type: text/plain; charset=utf-8\r\n");
            head.push_str(&format!("Content-Length: {}\r\n", self.text.len()));
        }
        format!("{head}\r\n{}", self.text).into_bytes()
    }
}

/// Handles a request as gofail does.
fn respond(method: &str, target: &str, body: &str) -> Response {
    let Some(name) = target.strip_prefix('/') else {
        return Response::error(400, "malformed request URI");
    };
    match method {
        "PUT" => put(name, body),
        "GET" if name.is_empty() => {
            let lines: Vec<String> =
                fail::list().iter().map(|(name, terms)| format!("{name}={terms}\n")).collect();
            Response::new(200, lines.concat())
        }
        "GET" => get(name),
        "DELETE" => match fail::disable(name) {
            Ok(()) => Response::new(204, ""),
            Err(error) => Response::error(400, &format!("failed to delete failpoint {error}")),
        },
        _ => Response::error(405, "Method not allowed"),
    }
}

fn put(name: &str, terms: &str) -> Response {
    let list = match name.eq_ignore_ascii_case("failpoints") {
        true => fail::parse_list(terms),
        false => Ok(vec![(name, terms)]),
    };
    let list = match list {
        Ok(list) => list,
        Err(error) => return Response::error(400, &format!("fail to parse failpoint: {error}")),
    };
    match list.into_iter().try_for_each(|(name, terms)| fail::enable(name, terms)) {
        Ok(()) => Response::new(204, ""),
        Err(error) => Response::error(400, &format!("fail to set failpoint: {error}")),
    }
}

fn get(name: &str) -> Response {
    let failed = |error: &Failure| format!("failed to GET: {error}");
    if let Some(name) = name.strip_suffix("/count") {
        return match fail::status(name) {
            Ok((_, count)) => Response::new(200, count.to_string()),
            Err(error @ Failure::NoExist) => Response::error(404, &failed(&error)),
            Err(error) => Response::error(500, &failed(&error)),
        };
    }
    match fail::status(name) {
        Ok((terms, _)) => Response::new(200, format!("{terms}\n")),
        // gofail continues after the error and appends an empty status.
        Err(error) => Response::new(404, format!("{}\n\n", failed(&error))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_match_gofail() {
        let list = respond("GET", "/", "");
        assert_eq!((list.status, list.text.lines().count()), (200, 45));
        assert!(list.text.starts_with("afterCommit=\n") && list.text.ends_with("walBeforeSync=\n"));
        assert_eq!(respond("PUT", "/afterCommit", "sleep(\"1s\")"), Response::new(204, ""));
        assert!(respond("GET", "/", "").text.starts_with("afterCommit=sleep(\"1s\")\n"));
        assert_eq!(respond("GET", "/afterCommit", ""), Response::new(200, "sleep(\"1s\")\n"));
        assert_eq!(respond("GET", "/afterCommit/count", ""), Response::new(200, "0"));
        assert_eq!(respond("DELETE", "/afterCommit", ""), Response::new(204, ""));
        let refused = [
            (
                "DELETE",
                "/afterCommit",
                "",
                400,
                "failed to delete failpoint failpoint: failpoint is disabled\n",
            ),
            ("GET", "/afterCommit", "", 404, "failed to GET: failpoint: failpoint is disabled\n\n"),
            (
                "GET",
                "/afterCommit/count",
                "",
                500,
                "failed to GET: failpoint: failpoint is disabled\n",
            ),
            (
                "GET",
                "/nobody/count",
                "",
                404,
                "failed to GET: failpoint: failpoint does not exist\n",
            ),
            (
                "PUT",
                "/nobody",
                "off",
                400,
                "fail to set failpoint: failpoint: failpoint does not exist\n",
            ),
            (
                "PUT",
                "/afterCommit",
                "?",
                400,
                "fail to set failpoint: failpoint: could not parse terms\n",
            ),
            ("PUT", "/failpoints", "x", 400, "fail to parse failpoint: bad failpoint \"x\"\n"),
            ("POST", "/", "", 405, "Method not allowed\n"),
            ("GET", "x", "", 400, "malformed request URI\n"),
        ];
        for (method, target, body, status, text) in refused {
            assert_eq!(
                respond(method, target, body),
                Response::new(status, text),
                "{method} {target}"
            );
        }
        assert_eq!(respond("PUT", "/failpoints", "beforeCommit=off;walAfterSync=off").status, 204);
        assert_eq!(respond("DELETE", "/walAfterSync", "").status, 204);
        assert_eq!(respond("DELETE", "/beforeCommit", "").status, 204);
    }

    #[test]
    fn a_request_is_read_with_its_body() {
        let text = b"PUT /a HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\n\r\npanicGET / HTTP/1.1\r\nConnection: close\r\n\r\n";
        let mut reader = &text[..];
        let first = read(&mut reader).unwrap().unwrap();
        assert_eq!((&*first.method, &*first.target, &*first.body), ("PUT", "/a", "panic"));
        let second = read(&mut reader).unwrap().unwrap();
        assert!(second.is_last && second.method == "GET" && second.body.is_empty());
        assert!(read(&mut reader).unwrap().is_none());
        assert!(read(&mut &b"GET\r\n\r\n"[..]).is_err());
        assert!(read(&mut &b"GET / HTTP/1.1\r\nContent-Length: 99999999\r\n\r\n"[..]).is_err());
    }
}
