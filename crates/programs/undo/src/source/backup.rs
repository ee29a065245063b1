//! The old keys of `--from`. `etcdutl get` reads them, since that needs the storage engine, and
//! prints one `RangeResponse`, which is decoded field by field.
//!
//! Invariant: the keys end only after `etcdutl` has exited with 0. Output that is cut short would
//! otherwise have all later keys deleted.

use bytes::Bytes;
use cli::failure::{ERROR, Failure};
use cli::{Arguments, Flag, FlagSpec, flags};
use kv_cli::KVS_FIELD;
use kv_cli::etcdutl::{etcdutl, flag, start_failure};
use kv_cli::range::PREFIX;
use prost::Message;
use prost::encoding::{WireType, decode_varint};
use proto::etcdserverpb::ResponseHeader;
use proto::mvccpb::KeyValue;
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::process::{Child, ChildStdout, Command};

/// The backup to read.
pub const FROM: Flag<Bytes> =
    Flag::new("from", "read the keys from a snapshot, a data directory or a backup URL");
/// The point to read, of a backup or of the members.
pub const TO_TIME: Flag<String> =
    Flag::new("to-time", "read the keys at this time: RFC 3339, or a duration ago such as 15m");
const TIMELINE: Flag<String> = Flag::new("timeline", "with --from=URL: the timeline to read");
const IDENTITY_FILE: Flag<Bytes> =
    Flag::new("identity-file", "with --from=URL: a file with the backup's age private keys");

/// The field number of `RangeResponse.header`.
const HEADER_FIELD: u32 = 1;
const VARINT_BYTES_MAX: usize = 10;

/// The flags that are passed on to `etcdutl`.
pub fn url_flags() -> Vec<FlagSpec> {
    flags![TO_TIME, TIMELINE, IDENTITY_FILE]
}

/// Whether `--from` is a continuous backup, and not a snapshot or a directory.
pub fn is_url(arguments: &Arguments) -> bool {
    arguments.get(FROM).windows(3).any(|part| part == b"://")
}

/// Checks `--from` and the [`url_flags`].
///
/// # Errors
/// If `--from` is empty, or is missing although another flag needs it.
pub fn check_flags(arguments: &Arguments) -> Result<(), Failure> {
    if arguments.changed(FROM) {
        if arguments.get(FROM).is_empty() {
            return Err(Failure::arguments("--from is empty"));
        }
    } else if url_flags().iter().any(|flag| arguments.changed(*flag)) {
        return Err(Failure::arguments(
            "--to-time, --timeline and --identity-file need --from with the URL of a continuous backup",
        ));
    }
    Ok(())
}

/// As [`check_flags`], for a command that also takes `--to-time` without a backup.
///
/// # Errors
/// If `--from` is empty, or is missing although a flag other than `--to-time` needs it.
pub fn check_source_flags(arguments: &Arguments) -> Result<(), Failure> {
    let has_source = flags![FROM, TIMELINE, IDENTITY_FILE].iter().any(|it| arguments.changed(*it));
    if has_source { check_flags(arguments) } else { Ok(()) }
}

/// A cursor over the output of `etcdutl get`.
pub struct Backup {
    child: Child,
    output: BufReader<ChildStdout>,
    /// The revision that is read.
    pub revision: i64,
    /// The next key; `None` after the last.
    pub next: Option<KeyValue>,
    /// Without `--prefix`: whether the key is missing, but is the prefix of another.
    pub has_longer_key: bool,
}

impl Backup {
    /// Starts `etcdutl`, and waits for its first key. The revision 0 stands for the newest.
    ///
    /// # Errors
    /// If `etcdutl` fails, which prints the cause.
    pub async fn open(arguments: &Arguments, revision: i64) -> Result<Self, Failure> {
        Self::open_at(arguments, &arguments.positional[0], !arguments.get(PREFIX), revision).await
    }

    /// As [`open`](Self::open), for another key or prefix than that of the arguments.
    pub async fn open_at(
        arguments: &Arguments,
        key: &Bytes,
        is_single: bool,
        revision: i64,
    ) -> Result<Self, Failure> {
        let given = url_flags().into_iter().filter(|it| arguments.changed(*it));
        let mut child = Command::new(etcdutl())
            .args(["get", "--write-out=protobuf", "--prefix", &format!("--rev={revision}")])
            // A key precedes all others that it is a prefix of.
            .args(is_single.then_some("--limit=1"))
            .args(given.map(|it| flag(it.name, &arguments.raw(it))))
            .args([b"--", &arguments.get(FROM)[..], key].map(OsStr::from_bytes))
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| start_failure(&error))?;
        let output = BufReader::new(child.stdout.take().expect("the output is piped"));

        let mut backup = Self { child, output, revision, next: None, has_longer_key: false };
        let header: Option<ResponseHeader> = backup.field(HEADER_FIELD).await.map_err(failure)?;
        let header = header.ok_or_else(|| failure(io::Error::other("etcdutl printed no range")))?;
        if revision == 0 {
            backup.revision = header.revision;
        }

        // A single key is read as a prefix too, so that a longer key can prompt a hint at
        // `--prefix`.
        backup.pop().await?;
        if is_single && backup.next.as_ref().is_some_and(|first| first.key != key) {
            backup.next = None;
            backup.has_longer_key = true;
        }
        Ok(backup)
    }

    /// Consumes [`next`](Self::next).
    ///
    /// # Errors
    /// If `etcdutl` fails.
    pub async fn pop(&mut self) -> Result<Option<KeyValue>, Failure> {
        let following = self.field(KVS_FIELD).await.map_err(failure)?;
        Ok(std::mem::replace(&mut self.next, following))
    }

    /// Reads the next field if it has this number. Otherwise waits until `etcdutl` has succeeded.
    async fn field<T: Message + Default>(&mut self, number: u32) -> io::Result<Option<T>> {
        let tag = (number as u8) << 3 | WireType::LengthDelimited as u8;
        if self.output.fill_buf().await?.first() != Some(&tag) {
            tokio::io::copy(&mut self.output, &mut tokio::io::sink()).await?;
            return match self.child.wait().await? {
                status if status.success() => Ok(None),
                status => Err(io::Error::other(format!("`etcdutl get` failed ({status})"))),
            };
        }

        self.output.consume(1);
        let mut varint = Vec::new();
        // Each byte of a varint but the last has its high bit set.
        while varint.len() < VARINT_BYTES_MAX && varint.last().is_none_or(|byte| *byte >= 0x80) {
            varint.push(self.output.read_u8().await?);
        }
        let len = decode_varint(&mut &varint[..])?;

        let mut bytes = Vec::new();
        let read_bytes = (&mut self.output).take(len).read_to_end(&mut bytes).await?;
        if read_bytes as u64 != len {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(Some(T::decode(Bytes::from(bytes))?))
    }
}

fn failure(error: io::Error) -> Failure {
    Failure::new(ERROR, format!("failed to read --from: {error}"))
}
