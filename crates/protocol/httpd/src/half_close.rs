//! Lets a check, such as one made with `nc`, half-close its HTTP/1 connection after the request.
//!
//! A half-close looks like a client that has left, so hyper cancels the request. Watches, locks and
//! campaigns depend on that. Only during a check is the end of the input held back from hyper,
//! until the response is written.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering::Relaxed};
use std::task::{Context, Poll};
use std::time::Duration;

use http::Method;
use tokio::time::{Sleep, sleep};

use crate::multiplex::HttpService;

/// The first path segment of each check, and the seconds for which it outlasts the end of the
/// input. A health check whose client has really given up must soon count as failed.
const CHECKS: [(&str, u8); 8] = [
    ("metrics", 10),
    ("version", 10),
    ("health", 1),
    ("livez", 1),
    ("readyz", 1),
    ("proxy", 10),
    ("debug", 1),
    ("members", 1),
];

/// The state of one connection.
#[derive(Default)]
pub(crate) struct HalfClose {
    /// `None` on HTTP/2.
    check: Option<Arc<Check>>,
    /// Set while the end of the input is held back.
    deadline: Option<Pin<Box<Sleep>>>,
}

#[derive(Default)]
struct Check {
    /// 0 while no check is being served.
    hold_seconds: AtomicU8,
    has_response: AtomicBool,
}

impl HalfClose {
    /// Wraps the connection's service, to observe its checks.
    pub(crate) fn track(&mut self, service: HttpService) -> HttpService {
        let check = Arc::clone(self.check.get_or_insert_default());
        Box::new(move |request| {
            let seconds = hold_seconds(request.method(), request.uri().path());
            check.hold_seconds.store(seconds.unwrap_or(0), Relaxed);
            check.has_response.store(false, Relaxed);

            let response = service(request);
            if seconds.is_none() {
                return response;
            }

            let check = Arc::clone(&check);
            Box::pin(async move {
                let response = response.await;
                check.has_response.store(true, Relaxed);
                response
            })
        })
    }

    /// Ready once the end of the input may be reported.
    pub(crate) fn poll_release(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let seconds = self.check.as_ref().map_or(0, |check| check.hold_seconds.load(Relaxed));
        if seconds == 0 {
            return Poll::Ready(());
        }
        let start = || Box::pin(sleep(Duration::from_secs(seconds.into())));
        self.deadline.get_or_insert_with(start).as_mut().poll(context)
    }

    /// hyper flushes the stream after it has written all that it has of a response.
    pub(crate) fn on_flushed(&mut self, context: &Context<'_>) {
        if let Some(check) = &self.check
            && check.has_response.load(Relaxed)
        {
            check.hold_seconds.store(0, Relaxed);
            if self.deadline.take().is_some() {
                context.waker().wake_by_ref();
            }
        }
    }
}

/// How long a request outlasts the end of the input; `None` unless it is a check.
fn hold_seconds(method: &Method, path: &str) -> Option<u8> {
    if !matches!(*method, Method::GET | Method::HEAD) {
        return None;
    }
    let segment = path.split('/').nth(1)?;
    CHECKS.iter().find(|(name, _)| *name == segment).map(|(_, seconds)| *seconds)
}
