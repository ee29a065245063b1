//! Files, lists and URLs as editors, Windows and containers leave them.

use e2e::operator::Shell;
use harness::Port;

use super::{START, assert_has, assert_hint, set_up, start};

/// Saves a file again as Windows PowerShell does.
fn to_utf16(shell: &Shell, file: &str) {
    let path = shell.folder.path().join(file);
    let text = std::fs::read_to_string(&path).unwrap().replace('\n', "\r\n");
    let marked = format!("\u{feff}{text}");
    std::fs::write(path, Vec::from_iter(marked.encode_utf16().flat_map(u16::to_le_bytes))).unwrap();
}

#[test]
fn member_starts_with_files_in_utf16() {
    let (shell, _ports) = set_up();
    shell.ok("echo 'quota-file: quotas.yaml' >>pki/a/etcd.yaml
         echo '- {prefix: /é/, keys: 1}' >pki/a/quotas.yaml");
    to_utf16(&shell, "pki/a/etcd.yaml");
    to_utf16(&shell, "pki/a/quotas.yaml");
    shell.ok(&format!("{START} --check-config"));

    let _member = start(&shell, START);
    shell.ok("etcdctl put /é/1 v");
    shell.wait_for("etcdctl put /é/$RANDOM v 2>&1", |out| out.contains("quota exceeded"));
}

#[test]
fn keys_are_imported_from_utf16() {
    let (shell, _ports) = set_up();
    let _member = start(&shell, START);
    shell.ok(r#"echo '{"key":"/é","value":"🦀"}' >keys"#);
    to_utf16(&shell, "keys");
    shell.ok("etcdctl import / keys --yes");
    assert_eq!(shell.run("etcdctl get /é").out(), "/é\n🦀\n");
}

#[test]
fn new_member_gets_the_settings_of_files_in_utf16() {
    let shell = Shell::default();
    shell.ok("etcdutl init --members=a=h --out=pki; echo 'max-txn-ops: 77' >>pki/a/etcd.yaml");
    to_utf16(&shell, "pki/a/etcd.yaml");
    to_utf16(&shell, "pki/ca/cluster.json");
    shell.ok("etcdutl cert member b=i --dir=pki");
    assert_has(&shell.run("cat pki/b/etcd.yaml").out(), &["\nmax-txn-ops: 77\n"]);
}

#[test]
fn errors_of_the_configuration_file_name_the_line_and_what_was_pasted() {
    let shell = Shell::default();
    for (content, expected) in [
        (r"name: a\n# gr\xfcn\n", "line 2: the text is not UTF-8"),
        (r"name:\xc2\xa0a\ndata-dir: d\n", "line 1 has a no-break space"),
        (r"name:\xc2\xa0a\n", "line 1 has a no-break space"),
        (r"peer-transport-security:\n  auto-tls:\xc2\xa0true\n", "line 2 has a no-break space"),
        (
            r"\xc2\xa0\xc2\xa0\xc2\xa0\xc2\xa0crl-file: a\n",
            "did you mean client-transport-security",
        ),
        (r"```yaml\nname: a\n```\n", "line 1 is a code fence"),
    ] {
        let check = format!("printf '{content}' >file; etcd --config-file=file --check-config");
        assert_has(&shell.run(&check).err(), &[expected]);
    }
}

#[test]
fn endpoints_may_be_quoted() {
    let (shell, ports) = set_up();
    let _member = start(&shell, START);
    let quoted = format!(r#""https://127.0.0.1:{}""#, ports[0].number());
    shell.ok(&format!("ETCDCTL_ENDPOINTS='{quoted}' etcdctl put k v"));
    shell.ok(&format!("unset ETCDCTL_ENDPOINTS; etcdctl --endpoints='{quoted},{quoted}' put k v"));
}

#[test]
fn every_spelling_of_an_endpoint_is_the_same_endpoint() {
    let (shell, ports) = set_up();
    let _member = start(&shell, START);
    let address = format!("127.0.0.1:{}", ports[0].number());
    let other = Port::take().unwrap();
    let list = format!("ETCDCTL_ENDPOINTS=https://{address},{}", other.url());
    shell.ok(&format!("{list} etcdctl --endpoints=HTTPS://{address}/ put k v"));

    let own = format!("127.0.0.1:{}", other.number());
    let proxy =
        format!("timeout 30 etcd grpc-proxy start --listen-addr={own} --endpoints=http://{own}/");
    assert_has(&shell.run(&proxy).err(), &["the proxy's own listen address"]);
}

/// Commands that print the PEM file `good` with a defect, and the cause that errors must name.
const PEM_DEFECTS: [(&str, &str); 7] = [
    (r"printf '\xef\xbb\xbf'; cat good", "line 1 has a byte order mark"),
    ("iconv -t UTF-16 good", "UTF-16"),
    ("sed 's/^/  /' good", "line 1 is indented"),
    ("sed '/--/d' good | base64 -d", "such as DER"),
    ("head -c -1 good; cat good", "joins two PEM blocks"),
    (r"tr '\n' '\r' <good", "carriage returns"),
    ("base64 good", "Base64"),
];

/// Runs `line` with each of `defects` in `file`.
fn assert_explained(shell: &Shell, file: &str, line: &str, defects: &[(&str, &str)]) {
    shell.ok(&format!("cp {file} good"));
    for (content, cause) in defects {
        let finished = shell.run(&format!("({content}) >{file}; {line}"));
        assert_ne!(finished.code, 0, "{file}: {content}");
        assert_has(&finished.err(), &[cause, file.rsplit('/').next().unwrap()]);
    }
    shell.ok(&format!("cp good {file}"));
}

#[test]
fn server_names_what_hides_a_pem_block() {
    let (shell, _ports) = set_up();
    let check = format!("{START} --check-config");
    let [_, utf16, _, der, ..] = PEM_DEFECTS;
    for (file, defects) in [
        ("client-ca.crt", &PEM_DEFECTS[..]),
        ("server.crt", &[utf16]),
        ("server.key", &[der]),
        ("revoked.crl", &[utf16]),
        ("jwt.key", &[der]),
        ("jwt.pub", &[utf16]),
    ] {
        assert_explained(&shell, &format!("pki/a/tls/{file}"), &check, defects);
    }
}

#[test]
fn tools_name_what_hides_a_pem_block() {
    let (shell, _ports) = set_up();
    assert_explained(&shell, "pki/users/root/tls/ca.crt", "etcdctl get k", &PEM_DEFECTS);

    let renew = "etcdutl cert renew --dir=pki";
    assert_explained(&shell, "pki/ca/client-1.crt", renew, &PEM_DEFECTS);
    assert_explained(&shell, "pki/ca/client-1.key", renew, &PEM_DEFECTS[1..2]);
}

#[test]
fn hidden_ca_of_a_bundle_is_named_and_not_trusted() {
    let (shell, _ports) = set_up();
    let _member = start(&shell, START);
    let finished = shell.run(
        r"(cat pki/ca/peer-1.crt; printf '\xef\xbb\xbf'; cat $ETCDCTL_CACERT) >bundle
         ETCDCTL_CACERT=bundle ETCDCTL_COMMAND_TIMEOUT=1s etcdctl get k",
    );
    assert_ne!(finished.code, 0);
    assert_has(&finished.err(), &["has a byte order mark"]);
}

#[test]
fn txn_script_may_have_a_mark_and_without_one_any_bytes() {
    let (shell, _ports) = set_up();
    let _member = start(&shell, START);
    shell.ok(r#"printf 'create("a") = "0"\n\nput a "é 🦀"\n\n\n' >script"#);
    to_utf16(&shell, "script");
    shell.ok(r"etcdctl txn <script
         printf '\xef\xbb\xbf\nput b é\n\n\n' | etcdctl txn
         printf '\nput c \xff\xfe\n\n\n' | etcdctl txn");
    assert_eq!(shell.run("etcdctl get a c").out(), "a\né 🦀\nb\né\n");
    assert_has(&shell.run("etcdctl get c -w json").out(), &[r#""value":"//4=""#]);
}

#[test]
fn slip_in_a_txn_script_writes_nothing_and_has_advice() {
    let (shell, _ports) = set_up();
    let _member = start(&shell, START);
    shell.ok("etcdctl put /b kept");
    for (script, advice) in [
        ("\ndel /a –prefix\n\n\n", "Line 2: Begin a flag with two hyphens"),
        ("\ndel /a \u{2011}\u{2011}prefix\n\n\n", "Begin a flag with two hyphens"),
        ("\ndel /a -- prefix\n\n\n", "a flag as one word"),
        ("\ndel /a ;\n\n\n", "without a separator"),
        ("\nput k “v”\n\n\n", "Line 2: Use straight quotes"),
        ("\nput k v\ndel k\u{a0}--prefix\n\n\n", "Line 3: Replace the no-break space"),
        ("mod(“k”) = “0”\n\nput k v\n\n\n", "Line 1: Use straight quotes"),
        ("\nput k v\n", "Line 3: The script ends here"),
        ("\rput k v\r\r\r", "LF or CRLF"),
        ("put k v\n\n\n", "Line 1: Put an empty line before"),
        ("\nmod(\"k\") = \"0\"\n\nput k v\n\n\n", "Line 2: Comparisons come first"),
        ("mod(\"k\") >= \"0\"\n\nput k v\n\n\n", "operators"),
        ("mod(k) = 0\n\nput k v\n\n\n", "double quotes"),
        ("# why\n\nput k v\n\n\n", "Remove the comment"),
        ("\nput k v # why\n\n\n", "Remove the comment"),
        ("\nput k v\ndel /b #old\n\n\n", "Line 3: Remove the comment"),
        ("compares:\n\nput k v\n\n\n", "Remove the prompt"),
        ("\nput k v\ndelete j\n\n\n", "put, get or del"),
        ("\nput k -1\n\n\n", "-- before"),
        ("\nput k \"C:\\dir\"\n\n\n", "backslash"),
        ("\nput k \"a\nb\"\n\n\n", "Close the quote"),
    ] {
        std::fs::write(shell.folder.path().join("script"), script).unwrap();
        assert_hint(&shell.run("etcdctl txn <script").err(), advice);
    }
    assert_eq!(shell.run("etcdctl get '' --prefix").out(), "/b\nkept\n");
}
