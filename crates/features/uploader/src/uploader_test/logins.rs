//! Logins, whose entries hold the secret of a token.

use std::io::Read as _;

use backup::layout::{self, Identities, LogReader};
use proto::etcdserverpb::{InternalAuthenticateRequest, InternalRaftRequest};

use super::fixture::{Backup, INTERVAL, settings};

const SECRET: &str = "SecretOfTheToken";

/// Returns the entry's index.
fn log_in(backup: &Backup) -> u64 {
    let login =
        InternalAuthenticateRequest { simple_token: SECRET.to_owned(), ..Default::default() };
    let request = InternalRaftRequest { authenticate: Some(login), ..Default::default() };
    // The entry is committed, although auth is off.
    backup.member.finish(backup.member.node.propose_as_root(request)).unwrap_err();
    backup.member.node.view().index.get()
}

#[test]
fn no_object_holds_a_token_and_every_log_matches_its_name() {
    let mut backup = Backup::started();
    log_in(&backup);
    backup.member.put();
    let last = log_in(&backup);
    let _outcome = backup.request_full();
    backup.settle();

    backup.assert_current();
    assert!(backup.head().full.unwrap().link.index > last, "no request follows the last login");
    for object in backup.catalog().objects() {
        let keys = Identities::default();
        let open = || layout::open(&backup.store, backup.timeline(), object, &keys).unwrap();
        let mut content = Vec::new();
        open().read_to_end(&mut content).unwrap();
        assert!(!String::from_utf8_lossy(&content).contains(SECRET), "{object}");

        if object.after.is_some() {
            let mut log = LogReader::new(object, open()).unwrap();
            while log.next_entry().unwrap().is_some() {}
        }
    }
}

#[test]
fn logins_cost_one_request_in_a_round_and_start_no_round() {
    let mut backup = Backup::started();
    let last = log_in(&backup);
    assert_eq!(backup.uploader.round().wait, INTERVAL);

    for _ in 0..2 {
        backup.after(INTERVAL);
        assert_eq!(backup.head().link.index, last + 1);
    }
}

#[test]
fn timeline_that_an_earlier_release_ended_at_a_login_continues() {
    let mut backup = Backup::started();
    let timeline = backup.timeline();
    let index = log_in(&backup);
    let mut context = backup.context();
    let end = context.durable_sample().unwrap().entry();
    let link = context.link_at(index, end).unwrap().unwrap();
    backup.edit_head(&|head, _| head.link = link);

    backup.restart(settings());
    backup.member.put();
    backup.uploader.round();

    assert_eq!(backup.timeline(), timeline);
    assert_eq!(backup.head().log.unwrap().after, Some(link));
}
