//! Tests of command-line parsing and its error messages.

use super::*;
use crate::{Flag, flags};

const PREFIX: Flag<bool> = Flag::new("prefix", "");
const REV: Flag<i64> = Flag::new("rev", "");
const LEASE: Flag<String> = Flag::new("lease", "").default("0");
const CLUSTER: Flag<bool> = Flag::new("cluster", "");
const WRITE_OUT: Flag<String> = Flag::new("write-out", "").short('w').default("simple");
const ENDPOINTS: Flag<Vec<String>> = Flag::new("endpoints", "").default("a");

fn root() -> Spec {
    let get = Spec {
        name: "get",
        arguments: "<key>",
        flags: flags![PREFIX, REV, LEASE],
        ..Spec::default()
    };
    let group = Spec {
        name: "member",
        inherited: flags![CLUSTER],
        commands: vec![
            Spec { name: "list", ..Spec::default() },
            Spec { name: "add", ..Spec::default() },
        ],
        ..Spec::default()
    };
    Spec {
        name: "etcdctl",
        inherited: flags![WRITE_OUT, ENDPOINTS],
        commands: vec![get, group],
        ..Spec::default()
    }
}

fn words(line: &str) -> Vec<OsString> {
    line.split_whitespace().map(OsString::from).collect()
}

fn parsed(line: &str) -> (Vec<&'static str>, Arguments) {
    let root = root();
    let parsed = parse(&root, words(line)).unwrap();
    (parsed.path, parsed.arguments)
}

fn parse_error(line: &str) -> String {
    parse(&root(), words(line)).unwrap_err().message().to_owned()
}

#[test]
fn flags_may_appear_anywhere_and_the_last_value_wins() {
    let (path, arguments) = parsed("-w json get --rev -3 a --prefix b --write-out=fields --lease=");
    assert_eq!(path, ["get"]);
    assert_eq!(arguments.positional, [&b"a"[..], b"b"]);
    assert_eq!(arguments.get(REV), -3);
    assert!(arguments.get(PREFIX) && arguments.changed(PREFIX));
    assert_eq!(arguments.get(WRITE_OUT), "fields");
    assert_eq!((arguments.get(LEASE).as_str(), arguments.changed(LEASE)), ("", true));
    let (_, arguments) = parsed("get --prefix=false --rev=0x10 --rev 7 a");
    assert!(!arguments.get(PREFIX) && arguments.get(REV) == 7);
    let (_, arguments) = parsed("get a");
    assert_eq!(
        (arguments.get(WRITE_OUT).as_str(), arguments.changed(WRITE_OUT)),
        ("simple", false)
    );
}

#[test]
fn help_flag_works_before_and_after_the_command() {
    for line in ["--help member list", "member -h list", "member list -h", "-h member list"] {
        let root = root();
        let parsed = parse(&root, words(line)).unwrap();
        assert!(parsed.help && parsed.path == ["member", "list"], "{line}");
    }
    assert!(!parse(&root(), words("member list -- -h")).unwrap().help);
}

#[test]
fn words_after_double_dash_are_positional() {
    let (_, arguments) = parsed("get a -- -x --prefix -- b");
    assert_eq!(arguments.positional, [&b"a"[..], b"-x", b"--prefix", b"--", b"b"]);
    assert!(!arguments.get(PREFIX));
}

#[test]
fn unambiguous_command_prefixes_are_accepted() {
    assert_eq!(parsed("m l").0, ["member", "list"]);
    assert_eq!(parsed("mem nope").0, ["member"]);
    assert!(parsed("member list --cluster").1.get(CLUSTER));
}

#[test]
fn repeated_list_flags_accumulate() {
    let (_, arguments) = parsed("get a --endpoints=b,c --endpoints d");
    assert_eq!(arguments.get(ENDPOINTS), ["b", "c", "d"]);
    assert_eq!(parsed("get a").1.get(ENDPOINTS), ["a"]);
}

#[test]
fn parse_errors_match_pflag() {
    let syntax = |function| format!("strconv.{function}: parsing \"x\": invalid syntax");
    let cases = [
        ("get a --nope", "unknown flag: --nope".to_owned()),
        ("get a --nope=1", "unknown flag: --nope".to_owned()),
        ("get a -1", "unknown shorthand flag: '1' in -1".to_owned()),
        ("get a --lease", "flag needs an argument: --lease".to_owned()),
        ("-w", "flag needs an argument: 'w' in -w".to_owned()),
        (
            "get --rev=x",
            format!("invalid argument \"x\" for \"--rev\" flag: {}", syntax("ParseInt")),
        ),
        (
            "get --prefix=x",
            format!("invalid argument \"x\" for \"--prefix\" flag: {}", syntax("ParseBool")),
        ),
    ];
    for (line, expected) in cases {
        assert_eq!(parse_error(line), expected, "{line}");
    }
}

#[test]
fn flags_of_a_command_may_precede_its_name() {
    let (path, arguments) = parsed("--rev=3 --lease get -w member get a");
    assert_eq!((path, &arguments.positional[..]), (vec!["get"], &[Bytes::from("a")][..]));
    assert_eq!((arguments.get(REV), arguments.get(LEASE)), (3, "get".to_owned()));
    let (path, arguments) = parsed("--endpoints=b member --cluster list --endpoints c");
    assert_eq!(path, ["member", "list"]);
    assert_eq!(arguments.get(ENDPOINTS), ["b", "c"]);
}

#[test]
fn a_flag_that_the_command_does_not_list_has_its_default() {
    let (_, arguments) = parsed("member list");
    assert_eq!(arguments.get(LEASE), "0");
    assert!(!arguments.changed(LEASE));
}

#[test]
fn a_command_may_override_the_default_of_a_shared_flag() {
    let root = Spec { name: "get", flags: flags![REV.default("0x10")], ..Spec::default() };
    let arguments = parse(&root, Vec::new()).unwrap().arguments;
    assert_eq!(arguments.get(REV), 16);
    assert_eq!(arguments.display(REV), "16");
    assert_eq!(arguments.raw(REV), "0x10");
}
