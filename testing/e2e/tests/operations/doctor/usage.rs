//! The tools' help, and the flags that operators know from `endpoint status`.

use e2e::Member;

use super::{etcdctl, oxetcd, succeed, tool};

#[test]
fn help_names_the_release_and_the_connection_flags() {
    let release = concat!("oxetcd ", env!("CARGO_PKG_VERSION"));
    assert!(tool("etcdutl", "--help").out().contains(release));
    let help = tool("etcdctl", "--help").out();
    for text in [release, "--endpoints", "--cacert", "--user"] {
        assert!(help.contains(text), "{help}");
    }
}

#[test]
fn reports_accept_the_flags_of_endpoint_status() {
    let member = Member::started("report-flags", oxetcd(), &[]);
    assert!(succeed(&member.endpoint(), "status --cluster -w table").starts_with("NAME "));
    succeed(&member.endpoint(), "space -w table");
    let report = etcdctl(&member.endpoint(), "doctor --cluster -w table");
    assert!(report.out().to_lowercase().contains("findings"), "{}", report.err());
}
