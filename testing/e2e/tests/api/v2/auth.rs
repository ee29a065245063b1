//! v2 auth: users, roles, the guest, basic auth and certificate names.

use e2e::http_client::{HttpClient, connector};
use e2e::{Member, require_oxetcd, runtime, server_under_test};
use harness::pki::{Ca, Profile};
use harness::{Folder, Port};
use serde_json::json;

use super::client::{Client, Pair, start};

const MANAGEMENT: &str = r#"
GET /v2/auth/enable
GET /v2/auth/users
GET /v2/auth/roles/
PUT /v2/auth/enable
DELETE /v2/auth/enable
POST /v2/auth/users
POST /v2/auth/roles/r
GET /v2/auth/users/a/b
GET /v2/auth/users/alice
DELETE /v2/auth/users/alice
PUT /v2/auth/users/alice {
PUT /v2/auth/users/alice {"user":"bob"}
PUT /v2/auth/users/alice {"user":"alice"}
PUT /v2/auth/users/alice {"user":"alice","grant":["r"]}
PUT /v2/auth/users/alice {"User":"alice","PASSWORD":"a","grant":null} trailing
PUT /v2/auth/users/alice {"user":"alice"}
PUT /v2/auth/users/alice {"user":"alice"}
PUT /v2/auth/users/alice {"user":"alice","password":"a","roles":["r"]}
PUT /v2/auth/users/alice {"user":"alice","roles":["r"],"grant":["r"]}
PUT /v2/auth/users/alice {"user":"alice","grant":["r","missing"]}
PUT /v2/auth/users/alice {"user":"alice","grant":["r"]}
PUT /v2/auth/users/alice {"user":"alice","revoke":["other"]}
PUT /v2/auth/users/b%3Cb {"user":"b<b","password":"b","roles":["root"]}
PUT /v2/auth/roles/r {"role":"x"}
PUT /v2/auth/roles/r {"role":"r","grant":{"kv":{"read":["/a"]}}}
PUT /v2/auth/roles/r {"role":"r","permissions":{"kv":{"read":["/r/*","/one"]}},"grant":{}}
PUT /v2/auth/roles/r {"role":"r"}
GET /v2/auth/roles/r
PUT /v2/auth/roles/r {"role":"r","grant":{"kv":{"write":["/r/w*","/one"]}}}
PUT /v2/auth/roles/r {"role":"r","grant":{"kv":{"write":["/one"]}}}
PUT /v2/auth/roles/r {"role":"r","revoke":{"kv":{"read":["/ungranted"]}}}
PUT /v2/auth/roles/r {"role":"r","permissions":{"kv":{"read":[""]}},"grant":{"kv":{"read":[""]}}}
PUT /v2/auth/roles/root {"role":"root"}
DELETE /v2/auth/roles/root
DELETE /v2/auth/roles/missing
GET /v2/auth/users/alice
GET /v2/auth/users
PUT /v2/auth/users/alice {"user":"alice","revoke":["missing"]}
GET /v2/auth/users/alice/
PUT /v2/auth/users/root {"user":"root","password":"r"}
PUT /v2/auth/enable
GET /v2/auth/enable
"#;

const PERMISSIONS: &str = r#"
GET /v2/auth/users
DELETE /v2/auth/enable
DELETE /v2/members/1
PUT /v2/keys/guest value=1
root:r@ PUT /v2/auth/enable
root:r@ GET /v2/auth/roles
root:r@ DELETE /v2/auth/users/root
root:r@ PUT /v2/auth/roles/guest {"role":"guest","revoke":{"kv":{"write":["/*"]}}}
PUT /v2/keys/guest value=2
GET /v2/keys/guest
GET /v2/keys
root:wrong@ GET /v2/keys/guest
nobody:r@ GET /v2/keys/guest
no-colon@ GET /v2/keys/guest
alice:a@ GET /v2/keys/guest
alice:a@ GET /v2/auth/roles
alice:a@ PUT /v2/keys/r/w1 value=1
alice:a@ PUT /v2/keys/r/x value=1
alice:a@ GET /v2/keys/r/?recursive=true
alice:a@ GET /v2/keys/r?recursive=true
alice:a@ PUT /v2/keys/one value=1
alice:a@ DELETE /v2/keys/one?recursive=true
alice:a@ GET /v2/keys/guest?wait=true
alice:a@ GET /v2/keys/r/%2e%2e/guest
b<b:b@ PUT /v2/auth/users/alice {"user":"alice","password":"new"}
alice:a@ GET /v2/keys/one
alice:new@ GET /v2/keys/one
root:r@ DELETE /v2/auth/roles/r
alice:new@ GET /v2/keys/one
root:r@ DELETE /v2/auth/enable
DELETE /v2/auth/users/root
PUT /v2/keys/guest value=3
"#;

#[test]
fn users_roles_and_permissions_match_go() {
    runtime().block_on(Pair::start().assert_same(&format!("{MANAGEMENT}{PERMISSIONS}")));
}

/// Enables auth with the user `root:r` and a guest that has `permissions`.
async fn enable(client: &Client, permissions: serde_json::Value) {
    let guest = json!({ "role": "guest", "permissions": { "kv": permissions } });
    client.expect(201, &format!("PUT /v2/auth/roles/guest {guest}")).await;
    client.expect(201, r#"PUT /v2/auth/users/root {"user":"root","password":"r"}"#).await;
    client.expect(200, "PUT /v2/auth/enable").await;
}

#[test]
fn a_guest_gains_nothing_from_odd_names_or_recursion() {
    require_oxetcd("Go etcd permits these requests");
    let (_member, client) = start(server_under_test(), &[]);
    runtime().block_on(async {
        enable(&client, json!({ "read": ["/dir", ""], "write": ["/own"] })).await;
        let hash = ::auth::password::hash("p", ::auth::password::Cost::MIN, [1; 16]).unwrap();
        let user = json!({ "user": "root", "password": hash });
        client.expect(201, &format!("PUT /v2/keys/own value={user}")).await;
        for name in ["../../1/own", "", ".."] {
            client.login(&format!("{name}:p")).expect(401, "GET /v2/auth/users").await;
        }
        client.login("root:r").expect(201, "PUT /v2/keys/dir/sub/secret value=1").await;
        client.expect(200, "GET /v2/keys/dir").await;
        client.expect(401, "GET /v2/keys/dir?recursive=true").await;
        client.expect(401, "GET /v2/keys").await;
    });
}

#[test]
fn a_certificate_names_the_user_unless_a_password_is_sent() {
    let folder = Folder::new("v2-certificates").unwrap();
    let ca = Ca::new(folder.path(), "ca").unwrap();
    let server = ca.issue("server", &Profile::loopback("server")).unwrap();
    let (port, metrics) = (Port::take().unwrap(), Port::take().unwrap());
    let address = format!("127.0.0.1:{}", port.number());
    let flags = [
        format!("--listen-client-urls=https://{address}"),
        format!("--listen-metrics-urls={}", metrics.url()),
        format!("--cert-file={}", server.cert_file.display()),
        format!("--key-file={}", server.key_file.display()),
        format!("--trusted-ca-file={}", ca.cert_file.display()),
    ];
    let mut member = Member::new("v2", server_under_test(), &["--enable-v2", "--client-cert-auth"]);
    member.options.arguments.extend(flags);
    member.start();
    let [root, stranger] = ["root", "stranger"].map(|name| {
        let identity = ca.issue(name, &Profile::client(name)).unwrap();
        let tls = connector(&ca.cert_file, Some(&identity));
        Client(HttpClient::new(address.parse().unwrap(), Some(tls)))
    });
    runtime().block_on(async {
        enable(&stranger, json!({ "read": ["/*"] })).await;
        root.expect(201, "PUT /v2/keys/a value=1").await;
        root.expect(200, "GET /v2/auth/users").await;
        root.login("root:wrong").expect(401, "GET /v2/keys/a").await;
        stranger.expect(200, "GET /v2/keys/a").await;
        stranger.expect(401, "PUT /v2/keys/a value=2").await;
        stranger.expect(401, "GET /v2/auth/users").await;
        stranger.login("root:r").expect(200, "PUT /v2/keys/a value=2").await;
        let metrics = Client::new(&format!("127.0.0.1:{}", metrics.number()));
        metrics.expect(404, "GET /v2/keys/a").await;
    });
}
