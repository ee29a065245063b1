//! `MemberPromote` on a follower, which forwards the caller's token to the leader.

use harness::Folder;
use harness::pki::{Ca, Profile};
use prost::Message as _;
use proto::etcdserverpb::StatusResponse;

use super::grpc;
use super::running::{self, Running, https, port};

#[tokio::test]
async fn follower_forwards_a_token_but_not_a_common_name() {
    let folder = Folder::new("promote").unwrap();
    let ca = Ca::new(folder.path(), "ca").unwrap();
    let root = ca.issue("root", &Profile::client("root")).unwrap();
    let key = ca.issue("jwt", &Profile::new("jwt")).unwrap().key_file;
    let (tls_flags, tls_ports, peers) =
        (running::client_tls_flags(&ca), [port(), port()], [port(), port()]);
    let cluster = format!("--initial-cluster=m0={},m1={}", peers[0].url(), peers[1].url());
    let spawn = |(position, peer)| {
        let client = port();
        let flags = [
            format!("--name=m{position}"),
            format!("--listen-client-urls={},{}", client.url(), https(&tls_ports[position])),
            format!("--auth-token=jwt,sign-method=ES256,priv-key={}", key.display()),
            cluster.clone(),
            e2e::STABLE_LEADER.to_owned(),
        ];
        Running::spawn(running::oxetcd(), &[&flags[..], &tls_flags].concat(), client, peer)
    };
    let members: Vec<Running> = peers.into_iter().enumerate().map(spawn).collect();
    let members: Vec<Running> = members.into_iter().map(Running::ready).collect();
    running::enable_auth(&members[0].channel().await).await;

    let mut followers = 0;
    for (member, tls_port) in members.iter().zip(&tls_ports) {
        let token = running::login(&member.channel().await, "root").await.unwrap();
        let channel =
            running::tls_channel(tls_port, running::tls_options(&ca.cert_file, &root)).await;
        let status = grpc::call(&channel, ("Maintenance/Status", "{}"), &[]).await.unwrap();
        let status = StatusResponse::decode(status).unwrap();
        let is_follower = status.header.unwrap().member_id != status.leader;
        followers += usize::from(is_follower);

        // Only the leader looks the member up, after it has authorized the caller.
        let (promote, served) =
            (("Cluster/MemberPromote", r#"{"ID":1}"#), "etcdserver: member not found");
        let with_token = grpc::call(&channel, promote, &[("token", &token)]).await;
        assert_eq!(with_token.unwrap_err(), served);
        let expected = if is_follower { "etcdserver: not leader" } else { served };
        assert_eq!(grpc::call(&channel, promote, &[]).await.unwrap_err(), expected);
    }
    assert_eq!(followers, 1);
}
