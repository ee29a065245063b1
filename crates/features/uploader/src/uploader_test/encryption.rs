//! No plaintext beside a member that encrypts, and a full snapshot after each change of keys.

use std::time::Duration;

use backup::Settings;
use backup::layout::Recipients;
use types::MemberId;

use super::fixture::{Backup, HOUR, INTERVAL, settings};
use super::member::OTHER;
use super::store::Call;
use crate::Uploader;
use crate::job::Kind;

const KEY: &str = "age1pmjhx370xsx0pw7myk93y6g7hew9uy62xfqw7wj8szpfhma94qwszfzk9w";
const OTHER_KEY: &str = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p";
const SECOND: Duration = Duration::from_secs(1);

fn with_key(key: &str) -> Settings {
    Settings { recipients: Recipients::parse(key).unwrap(), ..settings() }
}

fn declaration(backup: &Backup, member: MemberId) -> String {
    format!("members/{}-{member}", backup.member.node.cluster_id())
}

pub fn declare_other(backup: &Backup, text: &str) {
    backup.store.insert(declaration(backup, MemberId(OTHER)), text.as_bytes());
}

/// One of two members, without a key, before its first round.
fn plain_member(has_encrypted_timeline: bool) -> Backup {
    let mut backup = Backup::new(with_key(KEY));
    if has_encrypted_timeline {
        backup.settle();
    }
    backup.member.add_learner();
    backup.member.put();
    backup.restart(settings());
    backup
}

#[track_caller]
fn assert_refuses(backup: &mut Backup, error: &str) {
    let before = backup.store.upload_count();
    for _ in 0..3 {
        backup.after(HOUR);
    }
    Uploader::new(backup.context()).last_round();

    assert!(backup.status().error.starts_with(error), "{:?}", backup.status());
    assert_eq!(
        backup.store.uploads.borrow()[before..].iter().find(|it| it.starts_with("v1/")),
        None
    );
}

#[test]
fn no_plaintext_is_uploaded_while_another_member_may_encrypt() {
    for has_encrypted_timeline in [false, true] {
        let backup = &mut plain_member(has_encrypted_timeline);
        if has_encrypted_timeline {
            backup.edit_head(&|head, _| head.member = OTHER);
            assert_refuses(backup, "refusing to upload plaintext");
        }
        for text in ["encrypted\n", "unknown\n"] {
            declare_other(backup, text);
            assert_refuses(backup, "refusing to upload plaintext");
        }
        declare_other(backup, "plain\n");
        backup.store.fail(Call::Open, "members/");
        assert_refuses(backup, "injected");

        backup.store.recover();
        let stand_by = if has_encrypted_timeline { INTERVAL / 2 } else { Duration::ZERO };
        backup.assert_waits(stand_by + SECOND);
        backup.assert_current();
    }
}

#[test]
fn member_without_a_declaration_gets_time_to_upload_first() {
    plain_member(true).assert_waits(INTERVAL * 6);

    let mut backup = plain_member(false);
    for _ in 0..6 {
        backup.settle();
        backup.clock.advance(SECOND);
    }
    backup.assert_waits(SECOND);
}

#[test]
fn removal_of_an_encrypted_timeline_does_not_shorten_the_wait() {
    let mut backup = plain_member(true);
    backup.settle();
    backup.settle();
    backup.store.objects.borrow_mut().clear();

    for _ in 0..6 {
        backup.settle();
        backup.clock.advance(INTERVAL);
    }
    backup.assert_waits(SECOND);
}

#[test]
fn member_declares_its_encryption_again_when_the_store_was_emptied() {
    for (key, text) in [(KEY, "encrypted\n"), ("", "plain\n")] {
        let mut backup = Backup::new(with_key(key));
        let path = declaration(&backup, backup.member.node.member_id());
        backup.settle();
        backup.member.add_learner();

        for _ in 0..2 {
            backup.settle();
            assert_eq!(backup.store.objects.take()[&path], text.as_bytes());
        }
    }
}

#[test]
fn plain_timeline_follows_an_encrypted_one_only_after_others_could_join() {
    let mut backup = Backup::new(with_key(KEY));
    backup.settle();
    backup.restart(Settings { starts_timeline: true, ..settings() });
    backup.store.fail(Call::Open, "head");
    assert_refuses(&mut backup, "injected");

    backup.store.recover();
    backup.assert_waits(SECOND * 60);
}

#[test]
fn change_of_keys_counts_as_a_failure_until_one_full_snapshot_follows() {
    let mut backup = Backup::started();
    // A member that encrypts does not stand by for one that does not.
    backup.edit_head(&|head, _| head.member = OTHER);

    for (key, is_encrypted_meanwhile) in [(KEY, false), (OTHER_KEY, true), ("", false)] {
        backup.restart(with_key(key));
        backup.member.put();
        backup.uploader.round();
        assert!(backup.status().error.contains("no full snapshot has followed"));
        assert_eq!(backup.status().encrypted, is_encrypted_meanwhile);

        backup.restart(with_key(key));
        assert_eq!(backup.settle(), [Kind::Full, Kind::Check]);
        backup.assert_current();
        assert_eq!(backup.status().encrypted, !key.is_empty());
        for object in [backup.head().log.unwrap(), backup.head().full.unwrap()] {
            let content = &backup.store.objects.borrow()[&backup.timeline().path(object)];
            assert_eq!(content.starts_with(b"age-encryption.org"), !key.is_empty());
            assert_eq!(object.encrypted, !key.is_empty());
        }
    }
}

#[test]
fn snapshot_from_before_a_log_with_other_keys_does_not_end_the_failure() {
    let mut backup = Backup::new(with_key(KEY));
    backup.settle();
    backup.clock.advance(HOUR);
    let done = backup.uploader.round().job.unwrap().run(&mut backup.context());
    backup.member.put();
    backup.settle();

    backup.edit_head(&|head, ledger| {
        head.member = OTHER;
        ledger.keys = Some(with_key(OTHER_KEY).recipients.fingerprint());
    });
    backup.settle();
    assert!(backup.status().error.contains("differs from that of the last upload"));

    backup.uploader.finish(done);
    assert_eq!(backup.settle(), [Kind::Full, Kind::Check]);
}

#[test]
fn head_of_an_earlier_release_needs_a_full_snapshot_if_keys_are_involved() {
    for (old, new) in [("", ""), (KEY, KEY), (KEY, "")] {
        let mut backup = Backup::new(with_key(old));
        backup.settle();
        backup.edit_head(&|_, ledger| ledger.keys = None);
        backup.restart(with_key(new));
        let revision = backup.member.put();

        Uploader::new(backup.context()).last_round();
        assert_eq!(backup.head().revision == revision, old == new);
        assert_eq!(backup.settle().contains(&Kind::Full), old == KEY);
    }
}
