//! v3 discovery.

use e2e::server_under_test;
use harness::pki::{Ca, Profile};
use harness::{Cluster, Port, http_get_at};

use super::{assert_refused, form_three, listen_with_tls, members, service, wait_for_log};

const PASSWORD: &str = "hunter2";

fn set_size(service: &Cluster, token: &str, size: &str) {
    e2e::runtime().block_on(async {
        let client = e2e::connect(service.endpoints()).await;
        client.put(format!("/_etcd/registry/{token}/_config/size"), size).await.unwrap();
    });
}

fn enable_auth(service: &Cluster) {
    e2e::runtime().block_on(async {
        let client = e2e::connect(service.endpoints()).await;
        client.user_add("root", PASSWORD).await.unwrap();
        client.user_grant_role("root", "root").await.unwrap();
        client.auth_enable().await.unwrap();
    });
}

#[test]
fn three_members_form_a_cluster_with_tls_and_authentication() {
    let mut service = service(server_under_test(), &["--bcrypt-cost=4"]);
    let (port, ca) = (Port::take().unwrap(), Ca::new(service.folder(), "ca").unwrap());
    let url = port.url().replace("http", "https");
    let issued = ca.issue("service", &Profile::loopback("service")).unwrap();
    listen_with_tls(service.member(0), &url, &issued);
    service
        .member(0)
        .options
        .arguments
        .push(format!("--trusted-ca-file={}", ca.cert_file.display()));
    service.start().unwrap();
    set_size(&service, "t", "3");
    enable_auth(&service);

    let own = ca.issue("member", &Profile::client("member")).unwrap();
    let flags = [
        "--discovery-token=t".to_owned(),
        format!("--discovery-endpoints={url}"),
        format!("--discovery-cacert={}", ca.cert_file.display()),
        format!("--discovery-cert={}", own.cert_file.display()),
        format!("--discovery-key={}", own.key_file.display()),
        "--discovery-dial-timeout=20s".to_owned(),
        "--discovery-user=root".to_owned(),
    ];
    let mut cluster = members(vec![server_under_test(); 4], &flags);
    let user = format!("--discovery-user=root:{PASSWORD}");
    cluster.member(0).options.arguments.push(user.clone());
    cluster
        .member(1)
        .options
        .arguments
        .extend(["--discovery-password", PASSWORD].map(String::from));
    cluster.member(2).options.variables.push(("ETCD_DISCOVERY_PASSWORD".into(), PASSWORD.into()));

    // A member that is stopped while it waits keeps its place.
    cluster.member(0).spawn().unwrap();
    wait_for_log(cluster.member(0), "waiting for peers from discovery service");
    assert_eq!(cluster.member(0).terminate().unwrap().code, 128 + 15);
    form_three(&mut cluster);

    assert_refused(cluster.member(3), &["--discovery-password=wrong"], "authentication failed");
    assert_refused(cluster.member(3), &[&user], "discovery: cluster is full");
    for member in cluster.members() {
        let log = std::fs::read_to_string(&member.options.log).unwrap();
        assert!(log.contains("[redacted]") && !log.contains(PASSWORD), "{log}");
    }
    let variables = http_get_at(cluster.member(0).address.client, "/debug/vars").unwrap().body;
    assert!(variables.contains("root:[redacted]"), "{variables}");

    // A member with a WAL needs no service.
    drop(service);
    cluster.member(0).kill().unwrap();
    cluster.member(0).start().unwrap();
}

#[test]
fn bad_settings_are_refused_and_an_unreachable_service_is_retried() {
    let mut service = service(server_under_test(), &[]);
    service.start().unwrap();
    set_size(&service, "zero", "0");
    set_size(&service, "t", "1");
    let flags =
        [format!("--discovery-endpoints={}", service.endpoints()[0]), "--discovery-token=t".into()];
    let mut cluster = members(vec![server_under_test()], &flags);
    let member = cluster.member(0);
    for (flag, text) in [
        ("--discovery-token=missing", "discovery: size key not found"),
        ("--discovery-token=zero", "discovery: size key is bad"),
        ("--discovery-cacert=/nonexistent/ca.pem", "/nonexistent/ca.pem"),
        ("--discovery-endpoints=not an address", "is not an endpoint"),
        ("--initial-cluster-state=existing", "discovery URL should not be set when joining"),
        ("--name=a=b", "error setting up initial cluster"),
    ] {
        assert_refused(member, &[flag], text);
    }

    service.member(0).kill().unwrap();
    member.options.arguments.push("--discovery-request-timeout=500ms".to_owned());
    member.spawn().unwrap();
    wait_for_log(member, "retry connecting to discovery service");
    wait_for_log(member, &format!("{}: connection refused", service.endpoints()[0]));
    service.start().unwrap();
    member.wait_ready().unwrap();
}
