//! The keys that sign JWTs. A rotation makes members accept the new key, sign with it, and then drop
//! the old one.

use std::path::Path;

use offline::error::Result;
use rcgen::KeyPair;
use serde::{Deserialize, Serialize};

use super::authority::new_key;
use super::files;

/// The name of a member's signing key, and of the first key in the CA folder.
pub const JWT_KEY: &str = "jwt.key";

/// Keys are named by generation: 0 at first, and each rotation adds 1.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TokenKeys {
    newest: u32,
    /// The key that the current rotation replaces.
    pub retiring: Option<u32>,
    /// The newest key that a revoked member was given.
    exposed: Option<u32>,
}

fn file(generation: u32) -> String {
    if generation == 0 { JWT_KEY.to_owned() } else { format!("jwt-{generation}.key") }
}

/// The private key and the public key, as PEM.
fn read(ca_dir: &Path, generation: u32) -> Result<(String, String)> {
    files::read_pem(&ca_dir.join(file(generation)), "holds no private key", |private| {
        // `openssl ecparam -genkey` writes the curve's parameters before the key.
        let key = KeyPair::from_pem(&private[private.rfind("-----BEGIN")?..]).ok()?;
        Some((private.to_owned(), key.public_key_pem()))
    })
}

impl TokenKeys {
    /// Generates the newest key.
    pub fn create(&self, ca_dir: &Path) -> Result<()> {
        files::write(ca_dir, &[(file(self.newest), new_key()?.serialize_pem())])
    }

    /// Returns to the old key, which is safe until members sign with the new one.
    pub fn cancel_rotation(&mut self) {
        self.newest = self.retiring.take().unwrap_or(self.newest);
    }

    /// Generates the next key, unless a rotation is in progress.
    pub fn begin_rotation(&mut self, ca_dir: &Path) -> Result<()> {
        if self.retiring.is_some() {
            return Ok(());
        }
        self.retiring = Some(self.newest);
        self.newest += 1;
        self.create(ca_dir)
    }

    fn signer(&self, signs_with_newest: bool) -> u32 {
        self.retiring.filter(|_| !signs_with_newest).unwrap_or(self.newest)
    }

    /// Notes that a revoked member has the signing key.
    pub fn expose(&mut self, signs_with_newest: bool) {
        self.exposed = Some(self.signer(signs_with_newest));
    }

    /// Whether members accept a key that a revoked member has.
    pub fn is_exposed(&self) -> bool {
        self.exposed >= Some(self.retiring.unwrap_or(self.newest))
    }

    /// The names and contents of a member's files.
    pub fn files(&self, ca_dir: &Path, signs_with_newest: bool) -> Result<[(String, String); 2]> {
        let signer = self.signer(signs_with_newest);
        let other = self.retiring.into_iter().chain([self.newest]).find(|it| *it != signer);
        let (_, other) = other.map(|it| read(ca_dir, it)).transpose()?.unwrap_or_default();
        let (private, public) = read(ca_dir, signer)?;
        // The signer's public key is last, so that a member refuses a half-copied file.
        Ok([("jwt.pub".to_owned(), other + &public), (JWT_KEY.to_owned(), private)])
    }
}
