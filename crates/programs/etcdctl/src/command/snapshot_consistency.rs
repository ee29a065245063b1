//! Confirms that a member is current before `snapshot save` reads from it.
//!
//! A member serves its database without a quorum, so one that is cut off would yield a valid
//! snapshot that lacks acknowledged writes. A linearizable member list waits until the member has
//! applied them. Unlike a range, it works under every alarm. A gRPC proxy answers that call itself,
//! so a linearizable range follows there.

use std::time::Duration;

use cli::errln;
use cli::failure::{Failure, INTERRUPTED};
use client::grpc::etcdserverpb::cluster_client::ClusterClient;
use client::grpc::etcdserverpb::kv_client::KvClient;
use client::{Client, Error, EtcdError, Safety};
use display::shell_word;
use proto::etcdserverpb::{MemberListRequest, RangeRequest};
use tonic::metadata::MetadataValue;

use super::doctor::{connection_flags, is_in_environment};
use crate::context::{Context, Dialer};

/// The limit without `--command-timeout`. An election can take twice `--election-timeout`, which
/// distant members set to 5 s.
const TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Returns once the member has applied every write that was acknowledged before the call.
///
/// # Errors
/// If that cannot be confirmed in time, or the caller is refused.
pub async fn confirm(context: &Context, dialer: &Dialer, client: &Client) -> Result<(), Failure> {
    let globals = &context.globals;
    let limit = if globals.command_timeout_given { globals.command_timeout } else { TIMEOUT };
    let mut cause = Error::Deadline;
    let attempts = async {
        loop {
            match read_linearizably(client).await {
                Err(error) if error.known() == Some(EtcdError::NotSupportedForLearner) => {
                    errln!(
                        "Warning: this learner cannot confirm that it is current, so the snapshot \
                         may lack the newest writes"
                    );
                    return Ok(());
                }
                Err(error) if error.is_temporary() => cause = error,
                result => return result,
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    };

    if let Ok(result) = tokio::time::timeout(limit, attempts).await {
        return result.map_err(|error| Failure::from_error(INTERRUPTED, error));
    }
    let message = format!(
        "the member did not confirm within {} that it has the newest writes ({cause}). Use another \
         endpoint. If the cluster has no quorum, save what this member has:\n  {}",
        display::duration(limit),
        serializable_command(context, dialer)
    );
    Err(Failure::new(INTERRUPTED, message))
}

async fn read_linearizably(client: &Client) -> Result<(), Error> {
    let list = |channel| async move {
        let mut request = tonic::Request::new(MemberListRequest { linearizable: true });
        request.metadata_mut().insert("oxetcd-accepts-learner", MetadataValue::from_static("true"));
        ClusterClient::new(channel).member_list(request).await
    };
    // As a read, the refusal of a Go 3.5 learner would be retried.
    let members = client.call(Safety::Write, list).await?.members;

    // A proxy lists proxies, which have no IDs.
    if members.iter().all(|member| member.id == 0) {
        let range = |channel| async move {
            let request = RangeRequest { key: "\0".into(), count_only: true, ..Default::default() };
            KvClient::new(channel).range(request).await
        };
        client.call(Safety::Write, range).await?;
    }
    Ok(())
}

/// This command with `--consistency=s`, and without its password.
fn serializable_command(context: &Context, dialer: &Dialer) -> String {
    let endpoint = shell_word(&context.globals.endpoints[0]);
    let file = shell_word(context.positional(0));
    let words = [
        "etcdctl snapshot save --consistency=s".to_owned(),
        if is_in_environment("discovery-srv") {
            String::new()
        } else {
            format!("--endpoints={endpoint}")
        },
        connection_flags(context, dialer),
        if context.positional(0).starts_with(b"-") { format!("-- {file}") } else { file },
    ];
    Vec::from_iter(words.into_iter().filter(|it| !it.is_empty())).join(" ")
}
