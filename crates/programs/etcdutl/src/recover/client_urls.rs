//! Where a recovered member listens for clients.
//!
//! The data has only the advertised URLs. A permanent learner advertises a voter's, and may still do
//! so after its own promotion or that voter's removal.

use std::net::IpAddr;

use membership::{Member, Url};

/// etcd's default, for a member whose URLs suggest nothing better.
const DEFAULT_URL: &str = "http://localhost:2379";

/// The URLs at which `member`, one of `all`, serves clients: those that it advertises and has not
/// borrowed, or else a new one.
pub fn own(member: &Member, all: &[&Member]) -> Vec<String> {
    let mut urls = member.attributes.client_urls.clone();
    urls.retain(|url| !is_borrowed(url, member, all));
    if urls.is_empty() {
        urls.push(beside_peer_url(member).unwrap_or_else(|| DEFAULT_URL.to_owned()));
    }
    urls
}

/// Whether `member` seems to advertise `url` on behalf of another member, current or removed.
fn is_borrowed(url: &String, member: &Member, all: &[&Member]) -> bool {
    // Members with equal ranks all keep the URL, like those that each advertise `localhost`.
    let rank = |it: &Member| (it.is_learner, distance(url, it).unwrap_or(u16::MAX));
    let mut sharing = all.iter().filter(|it| it.attributes.client_urls.contains(url));

    let has_one_host =
        |it: &Member| it.attributes.client_urls.iter().any(|url| distance(url, it).is_some());
    // Another host is a removed voter's, unless the cluster has a separate network for clients.
    let is_orphan = member.is_learner
        && !has_one_host(member)
        && url.parse().is_ok_and(|url| !is_local(&url))
        && all.iter().all(|it| it.is_learner || has_one_host(it));

    is_orphan || sharing.any(|other| rank(other) < rank(member))
}

/// How far the port of `url` is from a peer port of `member`; `None` if the hosts differ.
fn distance(url: &str, member: &Member) -> Option<u16> {
    let url: Url = url.parse().ok()?;
    let peers = member.peer_urls.iter().filter_map(|peer| peer.parse::<Url>().ok());
    let near =
        peers.filter(|it| it.hostname() == url.hostname() || (is_local(it) && is_local(&url)));
    near.filter_map(|peer| Some(port(&peer)?.abs_diff(port(&url)?))).min()
}

/// The port below the peer port, as in etcd's defaults. A cluster that serves only local clients
/// gets no listener on the network.
fn beside_peer_url(member: &Member) -> Option<String> {
    let first = |urls: &[String]| urls.first()?.parse::<Url>().ok().filter(|url| !url.is_unix());
    let client = first(&member.attributes.client_urls)?;
    let peer = first(&member.peer_urls)?;
    let host = if is_local(&client) { client.hostname() } else { peer.hostname() };
    let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    Some(format!("{}://{host}:{}", client.scheme(), port(&peer)?.checked_sub(1)?))
}

fn port(url: &Url) -> Option<u16> {
    url.port().parse().ok()
}

fn is_local(url: &Url) -> bool {
    let host = url.hostname();
    url.is_unix() || host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use membership::Attributes;
    use types::MemberId;

    use super::*;

    #[test]
    fn a_member_listens_only_at_its_own_address() {
        let member = |(peer, client): (&str, &str), is_learner| Member {
            id: MemberId(1),
            peer_urls: vec![format!("http://{peer}")],
            is_learner,
            attributes: Attributes {
                name: String::new(),
                client_urls: vec![format!("https://{client}")],
            },
        };
        // The peer and client addresses of a voter and of another member.
        for (voter, other, is_learner, expected) in [
            (("a:80", "a:79"), ("b:80", "b:1"), true, "b:1"),
            (("a:80", "a:79"), ("b:80", "a:79"), true, "b:79"),
            (("a:80", "a:79"), ("[fd00::1]:80", "a:79"), false, "[fd00::1]:79"),
            (("a:80", "a:79"), ("a:90", "a:79"), false, "a:89"),
            (("a:80", "a:79"), ("b:80", "removed:79"), true, "b:79"),
            (("a:80", "public-a:79"), ("b:80", "public-b:79"), true, "public-b:79"),
            (("a:80", "localhost:1"), ("b:80", "localhost:1"), false, "localhost:1"),
            (("a:80", "localhost:79"), ("b:80", "localhost:79"), true, "localhost:79"),
        ] {
            let all = [&member(voter, false), &member(other, is_learner)];
            assert_eq!(own(all[0], &all), all[0].attributes.client_urls);
            assert_eq!(own(all[1], &all), [format!("https://{expected}")]);
        }
    }
}
