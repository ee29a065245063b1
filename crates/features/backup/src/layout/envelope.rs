//! What surrounds an object's content: a label with the object's name, zstd, and optionally age.
//!
//! The label is a skippable zstd frame, so the standard programs ignore it. It shows that an object
//! was renamed or replaced by another. The zstd frame's checksum shows any other change.

use std::collections::BTreeMap;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::Path;

use age::{DecryptError, Decryptor, Encryptor, IdentityFile};
use sha2::{Digest as _, Sha256};

use super::checksum::Summing;
use super::{Checksum, Object, Timeline, corrupt};
use crate::store::{BackupStore, Upload};

/// The fastest of zstd's regular levels, since a member's CPU serves clients too.
const LEVEL: i32 = 1;
const SKIPPABLE_FRAME: u32 = 0x184d_2a50;
const BUFFER_BYTES: usize = 128 << 10;

/// The public keys that uploads are encrypted to; none for plain uploads.
#[derive(Default)]
pub struct Recipients(BTreeMap<String, Box<dyn age::Recipient + Send + Sync>>);

impl Recipients {
    /// Parses a comma-separated list of age recipients.
    ///
    /// # Errors
    /// What is wrong. It never repeats the text, which may be a private key by mistake.
    #[expect(deprecated, reason = "most existing keys are X25519")]
    pub fn parse(list: &str) -> Result<Self, String> {
        let mut recipients = Self::default();
        for (position, key) in (1..).zip(list.split(',').map(str::trim)) {
            if let Ok(recipient) = key.parse::<age::x25519::Recipient>() {
                recipients.0.insert(key.to_lowercase(), Box::new(recipient));
            } else if let Ok(recipient) = key.parse::<age::pq::Recipient>() {
                recipients.0.insert(key.to_lowercase(), Box::new(recipient));
            } else if !list.is_empty() {
                return Err(format!(
                    "key {position} is not an age public key; `age-keygen -y` prints one, which \
                     starts with age1"
                ));
            }
        }

        // A set of keys that age refuses must fail now, and not at the first upload.
        recipients.encryptor().map_err(|error| error.to_string())?;
        Ok(recipients)
    }

    /// Whether uploads are encrypted.
    #[must_use]
    pub fn encrypts(&self) -> bool {
        !self.0.is_empty()
    }

    /// Identifies the set of keys; empty for none.
    pub fn fingerprint(&self) -> String {
        let sum = self.0.keys().fold(Sha256::new(), |sum, key| sum.chain_update(key)).finalize();
        sum[..8].iter().filter(|_| self.encrypts()).map(|byte| format!("{byte:02x}")).collect()
    }

    fn encryptor(&self) -> io::Result<Option<Encryptor>> {
        let all = self.0.values().map(|recipient| &**recipient as &dyn age::Recipient);
        let encryptor = self.encrypts().then(|| Encryptor::with_recipients(all));
        encryptor.transpose().map_err(|error| io::Error::other(error.to_string()))
    }
}

/// The private keys that decrypt objects.
pub struct Identities {
    keys: Vec<Box<dyn age::Identity + Send + Sync>>,
    /// The flag that provides the keys, for errors.
    flag: &'static str,
}

impl Default for Identities {
    fn default() -> Self {
        Self { keys: Vec::new(), flag: "--identity-file" }
    }
}

impl Identities {
    /// Reads a file as `age-keygen` writes it.
    ///
    /// # Errors
    /// If the file cannot be read, or holds anything but private keys and comments.
    pub fn read(path: &Path) -> io::Result<Self> {
        if display::has_age_key(&path.to_string_lossy()) {
            let reason = "this is a private key, not the path of a file that holds it";
            return Err(io::Error::new(io::ErrorKind::InvalidInput, reason));
        }

        let file = IdentityFile::from_buffer(BufReader::new(std::fs::File::open(path)?))?;
        let identities = file.into_identities().map_err(|error| corrupt(error.to_string()))?;
        if identities.is_empty() {
            return Err(corrupt("it holds no key"));
        }
        Ok(Self { keys: identities, ..Self::default() })
    }

    /// Has errors name `flag` as the source of the keys, in place of `--identity-file`.
    #[must_use]
    pub fn with_flag(self, flag: &'static str) -> Self {
        Self { flag, ..self }
    }

    /// Whether these keys can read what is uploaded for `recipients`.
    #[must_use]
    pub fn can_read(&self, recipients: &Recipients) -> bool {
        let attempt = || -> io::Result<()> {
            let Some(encryptor) = recipients.encryptor()? else { return Ok(()) };
            let sample = encryptor.wrap_output(Vec::new())?.finish()?;
            self.decrypt(Box::new(io::Cursor::new(sample))).map(drop)
        };
        attempt().is_ok()
    }

    fn decrypt<'a>(&self, input: Box<dyn Read + 'a>) -> io::Result<Box<dyn Read + 'a>> {
        if self.keys.is_empty() {
            return Err(corrupt(format!("it is encrypted, and {} is not set", self.flag)));
        }
        let all = self.keys.iter().map(|identity| &**identity as &dyn age::Identity);
        match Decryptor::new_buffered(BufReader::new(input)).and_then(|it| it.decrypt(all)) {
            Ok(reader) => Ok(Box::new(reader)),
            Err(DecryptError::Io(error)) => Err(error),
            Err(DecryptError::NoMatchingKeys) => {
                Err(corrupt(format!("no key in {} decrypts it", self.flag)))
            }
            Err(error) => Err(corrupt(error.to_string())),
        }
    }
}

/// Uploads the content that `fill` writes. After an error the object is missing or complete.
/// `content_bytes` is its size if that is known, and otherwise 0. Returns the checksum of the
/// stored bytes.
///
/// # Errors
/// If `fill` or the store fails.
pub fn write(
    store: &dyn BackupStore,
    path: &str,
    content_bytes: u64,
    recipients: &Recipients,
    fill: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>,
) -> io::Result<Checksum> {
    write_to(store.create_sized(path, content_bytes)?, path, recipients, fill)
}

/// Like [`write()`], for an upload that the caller has created at `path`.
pub fn write_to(
    mut upload: Box<dyn Upload + '_>,
    path: &str,
    recipients: &Recipients,
    fill: &mut dyn FnMut(&mut dyn Write) -> io::Result<()>,
) -> io::Result<Checksum> {
    let mut compress = |out: &mut dyn Write| {
        out.write_all(&label(path))?;
        let mut encoder = zstd::Encoder::new(out, LEVEL)?;
        encoder.include_checksum(true)?;
        let mut buffered = BufWriter::with_capacity(BUFFER_BYTES, encoder);
        let filled = fill(&mut buffered);

        // Dropping the writer would flush it, also after a failure of the store.
        let (mut encoder, rest) = buffered.into_parts();
        filled?;
        encoder.write_all(&rest.map_err(io::Error::other)?)?;
        encoder.finish().map(drop)
    };

    let mut stored = Summing { out: &mut upload, checksum: Checksum::default() };
    match recipients.encryptor()? {
        None => compress(&mut stored)?,
        Some(encryptor) => {
            let mut encrypted = encryptor.wrap_output(&mut stored)?;
            compress(&mut encrypted)?;
            encrypted.finish()?;
        }
    }

    let checksum = stored.checksum;
    upload.finish()?;
    Ok(checksum)
}

/// Opens an object's content. Only reading it to its end verifies it.
///
/// # Errors
/// If the object is missing, corrupt or encrypted to other keys, or if the store fails.
pub fn open<'a>(
    store: &'a dyn BackupStore,
    timeline: Timeline,
    object: &Object,
    identities: &Identities,
) -> io::Result<Box<dyn Read + 'a>> {
    let path = timeline.path(object);
    let mut input = store.open(&path)?;
    if object.encrypted {
        input = identities.decrypt(input)?;
    }

    let expected = label(&path);
    let mut found = vec![0; expected.len()];
    input.read_exact(&mut found)?;
    if found != expected {
        return Err(corrupt("its label does not match its name"));
    }
    Ok(Box::new(BufReader::with_capacity(BUFFER_BYTES, zstd::Decoder::new(input)?)))
}

fn label(path: &str) -> Vec<u8> {
    [&SKIPPABLE_FRAME.to_le_bytes(), &(path.len() as u32).to_le_bytes(), path.as_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use age::secrecy::ExposeSecret as _;

    use super::*;

    #[test]
    fn post_quantum_key_encrypts_and_decrypts() {
        let key = age::pq::Identity::generate();
        let recipients = Recipients::parse(&key.to_public().to_string()).unwrap();
        assert!(!Identities::default().can_read(&recipients));

        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, key.to_string().expose_secret()).unwrap();
        assert!(Identities::read(file.path()).unwrap().can_read(&recipients));
    }
}
