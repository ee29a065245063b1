//! What S3 services require or refuse.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use e2e::Member;
use harness::poll::{self, DEADLINE};
use harness::{Folder, Port};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::mock::{Fault, MockS3, Request, self_signed};
use super::{back_up_now, back_up_put, etcdctl, oxetcd, put, wait_for_status};

#[test]
fn self_signed_certificate_works_if_it_is_trusted_and_names_the_host() {
    let folder = Folder::new("bundle").unwrap();
    let trust = |store: &mut MockS3, variable: &str, pem: &str| {
        let path = folder.path().join("bundle.pem");
        std::fs::write(&path, pem).unwrap();
        store.access.variables.push((variable.to_owned(), path.display().to_string()));
    };
    let ((mut store, pem), (mut other, other_pem)) =
        (self_signed("127.0.0.1"), self_signed("other"));
    trust(&mut store, "AWS_CA_BUNDLE", &pem);
    let revision = back_up_put(&store.access.member(&[]).endpoint());
    store.access.variables.pop();
    trust(&mut store, "SSL_CERT_FILE", &pem);
    store.access.assert_restores(&[], revision);

    let refused = |store: &mut MockS3, pem: &str, cause: &str| {
        trust(store, "AWS_CA_BUNDLE", pem);
        let log = store.access.snapshot("list", &[], DEADLINE).err();
        assert!(log.contains(cause) && !log.contains("retrying"), "{log}");
    };
    refused(&mut store, &other_pem, "unknown authority");
    refused(&mut other, &other_pem, "IP SANs");
    refused(&mut store, "text", "cannot use AWS_CA_BUNDLE");
}

#[test]
fn uploads_have_the_checksum_that_the_bucket_requires() {
    let headers = ["content-md5", "x-amz-checksum-sha256"];
    for required in headers {
        let store = MockS3::start();
        store.hook(move |request| {
            let signed =
                headers.into_iter().find(|it| request.field("authorization").unwrap().contains(it));
            (request.method == "PUT" && signed != Some(required)).then_some(Fault::Refuse(
                400,
                "InvalidRequest",
                "Object Lock requires a checksum",
            ))
        });
        let mut member = store.access.member(&[]);
        // A snapshot of two parts.
        let puts = if required == headers[0] { 9 } else { 1 };
        let revision = (0..puts).map(|_| put(&member.endpoint(), 1 << 20)).max().unwrap();
        // The new process learns the requirement from the first part.
        member.terminate();
        member.start();
        etcdctl(&member.endpoint(), "backup now");
        poll::until("the snapshot is uploaded", || store.head().full.unwrap().revision == revision);
        store.access.assert_restores(&[], revision);
    }
}

#[test]
fn head_is_written_at_most_once_a_second() {
    let (store, times) = (MockS3::start(), Arc::new(Mutex::new(Vec::new())));
    let recorded = Arc::clone(&times);
    store.hook(move |request| {
        recorded.lock().unwrap().extend(request.is("PUT", "/head").then(Instant::now));
        None
    });
    store.access.member(&["--backup-log-interval=5s"]);
    let gaps: Vec<_> = times.lock().unwrap().windows(2).map(|it| it[1] - it[0]).collect();
    assert!(gaps.len() >= 2 && gaps.iter().all(|gap| *gap >= Duration::from_secs(1)), "{gaps:?}");
}

#[test]
fn objects_expire_without_bulk_deletion() {
    let store = MockS3::start();
    store.hook(|request| request.field("delete").map(|_| Fault::Refuse(400, "NotImplemented", "")));
    let member = store.access.member(&["--backup-retention=1ms"]);
    back_up_put(&member.endpoint());
    back_up_now(&member.endpoint());
    poll::until("only the last snapshot is left", || store.keys(".zst").len() == 1);
}

#[test]
fn bucket_in_another_region_is_found() {
    let store = MockS3::start();
    store.hook(|request| {
        (!request.field("authorization")?.contains("/eu-west-1/"))
            .then_some(Fault::Moved("eu-west-1"))
    });
    let revision = back_up_put(&store.access.member(&[]).endpoint());
    store.access.assert_restores(&[], revision);
}

#[test]
fn variables_select_http2_and_a_read_timeout() {
    let (mut store, methods) = (MockS3::start(), Arc::new(Mutex::new(Vec::new())));
    let recorded = Arc::clone(&methods);
    store.hook(move |request| {
        recorded.lock().unwrap().push(request.method.clone());
        Some(Fault::Silence)
    });
    let mut start = |name: &str, value: &str| {
        store.access.variables.push((name.to_owned(), value.to_owned()));
        let mut member = Member::new("variables", oxetcd(), &[]);
        // Otherwise the first start would wait for the store.
        store.access.configure(&mut member.options, &["--restore-from-backup=never"]);
        member.start();
        member
    };
    let member = start("AWS_READ_TIMEOUT", "200 msec");
    wait_for_status(&member.endpoint(), "the HTTP client's timeout", |it| {
        it["error"].to_string().contains("timed out")
    });
    let _member = start("AWS_HTTP2_ONLY", "true");
    poll::until("the preface of HTTP/2", || methods.lock().unwrap().iter().any(|it| it == "PRI"));
}

#[test]
fn proxy_credentials_may_have_an_at_sign() {
    const LOGIN: &str = "me@corp.test:pa@ss";
    let mut proxy = MockS3::start();
    let received = Arc::new(Mutex::new(None));
    let recorded = Arc::clone(&received);
    proxy.hook(move |request| {
        *recorded.lock().unwrap() = request.field("proxy-authorization").map(str::to_owned);
        Some(Fault::Refuse(403, "AccessDenied", ""))
    });

    let closed = Port::take().unwrap();
    let variables = [
        ("AWS_ENDPOINT_URL_S3", closed.url()),
        ("HTTP_PROXY", format!("http://{LOGIN}@{}", proxy.address)),
        ("NO_PROXY", "other.test".to_owned()),
    ];
    proxy.access.variables.extend(variables.map(|(name, value)| (name.to_owned(), value)));
    let log = proxy.access.snapshot("list", &[], DEADLINE).err();

    let expected = format!("Basic {}", BASE64_STANDARD.encode(LOGIN));
    assert_eq!(*received.lock().unwrap(), Some(expected), "{log}");
}

#[test]
fn limit_on_versions_is_named_and_later_writes_are_restorable() {
    let store = MockS3::start();
    let member = store.access.member(&[]);
    store.hook(|request| {
        request.is("PUT", "/head").then_some(Fault::Refuse(400, "MaxVersionsExceeded", ""))
    });
    wait_for_status(&member.endpoint(), "the error names the cure", |it| {
        it["error"].to_string().contains("delete its old versions")
    });

    let mut revision = 0;
    for _ in 0..2 {
        revision = put(&member.endpoint(), 1);
        poll::until("the put is uploaded", || !store.keys(&format!("-{revision}-")).is_empty());
    }
    store.access.assert_restores(&[], revision);
}

#[test]
fn head_changes_while_a_log_is_in_flight() {
    let store = MockS3::start();
    let member = store.access.member(&[]);
    let link = Arc::new(Mutex::new(()));
    let shared = Arc::clone(&link);
    let (sender, arrived) = std::sync::mpsc::sync_channel(1);
    let blocked = link.lock().unwrap();
    store.hook(move |request| {
        if request.is("PUT", "/log/") {
            let _ = sender.try_send(());
            drop(shared.lock());
        }
        None
    });

    let revision = put(&member.endpoint(), 500_000);
    arrived.recv_timeout(DEADLINE).unwrap();
    let before = store.head();
    poll::until("two heartbeats", || store.head().heartbeats >= before.heartbeats + 2);
    assert_eq!(store.head().link, before.link);

    drop(blocked);
    poll::until("the put is uploaded", || store.head().revision == revision);
}

#[test]
fn denied_key_is_absent_only_if_a_listing_lacks_it() {
    let store = MockS3::start();
    let deny =
        |it: &Request| it.is("GET", "v1/choice").then_some(Fault::Refuse(403, "AccessDenied", ""));
    store.hook(deny);
    let member = store.access.member(&[]);
    let endpoint = &member.endpoint();
    back_up_put(endpoint);

    store.insert("etcd/v1/choice".to_owned());
    wait_for_status(endpoint, "the refusal", |it| it["error"].to_string().contains("AccessDenied"));
}
