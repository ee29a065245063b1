//! Resolves host names in the peer URLs of a first start (Go etcd's `netutil`).
//!
//! Names are resolved only if two URL lists differ as text. A failed lookup is retried for a while,
//! since the host may be booting at the same time.

use std::cell::RefCell;
use std::time::Duration;

use env::Monotonic;
use member_base::Env;
use membership::{Resolve, Url};

/// The timeout for all lookups of one comparison.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The delay before a lookup is retried.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Go's error text for a lookup that timed out.
const TIMED_OUT: &str = "context deadline exceeded";

/// Runs a synchronous URL comparison, resolving the names that it needs.
///
/// `compare` is rerun with the results so far until it requests no new lookup. So it never blocks,
/// and only the names that it needs are resolved. It must request the same lookups in the same
/// order each time.
pub(crate) async fn with_names<T>(env: &Env, compare: impl Fn(Resolve<'_>) -> T) -> T {
    let until = env.clock.now() + TIMEOUT;
    let mut results: Vec<Result<String, String>> = Vec::new();
    loop {
        let (result, unresolved) = attempt(&results, &compare);
        match unresolved {
            None => return result,
            Some(url) => results.push(resolve(env, &url, until).await),
        }
    }
}

/// Runs `compare` with the known results. Also returns the first URL that is still unresolved.
fn attempt<T>(
    results: &[Result<String, String>],
    compare: impl Fn(Resolve<'_>) -> T,
) -> (T, Option<Url>) {
    let state = RefCell::new((results.iter(), None));
    let result = compare(&|url| {
        let (known, unresolved) = &mut *state.borrow_mut();
        known.next().cloned().unwrap_or_else(|| {
            unresolved.get_or_insert_with(|| url.clone());
            Err("not known yet".to_owned())
        })
    });
    (result, state.into_inner().1)
}

/// Resolves a URL's host, retrying until the deadline.
async fn resolve(env: &Env, url: &Url, until: Monotonic) -> Result<String, String> {
    let host = url.host();
    loop {
        let left = until - env.clock.now();
        if left.is_zero() {
            return Err(TIMED_OUT.to_owned());
        }

        let lookup = env::timeout(&*env.tasks, left, env.network.resolve(host));
        let error = match lookup.await {
            Ok(Ok(address)) => {
                tracing::info!(%url, host, "resolved-addr" = address, "resolved URL Host");
                return Ok(address);
            }
            Ok(Err(error)) => error,
            Err(_) => TIMED_OUT.to_owned(),
        };
        tracing::warn!(%url, host, "retry-interval" = ?RETRY_INTERVAL, error,
            "failed to resolve URL Host");

        let left = until - env.clock.now();
        env.tasks.sleep(left.min(RETRY_INTERVAL)).await;
        if left <= RETRY_INTERVAL {
            tracing::warn!(%url, host, "retry-interval" = ?RETRY_INTERVAL, error,
                "failed to resolve URL Host; returning");
            return Err(error);
        }
    }
}

#[cfg(test)]
#[path = "resolve_test.rs"]
mod tests;
