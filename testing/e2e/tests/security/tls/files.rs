//! Loading and reloading files, expiry warnings, and the files of auto-TLS.

use std::fs::File;
use std::io::Write;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use env::{Clock, RealClock, RealDisk};
use harness::pki::{Ca, Profile};
use harness::poll::DEADLINE;
use telemetry::Registry;
use tls::{Acceptor, Connector, Context, ListenerKind, Options, Protocol};

use super::support::{
    DAY_SECONDS, Pki, TestClock, acceptor, assert_connects, assert_contains, connect, connect_from,
    connector, load, take_warnings, try_load,
};

#[test]
fn errors_name_the_file_and_the_reason_and_quote_no_key() {
    let pki = Pki::new();
    let (certificate, key) = (pki.read("server.crt"), pki.read("server.key"));
    let with_key = certificate.clone() + &key;
    let truncated = certificate.clone() + &certificate[..100];
    for (file, content, reason) in [
        ("server.crt", "", "tls: failed to find any PEM data in certificate input"),
        ("server.crt", &key, "PEM inputs may have been switched"),
        ("server.crt", &truncated, "ends in the middle of a block"),
        ("server.key", "", "tls: failed to find any PEM data in key input"),
        ("server.key", &certificate, "tls: found a certificate rather than a key"),
        ("server.key", &pki.read("client.key"), "tls: private key does not match public key"),
        ("ca.crt", "", "failed to find any PEM data"),
        ("ca.crt", &with_key, "x509: malformed"),
    ] {
        let good = pki.read(file);
        pki.write(file, content);
        let error = try_load(&pki.options("server")).unwrap_err();
        assert_contains(&error, reason);
        assert_contains(&error, pki.path(file).to_str().unwrap());
        assert!(key.lines().all(|line| !error.contains(line)), "{error}");
        pki.write(file, good);
    }
}

#[test]
fn missing_and_unreadable_files_fail_in_the_words_of_go() {
    let pki = Pki::new();
    let path = pki.path("absent.crt");
    let error = try_load(&pki.options("absent")).unwrap_err();
    assert_eq!(error, format!("open {}: no such file or directory", path.display()));
    std::fs::create_dir(&path).unwrap();
    let error = try_load(&pki.options("absent")).unwrap_err();
    assert_eq!(error, format!("read {}: is a directory", path.display()));
    let error = try_load(&Options { key_file: None, ..pki.options("server") }).unwrap_err();
    assert_contains(&error, "KeyFile and CertFile must both be present");
    assert!(Acceptor::new(&load(&Options::default()), ListenerKind::Client).is_err());
}

#[tokio::test]
async fn one_file_with_comments_and_crlf_may_hold_certificate_and_key() {
    let pki = Pki::new();
    let text =
        format!("subject=server\n{}# key\n{}", pki.read("server.crt"), pki.read("server.key"));
    let file = Some(pki.write("both.pem", text.replace('\n', "\r\n")));
    let server = Options { cert_file: file.clone(), key_file: file, ..pki.options("server") };
    assert_connects(&server, &pki.options("client")).await;
}

#[tokio::test]
async fn broken_replacement_is_logged_once_and_the_last_good_file_stays() {
    let pki = Pki::new();
    let (context, registry) = (load(&pki.options("server")), Registry::new());
    tls::register_metrics(&registry, &[context.clone(), context.clone()]);
    let acceptor = Acceptor::new(&context, ListenerKind::Client).unwrap();
    pki.write("copy.crt", pki.read("ca.crt"));
    let (client, other_key) = (connector(&pki.trusting("client", "copy")), pki.read("client.key"));
    let failures = || {
        let is_failure =
            |line: &&str| line.starts_with("oxetcd_tls_reload_failed") && line.ends_with(" 1");
        registry.render().lines().filter(is_failure).count()
    };
    for (file, broken) in
        [("server.key", Some(&*other_key)), ("server.crt", None), ("ca.crt", Some(""))]
    {
        let good = pki.read(file);
        match broken {
            Some(content) => drop(pki.write(file, content)),
            None => std::fs::remove_file(pki.path(file)).unwrap(),
        }
        for _ in 0..3 {
            connect_from(&acceptor, &client, "localhost", None).await.assert_accepted();
            context.refresh();
        }
        assert_eq!(take_warnings(), ["failed to reload TLS file"], "{file}");
        assert_eq!(failures(), 1);
        pki.write(file, good);
        context.refresh();
        assert_eq!(failures(), 0);
    }
}

#[tokio::test]
async fn symlink_swap_takes_effect_on_the_next_connection() {
    let pki = Pki::new();
    for generation in ["first", "second"] {
        let ca = Ca::new(&pki.path(generation), "ca").unwrap();
        ca.issue("tls", &Profile::loopback(generation)).unwrap();
    }
    // The layout of a Kubernetes secret volume.
    symlink("first", pki.path("..data")).unwrap();
    for (link, target) in [("tls.crt", "tls.crt"), ("tls.key", "tls.key"), ("trust.crt", "ca.crt")]
    {
        symlink(format!("..data/{target}"), pki.path(link)).unwrap();
    }
    let options = pki.trusting("tls", "trust");
    let (acceptor, connector) = (acceptor(&options), connector(&options));
    for generation in ["first", "second"] {
        symlink(generation, pki.path("..data_tmp")).unwrap();
        std::fs::rename(pki.path("..data_tmp"), pki.path("..data")).unwrap();
        let outcome = connect_from(&acceptor, &connector, "localhost", None).await;
        assert_eq!(outcome.assert_accepted().unwrap().common_name(), generation);
    }
    let old = pki.trusting("first/tls", "second/ca");
    connect(&acceptor, &old).await.assert_server_error("unknown authority");
}

/// Replaces a file with a pipe, whose reader waits until `meanwhile` has returned.
async fn stall(path: &Path, meanwhile: impl FnOnce()) {
    let content = std::fs::read(path).unwrap();
    std::fs::remove_file(path).unwrap();
    assert!(Command::new("mkfifo").arg(path).status().unwrap().success());

    let (opened, is_read) = tokio::sync::oneshot::channel();
    let (resume, resumed) = std::sync::mpsc::sync_channel(1);
    let path = path.to_owned();
    let writer = tokio::task::spawn_blocking(move || {
        let mut pipe = File::create(path).unwrap();
        opened.send(()).unwrap();
        let outcome = resumed.recv_timeout(DEADLINE);
        pipe.write_all(&content).unwrap();
        outcome
    });

    is_read.await.unwrap();
    meanwhile();
    let _ = resume.send(());
    writer.await.unwrap().expect("the stalled read has blocked the runtime or the metrics");
}

#[tokio::test]
async fn stalled_file_delays_neither_other_tasks_nor_the_metrics() {
    for file in ["server.crt", "ca.crt", "server.crl", "client.crt", "copy.crt", "client.crl"] {
        let pki = Pki::new();
        let list = std::fs::read(pki.ca.revoke("list", &[]).unwrap()).unwrap();
        pki.write("copy.crt", pki.read("ca.crt"));
        let [server, client] = [("server", "ca"), ("client", "copy")].map(|(name, ca)| {
            let crl_file = Some(pki.write(&format!("{name}.crl"), &list));
            load(&Options { crl_file, ..pki.trusting(name, ca) })
        });
        let acceptor = Acceptor::new(&server, ListenerKind::Client).unwrap();
        let connector = Connector::new(&client, Protocol::Http1);
        let registry = Registry::new();
        tls::register_metrics(&registry, &[server, client]);

        let path = pki.path(file);
        let ((), outcome) = tokio::join!(
            biased;
            stall(&path, || assert_contains(&registry.render(), file)),
            connect_from(&acceptor, &connector, "localhost", None),
        );
        outcome.assert_accepted();
    }
}

#[tokio::test]
async fn expiry_is_warned_of_daily_from_30_days_before_and_then_enforced() {
    let pki = Pki::new();
    let ca =
        Ca::with(pki.folder.path(), "short", &Profile::new("short").valid_days(-300, 32)).unwrap();
    ca.issue("bob", &Profile::client("bob")).unwrap();
    let clock = Arc::new(TestClock::default());
    let context = Context::load(pki.trusting("server", "short"), Arc::new(RealDisk), clock.clone());
    let context = context.unwrap();
    let acceptor = Acceptor::new(&context, ListenerKind::Client).unwrap();
    let warnings_after = |days| {
        clock.advance_days(days);
        context.refresh();
        take_warnings()
    };
    assert!(warnings_after(1).is_empty());
    assert_eq!(warnings_after(1), ["certificate expires soon"]);
    assert!(warnings_after(0).is_empty());
    assert_eq!(warnings_after(1), ["certificate expires soon"]);
    connect(&acceptor, &pki.options("bob")).await.assert_accepted();
    assert_eq!(warnings_after(30), ["certificate has expired"]);
    connect(&acceptor, &pki.options("bob"))
        .await
        .assert_server_error(r#"(issuer "CN=short")"#)
        .assert_client_error("remote error: tls: expired certificate");
}

#[test]
fn short_lived_certificate_is_warned_of_in_its_last_quarter() {
    let (pki, clock) = (Pki::new(), Arc::new(TestClock::default()));
    pki.issue("server", &Profile::loopback("server").valid_days(0, 10));
    let context = Context::load(pki.options("server"), Arc::new(RealDisk), clock.clone()).unwrap();
    for (days, warnings) in [(7, 0), (1, 1)] {
        clock.advance_days(days);
        context.refresh();
        assert_eq!(take_warnings(), vec!["certificate expires soon"; warnings]);
    }
}

#[test]
fn no_metrics_are_registered_without_tls() {
    let registry = Registry::new();
    tls::register_metrics(&registry, &[]);
    assert_eq!(registry.render(), "");
}

#[tokio::test]
async fn auto_tls_writes_a_private_p521_key_once() {
    let pki = Pki::new();
    let (dir, clock, hosts) =
        (pki.path("fixtures/peer"), RealClock::new(), ["localhost".to_owned()]);
    let generate = |years| tls::self_signed(&RealDisk, &clock, &dir, &hosts, years);
    assert!(generate(0).is_err());
    let options = generate(2).unwrap();
    let key = pki.read("fixtures/peer/key.pem");
    assert!(key.starts_with("-----BEGIN EC PRIVATE KEY-----\n"));
    assert_eq!(dir.join("key.pem").metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert_connects(&options, &options).await;
    let trusting = Options { trusted_ca_file: options.cert_file.clone(), ..Options::default() };
    assert_connects(&options, &trusting).await;

    let registry = Registry::new();
    tls::register_metrics(&registry, &[load(&options)]);
    let metrics = registry.render();
    let (_, expiry) = metrics.lines().find_map(|line| line.split_once("\"O=etcd\"} ")).unwrap();
    let expected = clock.wall().unix_seconds() + 2 * 365 * DAY_SECONDS;
    assert!((expiry.parse::<f64>().unwrap() - expected as f64).abs() < 600.0, "{metrics}");

    assert_eq!(generate(1).unwrap(), options);
    assert_eq!(pki.read("fixtures/peer/key.pem"), key);
    std::fs::remove_file(dir.join("key.pem")).unwrap();
    load(&generate(u64::MAX).unwrap());
}
