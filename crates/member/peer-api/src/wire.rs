//! How the requests and responses of the routes map to HTTP. Protobuf messages need no code.

use bytes::Bytes;
use prost::Message;

use super::refusal::Refusal;
use super::transport::{PROTOBUF, PeerRequest, PeerResponse};

/// Why a response cannot be decoded.
pub(super) type Malformed = Box<dyn std::error::Error>;

/// The request of a route.
pub trait Request: Sized {
    /// Sets the body, or appends to the route's path.
    fn write(&self, request: &mut PeerRequest);

    /// `argument` is what follows the route's path.
    fn read(argument: &str, request: &PeerRequest) -> Result<Self, Refusal>;
}

/// The successful response of a route.
pub trait Response: Sized {
    /// Encodes the response at the peer.
    fn write(self) -> PeerResponse;

    /// Decodes the response at the requester.
    fn read(response: PeerResponse) -> Result<Self, Malformed>;
}

/// The request of a route without arguments.
pub struct NoBody;

impl Request for NoBody {
    fn write(&self, _: &mut PeerRequest) {}

    fn read(_: &str, _: &PeerRequest) -> Result<Self, Refusal> {
        Ok(Self)
    }
}

impl<M: Message + Default> Request for M {
    fn write(&self, request: &mut PeerRequest) {
        request.body = Some((PROTOBUF, self.encode_to_vec().into()));
    }

    fn read(_: &str, request: &PeerRequest) -> Result<Self, Refusal> {
        Self::decode(body(request)).map_err(|_| Refusal::malformed())
    }
}

impl<M: Message + Default> Response for M {
    fn write(self) -> PeerResponse {
        ok(Some(PROTOBUF), self.encode_to_vec())
    }

    fn read(response: PeerResponse) -> Result<Self, Malformed> {
        Ok(Self::decode(response.body).map_err(|error| error.to_string())?)
    }
}

pub(super) fn body(request: &PeerRequest) -> Bytes {
    request.body.as_ref().map(|(_, body)| body.clone()).unwrap_or_default()
}

pub(super) fn ok(content_type: Option<&'static str>, body: impl Into<Bytes>) -> PeerResponse {
    PeerResponse { status: 200, content_type, body: body.into(), cluster: None }
}
