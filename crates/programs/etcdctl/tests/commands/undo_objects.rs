//! Exit code 0 means that Kubernetes has its objects back, with every form of `revert` and `import`.

use std::collections::HashSet;
use std::io::{BufRead as _, BufReader, Read as _};
use std::thread::{JoinHandle, spawn};
use std::time::Duration;

use harness::poll;
use serde_json::{Value, json};

use crate::fixture::{Background, Etcd, Member, TIMEOUTS, command, on_both_servers, run};
use crate::objects::{
    SHOP, WIDGETS, assert_no_shared_revision, created_at, ctl, delete_shop, encrypted, exits,
    lines_of, marked, object, other_uid, owned_by, paths, put, put_all, revision, revisions,
};
use crate::prune::with_quotas;
use crate::relay::Relay;
use crate::running::program;
use crate::undo::{grant, script};
use crate::undo_from_backup::{ok, path};

const REVERT: &str = "revert --namespace=shop";
const WEB: &str = "deployments/shop/web";
const REPLICA_SETS: [&str; 2] = ["replicasets/shop/web-1", "replicasets/shop/web-2"];

fn fill(member: &Member) {
    put_all(member, [SHOP, WEB, "configmaps/shop/a", "configmaps/shop/b"], &json!({}));
    put_all(member, REPLICA_SETS, &owned_by(WEB));
}

on_both_servers!(each_object_ends_in_a_revision_of_its_own_and_begins_with_its_owner);
fn each_object_ends_in_a_revision_of_its_own_and_begins_with_its_owner(etcd: Etcd) {
    let member = Member::start(etcd);
    fill(&member);
    let values = member.ok("get /registry/ --prefix");
    let file = path(&member, "keys.jsonl");
    std::fs::write(&file, member.ok("export /registry/")).unwrap();

    let plain = format!("revert /registry/ --prefix --to-revision={}", revision(&member));
    for line in [REVERT, &plain, &format!("import /registry/ {file}")] {
        let before = delete_shop(&member);
        exits(0, &member, &format!("{line} --yes"));

        assert_eq!(member.ok("get /registry/ --prefix"), values, "{line}");
        assert_no_shared_revision(&member);
        let created = revisions(&member, "create_revision");
        assert_eq!(REPLICA_SETS.map(|path| created[path]), [created[WEB]; 2], "{line}");
        assert!(before < created[SHOP] && created[SHOP] < created["configmaps/shop/a"], "{line}");
    }
}

#[test]
fn updates_and_deletions_of_objects_share_no_revision_under_any_prefix() {
    let member = Member::oxetcd();
    let put_both = |names: [&str; 2], value: &str| {
        member.txn(names.map(|name| format!("put /a/b/secrets/shop/{name} {value}")));
    };
    put_both(["a", "b"], &encrypted("old"));
    put_both(["a", "b"], &encrypted("new"));
    put_both(["c", "d"], &encrypted("new"));
    member.txn(["put /a/plain/1 1".to_owned(), "put /a/plain/2 2".to_owned()]);

    exits(0, &member, "revert /a/ --prefix --to-revision=2 --yes");
    let history = member.ok("history /a/ --prefix --rev=6");
    let count = |part: &str| {
        let lines = history.lines().filter(|line| line.contains(part));
        HashSet::<_>::from_iter(lines.map(|line| line.split(':').next())).len()
    };
    assert_eq!([count("/secrets/"), count("/plain/")], [4, 1], "{history}");
}

#[test]
fn second_run_writes_again_what_an_interrupted_one_has_left_in_one_revision() {
    let member = Member::oxetcd();
    fill(&member);
    delete_shop(&member);
    fill(&member);
    put(&member, REPLICA_SETS[0], owned_by(WEB));

    let before = revision(&member);
    assert!(exits(0, &member, REVERT).contains("objects of an earlier run (3)"));
    assert_eq!(revision(&member), before);
    exits(0, &member, &format!("{REVERT} --yes"));
    assert_no_shared_revision(&member);
    assert!(!exits(0, &member, &format!("{REVERT} --yes")).contains("earlier run"));
    assert_eq!(revision(&member), before + 3);
}

#[test]
fn second_run_of_a_range_finishes_what_a_quota_has_interrupted() {
    let (member, _folder) = with_quotas("- {prefix: /registry/, keys: 200}\n");
    put(&member, WEB, json!({}));
    put_all(&member, (0..150).map(|it| format!("configmaps/shop/{it:03}")), &owned_by(WEB));
    let file = path(&member, "keys.jsonl");
    std::fs::write(&file, member.ok("export /registry/")).unwrap();

    let plain = format!("revert /registry/ --prefix --to-revision={}", revision(&member));
    assert_eq!(exits(0, &member, &format!("{plain} --yes")), "Nothing to revert.\n");
    for line in [&plain, &format!("{plain} --deleted-only"), &format!("import /registry/ {file}")] {
        member.ok("del /registry/ --prefix");
        member.txn((0..70).map(|it| format!("put /registry/filler-{it} x")));
        exits(1, &member, &format!("{line} --yes"));
        member.ok("del /registry/filler- --prefix");

        let before = revision(&member);
        assert!(exits(0, &member, line).contains("objects of an earlier run (119)"), "{line}");
        assert_eq!(revision(&member), before);
        exits(0, &member, &format!("{line} --yes"));
        assert_no_shared_revision(&member);

        let finished = revision(&member);
        assert!(exits(0, &member, &format!("{line} --yes")).starts_with("Nothing to "), "{line}");
        assert_eq!(revision(&member), finished);
    }
}

#[test]
fn second_run_of_a_range_finds_the_last_of_a_family_and_updated_objects() {
    let member = Member::oxetcd();
    fill(&member);
    let line = format!("revert /registry/ --prefix --to-revision={}", revision(&member));
    member.ok("del /registry/replicasets/ --prefix");
    put_all(&member, REPLICA_SETS, &owned_by(WEB));
    put(&member, REPLICA_SETS[0], owned_by(WEB));
    put_all(&member, ["configmaps/shop/a", "configmaps/shop/b"], &json!({}));
    member.ok("put /registry/flood x");

    // The deletion makes the room that the repeated writes may need.
    let before = revision(&member);
    let out = exits(0, &member, &format!("{line} --delete-first --yes"));
    assert!(out.contains("objects of an earlier run (3)"), "{out}");
    assert_eq!(member.ok(&format!("get /registry/flood --rev={}", before + 1)), "");
    assert_eq!(revision(&member), before + 4);
    assert_no_shared_revision(&member);
}

#[test]
fn large_family_is_cut_after_its_owner() {
    let member = Member::oxetcd();
    put_all(&member, [SHOP, WEB], &json!({}));
    put_all(&member, (0..300).map(|it| format!("configmaps/shop/{it:03}")), &owned_by(WEB));
    delete_shop(&member);

    assert!(exits(0, &member, &format!("{REVERT} --yes")).contains("\nCreated 302, "));
    assert_no_shared_revision(&member);
    let created = revisions(&member, "create_revision");
    assert_eq!(created["configmaps/shop/000"], created[WEB]);
    assert_eq!(created["configmaps/shop/299"], created[WEB] + 2);
}

#[test]
fn object_that_another_client_has_written_is_not_written_again() {
    let member = Member::oxetcd();
    let name = |number: usize| format!("configmaps/shop/{number:0900}");
    put_all(&member, [SHOP, WEB], &json!({}));
    put_all(&member, (0..400).map(name), &owned_by(WEB));
    delete_shop(&member);

    // The output for the family fills the pipe, so the command pauses before its last part.
    let line = format!("{REVERT} --yes");
    let mut revert = Background::start(member.command(&program("etcdctl"), &line));
    revert.0.stdout.as_mut().unwrap().read_exact(&mut [0; 1000]).unwrap();
    put(&member, &name(0), json!({}));
    let updated = revision(&member);
    member.ok(&format!("del /registry/{}", name(1)));

    ok(revert.finish());
    let written = revisions(&member, "mod_revision");
    assert_eq!([written.get(&name(0)), written.get(&name(1))], [Some(&updated), None]);
}

#[test]
fn api_service_that_the_api_server_has_made_first_is_no_conflict() {
    let member = Member::oxetcd();
    let local = "apiregistration.k8s.io/apiservices/v1.example.com";
    // The output for these keys fills the pipe, so the command pauses before the APIService.
    put_all(&member, (0..400).map(|number| format!("configmaps/shop/{number:0900}")), &json!({}));
    put(&member, local, json!({}));
    let line = format!("revert /registry/ --prefix --to-revision={} --yes", revision(&member));
    member.ok("del /registry/ --prefix");

    let mut revert = Background::start(member.command(&program("etcdctl"), &line));
    revert.0.stdout.as_mut().unwrap().read_exact(&mut [0; 1000]).unwrap();
    put(&member, local, other_uid());
    assert!(ok(revert.finish()).contains("\nCreated 400, updated 0, deleted 0, skipped 0."));
}

#[test]
fn transactions_are_pipelined() {
    let member = Member::oxetcd();
    put(&member, SHOP, json!({}));
    put_all(&member, (0..1000).map(|it| format!("configmaps/shop/{it}")), &json!({}));
    let before = delete_shop(&member);

    // One after the other, they would exceed the deadline of `run`.
    let relay = Relay::to(member.endpoint());
    relay.delay_responses(Duration::from_millis(150));
    let flags = format!("--to-revision={before} --endpoints={}", relay.endpoint);
    let line = format!("{REVERT} --yes {flags} {}", TIMEOUTS.join(" "));
    assert!(ok(run(command(&program("etcdctl"), &line))).contains("\nCreated 1,001, "));
    assert_no_shared_revision(&member);
}

#[test]
fn encrypted_secret_shares_the_transaction_of_its_possible_owner() {
    let member = Member::oxetcd();
    put_all(&member, [SHOP, WIDGETS, "example.com/widgets/shop/w"], &json!({}));
    member
        .txn(["shop", "bank"].map(|it| format!("put /registry/secrets/{it}/s {}", encrypted("k"))));
    delete_shop(&member);

    exits(0, &member, &format!("{REVERT} --yes"));
    let owner = created_at(&member, "example.com/widgets/shop/w");
    assert_eq!(created_at(&member, "secrets/shop/s"), owner);
}

/// A revert whose Secrets, ConfigMap and Job were deleted at once. It has created the Secrets again,
/// and waits until its messages are read.
struct Collected {
    revert: Background,
    out: JoinHandle<String>,
}

impl Collected {
    /// The lines for these names fill a pipe.
    fn secret(number: usize) -> String {
        format!("secrets/shop/{number:0900}")
    }

    fn start(member: &Member, flags: &str) -> Self {
        let filler = (0..400).map(|number| format!("replicasets/shop/{number:0900}"));
        put_all(member, filler.chain([SHOP, "configmaps/shop/c"].map(str::to_owned)), &json!({}));
        let others = ["secrets/bank/s", "jobs/bank/j", "jobs/shop/j"].map(str::to_owned);
        let sealed = (0..120).map(Self::secret).chain(others);
        member.txn(sealed.map(|path| format!("put /registry/{path} {}", encrypted("k"))));
        delete_shop(member);

        let line = format!("{REVERT} --yes {flags}");
        let mut revert = Background::start(command(&program("etcdctl"), &line));
        // The Job is in the last stage, whose other lines fill the pipe.
        let mut stdout = BufReader::new(revert.0.stdout.take().unwrap());
        assert!((&mut stdout).lines().any(|line| line.unwrap().ends_with("/jobs/shop/j")));
        let resources = ["secrets", "configmaps", "jobs"];
        member.txn(resources.map(|resource| format!("del /registry/{resource}/shop/ --prefix")));

        let out = spawn(move || std::io::read_to_string(stdout).unwrap());
        let get = format!("get /registry/{}", Self::secret(0));
        poll::until("the Secrets are back again", || !member.ok(&get).is_empty());
        Self { revert, out }
    }

    fn finish(mut self) -> (i32, String, String) {
        let mut error = String::new();
        self.revert.0.stderr.take().unwrap().read_to_string(&mut error).unwrap();
        let out = self.out.join().unwrap().replace("/registry/", "");
        (self.revert.0.wait().unwrap().code().unwrap(), out, error)
    }
}

on_both_servers!(collected_secret_is_created_once_more_and_other_objects_are_named);
fn collected_secret_is_created_once_more_and_other_objects_are_named(etcd: Etcd) {
    let member = Member::start(etcd);
    let flags = format!("--endpoints={} {}", member.endpoint(), TIMEOUTS.join(" "));
    let collected = Collected::start(&member, &flags);
    let twice = Collected::secret(0);
    member.ok(&format!("del /registry/{twice}"));

    let (code, out, error) = collected.finish();
    let vanished = ["configmaps/shop/c", "jobs/shop/j", &twice];
    let skips = vanished.map(|path| format!("{path}: it was deleted again after its creation"));
    assert_eq!(lines_of("skip", &out), skips);
    assert!(code == 1 && error.contains("(3) that were deleted again"), "{code}");
    assert!(out.contains("\nCreated 520, updated 0, deleted 0, skipped 3."));

    let paths = paths(&member);
    assert!(vanished.iter().all(|path| !paths.iter().any(|found| found == path)));
    assert_eq!(paths.iter().filter(|path| path.starts_with("secrets/shop/")).count(), 119);
}

#[test]
fn second_run_watches_the_secret_that_an_interrupted_one_has_left_without_its_owner() {
    let member = Member::oxetcd();
    let put_secret = || member.ok(&format!("put /registry/secrets/shop/s {}", encrypted("k")));
    put(&member, SHOP, json!({}));
    put_all(&member, (0..400).map(|number| format!("deployments/shop/{number:0900}")), &json!({}));
    put_secret();
    let to_revision = format!("--to-revision={}", revision(&member));

    for form in [REVERT, "revert /registry/ --prefix --deleted-only"] {
        delete_shop(&member);
        put(&member, SHOP, json!({}));
        put_secret();
        let line = format!("{form} {to_revision}");
        assert!(exits(0, &member, &line).contains("\nWould create 400, "), "{line}");

        // The output for the Deployments fills the pipe, so the command pauses after its plan.
        let line = format!("{line} --yes");
        let mut revert = Background::start(member.command(&program("etcdctl"), &line));
        revert.0.stdout.as_mut().unwrap().read_exact(&mut [0; 1000]).unwrap();
        member.ok("del /registry/secrets/shop/s");

        let out = ok(revert.finish());
        assert!(paths(&member).iter().any(|path| path == "secrets/shop/s"), "{line}");
        assert!(out.contains("\nCreated 401, updated 0, deleted 0, skipped 0."), "{line}");
    }
}

#[test]
fn lost_connection_does_not_pass_for_a_quiet_collector() {
    let member = Member::oxetcd();
    let relay = Relay::to(member.endpoint());
    let flags = format!("--endpoints={} --dial-timeout=30s --command-timeout=15s", relay.endpoint);
    let mut collected = Collected::start(&member, &flags);
    // The command names the Secrets after it has all responses.
    collected.revert.0.stderr.as_mut().unwrap().read_exact(&mut [0; 1000]).unwrap();
    relay.freeze();

    let (code, _, error) = collected.finish();
    assert!(code == 1 && error.contains("cannot check that Kubernetes keeps"), "{code}");
}

#[test]
fn object_without_its_owner_and_a_definition_are_watched_too() {
    let member = Member::oxetcd();
    put(&member, SHOP, owned_by("example.com/tenants/gone"));
    delete_shop(&member);
    let (code, _, error) = ctl(&member, &format!("{REVERT} --yes"));
    assert!(code == 0 && error.contains("Checking that Kubernetes keeps"), "{code}: {error}");

    put_all(&member, [WIDGETS, "example.com/widgets/shop/w"], &json!({}));
    let line = format!("revert /registry/ --prefix --to-revision={} --yes", revision(&member));
    member.ok("del /registry/ --prefix");
    assert!(ctl(&member, &line).2.contains("Checking that Kubernetes keeps"));
}

#[test]
fn only_a_live_value_of_the_same_resource_vouches_for_the_whole_key() {
    let member = Member::oxetcd();
    let kms = |id: &str| format!(r#""k8s:enc:kms:v2:vault:\n\x01x\x12\x02{id}""#);
    let cases = [
        ("configmaps", encrypted("key-10:05:00Z"), encrypted("key-10:40:00Z")),
        ("secrets", kms("k1"), kms("k2")),
        ("serviceaccounts", encrypted("key1"), encrypted("key2")),
    ];
    put(&member, SHOP, json!({}));
    member.ok(&format!("put /registry/podtemplates/bank/t {}", encrypted("key1")));
    for (resource, retired, current) in &cases {
        let values = [("shop/retired", retired), ("shop/current", current), ("bank/live", current)];
        member.txn(values.map(|(path, value)| format!("put /registry/{resource}/{path} {value}")));
    }
    delete_shop(&member);

    let count = |name: &str| paths(&member).iter().filter(|path| path.ends_with(name)).count();
    assert!(exits(0, &member, REVERT).contains("add --assume-readable"));
    let out = exits(1, &member, &format!("{REVERT} --yes"));
    assert!(out.contains("uses its encryption key kms:v2:vault with the ID k1\n"), "{out}");
    assert_eq!([count("/current"), count("/retired")], [3, 0]);
    exits(0, &member, &format!("{REVERT} --yes --assume-readable"));
    assert_eq!(count("/retired"), 3);
}

#[test]
fn value_that_stays_for_lack_of_its_lease_fails_the_revert() {
    let member = Member::oxetcd();
    let lease = grant(&member);
    member.txn(["a/ended", "a/changed"].map(|key| format!("put {key} good --lease={lease}")));
    script(&member, &format!("put a/changed bad; lease revoke {lease}"));

    exits(0, &member, "revert a/ --prefix --to-revision=2");
    exits(0, &member, "revert a/ended --to-revision=2 --yes");
    let (code, _, error) = ctl(&member, "revert a/ --prefix --to-revision=2 --yes");
    assert!(code == 1 && error.contains("(1) that keep their newer values"), "{code}: {error}");
}

#[test]
fn marked_object_is_not_back_and_a_dry_run_claims_no_write() {
    let member = Member::oxetcd();
    put_all(&member, [SHOP, "secrets/shop/s"], &json!({}));
    put(&member, "secrets/shop/s", marked());
    let line = format!("{REVERT} --to-revision=2");
    let out = exits(1, &member, &format!("{line} --yes"));
    assert_eq!(
        lines_of("skip", &out),
        ["secrets/shop/s: it still exists, but is marked for deletion"]
    );

    put(&member, "secrets/shop/s", other_uid());
    let (code, _, error) = ctl(&member, &line);
    assert!(code == 1 && error.starts_with("Error: would skip keys (1) "), "{code}: {error}");
}

#[test]
fn nothing_is_written_into_a_namespace_that_was_refused() {
    let member = Member::oxetcd();
    put(&member, SHOP, json!({"spec": "x".repeat(2000)}));
    put(&member, "secrets/shop/s", json!({}));
    delete_shop(&member);

    let out = exits(1, &member, &format!("{REVERT} --yes --max-request-bytes=1000"));
    assert!(out.contains("secrets/shop/s: namespaces/shop was not created"), "{out}");
    assert_eq!(paths(&member), [""; 0]);
}

#[test]
fn services_whose_ports_can_be_given_out_again_are_named() {
    let member = Member::oxetcd();
    let service = |port: u16| json!({"spec": {"ports": [{"nodePort": port}]}});
    put(&member, SHOP, json!({}));
    put(&member, "services/specs/shop/exposed", service(30080));
    put(&member, "services/specs/shop/internal", service(0));
    member.ok(&format!("put /registry/services/specs/shop/sealed {}", encrypted("k")));
    let before = delete_shop(&member);

    let plain = format!("revert /registry/services/ --prefix --to-revision={before}");
    for line in [plain, format!("{REVERT} --assume-readable")] {
        let out = exits(0, &member, &line);
        let [exposed, sealed] = lines_of("note", &out)[..] else { panic!("{out}") };
        assert!(exposed.contains("/exposed: ") && exposed.contains("node ports (30080)"), "{out}");
        assert!(sealed.contains("/sealed: ") && sealed.contains("are not checked"), "{out}");
    }
}

#[test]
fn claim_that_was_created_again_names_the_retained_volume() {
    let member = Member::oxetcd();
    let claim = "persistentvolumeclaims/shop/data";
    let spec = json!({"persistentVolumeReclaimPolicy": "Retain", "claimRef": {"uid": claim}});
    put(&member, SHOP, json!({}));
    put(&member, "persistentvolumes/disk-7", json!({"spec": spec}));
    put(&member, claim, json!({"spec": {"volumeName": "disk-7"}}));
    let before = delete_shop(&member);
    put_all(&member, [SHOP, claim], &other_uid());

    let out = exits(1, &member, &format!("{REVERT} --to-revision={before}"));
    assert!(out.contains("volume persistentvolumes/disk-7 is retained"), "{out}");
    assert!(!out.contains("definition"), "{out}");
}

#[test]
fn terminating_namespace_names_its_objects_and_their_finalizers() {
    let member = Member::oxetcd();
    let held: Value = json!({"metadata": {"finalizers": ["a.io/cleanup", "\x1b"]}});
    put_all(&member, ["example.com/widgets/shop/w", "example.com/widgets/bank/w"], &held);
    member.ok(&format!("put /registry/configmaps/shop/c {}", object("c", json!({}))));
    put(&member, SHOP, marked());

    let (code, _, error) = ctl(&member, REVERT);
    let expected = "Remaining objects (2):\n  example.com/widgets/shop/w, finalizers: a.io/cleanup, \
                    \\x1b\n  configmaps/shop/c\nError: namespace shop is terminating";
    assert!(code == 1 && error.starts_with(expected), "{code}: {error}");
}
