//! Password hashing with bcrypt, compatible with Go's golang.org/x/crypto/bcrypt.
//!
//! Hashing is slow by design and must run on a thread that may block.
//!
//! Invariants: a plaintext password is never stored or proposed; verification takes as long for a
//! user that does not exist.

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{GeneralPurpose, GeneralPurposeConfig};
use bytes::Bytes;
use env::Rng;
use sha2::{Digest, Sha256};
use types::Index;

use crate::Error;

/// The maximum password length that bcrypt supports, in bytes.
const LENGTH_MAX: usize = 72;

/// The bcrypt cost. The work is 2 to the power of this number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Cost(u32);

impl Cost {
    /// The lowest cost that bcrypt supports.
    pub const MIN: Self = Self(4);
    /// The default of `--bcrypt-cost`.
    pub const DEFAULT: Self = Self(10);
    /// The highest cost that bcrypt supports.
    pub const MAX: Self = Self(31);

    /// Returns `None` if the cost is out of range. Go etcd then logs a warning and uses the
    /// default.
    #[must_use]
    pub fn new(cost: u32) -> Option<Self> {
        (Self::MIN.0..=Self::MAX.0).contains(&cost).then_some(Self(cost))
    }
}

/// The password exceeds bcrypt's length limit. This error has no gRPC code of its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("bcrypt: password length exceeds 72 bytes")]
pub struct TooLong;

/// Hashes a new password for a proposal. Returns the hash in base64, for the request's
/// `hashedPassword`.
///
/// # Errors
/// [`TooLong`].
pub fn for_request(password: &str, cost: Cost, rng: &mut impl Rng) -> Result<String, TooLong> {
    let mut salt = [0; 16];
    rng.fill(&mut salt);
    let hash = hash(password, cost, salt)?;
    Ok(base64::engine::general_purpose::STANDARD.encode(hash))
}

/// The hash as it is stored: `$2a$`, cost, salt and hash in 60 characters.
///
/// # Errors
/// [`TooLong`].
pub fn hash(password: &str, cost: Cost, salt: [u8; 16]) -> Result<String, TooLong> {
    if password.len() > LENGTH_MAX {
        return Err(TooLong);
    }
    let parts =
        bcrypt::hash_with_salt(password, cost.0, salt).expect("a Cost is in bcrypt's range");
    Ok(parts.format_for_version(bcrypt::Version::TwoA))
}

/// The hash to store for a request: its `hashedPassword`, or a hash of the plaintext password that
/// entries from before etcd 3.5 carry. Go etcd salts the latter randomly, so its members differ;
/// oxetcd derives the salt from the entry.
pub(crate) fn stored(
    password: &str,
    hashed_password: &str,
    user: &str,
    index: Index,
) -> Result<Bytes, Error> {
    if !password.is_empty() && hashed_password.is_empty() {
        let digest =
            Sha256::new().chain_update(index.0.to_be_bytes()).chain_update(user).finalize();
        let mut salt = [0; 16];
        salt.copy_from_slice(&digest[..16]);
        let hash = hash(password, Cost::DEFAULT, salt).map_err(|TooLong| Error::NoPasswordUser)?;
        return Ok(hash.into());
    }
    decode(hashed_password).map(Bytes::from).ok_or(Error::NoPasswordUser)
}

/// Decodes base64 as Go does: line breaks are skipped, padding is required, and trailing bits may
/// have any value.
fn decode(text: &str) -> Option<Vec<u8>> {
    const CONFIG: GeneralPurposeConfig =
        GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true);
    const ENGINE: GeneralPurpose = GeneralPurpose::new(&STANDARD, CONFIG);
    let text: Vec<u8> = text.bytes().filter(|byte| !matches!(byte, b'\r' | b'\n')).collect();
    ENGINE.decode(text).ok()
}

/// Whether `password` matches a stored hash. An invalid hash takes as long as one of `cost`.
#[must_use]
pub fn verify(stored: String, password: &str, cost: Cost) -> bool {
    Check { stored: stored.into(), refusal: None, revision: 0, cost }.run(password).is_ok()
}

/// A pending password verification; see [`View::password_check`](crate::View::password_check).
pub struct Check {
    /// The stored hash, or empty if there is none.
    stored: Bytes,
    /// The error if `stored` is no valid hash; [`Error::AuthFailed`] by default.
    refusal: Option<Error>,
    revision: u64,
    cost: Cost,
}

impl Check {
    pub(crate) const fn new(
        stored: Bytes,
        refusal: Option<Error>,
        revision: u64,
        cost: Cost,
    ) -> Self {
        Self { stored, refusal, revision, cost }
    }

    /// Verifies the password. Returns the auth revision at which the user was looked up: if the
    /// revision has changed when the login is applied, the login is retried.
    ///
    /// # Errors
    /// [`Error::AuthFailed`], [`Error::NoPasswordUser`].
    pub fn run(self, password: &str) -> Result<u64, Error> {
        let stored = std::str::from_utf8(&self.stored).unwrap_or_default();
        let Ok(equal) = bcrypt::verify(password, stored) else {
            // There is no valid hash. Hash anyway, so that the timing is the same.
            _ = bcrypt::hash_with_salt(password, self.cost.0, [0; 16]);
            return Err(self.refusal.unwrap_or(Error::AuthFailed));
        };
        if equal { Ok(self.revision) } else { Err(Error::AuthFailed) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use env::SeededRng;

    #[test]
    fn hash_format_matches_go() {
        let hash = hash("rootpw", Cost::MIN, [7; 16]).unwrap();
        assert!(hash.starts_with("$2a$04$"), "{hash}");
        assert_eq!(hash.len(), 60);
        // jBCrypt's published vectors.
        let vectors = [
            ("", "$2a$06$DCq7YPn5Rq63x1Lad4cll.TV4S6ytwfsfvkgY8jIucDrjc8deX1s."),
            ("a", "$2a$06$m0CrhHm10qJ3lXRY.5zDGO3rS2KdeeWLuGmsfGlMfOxih58VYVfxe"),
            ("abc", "$2a$06$If6bvum7DFjUnE9p2uDeDu0YHzrHM6tf.iqN8.yx.jNN1ILEf7h0i"),
        ];
        for (password, stored) in vectors {
            let check = Check::new(stored.into(), None, 5, Cost::MIN);
            assert_eq!(check.run(password), Ok(5), "{password}");
        }
    }

    #[test]
    fn hash_accepts_only_its_own_password() {
        let text = for_request("päss\0word", Cost::MIN, &mut SeededRng::new(1)).unwrap();
        let stored = stored("", &text, "user", Index(9)).unwrap();
        let check = |password| Check::new(stored.clone(), None, 3, Cost::MIN).run(password);
        assert_eq!(check("päss\0word"), Ok(3));
        assert_eq!(check("päss"), Err(Error::AuthFailed));
        assert_eq!(check(""), Err(Error::AuthFailed));
    }

    #[test]
    fn password_length_and_cost_are_limited() {
        let longest = "x".repeat(LENGTH_MAX);
        assert!(hash(&longest, Cost::MIN, [0; 16]).is_ok());
        let longer = "x".repeat(LENGTH_MAX + 1);
        assert_eq!(hash(&longer, Cost::MIN, [0; 16]), Err(TooLong));
        assert_eq!(TooLong.to_string(), "bcrypt: password length exceeds 72 bytes");
        assert_eq!(stored(&longer, "", "user", Index(1)), Err(Error::NoPasswordUser));
        assert_eq!((Cost::new(3), Cost::new(32)), (None, None));
        assert_eq!(Cost::new(10), Some(Cost::DEFAULT));
    }

    #[test]
    fn plaintext_password_of_an_old_entry_hashes_deterministically() {
        let one = stored("secret", "", "user", Index(9)).unwrap();
        assert_eq!(one, stored("secret", "", "user", Index(9)).unwrap());
        assert_ne!(one, stored("secret", "", "user", Index(10)).unwrap());
        assert_eq!(Check::new(one, None, 1, Cost::MIN).run("secret"), Ok(1));
    }

    #[test]
    fn base64_is_read_as_go_reads_it() {
        assert_eq!(decode("aGk=").as_deref(), Some(&b"hi"[..]));
        assert_eq!(decode("aG\r\nk=\n").as_deref(), Some(&b"hi"[..]));
        assert_eq!(decode("aGl=").as_deref(), Some(&b"hi"[..]), "left-over bits");
        assert_eq!(decode("aGkh\n").as_deref(), Some(&b"hi!"[..]));
        assert_eq!(decode("").as_deref(), Some(&b""[..]));
        for text in ["aGk", "aGk==", "a", "aG k=", "a_k=", "=", "====", "aGk=\n="] {
            assert_eq!(decode(text), None, "{text}");
        }
    }

    #[test]
    fn corrupt_or_missing_hashes_fail_verification() {
        let run = |stored: &'static [u8], refusal| {
            Check::new(Bytes::from_static(stored), refusal, 1, Cost::MIN).run("password")
        };
        assert_eq!(run(b"", Some(Error::AuthFailed)), Err(Error::AuthFailed));
        assert_eq!(run(b"", Some(Error::NoPasswordUser)), Err(Error::NoPasswordUser));
        for stored in [&b""[..], b"\xff\xfe", b"plain", b"$2a$99$aaaa"] {
            assert_eq!(run(stored, None), Err(Error::AuthFailed));
        }
    }

    #[test]
    fn verify_accepts_only_the_password_of_the_hash() {
        let stored = hash("secret", Cost::MIN, [7; 16]).unwrap();
        assert!(verify(stored.clone(), "secret", Cost::MIN));
        assert!(!verify(stored, "other", Cost::MIN));
    }
}
