//! `--enable-pprof`: the pages under `/debug/pprof/`, as in Go's `net/http/pprof`.

mod cpu;
mod encode;

use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_DISPOSITION, CONTENT_TYPE, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use http::{Response, StatusCode};
use http_body_util::Full;

/// The path of the index page, without its final slash.
pub const PPROF_PATH: &str = "/debug/pprof";

const DEFAULT_SECONDS: u64 = 30;
const TEXT: &str = "text/plain; charset=utf-8";

/// The profiles that come from Go's runtime.
const GO_ONLY: [&str; 7] =
    ["allocs", "block", "goroutine", "heap", "mutex", "threadcreate", "trace"];

const INDEX: &str = r#"<!DOCTYPE html>
<title>/debug/pprof/</title>
<ul>
<li><a href="profile">profile</a>: a CPU profile for <code>go tool pprof</code>, over 30 seconds or <code>?seconds=N</code>
<li><a href="cmdline">cmdline</a>: the command line
</ul>
<p>The other profiles of Go etcd come from Go's runtime, and do not exist in oxetcd.
"#;

type Reply = Response<Full<Bytes>>;

/// Serves the profiling pages.
#[derive(Debug)]
pub struct Profiles {
    /// The arguments, separated by NUL.
    command_line: Bytes,
}

impl Profiles {
    /// Creates the pages of a process with these arguments.
    #[must_use]
    pub fn new(command_line: &[String]) -> Self {
        tracing::info!(path = PPROF_PATH, "pprof is enabled");
        Self { command_line: command_line.join("\0").into() }
    }

    /// Serves `/debug/pprof/<page>?<query>`, for any method. Dropping the future stops a profile.
    pub async fn call(&self, page: &str, query: Option<&str>) -> Reply {
        match page {
            "" => reply("text/html; charset=utf-8", INDEX),
            "cmdline" => reply(TEXT, self.command_line.clone()),
            // Profiles carry their symbols, so there are none to look up.
            "symbol" => reply(TEXT, "num_symbols: 0\n"),
            "profile" => cpu_profile(duration(query.unwrap_or_default())).await,
            _ if GO_ONLY.contains(&page) => {
                let text = format!(
                    "The {page} profile comes from Go's runtime and does not exist in oxetcd; \
                     {PPROF_PATH}/profile has the CPU profile, and /metrics the memory usage"
                );
                error(StatusCode::NOT_IMPLEMENTED, &text)
            }
            _ => error(StatusCode::NOT_FOUND, "Unknown profile"),
        }
    }
}

/// As in Go, anything but a positive integer means the default.
fn duration(query: &str) -> Duration {
    let seconds = form_urlencoded::parse(query.as_bytes()).find(|(name, _)| name == "seconds");
    let seconds = seconds.and_then(|(_, value)| value.parse().ok()).filter(|seconds| *seconds > 0);
    Duration::from_secs(seconds.unwrap_or(DEFAULT_SECONDS))
}

async fn cpu_profile(duration: Duration) -> Reply {
    match cpu::profile(duration).await {
        Ok(profile) => {
            let mut reply = reply("application/octet-stream", profile);
            let attachment = HeaderValue::from_static("attachment; filename=\"profile\"");
            reply.headers_mut().insert(CONTENT_DISPOSITION, attachment);
            reply
        }
        Err(cause) => {
            let text = format!("Could not enable CPU profiling: {cause}");
            error(StatusCode::INTERNAL_SERVER_ERROR, &text)
        }
    }
}

fn reply(content_type: &'static str, body: impl Into<Bytes>) -> Reply {
    let mut reply = Response::new(Full::new(body.into()));
    reply.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    reply.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    reply
}

fn error(status: StatusCode, text: &str) -> Reply {
    let mut reply = reply(TEXT, format!("{text}\n"));
    *reply.status_mut() = status;
    // Makes `go tool pprof` print the text.
    reply.headers_mut().insert("x-go-pprof", HeaderValue::from_static("1"));
    reply
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_durations_mean_30_seconds() {
        assert_eq!(duration("debug=1&seconds=5&seconds=6").as_secs(), 5);
        for query in ["", "seconds", "seconds=0", "seconds=-1", "seconds=1.5", "seconds=x"] {
            assert_eq!(duration(query).as_secs(), 30, "{query}");
        }
    }
}
