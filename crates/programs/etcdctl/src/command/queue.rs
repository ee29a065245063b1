//! What `lock` and `elect` share: a session that waits in a queue, holds its head, and leaves.
//!
//! Every request may be repeated: a surplus lease has no keys and expires, and a session has at
//! most one key in a queue.
//!
//! Invariant: only a waiter starts over with a new session. A holder that loses its session fails,
//! since another may have taken its place.

use bytes::Bytes;
use cli::failure::{ERROR, Failure};
use client::{Client, Error, EtcdError, Safety, Session};
use proto::etcdserverpb::{RangeRequest, RangeResponse};
use std::sync::Arc;
use std::time::Duration;

use super::retry::retry;
use super::signal::Signals;
use crate::context::{Context, warn};

/// A participant in a lock or an election. A signal interrupts each of its waits.
pub struct Participant<'a> {
    context: &'a Context,
    client: Arc<Client>,
    /// Caught throughout, so that no signal is lost between two waits.
    pub signals: Signals,
}

impl<'a> Participant<'a> {
    /// Connects, and then catches the signals.
    pub async fn connect(context: &'a Context) -> Result<Self, Failure> {
        Ok(Self { context, client: context.connected_client().await?, signals: Signals::catch()? })
    }

    /// Starts a session of `ttl` seconds.
    pub async fn session(&mut self, ttl: i64) -> Result<Session, Failure> {
        let grant = retry(&self.client, async || Session::new(self.client.clone(), ttl).await);
        tokio::select! {
            session = grant => Ok(session?),
            code = self.signals.next() => Err(Failure::silent(code)),
        }
    }

    /// Waits until `acquire` succeeds. Returns `None` if an outage outlasted the session; the
    /// caller then starts over.
    pub async fn wait<T>(
        &mut self,
        session: &Session,
        acquire: impl Future<Output = Result<T, Error>>,
    ) -> Result<Option<T>, Failure> {
        let client = &self.client;
        let waited = async {
            let acquired = acquire.await;
            if !session.has_timed_out() {
                return acquired.map(Some);
            }
            let cause = "the lease could not be renewed within its TTL";
            warn("waiting again with a new session", &client.endpoints().join(","), cause);
            revoke(session).await.map(|()| None)
        };
        tokio::select! {
            waited = waited => return Ok(waited?),
            _ = self.signals.next() => {}
        }
        leave(session, self.context.globals.command_timeout, revoke(session)).await?;
        Err(Failure::new(ERROR, "context canceled"))
    }

    /// Passes the session's `key` to `announce`, and holds it until a signal arrives. Fails with
    /// `expired` if `lost` finishes first.
    pub async fn hold(
        &mut self,
        session: &Session,
        key: &Bytes,
        lost: impl Future<Output = ()>,
        announce: &dyn Fn(RangeResponse) -> Result<(), Failure>,
        expired: &str,
    ) -> Result<(), Failure> {
        let request = RangeRequest { key: key.clone(), ..RangeRequest::default() };
        let read = async || self.context.send_kv(&self.client, Safety::Read, &request).await;
        let announced = async { announce(retry(&self.client, read).await?) };
        tokio::select! {
            biased;
            _ = self.signals.next() => Ok(()),
            () = lost => {
                let failure = Failure::new(ERROR, expired);
                Err(if session.has_timed_out() { failure.with_cause(Error::Deadline) } else { failure })
            }
            Err(failure) = announced => Err(failure),
        }
    }
}

/// Deletes the session's key with `release`, or else by revoking the lease. Gives up after
/// `limit`, and the key then expires with the lease. Signals do not shorten that, because tools
/// such as `timeout` send theirs twice.
pub async fn leave<T>(
    session: &Session,
    limit: Duration,
    release: impl Future<Output = Result<T, Error>>,
) -> Result<(), Failure> {
    let left = Box::pin(async {
        match release.await {
            Err(error) if error.is_temporary() => revoke(session).await,
            result => result.map(drop),
        }
    });
    Ok(tokio::time::timeout(limit, left).await.unwrap_or(Err(Error::Deadline))?)
}

async fn revoke(session: &Session) -> Result<(), Error> {
    let client = session.client();
    match retry(client, async || client.lease_revoke(session.lease()).await).await {
        Err(error) if error.known() == Some(EtcdError::LeaseNotFound) => Ok(()),
        result => result.map(drop),
    }
}
