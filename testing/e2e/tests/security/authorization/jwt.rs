//! JWT signing methods and key files, and tokens exchanged with Go etcd 3.5.

use std::path::{Path, PathBuf};
use std::time::Duration;

use auth::TokenProvider;
use auth::jwt::{Method, SignError, Stamp};
use aws_lc_rs::encoding::AsDer as _;
use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _, RsaKeyPair,
};
use client::Channel;
use e2e::gateway_client::{self, Server};
use e2e::operator::Shell;
use env::{Clock as _, RealClock, RealDisk, WallTime};
use harness::pki::{self, Ca, KeyType, Profile, encode_pem};
use harness::poll::DEADLINE;
use harness::{Folder, Port};
use rcgen::PublicKeyData as _;

use super::grpc;
use super::running::{self, Running, enable_auth, go_etcd, login, oxetcd, port};

const INVALID_TOKEN: &str = "etcdserver: invalid auth token";
const OUTDATED: Option<&str> = Some("etcdserver: revision of auth store is old");

fn key_type(method: &str) -> Option<KeyType> {
    match method {
        "ES256" => Some(KeyType::P256),
        "ES384" => Some(KeyType::P384),
        "ES512" => Some(KeyType::P521),
        "EdDSA" => Some(KeyType::Ed25519),
        _ => (!method.starts_with("HS")).then_some(KeyType::Rsa2048),
    }
}

fn write(folder: &Folder, name: &str, contents: impl AsRef<[u8]>) -> PathBuf {
    let path = folder.path().join(name);
    std::fs::write(&path, contents).unwrap();
    path
}

fn spec(method: &str, private: Option<&Path>, public: Option<&Path>) -> String {
    let option = |name, path: Option<&Path>| {
        path.map(|path| format!(",{name}={}", path.display())).unwrap_or_default()
    };
    format!("jwt,sign-method={method}{}{}", option("priv-key", private), option("pub-key", public))
}

async fn start_with_users(program: PathBuf, spec: &str) -> (Running, Channel) {
    let flags = [format!("--auth-token={spec}"), "--heartbeat-interval=20".to_owned()];
    let running = Running::start(program, &flags);
    let channel = running.channel().await;
    enable_auth(&channel).await;
    (running, channel)
}

async fn put(channel: &Channel, token: &str, key: &str) -> Result<(), String> {
    let request = format!(r#"{{"key":"{key}"}}"#);
    grpc::call(channel, ("KV/Put", &request), &[("token", token)]).await.map(drop)
}

#[tokio::test]
#[ignore = "long run"]
async fn tokens_are_interchangeable_with_go_for_every_method() {
    let folder = Folder::new("jwt").unwrap();
    let ca = Ca::new(folder.path(), "ca").unwrap();
    let issue = |name, key| ca.issue(name, &Profile::new("jwt").key(key)).unwrap();
    let rsa = issue("rsa", KeyType::Rsa2048);
    let secret = write(&folder, "secret", "a secret that ends with a newline\n");
    for method in Method::ALL.map(Method::name) {
        let pair = key_type(method)
            .map(|key| if key == KeyType::Rsa2048 { rsa.clone() } else { issue(method, key) });
        let spec = match &pair {
            Some(pair) => spec(method, Some(&pair.key_file), Some(&pair.cert_file)),
            None => spec(method, Some(&secret), None),
        };
        // etcd 3.5 has no EdDSA. Another oxetcd cluster accepts the token only if it issues none.
        let (other, directions) = if method == "EdDSA" {
            let verifying = self::spec(method, None, pair.as_ref().map(|pair| &*pair.cert_file));
            (start_with_users(oxetcd(), &verifying).await, &[(0, 1)][..])
        } else {
            (start_with_users(go_etcd(), &spec).await, &[(0, 1), (1, 0)][..])
        };
        let servers = [start_with_users(oxetcd(), &spec).await, other];
        for &(issuer, verifier) in directions {
            let token = login(&servers[issuer].1, "alice").await.unwrap();
            let verifier = &servers[verifier].1;
            assert_eq!(put(verifier, &token, "app/key").await, Ok(()), "{method} from {issuer}");
            let denied = put(verifier, &token, "private").await.unwrap_err();
            assert_eq!(denied, "etcdserver: permission denied", "{method} from {issuer}");
        }
    }
}

#[tokio::test]
async fn revision_expiry_and_verify_only_rules_match_go() {
    let folder = Folder::new("jwt").unwrap();
    let pair = Ca::new(folder.path(), "ca").unwrap().issue("jwt", &Profile::new("jwt")).unwrap();
    let signing = spec("ES256", Some(&pair.key_file), None);
    let (_issuer, issuer) = start_with_users(oxetcd(), &signing).await;
    let (alice, root) =
        (login(&issuer, "alice").await.unwrap(), login(&issuer, "root").await.unwrap());
    let (_expiring, expiring) = start_with_users(oxetcd(), &format!("{signing},ttl=-1s")).await;
    let expired = login(&expiring, "alice").await.unwrap();
    for program in [go_etcd(), oxetcd()] {
        let verifying = spec("ES256", None, Some(&pair.cert_file));
        let (_running, channel) = start_with_users(program, &verifying).await;
        assert_eq!(login(&channel, "alice").await, Err(SignError::VerifyOnly.to_string()));
        assert_eq!(put(&channel, &alice, "app/key").await, Ok(()));
        assert_eq!(put(&channel, &expired, "app/key").await.unwrap_err(), INVALID_TOKEN);
        // Each change raises the auth revision, which matters for keys but not for administration.
        for role in [r#"{"name":"one"}"#, r#"{"name":"two"}"#] {
            grpc::call(&channel, ("Auth/RoleAdd", role), &[("token", &root)]).await.unwrap();
        }
        for token in [&alice, &root] {
            let stale = put(&channel, token, "app/key").await.unwrap_err();
            assert_eq!(stale, "etcdserver: revision of auth store is old");
        }
    }
    assert_eq!(put(&issuer, &format!("Bearer {alice}"), "app/key").await, Ok(()));
}

/// The error message of a call through the JSON gateway.
fn refusal(member: &impl Server, token: &str, path: &str, body: &str) -> Option<String> {
    let header = format!("Authorization: {token}");
    let (_, response) = gateway_client::post(member, path, &[&header], body);
    let message = response.get("message").or_else(|| response["error"].get("message"));
    message.map(|message| message.as_str().unwrap().to_owned())
}

#[test]
fn administrators_token_outlives_other_changes_and_restarts_but_not_its_password() {
    let folder = Folder::new("jwt").unwrap();
    let secret = write(&folder, "secret", "a secret");
    let flag = format!("--auth-token={}", spec("HS256", Some(&secret), None));
    let mut member = gateway_client::start("jwt", &[&flag, "--bcrypt-cost=4"]);
    gateway_client::enable_auth(&member, "old");

    let restart = |member: &mut e2e::Member| {
        // A graceful stop leaves no entry to apply again, so the member has only the rows.
        member.terminate();
        member.start();
    };

    let token = gateway_client::root_token(&member, "old");
    for role in [r#"{"name":"one"}"#, r#"{"name":"two"}"#] {
        assert_eq!(refusal(&member, &token, "/v3/auth/role/add", role), None);
    }
    restart(&mut member);
    let change = r#"{"name":"root","password":"new"}"#;
    assert_eq!(refusal(&member, &token, "/v3/auth/user/changepw", change), None);

    for _ in 0..2 {
        for (path, body) in [
            ("/v3/maintenance/snapshot", "{}"),
            ("/v3/auth/user/changepw", change),
            ("/v3/cluster/member/list", "{}"),
        ] {
            assert_eq!(refusal(&member, &token, path, body).as_deref(), OUTDATED, "{path}");
        }
        let new_token = gateway_client::root_token(&member, "new");
        assert_eq!(refusal(&member, &new_token, "/v3/auth/user/list", "{}"), None);
        restart(&mut member);
    }
}

/// The new cluster has the old one's IDs, and passes through the token's auth revision.
#[test]
fn token_ends_with_its_password_on_a_restored_or_wiped_cluster() {
    let mut shell = Shell::default();
    let ports = [Port::take().unwrap(), Port::take().unwrap()];
    let [client, peer] = ports.each_ref().map(Port::url);
    let member = format!("127.0.0.1:{}", ports[0].number());
    let cluster = format!("--initial-cluster=default={peer} --initial-advertise-peer-urls={peer}");
    shell.setup = format!("export ETCDCTL_ENDPOINTS={client}");
    shell.ok("printf secret >secret");

    let start = |password: &str| {
        let process = shell.spawn(&format!(
            "exec env ETCD_ROOT_PASSWORD={password} etcd {cluster} --listen-peer-urls={peer} \
             --listen-client-urls={client} --advertise-client-urls={client} --bcrypt-cost=4 \
             --auth-token=jwt,sign-method=HS256,priv-key=secret"
        ));
        shell.wait_for(&format!("etcdctl --user=root:{password} user list"), |it| it == "root\n");
        process
    };
    let assert_refused_at_each_revision = |token: &str, password: &str| {
        for role in 0..5 {
            for (path, body) in [
                ("/v3/auth/user/list", "{}"),
                ("/v3/maintenance/snapshot", "{}"),
                ("/v3/auth/user/changepw", r#"{"name":"root","password":"old"}"#),
            ] {
                assert_eq!(refusal(&member, token, path, body).as_deref(), OUTDATED, "{path}");
            }
            shell.ok(&format!("etcdctl --user=root:{password} role add {role}"));
        }
    };

    let original = start("old");
    shell.ok("etcdctl --user=root:old snapshot save saved.db");
    shell.ok("for role in a b c; do etcdctl --user=root:old role add $role; done");
    let token = gateway_client::root_token(&member, "old");
    drop(original);

    shell.ok(&format!("rm -r default.etcd; etcdutl snapshot restore saved.db {cluster}"));
    let restored = start("old");
    assert_eq!(refusal(&member, &token, "/v3/auth/user/list", "{}"), None);
    shell.ok("echo new | etcdctl --user=root:old user passwd root --interactive=false");
    assert_refused_at_each_revision(&token, "new");
    drop(restored);

    shell.ok("rm -r default.etcd");
    let _wiped = start("other");
    assert_refused_at_each_revision(&token, "other");
}

/// After etcd 3.4, each member has another hash of the same password.
#[test]
fn token_with_another_hash_counts_only_from_this_cluster_since_the_start() {
    let folder = Folder::new("jwt").unwrap();
    let spec = spec("HS256", Some(&write(&folder, "secret", "a secret")), None);
    let before_start = RealClock::new().wall();
    let member =
        gateway_client::start("jwt", &[&format!("--auth-token={spec}"), "--bcrypt-cost=4"]);
    gateway_client::enable_auth(&member, "old");

    let jwt = load(&spec).unwrap().jwt().unwrap();
    let own = gateway_client::root_token(&member, "old");
    let revision = jwt.verify(before_start, &own).unwrap().revision;
    let of_peer = Stamp { password: "other".to_owned(), ..Stamp::of(&own).unwrap() };
    let list_users = |stamp: &Stamp, revision| {
        let token = jwt.sign(of_peer.issued, &auth::Identity::root(revision), Some(stamp)).unwrap();
        refusal(&member, &token, "/v3/auth/user/list", "{}")
    };
    assert_eq!(list_users(&of_peer, revision), None);

    let of_other_cluster = Stamp { cluster: types::ClusterId(1), ..of_peer.clone() };
    let of_earlier_run = Stamp { issued: before_start, ..of_peer.clone() };
    assert_eq!(list_users(&of_other_cluster, revision).as_deref(), OUTDATED);
    assert_eq!(list_users(&of_earlier_run, revision).as_deref(), OUTDATED);
    assert_eq!(list_users(&of_peer, revision + 1).as_deref(), OUTDATED);

    let change = r#"{"name":"root","password":"new"}"#;
    assert_eq!(refusal(&member, &own, "/v3/auth/user/changepw", change), None);
    assert_eq!(list_users(&of_peer, revision).as_deref(), OUTDATED);
}

fn load(spec: &str) -> Result<TokenProvider, String> {
    TokenProvider::new(spec, Duration::ZERO, &RealDisk).map_err(|error| error.to_string())
}

/// The encodings of one key pair, as PEM: those of the private key, and those of the public key.
fn key_forms(kind: KeyType) -> (Vec<String>, Vec<String>) {
    let key = pki::generate(kind).unwrap();
    let certificate = rcgen::CertificateParams::default().self_signed(&key).unwrap().pem();
    let mut private = vec![key.serialize_pem(), encode_pem("ANY LABEL", key.serialized_der())];
    let mut public = vec![encode_pem("PUBLIC KEY", &key.subject_public_key_info()), certificate];
    if kind == KeyType::Rsa2048 {
        // PKCS#8 wraps the PKCS#1 key in 26 bytes.
        private.push(encode_pem("RSA PRIVATE KEY", &key.serialized_der()[26..]));
        let pair = RsaKeyPair::from_pkcs8(key.serialized_der()).unwrap();
        public.push(encode_pem("RSA PUBLIC KEY", pair.public_key().as_ref()));
    }
    if kind == KeyType::P256 {
        let pair = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, key.serialized_der());
        let sec1 =
            encode_pem("EC PRIVATE KEY", pair.unwrap().private_key().as_der().unwrap().as_ref());
        private.push(format!("a comment\n{}{sec1}", encode_pem("EC PARAMETERS", b"curve")));
        private.push(sec1);
    }
    (private, public)
}

#[test]
fn every_key_form_loads() {
    let folder = Folder::new("jwt").unwrap();
    let identity = auth::Identity::root(5);
    for method in ["RS256", "ES256", "ES384", "ES512", "EdDSA"] {
        let (private_forms, public_forms) = key_forms(key_type(method).unwrap());
        for private in &private_forms {
            for public in &public_forms {
                let (private, public) =
                    (write(&folder, "key", private), write(&folder, "pub", public));
                let signer = load(&spec(method, Some(&private), Some(&public))).unwrap();
                let token = signer.jwt().unwrap().sign(WallTime(0), &identity, None).unwrap();
                let verifier = load(&spec(method, None, Some(&public))).unwrap().jwt().unwrap();
                assert_eq!(verifier.verify(WallTime(0), &token).as_ref(), Ok(&identity));
            }
        }
    }
}

#[test]
fn unusable_keys_are_reported_with_file_and_reason() {
    let folder = Folder::new("jwt").unwrap();
    let ((private, public), (_, other_public)) =
        (key_forms(KeyType::P256), key_forms(KeyType::P256));
    let legacy_encrypted =
        private[0].replacen("\n", "\nProc-Type: 4,ENCRYPTED\nDEK-Info: X,00\n\n", 1);
    let rsa_1024 = [b"\x30\x81\x89\x02\x81\x81\x00", &[0xc5; 128][..], b"\x02\x03\x01\x00\x01"];
    let truncated = &private[0][..100];
    for (method, option, contents, reason) in [
        ("HS256", "priv-key", "", "the file is empty"),
        ("ES256", "priv-key", "text", "not in PEM format"),
        ("ES256", "priv-key", truncated, "not in PEM format"),
        ("ES256", "priv-key", &legacy_encrypted, "the key is encrypted"),
        ("RS256", "priv-key", &encode_pem("ENCRYPTED PRIVATE KEY", b"x"), "the key is encrypted"),
        ("ES256", "priv-key", &public[0], "needs an ECDSA P-256 private key"),
        ("ES384", "priv-key", &private[0], "needs an ECDSA P-384 private key"),
        ("EdDSA", "priv-key", &private[0], "needs an Ed25519 private key"),
        ("PS256", "priv-key", &private[0], "needs an RSA private key"),
        ("ES256", "pub-key", &private[0], "needs an ECDSA P-256 public key or certificate"),
        ("ES512", "pub-key", &public[1], "needs an ECDSA P-521 public key or certificate"),
        ("RS256", "pub-key", &public[1], "needs an RSA public key or certificate"),
        (
            "RS256",
            "pub-key",
            &encode_pem("RSA PUBLIC KEY", &rsa_1024.concat()),
            "2048 to 8192 bits",
        ),
        ("HS256", "priv-key", &"x".repeat(2 << 20), "larger than 1 MiB"),
    ] {
        let path = write(&folder, "bad.pem", contents).display().to_string();
        let error = load(&format!("jwt,sign-method={method},{option}={path}")).err().unwrap();
        assert!(error.contains(&path) && error.contains(reason), "{error}, not {reason}");
    }
    let (private, public) =
        (write(&folder, "a.key", &private[0]), write(&folder, "b.pub", &other_public[0]));
    let error = load(&spec("ES256", Some(&private), Some(&public))).err().unwrap();
    assert!(["don't match", "a.key", "b.pub"].iter().all(|part| error.contains(part)), "{error}");
}

#[test]
fn missing_key_stops_the_start() {
    let folder = Folder::new("jwt").unwrap();
    let missing = folder.path().join("missing.key");
    let flags = [format!("--auth-token={}", spec("RS256", Some(&missing), None))];
    let mut running = Running::spawn(running::oxetcd(), &flags, port(), port());
    assert_eq!(running.server.wait(DEADLINE).unwrap().unwrap().code, 1);
    let log = running.server.log();
    assert!(log.contains(&format!("{}: No such file or directory", missing.display())), "{log}");
}
