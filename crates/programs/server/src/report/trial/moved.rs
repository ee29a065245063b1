//! A member that was restarted at other peer URLs. `--initial-advertise-peer-urls` changes nothing
//! after the first start, so its peers keep dialing the registered ones.

use std::time::Duration;

use config::Config;
use display::shell_word;
use membership::Url;
use node::Node;

/// The default of `--initial-advertise-peer-urls`, which a member may omit once it has data.
pub const DEFAULT_URL: &str = "http://localhost:2380";
/// The wait for the current membership. If all members have moved, none gets ready.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);

/// Gives a starting member time to catch up. Returns `false` if it stops meanwhile.
pub async fn wait_for_membership(node: &Node) -> bool {
    tokio::select! {
        biased;
        () = node.stopped() => false,
        _ = tokio::time::timeout(CATCH_UP_TIMEOUT, node.ready()) => true,
    }
}

/// Logs the command that registers a moved member's URLs.
pub async fn warn_if_moved(config: Config, node: Node) {
    if !wait_for_membership(&node).await {
        return;
    }
    let urls = new_urls(&config, &node);
    if urls.is_empty() {
        return;
    }

    let id = node.member_id();
    let urls = shell_word(urls.join(","));
    tracing::warn!(
        "registered-peer-urls[]" = telemetry::json_strings(registered(&node)),
        command = format!("etcdctl member update {id} --peer-urls={urls}"),
        "the advertised peer URLs are not the registered ones; if this member has moved, its peers \
         cannot dial it until you run the command"
    );
}

/// The advertised peer URLs if the member seems to have moved, and otherwise none.
pub fn new_urls(config: &Config, node: &Node) -> Vec<String> {
    let registered = Url::parse_all(&registered(node)).unwrap_or_default();
    if !has_moved(config, &registered) {
        return Vec::new();
    }
    config.advertise_peer_urls.iter().map(Url::to_string).collect()
}

fn registered(node: &Node) -> Vec<String> {
    let view = node.view();
    let own = node.member_id();
    let member = view.cluster.members().find(|member| member.id == own);
    member.map(|member| member.peer_urls.clone()).unwrap_or_default()
}

/// Whether a registered URL is neither advertised nor listened on. Not if the advertised URL seems
/// to be an omitted flag's default.
fn has_moved(config: &Config, registered: &[Url]) -> bool {
    let advertised = &config.advertise_peer_urls;
    let listeners = &config.listen_peer_urls;
    let is_known = |url| advertised.iter().chain(listeners).any(|it| it.is_equivalent(url));
    let is_omitted =
        advertised != listeners && advertised.iter().all(|url| url.to_string() == DEFAULT_URL);
    !is_omitted && !registered.iter().all(is_known)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_omitted_or_outdated_flag_is_no_move() {
        let old = "http://10.0.0.1:1";
        let new = "http://10.0.0.2:1";
        let any = "http://0.0.0.0:1";
        for (listen, advertise, expected) in [
            (new, new, true),
            (any, new, true),
            (any, old, false),
            (old, new, false),
            (any, DEFAULT_URL, false),
        ] {
            let config = config::from_flags([
                format!("--listen-peer-urls={listen}"),
                format!("--initial-advertise-peer-urls={advertise}"),
            ]);
            let moved = has_moved(&config.unwrap(), &[old.parse().unwrap()]);
            assert_eq!(moved, expected, "{listen} {advertise}");
        }
    }
}
