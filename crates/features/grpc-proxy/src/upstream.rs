//! Typed calls to the cluster, on behalf of a caller.

use bytes::Bytes;
use client::{Relay, RelayCall, RelayStream, Safety};
use prost::{Message, Name};
use proto::error::Code;
use service::stream::Boxed;
use service::{Caller, Error, Method, Replies, Retry};

/// The responses of a forwarded stream that wait for the caller. One can be a few megabytes.
const RESPONSES_MAX: usize = 4;

/// A caller without credentials, which is how the proxy makes its own requests.
pub const ANONYMOUS: &Caller = &Caller {
    token: None,
    requires_leader: false,
    accepts_learner: false,
    needs_two_passes: false,
    client_api: service::ClientApi::Unknown,
    common_name: None,
    connection: None,
    source: None,
    stream_login: None,
    audit: None,
};

/// The members behind the proxy.
pub struct Upstream {
    pub relay: Relay,
}

impl Upstream {
    /// Sends one request and returns its response.
    pub async fn call<R: Message + Name + Default>(
        &self,
        method: Method,
        caller: &Caller,
        request: &impl Message,
    ) -> Result<R, Error> {
        decode(self.call_encoded(method, caller, encode(request)).await?)
    }

    /// Boxed, so that the relay's large future is not part of the future of every RPC.
    fn call_encoded<'a>(
        &'a self,
        method: Method,
        caller: &'a Caller,
        request: Bytes,
    ) -> Boxed<'a, Result<Bytes, Error>> {
        Box::pin(async move {
            self.relay.unary(relay_call(method, caller), request).await.map_err(to_error)
        })
    }

    /// Opens a stream on which more requests may follow.
    pub async fn duplex(
        &self,
        method: Method,
        caller: &Caller,
        first: &impl Message,
    ) -> Result<RelayStream, Error> {
        let is_duplex = true;
        let stream = self.relay.stream(relay_call(method, caller), encode(first), is_duplex).await;
        stream.map_err(to_error)
    }

    /// Sends one request and forwards its responses through `convert`, at the caller's speed.
    pub async fn stream<R: Message + Name + Default, T: Send + 'static>(
        &self,
        method: Method,
        caller: &Caller,
        request: &impl Message,
        convert: impl Fn(R) -> T + Send + 'static,
    ) -> Result<Replies<T>, Error> {
        let is_duplex = false;
        let stream =
            self.relay.stream(relay_call(method, caller), encode(request), is_duplex).await;
        let mut stream = stream.map_err(to_error)?;

        let (sender, replies) = service::stream::replies_of(RESPONSES_MAX);
        tokio::spawn(async move {
            loop {
                let response = tokio::select! {
                    response = next::<R>(&mut stream) => response,
                    () = sender.closed() => return,
                };
                let Some(response) = response.transpose() else { return };
                let is_last = response.is_err();
                let response = response.map(&convert);
                if sender.send(response).await.is_err() || is_last {
                    return;
                }
            }
        });
        Ok(replies)
    }
}

fn relay_call(method: Method, caller: &Caller) -> RelayCall<'_> {
    let safety = match method.retry() {
        Retry::Repeatable => Safety::Read,
        Retry::Once => Safety::Write,
    };
    let token = caller.token.as_deref();
    let requires_leader = caller.requires_leader;
    // A short lease would expire before a silent member counts as hung.
    let is_urgent = method == Method::LeaseKeepAlive;
    RelayCall { path: method.path(), safety, token, requires_leader, is_urgent }
}

/// The next response of a stream; `None` at its end. Cancel safe.
pub async fn next<R: Message + Name + Default>(
    stream: &mut RelayStream,
) -> Result<Option<R>, Error> {
    stream.next().await.map_err(to_error)?.map(decode).transpose()
}

pub fn encode(message: &impl Message) -> Bytes {
    message.encode_to_vec().into()
}

pub fn decode<R: Message + Name + Default>(bytes: Bytes) -> Result<R, Error> {
    proto::decode(bytes).map_err(|error| malformed(&error))
}

/// The error for a response that no etcd sends.
pub fn malformed(reason: &dyn std::fmt::Display) -> Error {
    Error::new(Code::Internal, format!("grpc-proxy: malformed response from a member: {reason}"))
}

/// Whether a member rejected the caller's token or permissions.
pub fn is_auth_refusal(error: &Error) -> bool {
    use proto::error::Error::{AuthOldRevision, InvalidAuthToken, PermissionDenied, UserEmpty};
    let refusals = [AuthOldRevision, InvalidAuthToken, PermissionDenied, UserEmpty];
    refusals.iter().any(|refusal| error.message == refusal.text())
}

/// The same caller, whose calls a member without a leader rejects instead of letting them wait.
pub fn requiring_leader(caller: &Caller) -> Caller {
    Caller { requires_leader: true, ..caller.clone() }
}

/// Keeps a status's code and text.
fn to_error(status: tonic::Status) -> Error {
    use tonic::Code as Grpc;
    let code = match status.code() {
        Grpc::Ok | Grpc::Unknown => Code::Unknown,
        Grpc::Cancelled => Code::Canceled,
        Grpc::InvalidArgument => Code::InvalidArgument,
        Grpc::DeadlineExceeded => Code::DeadlineExceeded,
        Grpc::NotFound => Code::NotFound,
        Grpc::AlreadyExists => Code::AlreadyExists,
        Grpc::PermissionDenied => Code::PermissionDenied,
        Grpc::ResourceExhausted => Code::ResourceExhausted,
        Grpc::FailedPrecondition => Code::FailedPrecondition,
        Grpc::Aborted => Code::Aborted,
        Grpc::OutOfRange => Code::OutOfRange,
        Grpc::Unimplemented => Code::Unimplemented,
        Grpc::Internal => Code::Internal,
        Grpc::Unavailable => Code::Unavailable,
        Grpc::DataLoss => Code::DataLoss,
        Grpc::Unauthenticated => Code::Unauthenticated,
    };
    Error::new(code, status.message().to_owned())
}
