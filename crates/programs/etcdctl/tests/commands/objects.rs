//! Kubernetes objects for the tests of `revert` and `history`. They are JSON, and no controller runs.

use std::collections::{BTreeMap, HashSet};

use serde_json::{Value, json};

use crate::fixture::{Member, outcome, run};
use crate::running::program;

pub const SHOP: &str = "namespaces/shop";
pub const WIDGETS: &str = "apiextensions.k8s.io/customresourcedefinitions/widgets.example.com";

/// An object whose kind is its resource, and whose UID is its path unless `fields` has one.
pub fn object(path: &str, mut fields: Value) -> String {
    fields["kind"] = path.split('/').next().into();
    if fields["apiVersion"].is_null() {
        fields["apiVersion"] = "v1".into();
    }
    if fields["metadata"]["uid"].is_null() {
        fields["metadata"]["uid"] = path.into();
    }
    fields.to_string()
}

pub fn put(member: &Member, path: &str, fields: Value) {
    member.ok(&format!("put /registry/{path} {}", object(path, fields)));
}

pub fn put_all(member: &Member, paths: impl IntoIterator<Item = impl AsRef<str>>, fields: &Value) {
    let line = |path: &str| format!("put /registry/{path} {:?}", object(path, fields.clone()));
    member.txn(paths.into_iter().map(|path| line(path.as_ref())));
}

pub fn marked() -> Value {
    json!({"metadata": {"deletionTimestamp": "2027-01-05T10:00:00Z"}})
}

pub fn owned_by(path: &str) -> Value {
    let name = path.rsplit('/').next();
    json!({"metadata": {"ownerReferences": [{"uid": path, "name": name}]}})
}

pub fn other_uid() -> Value {
    json!({"metadata": {"uid": "other"}})
}

pub fn revision(member: &Member) -> i64 {
    let response: Value = serde_json::from_str(&member.ok("get none -w json")).unwrap();
    response["header"]["revision"].as_i64().unwrap()
}

pub fn paths(member: &Member) -> Vec<String> {
    let keys = member.ok("get /registry/ --prefix --keys-only").replace("/registry/", "");
    keys.split_whitespace().map(str::to_owned).collect()
}

pub fn created_at(member: &Member, path: &str) -> i64 {
    let response = member.ok(&format!("get /registry/{path} -w json"));
    let response: Value = serde_json::from_str(&response).unwrap();
    response["kvs"][0]["create_revision"].as_i64().expect(path)
}

/// Marks, empties and removes the namespace. Returns the revision before the mark.
pub fn delete_shop(member: &Member) -> i64 {
    let before = revision(member);
    put(member, SHOP, marked());
    put(member, SHOP, json!({"metadata": marked()["metadata"], "status": {}}));
    let own = paths(member).into_iter().filter(|path| path.contains("/shop/"));
    let own = own.filter(|path| !path.starts_with("example.com/shop/"));
    member.txn(own.chain([SHOP.to_owned()]).map(|path| format!("del /registry/{path}")));
    before
}

/// A value that the key `name` has encrypted.
pub fn encrypted(name: &str) -> String {
    format!("k8s:enc:aescbc:v1:{name}:0123456789abcdef")
}

/// The exit code, the output and the messages of a command, without `/registry/`.
pub fn ctl(member: &Member, line: &str) -> (i32, String, String) {
    let (code, out, error) = outcome(&run(member.command(&program("etcdctl"), line)));
    (code, out.replace("/registry/", ""), error.replace("/registry/", ""))
}

/// The output of a command that must exit with `code`.
#[track_caller]
pub fn exits(code: i32, member: &Member, line: &str) -> String {
    let (found, out, error) = ctl(member, line);
    assert_eq!(found, code, "{line}: {out}{error}");
    out
}

/// The rest of the lines that start with `word`, such as `skip`.
pub fn lines_of<'a>(word: &str, out: &'a str) -> Vec<&'a str> {
    out.lines().filter_map(|line| line.strip_prefix(word)).map(str::trim_start).collect()
}

/// A revision field of each object, by path.
pub fn revisions(member: &Member, field: &str) -> BTreeMap<String, i64> {
    let response = member.ok("get /registry/ --prefix --keys-only -w json");
    let response: Value = serde_json::from_str(&response).unwrap();
    let kvs = response["kvs"].as_array().unwrap().iter();
    paths(member).into_iter().zip(kvs.map(|kv| kv[field].as_i64().unwrap())).collect()
}

/// Asserts that a watcher of one resource gets each object in a revision of its own.
#[track_caller]
pub fn assert_no_shared_revision(member: &Member) {
    let mut seen = HashSet::new();
    for (path, revision) in revisions(member, "mod_revision") {
        let resource = path.split('/').next().unwrap().to_owned();
        assert!(seen.insert((resource, revision)), "{path} shares revision {revision}");
    }
}
