//! How the console reaches the other members' client listeners, and where it sends a visitor's
//! token.

use std::net::IpAddr;

use client::{Tls, TlsOptions};
use config::Config;
use membership::Url;
use proto::etcdserverpb::Member;

use crate::listen::transport_security::has_certificate;

/// Dials with the client listener's files, as Go's gateway does. `None` if they are unusable, which
/// stops the start unless no listener needs them.
pub fn tls(config: &Config) -> Option<Tls> {
    let given = &config.client_tls.options;
    let options = if config.client_tls.auto && !has_certificate(given) {
        TlsOptions {
            cipher_suites: given.cipher_suites.clone(),
            min_version: given.min_version,
            max_version: given.max_version,
            insecure_skip_verify: true,
            ..TlsOptions::default()
        }
    } else {
        // The allowed names are those of clients.
        TlsOptions {
            allowed_common_names: Vec::new(),
            allowed_hostnames: Vec::new(),
            ..given.clone()
        }
    };
    Tls::load(options).ok()
}

/// The client URLs of `member` that may be dialed. A local URL of a member on another machine, such
/// as the default `localhost`, would reach another program.
pub fn client_urls(member: &Member, needs_tls: bool) -> Vec<String> {
    let parse = |url: &String| url.parse::<Url>().ok();
    let is_neighbor = member.peer_urls.iter().filter_map(parse).all(|url| is_local(&url));
    let is_usable = |url: Url| (url.is_tls() || !needs_tls) && (is_neighbor || !is_local(&url));
    member.client_urls.iter().filter(|url| parse(url).is_some_and(is_usable)).cloned().collect()
}

fn is_local(url: &Url) -> bool {
    let address = url.hostname().parse().map(|address: IpAddr| address.to_canonical());
    url.is_unix()
        || url.hostname().is_empty()
        || url.hostname().eq_ignore_ascii_case("localhost")
        || address.is_ok_and(|address| address.is_loopback() || address.is_unspecified())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_goes_neither_to_another_program_nor_without_tls() {
        let remote = "http://b:2380";
        let local = "http://127.0.0.1:2380";
        for (peer_url, client_url, needs_tls, expected) in [
            (remote, "http://b:2379", false, true),
            (remote, "http://b:2379", true, false),
            (remote, "https://b:2379", true, true),
            (remote, "http://localhost:2379", false, false),
            (remote, "http://0.0.0.0:2379", false, false),
            (remote, "https://[::1]:2379", true, false),
            (remote, "unix://localhost:2379", false, false),
            (local, "http://localhost:2379", false, true),
        ] {
            let peer_urls = vec![peer_url.to_owned()];
            let urls = vec![client_url.to_owned()];
            let member = Member { peer_urls, client_urls: urls, ..Member::default() };
            assert_eq!(!client_urls(&member, needs_tls).is_empty(), expected, "{client_url}");
        }
    }
}
