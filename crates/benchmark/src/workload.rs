//! Builds and sends the requests of the put and range workloads.

use anyhow::Result;
use bytes::Bytes;
use http::Uri;
use proto::etcdserverpb::{PutRequest, PutResponse, RangeRequest, RangeResponse};

use crate::Workload;
use crate::unary::Connection;

/// Sends the requests of one client.
pub struct Sender {
    workload: Workload,
    connection: Connection,
    method: Uri,
    value: Bytes,
}

impl Sender {
    /// Creates a sender for `workload` on `connection`.
    ///
    /// # Errors
    /// If the method's URI is invalid.
    pub fn new(workload: Workload, connection: Connection) -> Result<Self> {
        let (method, value) = match workload {
            Workload::Put { val_size, .. } => {
                ("/etcdserverpb.KV/Put", Bytes::from(vec![b'v'; val_size]))
            }
            Workload::Range { .. } => ("/etcdserverpb.KV/Range", Bytes::new()),
            Workload::Watch { .. } => unreachable!("the watch workload has its own senders"),
        };
        let method = connection.method(method)?;
        Ok(Self { workload, connection, method, value })
    }

    /// Sends request `number`, waits for the response and returns the revision in its header.
    ///
    /// # Errors
    /// If the request fails.
    pub async fn send(&mut self, number: u64) -> Result<i64> {
        let header = match &self.workload {
            Workload::Put { key_size, key_space_size, key_stride, key_suffix, .. } => {
                let number = number.wrapping_mul(*key_stride) % key_space_size.max(&1);
                let request = PutRequest {
                    key: key(number, *key_size, key_suffix),
                    value: self.value.clone(),
                    ..PutRequest::default()
                };
                self.connection.call::<PutResponse>(&self.method, &request).await?.header
            }
            Workload::Range { key, range_end, limit, rev, consistency } => {
                let request = RangeRequest {
                    key: Bytes::copy_from_slice(key.as_bytes()),
                    range_end: range_end.clone().unwrap_or_default().into(),
                    limit: *limit,
                    revision: *rev,
                    serializable: consistency == "s",
                    ..RangeRequest::default()
                };
                self.connection.call::<RangeResponse>(&self.method, &request).await?.header
            }
            Workload::Watch { .. } => unreachable!("the watch workload has its own senders"),
        };
        Ok(header.unwrap_or_default().revision)
    }
}

/// The key for `number`: zero-padded decimal, followed by the suffix.
fn key(number: u64, size: usize, suffix: &str) -> Bytes {
    Bytes::from(format!("{number:0size$}{suffix}"))
}
