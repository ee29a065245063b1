//! Refuses a takeover while the other voters run with a quorum, or would have one with this member.
//!
//! If the takeover's flags stay in a unit file, a later restart would remove the healthy voters,
//! which then exit, and lose the writes that only they have. So a forced start with a bump amount
//! first queries them, on routes that Go etcd serves too. These starts query no member:
//!
//! - `--force-new-cluster` without an amount, which OpenShift uses beside running members;
//! - a learner's, because the main site has a quorum without it in any case;
//! - that of a copy on another peer address, as in a drill, because no member reaches it.
//!
//! Invariant: nothing here changes a file.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use go_format::quote;
use member_base::runtime::first_some;
use member_base::{Env, Error, Options};
use membership::{Member, Url};
use peer_api::{NoBody, PeerClient, routes};
use types::ClusterId;

use crate::bootstrap::files::stored_members::{self, StoredMembers};

/// The timeout for all queries together.
const TIMEOUT: Duration = Duration::from_secs(3);
/// The interval at which a query is repeated, as while the network comes up or the leader changes.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Fails if this start is a takeover, and a plain restart would join a quorum.
///
/// # Errors
/// [`Error::QuorumIsRunning`].
pub async fn check_no_running_quorum(env: &Env, options: &Options) -> Result<(), Error> {
    if !options.is_takeover() {
        return Ok(());
    }
    // The start reports a WAL that is missing or unreadable.
    let Some(stored) = stored_members::read(env, options).await else { return Ok(()) };
    let StoredMembers { cluster_id, member_id, cluster } = stored;

    if let Some(local) = cluster.member(member_id)
        && (local.is_learner || !runs_at_address_of(local, options))
    {
        return Ok(());
    }

    let others: Vec<&Member> = cluster.voters().filter(|voter| voter.id != member_id).collect();
    let quorum = cluster.voters().count() / 2 + 1;
    // This member counts too. A supervisor repeats a refused start, which would otherwise take over
    // as soon as one of two other voters restarts, and lose all writes since the first refusal.
    let own_votes = cluster.voters().count() - others.len();
    let search = finds_quorum(env, cluster_id, &others, quorum - own_votes);
    if !env::timeout(&*env.tasks, TIMEOUT, search).await.unwrap_or(false) {
        return Ok(());
    }

    // A voter that did not respond may be part of the quorum too.
    let voters: Vec<String> = others.into_iter().map(describe).collect();
    Err(Error::QuorumIsRunning { voters: voters.join(", ") })
}

/// Whether one of `voters` has a leader, or `enough` of them run to elect one.
async fn finds_quorum(env: &Env, cluster: ClusterId, voters: &[&Member], enough: usize) -> bool {
    let client = PeerClient::new(&*env.network, TIMEOUT);
    let running = &AtomicUsize::new(0);
    let queries = voters.iter().map(|voter| async move {
        let url = wait_for_voter(env, client, cluster, voter).await?;
        if running.fetch_add(1, Ordering::Relaxed) + 1 < enough {
            wait_for_leader(env, client, url).await;
        }
        Some(())
    });
    first_some(queries).await.is_some()
}

/// Repeats [`responding_url`] throughout [`TIMEOUT`]. The attempts overlap, because one whose
/// packets are dropped looks like one over a slow link.
async fn wait_for_voter<'a>(
    env: &Env,
    client: PeerClient<'_>,
    cluster: ClusterId,
    voter: &'a Member,
) -> Option<&'a str> {
    let delays = (0..).map(|attempt| RETRY_INTERVAL * attempt).take_while(|delay| *delay < TIMEOUT);
    let attempts = Vec::from_iter(delays.map(|delay| async move {
        env.tasks.sleep(delay).await;
        responding_url(client, cluster, voter).await
    }));
    first_some(attempts.into_iter()).await
}

/// A peer URL of `voter` at which a member of `cluster` responds.
async fn responding_url<'a>(
    client: PeerClient<'_>,
    cluster: ClusterId,
    voter: &'a Member,
) -> Option<&'a str> {
    let queries = voter.peer_urls.iter().map(|url| async move {
        let list = client.query_url(routes::MEMBERS, url, &NoBody).await.ok()?;
        (list.cluster == cluster).then_some(url.as_str())
    });
    first_some(queries).await
}

/// Returns once the member at `url` has a leader that a quorum confirms. The route shows that,
/// because it responds only after a linearizable read.
async fn wait_for_leader(env: &Env, client: PeerClient<'_>, url: &str) {
    while client.query_url(routes::DOWNGRADE_ENABLED, url, &NoBody).await.is_err() {
        env.tasks.sleep(RETRY_INTERVAL).await;
    }
}

fn describe(voter: &Member) -> String {
    let urls = voter.peer_urls.join(",");
    match voter.attributes.name.as_str() {
        "" => format!("{} ({urls})", voter.id),
        name => format!("{} ({urls})", quote(name)),
    }
}

/// Whether the other members may reach this process at a peer URL that they know for `member`. A
/// restart needs no `--initial-advertise-peer-urls`, so the listeners count too.
fn runs_at_address_of(member: &Member, options: &Options) -> bool {
    let mut known_urls = member.peer_urls.iter().filter_map(|url| url.parse::<Url>().ok());
    known_urls.any(|known| {
        // `localhost` is advertised by default, wherever the member listens.
        let is_advertised = known.hostname() != "localhost"
            && options.peer_urls.iter().any(|url| url.is_equivalent(&known));
        is_advertised || options.listen_peer_urls.iter().any(|url| may_serve(url, &known))
    })
}

/// Whether connections to `known` may arrive at `listener`. Host names are not resolved.
fn may_serve(listener: &Url, known: &Url) -> bool {
    let has_same_port = listener.port() == known.port();
    match (ip_address(listener), ip_address(known)) {
        (Some(bound), Some(dialed)) => has_same_port && (bound.is_unspecified() || bound == dialed),
        (Some(bound), None) => has_same_port && !bound.is_loopback(),
        (None, _) => listener.is_equivalent(known),
    }
}

pub(super) fn ip_address(url: &Url) -> Option<IpAddr> {
    match url.hostname() {
        "localhost" => Some(Ipv4Addr::LOCALHOST.into()),
        host => host.parse().ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEFAULT: &str = "localhost:2380";

    #[test]
    fn only_a_process_that_no_member_reaches_is_a_copy() {
        for (known, advertised, listener, is_reached) in [
            ("10.0.0.1:2380", "10.0.0.1:2380", "172.17.0.2:7000", true),
            ("10.0.0.1:2380", DEFAULT, "10.0.0.1:2380", true),
            ("10.0.0.1:2380", DEFAULT, "0.0.0.0:2380", true),
            ("etcd-0:2380", DEFAULT, "10.0.0.1:2380", true),
            (DEFAULT, DEFAULT, "127.0.0.1:2380", true),
            (DEFAULT, DEFAULT, "127.0.0.1:32380", false),
            ("10.0.0.1:2380", DEFAULT, "0.0.0.0:32380", false),
            ("10.0.0.1:2380", "10.0.0.9:2380", "10.0.0.9:2380", false),
            ("etcd-0:2380", DEFAULT, DEFAULT, false),
        ] {
            let urls = |host| Url::parse_list(&format!("http://{host}")).unwrap();
            let member = Member { peer_urls: vec![format!("http://{known}")], ..Member::default() };
            let options = Options {
                peer_urls: urls(advertised),
                listen_peer_urls: urls(listener),
                ..Options::default()
            };
            assert_eq!(runs_at_address_of(&member, &options), is_reached, "{known} {listener}");
        }
    }
}
