//! `export`, `diff`, `import` and `etcdutl snapshot create`, against oxetcd and Go etcd.

use std::fs;
use std::io::{Read as _, Write as _};
use std::path::Path;

use env::{Rng as _, SeededRng};
use harness::{Finished, poll};

use crate::fixture::{
    Background, Etcd, Member, TIMEOUTS, command, etcdctl, on_both_servers, outcome, run,
};
use crate::relay::Relay;
use crate::running::program;
use crate::undo::{grant, script};
use crate::undo_from_backup::{assert_fails, ok, path, save};

const FIRST: &str = r#"{"oxetcd_export":1,"prefix":"a/"}"#;
pub const END: &str = "{\"end\":true}\n";

/// Runs `etcdctl` with `input` as its file.
fn with_file(member: &Member, line: &str, input: &str) -> Finished {
    harness::finish_with_input(member.command(&etcdctl(), &format!("{line} -")), input)
}

fn create(export: &str, snapshot: &str) -> Finished {
    harness::finish_with_input(
        command(&program("etcdutl"), &format!("snapshot create - {snapshot}")),
        export,
    )
}

pub fn typed(key: &str, value: &str) -> String {
    format!("{{\"key\":\"{key}\",\"value\":\"{value}\"}}\n")
}

/// The output of `etcdctl get`. A Go member is read with Go's `etcdctl`.
fn get(member: &Member, arguments: &str) -> String {
    ok(run(member.command(&member.bundled_etcdctl(), &format!("get {arguments}"))))
}

pub fn revision(member: &Member) -> i64 {
    let fields = get(member, "none -w fields");
    fields.lines().find_map(|it| it.strip_prefix("\"Revision\" : ")).unwrap().parse().unwrap()
}

/// Puts 300 keys under `a/` in one revision, with text, binary and empty values.
fn put_generated(member: &Member) {
    const TEXT: [&str; 10] =
        ["x", " ", "\"", "\\", "\r\n", "\0", "\u{feff}", "\u{2028}", "ü", "🦀"];
    let mut rng = SeededRng::new(1);
    let mut escaped = || -> String {
        let mut bytes = vec![0; rng.below(12) as usize];
        rng.fill(&mut bytes);
        if rng.below(2) == 0 {
            bytes =
                bytes.iter().flat_map(|it| TEXT[usize::from(*it) % TEXT.len()].bytes()).collect();
        }
        bytes.iter().map(|byte| format!("\\x{byte:02x}")).collect()
    };
    member.txn((0..300).map(|it| format!("put \"a/{}{it:03}\" \"{}\"", escaped(), escaped())));
}

on_both_servers!(generated_keys_survive_a_round_trip_through_oxetcd);
fn generated_keys_survive_a_round_trip_through_oxetcd(etcd: Etcd) {
    let first = Member::start(etcd);
    let second = Member::oxetcd();
    put_generated(&first);
    let (expected, export) = (get(&first, "a/ --prefix --hex"), first.ok("export a/"));
    for part in ["\"key\":", "key_base64", "value_base64", "\"value\":\"\"", "🦀"] {
        assert!(export.contains(part), "{part}");
    }
    assert!(ok(with_file(&second, "import a/", &export)).contains("\nWould create 300, "));
    assert_eq!(revision(&second), 1);
    let from_windows = format!("\u{feff}{}", export.replace('\n', "\r\n\r\n"));
    ok(with_file(&second, "import a/ --yes", &from_windows));
    assert_eq!(get(&second, "a/ --prefix --hex"), expected);
    assert_eq!(first.ok("export a/ --values-only"), second.ok("export a/ --values-only"));

    let (json, before) = (get(&first, "a/ --prefix -w json"), revision(&second));
    for input in [&export, &json] {
        assert_eq!(ok(with_file(&second, "diff a/", input)), "");
        assert_eq!(ok(with_file(&second, "import a/ --yes", input)), "Nothing to import.\n");
    }
    assert_eq!(revision(&second), before);

    first.ok("del a/ --prefix");
    assert_eq!(first.ok("export a/ --rev=2"), export);
    ok(with_file(&second, "import other/ --from-prefix=a/ --yes", &json));
    ok(with_file(&first, "import a/ --from-prefix=other/ --yes", &second.ok("export other/")));
    assert_eq!(get(&first, "a/ --prefix --hex"), expected);
}

on_both_servers!(invalid_input_writes_nothing);
fn invalid_input_writes_nothing(etcd: Etcd) {
    let member = Member::start(etcd);
    // More keys than one transaction takes.
    member.txn((0..200).map(|number| format!("put a/{number} 1")));
    let (export, snapshot) = (member.ok("export a/"), path(&member, "out.db"));
    script(&member, "del a/ --prefix; put a/kept 1");
    for len in [0, export.find('\n').unwrap(), export.len() - END.len(), export.len() - 2] {
        for line in ["import a/ --yes", "import a/ --prune --yes", "diff a/"] {
            assert_fails(with_file(&member, line, &export[..len]), 3, "standard input, line ");
        }
        assert_fails(create(&export[..len], &snapshot), 3, "standard input, line ");
    }
    let with = |key, value| export.replace(END, &(typed(key, value) + END));
    for (arguments, input, message) in [
        ("a/", with("a/0", "2"), "line 202: the key \"a/0\" is already on line 2"),
        ("a/", with("a0", "2"), "line 202: the key \"a0\" is outside the prefix \"a/\""),
        ("b/ --from-prefix=a/", with("a/s", "k8s:enc:aesgcm:v1:"), "cannot be renamed"),
        ("a/ --prune", typed("a/0", "2"), "--prune needs the last line"),
        ("a/ --prune", export.split_inclusive('\n').skip(100).collect(), FIRST),
        ("a/ --prune", END.to_owned(), "--prune needs the first line"),
        ("a --prune", export.clone(), "is an export of \"a/\""),
        ("a/ --prune", member.ok("export b/"), "is an export of \"b/\""),
        ("a/", get(&member, "a/kept --keys-only -w json"), "--keys-only"),
    ] {
        assert_fails(with_file(&member, &format!("import --yes {arguments}"), &input), 3, message);
    }
    assert_eq!(revision(&member), 4);
    for (input, message) in [
        (member.ok("export a/ --values-only"), "without --values-only"),
        (export.replace("\"revision\":2", "\"revision\":1"), "mod_revision <= 1"),
        (export.replace("\"version\":1", "\"version\":1,\"lease\":\"7\""), "does not list"),
        (export.replace("a/7", "b/7"), "outside the export's prefix"),
    ] {
        assert_fails(create(&input, &snapshot), 3, message);
    }
    assert!(!Path::new(&snapshot).exists());
    assert_fails(create(&export, &path(&member, "log")), 1, "log exists");
}

on_both_servers!(base64_from_get_is_not_silently_stored_as_text);
fn base64_from_get_is_not_silently_stored_as_text(etcd: Etcd) {
    let member = Member::start(etcd);
    let import = |input: &str| {
        let mut import = member.command(&program("etcdctl"), "import --yes");
        import.args(["", "-"]);
        harness::finish_with_input(import, input)
    };
    member.ok("put /app/color blue");
    let json = get(&member, "/app/color -w json");
    let element = json.split(['[', ']']).nth(1).unwrap();
    assert_fails(import(element), 3, "in base64");
    assert_eq!(revision(&member), 2);

    // Only these two fields could also be typed text.
    assert!(import(&typed("L2FwcC9jb2xvcg==", "Ymx1ZQ==")).err().contains("look like base64"));
    assert!(!import(&typed("name", "true")).err().contains("base64"));
}

#[test]
#[cfg(target_os = "linux")]
fn wrong_json_file_is_not_held_in_memory() {
    let mut import = Background::start(command(&program("etcdctl"), "import a/ -"));
    let mut stdin = import.0.stdin.take().unwrap();
    // As a tree, these 3 MB take more than 200 MB.
    let items = r#"{"a":1},"#.repeat(400_000);
    stdin.write_all(format!(r#"{{"kind":"List","items":[{items}"#).as_bytes()).unwrap();

    let status = fs::read_to_string(format!("/proc/{}/status", import.0.id())).unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    let peak_kib: u64 = peak.trim_end_matches("kB").trim().parse().unwrap();
    assert!(peak_kib < 100 << 10, "{peak}");
    stdin.write_all(b"{}]}").unwrap();
    drop(stdin);
    assert_fails(import.finish(), 3, r#"line 1: the field "key" is missing"#);
}

on_both_servers!(diff_shows_changes_and_import_leaves_leased_keys_alone);
fn diff_shows_changes_and_import_leaves_leased_keys_alone(etcd: Etcd) {
    let member = Member::start(etcd);
    let lease = grant(&member);
    script(&member, "put a/changed old; put a/deleted k8s:enc:x; put a/taken old");
    member.ok(&format!("put a/gone 1 --lease={lease}"));
    let export = member.ok("export a/ --values-only");
    let json = format!("{FIRST}\n{}{END}", get(&member, "a/ --prefix -w json"));
    script(&member, "put a/changed new; del a/deleted; del a/gone; put a/extra 1; put a0 1");
    member.txn(["a/lock", "a/taken"].map(|key| format!("put {key} new --lease={lease}")));
    for input in [&export, &json] {
        let (code, out, note) = outcome(&with_file(&member, "diff a/", input));
        let expected = "update a/changed\n  - new\n  + old\ncreate a/deleted\n  | k8s:enc:x\n\
                        delete a/extra\nupdate a/taken\n  - new\n  + old\n";
        assert_eq!((code, &*out), (10, expected));
        assert!(note.contains("Keys with a lease (2)"), "{note}");
    }
    let deletion = r#"{"key":"YS9leHRyYQ==","action":"delete","prev_value":"MQ=="}"#;
    assert_eq!(with_file(&member, "diff a/ -w json", &export).out().lines().nth(2), Some(deletion));

    let out = ok(with_file(&member, "import a/ --yes", &export));
    assert!(out.contains("\nCreated 1, updated 1, deleted 0, skipped 2."), "{out}");
    let out = ok(with_file(&member, "import a/ --prune --yes", &json));
    assert!(out.contains("\nCreated 0, updated 0, deleted 1, skipped 3."), "{out}");
    member.ok(&format!("lease revoke {lease}"));
    assert_eq!(get(&member, "a --prefix"), "a/changed\nold\na/deleted\nk8s:enc:x\na0\n1\n");
}

on_both_servers!(second_import_completes_the_first_and_keeps_a_concurrent_change);
fn second_import_completes_the_first_and_keeps_a_concurrent_change(etcd: Etcd) {
    let member = Member::start(etcd);
    // The output for these keys fills the pipe, so the command pauses before the key `a/z`.
    let filler = (0..1300).map(|it| typed(&format!("a/{it:01000}"), &format!("value-{it:04}")));
    let file = path(&member, "keys.jsonl");
    fs::write(&file, typed("a/z", "file") + &filler.collect::<String>()).unwrap();
    let (import, relay) = (format!("import a/ {file} --yes"), Relay::to(member.endpoint()));
    // Ten values of the second batch match, so the boundary of a frame cannot hide them.
    relay.cut_at(b"value-020", 0);
    let line = format!("{import} --endpoints={} {}", relay.endpoint, TIMEOUTS.join(" "));
    let (code, _, error) = outcome(&run(command(&etcdctl(), &line)));
    assert!(code == 1 && error.contains("The import is incomplete"), "{code}: {error}");

    let mut second = Background::start(member.command(&etcdctl(), &import));
    second.0.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    member.ok("put a/z concurrent");
    let (code, out, error) = outcome(&second.finish());
    assert!(code == 1 && error.contains("(1) that another client wrote"), "{code}: {error}");
    assert!(out.contains("\nCreated 1,172, updated 0, deleted 0, skipped 1."));
    assert_eq!(get(&member, "a/z"), "a/z\nconcurrent\n");
}

on_both_servers!(created_snapshot_keeps_revisions_versions_and_leases);
fn created_snapshot_keeps_revisions_versions_and_leases(etcd: Etcd) {
    let old = Member::start(etcd);
    let [live, revoked, foreign] = [(); 3].map(|()| grant(&old));
    put_generated(&old);
    script(&old, &format!("put a/! 1; put a/! 2 --lease={live}; put a/~ 1 --lease={revoked}"));
    script(&old, &format!("put other-tenant 1 --lease={foreign}; lease revoke {revoked}"));
    let (export, snapshot) = (old.ok("export a/ --rev=6"), path(&old, "out.db"));
    assert!(export.contains(&revoked) && !export.contains(&foreign));
    let from = format!("export a/ --rev=6 --from={}", save(&old));
    assert_eq!(ok(run(old.command(&program("etcdctl"), &from))), export);
    assert!(ok(create(&export, &snapshot)).contains("at revision 6 (keys: 302, leases: 2)"));
    assert!(!String::from_utf8_lossy(&fs::read(&snapshot).unwrap()).contains("other-tenant"));

    let kvs = |json: String| json.split_once("\"kvs\"").unwrap().1.to_owned();
    let expected = kvs(get(&old, "a/ --prefix --rev=6 -w json"));
    for destination in etcd.destinations() {
        for (bump, flags) in
            [(0, "--bump-revision=0"), (100, "--bump-revision=100 --mark-compacted")]
        {
            let new = Member::restored(&destination.program(), &format!("{snapshot} {flags}"));
            let all = format!("! --from-key --rev={} -w json", 6 + bump);
            assert_eq!(kvs(get(&new, &all)), expected);
            let earlier = run(new.command(&etcdctl(), &format!("get a --rev={}", 5 + bump)));
            assert_fails(earlier, 1, "has been compacted");
            let lease = new.ok(&format!("lease timetolive {live} --keys"));
            assert!(lease.contains("TTL(3600s)") && lease.contains("[a/!]"), "{lease}");
            poll::until("the revoked lease's key expires", || get(&new, "a/~").is_empty());
            new.ok("put a/! 3");
            let next = format!(r#""create_revision":3,"mod_revision":{},"version":3"#, 8 + bump);
            assert!(get(&new, "a/! -w json").contains(&next));
        }
    }
}
