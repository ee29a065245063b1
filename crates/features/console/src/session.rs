//! Logins: the table of sessions, and the cookie that names one.
//!
//! The browser gets a random ID and never the auth token, because a token also permits writes, and
//! browsers send a cookie to every port of a host. A session lasts as long as its token.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard};

use env::{RealRng, Rng};
use http::header::COOKIE;
use http::{HeaderMap, HeaderValue};
use types::locked;

/// A further login ends the session that has been idle longest.
const SESSIONS_MAX: usize = 1024;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct SessionId(u128);

/// Each session's ID and auth token, least recently used first.
#[derive(Default)]
pub(crate) struct Sessions(Mutex<VecDeque<(SessionId, String)>>);

impl Sessions {
    pub(crate) fn open(&self, token: String) -> SessionId {
        let id = SessionId(u128::from(RealRng.next_u64()) << 64 | u128::from(RealRng.next_u64()));
        let mut sessions = self.lock();
        if sessions.len() == SESSIONS_MAX {
            sessions.pop_front();
        }
        sessions.push_back((id, token));
        id
    }

    /// Returns the session's token, and marks the session as the most recently used.
    pub(crate) fn token(&self, id: SessionId) -> Option<String> {
        let mut sessions = self.lock();
        let position = sessions.iter().position(|(other, _)| *other == id)?;
        let (_, token) = sessions.remove(position)?;
        sessions.push_back((id, token.clone()));
        Some(token)
    }

    pub(crate) fn close(&self, id: SessionId) {
        self.lock().retain(|(other, _)| *other != id);
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<(SessionId, String)>> {
        locked(&self.0)
    }
}

/// The session cookie of one member. Members on one host share the browser's cookies, so the name
/// contains the member's ID.
pub(crate) struct Cookie {
    name: String,
    is_secure: bool,
}

impl Cookie {
    pub(crate) fn new(member_id: u64, is_secure: bool) -> Self {
        // Browsers accept a name with this prefix only over TLS.
        let prefix = if is_secure { "__Secure-" } else { "" };
        Self { name: format!("{prefix}oxetcd-{member_id:x}"), is_secure }
    }

    pub(crate) fn read(&self, headers: &HeaderMap) -> Option<SessionId> {
        // Another program's cookie on the same line need not be ASCII.
        let lines = headers.get_all(COOKIE).iter().map(HeaderValue::as_bytes);
        lines.flat_map(|line| line.split(|byte| *byte == b';')).find_map(|pair| {
            let value = str::from_utf8(pair).ok()?.trim().strip_prefix(&self.name)?;
            u128::from_str_radix(value.strip_prefix('=')?, 16).ok().map(SessionId)
        })
    }

    /// The `Set-Cookie` header that stores the ID, or removes the cookie.
    pub(crate) fn header(&self, id: Option<SessionId>) -> HeaderValue {
        let value = id.map_or_else(|| "; Max-Age=0".to_owned(), |id| format!("{:032x}", id.0));
        let secure = if self.is_secure { "; Secure" } else { "" };
        let header = format!("{}={value}; Path=/ui; HttpOnly; SameSite=Strict{secure}", self.name);
        HeaderValue::try_from(header).expect("the cookie is ASCII")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_table_drops_the_session_that_was_idle_longest() {
        let sessions = Sessions::default();
        let ids: Vec<_> = (0..SESSIONS_MAX).map(|at| sessions.open(at.to_string())).collect();
        assert_eq!(sessions.token(ids[0]).as_deref(), Some("0"));
        sessions.open("new".to_owned());
        assert_eq!(sessions.token(ids[0]).as_deref(), Some("0"));
        assert_eq!(sessions.token(ids[1]), None);
        assert_eq!(sessions.lock().len(), SESSIONS_MAX);
    }

    #[test]
    fn the_cookie_is_found_among_those_of_other_members_and_programs() {
        let line = HeaderValue::from_bytes(b"a=\xff; oxetcd-1f=01; oxetcd-1=0a; b").unwrap();
        let headers = HeaderMap::from_iter([(COOKIE, line)]);
        assert!(Cookie::new(1, false).read(&headers) == Some(SessionId(10)));
        assert!(Cookie::new(1, true).read(&headers).is_none());
    }
}
