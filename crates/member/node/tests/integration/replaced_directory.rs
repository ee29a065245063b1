//! A running member whose directories are replaced.

use std::fs;
use std::sync::Arc;

use harness::poll::until_async;
use node::{Failure, Member};
use peer_api::{Alone, Network};

use crate::support::{self, Folder, put, soon};

async fn start(folder: &Folder) -> Member {
    let mut options = support::options(&folder.0);
    options.paths.wal = folder.0.join("separate");
    options.segment_bytes = 64 << 10;
    let network: Arc<dyn Network> = Arc::new(Alone);
    let member = support::start(&options, &network).unwrap();
    put(member.node(), "k", "v").await.unwrap();
    member
}

#[tokio::test(flavor = "multi_thread")]
async fn member_stops_and_leaves_the_new_directory_unchanged() {
    for name in ["member", "member/snap", "separate"] {
        let folder = Folder::new("replaced-directory");
        let [old, new, next] = ["old", "new", "next"].map(|it| folder.0.join(it));
        let dir = folder.0.join(name);
        // A link can be replaced atomically, so the member never finds the path missing.
        for created in [&old, &new, dir.parent().unwrap()] {
            fs::create_dir_all(created).unwrap();
        }
        std::os::unix::fs::symlink(&old, &dir).unwrap();
        std::os::unix::fs::symlink(&new, &next).unwrap();
        // A member that fails removes its own index file.
        fs::write(new.join("db.index"), "new").unwrap();

        let member = start(&folder).await;
        wait_for_check(&member).await;
        fs::rename(next, &dir).unwrap();

        let failure = soon(name, member.node().failed()).await;
        let cause = format!("{} was replaced", dir.display());
        assert!(matches!(&failure, Failure::Fatal(it) if it.contains(&cause)), "{failure}");
        put(member.node(), "k", "lost").await.unwrap_err();
        support::stop(member);
        let left = Vec::from_iter(fs::read_dir(new).unwrap().map(|it| it.unwrap().file_name()));
        assert_eq!(left, ["db.index"], "{name}");
    }
}

/// Waits until the next check of the directories has passed.
async fn wait_for_check(member: &Member) {
    let jobs = member.node().jobs().all();
    let job = jobs.iter().find(|job| job.spec().name == "directory-check").unwrap();
    let before = job.status().last_success;
    until_async("a check", async || job.status().last_success != before).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn member_without_its_database_file_still_provides_a_snapshot() {
    let folder = Folder::new("deleted-database");
    let member = start(&folder).await;
    fs::remove_file(folder.0.join("member/snap/db")).unwrap();

    // The first check may have begun before the removal.
    wait_for_check(&member).await;
    wait_for_check(&member).await;
    member.node().maintenance().committed_snapshot().await.unwrap();
    support::stop(member);
}
