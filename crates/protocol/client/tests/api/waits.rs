//! Clients, sessions and conditions for the scenarios in which calls wait.

use std::fmt::Debug;
use std::sync::Arc;

use client::{Client, Config, Keys, Session};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use harness::poll::{DEADLINE, until_async};

use crate::support::options;

/// A client that uses one member at a time.
pub async fn sticky(endpoints: Vec<String>) -> Client {
    Config { endpoints, options: options(), user: None }.connect().sticky().await.unwrap()
}

/// A session whose second renewal is due only after the test.
pub async fn session(client: &Client) -> Session {
    Session::new(Arc::new(client.clone()), 3600).await.unwrap()
}

/// Awaits `future`, which must not hang.
pub fn soon<F: IntoFuture>(future: F) -> impl Future<Output = F::Output> {
    let future = Box::pin(future.into_future());
    async { tokio::time::timeout(DEADLINE, future).await.expect("the call hangs") }
}

/// Polls `wait`, which must not finish yet. The result polls it again only after a wake-up.
pub fn asleep<F: Future>(wait: F) -> impl Future<Output = F::Output> {
    let mut waiting = FuturesUnordered::from_iter([Box::pin(wait)]);
    assert!(waiting.next().now_or_never().is_none(), "the call does not wait");
    async move { soon(waiting.next()).await.unwrap() }
}

/// Waits until the lock or election `q` has `count` keys.
pub async fn queued(client: &Client, count: i64) {
    let length = async || client.get(Keys::prefix("q/")).await.unwrap().count;
    until_async("the queue's length", async || length().await == count).await;
}

/// Polls `wait`, which must not finish, until `condition` has. Returns the condition's output.
pub fn pending_until<T>(
    wait: impl Future<Output: Debug>,
    condition: impl Future<Output = T>,
) -> impl Future<Output = T> {
    let wait = Box::pin(wait);
    let condition = Box::pin(condition);
    async {
        tokio::select! {
            biased;
            result = wait => panic!("the wait returned {result:?}"),
            output = condition => output,
        }
    }
}
