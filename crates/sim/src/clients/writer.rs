//! A client that wants writes to be done, and tries until they are.

use std::sync::Arc;
use std::time::Duration;

use checker::{Call, Outcome};
use env::SeededRng;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest};

use crate::clients::session::Session;
use crate::record::Record;

/// The client's number.
const NUMBER: u32 = 1000;
/// How long one member may take before another is asked.
const TRY_MAX: Duration = Duration::from_secs(2);

/// Between two tries, at most: a member that has no room says so at once.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A write that shows that the cluster serves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Probe {
    /// It needs room in the database.
    Put,
    /// It needs none.
    Delete,
}

/// See the module.
pub struct Writer(Session);

impl Writer {
    /// A client that has done nothing yet.
    #[must_use]
    pub fn new(record: &Arc<Record>) -> Self {
        Self(Session::new(Arc::clone(record), NUMBER, SeededRng::new(1)).giving_up_after(TRY_MAX))
    }

    /// Writes something until a member acknowledges it.
    pub async fn write_once(mut self, probe: Probe) {
        for attempt in 0.. {
            // Another one may have put something before.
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

    /// Puts all of these, each until it is acknowledged.
    pub async fn put_all(mut self, puts: Vec<PutRequest>) {
        for put in puts {
            while !matches!(
                self.0.call(Call::Put(put.clone())).await,
                Some(Outcome::Done { .. }) | None
            ) {}
        }
    }
}
