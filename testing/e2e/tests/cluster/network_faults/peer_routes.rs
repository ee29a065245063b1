//! The check of a caller's address on the peer routes, while the members' names do not resolve.

use std::net::Ipv4Addr;

use anyhow::ensure;
use e2e::http_client::HttpClient;
use http::{Method, StatusCode};

use super::site::{PEER_PORT, Site, address};
use super::subject::Subject;
use super::{Case, Fault};

const DIGEST: &str = "/members/digest";
const COPIES: &str = "/members/copies";
/// The method is checked after the caller, and no route has the one that this test uses.
const ADMITTED: StatusCode = StatusCode::METHOD_NOT_ALLOWED;
/// An address that is in no member's peer URL, such as that of a NAT gateway.
const STRANGER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 9);

/// Waits until the leader responds with `expected` to a new connection from `source`.
#[track_caller]
fn wait_for_status(site: &Site, source: Ipv4Addr, path: &str, expected: StatusCode) {
    let leader = (address(site.leader), PEER_PORT).into();
    let client = HttpClient { source, ..HttpClient::new(leader, None) };
    let responded = site.eventually(async || {
        let status = client.send(Method::PUT, path, "").await?.status();
        ensure!(status == expected, "{path} from {source}: {status}");
        Ok(())
    });
    responded.unwrap();
}

#[test]
#[ignore = "needs root, for network and mount namespaces"]
fn only_digests_are_served_to_a_members_last_known_address() {
    // The subject gives the site three members.
    let case = Case { has_tls: false, ..Case::new(Fault::UnknownNames, &[Subject::Leases]) };
    let mut site = Site::start(case);
    let member = address(site.follower);
    wait_for_status(&site, member, DIGEST, ADMITTED);

    Fault::UnknownNames.inject(&mut site);
    wait_for_status(&site, member, DIGEST, ADMITTED);
    wait_for_status(&site, member, COPIES, StatusCode::FORBIDDEN);
    wait_for_status(&site, STRANGER, DIGEST, StatusCode::FORBIDDEN);

    Fault::SilentNameServer.inject(&mut site);
    wait_for_status(&site, member, DIGEST, ADMITTED);
    wait_for_status(&site, STRANGER, DIGEST, StatusCode::SERVICE_UNAVAILABLE);

    site.cluster.member(site.follower).kill().unwrap();
    wait_for_status(&site, member, DIGEST, StatusCode::SERVICE_UNAVAILABLE);
}
