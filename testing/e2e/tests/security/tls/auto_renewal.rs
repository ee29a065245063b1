//! The renewal of expired auto-TLS certificates.

use std::sync::Arc;

use env::RealDisk;
use harness::pki::Profile;
use harness::poll;
use tls::{Acceptor, Context, ListenerKind};

use super::support::member::{Member, oxetcd};
use super::support::raw::RawClient;
use super::support::{Pki, TestClock, read_pem, take_warnings};

/// Puts an expired pair in place of both of the member's, and returns the certificate.
fn plant_expired(pki: &Pki) -> Vec<u8> {
    let old = pki.ca.issue("old", &Profile::loopback("old").valid_days(-9, -2)).unwrap();
    for side in ["client", "peer"] {
        std::fs::create_dir_all(pki.path(&format!("m/fixtures/{side}"))).unwrap();
        pki.write(&format!("m/fixtures/{side}/key.pem"), pki.read("old.key"));
        pki.write(&format!("m/fixtures/{side}/cert.pem"), pki.read("old.crt"));
    }
    read_pem(&old.cert_file).remove(0)
}

async fn presented(member: &Member) -> Vec<Vec<u8>> {
    let mut certificates = Vec::new();
    for port in [&member.client, &member.peer] {
        let stream = RawClient::anonymous().dial(port.number()).await.unwrap();
        certificates.push(stream.get_ref().1.peer_certificates().unwrap()[0].to_vec());
    }
    certificates
}

#[tokio::test]
async fn member_renews_both_certificates_at_start_and_while_running() {
    let pki = Pki::new();
    let member = Member::bare(&pki, "m", oxetcd()).flag("--auto-tls").flag("--peer-auto-tls");
    let expired = plant_expired(&pki);
    let _server = member.start();
    let first = presented(&member).await;
    assert!(!first.contains(&expired), "an expired certificate is presented");

    let expired = plant_expired(&pki);
    poll::until_async("both certificates are new", async || {
        presented(&member).await.iter().all(|it| *it != expired && !first.contains(it))
    })
    .await;
}

#[tokio::test]
async fn old_pair_stays_until_it_expires_and_while_renewal_fails() {
    let (pki, clock) = (Pki::new(), Arc::new(TestClock::default()));
    let options = tls::self_signed(&RealDisk, &*clock, &pki.path("auto"), &[], 1).unwrap();
    let context = Context::load(options, Arc::new(RealDisk), clock.clone()).unwrap();
    context.renew_on_expiry(pki.path("auto"), Vec::new(), 1);
    let acceptor = Acceptor::new(&context, ListenerKind::Client).unwrap();
    let old = context.expiries();
    let is_renewed_after = async |days| {
        clock.advance_days(days);
        RawClient::anonymous().present(&acceptor).await.assert_accepted();
        context.expiries() != old
    };
    assert!(!is_renewed_after(364).await);

    let obstacle = pki.path("auto/cert.pem.tmp");
    std::fs::create_dir(&obstacle).unwrap();
    assert!(!is_renewed_after(2).await);
    assert_eq!(take_warnings().last().unwrap(), "failed to renew the self-signed certificate");
    std::fs::remove_dir(&obstacle).unwrap();
    assert!(is_renewed_after(1).await);
}
