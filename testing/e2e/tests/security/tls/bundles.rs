//! CA files in which some certificates are unusable.

use super::openssl_made::self_sign;
use super::support::forge::{Chain, tlv};
use super::support::member::Member;
use super::support::raw::RawClient;
use super::support::{Pki, assert_contains, read_pem};

#[tokio::test]
async fn unusable_roots_are_skipped_with_a_warning_and_admit_no_client() {
    let pki = Pki::new();
    self_sign(&pki, "weak", "rsa:1024");
    pki.openssl("req -x509 -key client.key -subj /CN=a -CA weak.crt -CAkey weak.key -out a.crt");
    let of_weak = RawClient { chain: read_pem(&pki.path("a.crt")), ..RawClient::of(&pki.client) };
    let mut chain = Chain::new(0);
    chain.root().set(&[0x55, 29, 14], true, tlv(4, &[1]));
    let (of_malformed, malformed) = chain.build();
    pki.write("ca.crt", pki.read("weak.crt") + &malformed + &pki.read("ca.crt"));

    let member = Member::new(&pki);
    let server = member.start();
    for text in ["skipped an unusable CA", "CN=weak", "marked critical in certificate 2"] {
        assert_contains(&server.log(), text);
    }
    assert!(RawClient::of(&pki.client).is_served(member.port()).await);
    assert!(!of_weak.is_served(member.port()).await);
    assert!(!of_malformed.is_served(member.port()).await);
}
