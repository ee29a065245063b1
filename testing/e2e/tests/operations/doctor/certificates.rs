//! Certificates that have expired, or whose renewal went wrong.

use e2e::Member;
use e2e::clusters::stopped;
use harness::Port;
use harness::pki::{self, Ca, Issued, Profile};
use std::path::PathBuf;

use super::{diagnose, finding, go, named, oxetcd, page_with};

fn server() -> Profile {
    Profile::loopback("server")
}

/// Advertises only `secure`. The tests read the console and the readiness at `plain`.
fn flags(plain: &str, secure: &Port, issued: &Issued) -> [String; 4] {
    [
        format!("--listen-client-urls=http://{plain},{}", url(secure)),
        format!("--advertise-client-urls={}", url(secure)),
        format!("--cert-file={}", issued.cert_file.display()),
        format!("--key-file={}", issued.key_file.display()),
    ]
}

fn url(port: &Port) -> String {
    format!("https://127.0.0.1:{}", port.number())
}

fn trusting(ca: &Ca) -> String {
    format!("--cacert={}", ca.cert_file.display())
}

fn sole_member(program: PathBuf, more: &[&str]) -> (Member, Port, Ca, Issued) {
    let (mut member, port) = (Member::new("tls", program, more), Port::take().unwrap());
    let ca = Ca::new(member.folder(), "ca").unwrap();
    let issued = ca.issue("server", &server()).unwrap();
    member.options.arguments.extend(flags(&member.endpoint(), &port, &issued));
    (member, port, ca, issued)
}

#[test]
fn renewal_that_fails_the_next_start_is_reported() {
    let (mut member, port, ca, issued) =
        sole_member(oxetcd(), &["--enable-ui", "--unsafe-no-fsync"]);
    member.start();
    let other = std::fs::read(ca.issue("other", &server()).unwrap().cert_file).unwrap();
    for (content, reason) in [(&b"junk"[..], "server.crt"), (&other, "does not match")] {
        pki::replace(&issued.cert_file, content).unwrap();
        let (code, report) = diagnose(&url(&port), &trusting(&ca), &["tls-file-unusable"]);
        let text = finding(&report, "tls-file-unusable");
        assert!(code == 10 && text.contains(reason) && text.contains(&trusting(&ca)), "{report}");
        page_with(&member.endpoint(), "/ui/", &["tls-file-unusable", reason]);
    }
    ca.issue("server", &server().valid_days(2, 90)).unwrap();
    page_with(&member.endpoint(), "/ui/", &["not valid before", "critical problem"]);
    ca.issue("server", &server()).unwrap();
    diagnose(&url(&port), &trusting(&ca), &[]);
}

#[test]
fn peer_certificate_from_another_ca_is_critical() {
    let mut member = Member::new("peer", oxetcd(), &["--unsafe-no-fsync"]);
    let ca = Ca::new(member.folder(), "ca").unwrap();
    let issued = ca.issue("peer", &server()).unwrap();
    member.options.arguments.extend([
        format!("--listen-peer-urls=https://127.0.0.1:{}", member.peer_port()),
        format!("--peer-cert-file={}", issued.cert_file.display()),
        format!("--peer-key-file={}", issued.key_file.display()),
        format!("--peer-trusted-ca-file={}", ca.cert_file.display()),
    ]);
    member.start();
    diagnose(&member.endpoint(), "", &[]);
    Ca::new(member.folder(), "stranger").unwrap().issue("peer", &server()).unwrap();
    assert_eq!(diagnose(&member.endpoint(), "", &["tls-file-unusable"]).0, 11);
}

#[test]
fn expired_or_untrusted_certificate_of_one_member_is_critical() {
    let (mut cluster, port) = (stopped(vec![oxetcd(); 3], &["--enable-ui"]), Port::take().unwrap());
    let (ca, endpoints) = (Ca::new(cluster.folder(), "ca").unwrap(), cluster.endpoints());
    let issued = ca.issue("server", &server().valid_days(-9, -3)).unwrap();
    cluster.member(2).options.arguments.extend(flags(&endpoints[2], &port, &issued));
    cluster.start().unwrap();
    let first = format!("http://{}", endpoints[0]);
    let (code, report) = diagnose(&first, &trusting(&ca), &["certificate-expiring"]);
    let text = finding(&report, "certificate-expiring");
    let line = format!("m3: CN=server at {} expired", url(&port));
    assert!(code == 11 && text.contains(&line) && text.contains("Renew"), "{report}");
    assert!(!report.to_string().contains("advertise-client-urls"), "{report}");
    for endpoint in [&endpoints[2], &endpoints[0]] {
        page_with(endpoint, "/ui/", &["has expired, so", "Renew", "critical problem"]);
    }

    ca.issue("server", &server().hosts(&["elsewhere"])).unwrap();
    assert_eq!(diagnose(&first, &trusting(&ca), &["certificate-rejected"]).0, 11);
}

#[test]
fn expired_certificate_of_the_only_endpoint_is_critical() {
    let (mut member, port, ca, _) = sole_member(oxetcd(), &[]);
    member.start();
    ca.issue("server", &server().valid_days(-9, -3)).unwrap();
    let flags = trusting(&ca) + " --command-timeout=500ms";
    assert_eq!(diagnose(&url(&port), &flags, &["certificate-expiring"]).0, 11);
}

#[test]
fn certificate_of_a_go_member_is_read_from_its_handshake() {
    let (mut member, port, ca, _) = sole_member(go(), &[]);
    ca.issue("server", &server().valid_days(-300, 3)).unwrap();
    member.start();
    let (_, report) = diagnose(&url(&port), &trusting(&ca), &["certificate-expiring"]);
    assert_eq!(named(&report, "certificate-expiring")["severity"], "critical");
}

#[test]
fn expiry_of_a_short_lived_certificate_is_judged_by_its_lifetime() {
    for program in [oxetcd(), go()] {
        let (mut member, port, ca, _) = sole_member(program, &["--unsafe-no-fsync"]);
        ca.issue("server", &server().valid_days(0, 1)).unwrap();
        member.start();
        diagnose(&url(&port), &trusting(&ca), &[]);
        for (age, severity) in [(4, "warning"), (10, "critical")] {
            ca.issue("server", &server().valid_days(-age, 1)).unwrap();
            // Go serves its first certificate to clients that dial an IP address.
            member.kill();
            member.start();
            let (_, report) = diagnose(&url(&port), &trusting(&ca), &["certificate-expiring"]);
            assert_eq!(named(&report, "certificate-expiring")["severity"], severity);
        }
    }
}
