//! Startup, TLS, the HTTP endpoints, registration, and members that come and go.

use std::path::Path;

use client::grpc::etcdserverpb::kv_client::KvClient;
use client::{Client, Tls, TlsOptions};
use harness::Port;
use harness::pki::{Ca, Issued, Profile};
use harness::poll::until_async;
use proto::etcdserverpb::PutRequest;

use crate::process::Proxy;
use crate::support::{cluster, connect, events, read, start, write};
use crate::watches::{RawStream, key};

scenarios!(
    proxy_without_members_returns_errors_and_recovers,
    failed_start_names_its_cause,
    large_requests_wait_for_the_memory_budget,
    tls_protects_both_sides,
    http_endpoints_are_served_on_both_listeners,
    proxies_register_and_follow_the_member_list,
);

async fn proxy_without_members_returns_errors_and_recovers(program: &Path) {
    let mut cluster = cluster(program, 1, &[]);
    let proxy = Proxy::start(&cluster.endpoints(), &[]).await;
    let client = proxy.client().await;
    let health = proxy.get("/health");
    assert!(health.status == 503 && health.body.contains("GET ERROR:"), "{health:?}");
    assert_eq!(proxy.get("/metrics").status, 500);
    cluster.start().unwrap();
    until_async("a put", async || client.put("k", "1").await.is_ok()).await;
    let mut patient = RawStream::open(proxy.channel().await, false).await;
    let mut strict = RawStream::open(proxy.channel().await, true).await;
    patient.create(key("k")).await;
    strict.create(key("k")).await;

    cluster.member(0).kill().unwrap();
    let mut kv = KvClient::new(proxy.channel().await);
    let put = PutRequest { key: "other".into(), ..PutRequest::default() };
    until_async("no member is reachable", async || {
        let status = kv.put(put.clone()).await.unwrap_err();
        assert_eq!(status.code(), tonic::Code::Unavailable, "{status:?}");
        status.message().starts_with("no member is reachable")
    })
    .await;
    assert_eq!(strict.responses.message().await.unwrap_err().message(), "etcdserver: no leader");
    cluster.member(0).start().unwrap();
    until_async("a put", async || client.put("k", "2").await.is_ok()).await;
    assert_eq!(patient.next().await.events[0].kv.as_ref().unwrap().value, "2");
    // This client's watches require a leader.
    assert_eq!(
        events(&mut client.watch("k").start_revision(2).await.unwrap(), 2).await,
        "+k=1 +k=2"
    );
}

async fn large_requests_wait_for_the_memory_budget(program: &Path) {
    let (mut cluster, _) = start(program, 1, &[]).await;
    let proxy = Proxy::start(&cluster.endpoints(), &[]).await;
    write(&proxy.client().await, "k=1").await;
    let (kv, mut puts) = (KvClient::new(proxy.channel().await), tokio::task::JoinSet::new());
    cluster.member(0).pause().unwrap();
    // More than one connection may reserve, whatever the machine's memory.
    let put = PutRequest { key: "k".into(), value: vec![0; 1 << 20].into(), ..Default::default() };
    for (mut kv, put) in vec![(kv, put); 36] {
        puts.spawn(async move { drop(kv.put(put).await.unwrap()) });
    }
    let has = |sample: &str| proxy.get("/proxy/metrics").body.contains(sample);
    until_async("a put waits", async || has("client_held_back_total{cause=\"memory\"")).await;
    cluster.member(0).resume().unwrap();
    puts.join_all().await;
    until_async("the memory is free", async || has("used_bytes{share=\"requests\"} 0\n")).await;
}

async fn failed_start_names_its_cause(_: &Path) {
    let (member, taken) = (Port::take().unwrap(), Port::take().unwrap());
    let _listener = std::net::TcpListener::bind(("127.0.0.1", taken.number())).unwrap();
    let listen = |port: &Port| format!("--listen-addr=127.0.0.1:{}", port.number());
    for (flag, cause) in [
        (listen(&taken).as_str(), "bind: address already in use"),
        (&listen(&member), "is the proxy's own listen address"),
        ("--listen-addr=127.0.0.1", "listen tcp: address 127.0.0.1: "),
        ("--endpoints=http://a b", "\"http://a b\" is not an endpoint"),
        ("--metrics-addr=nowhere", "cannot parse \"nowhere\""),
        ("--metrics-addr=https://127.0.0.1:0", "KeyFile and CertFile are not presented"),
        ("--cacert=missing.pem", "missing.pem"),
        ("--resolver-ttl=5", "invalid resolver-prefix"),
        ("--no-such-flag", "unknown flag: --no-such-flag"),
    ] {
        let mut proxy = Proxy::spawn(&[member.url()], &[flag]);
        assert_eq!(proxy.exit_code().await, Some(1), "{flag}");
        assert!(proxy.log().contains(cause), "{flag}: {}", proxy.log());
    }
}

async fn tls_protects_both_sides(program: &Path) {
    let mut cluster = cluster(program, 1, &["--client-cert-auth"]);
    let ca = Ca::new(cluster.folder(), "ca").unwrap();
    let server = ca.issue("server", &Profile::loopback("server")).unwrap();
    let issue = |file, name| ca.issue(file, &Profile::client(name)).unwrap();
    let (nameless, user, revoked) =
        (issue("proxy", ""), issue("root", "root"), issue("old", "old"));
    let flag = |name, path: &Path| format!("--{name}={}", path.display());
    let listener = [
        flag("cert-file", &server.cert_file),
        flag("key-file", &server.key_file),
        flag("trusted-ca-file", &ca.cert_file),
    ];
    let (urls, metrics) = ([format!("https://{}", cluster.endpoints()[0])], Port::take().unwrap());
    cluster.member(0).options.arguments.extend(listener.iter().cloned().chain([
        format!("--listen-client-urls={}", urls[0]),
        format!("--advertise-client-urls={}", urls[0]),
        format!("--listen-metrics-urls={}", metrics.url()),
    ]));
    cluster.start().unwrap();
    let dialer = |it: &Issued| {
        [flag("cert", &it.cert_file), flag("key", &it.key_file), flag("cacert", &ca.cert_file)]
    };
    let mut named = Proxy::spawn(&urls, &dialer(&user).each_ref().map(String::as_str));
    assert_eq!(named.exit_code().await, Some(1));
    assert!(named.log().contains("cert has non empty Common Name (root)"), "{}", named.log());

    let crl = [flag("client-crl-file", &ca.revoke("crl", &[&revoked]).unwrap())];
    let flags = [&dialer(&nameless)[..], &listener, &crl].concat();
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    let proxy = Proxy::start(&urls, &flags).await;
    let tls = |issued: Option<&Issued>| {
        let cert_file = issued.map(|it| it.cert_file.clone());
        let key_file = issued.map(|it| it.key_file.clone());
        let trusted_ca_file = Some(ca.cert_file.clone());
        Tls::load(TlsOptions { cert_file, key_file, trusted_ca_file, ..Default::default() })
            .unwrap()
    };
    write(&connect(vec![proxy.endpoint()]).tls(tls(Some(&user))).await.unwrap(), "k=1").await;
    let page = client::fetch_metrics(&proxy.endpoint(), Some(&tls(Some(&user)))).await.unwrap();
    assert!(String::from_utf8_lossy(&page).contains("etcd_server_has_leader 1"));
    for refused in [Some(tls(Some(&revoked))), Some(tls(None)), None] {
        assert!(client::fetch_metrics(&proxy.endpoint(), refused.as_ref()).await.is_err());
    }

    for certificate in [&["--auto-tls"][..], &[&listener[0], &listener[1]]] {
        let mut unverified = Proxy::spawn(&urls, &[certificate, &[&crl[0]]].concat());
        assert_eq!(unverified.exit_code().await, Some(1));
        assert!(unverified.log().contains("--client-crl-file has no effect"));
    }

    let flags = [flags[0], flags[1], "--insecure-skip-tls-verify", "--auto-tls"];
    let automatic = Proxy::start(&urls, &flags).await;
    assert!(automatic.folder.path().join("default.proxy/fixtures/proxy/cert.pem").exists());
    let any = Tls::load(TlsOptions { insecure_skip_verify: true, ..Default::default() }).unwrap();
    let client = connect(vec![automatic.endpoint()]).tls(any).await.unwrap();
    assert_eq!(read(client.get("k")).await, "k=1");
}

async fn http_endpoints_are_served_on_both_listeners(program: &Path) {
    let ((cluster, _), metrics) = (start(program, 1, &[]).await, Port::take().unwrap());
    let flags = [&format!("--metrics-addr={}", metrics.url()), "--enable-pprof"];
    let proxy = Proxy::start(&cluster.endpoints(), &flags).await;
    let process_metric =
        if env::os::IS_PORTABLE { "process_open_fds" } else { "process_resident_memory_bytes" };
    for port in [proxy.port.number(), metrics.number()] {
        for (path, status, content) in [
            ("/health", 200, r#"{"health":"true","reason":""}"#),
            ("/proxy/health", 200, r#"{"health":"true","reason":""}"#),
            ("/metrics", 200, "etcd_server_has_leader 1"),
            ("/proxy/metrics", 200, "etcd_grpc_proxy_cache_hits_total 0"),
            ("/proxy/metrics", 200, process_metric),
            ("/version", 404, "404 page not found"),
        ] {
            let get = async || harness::http_get(port, path).ok().filter(|it| it.status == status);
            assert!(until_async(path, get).await.body.contains(content), "{path}");
        }
    }
    assert!(proxy.get("/debug/pprof/cmdline").body.contains("grpc-proxy"));
    assert_eq!(harness::http_get(metrics.number(), "/debug/pprof/cmdline").unwrap().status, 404);
}

async fn proxies_register_and_follow_the_member_list(program: &Path) {
    let (mut cluster, direct) = start(program, 3, &[]).await;
    let flags = ["--resolver-prefix=p", "--resolver-ttl=2", "--endpoints-auto-sync-interval=100ms"];
    let proxy = Proxy::start(&cluster.endpoints()[..1], &flags).await;
    let other = Proxy::start(&cluster.endpoints(), &flags).await;
    let client = proxy.client().await;
    let listed = async |client: &Client| {
        let members = client.member_list().await.unwrap().members;
        members.into_iter().flat_map(|member| member.client_urls).collect::<Vec<_>>()
    };
    let mut both = [proxy.endpoint(), other.endpoint()];
    both.sort();
    until_async("both proxies are listed", async || listed(&client).await == both).await;
    drop(other);
    until_async("one proxy is listed", async || listed(&client).await == [proxy.endpoint()]).await;

    // A lost registration is renewed.
    let record = async || direct.get(format!("p/{}", proxy.endpoint())).await.unwrap().kvs.pop();
    let lease = until_async("a registration", &record).await.lease;
    let _ = direct.lease_revoke(lease).await;
    until_async("a new registration", async || record().await.is_some_and(|kv| kv.lease != lease))
        .await;

    until_async("the endpoints are synced", async || proxy.log().contains(&cluster.endpoints()[2]))
        .await;
    cluster.member(0).kill().unwrap();
    let client = client.with_timeout(std::time::Duration::from_secs(2));
    until_async("a put", async || client.put("k", "1").await.is_ok()).await;
}
