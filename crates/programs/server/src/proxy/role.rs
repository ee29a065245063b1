//! Chooses between member and proxy, by the data directory first and the flags second.

use config::{Config, Discovery, ProxyMode};
use data_dir::Kind;
use discovery::ServiceError;
use env::Disk;

use crate::{Error, StartCause};

/// What a server starts as.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    Member,
    /// A member, or a proxy if v2 discovery finds the cluster full.
    MemberOrProxy,
    Proxy,
}

impl Role {
    /// Chooses the role of a server, as Go does after `identifyDataDirOrDie`.
    ///
    /// # Errors
    /// If the data directory has both a member's and a proxy's data, a newer format, or only an
    /// unfinished restore.
    pub fn choose(config: &Config, disk: &dyn Disk) -> Result<Self, Error> {
        let (role, name) = match data_dir::identify(disk, &config.data_dir) {
            Ok(Kind::Empty) => return Ok(Self::from_flags(config)),
            Ok(Kind::Member) => (Self::Member, "member"),
            Ok(Kind::Proxy) => (Self::Proxy, "proxy"),
            // A member's start reports a directory that cannot be listed, in Go's words.
            Err(data_dir::Error::Io { .. }) => return Ok(Self::Member),
            Err(error @ data_dir::Error::Both) => return Err(Error::Fatal(error.to_string())),
            Err(error @ (data_dir::Error::Restoring(_) | data_dir::Error::Format(_))) => {
                return Err(StartCause::DataDir.of(error));
            }
        };

        tracing::info!("data-dir" = %config.data_dir.display(), "dir-type" = name,
            "server has already been initialized");
        if role == Self::Member && config.proxy.mode != ProxyMode::Off {
            tracing::warn!("ignoring --proxy since the data directory is a member's");
        }
        Ok(role)
    }

    fn from_flags(config: &Config) -> Self {
        match config.discovery {
            _ if config.proxy.mode != ProxyMode::Off => Self::Proxy,
            Some(Discovery::V2 { falls_back_to_proxy: true, .. }) => Self::MemberOrProxy,
            _ => Self::Member,
        }
    }

    /// Whether a member whose start failed with `error` becomes a proxy. Logs it if so.
    pub fn falls_back(self, error: &Error) -> bool {
        let falls_back =
            self == Self::MemberOrProxy && *error == Error::Discovery(ServiceError::Full);
        if falls_back {
            tracing::warn!("fallback-proxy" = "proxy", %error,
                "discovery cluster is full, falling back to proxy");
        }
        falls_back
    }
}
