//! Simple tokens: random letters and the raft index at login. Every member keeps the tokens of the
//! logins that it has applied since it loaded its state, until they go unused for their TTL.
//!
//! The time is an argument. A lookup extends a token's expiry atomically, so concurrent lookups
//! need only a shared reference.
//!
//! Invariants: at most [`TOKENS_MAX`] tokens are kept; an expired token is never accepted; there
//! are no tokens while authentication is off.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use env::{Monotonic, Rng};
use types::Index;

/// The default of `--auth-token-ttl`: how long a token is valid after its last use.
pub const TOKEN_TTL: Duration = Duration::from_secs(300);
/// The maximum number of tokens. A login beyond it evicts the tokens closest to expiry.
pub const TOKENS_MAX: usize = 1 << 20;

/// The alphabet of a token's random prefix.
const LETTERS: &[u8; 52] = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
const LETTER_COUNT: usize = 16;

/// A member's simple tokens.
pub struct Simple {
    ttl: Duration,
    /// `None` while authentication is off.
    tokens: Option<BTreeMap<String, Token>>,
    tokens_max: usize,
}

struct Token {
    user: String,
    /// The expiry as a [`Monotonic`]. Lookups only move it forward.
    expiry: AtomicU64,
}

impl Simple {
    /// Creates an empty set with authentication off. A `ttl` of zero means [`TOKEN_TTL`].
    #[must_use]
    pub const fn new(ttl: Duration) -> Self {
        let ttl = if ttl.is_zero() { TOKEN_TTL } else { ttl };
        Self { ttl, tokens: None, tokens_max: TOKENS_MAX }
    }

    pub(crate) fn describe(&self) -> String {
        format!("simple with --auth-token-ttl={}", self.ttl.as_secs())
    }

    /// Generates the random part of a token, for the login proposal.
    #[must_use]
    pub fn prefix(rng: &mut (impl Rng + ?Sized)) -> String {
        let letter = |_| LETTERS[rng.below(LETTERS.len() as u64) as usize] as char;
        (0..LETTER_COUNT).map(letter).collect()
    }

    /// The index of the entry before the token's login, or `None` if the token is malformed.
    #[must_use]
    pub fn index(token: &str) -> Option<Index> {
        let (_, index) = token.split_once('.')?;
        // `parse` alone would also accept a leading `+`.
        if index.is_empty() || !index.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        index.parse().ok().map(Index)
    }

    /// Starts storing tokens.
    pub fn enable(&mut self) {
        self.tokens.get_or_insert_default();
    }

    /// Drops all tokens and stops storing new ones.
    pub fn disable(&mut self) {
        self.tokens = None;
    }

    /// Stores a token, unless authentication is off.
    pub fn assign(&mut self, now: Monotonic, user: &str, token: &str) {
        let Some(tokens) = &mut self.tokens else { return };
        if tokens.len() >= self.tokens_max {
            make_room(tokens, self.tokens_max);
        }
        let expiry = AtomicU64::new((now + self.ttl).0);
        tokens.insert(token.to_owned(), Token { user: user.to_owned(), expiry });
    }

    /// The user of a valid token. Restarts the token's TTL.
    #[must_use]
    pub fn user(&self, now: Monotonic, token: &str) -> Option<&str> {
        let token = self.tokens.as_ref()?.get(token)?;
        if Monotonic(token.expiry.load(Ordering::Relaxed)) < now {
            return None;
        }
        token.expiry.fetch_max((now + self.ttl).0, Ordering::Relaxed);
        Some(&token.user)
    }

    /// Drops a user's tokens.
    pub fn invalidate(&mut self, user: &str) {
        if let Some(tokens) = &mut self.tokens {
            tokens.retain(|_, token| token.user != user);
        }
    }

    /// Drops expired tokens. Calling it once a second is enough.
    pub fn sweep(&mut self, now: Monotonic) {
        if let Some(tokens) = &mut self.tokens {
            tokens.retain(|_, token| Monotonic(*token.expiry.get_mut()) >= now);
        }
    }

    /// The number of stored tokens.
    #[must_use]
    pub fn len(&self) -> usize {
        self.tokens.as_ref().map_or(0, BTreeMap::len)
    }

    /// Whether no token is stored.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// Evicts the sixteenth of the tokens that is closest to expiry, and any that tie with those, so
/// that not every login has to evict.
fn make_room(tokens: &mut BTreeMap<String, Token>, tokens_max: usize) {
    let mut expiries: Vec<u64> = tokens.values_mut().map(|token| *token.expiry.get_mut()).collect();
    let dropped = (tokens_max / 16).max(1).min(expiries.len());
    let (_, last_dropped, _) = expiries.select_nth_unstable(dropped - 1);
    let last_dropped = *last_dropped;
    tokens.retain(|_, token| *token.expiry.get_mut() > last_dropped);
}

#[cfg(test)]
mod tests {
    use super::*;
    use env::SeededRng;

    fn at(seconds: u64) -> Monotonic {
        Monotonic(seconds * 1_000_000_000)
    }

    fn enabled() -> Simple {
        let mut simple = Simple::new(Duration::ZERO);
        simple.enable();
        simple
    }

    #[test]
    fn using_a_token_extends_its_expiry() {
        let mut simple = enabled();
        simple.assign(at(0), "alice", "a.1");
        assert_eq!(simple.user(at(300), "a.1"), Some("alice"));
        assert_eq!(simple.user(at(600), "a.1"), Some("alice"));
        assert_eq!(simple.user(at(901), "a.1"), None);
        assert_eq!(simple.user(at(600), "a.2"), None);
        simple.sweep(at(900));
        assert_eq!(simple.len(), 1);
        simple.sweep(at(901));
        assert!(simple.is_empty());
    }

    #[test]
    fn invalidate_and_disable_drop_tokens() {
        let mut simple = enabled();
        for (user, token) in [("alice", "a.1"), ("bob", "b.1"), ("alice", "c.2")] {
            simple.assign(at(0), user, token);
        }
        simple.invalidate("alice");
        assert_eq!(simple.user(at(1), "a.1"), None);
        assert_eq!(simple.user(at(1), "b.1"), Some("bob"));
        simple.enable();
        assert_eq!(simple.len(), 1, "enabling twice drops no token");
        simple.disable();
        assert_eq!(simple.user(at(1), "b.1"), None);
        simple.assign(at(1), "bob", "b.3");
        simple.enable();
        assert_eq!(simple.user(at(1), "b.3"), None, "not kept while off");
    }

    #[test]
    fn prefix_is_random_and_index_is_parsed_strictly() {
        let mut rng = SeededRng::new(1);
        let prefix = Simple::prefix(&mut rng);
        assert_eq!(prefix.len(), 16);
        assert!(prefix.bytes().all(|byte| byte.is_ascii_alphabetic()));
        assert_ne!(prefix, Simple::prefix(&mut rng));
        assert_eq!(Simple::index(&format!("{prefix}.203")), Some(Index(203)));
        assert_eq!(Simple::index(".0"), Some(Index(0)));
        for token in ["", "a", "a.", "a.+1", "a.1.2", "a.x", "a.-1", "a.99999999999999999999"] {
            assert_eq!(Simple::index(token), None, "{token}");
        }
    }

    #[test]
    fn too_many_logins_evict_the_oldest_tokens() {
        let mut simple = enabled();
        simple.tokens_max = 32;
        for login in 0..100 {
            simple.assign(at(login), "alice", &format!("a.{login}"));
            assert!(simple.len() <= 32);
            assert_eq!(simple.user(at(login), &format!("a.{login}")), Some("alice"));
        }
        assert_eq!(simple.user(at(100), "a.10"), None);
        assert_eq!(simple.user(at(100), "a.90"), Some("alice"));
    }

    #[test]
    fn token_expires_one_ttl_after_its_last_use() {
        let mut tokens = Simple::new(Duration::from_nanos(10));
        tokens.enable();
        tokens.assign(Monotonic(100), "alice", "abc.1");

        let users = [110, 120, 131].map(|now| tokens.user(Monotonic(now), "abc.1"));
        assert_eq!(users, [Some("alice"), Some("alice"), None]);
    }
}
