//! The commands and flags of Go's `etcdutl`, and errors in command lines.

use std::path::Path;

use crate::fixture::{ETCDUTL, Etcd, assert_failed, etcdutl, go_etcdutl, run, succeeded, text};

/// Every command and flag of Go's `etcdutl` 3.5 to 3.7, with its type and default.
const COMMANDS: &str = include_str!("../../testdata/commands.tsv");

#[test]
fn every_command_and_flag_of_go_exists_with_its_default() {
    let mut flags = 0;
    for row in COMMANDS.lines().skip(1) {
        let cells: Vec<&str> = row.split('\t').collect();
        let cell = |column: usize| cells.get(column).copied().unwrap_or_default();
        let (command, flag, kind, default) = (cell(1), cell(2), cell(3), cell(4));
        if command == "snapshot save" {
            // As in Go, it is hidden, and only refers to `etcdctl`.
            assert_failed(&etcdutl(&["snapshot", "save", "x"]), 128, &["etcdctl snapshot save"]);
            continue;
        }
        let path: Vec<&str> = command.split(' ').filter(|word| *word != "(global)").collect();
        let help = succeeded(etcdutl(&[&path[..], &["--help"]].concat())).out();
        let usage = format!("Usage:\n  {} ", [&["etcdutl"], &path[..]].concat().join(" "));
        assert!(help.contains(&usage), "{row}: {help}");
        if flag.is_empty() {
            continue;
        }
        let names = flag.split(',').rev().collect::<Vec<_>>().join(", ");
        let kind = if kind == "bool" { "" } else { kind.trim_end_matches("64") };
        let head = format!("{names} {kind} ");
        let line = help.lines().find(|line| line.trim_start().starts_with(&head));
        let line = line.unwrap_or_else(|| panic!("{row}: {help}"));
        let shown = line.split_once("(default ").map(|(_, rest)| rest.trim_matches(['"', ')']));
        assert_eq!(shown, Some(default).filter(|it| !["", "0", "false"].contains(it)), "{row}");
        flags += 1;
    }
    assert_eq!(flags, 24);
}

#[test]
fn recovery_plan_does_not_dismiss_a_survivor_that_it_cannot_read() {
    let folder = harness::Folder::new("newer-survivor").unwrap();
    std::fs::create_dir(folder.path().join("member")).unwrap();
    std::fs::write(folder.path().join("member/format"), "1000\n").unwrap();
    let done = etcdutl(&["recover", "plan", folder.path().to_str().unwrap()]);
    let error = done.err();
    assert_eq!((done.code, done.out().as_str()), (1, ""));
    assert!(error.contains("run the newer release"), "{error}");
    assert!(error.contains("may have the newest writes"), "{error}");
}

#[test]
#[ignore = "needs Go etcd"]
fn errors_equal_those_of_go() {
    let (folder, file) = Etcd::Go.backup().file();
    let lines = [
        "nope",
        "backup",
        "backup --data-dir=$DIR",
        "defrag",
        "defrag --nope",
        "snapshot save $FILE",
        "snapshot status",
        "snapshot status $FILE $FILE",
        "snapshot status $DIR/missing",
        "snapshot status $FILE -w nope",
        "snapshot status $FILE -w protobuf",
        "snapshot restore --data-dir=$DIR/new",
        "snapshot restore $FILE --data-dir=$DIR",
        "snapshot restore $FILE --data-dir=$DIR/new --wal-dir=$DIR",
        "snapshot restore $FILE --data-dir=$DIR/new --mark-compacted",
        "snapshot restore $FILE --data-dir=$DIR/new --bump-revision=1",
        "snapshot restore $FILE --data-dir=$DIR/new --bump-revision=-1",
        "snapshot restore $FILE --data-dir=$DIR/new --name=other",
    ];
    for line in lines {
        let fill =
            |word: &str| word.replace("$FILE", text(&file)).replace("$DIR", text(folder.path()));
        let words: Vec<String> = line.split(' ').map(fill).collect();
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let [own, go] = [etcdutl(&words), go_etcdutl(&words)].map(|finished| {
            let log = finished.err();
            (finished.code, log.lines().find(|line| line.starts_with("Error: ")).map(str::to_owned))
        });
        assert!(own.0 != 0 && own == go, "{line}: {own:?}, but in Go {go:?}");
    }
}

#[test]
fn errors_of_newer_commands_have_the_text_of_go_3_7() {
    let migrate = |target| etcdutl(&["migrate", "--data-dir=unused", "--target-version", target]);
    let cases = [
        (migrate("3"), 128, r#"wrong target version format, expected "X.Y", got "3""#),
        (migrate("3.6.0"), 128, r#"wrong target version format, expected "X.Y", got "3.6.0""#),
        (migrate("3.a"), 128, r#"target version: strconv.ParseInt: parsing "a": invalid syntax"#),
        (migrate("3.4"), 128, r#"target version "3.4" not supported. Minimal "3.5""#),
        (etcdutl(&["migrate"]), 1, r#"required flag(s) "data-dir", "target-version" not set"#),
        (etcdutl(&["hashkv"]), 1, "accepts 1 arg(s), received 0"),
        (etcdutl(&["hashkv", "x", "-w=protobuf"]), 4, "protobuf not supported as output format"),
        (etcdutl(&["completion", "x"]), 1, r#"invalid argument "x" for "etcdutl completion""#),
    ];
    for (finished, code, message) in cases {
        assert_failed(&finished, code, &[message]);
    }
    assert_eq!(
        succeeded(etcdutl(&["version"])).out(),
        "etcdutl version: 3.7.5\nAPI version: 3.7\n"
    );
}

#[test]
#[ignore = "needs bash"]
fn bash_completes_a_flag() {
    let script = r#"source <("$0" completion bash)
        COMP_WORDS=(etcdutl snapshot restore --bump) COMP_CWORD=3
        _etcdutl etcdutl --bump restore && echo "${COMPREPLY[@]}""#;
    let completed = succeeded(run(Path::new("bash"), &["-c", script, ETCDUTL]));
    assert_eq!(completed.out(), "--bump-revision\n");
}
