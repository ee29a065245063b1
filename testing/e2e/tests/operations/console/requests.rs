//! Headers, sessions, permissions and limits, checked with plain HTTP requests.

use client::Client;
use e2e::Member;
use e2e::http_client::{HttpClient, connector};
use harness::pki::{Ca, Profile};
use harness::{Port, poll};
use http::{Method, Response};

use super::{PASSWORD, connect, enable_auth, member};

const PAGES: [&str; 7] = [
    "/ui/",
    "/ui/leases",
    "/ui/users",
    "/ui/keys",
    "/ui/key?key=/shared",
    "/ui/activity",
    "/ui/events",
];

/// A visitor that sends the same headers with each request.
#[derive(Clone)]
pub struct Visitor(pub HttpClient);

impl Visitor {
    fn of(member: &Member) -> Self {
        Self::at(&member.endpoint())
    }

    pub fn at(endpoint: &str) -> Self {
        Self(HttpClient::new(endpoint.parse().unwrap(), None))
    }

    fn with(&self, name: &'static str, value: &str) -> Self {
        let mut visitor = self.clone();
        visitor.0.headers.push((name, value.to_owned()));
        visitor
    }

    async fn send(&self, method: Method, path: &str, body: &str) -> Response<String> {
        let response = self.0.send(method, path, body).await.unwrap();
        response.map(|body| String::from_utf8_lossy(&body).into_owned())
    }

    pub async fn get(&self, path: &str) -> Response<String> {
        self.send(Method::GET, path, "").await
    }

    pub async fn page(&self, path: &str) -> String {
        let response = self.get(path).await;
        assert_eq!(response.status(), 200, "{path}: {}", response.body());
        response.into_body()
    }

    async fn post_login(&self, name: &str, more_fields: &str) -> Response<String> {
        let form = format!("{more_fields}&name={name}&password=pass+word%26%3D%C3%BC");
        self.send(Method::POST, "/ui/login", &form).await
    }

    pub async fn logged_in(&self, name: &str) -> Self {
        let response = self.post_login(name, "").await;
        self.with("cookie", header(&response, "set-cookie").split(';').next().unwrap())
    }
}

fn header<'a>(response: &'a Response<String>, name: &str) -> &'a str {
    response.headers().get(name).map_or("", |value| value.to_str().unwrap())
}

/// The targets of the page's links whose tag has this attribute just before `href`.
fn links(page: &str, attribute: &str) -> Vec<String> {
    let before = format!("{attribute} href=\"");
    let tails = page.split(&before).skip(1);
    tails.map(|tail| tail.split('"').next().unwrap().replace("&amp;", "&")).collect()
}

#[tokio::test]
async fn the_console_is_off_by_default_and_has_a_variable_and_obeys_the_host_whitelist() {
    let mut member = member("ui-flags", &[]);
    member.options.arguments.clear();
    member.start();
    let visitor = Visitor::of(&member);
    assert_eq!(visitor.get("/ui/").await.status(), 404);
    member.kill();
    member.options.variables.push(("ETCD_ENABLE_UI".to_owned(), "true".to_owned()));
    member.options.arguments.push("--host-whitelist=127.0.0.1".to_owned());
    member.start();
    assert_eq!(header(&visitor.get("/ui").await, "location"), "/ui/");
    assert!(visitor.page("/ui/").await.contains("The cluster is healthy"));
    assert_eq!(visitor.get("http://rebound.example/ui/keys").await.status(), 421);
}

#[tokio::test]
async fn page_of_another_site_reads_neither_the_console_nor_v2_keys() {
    let mut member = member("ui-hosts", &["--enable-v2", "--host-whitelist=*,front.test"]);
    member.start();
    let port = Port::take().unwrap();
    let proxy = e2e::operator::Shell::default();
    let cluster = format!("--initial-cluster=m={}", member.peer_url());
    let _proxy =
        proxy.spawn(&format!("exec etcd --proxy=on --listen-client-urls={} {cluster}", port.url()));
    poll::until("the proxy listens", || harness::http_get(port.number(), "/metrics").is_ok());

    let tool = Visitor::of(&member);
    let browser = tool.with("user-agent", "Mozilla/5.0");
    let disguised = tool.with("accept-language", "en");
    let node = disguised.with("sec-fetch-mode", "cors");
    let proxied =
        Visitor::at(&format!("127.0.0.1:{}", port.number())).with("user-agent", "Mozilla/5.0");
    for (visitor, url, is_served) in [
        (&browser, "shop.test/ui/keys", false),
        (&tool, "shop.test/ui/keys", false),
        (&browser, "shop.test/v2/keys/", false),
        (&disguised, "shop.test/v2/keys/", false),
        (&proxied, "front.test/v2/keys/", false),
        (&tool, "shop.test/v2/keys/", true),
        (&node, "shop.test/v2/keys/", true),
        (&browser, "shop.test/health", true),
        (&browser, "front.test/ui/keys", true),
        (&browser, "localhost:1/v2/keys/", true),
        (&browser, "[::1]:1/ui/keys", true),
    ] {
        let response = visitor.get(&format!("http://{url}")).await;
        assert_eq!(response.status(), if is_served { 200 } else { 421 }, "{url}");
    }

    let refusal = browser.get("http://shop.test:1/ui/").await.into_body();
    assert!(refusal.contains("--host-whitelist='*,front.test,shop.test'"), "{refusal}");
}

#[tokio::test]
async fn every_response_has_the_security_headers_and_none_for_cors() {
    let mut member = member("ui-headers", &["--cors=*"]);
    member.start();
    connect(&member).await.put("/shared", "<script>1</script>").await.unwrap();
    let visitor = Visitor::of(&member).with("origin", "http://other.example");
    let others = [
        (Method::GET, "/ui/style.css", 200),
        (Method::GET, "/ui/download?key=/shared", 200),
        (Method::GET, "/ui/key?key=/missing", 404),
        (Method::GET, "/ui/key?key=/shared&revision=x", 400),
        (Method::GET, "/ui/nothing", 404),
        (Method::GET, "/ui/login", 303),
        (Method::OPTIONS, "/ui/keys", 405),
        (Method::POST, "/ui/keys", 405),
    ];
    for (method, path, status) in
        PAGES.map(|path| (Method::GET, path, 200)).into_iter().chain(others)
    {
        let response = visitor.send(method, path, "").await;
        assert_eq!(response.status(), status, "{path}");
        let policy = header(&response, "content-security-policy");
        assert!(policy.starts_with("default-src 'none';") && !policy.contains("script"), "{path}");
        assert_eq!(header(&response, "cache-control"), "no-store", "{path}");
        assert_eq!(header(&response, "x-content-type-options"), "nosniff", "{path}");
        assert_eq!(header(&response, "access-control-allow-origin"), "", "{path}");
    }
    let download = visitor.get("/ui/download?key=/shared").await;
    assert_eq!(download.body(), "<script>1</script>");
    assert!(header(&download, "content-disposition").starts_with("attachment"));
}

#[tokio::test]
async fn keys_with_any_bytes_are_reached_page_by_page_and_large_values_are_cut() {
    let mut member = member("ui-keys", &["--unsafe-no-fsync"]);
    member.start();
    let (client, visitor) = (connect(&member).await, Visitor::of(&member));
    for byte in (0..=255).filter(|byte| *byte != b'/') {
        client.put([0xff, b'/', byte], format!("byte {byte}")).await.unwrap();
    }
    let mut next = links(&visitor.page("/ui/keys").await, "class=\"key prefix\"").pop();
    let mut keys = Vec::new();
    while let Some(url) = next {
        let page = visitor.page(&url).await;
        keys.extend(links(&page, "class=\"key leaf\""));
        next = links(&page, "rel=\"next\"").pop();
    }
    assert_eq!(keys.len(), 255);
    for (byte, url) in (0..=255).filter(|byte| *byte != b'/').zip(&keys) {
        assert_eq!(visitor.page(&url.replace("/key?", "/download?")).await, format!("byte {byte}"));
    }
    for byte in [b'"', b'<', 0xfe] {
        client.put("large", vec![byte; 1_500_000]).await.unwrap();
        let page = visitor.page("/ui/key?key=large").await;
        assert!(
            page.len() < 500_000 && page.contains("more bytes are not shown"),
            "{}",
            page.len()
        );
    }
    client.put(vec![b'k'; 1_000_000], "").await.unwrap();
    client.put([0x80; 8192], "the longest key with a link").await.unwrap();
    let page = visitor.page("/ui/keys").await;
    assert!(page.len() < 50_000 && page.contains("name too long to open"), "{}", page.len());
    let longest = links(&page, "class=\"key leaf\"").pop().unwrap();
    assert!(visitor.page(&longest).await.contains("the longest key with a link"));
}

#[tokio::test]
async fn the_history_has_deletions_and_the_value_that_survived_a_compaction() {
    let mut member = member("ui-history", &[]);
    member.start();
    let (client, visitor) = (connect(&member).await, Visitor::of(&member));
    for (key, value) in [("k", "gone"), ("k", "survivor"), ("other", ""), ("k", "newer")] {
        client.put(key, value).await.unwrap();
    }
    client.delete("k").await.unwrap();
    client.compact_physical(4).await.unwrap();
    assert!(visitor.page("/ui/key?key=k").await.contains("The key was deleted at this revision"));
    let page = visitor.page("/ui/key?key=k&revision=5").await;
    assert!(page.contains("<del>- survivor</del><ins>+ newer</ins>"), "{page}");
    assert_eq!(visitor.page("/ui/download?key=k&revision=3").await, "survivor");
    assert_eq!(visitor.get("/ui/key?key=k&revision=2").await.status(), 404);
}

#[tokio::test]
async fn a_user_sees_only_readable_keys_and_only_root_sees_the_rest() {
    let mut member = member("ui-rights", &[]);
    member.start();
    enable_auth(&connect(&member).await, "alice").await;
    let guest = Visitor::of(&member);
    let (alice, root) = (guest.logged_in("alice").await, guest.logged_in("root").await);
    for path in PAGES.into_iter().chain(["/ui/download?key=/shared"]) {
        assert!(header(&guest.get(path).await, "location").starts_with("/ui/login?"), "{path}");
        root.page(path).await;
    }
    let page = alice.page("/ui/keys?prefix=/").await;
    assert!(page.contains("2 keys that you may read") && !page.contains("vault"), "{page}");
    let page = alice.page("/ui/keys?prefix=/app/").await;
    assert_eq!(links(&page, "class=\"key prefix\""), ["/ui/keys?prefix=/app/mine/"]);
    assert!(alice.page("/ui/keys?prefix=/vault/").await.contains("No keys here"));
    assert!(alice.page("/ui/key?key=/app/mine/a").await.contains("value of /app/mine/a"));
    assert_eq!(header(&alice.get("/ui/").await, "location"), "/ui/keys");
    for (path, reason) in [
        ("/ui/key?key=/app/theirs/b", "may read this key"),
        ("/ui/key?key=/missing", "may read this key"),
        ("/ui/download?key=/vault/c", "may read this key"),
        ("/ui/activity", "needs the root role"),
        ("/ui/events", "needs the root role"),
    ] {
        let response = alice.get(path).await;
        assert!(response.status() == 403 && response.body().contains(reason), "{response:?}");
    }

    let log_in = async || Client::connect([member.endpoint()]).user("root", PASSWORD).await;
    let admin = poll::until_async("root logs in", log_in).await;
    for (key, is_linked) in [("/shared", true), ("/vault/c", false)] {
        admin.delete(key).await.unwrap();
        let page = alice.page(&format!("/ui/keys?find={key}")).await;
        assert_eq!(page.contains("was deleted"), is_linked, "{page}");
    }
    admin.user_revoke_role("alice", "limited").await.unwrap();
    assert_eq!(alice.get("/ui/key?key=/app/mine/a").await.status(), 403);
    admin.user_delete("alice").await.unwrap();
    assert_eq!(alice.get("/ui/keys").await.status(), 303);
}

#[tokio::test]
async fn a_user_sees_only_leases_of_readable_keys_and_its_own_account() {
    let mut member = member("ui-lists", &[]);
    member.start();
    let (client, mut urls) = (connect(&member).await, Vec::new());
    for keys in [&["/app/mine/x"][..], &["/app/mine/y", "/vault/z"], &[]] {
        let id = client.lease_grant(3600).await.unwrap().id;
        for key in keys {
            client.put(key, "").lease(id).await.unwrap();
        }
        urls.push(format!("/ui/lease?id={id:x}"));
    }
    client.role_add("auditors").await.unwrap();
    enable_auth(&client, "alice").await;
    let guest = Visitor::of(&member);
    let (alice, root) = (guest.logged_in("alice").await, guest.logged_in("root").await);
    assert_eq!(links(&root.page("/ui/leases").await, "class=\"key\""), urls);
    assert!(root.page(&urls[1]).await.contains("/vault/z"));
    let page = alice.page("/ui/leases").await;
    assert_eq!(links(&page, "class=\"key\""), urls[..1]);
    assert!(page.contains("1 lease whose keys") && !page.contains("vault"), "{page}");
    assert!(alice.page(&urls[0]).await.contains("/app/mine/x"));
    assert_eq!(alice.get(&urls[1]).await.status(), 403);
    assert_eq!(guest.get(&urls[0]).await.status(), 303);
    assert_eq!(root.get("/ui/lease?id=1").await.status(), 404);
    assert_eq!(root.get("/ui/lease?id=x").await.status(), 400);

    let page = root.page("/ui/users").await;
    assert!(page.contains("alice") && page.contains("auditors") && !page.contains("$2"), "{page}");
    let page = alice.page("/ui/users").await;
    assert!(page.contains("limited") && page.contains("/app/theirs/"), "{page}");
    assert!(!page.contains("root") && !page.contains("auditors"), "{page}");
}

#[tokio::test]
async fn a_login_is_checked_and_a_logout_ends_the_session() {
    let mut member = member("ui-login", &[]);
    member.start();
    enable_auth(&connect(&member).await, "alice").await;
    let guest = Visitor::of(&member);
    let foreign = guest.with("origin", "http://other.example");
    let oversized = format!("a={}", "a".repeat(300_000));
    for (refused, status) in [
        (guest.post_login("root", "password=wrong").await, 403),
        (guest.post_login("unknown", "").await, 403),
        (foreign.post_login("root", "").await, 403),
        (guest.post_login("root", &oversized).await, 400),
    ] {
        assert_eq!((refused.status().as_u16(), header(&refused, "set-cookie")), (status, ""));
    }
    for (next, target) in [("/ui/events", "/ui/events"), ("//other.example/ui/", "/ui/")] {
        let response = guest.post_login("root", &format!("next={next}")).await;
        assert_eq!(header(&response, "location"), target);
        assert!(header(&response, "set-cookie").ends_with("; HttpOnly; SameSite=Strict"));
    }
    let root = guest.logged_in("root").await;
    let foreign = root.with("sec-fetch-site", "same-site");
    assert_eq!(foreign.send(Method::POST, "/ui/logout", "").await.status(), 403);
    root.page("/ui/").await;
    let logout = root.send(Method::POST, "/ui/logout", "").await;
    assert!(header(&logout, "set-cookie").contains("Max-Age=0"));
    assert_eq!(root.get("/ui/").await.status(), 303);
    assert!(!member.server().log().contains(PASSWORD));
}

#[tokio::test]
async fn a_client_certificate_replaces_the_login() {
    let mut member = member("ui-certificate", &["--client-cert-auth"]);
    let ca = Ca::new(member.folder(), "ca").unwrap();
    let server = ca.issue("server", &Profile::loopback("server")).unwrap();
    let port = Port::take().unwrap();
    let address = format!("127.0.0.1:{}", port.number());
    let urls = format!("--listen-client-urls=http://{},https://{address}", member.endpoint());
    member.options.arguments.extend([
        urls,
        format!("--cert-file={}", server.cert_file.display()),
        format!("--key-file={}", server.key_file.display()),
        format!("--trusted-ca-file={}", ca.cert_file.display()),
    ]);
    member.start();
    enable_auth(&connect(&member).await, "alice").await;
    let visitor = |name| {
        let certificate = ca.issue(name, &Profile::client(name)).unwrap();
        let tls = connector(&ca.cert_file, Some(&certificate));
        Visitor(HttpClient::new(address.parse().unwrap(), Some(tls)))
    };
    let (alice, stranger) = (visitor("alice"), visitor("stranger"));
    let page = alice.page("/ui/keys").await;
    assert!(page.contains("client certificate") && page.contains("2 keys that you may read"));
    assert_eq!(alice.get("/ui/activity").await.status(), 403);
    assert!(header(&stranger.get("/ui/keys").await, "location").starts_with("/ui/login"));
    assert!(header(&alice.post_login("root", "").await, "set-cookie").ends_with("; Secure"));
    alice.logged_in("root").await.page("/ui/activity").await;
}

#[tokio::test]
async fn key_count_is_exact_after_a_bumped_restore() {
    let folder = harness::Folder::new("ui-bumped").unwrap();
    let mut source = member("ui-source", &[]);
    source.start();
    connect(&source).await.put("only", "key").await.unwrap();
    let save =
        format!("snapshot save backup.db --dial-timeout=30s --endpoints={}", source.endpoint());
    let restore = "snapshot restore backup.db --data-dir=data --bump-revision=9 --mark-compacted";
    for (program, words) in [("etcdctl", &*save), ("etcdutl", restore)] {
        let mut command = std::process::Command::new(harness::oxetcd().unwrap().join(program));
        harness::succeed(command.args(words.split(' ')).current_dir(folder.path()));
    }
    let data_dir = format!("--data-dir={}", folder.path().join("data").display());
    let mut restored = member("ui-restored", &[&data_dir]);
    restored.start();
    let page = Visitor::of(&restored).page("/ui/").await;
    assert!(page.contains("<dt>Keys</dt><dd>1</dd>"), "{page}");
}
