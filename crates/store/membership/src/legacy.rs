//! The v2 API requests that etcd 3.5 still proposes (`docs/dev/formats/apply.md`): member
//! attributes and the cluster version, as paths in the v2 store.
//!
//! This module only parses them. oxetcd does not apply any other v2 request.

use prost::Message;
use proto::etcdserverpb::Request;
use proto::version::Version;
use types::MemberId;

use crate::{Attributes, Malformed, ids};

/// A v2 API request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LegacyRequest {
    /// A member publishes its attributes.
    SetAttributes {
        /// The publishing member.
        id: MemberId,
        /// The member's name and client URLs.
        attributes: Attributes,
    },
    /// Sets the cluster version.
    SetVersion(Version),
    /// Any other request, such as one for v2 user keys or the v2 clock. oxetcd ignores it.
    Other {
        /// The v2 method, such as `PUT` or `SYNC`.
        method: String,
        /// The path in the v2 store.
        path: String,
    },
}

impl LegacyRequest {
    /// Parses the data of an entry that is not a v3 request. Also returns the request id that the
    /// proposer waits on.
    ///
    /// # Errors
    /// [`Malformed`] if it is not a v2 request either, or sets attributes or a version that cannot
    /// be parsed.
    pub fn parse(data: &[u8]) -> Result<(u64, Self), Malformed> {
        let request = Request::decode(data)
            .map_err(|error| Malformed::new("v2 request", error.to_string()))?;
        Ok((request.id(), Self::of(&request)?))
    }

    /// Parses a v2 request that is embedded in a v3 request.
    ///
    /// # Errors
    /// [`Malformed`] if it sets attributes or a version that cannot be parsed.
    pub fn of(request: &Request) -> Result<Self, Malformed> {
        let method = request.method();
        let path = request.path();
        if method != "PUT" {
            return Ok(Self::other(request));
        }

        if path == "/0/version" {
            let version = request.val().parse();
            let version = version.map_err(|_| Malformed::new("cluster version", request.val()))?;
            return Ok(Self::SetVersion(version));
        }

        let id = path
            .strip_prefix("/0/members/")
            .and_then(|rest| rest.strip_suffix("/attributes"))
            .and_then(ids::parse);
        let Some(id) = id else { return Ok(Self::other(request)) };
        let attributes = Attributes::from_json(request.val().as_bytes())?;
        Ok(Self::SetAttributes { id: MemberId(id), attributes })
    }

    fn other(request: &Request) -> Self {
        Self::Other { method: request.method().to_owned(), path: request.path().to_owned() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(method: &str, path: &str, val: &str) -> Request {
        Request {
            id: Some(7),
            method: Some(method.to_owned()),
            path: Some(path.to_owned()),
            val: Some(val.to_owned()),
            ..Request::default()
        }
    }

    #[test]
    fn version_and_attribute_requests_are_parsed() {
        let data = request("PUT", "/0/version", "3.5.0").encode_to_vec();
        let expected = LegacyRequest::SetVersion(Version::new(3, 5, 0));
        assert_eq!(LegacyRequest::parse(&data), Ok((7, expected)));
        let attributes = r#"{"name":"m4","clientURLs":["http://127.0.0.1:23340"]}"#;
        let put = request("PUT", "/0/members/b8542dd57c78f06/attributes", attributes);
        let expected = LegacyRequest::SetAttributes {
            id: MemberId(0x0b85_42dd_57c7_8f06),
            attributes: Attributes {
                name: "m4".to_owned(),
                client_urls: vec!["http://127.0.0.1:23340".to_owned()],
            },
        };
        assert_eq!(LegacyRequest::of(&put), Ok(expected));
    }

    #[test]
    fn other_v2_requests_are_classified_as_other() {
        for (method, path) in [
            ("SYNC", ""),
            ("DELETE", "/0/version"),
            ("PUT", "/1/key"),
            ("PUT", "/0/members/xyz/attributes"),
            ("PUT", "/0/members/11112222333344445/attributes"),
            ("PUT", "/0/members/1/raftAttributes"),
        ] {
            let expected = LegacyRequest::Other { method: method.into(), path: path.into() };
            assert_eq!(LegacyRequest::of(&request(method, path, "")), Ok(expected));
        }
    }

    #[test]
    fn malformed_requests_are_errors() {
        assert!(LegacyRequest::parse(b"\x08").is_err());
        assert!(LegacyRequest::of(&request("PUT", "/0/version", "three")).is_err());
        assert!(LegacyRequest::of(&request("PUT", "/0/members/1/attributes", "{")).is_err());
    }
}
