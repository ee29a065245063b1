//! A client that retries its writes until they are acknowledged.

use std::sync::Arc;
use std::time::Duration;

use checker::{Call, Outcome};
use env::SeededRng;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest};

use crate::clients::session::Session;
use crate::record::Record;

/// This client's number in the history and the trace.
const NUMBER: u32 = 1000;
/// How long to wait for one member before trying another.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum pause between attempts. A member over quota fails immediately.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A write that shows that the cluster is available.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Probe {
    /// Needs space in the database.
    Put,
    /// Needs no space.
    Delete,
}

/// A session that retries writes.
pub struct Writer(Session);

impl Writer {
    /// Creates the client.
    #[must_use]
    pub fn new(record: &Arc<Record>) -> Self {
        Self(
            Session::new(Arc::clone(record), NUMBER, SeededRng::new(1))
                .with_timeout(ATTEMPT_TIMEOUT),
        )
    }

    /// Retries the probe until a member acknowledges it.
    pub async fn write_once(mut self, probe: Probe) {
        for attempt in 0.. {
            // The time keeps the value unique among earlier probes.
            let begun = self.0.record.now().0;
            let value = format!("attempt {attempt} at {begun:?}").into();
            let key = "probe".into();
            let call = match probe {
                Probe::Put => Call::Put(PutRequest { key, value, ..PutRequest::default() }),
                Probe::Delete => Call::Delete(DeleteRangeRequest { key, ..Default::default() }),
            };
            match self.0.call(call).await {
                Some(Outcome::Done { .. }) | None => return,
                Some(_) => self.0.pause(RETRY_PAUSE).await,
            }
        }
    }

    /// Sends the puts in order, retrying each until it is acknowledged.
    pub async fn put_all(mut self, puts: Vec<PutRequest>) {
        for put in puts {
            while !matches!(
                self.0.call(Call::Put(put.clone())).await,
                Some(Outcome::Done { .. }) | None
            ) {}
        }
    }
}
