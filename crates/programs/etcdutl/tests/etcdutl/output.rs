//! The output of `snapshot status` and `hashkv`.

use crate::fixture::{
    COMPACTED, Etcd, LIVE_KEYS, REVISION, assert_failed, etcdutl, go_etcdutl, json,
    on_both_servers, status, succeeded, text,
};

/// Go 3.6 added the version, and counts live keys instead of rows. The rest is as in 3.5.
#[test]
#[ignore = "needs Go etcd"]
fn status_equals_that_of_go() {
    for (source, version) in [(Etcd::Go, ""), (Etcd::Oxetcd37, "3.7.0")] {
        let (_folder, file) = source.backup().file();
        let line = |format| ["snapshot", "status", text(&file), "-w", format];
        let rows = json(go_etcdutl(&line("json")))["totalKey"].clone();
        let cases = [
            ("simple", ", @, ", "\n", format!(", {version}\n")),
            ("json", "\"totalKey\":@", "}\n", format!(",\"version\":\"{version}\"}}\n")),
            ("fields", "\"Keys\" : @", "", format!("\"Version\" : {version}\n")),
        ];
        for (format, keys, old_end, new_end) in cases {
            let go = succeeded(go_etcdutl(&line(format))).out();
            let [rows, keys] =
                [rows.to_string(), LIVE_KEYS.to_string()].map(|n| keys.replace('@', &n));
            let expected = go.strip_suffix(old_end).unwrap().replace(&rows, &keys) + &new_end;
            let own = succeeded(etcdutl(&line(format)));
            assert_eq!((own.out(), own.err()), (expected, String::new()));
        }
        let simple = succeeded(etcdutl(&line("simple"))).out();
        let table = succeeded(etcdutl(&line("table"))).out();
        assert_eq!(cells(&table, 1), "HASH, REVISION, TOTAL KEYS, TOTAL SIZE, VERSION");
        assert_eq!(cells(&table, 3) + "\n", simple);
        assert_eq!(status(&file)["revision"], REVISION);
    }
}

/// The cells of a table's line, separated by commas.
fn cells(table: &str, line: usize) -> String {
    let cells = table.lines().nth(line).unwrap().trim_matches('│').split('│');
    cells.map(str::trim).collect::<Vec<_>>().join(", ")
}

on_both_servers!(hashkv_equals_that_of_the_server);
fn hashkv_equals_that_of_the_server(etcd: Etcd) {
    let backup = etcd.backup();
    let (_folder, file) = backup.file();
    let hashkv = |flag| etcdutl(&["hashkv", text(&file), flag]);
    let [hash, earlier] = backup.hashes;
    let cases = [
        ("-w=simple", format!("{hash}, 7, 4\n")),
        ("--rev=5", format!("{earlier}, 5, 4\n")),
        ("-w=json", format!("{{\"hash\":{hash},\"hashRevision\":7,\"compactRevision\":4}}\n")),
        (
            "-w=fields",
            format!("\"Hash\" : {hash}\n\"Hash revision\" : 7\n\"Compact revision\" : 4\n"),
        ),
    ];
    for (flag, expected) in cases {
        assert_eq!(succeeded(hashkv(flag)).out(), expected, "{flag}");
    }
    let table = succeeded(hashkv("-w=table")).out();
    assert_eq!(cells(&table, 1), "HASH, HASH REVISION, COMPACT REVISION");
    assert_eq!(cells(&table, 3), format!("{hash}, {REVISION}, {COMPACTED}"));
    assert_failed(&hashkv("--rev=3"), 1, &["mvcc: required revision has been compacted"]);
    assert_failed(&hashkv("--rev=8"), 1, &["mvcc: required revision is a future revision"]);
    assert_eq!(std::fs::read(&file).unwrap(), backup.bytes);
}
