//! A compare-and-swap loop.

use crate::api::{Compare, Get, OpResponse, Put};
use crate::client::Client;
use crate::error::Error;
use crate::keys::copy;
use crate::messages::{CompareResult, KeyValue};

/// # Atomic updates
impl Client {
    /// Replaces the value of `key` with what `change` returns for the current pair, and calls
    /// `change` again if another client wrote the key meanwhile. The key keeps its lease. Returns
    /// the written value, or `None` without a write if `change` returns that.
    ///
    /// Not cancel safe: the write may still take effect, but at most once.
    ///
    /// # Errors
    /// If a request fails. After a [temporary](Error::is_temporary) error the outcome is unknown.
    pub async fn update<V: AsRef<[u8]>>(
        &self,
        key: impl AsRef<[u8]>,
        mut change: impl FnMut(Option<&KeyValue>) -> Option<V>,
    ) -> Result<Option<V>, Error> {
        let key = copy(key);
        let mut current = self.get(&key).await?.kvs.pop();
        while let Some(value) = change(current.as_ref()) {
            let KeyValue { mod_revision, lease, .. } = current.unwrap_or_default();
            let is_unchanged = Compare::mod_revision(&key, CompareResult::Equal, mod_revision);
            let put = Put::new(&key, &value).lease(lease);

            let response =
                self.txn().when(is_unchanged).then(put).otherwise(Get::new(&key)).await?;
            if response.succeeded {
                return Ok(Some(value));
            }
            current = response.responses.first().and_then(|it| it.as_get()?.kvs.first().cloned());
        }
        Ok(None)
    }
}
