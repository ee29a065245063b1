//! The key-value operations that locks and elections need.

use proto::etcdserverpb::{
    RangeRequest, RangeResponse, TxnRequest, TxnResponse, WatchCreateRequest, WatchResponse,
};

/// A key-value store, with the identity of the caller already bound.
pub trait Store: Sync {
    /// The error of every operation.
    type Error: Send;
    /// An open watch. Dropping it cancels the watch.
    type Watch: Send;

    /// `KV.Range`.
    fn range(
        &self,
        request: RangeRequest,
    ) -> impl Future<Output = Result<RangeResponse, Self::Error>> + Send;

    /// `KV.Txn`.
    fn txn(
        &self,
        request: TxnRequest,
    ) -> impl Future<Output = Result<TxnResponse, Self::Error>> + Send;

    /// Opens a watch.
    fn watch(
        &self,
        request: WatchCreateRequest,
    ) -> impl Future<Output = Result<Self::Watch, Self::Error>> + Send;

    /// Returns the next response of a watch, or `None` if its start revision is compacted. Any
    /// other cancellation is an error.
    fn next_response(
        &self,
        watch: &mut Self::Watch,
    ) -> impl Future<Output = Result<Option<WatchResponse>, Self::Error>> + Send;
}
