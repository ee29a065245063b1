//! The configuration of `etcd`: flags in Go's syntax, `ETCD_*` variables, the configuration file,
//! and their validation.
//!
//! [`parse`] turns arguments and environment into a [`Config`], or into the output and exit code of
//! the program. Each flag is declared once, as a typed field in `config.rs`.
//!
//! Does not know: the disk (the caller passes a file reader), the network (the caller passes the
//! machine's default host), the process (nothing here exits or reads variables).
//!
//! Precedence is as in etcd (`pkg/flags`, `server/etcdmain/config.go`): a configuration file
//! replaces everything else; otherwise a flag, then its variable, then the default. Setting both a
//! flag and its variable is an error.
//!
//! # Minor differences from Go etcd
//!
//! - `ETCD_V2_DEPRECATION=not-yet` and an empty `peer-transport-security` get a warning. Go 3.7
//!   does not start.
//! - Spaces around the items of a list, and around the names in `--initial-cluster`, are ignored.
//! - Help texts are oxetcd's own. Errors about values add `; got ..., expected ...` to Go's text,
//!   and name the current flag, not its alias.
//! - Values that crash Go or overflow, such as `--log-level=junk`, are ordinary errors.
//! - An invalid `--max-learners` or `--listen-metrics-urls` is refused before the data directory is
//!   opened.
//! - `ETCD_LOG_LEVEL` applies from the first log line.
//! - A `--config-file` above 1 MiB is refused.
//! - A key of that file takes whatever its flag takes, such as `1s` or `"5000"`, and a list in
//!   place of comma-separated text. Go refuses most of these forms.
//! - A flag or variable of the server that is not UTF-8 is refused, unless it has no effect. The
//!   tools and subcommands refuse such names, passwords, addresses and `etcdctl`'s TLS files, but
//!   accept any bytes in keys, values and the paths of data. For a login, `etcdctl` warns, and
//!   replaces the invalid bytes of a flag or variable with U+FFFD.
//! - `--watch-progress-notify-interval` is at least 10 ms. Go's minimum is 100 ms.

mod build;
mod config;
mod declare;
mod discovery;
mod encoding;
mod environment;
mod file;
mod file_values;
mod flag;
mod gates;
mod hazards;
mod help;
mod ignored;
mod join;
mod logging;
mod misspelled;
mod notice;
mod origin;
mod pacing;
mod parse;
mod proxy;
mod quota_file;
mod refusal;
mod root_password;
mod security;
mod unenforced;
mod validate;
mod yaml;

pub use build::Build;
pub use config::{
    AutoCompaction, ClusterState, Config, DEFAULT_NAME, MaxClusterVersion, Pings,
    QUOTA_DEFAULT_BYTES, Quota, RestoreFromBackup, SocketOptions,
};
pub use discovery::{Discovery, Password, V3Discovery, redact_url};
pub use display::redact_arguments;
pub use encoding::check_encoding;
pub use file_values::file_values;
pub use gates::{FeatureGates, Gate};
pub use help::{GO_VERSION, version_text};
pub use join::Join;
pub use logging::{Audit, LogOutput, Logging};
pub use notice::Notice;
pub use origin::ConfigFile;
pub use pacing::{Batching, CheckIntervals};
pub use parse::{Outcome, ParseContext, from_flags, is_check, parse};
pub use proxy::{Proxy, ProxyMode};
pub use quota_file::parse_quotas;
pub use root_password::RootPassword;
pub use security::Tls;
pub use unenforced::Unenforced;

/// Why a command line is refused.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// A value or a combination is not allowed. The text is etcd's where etcd has one.
    #[error("{0}")]
    Invalid(String),
    /// Both a flag and its variable are set.
    #[error(
        "conflicting environment variable is shadowed by corresponding command-line flag (either \
         unset environment variable or disable flag))"
    )]
    ConflictingVariable {
        /// The variable's name.
        name: String,
    },
    /// `--listen-client-urls` is set without `--advertise-client-urls`.
    #[error("--advertise-client-urls is required when --listen-client-urls is set explicitly")]
    AdvertiseClientUrlsMissing,
}
