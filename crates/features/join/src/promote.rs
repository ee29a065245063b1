//! Requests the promotion of the local learner, until the leader finds that it has caught up.

use membership::Url;
use node::Node;
use proto::error::Error as EtcdError;
use startup::empty_start::{Endpoints, Login, Waiting, denial};

/// Returns once the member is promoted. It keeps serving as a learner whatever fails here.
pub async fn promote(endpoints: &Endpoints, node: &Node) {
    // The member has then applied an entry that it proposed after its start.
    node.ready().await;
    if !node.is_learner() {
        return;
    }

    let mut waiting = Waiting::default();
    while node.is_learner() {
        let Err(reason) = Box::pin(attempt(endpoints, node)).await else {
            // This member refuses clients until it has applied the promotion.
            let _ = Box::pin(node.linearize()).await;
            break;
        };
        if node.is_learner() {
            node.sleep(waiting.fail("waiting to be promoted", &reason)).await;
        }
    }
    tracing::info!("local-member-id" = %node.member_id(), "joined the cluster as a voter");
}

/// Requests the promotion through one member after another, or returns the reason to try again.
async fn attempt(endpoints: &Endpoints, node: &Node) -> Result<(), String> {
    let cluster = node.view().cluster.clone();
    let me = node.member_id();
    let name = cluster.member(me).map(|own| &own.attributes.name);
    let mut others = cluster.members().filter(|member| member.id != me);
    if let Some(twin) = others.find(|member| Some(&member.attributes.name) == name) {
        return Err(format!(
            "member {} joined with the same name: remove one of the two, and give it another --name",
            twin.id
        ));
    }

    // The leader comes first, because a follower cannot forward the user of a certificate.
    let leader = cluster.members().find(|member| member.id == node.raft().leader);
    let of_leader = leader.iter().flat_map(|leader| leader.attributes.client_urls.clone());
    let given = endpoints.urls.iter().map(Url::to_string);
    let urls: Vec<String> = of_leader.filter(|url| endpoints.may_use(url)).chain(given).collect();

    endpoints.host.read_credentials()?;
    let mut causes = Vec::new();
    for url in urls {
        let promoted = async {
            // This fails at once if the member is down, whereas a login would wait.
            endpoints.status(&url).await?;
            let connection = endpoints.host.connect(&url, Login::User).await?;
            connection.promote(me).await
        };

        let Err(error) = Box::pin(promoted).await else { return Ok(()) };
        // That is the leader's decision, which any other member would only repeat.
        if error.known == Some(EtcdError::LearnerNotReady) {
            return Err("this learner is still catching up".to_owned());
        }
        causes.push(format!("{url}: {}", denial(&error).unwrap_or(error.cause)));
    }
    Err(causes.join("; "))
}

#[cfg(test)]
#[path = "promote_test.rs"]
mod tests;
