//! The repair routes serve members and nothing else, with TLS and without.

use std::net::Ipv4Addr;
use std::os::unix::fs::FileExt;

use bytes::Bytes;
use harness::pki::Profile;
use harness::{oxetcd, poll};
use http::{Method, Response, StatusCode};

use e2e::http_client::{HttpClient, connector};
use e2e::kubeadm::Etcd;

/// A loopback address that is in no member's peer URL.
const STRANGER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 9);
const SECRET: &str = "a value that only members may copy;";
const REFUSAL: &str = "refused a repair request";

fn start(mut etcd: Etcd, flags: &[&str]) -> Etcd {
    for index in 0..3 {
        let flags = flags.iter().chain([&e2e::STABLE_LEADER]);
        etcd.cluster.member(index).options.arguments.extend(flags.map(ToString::to_string));
    }
    etcd.cluster.start().unwrap();
    etcd.etcdctl_eventually(0, &["put", "secret", &SECRET.repeat(1000)]);
    etcd
}

fn programs() -> Vec<std::path::PathBuf> {
    vec![oxetcd().unwrap().join("etcd"); 3]
}

fn send(client: &HttpClient, method: Method, path: &str, body: &str) -> Response<Bytes> {
    tokio::runtime::Runtime::new().unwrap().block_on(client.send(method, path, body)).unwrap()
}

fn count_logged(etcd: &Etcd, index: usize, message: &str) -> usize {
    let log = etcd.cluster.members()[index].log();
    log.iter().filter(|line| line.message.starts_with(message)).count()
}

/// Checks that `member` can copy the database of the first member and `stranger` cannot, even
/// with the cluster id and the id of that copy.
fn assert_only_members_are_served(etcd: &Etcd, mut member: HttpClient, mut stranger: HttpClient) {
    let members = send(&stranger, Method::GET, "/members", "");
    let cluster_id = members.headers()["x-etcd-cluster-id"].to_str().unwrap();
    for client in [&mut member, &mut stranger] {
        client.headers.push(("x-etcd-cluster-id", cluster_id.to_owned()));
    }
    let copy = send(&member, Method::POST, "/members/copies", "settled 1");
    assert_eq!(copy.status(), StatusCode::OK, "{copy:?}");
    let id = u64::from_le_bytes(*copy.body().first_chunk().unwrap());
    let piece = format!("/members/copies/{id:x}/0");
    let data = send(&member, Method::GET, &piece, "").into_body();
    assert!(data.windows(SECRET.len()).any(|window| window == SECRET.as_bytes()));

    let before = count_logged(etcd, 0, REFUSAL);
    let requests = [
        (Method::POST, "/members/copies"),
        (Method::POST, "/members/%63opies"),
        (Method::GET, &piece),
        (Method::GET, "/members/entries/5"),
    ];
    for (method, path) in &requests {
        let response = send(&stranger, method.clone(), path, "any 1");
        assert_eq!(response.status(), StatusCode::FORBIDDEN, "{path}");
        assert_eq!(response.body(), "the caller is not a member of this cluster\n");
    }
    assert_eq!(count_logged(etcd, 0, REFUSAL) - before, requests.len());
}

/// Corrupts the database of the running third member, and checks that the same process repairs it.
fn assert_repairs_itself(etcd: &mut Etcd) {
    // Later keys move the value to a page that the next start does not read.
    for key in ["a", "b", "c", "d", "e", "f"] {
        etcd.etcdctl_eventually(2, &["put", key, &"v".repeat(3000)]);
    }
    // The restart commits the value to the file and empties the page cache.
    let member = etcd.cluster.member(2);
    member.terminate().unwrap();
    member.start().unwrap();
    let path = member.options.data_dir.join("member/snap/db");
    let content = std::fs::read(&path).unwrap();
    let file = std::fs::OpenOptions::new().write(true).open(&path).unwrap();
    for (offset, window) in (0..).zip(content.windows(SECRET.len())) {
        if window == SECRET.as_bytes() {
            file.write_all_at(b"#", offset).unwrap();
        }
    }
    // Defragmentation reads every page. Its result depends on whether etcdctl retries in time.
    etcd.etcdctl(2, &["defrag"]);
    poll::until("a repair", || count_logged(etcd, 2, "repaired corrupt data") == 1);
    let value = etcd.etcdctl_eventually(2, &["get", "secret", "--print-value-only"]);
    assert_eq!(value.trim_end(), SECRET.repeat(1000));
    etcd.etcdctl_eventually(2, &["put", "after", "repair"]);
    assert_eq!(count_logged(etcd, 2, "Running: "), 2, "the repair started the program again");
    assert_eq!(etcd.cluster.member(2).terminate().unwrap().code, 143);
}

#[test]
fn without_tls_the_source_address_identifies_a_member() {
    let mut etcd = start(Etcd::plain(programs()), &[]);
    let member = HttpClient::new(etcd.cluster.members()[0].address.peer, None);
    let stranger = HttpClient { source: STRANGER, ..member.clone() };
    assert_only_members_are_served(&etcd, member, stranger);
    assert_repairs_itself(&mut etcd);
}

#[test]
fn with_tls_a_certificate_identifies_a_member_behind_nat() {
    let mut etcd = start(Etcd::kubeadm(programs()), &["--peer-skip-client-san-verification"]);
    let client = |name, profile| {
        let identity = etcd.ca.issue(name, &profile).unwrap();
        let tls = connector(&etcd.ca.cert_file, Some(&identity));
        let server = etcd.cluster.members()[0].address.peer;
        HttpClient { source: STRANGER, ..HttpClient::new(server, Some(tls)) }
    };
    let member = client("member", Profile::loopback("m2"));
    // The same CA signs kubeadm's client certificates, so these pass the handshake.
    for profile in [Profile::client("m2"), Profile::new("other").hosts(&["127.0.0.9"])] {
        assert_only_members_are_served(&etcd, member.clone(), client("stranger", profile));
    }
    assert_repairs_itself(&mut etcd);
}
