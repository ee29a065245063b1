//! `history --namespace` and `space --by`, which read Kubernetes' keys and objects.

use std::path::PathBuf;

use e2e::{Member, runtime};
use harness::without_times;
use serde_json::{Value, json};

use super::{connect, etcdctl, go, json, oxetcd, succeed};

fn object(writer: &str, bytes: usize) -> String {
    let managers = json!([
        { "manager": writer, "time": "2027-01-05T10:00:00Z" },
        { "manager": "creator", "time": "2027-01-05T09:00:00Z" },
    ]);
    let metadata = json!({ "managedFields": managers });
    json!({ "apiVersion": "v1", "kind": "K", "metadata": metadata, "spec": "x".repeat(bytes) })
        .to_string()
}

/// A member on which one object of `shop` has 9 old versions, and `bank` has the most live bytes.
fn filled(program: PathBuf) -> Member {
    let member = Member::started("objects", program, &[]);
    runtime().block_on(async {
        let client = connect(&member.endpoint()).await;
        let mut writes = vec![
            ("/registry/namespaces/shop", "k8s:enc:aescbc:v1:key:".to_owned()),
            ("/registry/leases/shop/l", object("elector", 0)),
            ("/registry/leases/shop/l", object("elector", 0)),
            ("/registry/events/shop/e", object("kubelet", 0)),
            ("/registry/secrets/bank/shop", object("vault", 20_000)),
            ("/registry/pods/shop2/p", object("kubelet", 0)),
            ("/other/pods/shop/p", object("kubelet", 0)),
        ];
        writes.extend(vec![("/registry/a.io/jobs/shop/\x1bj", object("loop\x1b", 10_000)); 10]);
        for (key, value) in writes {
            client.put(key, value).await.unwrap();
        }
    });
    member
}

#[test]
fn history_lists_one_namespace_with_writers_and_counts_what_it_leaves_out() {
    for program in [oxetcd(), go()] {
        let member = filled(program);
        let endpoint = &member.endpoint();
        let history = |flags| without_times(&succeed(endpoint, &format!("history {flags}")));

        let listed = history("--namespace=shop");
        let lines = Vec::from_iter(listed.lines());
        assert_eq!(lines.len(), 13, "{listed}");
        assert_eq!(lines[0], "revision 2: created /registry/namespaces/shop (22 B)");
        let job = r"revision 9: created /registry/a.io/jobs/shop/\x1bj (10 kB), writer loop\x1b";
        assert_eq!(lines[1], job);
        assert_eq!(lines[11], "Changes of leases (2) are left out; add --include=leases.");

        let with_events = json(endpoint, "history --namespace=shop --include=events");
        assert_eq!(with_events["left_out"], json!({ "leases": 2 }));
        assert_eq!(with_events["revisions"][1]["writer"], "kubelet");
        assert!(history("/other --namespace=shop").starts_with("revision 8: created /other/pods/"));
        assert_eq!(etcdctl(endpoint, "history --namespace=shop --include=pods").code, 128);
    }
}

fn contents(endpoint: &str, flags: &str) -> Value {
    json(endpoint, &format!("space {flags}"))["contents"].take()
}

#[test]
fn space_names_the_key_the_namespace_and_the_writer_of_the_history() {
    let member = filled(oxetcd());
    let endpoint = &member.endpoint();
    for (by, name) in
        [("key", r"/registry/a.io/jobs/shop/\x1bj"), ("namespace", "shop"), ("writer", r"loop\x1b")]
    {
        let text = succeed(endpoint, &format!("space --by={by} --limit=1"));
        let row = Vec::from_iter(text.lines().last().unwrap().split_whitespace());
        let versions = if by == "namespace" { "14" } else { "10" };
        assert_eq!((row[0], row[row.len() - 1]), (name, versions), "{text}");
    }

    let all = contents(endpoint, "--by=writer");
    for field in ["keys", "live", "history", "history_revisions"] {
        let rows = all["writers"].as_array().unwrap().iter();
        assert_eq!(all[field], rows.map(|row| row[field].as_u64().unwrap()).sum::<u64>());
    }
    let other = contents(endpoint, "--by=namespace --kubernetes-prefix=/other");
    assert_eq!(other["namespaces"][1]["namespace"], "shop");
    assert_eq!(other["namespaces"][1]["keys"], 1);
}

#[test]
fn space_groups_only_the_live_keys_of_a_go_member() {
    let member = filled(go());
    for (by, list, name) in [("namespace", "namespaces", "bank"), ("writer", "writers", "vault")] {
        let contents = contents(&member.endpoint(), &format!("--by={by}"));
        assert_eq!(contents[list][0][by], name);
        assert!(contents[list][0]["history"].is_null() && contents["history_error"].is_string());
    }
}
