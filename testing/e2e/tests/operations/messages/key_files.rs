//! Files with keys, certificates and revocations, of which only a part can be used.

use std::net::TcpListener;

use e2e::operator::curl;

use super::{START, assert_has, log, set_up, start};

const NEW_KEY: &str = "openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256";

#[test]
fn the_jwt_rotation_works_with_pub_key_set() {
    let (shell, ports) = set_up();
    shell.ok("cd pki/a; cp tls/jwt.pub old.pub; sed -i 's/,priv-key/,pub-key=old.pub&/' etcd.yaml");
    let member = start(&shell, START);
    shell.ok("etcdctl user add root:pw; etcdctl auth enable");
    let post = |path: &str| {
        format!(
            "{} https://127.0.0.1:{}/v3/auth/{path}",
            curl("pki/a/tls/server"),
            ports[0].number()
        )
    };
    let use_new_token = || {
        let login = shell.run(&(post("authenticate") + r#" -d '{"name":"root","password":"pw"}'"#));
        let login: serde_json::Value = serde_json::from_str(&login.out()).unwrap();
        format!("{} -d '' -H Authorization:{}", post("user/list"), login["token"])
    };
    let old = use_new_token();
    // Each self-check reloads the keys.
    let step = |line: &str| shell.ok(&format!("cd pki/a/tls; {line}; etcdctl doctor || true"));
    step(&format!("{NEW_KEY} >new.key; openssl pkey -pubout <new.key | tee new.pub >>jwt.pub"));
    step("mv new.key jwt.key");
    assert_has(&shell.run(&old).out(), &["users"]);
    step("mv new.pub jwt.pub");
    assert_has(&shell.run(&old).out(), &["invalid auth token"]);
    let new = use_new_token();
    drop(member);
    let _member = start(&shell, START);
    assert_has(&shell.run(&new).out(), &["users"]);
    assert_has(&log(&shell), &["ignored the JWT option pub-key"]);
}

#[test]
fn no_part_of_a_revocation_list_is_dropped_silently() {
    let (shell, ports) = set_up();
    // The member exits after it has read the list.
    let _taken = TcpListener::bind(("127.0.0.1", ports[0].number())).unwrap();
    shell.ok("cp pki/a/tls/revoked.crl list");
    for (content, is_whole) in [
        ("sed 's/^/  /' list", true),
        ("cat list; sed 's/^/  /' list", true),
        (r"printf '\xef\xbb\xbf'; cat list", true),
        ("openssl crl -text -in list; sed 's/^/# /' list", true),
        ("cat list; openssl crl -in list -outform DER", false),
        ("cat list; tail -n +2 list", false),
    ] {
        let log = shell.run(&format!("({content}) >pki/a/tls/revoked.crl; {START}")).err();
        assert_has(&log, &["address already in use"]);
        assert_eq!(log.contains("ignored a part of a CRL file"), !is_whole, "{content}: {log}");
    }
}

#[test]
fn unused_parts_of_certificate_and_key_files_are_logged() {
    let (shell, _ports) = set_up();
    shell.ok(&format!(
        "cd pki/a/tls; {NEW_KEY} | tee -a server.key >>jwt.key
         head -2 jwt.pub >part; cat part >>jwt.pub
         sed '2s/./!/' peer-ca.crt >>client-ca.crt
         sed 's/CERT/TRUSTED &/' peer-ca.crt >>peer.crt
         cat peer.key >>server.crt"
    ));
    let _member = start(&shell, START);
    let log = log(&shell);
    let warnings = String::from_iter(log.lines().filter(|it| it.contains(r#""msg":"ignored a"#)));
    assert_has(&warnings, &["server.key", "jwt.key", "jwt.pub", "client-ca.crt", "peer.crt"]);
    assert!(!warnings.contains("server.crt") && !warnings.contains("peer.key"), "{warnings}");
}
