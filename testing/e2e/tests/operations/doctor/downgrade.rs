//! A downgrade that was enabled and never finished.

use e2e::Member;
use harness::poll;

use super::{etcdctl, oxetcd, succeed};

#[test]
fn unfinished_downgrade_is_noted_until_it_is_cancelled() {
    let member = Member::started("downgrade-note", oxetcd(), &[]);
    let endpoint = &member.endpoint();
    poll::until("the version is decided", || etcdctl(endpoint, "downgrade enable 3.6").code == 0);
    let report = etcdctl(endpoint, "doctor").out();
    for text in ["NOTE downgrade-in-progress", "downgrade to 3.6 ", "downgrade cancel"] {
        assert!(report.contains(text), "{report}");
    }

    succeed(endpoint, "downgrade cancel");
    assert!(!etcdctl(endpoint, "doctor").out().contains("downgrade-in-progress"));
}
