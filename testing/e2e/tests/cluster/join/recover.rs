//! `etcdutl recover plan`, whose commands are run as printed.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};

use e2e::clusters::stopped;
use harness::poll;
use harness::{oxetcd, reference};

use super::{run, shell, voters};

const NAMES: [&str; 3] = ["m1", "m2", "m3"];

/// A server that is killed on drop.
struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn start(folder: &Path, line: &str) -> Server {
    let log = File::options().create(true).append(true).open(folder.join("log")).unwrap();
    Server(shell(folder, line).stdin(Stdio::null()).stderr(log).spawn().unwrap())
}

/// The size and the modification time of every file.
fn files(dir: &Path) -> BTreeMap<PathBuf, (u64, std::time::SystemTime)> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(dir).unwrap().map(Result::unwrap) {
        let metadata = entry.metadata().unwrap();
        found.extend(metadata.is_dir().then(|| files(&entry.path())).into_iter().flatten());
        found.insert(entry.path(), (metadata.len(), metadata.modified().unwrap()));
    }
    found
}

#[test]
fn five_commands_rebuild_three_members_from_one() {
    let own = oxetcd().unwrap().join("etcd");
    let mut cluster = stopped(vec![reference().unwrap().program("etcd"), own.clone(), own], &[]);
    // Only m2 has raft snapshots.
    cluster.member(1).options.arguments.push("--snapshot-count=3".to_owned());
    cluster.start().unwrap();
    let (runtime, folder) = (e2e::runtime(), cluster.folder().to_owned());
    let client = runtime.block_on(e2e::connect(vec![cluster.endpoints()[1].clone()]));
    let plan = |dirs: &str| {
        let finished = run(&folder, &format!("etcdutl recover plan --timeout=100ms {dirs}"));
        finished.out() + &finished.err()
    };
    runtime.block_on(voters(&client, &NAMES, None));
    assert!(plan("m2/data").contains("is still locked"));

    // m3 lags, and the last write of m2 is probably only in its WAL.
    cluster.member(2).terminate().unwrap();
    let put = poll::until_async("a put succeeds", async || client.put("key", "last").await);
    let revision = runtime.block_on(put).header.unwrap().revision;
    (0..2).for_each(|position| cluster.member(position).kill().unwrap());
    let old_files = NAMES.map(|name| files(&folder.join(name).join("data")));
    for (dirs, best) in [("m3/data m2/data", "m2"), ("m3/data . m1/data", "m1")] {
        let text = plan(dirs);
        let verdict = format!("The best survivor is \"{best}\".\nNo acknowledged write is lost");
        assert!(text.contains(&verdict) && text.contains("--bump-revision=0"), "{text}");
    }
    assert!(plan(".").contains("restore a backup") && plan("m4").contains("no such file"));

    let text = plan("m2/data");
    println!("{text}");
    assert!(text.contains("Acknowledged writes may be lost"));
    let joined = text.replace("\\\n", "");
    let commands: Vec<&str> = joined.lines().filter(|line| line.starts_with("etcd")).collect();
    let [restore, starts @ ..] = &commands[..] else { panic!("no commands") };
    assert_eq!(starts.len(), 3);
    assert!(starts.iter().all(|line| line.contains("--data-dir=/")));
    let restored = run(&folder, restore);
    assert_eq!(restored.code, 0, "{}", restored.err());
    let mut servers: Vec<Server> = starts.iter().map(|line| start(&folder, line)).collect();
    let ids = runtime.block_on(voters(&client, &NAMES, None));
    for endpoint in cluster.endpoints() {
        let client = runtime.block_on(e2e::connect(vec![endpoint]));
        let read = runtime.block_on(poll::until_async("a read", async || client.get("key").await));
        assert!(read.kvs[0].value == "last" && read.header.unwrap().revision > revision);
    }

    // The survivor's command evicts no member when it runs again.
    drop(servers.remove(0));
    servers.push(start(&folder, starts[0]));
    assert_eq!(runtime.block_on(voters(&client, &NAMES, None)), ids);
    assert_eq!(NAMES.map(|name| files(&folder.join(name).join("data"))), old_files);

    // The alternative, on the survivor's old directory.
    servers.clear();
    let takeover = joined.lines().find(|line| line.contains("--force-new-cluster ")).unwrap();
    servers.push(start(&folder, takeover));
    let client = runtime.block_on(e2e::connect(vec![cluster.endpoints()[1].clone()]));
    runtime.block_on(voters(&client, &["m2"], None));
    let read = runtime.block_on(poll::until_async("a read", async || client.get("key").await));
    assert!(read.kvs[0].value == "last" && read.header.unwrap().revision > 1_000_000_000);
}
