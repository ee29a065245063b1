//! When a member whose directory was removed joins its cluster again. The cluster is a real member.

use std::net::Ipv4Addr;

use env::RealDisk;
use harness::Folder;
use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::fixture_test::Fixture;

/// Forwards connections to the cluster's port, and returns its own URL. With `copied_file`, creates
/// that file before it forwards a request.
async fn forward(port: u16, copied_file: Option<PathBuf>) -> String {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            if let Some(file) = &copied_file {
                std::fs::create_dir_all(file.parent().unwrap()).unwrap();
                std::fs::write(file, "").unwrap();
            }
            let mut member = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.unwrap();
            client.set_nodelay(true).unwrap();
            member.set_nodelay(true).unwrap();
            tokio::spawn(
                async move { tokio::io::copy_bidirectional(&mut client, &mut member).await },
            );
        }
    });
    url
}

/// The outcome of a wait without its pauses, if it has one by the second query of the cluster.
async fn outcome(config: &Config, member: MemberId) -> Option<Outcome> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let volumes = Volumes::of(&*disk, &config.paths());
    let mut wait = DirectoryWait::new(config, &disk, member, volumes);

    for _ in 0..EMPTY_CHECKS_MAX {
        assert_eq!(wait.step().await, None, "a copy may still begin");
    }
    for _ in 0..=CHECKS_PER_QUERY {
        if let Some(outcome) = wait.step().await {
            return Some(outcome);
        }
    }
    None
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_rejoins_only_if_it_is_listed_and_no_copy_has_begun() {
    let cluster = Fixture::new();
    let mut server = cluster.start().await.unwrap();
    let listed = cluster.client().await.member_list().await.unwrap().members[0].id;

    // The flags besides `--join`, the member, and a file that appears during the query.
    for (flag, member, copied_file, rejoins) in [
        ("--name=b", listed, None, true),
        ("--wal-dir=$/wal", listed, None, true),
        ("--name=b", listed ^ 1, None, false),
        ("--force-new-cluster", listed, None, false),
        ("--name=b", listed, Some("data/member/snap/db"), false),
        ("--name=b", listed, Some("data/member.restoring/snap/db"), false),
        ("--wal-dir=$/wal", listed, Some("wal/.partial"), false),
    ] {
        let folder = Folder::new("rejoin").unwrap();
        let path = folder.path().display().to_string();
        let file = copied_file.map(|name| folder.path().join(name));
        let url = forward(cluster.client_port.number(), file.clone()).await;
        let flags = [
            flag.replace('$', &path),
            format!("--data-dir={path}/data"),
            format!("--join={url}"),
            // A query that timed out would withhold the restart for the wrong reason.
            "--election-timeout=50000".to_owned(),
        ];
        let config = config::from_flags(flags).unwrap();

        let expected = rejoins.then_some(Outcome::Rejoin);
        assert_eq!(outcome(&config, MemberId(member)).await, expected, "{flag} {copied_file:?}");
        if let Some(file) = file {
            assert!(file.exists(), "the member did not query its cluster");
        }
    }

    // The member is listed, but nothing tells it where to join.
    let mut member = Fixture::new();
    assert_eq!(outcome(&member.config(), MemberId(listed)).await, None);

    // The restart that the wait withholds from a forced member.
    let url = cluster.client_port.url();
    member.edit(&format!("name=b initial-cluster= join={url} force-new-cluster=true"));
    let error = member.start().await.unwrap_err().to_string();
    assert!(error.contains("--force-new-cluster needs a member's data"), "{error}");
    server.abort();
}
