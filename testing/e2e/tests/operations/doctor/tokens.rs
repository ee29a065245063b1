//! Members that were restored from one snapshot with different cluster tokens.

use e2e::Member;

use super::{diagnose_texts, oxetcd, succeed, tool};

#[test]
fn unequal_restore_tokens_are_named_as_a_cause_of_separate_clusters() {
    let source = Member::started("tokens", oxetcd(), &["--unsafe-no-fsync"]);
    let snapshot = source.folder().join("snapshot.db").display().to_string();
    succeed(&source.endpoint(), &format!("snapshot save {snapshot}"));

    let mut members = ["a", "b"].map(|name| Member::new(name, oxetcd(), &["--unsafe-no-fsync"]));
    let cluster = members.each_ref().map(|it| format!("{}={}", it.options.name, it.peer_url()));
    for member in &mut members {
        let name = &member.options.name;
        let line = format!(
            "snapshot restore {snapshot} --data-dir={} --name={name} --initial-cluster={} \
             --initial-advertise-peer-urls={} --initial-cluster-token=restored-{name}",
            member.options.data_dir.display(),
            cluster.join(","),
            member.peer_url()
        );
        assert_eq!(tool("etcdutl", &line).code, 0);
        member.spawn();
    }

    let endpoints = members.each_ref().map(Member::endpoint);
    for endpoints in [&endpoints.join(","), &endpoints[0]] {
        diagnose_texts(endpoints, "", &[("separate-clusters", "same --initial-cluster-token")]);
    }
}
