//! Members with unequal or changed flags, a full store, and timelines that are no longer used.

use e2e::Member;
use harness::poll::{self, DEADLINE};
use harness::{Cluster, ClusterOptions, Folder, Network};

use super::mock::{Fault, MockS3};
use super::{back_up_now, back_up_put, etcdctl, oxetcd, put, wait_for_revision, wait_for_status};

/// Keys that protect nothing but these tests. The identity is that of the first recipient.
pub const RECIPIENT: &str =
    "--backup-recipient=age1pmjhx370xsx0pw7myk93y6g7hew9uy62xfqw7wj8szpfhma94qwszfzk9w";
pub const OLD_RECIPIENT: &str =
    "--backup-recipient=age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p";
const IDENTITY: &str = "AGE-SECRET-KEY-1KGDLX4W73GT89HY5K68UDC8WMY56UT7UUEUC022DWY58UJMLYMSS6RG0YP";

fn cluster(size: usize) -> Cluster {
    let programs = vec![oxetcd(); size];
    Cluster::new(&ClusterOptions { programs, arguments: Vec::new(), network: Network::Loopback })
        .unwrap()
}

#[test]
fn plaintext_is_uploaded_only_once_no_member_has_a_recipient() {
    let (store, mut cluster) = (MockS3::start(), cluster(3));
    (0..3).for_each(|it| store.access.configure(&mut cluster.member(it).options, &[RECIPIENT]));
    cluster.start().unwrap();
    let endpoints = cluster.endpoints();
    endpoints.iter().for_each(|it| _ = wait_for_revision(it, 1));
    let mut drop_recipient = |position| {
        let member = cluster.member(position);
        member.terminate().unwrap();
        member.options.arguments.retain(|it| it != RECIPIENT);
        member.start().unwrap();
    };
    for (position, endpoint) in endpoints[..2].iter().enumerate() {
        drop_recipient(position);
        // A request makes the member take over.
        etcdctl(endpoint, "backup now");
        back_up_put(&endpoints[2]);
        let objects = store.keys(".zst");
        assert!(objects.iter().all(|it| it.contains(".zst.age")), "{objects:?}");
        wait_for_status(endpoint, "the refusal", |it| {
            it["error"].to_string().contains("refusing to upload plaintext")
        });
    }
    drop_recipient(2);
    let revision = put(&endpoints[0], 1);
    endpoints.iter().for_each(|it| _ = wait_for_revision(it, revision));
    store.access.assert_restores(&[], revision);
}

#[test]
fn new_key_alone_restores_the_newest_point() {
    let store = MockS3::start();
    let mut member = store.access.member(&[OLD_RECIPIENT]);
    back_up_put(&member.endpoint());
    member.terminate();
    member.options.arguments.push(RECIPIENT.to_owned());
    member.start();
    let (revision, folder) = (back_up_put(&member.endpoint()), Folder::new("key").unwrap());
    let key = folder.path().join("key");
    std::fs::write(&key, IDENTITY).unwrap();
    store.access.assert_restores(&[&format!("--identity-file={}", key.display())], revision);
}

#[test]
fn objects_expire_while_the_store_is_full() {
    let store = MockS3::start();
    let member = store.access.member(&["--backup-retention=2s"]);
    let endpoint = &member.endpoint();
    back_up_put(endpoint);
    back_up_now(endpoint);
    store.hook(|it| (it.method == "PUT").then_some(Fault::Refuse(507, "StorageFull", "")));
    let revision = put(endpoint, 1);
    poll::until("only the last snapshot is left", || store.keys(".zst").len() == 1);
    store.hook(|_| None);
    wait_for_revision(endpoint, revision);
    store.access.assert_restores(&[], revision);
}

#[test]
fn continued_timeline_expires_down_to_its_last_point_and_an_unrelated_one_stays() {
    let store = MockS3::start();
    let with_history = || {
        let mut member = store.access.member(&["--restore-from-backup=never"]);
        back_up_put(&member.endpoint());
        back_up_now(&member.endpoint());
        let revision = put(&member.endpoint(), 1);
        let timeline = wait_for_revision(&member.endpoint(), revision)["timeline"].clone();
        member.terminate();
        (member, timeline.as_str().unwrap().to_owned(), revision)
    };
    let ((_other, unrelated, _), (mut member, old, revision)) = (with_history(), with_history());
    let before = store.keys(&unrelated);
    member
        .options
        .arguments
        .extend(["--force-new-cluster", "--backup-retention=1s"].map(String::from));
    member.start();
    poll::until("a head, a snapshot and a log are left", || store.keys(&old).len() == 3);
    assert_eq!(store.keys(&unrelated), before);
    let flag = format!("--timeline={old}");
    store.access.assert_restores(&[&flag], revision);
    let verified = store.access.snapshot("verify", &[&flag], DEADLINE);
    assert_eq!(verified.code, 0, "{}", verified.err());
}

#[test]
fn members_that_do_not_share_their_store_are_reported() {
    let (stores, mut cluster) = ([MockS3::start(), MockS3::start()], cluster(2));
    for (position, store) in stores.iter().enumerate() {
        store.access.configure(&mut cluster.member(position).options, &[RECIPIENT]);
    }
    cluster.start().unwrap();
    let endpoints = cluster.endpoints();
    endpoints.iter().for_each(|it| _ = wait_for_revision(it, 1));
    let status = etcdctl(&endpoints.join(","), "backup status");
    assert!(status.code == 1 && status.err().contains("not shared"), "{}", status.out());
    poll::until("status warns", || etcdctl(&endpoints[0], "status").out().contains("not shared"));
    poll::until("a finding", || {
        etcdctl(&endpoints[0], "doctor -w=json").out().contains("backup-not-shared")
    });
}

#[test]
fn backup_flags_without_a_url_are_reported() {
    let log = Member::started("no-url", oxetcd(), &["--backup-log-interval=1s"]).server().log();
    assert!(log.contains("--backup-log-interval has no effect without --backup-url"), "{log}");
}
