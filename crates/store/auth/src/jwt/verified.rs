//! The tokens whose signatures a set of keys has verified. An RSA signature costs more than a get.
//!
//! Invariants: the table says nothing about a token's claims; it holds digests, never tokens; only
//! a valid signature changes it.

use std::collections::HashSet;
use std::sync::Mutex;

use aws_lc_rs::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use types::locked;

use crate::jwt::VerifyError;

/// About 0.5 MiB. A full table is emptied, which costs each token in use one more verification.
const TOKENS_MAX: usize = 14_000;

/// The digests of whole tokens.
#[derive(Default)]
pub(super) struct VerifiedTokens(Mutex<HashSet<[u8; SHA256_OUTPUT_LEN]>>);

impl VerifiedTokens {
    /// Calls `verify`, unless it has succeeded for this token before.
    pub fn check(
        &self,
        token: &str,
        verify: impl FnOnce() -> Result<(), VerifyError>,
    ) -> Result<(), VerifyError> {
        let mut key = [0; SHA256_OUTPUT_LEN];
        key.copy_from_slice(digest(&SHA256, token.as_bytes()).as_ref());
        if locked(&self.0).contains(&key) {
            return Ok(());
        }

        verify()?;
        let mut digests = locked(&self.0);
        if digests.len() >= TOKENS_MAX {
            digests.clear();
        }
        digests.insert(key);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INVALID: Result<(), VerifyError> = Err(VerifyError::Signature);

    #[test]
    fn only_a_valid_signature_is_remembered() {
        let verified = VerifiedTokens::default();
        let results = [INVALID, INVALID, Ok(()), INVALID].map(|it| verified.check("token", || it));
        assert_eq!(results, [INVALID, INVALID, Ok(()), Ok(())]);
    }

    #[test]
    fn full_table_makes_room_for_a_new_token() {
        let verified = VerifiedTokens::default();
        for number in 0..=TOKENS_MAX {
            verified.check(&number.to_string(), || Ok(())).unwrap();
        }
        assert!(locked(&verified.0).len() <= TOKENS_MAX);
        assert_eq!(verified.check(&TOKENS_MAX.to_string(), || INVALID), Ok(()));
    }
}
