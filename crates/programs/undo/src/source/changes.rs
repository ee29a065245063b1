//! The changes of `--from`. `etcdutl get --changes` reads them, since that needs the storage engine.
//!
//! Invariant: the changes end only after `etcdutl` has exited with 0.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::process::Stdio;

use bytes::Bytes;
use cli::failure::{ERROR, Failure};
use cli::{Arguments, Flag, FlagSpec};
use display::utc_time;
use kv_cli::changes::Batch;
use kv_cli::etcdutl::{etcdutl, flag, start_failure};
use prost::Message as _;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::process::{Child, ChildStdout, Command};

use super::backup::{TO_TIME, url_flags};
use crate::times::Span;

/// The backup to read.
pub const FROM: Flag<Bytes> =
    Flag::new("from", "read the changes from the URL of a continuous backup");

/// The flags that are passed on to `etcdutl`.
pub fn source_flags() -> Vec<FlagSpec> {
    url_flags().into_iter().filter(|it| it.name != TO_TIME.name()).collect()
}

/// A cursor over the output of `etcdutl`.
pub struct Changes {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl Changes {
    /// Starts `etcdutl` for a key, or for all keys with that prefix.
    ///
    /// # Errors
    /// If it does not start.
    pub fn open(
        arguments: &Arguments,
        span: Span,
        first_revision: i64,
        key: &[u8],
        is_prefix: bool,
        cascades: bool,
    ) -> Result<Self, Failure> {
        let given = source_flags().into_iter().filter(|it| arguments.changed(*it));
        let mut child = Command::new(etcdutl())
            .args(["get", "--changes", &format!("--rev={first_revision}")])
            .args(is_prefix.then_some("--prefix"))
            .args(cascades.then_some("--cascade"))
            .args(span.since_ms.map(|ms| format!("--since={}", utc_time(ms))))
            .args(span.until_ms.map(|ms| format!("--to-time={}", utc_time(ms + 1))))
            .args(given.map(|it| flag(it.name, &arguments.raw(it))))
            .args([b"--", &arguments.get(FROM)[..], key].map(OsStr::from_bytes))
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| start_failure(&error))?;
        let output = BufReader::new(child.stdout.take().expect("the output is piped"));
        Ok(Self { child, output })
    }

    /// The next changes; `None` after the last.
    ///
    /// # Errors
    /// If `etcdutl` fails, which prints the cause.
    pub async fn next(&mut self) -> Result<Option<Batch>, Failure> {
        let failure = |error| Failure::new(ERROR, format!("failed to read --from: {error}"));
        self.read().await.map_err(failure)
    }

    async fn read(&mut self) -> io::Result<Option<Batch>> {
        if self.output.fill_buf().await?.is_empty() {
            return match self.child.wait().await? {
                status if status.success() => Ok(None),
                status => Err(io::Error::other(format!("`etcdutl get` failed ({status})"))),
            };
        }

        let mut message = vec![0; self.output.read_u32().await? as usize];
        self.output.read_exact(&mut message).await?;
        Ok(Some(Batch::decode(Bytes::from(message))?))
    }
}
