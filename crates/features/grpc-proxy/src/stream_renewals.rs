//! Forwards the keep-alives of a client stream that has a JWT on one upstream stream.
//!
//! A JWT is outdated by any change of users or roles, but a member goes on serving the streams that
//! it has opened. A new stream for each renewal would be refused.
//!
//! Invariant: an upstream stream serves one client stream, so an outdated token renews nothing else.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use client::RelayStream;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use service::{Caller, Error, Method, StreamLogin};
use types::locked;

use crate::upstream::{Upstream, encode, is_auth_refusal, next};

/// How often it is checked whether a client stream has closed.
const CLOSE_POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Identifies a client stream, and lives as long as it.
type Login = Arc<OnceLock<StreamLogin>>;
/// An upstream stream without a request in flight. The lock orders a client's renewals.
type Slot = Arc<tokio::sync::Mutex<Option<RelayStream>>>;

/// The upstream streams, by the address of their client stream's [`Login`].
#[derive(Default)]
pub struct StreamRenewals(Arc<Mutex<HashMap<usize, Slot>>>);

/// The caller's stream, if its token has the two dots of a JWT. A simple token has one.
pub fn jwt_stream(caller: &Caller) -> Option<&Login> {
    let is_jwt = caller.token.as_ref().is_some_and(|token| token.matches('.').count() == 2);
    caller.stream_login.as_ref().filter(|_| is_jwt)
}

impl StreamRenewals {
    /// Renews a lease on the upstream stream of `login`. Opens another if that one has broken.
    pub async fn renew(
        &self,
        upstream: &Upstream,
        (caller, login): (&Caller, &Login),
        request: LeaseKeepAliveRequest,
    ) -> Result<LeaseKeepAliveResponse, Error> {
        let mut slot = self.slot(login).lock_owned().await;
        if let Some(mut stream) = slot.take() {
            stream.try_send(encode(&request));
            match next(&mut stream).await {
                Ok(Some(response)) => {
                    *slot = Some(stream);
                    return Ok(response);
                }
                Err(error) if is_auth_refusal(&error) => return Err(error),
                Ok(None) | Err(_) => {}
            }
        }

        let mut stream = upstream.duplex(Method::LeaseKeepAlive, caller, &request).await?;
        let response = next(&mut stream).await?.ok_or(EtcdError::Stopped)?;
        *slot = Some(stream);
        Ok(response)
    }

    /// The slot of a client stream. A new one gets a task that removes it once that stream has
    /// closed.
    fn slot(&self, login: &Login) -> Slot {
        let address = Arc::as_ptr(login).addr();
        let mut slots = locked(&self.0);
        let slot = slots.entry(address).or_insert_with(|| {
            let slots = Arc::clone(&self.0);
            // The weak reference keeps the address from being reused.
            let login = Arc::downgrade(login);
            tokio::spawn(async move {
                while login.strong_count() > 0 {
                    tokio::time::sleep(CLOSE_POLL_INTERVAL).await;
                }
                locked(&slots).remove(&address);
            });
            Slot::default()
        });
        Arc::clone(slot)
    }
}
