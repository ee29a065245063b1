//! Two members, each of which trusts only the other's CA.

use std::fs;

use e2e::operator::Shell;
use harness::Port;
use harness::pki::{self, Ca, Profile};

#[test]
fn ca_file_without_the_own_issuer_blocks_a_stop_only_if_it_fails_or_is_new() {
    let shell = Shell::default();
    let folder = shell.folder.path();
    for name in ["a", "b", "stranger"] {
        let ca = Ca::new(folder, &format!("{name}-ca")).unwrap();
        ca.issue(name, &Profile::loopback(name)).unwrap();
    }

    let ports = [(); 2].map(|()| [(); 2].map(|()| Port::take().unwrap()));
    let peer_url = |position: usize| format!("https://127.0.0.1:{}", ports[position][1].number());
    let configure = |position: usize, pair: &str, trusted: &str, more: &str| {
        let name = ["a", "b"][position];
        let client = ports[position][0].url();
        let peer = peer_url(position);
        let text = format!(
            "name: {name}\ninitial-cluster: a={},b={}\nunsafe-no-fsync: true\n\
             listen-client-urls: {client}\nadvertise-client-urls: {client}\n\
             listen-peer-urls: {peer}\ninitial-advertise-peer-urls: {peer}\n\
             peer-transport-security: {{cert-file: {pair}.crt, key-file: {pair}.key, \
             trusted-ca-file: {trusted}-ca.crt, client-cert-auth: true}}\n{more}\n",
            peer_url(0),
            peer_url(1)
        );
        fs::write(folder.join(format!("{name}.yaml")), text).unwrap();
    };
    configure(0, "a", "b", "");
    configure(1, "b", "a", "");
    let _members = ["a", "b"].map(|it| shell.spawn(&format!("exec etcd --config-file={it}.yaml")));

    let doctor = format!("etcdctl --endpoints={} doctor", ports[0][0].url());
    let before_stop = format!("{doctor} --before-stop=a --accept-downtime");
    let expect_safe = || shell.wait_for(&before_stop, |it| it.starts_with("Safe to stop"));
    let expect_refusal = || {
        shell.wait_for(&before_stop, |it| {
            it.starts_with("Do not stop") && it.contains("unknown authority")
        });
    };
    expect_safe();
    assert!(!shell.run(&doctor).out().contains("tls-file-unusable"));

    configure(0, "a", "b", "listen-metrics-urls: http://127.0.0.1:0");
    expect_safe();
    for (pair, trusted) in [("stranger", "b"), ("a", "stranger")] {
        configure(0, pair, trusted, "");
        expect_refusal();
    }

    configure(0, "a", "b", "");
    expect_safe();
    let stranger = fs::read(folder.join("stranger-ca.crt")).unwrap();
    pki::replace(&folder.join("b-ca.crt"), stranger).unwrap();
    expect_refusal();
}
