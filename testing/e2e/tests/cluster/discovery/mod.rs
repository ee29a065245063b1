//! Clusters that form by discovery: DNS SRV records, and the v2 and v3 discovery services.

mod reverse_names;
mod srv;
mod v2;
mod v3;

use std::path::PathBuf;

use harness::poll::{self, DEADLINE};
use harness::{Cluster, ClusterOptions, LogLine, Member, Network};

/// Stopped members that have `flags` and no `--initial-cluster`.
fn members(programs: Vec<PathBuf>, flags: &[String]) -> Cluster {
    let options =
        ClusterOptions { programs, arguments: flags.to_vec(), network: Network::Loopback };
    let mut cluster = Cluster::new(&options).unwrap();
    for position in 0..options.programs.len() {
        cluster.member(position).address.initial_cluster.clear();
    }
    cluster
}

/// A stopped single-member cluster to use as a discovery service.
fn service(program: PathBuf, flags: &[&str]) -> Cluster {
    let arguments = flags.iter().map(ToString::to_string).collect();
    let options = ClusterOptions { programs: vec![program], arguments, network: Network::Loopback };
    Cluster::new(&options).unwrap()
}

/// Adds an https client listener at `url` beside the plain one.
fn listen_with_tls(member: &mut Member, url: &str, issued: &harness::pki::Issued) {
    let flags = [
        format!("--listen-client-urls=http://{},{url}", member.endpoint()),
        format!("--cert-file={}", issued.cert_file.display()),
        format!("--key-file={}", issued.key_file.display()),
    ];
    member.options.arguments.extend(flags);
}

/// Starts m1, m2 and m3, and checks that they replicate a write and know each other by name.
fn form_three(cluster: &mut Cluster) {
    for position in 0..3 {
        if !cluster.member(position).is_running() {
            cluster.member(position).spawn().unwrap();
        }
    }
    (0..3).for_each(|position| cluster.member(position).wait_ready().unwrap());
    let endpoints = cluster.endpoints();
    e2e::runtime().block_on(async {
        let connect = async |at: usize| e2e::connect(vec![endpoints[at].clone()]).await;
        let first = connect(0).await;
        poll::until_async("a put succeeds", async || first.put("formed", "yes").await).await;
        for position in 0..3 {
            let client = connect(position).await;
            assert_eq!(client.get("formed").await.unwrap().kvs[0].value, "yes");
            let members = client.member_list().await.unwrap().members;
            let mut names: Vec<String> = members.into_iter().map(|member| member.name).collect();
            names.sort();
            assert_eq!(names, ["m1", "m2", "m3"]);
        }
    });
}

fn mentions(line: &LogLine, text: &str) -> bool {
    let has_text = |field: &str| line.fields[field].as_str().is_some_and(|it| it.contains(text));
    line.message.contains(text) || has_text("error") || has_text("reason")
}

/// Waits until a message, an error or a reason in the member's log contains `text`.
fn wait_for_log(member: &Member, text: &str) {
    poll::until(text, || member.log().iter().any(|line| mentions(line, text)));
}

/// Starts a member with extra flags. It must exit with code 1 and log `text`. oxetcd must also
/// leave no `member` directory, so that the data directory can still become a proxy's.
fn assert_refused(member: &mut Member, flags: &[&str], text: &str) {
    let before = member.options.arguments.clone();
    member.options.arguments.extend(flags.iter().map(ToString::to_string));
    std::fs::write(&member.options.log, "").unwrap();
    member.spawn().unwrap();
    let code = member.wait_exit(DEADLINE).unwrap().code;
    let log = member.log();
    assert!(code == 1 && log.iter().any(|line| mentions(line, text)), "{text}: {code}: {log:#?}");
    let is_go = member.options.program == harness::reference().unwrap().program("etcd");
    assert!(is_go || !member.options.data_dir.join("member").exists(), "{text}");
    member.options.arguments = before;
}
