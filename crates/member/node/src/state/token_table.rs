//! The auth tokens that this member knows. They live in memory only.

use std::sync::{Mutex, MutexGuard};

use auth::TokenProvider;
use types::locked;

/// The token provider, shared by apply (logins and invalidations) and the token service.
pub(crate) struct TokenTable(Mutex<TokenProvider>);

impl TokenTable {
    pub(crate) const fn new(provider: TokenProvider) -> Self {
        Self(Mutex::new(provider))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, TokenProvider> {
        locked(&self.0)
    }
}
