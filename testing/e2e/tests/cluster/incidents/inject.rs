//! A cluster of three, and the incidents that hit its first member.

use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use e2e::clusters::wait_for_leader;
use e2e::{Api, SmallDisk, reference_is_under_test, server_under_test};
use harness::{Background, Cluster, ClusterOptions, Namespaces, Network, poll, slow_syncs};
use tokio::runtime::Runtime;

use super::clients::etcdctl;

/// The position of the member that an incident hits.
pub const TARGET: usize = 0;
const OTHERS: [usize; 2] = [1, 2];
const SMALL_MB: u32 = 400;
const LARGE_MB: u32 = 4000;
const SYNC_DELAY: Duration = Duration::from_millis(300);
const FILLER: u8 = b'~';

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Incident {
    Kill,
    Sigterm,
    Freeze,
    /// The member reaches its clients, but no peer.
    Partition,
    SlowDisk,
    FullDisk,
    WipedVolume,
    /// A corrupt page. Go etcd has no repair, so its member is replaced.
    Repair,
    Defragmentation,
}

pub struct Setup<'a> {
    strace: Option<Background>,
    pub cluster: Cluster,
    /// In memory, so that the host's disk adds no incident of its own.
    disks: [SmallDisk; 3],
    network: Arc<Namespaces>,
    runtime: &'a Runtime,
    incident: Incident,
}

impl<'a> Setup<'a> {
    /// Starts members with default timeouts. The thread must have entered `network`.
    pub fn start(network: Arc<Namespaces>, runtime: &'a Runtime, incident: Incident) -> Self {
        let mut cluster = Cluster::new(&ClusterOptions {
            programs: vec![server_under_test(); 3],
            arguments: Vec::new(),
            network: Network::Namespaces(Arc::clone(&network)),
        })
        .unwrap();
        let disks = std::array::from_fn(|position| {
            let script = cluster.folder().join(format!("etcd-{position}"));
            let options = &mut cluster.member(position).options;
            let is_small = incident == Incident::FullDisk && position == TARGET;
            let disk =
                SmallDisk::mount(&options.data_dir, if is_small { SMALL_MB } else { LARGE_MB });
            options.program = disk.program(&options.program, &script);
            disk
        });
        cluster.start().unwrap();
        let setup = Self { strace: None, cluster, disks, network, runtime, incident };
        match incident {
            Incident::Defragmentation => setup.put_filler(64),
            // Several leaves, because each put rewrites the last one from the cache.
            Incident::Repair => setup.put_filler(12),
            _ => {}
        }
        setup
    }

    /// Makes the target the leader or a follower.
    pub fn set_role(&self, leads: bool) {
        let wanted = if leads { TARGET } else { OTHERS[0] };
        poll::until("the leader has moved", || {
            let leader = self.runtime.block_on(wait_for_leader(&self.cluster));
            if leader != wanted {
                let _ = self.etcdctl(leader, &format!("move-leader {}", self.id(wanted)));
            }
            leader == wanted
        });
    }

    /// Returns as soon as the incident has hit the member.
    pub fn begin(&mut self) {
        let folder = self.cluster.folder().to_owned();
        let member = self.cluster.member(TARGET);
        match self.incident {
            Incident::Kill | Incident::WipedVolume => member.kill().unwrap(),
            Incident::Sigterm => {
                member.server().unwrap().signal(rustix::process::Signal::TERM).unwrap()
            }
            Incident::Freeze => member.pause().unwrap(),
            Incident::Partition => self.network.cuts().separate(&[TARGET], &OTHERS).unwrap(),
            Incident::SlowDisk => {
                let (pid, log) = (member.server().unwrap().pid(), folder.join("strace"));
                self.strace = Some(slow_syncs::inject(pid, SYNC_DELAY, &log).unwrap());
            }
            Incident::FullDisk => {
                let dd = self.disks[TARGET].program(Path::new("dd"), &folder.join("dd"));
                let file = format!("of={}/other", member.options.data_dir.display());
                let done = Command::new(dd).args(["if=/dev/zero", "bs=1M", &file]).output();
                assert!(String::from_utf8_lossy(&done.unwrap().stderr).contains("No space"));
            }
            Incident::Repair if reference_is_under_test() => member.kill().unwrap(),
            Incident::Repair => self.corrupt(),
            Incident::Defragmentation => {}
        }
    }

    /// Does the part of the incident that takes time.
    pub fn proceed(&mut self) {
        match self.incident {
            Incident::Sigterm => {
                self.cluster.member(TARGET).wait_exit(poll::DEADLINE).unwrap();
            }
            Incident::WipedVolume => self.replace(),
            Incident::Repair if reference_is_under_test() => self.replace(),
            Incident::Defragmentation => drop(self.etcdctl(TARGET, "defrag").unwrap()),
            _ => {}
        }
    }

    /// Removes the cause, and waits until the member takes a write.
    pub fn resolve(&mut self) {
        let member = self.cluster.member(TARGET);
        match self.incident {
            Incident::Freeze => member.resume().unwrap(),
            Incident::Partition => self.network.cuts().clear().unwrap(),
            Incident::SlowDisk => self.strace = None,
            Incident::FullDisk => {
                self.disks[TARGET].resize(LARGE_MB);
                // Go etcd has exited, and so has oxetcd if its database needed a new block before
                // the next measurement of the free space.
                if std::net::TcpStream::connect(member.endpoint()).is_err() {
                    let log = || member.server().unwrap().log().to_lowercase();
                    poll::until("the exit is for ENOSPC", || log().contains("no space left"));
                    member.wait_exit(poll::DEADLINE).unwrap();
                }
            }
            _ => {}
        }
        self.cluster.start().unwrap();
        poll::until("the member takes a write", || self.etcdctl(TARGET, "put returned yes"));
    }

    /// Replaces the stopped member, as each server's manual describes.
    fn replace(&mut self) {
        let flag = if reference_is_under_test() {
            let member = &self.cluster.members()[TARGET];
            let add = format!("member add {} --peer-urls={}", member.name(), member.peer_url());
            for command in [format!("member remove {}", self.id(TARGET)), add] {
                poll::until(&command, || self.etcdctl(OTHERS[0], &command));
            }
            "--initial-cluster-state=existing".to_owned()
        } else {
            format!("--join=http://{}", self.cluster.endpoints().join(",http://"))
        };
        let member = self.cluster.member(TARGET);
        member.options.data_dir.push("empty");
        member.options.arguments.push(flag);
        member.spawn().unwrap();
    }

    /// Alters the filler in the database, and has the member read it.
    fn corrupt(&self) {
        let member = &self.cluster.members()[TARGET];
        let (pid, data_dir) = (member.server().unwrap().pid(), member.options.data_dir.display());
        let path = format!("/proc/{pid}/root{data_dir}/member/snap/db");
        let file = std::fs::File::options().write(true).open(&path).unwrap();
        poll::until("the filler is committed", || {
            std::fs::read(&path).unwrap().chunks(4096).any(|block| block == [FILLER; 4096])
        });
        for (number, block) in std::fs::read(&path).unwrap().chunks(4096).enumerate() {
            if block == [FILLER; 4096] {
                file.write_all_at(b"!", number as u64 * 4096).unwrap();
            }
        }
        // Unlike a range, a snapshot bypasses the member's cache.
        let save = format!("snapshot save {}/snapshot", self.cluster.folder().display());
        // Go's client repeats the call, so it can succeed after the repair.
        let endpoint = member.endpoint();
        std::thread::spawn(move || etcdctl(&endpoint, &save));
        poll::until("the repair starts", || {
            member.server().unwrap().log().contains("restarting to repair")
        });
    }

    /// Puts `count` values of 256 KiB.
    fn put_filler(&self, count: usize) {
        self.runtime.block_on(async {
            let api = Api::connect(&self.cluster.endpoints()[TARGET], None).await;
            for number in 0..count {
                let (key, value) = (format!("filler/{number}"), vec![FILLER; 256 << 10]);
                poll::until_async("a put", async || api.put(key.as_bytes(), &value).await).await;
            }
        });
    }

    fn id(&self, position: usize) -> String {
        let members = poll::until("a member list", || self.etcdctl(OTHERS[0], "member list"));
        let url = self.cluster.members()[position].peer_url();
        let line = members.lines().find(|line| line.contains(&url)).unwrap();
        line.split(',').next().unwrap().to_owned()
    }

    fn etcdctl(&self, position: usize, arguments: &str) -> Result<String, String> {
        etcdctl(&self.cluster.endpoints()[position], arguments)
    }
}
