//! The request headers that gRPC and the API use. A header is parsed once per connection if the
//! client keeps it in its HPACK table.

use std::sync::Arc;
use std::time::Duration;

use http2::Meaning;
use proto::error::{Error as EtcdError, REPEATS_KEY, Status};
use service::{ClientApi, Method};

use super::go_compat;
use crate::methods;

/// The parsed form of one request header.
#[derive(Clone)]
pub struct Metadata(Parsed);

/// Omits the value, which may be a token.
impl std::fmt::Debug for Metadata {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Metadata").finish_non_exhaustive()
    }
}

#[derive(Clone)]
enum Parsed {
    Path(Method),
    ContentType(ContentType),
    Encoding {
        is_gzip: bool,
    },
    AcceptEncoding {
        has_gzip: bool,
    },
    Timeout(Duration),
    Token(Arc<str>),
    /// The alternative key of the token, as in HTTP.
    Authorization(Arc<str>),
    /// Whether the client requires a leader.
    HasLeader(bool),
    AcceptsLearner,
    Repeats,
    /// A proxy forwarded the call, so the certificate is not the client's.
    Forwarded,
    UserAgent(Library),
    ClientVersion(Arc<str>, ClientApi),
    /// A value for which a gRPC call is refused.
    Invalid(Box<Status>),
    Other,
}

/// The `content-type` of a request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ContentType {
    /// `application/grpc+proto`.
    GrpcProto,
    /// `application/grpc`, or that with another subtype.
    Grpc,
    Other,
}

impl ContentType {
    fn parse(value: &[u8]) -> Self {
        match value.strip_prefix(b"application/grpc") {
            Some(b"+proto") => Self::GrpcProto,
            Some([] | [b'+' | b';', ..]) => Self::Grpc,
            _ => Self::Other,
        }
    }
}

/// The client's gRPC library, by its user agent.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Library {
    GrpcGo,
    /// tonic, which every release of oxetcd's own client uses, and the gRPC project's libraries for
    /// C (with Python, Ruby and PHP), Java and Node.
    Large,
    Other,
    /// The request has no user agent, like those of Erlang's eetcd.
    #[default]
    Unnamed,
}

impl Library {
    const LARGE_NAMES: [&[u8]; 4] = [b"tonic/", b"grpc-c/", b"grpc-java-", b"grpc-node-js/"];

    /// These libraries put their name after that of the application.
    fn parse(user_agent: &[u8]) -> Self {
        let contains = |name: &[u8]| user_agent.windows(name.len()).any(|word| word == name);
        if contains(b"grpc-go/") {
            Self::GrpcGo
        } else if Self::LARGE_NAMES.into_iter().any(contains) {
            Self::Large
        } else {
            Self::Other
        }
    }
}

impl Meaning for Metadata {
    fn parse(name: &[u8], value: &[u8]) -> Self {
        Self(parse(name, value).unwrap_or_else(|refusal| Parsed::Invalid(Box::new(refusal))))
    }
}

fn parse(name: &[u8], value: &[u8]) -> Result<Parsed, Status> {
    // A token that is not text is kept, so that it is rejected and the certificate does not take
    // its place.
    let token = || String::from_utf8_lossy(value).into();
    Ok(match name {
        b":path" => methods::at_path(value).map_or(Parsed::Other, Parsed::Path),
        b"content-type" => Parsed::ContentType(ContentType::parse(value)),
        b"grpc-encoding" => Parsed::Encoding { is_gzip: go_compat::is_gzip(value)? },
        b"grpc-accept-encoding" => {
            let mut names = value.split(|byte| *byte == b',');
            Parsed::AcceptEncoding { has_gzip: names.any(|name| name.trim_ascii() == b"gzip") }
        }
        b"grpc-timeout" => Parsed::Timeout(go_compat::timeout(value)?),
        b"token" => Parsed::Token(token()),
        b"authorization" => Parsed::Authorization(token()),
        b"hasleader" => Parsed::HasLeader(value == b"true"),
        b"oxetcd-accepts-learner" if value == b"true" => Parsed::AcceptsLearner,
        _ if name == REPEATS_KEY.as_bytes() && value == b"true" => Parsed::Repeats,
        b"user-agent" => Parsed::UserAgent(Library::parse(value)),
        // Envoy adds this even as a client's sidecar, which holds that client's own certificate.
        b"x-forwarded-proto" => Parsed::Other,
        _ if service::is_proxy_header(name) => Parsed::Forwarded,
        b"client-api-version" => {
            let version = str::from_utf8(value).map_err(|_| EtcdError::InvalidClientApiVersion)?;
            Parsed::ClientVersion(version.into(), ClientApi::parse(version))
        }
        _ if name.ends_with(b"-bin") => {
            go_compat::check_binary(name, value)?;
            Parsed::Other
        }
        _ => Parsed::Other,
    })
}

/// The metadata of a call. Of several values for one key, the first counts.
#[derive(Default)]
pub(crate) struct CallHead<'a> {
    /// `None` unless the path is exactly that of a method.
    pub(crate) method: Option<Method>,
    pub(crate) timeout: Option<Duration>,
    pub(crate) client_version: Option<&'a Arc<str>>,
    pub(crate) client_api: Option<ClientApi>,
    pub(crate) is_forwarded: bool,
    pub(crate) accepts_learner: bool,
    /// The status for the first invalid value.
    pub(crate) refusal: Option<&'a Status>,
    announces_repeats: bool,
    content_type: Option<ContentType>,
    library: Option<Library>,
    is_gzip: Option<bool>,
    accepts_gzip: Option<bool>,
    requires_leader: Option<bool>,
    token: Option<&'a str>,
    authorization: Option<&'a str>,
}

impl<'a> CallHead<'a> {
    /// `None` if the request has no gRPC content type.
    pub(crate) fn new(headers: impl Iterator<Item = &'a Metadata>) -> Option<Self> {
        let mut head = Self::default();
        for Metadata(header) in headers {
            match header {
                Parsed::Path(method) => head.method = Some(*method),
                Parsed::ContentType(value) => _ = head.content_type.get_or_insert(*value),
                Parsed::Encoding { is_gzip } => _ = head.is_gzip.get_or_insert(*is_gzip),
                // The list may be spread over several headers.
                Parsed::AcceptEncoding { has_gzip } => {
                    *head.accepts_gzip.get_or_insert(false) |= *has_gzip;
                }
                Parsed::Timeout(timeout) => _ = head.timeout.get_or_insert(*timeout),
                Parsed::Token(token) => _ = head.token.get_or_insert(token),
                Parsed::Authorization(token) => _ = head.authorization.get_or_insert(token),
                Parsed::HasLeader(value) => _ = head.requires_leader.get_or_insert(*value),
                Parsed::AcceptsLearner => head.accepts_learner = true,
                Parsed::Repeats => head.announces_repeats = true,
                Parsed::Forwarded => head.is_forwarded = true,
                Parsed::UserAgent(library) => _ = head.library.get_or_insert(*library),
                Parsed::ClientVersion(version, api) => {
                    head.client_version.get_or_insert(version);
                    head.client_api.get_or_insert(*api);
                }
                Parsed::Invalid(refusal) => _ = head.refusal.get_or_insert(refusal),
                Parsed::Other => {}
            }
        }
        match head.content_type {
            Some(ContentType::Grpc | ContentType::GrpcProto) => Some(head),
            Some(ContentType::Other) | None => None,
        }
    }

    pub(crate) fn has_proto_subtype(&self) -> bool {
        self.content_type == Some(ContentType::GrpcProto)
    }

    pub(crate) fn library(&self) -> Library {
        self.library.unwrap_or_default()
    }

    pub(crate) fn is_gzip(&self) -> bool {
        self.is_gzip == Some(true)
    }

    /// As in Go, the response has the request's encoding, unless the client cannot read it. The
    /// large libraries list what they can read: tonic can send gzip without accepting it.
    pub(crate) fn wants_gzip(&self) -> bool {
        self.is_gzip() && self.accepts_gzip.unwrap_or(self.library() != Library::Large)
    }

    /// Whether a member that is cut off may refuse the call. A program that uses grpc-go without
    /// clientv3 sends no API version, and repeats nothing. A caller that requires a leader gets
    /// `no leader` instead.
    pub(crate) fn repeats(&self) -> bool {
        let is_clientv3 = self.library() == Library::GrpcGo && self.client_version.is_some();
        (is_clientv3 || self.announces_repeats) && !self.requires_leader()
    }

    pub(crate) fn requires_leader(&self) -> bool {
        self.requires_leader == Some(true)
    }

    pub(crate) fn token(&self) -> Option<&'a str> {
        self.token.or(self.authorization)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(headers: &[(&str, &[u8])]) -> Vec<Metadata> {
        headers.iter().map(|(name, value)| Metadata::parse(name.as_bytes(), value)).collect()
    }

    const GRPC: (&str, &[u8]) = ("content-type", b"application/grpc");

    #[test]
    fn grpc_is_recognized_by_content_type() {
        let is_grpc = |content_type: &str| {
            CallHead::new(parsed(&[("content-type", content_type.as_bytes())]).iter()).is_some()
        };
        for content_type in ["application/grpc", "application/grpc+proto", "application/grpc;x"] {
            assert!(is_grpc(content_type), "{content_type}");
        }
        for content_type in ["application/grpcx", "application/json", "text/plain"] {
            assert!(!is_grpc(content_type), "{content_type}");
        }
    }

    #[test]
    fn first_token_takes_precedence_even_if_it_is_not_text() {
        let headers = parsed(&[GRPC, ("authorization", b"a"), ("token", b"\xff"), ("token", b"c")]);
        assert_eq!(CallHead::new(headers.iter()).unwrap().token(), Some("\u{fffd}"));
        assert_eq!(CallHead::new(headers[..2].iter()).unwrap().token(), Some("a"));
    }

    #[test]
    fn response_is_compressed_only_for_a_client_that_sends_and_reads_gzip() {
        let sends = ("grpc-encoding", &b"gzip"[..]);
        let accepts = |list: &'static str| ("grpc-accept-encoding", list.as_bytes());
        let tonic = ("user-agent", &b"tonic/0.14"[..]);
        for (headers, expected) in [
            (&[GRPC, sends][..], true),
            (&[GRPC, sends, tonic, accepts("identity, deflate, gzip")], true),
            (&[GRPC, sends, accepts("identity"), accepts("gzip")], true),
            (&[GRPC, sends, tonic], false),
            (&[GRPC, sends, accepts("identity,gzipped")], false),
            (&[GRPC, accepts("gzip")], false),
        ] {
            let wants_gzip = CallHead::new(parsed(headers).iter()).unwrap().wants_gzip();
            assert_eq!(wants_gzip, expected, "{headers:?}");
        }
    }

    #[test]
    fn only_clientv3_and_an_announcing_client_repeat_refusals() {
        let go = ("user-agent", &b"grpc-go/1.71.0"[..]);
        let tonic = ("user-agent", &b"tonic/0.14"[..]);
        let version = ("client-api-version", &b"3.7"[..]);
        let announces = (REPEATS_KEY, &b"true"[..]);
        let requires_leader = ("hasleader", &b"true"[..]);
        for (headers, expected) in [
            (&[GRPC, go, version][..], true),
            (&[GRPC, tonic, version, announces], true),
            (&[GRPC, go], false),
            (&[GRPC, tonic, version], false),
            (&[GRPC, go, version, requires_leader], false),
        ] {
            assert_eq!(CallHead::new(parsed(headers).iter()).unwrap().repeats(), expected);
        }
    }

    #[test]
    fn client_version_must_be_text() {
        let headers = parsed(&[GRPC, ("client-api-version", b"\xff")]);
        let refusal = CallHead::new(headers.iter()).unwrap().refusal;
        assert_eq!(refusal, Some(&EtcdError::InvalidClientApiVersion.into()));
    }
}
