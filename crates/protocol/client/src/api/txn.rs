//! Transactions: the builder, and access to the responses of their operations.

use proto::etcdserverpb::TxnRequest;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;

use super::{Compare, Pending};
use crate::client::Client;
use crate::error::Error;
use crate::messages::{
    DeleteRangeResponse, PutResponse, RangeResponse, RequestOp, ResponseOp, TxnResponse,
};
use crate::retry::Safety;

/// # Transactions
impl Client {
    /// Starts a transaction, which checks its conditions and runs one of its branches atomically.
    /// Not cancel safe: the request may still take effect.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let (programs, network) = (vec![harness::oxetcd()?.join("etcd")], harness::Network::Loopback);
    /// # let cluster = harness::Cluster::started(&harness::ClusterOptions { programs, network, arguments: vec![] })?;
    /// # let client = client::Client::connect(cluster.endpoints()).await?;
    /// use client::messages::CompareResult::Equal;
    /// use client::{Compare, Get, OpResponse, Put};
    ///
    /// client.put("state", "running").await?;
    /// let response = client
    ///     .txn()
    ///     .when(Compare::value("state", Equal, "queued"))
    ///     .then(Put::new("state", "canceled"))
    ///     .otherwise(Get::new("state"))
    ///     .await?;
    ///
    /// assert!(!response.succeeded);
    /// assert_eq!(response.responses[0].as_get().expect("a read").kvs[0].value, "running");
    /// # Ok(()) }
    /// ```
    pub fn txn(&self) -> Txn<Self> {
        Txn { client: self.clone(), request: TxnRequest::default() }
    }

    pub(crate) async fn send_txn(&self, mut request: TxnRequest) -> Result<TxnResponse, Error> {
        self.namespace.prefix_txn(&mut request);
        let mut response = self.send(Safety::Write, &request).await?;
        self.namespace.strip_txn(&mut response);
        Ok(response)
    }
}

/// A transaction: [`Client::txn`] returns one to await, and [`Txn::new`] one to nest in another.
///
/// An operation is a [`Get`](crate::Get), a [`Put`](crate::Put), a [`Delete`](crate::Delete) or a
/// `Txn`. Each method can be called repeatedly.
#[derive(Clone, Debug, Default)]
#[must_use = "a request is sent only when it is awaited or added to a transaction"]
pub struct Txn<C = ()> {
    client: C,
    request: TxnRequest,
}

impl Txn {
    /// A transaction within a transaction.
    pub fn new() -> Self {
        Self::default()
    }
}

impl<C> Txn<C> {
    /// Adds a condition.
    pub fn when(mut self, condition: Compare) -> Self {
        self.request.compare.push(condition.0);
        self
    }

    /// Adds an operation that runs if all conditions hold.
    pub fn then(mut self, operation: impl Into<RequestOp>) -> Self {
        self.request.success.push(operation.into());
        self
    }

    /// Adds an operation that runs if a condition does not hold.
    pub fn otherwise(mut self, operation: impl Into<RequestOp>) -> Self {
        self.request.failure.push(operation.into());
        self
    }
}

impl IntoFuture for Txn<Client> {
    type Output = Result<TxnResponse, Error>;
    type IntoFuture = Pending<TxnResponse>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move { self.client.send_txn(self.request).await })
    }
}

impl From<Txn> for RequestOp {
    fn from(txn: Txn) -> Self {
        Self { request: Some(Request::RequestTxn(txn.request)) }
    }
}

/// Typed access to an entry of a transaction's `responses`. Each method returns `None` if the
/// operation was of another kind.
pub trait OpResponse {
    /// The response to a [`Get`](crate::Get).
    fn as_get(&self) -> Option<&RangeResponse>;
    /// The response to a [`Put`](crate::Put).
    fn as_put(&self) -> Option<&PutResponse>;
    /// The response to a [`Delete`](crate::Delete).
    fn as_delete(&self) -> Option<&DeleteRangeResponse>;
    /// The response to a nested [`Txn`].
    fn as_txn(&self) -> Option<&TxnResponse>;
}

impl OpResponse for ResponseOp {
    fn as_get(&self) -> Option<&RangeResponse> {
        let Some(Response::ResponseRange(response)) = &self.response else { return None };
        Some(response)
    }

    fn as_put(&self) -> Option<&PutResponse> {
        let Some(Response::ResponsePut(response)) = &self.response else { return None };
        Some(response)
    }

    fn as_delete(&self) -> Option<&DeleteRangeResponse> {
        let Some(Response::ResponseDeleteRange(response)) = &self.response else { return None };
        Some(response)
    }

    fn as_txn(&self) -> Option<&TxnResponse> {
        let Some(Response::ResponseTxn(response)) = &self.response else { return None };
        Some(response)
    }
}
