//! The keys of a member, which follow their files if the option `trusted-keys` is set.
//!
//! Invariant: the trusted keys include the signing key. Files that break this rule, as half-copied
//! ones do, leave the last good keys in use.

use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use env::Disk;
use types::locked;

use crate::SpecError;
use crate::jwt::verified::VerifiedTokens;
use crate::jwt::{Key, Options, key_file};

/// The most trusted keys. An invalid token costs one signature check for each.
const TRUSTED_KEYS_MAX: usize = 8;

/// The keys at one moment.
pub(super) struct Keys {
    pub own: Key,
    /// The keys of `trusted-keys`, starting with the public half of `own`.
    pub trusted: Vec<Key>,
    /// A reload drops this with the keys, so the tokens of a removed key fail at once.
    pub verified: VerifiedTokens,
}

impl Keys {
    fn load(options: &Options, disk: &dyn Disk) -> Result<Self, SpecError> {
        let own = key_file::load(options, disk)?;
        let trusted = match &options.trusted_keys_file {
            Some(path) => load_trusted(&own, path, disk)?,
            None => Vec::new(),
        };
        Ok(Self { own, trusted, verified: VerifiedTokens::default() })
    }

    pub fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        // The first trusted key is the public half of `own`, so it need not be tried again.
        let mut keys = [&self.own].into_iter().chain(self.trusted.iter().skip(1));
        keys.any(|key| key.verify(message, signature))
    }
}

fn load_trusted(own: &Key, path: &Path, disk: &dyn Disk) -> Result<Vec<Key>, SpecError> {
    let unusable = |source| SpecError::Key { path: path.to_owned(), source };
    let file = key_file::read(disk, path)
        .map_err(|source| SpecError::Unreadable { path: path.to_owned(), source })?;
    let blocks = key_file::pem_blocks(&file).map_err(unusable)?;
    key_file::warn_of_unused(path, &file, blocks.len());

    let keys = blocks.iter().map(|block| Key::public(own.method(), pem::encode(block).as_bytes()));
    let mut keys = keys.collect::<Result<Vec<_>, _>>().map_err(unusable)?;

    match keys.iter().position(|key| own.matches(key)) {
        Some(position) if keys.len() <= TRUSTED_KEYS_MAX => keys.swap(0, position),
        _ => return Err(SpecError::TrustedKeys { path: path.to_owned(), max: TRUSTED_KEYS_MAX }),
    }
    Ok(keys)
}

/// The current keys, and their source.
pub(super) struct KeySet {
    current: RwLock<Arc<Keys>>,
    /// `None` if the keys never change.
    source: Option<Mutex<Source>>,
}

struct Source {
    options: Options,
    /// The content of the files before the last successful load.
    loaded: Vec<Vec<u8>>,
    /// The last error, which is logged only once.
    failure: String,
}

fn contents(options: &Options, disk: &dyn Disk) -> Vec<Vec<u8>> {
    let paths = options.private_key_file.iter().chain(&options.trusted_keys_file);
    // The load that follows reports an unreadable file.
    paths.map(|path| key_file::read(disk, path).unwrap_or_default()).collect()
}

impl KeySet {
    pub fn fixed(own: Key) -> Self {
        let keys = Keys { own, trusted: Vec::new(), verified: VerifiedTokens::default() };
        Self { current: RwLock::new(Arc::new(keys)), source: None }
    }

    pub fn load(options: &Options, disk: &dyn Disk) -> Result<Self, SpecError> {
        let mut source = None;
        if options.trusted_keys_file.is_some() {
            // Read before the keys are loaded, so that the next reload notices a change in between.
            let loaded = contents(options, disk);
            let options = options.clone();
            source = Some(Mutex::new(Source { options, loaded, failure: String::new() }));
        }

        let keys = Keys::load(options, disk)?;
        Ok(Self { current: RwLock::new(Arc::new(keys)), source })
    }

    pub fn current(&self) -> Arc<Keys> {
        Arc::clone(&self.current.read().unwrap_or_else(PoisonError::into_inner))
    }

    pub const fn follows_files(&self) -> bool {
        self.source.is_some()
    }

    pub fn reload(&self, disk: &dyn Disk) {
        let Some(source) = &self.source else { return };
        // Reading under the lock keeps older content from overwriting newer content.
        let mut source = locked(source);
        let contents = contents(&source.options, disk);
        if contents == source.loaded {
            return;
        }

        match Keys::load(&source.options, disk).map_err(|error| error.to_string()) {
            Ok(keys) => {
                let signer = keys.own.fingerprint();
                let trusted = keys.trusted.len();
                tracing::info!(signer, trusted, "reloaded JWT keys");
                *self.current.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(keys);
                source.loaded = contents;
                source.failure = String::new();
            }
            Err(error) if error == source.failure => {}
            Err(error) => {
                tracing::warn!(error, "failed to reload JWT keys; the last good keys stay in use");
                source.failure = error;
            }
        }
    }
}

#[cfg(test)]
#[path = "key_set_test.rs"]
mod tests;
