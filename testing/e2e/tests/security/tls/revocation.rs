//! Revocation lists: their forms, and what happens when they are outdated or unreadable.

use std::path::Path;

use harness::pki::{Ca, Profile};
use telemetry::Registry;
use tls::{Acceptor, ListenerKind, Options};

use super::openssl_made::self_sign;
use super::support::{Pki, acceptor, assert_contains, connect, load, take_warnings, try_load};

fn enforcing(pki: &Pki, crl: &Path) -> Options {
    Options { crl_file: Some(crl.to_owned()), ..pki.options("server") }
}

async fn assert_only_client_is_revoked(pki: &Pki, acceptor: &Acceptor) {
    let serial: String = pki.client.serial.iter().map(|byte| format!("{byte:02x}")).collect();
    let outcome = connect(acceptor, &pki.options("client")).await;
    outcome.assert_server_error(&format!("transport: certificate serial {serial} revoked"));
    connect(acceptor, &pki.options("server")).await.assert_accepted();
}

#[tokio::test]
async fn lists_of_both_versions_are_read_as_pem_and_der() {
    let pki = Pki::new();
    self_sign(&pki, "signer", "ec -pkeyopt ec_paramgen_curve:P-256");
    let serial: String = pki.client.serial.iter().map(|byte| format!("{byte:02X}")).collect();
    pki.write("index", format!("R\t491231000000Z\t200101000000Z\t{serial}\tunknown\t/CN=alice\n"));
    pki.write("number", "01\n");
    // Without a list number OpenSSL writes version 1.
    for number in ["", "crlnumber=number"] {
        pki.write(
            "ca.cnf",
            format!("[ca]\ndefault_ca=a\n[a]\ndatabase=index\ndefault_md=sha256\n{number}\n"),
        );
        pki.openssl("ca -config ca.cnf -gencrl -crldays 1 -cert signer.crt -keyfile signer.key -out crl.pem");
        pki.openssl("crl -in crl.pem -outform DER -out crl.der");
        for file in ["crl.pem", "crl.der"] {
            assert_only_client_is_revoked(&pki, &acceptor(&enforcing(&pki, &pki.path(file)))).await;
        }
    }
}

#[tokio::test]
async fn every_list_of_a_pem_file_counts() {
    let pki = Pki::new();
    let pem = |path| harness::pki::encode_pem("X509 CRL", &std::fs::read(path).unwrap());
    let both =
        pem(pki.ca.revoke("a", &[]).unwrap()) + &pem(pki.ca.revoke("b", &[&pki.client]).unwrap());
    assert_only_client_is_revoked(&pki, &acceptor(&enforcing(&pki, &pki.write("both", &both))))
        .await;
    let (head, tail) = both.split_at(both.len() - 60);
    let corrupt = pki.write("corrupt", format!("{head}?{tail}"));
    assert_contains(&try_load(&enforcing(&pki, &corrupt)).unwrap_err(), "malformed crl");
}

#[tokio::test]
async fn outdated_list_stays_in_force_with_a_warning_and_a_metric() {
    let pki = Pki::new();
    let crl = pki.ca.revoke_until("list", &[&pki.client], -30).unwrap();
    let (context, registry) = (load(&enforcing(&pki, &crl)), Registry::new());
    tls::register_metrics(&registry, std::slice::from_ref(&context));
    context.refresh();
    context.refresh();
    assert_eq!(take_warnings(), ["certificate revocation list is outdated and still enforced"]);
    let series = format!("oxetcd_tls_crl_outdated{{file=\"{}\"}}", crl.display());
    assert_contains(&registry.render(), &format!("{series} 1"));
    assert_only_client_is_revoked(&pki, &Acceptor::new(&context, ListenerKind::Client).unwrap())
        .await;
    pki.ca.revoke("list", &[]).unwrap();
    context.refresh();
    assert_contains(&registry.render(), &format!("{series} 0"));
}

#[tokio::test]
async fn list_of_another_ca_refuses_only_its_serial_numbers() {
    let pki = Pki::new();
    let crl = Ca::new(pki.folder.path(), "other").unwrap().revoke("list", &[&pki.client]).unwrap();
    assert_only_client_is_revoked(&pki, &acceptor(&enforcing(&pki, &crl))).await;
}

#[tokio::test]
async fn every_presented_certificate_is_compared() {
    let pki = Pki::new();
    let acceptor = acceptor(&enforcing(&pki, &pki.ca.revoke("list", &[&pki.client]).unwrap()));
    let options = pki.issue("bob", &Profile::client("bob"));
    pki.write("bob.crt", pki.read("bob.crt") + &pki.read("client.crt"));
    connect(&acceptor, &options).await.assert_server_error("revoked");
}

#[tokio::test]
async fn unreadable_list_leaves_the_last_good_one_in_force() {
    let pki = Pki::new();
    let crl = pki.ca.revoke("list", &[&pki.client]).unwrap();
    let acceptor = acceptor(&enforcing(&pki, &crl));
    let good = std::fs::read(&crl).unwrap();
    for broken in [&good[..good.len() - 1], b""] {
        pki.write("list.crl", broken);
        assert_only_client_is_revoked(&pki, &acceptor).await;
    }
    std::fs::remove_file(&crl).unwrap();
    assert_only_client_is_revoked(&pki, &acceptor).await;
    pki.ca.revoke("list", &[]).unwrap();
    connect(&acceptor, &pki.options("client")).await.assert_accepted();
}

#[tokio::test]
async fn a_dial_refuses_a_revoked_server() {
    let pki = Pki::new();
    let crl_file = Some(pki.ca.revoke("list", &[]).unwrap());
    let (server, client) =
        (acceptor(&pki.options("server")), Options { crl_file, ..pki.options("client") });
    connect(&server, &client).await.assert_accepted();
    pki.ca.revoke("list", &[&pki.server]).unwrap();
    connect(&server, &client).await.assert_client_error("revoked");
}
