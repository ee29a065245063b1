//! `Maintenance.Downgrade`: validates, enables or cancels a downgrade of the cluster by one version
//! (etcd `server/etcdserver/version/version.go`).

use membership::versions;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::downgrade_request::DowngradeAction;
use proto::etcdserverpb::{self as pb, InternalRaftRequest};
use proto::membershippb::DowngradeInfoSetRequest;
use proto::version::Version;

use crate::Server;
use crate::authorize::Principal;
use service::Error;

pub(crate) async fn downgrade(
    server: &Server,
    principal: &Principal<'_>,
    request: pb::DowngradeRequest,
) -> Result<pb::DowngradeResponse, Error> {
    match DowngradeAction::try_from(request.action) {
        Ok(DowngradeAction::Validate) => _ = validate(server, &request.version).await?,
        Ok(DowngradeAction::Enable) => {
            let enabled = enable(server, principal, &request.version).await;
            enabled.inspect_err(|error| tracing::warn!(%error, "reject downgrade request"))?;
        }
        Ok(DowngradeAction::Cancel) => {
            if let Err(error) = cancel(server, principal).await {
                tracing::warn!(%error, "failed to cancel downgrade");
                // As in Go, the call succeeds if there was nothing to cancel. Go also hides the
                // other errors, after which the downgrade may still be enabled.
                if error != EtcdError::NoInflightDowngrade.into() {
                    return Err(error);
                }
            }
        }
        Err(_) => return Err(EtcdError::UnknownMethod.into()),
    }

    let version = server.node.view().cluster.version();
    let version = version.map_or_else(String::new, |v| format!("{}.{}", v.major, v.minor));
    Ok(pb::DowngradeResponse { header: server.header_now(), version })
}

/// Returns the parsed target version if the cluster may downgrade to it now.
async fn validate(server: &Server, target: &str) -> Result<Version, Error> {
    let target = versions::parse_target(target)?;
    server.node.linearize().await?;
    let cluster = server.node.view().cluster.clone();
    versions::validate_downgrade(cluster.version(), target, &cluster.downgrade())?;
    Ok(target)
}

async fn enable(server: &Server, principal: &Principal<'_>, target: &str) -> Result<(), Error> {
    let target = validate(server, target).await?;
    set(server, principal, DowngradeInfoSetRequest { enabled: true, ver: target.to_string() }).await
}

async fn cancel(server: &Server, principal: &Principal<'_>) -> Result<(), Error> {
    server.node.linearize().await?;
    if !server.node.view().cluster.downgrade().is_enabled {
        return Err(EtcdError::NoInflightDowngrade.into());
    }
    set(server, principal, DowngradeInfoSetRequest { enabled: false, ver: String::new() }).await
}

async fn set(
    server: &Server,
    principal: &Principal<'_>,
    info: DowngradeInfoSetRequest,
) -> Result<(), Error> {
    let request =
        InternalRaftRequest { downgrade_info_set: Some(info), ..InternalRaftRequest::default() };
    server.propose(principal, request).await.map(|_| ())
}
