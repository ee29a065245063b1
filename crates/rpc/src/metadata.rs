//! Extracts the metadata that the API needs from a call.

use http::HeaderMap;
use service::{Caller, Remote};

/// Metadata key of the token.
const TOKEN: &str = "token";
/// The alternative key of the token, as in HTTP.
const AUTHORIZATION: &str = "authorization";
/// Metadata key with which a client requires a leader.
const HAS_LEADER: &str = "hasleader";
/// Metadata key that Go's JSON gateway adds. That gateway dials with the server's certificate, so
/// the common name is not its client's (CVE-2018-16886).
const GATEWAY_ACCEPT: &str = "grpcgateway-accept";

/// The caller of a request that went through tonic.
pub(crate) fn caller<T>(request: &tonic::Request<T>) -> Caller {
    caller_of(request.metadata().as_ref(), request.extensions().get())
}

/// The caller, from a call's metadata and its connection. A token that is not text is kept, so that
/// it is rejected and the certificate does not take its place.
pub(crate) fn caller_of(metadata: &HeaderMap, remote: Option<&Remote>) -> Caller {
    let token = metadata.get(TOKEN).or_else(|| metadata.get(AUTHORIZATION));
    let common_name = remote.and_then(Remote::common_name);
    Caller {
        token: token.map(|token| String::from_utf8_lossy(token.as_bytes()).into_owned()),
        requires_leader: metadata.get(HAS_LEADER).is_some_and(|value| value == "true"),
        common_name: common_name.filter(|_| !metadata.contains_key(GATEWAY_ACCEPT)).cloned(),
    }
}
