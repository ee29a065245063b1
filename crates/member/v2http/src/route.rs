//! From a request's path to its route, and the methods and rights that each route takes.

use http::header::ALLOW;
use http::{HeaderValue, Method, StatusCode};
use percent_encoding::percent_decode_str;

use crate::reply::{self, Reply};

/// The target of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Route {
    /// `/v2/keys`, with the key: empty, or a clean path that may have a trailing slash.
    Keys(String),
    /// `/v2/members`, with the text after the next slash.
    Members(String),
    /// `/v2/machines`.
    Machines,
    /// `/v2/stats/self`.
    SelfStats,
    /// `/v2/stats/leader`.
    LeaderStats,
    /// `/v2/stats/store`.
    StoreStats,
    /// `/v2/auth/enable`.
    AuthEnable,
    /// `/v2/auth/users`.
    Users,
    /// `/v2/auth/users/NAME`.
    User(String),
    /// `/v2/auth/roles`.
    Roles,
    /// `/v2/auth/roles/NAME`.
    Role(String),
    /// A path below a user or a role.
    InvalidAuthPath,
    /// A path with an empty, `.` or `..` segment, and its clean form.
    Moved(String),
    /// Any other path.
    NotFound,
}

impl Route {
    /// Parses a percent-encoded path. It is decoded first, so `%2e%2e` is no way out of a route.
    #[must_use]
    pub fn parse(encoded: &str) -> Self {
        let path = v2store::lossy(&percent_decode_str(encoded).collect::<Vec<_>>());
        if let Some(clean) = go_format::path::redirect(&path) {
            return Self::Moved(clean);
        }

        let below = |prefix| {
            path.strip_prefix(prefix).filter(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        if let Some(key) = below("/v2/keys") {
            Self::Keys(key.to_owned())
        } else if let Some(rest) = below("/v2/members") {
            Self::Members(rest.trim_start_matches('/').to_owned())
        } else if let Some(rest) = below("/v2/auth/users") {
            Self::named(rest, Self::Users, Self::User)
        } else if let Some(rest) = below("/v2/auth/roles") {
            Self::named(rest, Self::Roles, Self::Role)
        } else {
            match path.as_str() {
                "/v2/machines" => Self::Machines,
                "/v2/stats/self" => Self::SelfStats,
                "/v2/stats/leader" => Self::LeaderStats,
                "/v2/stats/store" => Self::StoreStats,
                "/v2/auth/enable" => Self::AuthEnable,
                _ => Self::NotFound,
            }
        }
    }

    fn named(rest: &str, list: Self, one: fn(String) -> Self) -> Self {
        match rest.trim_matches('/') {
            "" => list,
            name if name.contains('/') => Self::InvalidAuthPath,
            name => one(name.to_owned()),
        }
    }

    /// The response to a method that the route does not take.
    pub(crate) fn refuse_method(&self, method: &Method) -> Option<Reply> {
        let allowed = match self {
            Self::Keys(_) => "HEAD,GET,PUT,POST,DELETE",
            Self::Members(_) => "GET,POST,DELETE,PUT",
            Self::Machines => "GET,HEAD",
            Self::SelfStats | Self::LeaderStats | Self::StoreStats => "GET",
            Self::Users | Self::Roles => "GET",
            Self::AuthEnable | Self::User(_) | Self::Role(_) => "GET,PUT,DELETE",
            Self::InvalidAuthPath | Self::Moved(_) | Self::NotFound => return None,
        };
        if allowed.split(',').any(|name| name == method) {
            return None;
        }

        let mut reply = reply::text(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed");
        reply.headers_mut().insert(ALLOW, HeaderValue::from_static(allowed));
        Some(reply)
    }

    /// Describes a request for the audit log.
    pub(crate) fn describe(&self, method: &Method, fields: &mut audit::Fields<'_>) {
        let Self::Keys(key) = self else {
            fields.logged(self.needs_root(method));
            return;
        };
        match *method {
            // The key may be a directory.
            Method::GET | Method::HEAD => fields.read_prefix("get", key.as_bytes()),
            Method::DELETE => fields.logged(true).key("delete", key.as_bytes(), b""),
            _ => fields.logged(true).key("put", key.as_bytes(), b""),
        };
    }

    /// Whether the request needs the root role while v2 auth is enabled.
    pub(crate) fn needs_root(&self, method: &Method) -> bool {
        match self {
            Self::Users | Self::User(_) | Self::Roles | Self::Role(_) => true,
            Self::Members(_) | Self::AuthEnable => method != Method::GET,
            // Keys have permissions of their own.
            Self::Keys(_) => false,
            Self::Machines | Self::SelfStats | Self::LeaderStats | Self::StoreStats => false,
            Self::InvalidAuthPath | Self::Moved(_) | Self::NotFound => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoded_dots_and_slashes_do_not_leave_a_route() {
        for (path, route) in [
            ("/v2/keys/a%2Fb/", Route::Keys("/a/b/".into())),
            ("/v2/keys/%2e%2e/2/users", Route::Moved("/v2/2/users".into())),
            ("/v2/keys/a%2F..%2Fb", Route::Moved("/v2/keys/b".into())),
            ("/v2/auth/users/a%2Fb", Route::InvalidAuthPath),
            ("/v2/auth/users/%2e%2e", Route::Moved("/v2/auth".into())),
            ("/v2/auth/roles/a%20b/", Route::Role("a b".into())),
            ("/v2/keysa", Route::NotFound),
        ] {
            assert_eq!(Route::parse(path), route, "{path}");
        }
    }
}
