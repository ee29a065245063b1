//! Why discovery fails, in Go etcd's words, and the advice that is logged with it.

use config::{Config, Discovery};

/// Why the initial cluster was not found.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// The flags or the SRV records do not describe a cluster for this member.
    #[error("error setting up initial cluster: {0}")]
    Setup(String),
    /// A discovery service can only bootstrap a new cluster.
    #[error("discovery URL should not be set when joining existing initial cluster")]
    ExistingCluster,
    /// The discovery service did not provide a cluster.
    #[error("failed to join discovery cluster ({0})")]
    Service(#[from] ServiceError),
}

impl Error {
    pub(crate) fn setup(cause: impl ToString) -> Self {
        Self::Setup(cause.to_string())
    }
}

/// Why a discovery service did not provide a cluster.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ServiceError {
    /// Other members have taken all places of the token.
    #[error("discovery: cluster is full")]
    Full,
    /// A member with the same peer URLs has registered before (v2 only).
    #[error("discovery: found duplicate id")]
    DuplicateId,
    /// Two members have registered under one name.
    #[error("discovery: found duplicate name")]
    DuplicateName,
    /// The token's size is not a positive number.
    #[error("discovery: size key is bad")]
    BadSize,
    /// The token has no size (v3 only; v2 reports the service's own error).
    #[error("discovery: size key not found")]
    SizeNotFound,
    /// The response is not one of etcd's v2 API.
    #[error("discovery: bad discovery endpoint")]
    BadEndpoint,
    /// Any other cause.
    #[error("{0}")]
    Other(String),
}

/// Logs Go etcd's warnings for a member that exits because of `cause`.
pub fn log_failure(config: &Config, cause: &ServiceError) {
    let (token, endpoints) = match &config.discovery {
        Some(Discovery::V3(settings)) => {
            (settings.token.clone(), Some(settings.endpoints.join(",")))
        }
        _ => (config::redact_url(crate::token(config)), None),
    };

    match cause {
        ServiceError::DuplicateId => {
            tracing::warn!(name = config.name, "discovery-token" = token, error = %cause,
                "member has been registered with discovery service");
            tracing::warn!("data-dir" = %config.data_dir.display(),
                "but could not find valid cluster configuration");
            tracing::warn!("check data dir if previous bootstrap succeeded");
            tracing::warn!("or use a new discovery token if previous bootstrap failed");
            return;
        }
        ServiceError::DuplicateName => {
            tracing::warn!("discovery-token" = token, error = %cause,
                "member with duplicated name has already been registered");
            if endpoints.is_none() {
                tracing::warn!("cURL the discovery token URL for details");
            }
        }
        _ => tracing::warn!("discovery-token" = token, "discovery-endpoints" = endpoints,
            error = %Error::Service(cause.clone()),
            "failed to bootstrap; discovery token was already used"),
    }
    tracing::warn!("do not reuse discovery token; generate a new one to bootstrap a cluster");
}
