//! Queries the peers of a member without data for their lists of members.

use fitness::StatusRequest;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use member_base::Candidate;
use peer_api::{NoBody, PeerClient, PeerError, routes};
use proto::version::{V3_6, Version};
use types::{ClusterId, MemberId};

use super::decide::Outcome;

/// Queries each URL of the other members at once. Returns each peer, URL and outcome.
pub async fn query_peers(
    client: PeerClient<'_>,
    candidate: &Candidate,
) -> Vec<(MemberId, String, Outcome)> {
    let client = &client;
    let mut pending = FuturesUnordered::new();
    for peer in candidate.members.iter().filter(|member| member.id != candidate.member) {
        pending.extend(
            peer.peer_urls.iter().map(|url| async move {
                (peer.id, url.clone(), query(client, url, candidate).await)
            }),
        );
    }

    let mut round = Vec::new();
    while let Some(response) = pending.next().await {
        let is_proof =
            matches!(&response.2, Outcome::Listed(list) if candidate.has_run_among(&list.members));
        round.push(response);
        // No other response can change the decision, so a silent peer need not delay it.
        if is_proof {
            break;
        }
    }
    round
}

async fn query(client: &PeerClient<'_>, url: &str, candidate: &Candidate) -> Outcome {
    match client.query_url(routes::MEMBERS, url, &NoBody).await {
        Ok(list) if list.cluster != candidate.cluster || candidate.has_run_among(&list.members) => {
            Outcome::Listed(list)
        }
        Ok(list) if may_be_go_3_5(client, url, list.cluster).await => {
            Outcome::ListedDuringReplay(list)
        }
        Ok(list) => Outcome::Listed(list),
        Err(PeerError::Refused { status: 503, .. }) => Outcome::Silent(
            "it has no data either, and its log says why it waits; in a new cluster, all members \
             need --initial-cluster-state=new, and all or none need --join"
                .to_owned(),
        ),
        Err(error) => Outcome::Silent(error.to_string()),
    }
}

async fn may_be_go_3_5(client: &PeerClient<'_>, url: &str, cluster: ClusterId) -> bool {
    // oxetcd can report version 3.5 too. Go lacks this route, and never responds with 503.
    let client = client.of_cluster(cluster);
    let status = client.query_url(routes::STATUS, url, &StatusRequest::default()).await;
    if matches!(status, Ok(_) | Err(PeerError::Refused { status: 503, .. })) {
        return false;
    }

    let versions = client.query_url(routes::VERSION, url, &NoBody).await.ok();
    let server = versions.and_then(|versions| versions.server.parse::<Version>().ok());
    server.is_none_or(|server| server < V3_6)
}
