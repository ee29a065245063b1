//! Leader election: one session is the leader at a time, and any client can observe which.

use std::sync::Arc;

use bytes::Bytes;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{
    PutRequest, RangeResponse, ResponseHeader, TxnRequest, WatchCreateRequest,
};
use proto::mvccpb::KeyValue;
use proto::mvccpb::event::EventType;

use crate::client::Client;
use crate::error::Error;
use crate::queue::{QueueEntry, created_in, end_of_prefix, enqueue, first, operation, transact};
use crate::session::Session;
use crate::watch::Watch;

/// Leadership of an election, held by a session.
#[derive(Debug)]
pub struct Leadership<'a> {
    session: &'a Session,
    entry: QueueEntry,
}

impl<'a> Leadership<'a> {
    /// Waits until the session is the leader, publishing `value` to observers. On failure the
    /// candidate's key is removed.
    ///
    /// # Errors
    /// [`Error::SessionExpired`] if the session is lost while waiting, or the error of a request.
    pub async fn campaign(session: &'a Session, name: &[u8], value: &[u8]) -> Result<Self, Error> {
        let leadership = Self { session, entry: enqueue(session, name, value).await? };
        let existing = leadership.entry.existing.as_ref();
        let outcome = async {
            if existing.is_some_and(|kv| kv.value != value) {
                leadership.proclaim(value).await?;
            }
            tokio::select! {
                waited = leadership.entry.wait(session.client()) => waited,
                () = session.lost() => Err(Error::SessionExpired),
            }
        };
        match outcome.await {
            Ok(()) => Ok(leadership),
            Err(error) => {
                // Return the original error. If resigning fails, the key expires with the lease.
                let _ = leadership.resign().await;
                Err(error)
            }
        }
    }

    /// Publishes a new value without a new election.
    ///
    /// # Errors
    /// [`Error::SessionExpired`] if the session is no longer the leader, or the error of the
    /// request.
    pub async fn proclaim(&self, value: &[u8]) -> Result<ResponseHeader, Error> {
        let put = PutRequest {
            key: self.entry.key.clone(),
            value: Bytes::copy_from_slice(value),
            lease: self.session.lease().0,
            ..PutRequest::default()
        };
        let txn = TxnRequest {
            compare: vec![created_in(&self.entry.key, self.entry.revision)],
            success: vec![operation(Request::RequestPut(put))],
            failure: Vec::new(),
        };
        let response = transact(self.session.client(), txn).await?;
        if response.succeeded {
            Ok(response.header.unwrap_or_default())
        } else {
            Err(Error::SessionExpired)
        }
    }

    /// The leader key, `<name>/<lease ID in hexadecimal>`.
    #[must_use]
    pub fn key(&self) -> &Bytes {
        &self.entry.key
    }

    /// Gives up leadership by deleting the leader key.
    ///
    /// # Errors
    /// If the request fails.
    pub async fn resign(self) -> Result<ResponseHeader, Error> {
        self.entry.dequeue(self.session.client()).await
    }
}

/// Observes the leader of an election and the values that it proclaims.
#[derive(Debug)]
pub struct Observer {
    client: Arc<Client>,
    prefix: Bytes,
    state: State,
}

#[derive(Debug)]
enum State {
    /// The current leader must be read from the server.
    Unknown,
    /// There was no leader; the first key to be created becomes the leader key.
    NoLeader(Watch),
    /// The leader key is watched until it is deleted.
    Leader(Watch),
}

impl Observer {
    /// Creates an observer for the election `name`. Sends nothing until [`next`](Self::next).
    #[must_use]
    pub fn new(client: Arc<Client>, name: &[u8]) -> Self {
        let prefix = Bytes::from([name, b"/"].concat());
        Self { client, prefix, state: State::Unknown }
    }

    /// Returns the next leader value. Intermediate values may be skipped, but never the newest.
    ///
    /// # Errors
    /// [`Error::WatchLost`] if a watch is canceled, or the error of a request.
    pub async fn next(&mut self) -> Result<RangeResponse, Error> {
        loop {
            match &mut self.state {
                State::Unknown => {
                    let response = first(&self.client, &self.prefix).await?;
                    let header = response.header.unwrap_or_default();
                    if let Some(kv) = response.kvs.into_iter().next() {
                        return Ok(self.follow(header, kv));
                    }
                    let watch = WatchCreateRequest {
                        key: self.prefix.clone(),
                        range_end: end_of_prefix(&self.prefix),
                        start_revision: header.revision,
                        ..WatchCreateRequest::default()
                    };
                    self.state = State::NoLeader(Watch::new(self.client.clone(), watch));
                }
                State::NoLeader(watch) => {
                    let response = watch.next().await?.ok_or(Error::WatchLost)?;
                    let put = response.events.into_iter().find(|e| e.r#type() == EventType::Put);
                    if let Some(kv) = put.and_then(|event| event.kv) {
                        let header = response.header.unwrap_or_default();
                        let header = ResponseHeader { revision: kv.mod_revision, ..header };
                        return Ok(self.follow(header, kv));
                    }
                }
                State::Leader(watch) => {
                    let response = watch.next().await?.ok_or(Error::WatchLost)?;
                    // If a response holds several values, only the newest is returned.
                    match response.events.into_iter().next_back() {
                        Some(event) if event.r#type() == EventType::Delete => {
                            self.state = State::Unknown;
                        }
                        Some(event) => {
                            return Ok(leader_response(
                                response.header.unwrap_or_default(),
                                event.kv,
                            ));
                        }
                        None => {}
                    }
                }
            }
        }
    }

    fn follow(&mut self, header: ResponseHeader, kv: KeyValue) -> RangeResponse {
        let watch = WatchCreateRequest {
            key: kv.key.clone(),
            start_revision: header.revision + 1,
            ..WatchCreateRequest::default()
        };
        self.state = State::Leader(Watch::new(self.client.clone(), watch));
        leader_response(header, Some(kv))
    }
}

/// Builds the response as clientv3 does: without a count.
fn leader_response(header: ResponseHeader, kv: Option<KeyValue>) -> RangeResponse {
    RangeResponse { header: Some(header), kvs: kv.into_iter().collect(), ..Default::default() }
}
