//! Members that were restored with different cluster tokens, or from different snapshots.

use e2e::Member;

use super::{diagnose_texts, oxetcd, succeed, tool};

#[test]
fn unequal_restore_tokens_are_named_as_a_cause_of_separate_clusters() {
    assert_separate([("v", "one"), ("v", "other")], "same --initial-cluster-token");
}

#[test]
fn unequal_snapshots_are_named_as_a_cause_of_separate_clusters() {
    assert_separate([("v", "one"), ("other", "one")], "same snapshot");
}

/// Restores two members, each from a snapshot with its value, and with its token.
fn assert_separate(restores: [(&str, &str); 2], cause: &str) {
    let mut members = ["a", "b"].map(|name| Member::new(name, oxetcd(), &["--unsafe-no-fsync"]));
    let cluster = members.each_ref().map(|it| format!("{}={}", it.options.name, it.peer_url()));

    for (member, (value, token)) in members.iter_mut().zip(restores) {
        let source = Member::started("tokens", oxetcd(), &["--unsafe-no-fsync"]);
        let snapshot = source.folder().join("snapshot.db").display().to_string();
        e2e::clusters::wait_for_any_version(source.client_port());
        succeed(&source.endpoint(), &format!("put k {value}"));
        succeed(&source.endpoint(), &format!("snapshot save {snapshot}"));

        let line = format!(
            "snapshot restore {snapshot} --data-dir={} --name={} --initial-cluster={} \
             --initial-advertise-peer-urls={} --initial-cluster-token={token}",
            member.options.data_dir.display(),
            member.options.name,
            cluster.join(","),
            member.peer_url()
        );
        assert_eq!(tool("etcdutl", &line).code, 0);
        member.spawn();
    }

    let endpoints = members.each_ref().map(Member::endpoint);
    for endpoints in [&endpoints.join(","), &endpoints[0]] {
        diagnose_texts(endpoints, "", &[("separate-clusters", cause)]);
    }
}
