//! A sole member on every combination of a database, a WAL and snapshot files. It runs in this
//! process, and the commands that it names run in a shell. `etcdutl` must find the same keys in
//! those files as the member serves in the end.
//!
//! No start can detect the following, because a legitimate directory has the same files:
//!
//! | database | WAL | looks like | the member serves |
//! |---|---|---|---|
//! | older or missing | older | a deliberate return to an earlier copy | the older state |
//! | missing | missing | a member that was wiped | an empty store |
//! | restored, and no old `db.sums` or second WAL is left | from an earlier restore with the same IDs, with no snapshot since | a crash before the first commit | both mixed |
//! | restored from one of the member's last three commits | the same | a copy of a running member, if the meta pages happen to be equal | both mixed |
//! | restored without any key, and no second WAL is left | current, with no snapshot | a crash before the first commit | the WAL's state |
//!
//! Newer snapshot files do not help in the first two rows: they hold no keys, and a copy over the
//! directory leaves them behind too. As in raft, a position is only an index and a term, so the
//! database of another cluster with the same IDs and terms also passes for an older one.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read as _;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use bytes::Bytes;
use env::{RealClock, RealDisk};
use harness::Folder;
use harness::poll::DEADLINE;
use node::{Error, Member, Options};
use peer_api::{Alone, Network};
use proto::etcdserverpb::{InternalRaftRequest, PutRequest, RangeRequest};
use startup::Remedy;
use tokio::runtime::Runtime;

use self::Version::{Corrupt, Current, Missing, Older, Restored};

/// The numbers of keys in the older files, in the restored ones, before the corrupt key, and in all.
const OLDER: usize = 15;
const SAVED: usize = 30;
const INTACT: usize = 40;
const ALL: usize = 45;

const WITH_SNAPSHOTS: u64 = 10;
const WITHOUT_SNAPSHOTS: u64 = 1000;
/// The rest of a file is preallocated space.
const FILE_BYTES_MAX: u64 = 128 << 10;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Version {
    Current,
    Older,
    Restored,
    Corrupt,
    Missing,
}

const VERSIONS: [Version; 5] = [Current, Older, Restored, Corrupt, Missing];

#[derive(Clone, Copy, Debug)]
struct Case {
    database: Version,
    wal: Version,
    snapshots: Version,
    has_wal_dir: bool,
}

impl Case {
    /// How many keys the member serves in the end; `None` if no file has any state.
    fn expected(self) -> Option<RangeInclusive<usize>> {
        match (self.database, self.wal) {
            (Restored, _) => Some(SAVED..=SAVED),
            (Current, _) | (_, Current) => Some(ALL..=ALL),
            // `etcdutl` reads only `member/wal`, in which the commit index lags behind the entries.
            (Older, Corrupt) if !self.has_wal_dir => Some(SAVED..=INTACT),
            (Older, _) | (_, Older) => Some(OLDER..=OLDER),
            (Missing, Missing) => Some(0..=0),
            _ => None,
        }
    }

    fn starts_without_command(self) -> bool {
        match (self.database, self.wal) {
            (Missing, Current | Older) => !matches!(self.snapshots, Current | Older),
            (Older, Current) => self.snapshots != Current,
            (database, wal) => database == wal && wal != Corrupt,
        }
    }

    /// Whether the data directory is the result of a restore, instead of the member's old one.
    fn is_new_directory(self) -> bool {
        (self.database, self.snapshots) == (Restored, Restored)
    }
}

/// The contents of the files in one directory, by name.
type Files = BTreeMap<String, Vec<u8>>;

fn read_files(dir: &Path) -> Files {
    let mut files = Files::new();
    for entry in fs::read_dir(dir).into_iter().flatten().map(Result::unwrap) {
        if entry.path().is_file() {
            let mut bytes = Vec::new();
            File::open(entry.path()).unwrap().take(FILE_BYTES_MAX).read_to_end(&mut bytes).unwrap();
            files.insert(entry.file_name().into_string().unwrap(), bytes);
        }
    }
    files
}

fn write_files(dir: &Path, files: &Files) {
    for (name, bytes) in files {
        fs::create_dir_all(dir).unwrap();
        fs::write(dir.join(name), bytes).unwrap();
    }
}

/// A stopped member's files.
#[derive(Clone, Default, PartialEq)]
struct Image {
    side_files: Files,
    database: Files,
    snapshots: Files,
    wal: Files,
}

impl Image {
    fn read(options: &Options) -> Self {
        let paths = &options.paths;
        let (database, snapshots) =
            read_files(&paths.snap).into_iter().partition(|(name, _)| name == "db");
        Self {
            side_files: read_files(paths.member()),
            database,
            snapshots,
            wal: read_files(&paths.wal),
        }
    }

    fn corrupted(mut self) -> Self {
        let key = key(INTACT);
        for bytes in self.database.values_mut().chain(self.wal.values_mut()) {
            while let Some(at) = bytes.windows(key.len()).position(|it| it == key) {
                bytes[at] ^= 1;
            }
        }
        for bytes in self.snapshots.values_mut() {
            bytes[20] ^= 1;
        }
        self
    }
}

fn key(number: usize) -> Bytes {
    format!("key {number:03}").into()
}

/// Has the name and URL that `etcdutl` defaults to.
fn options(data: &Path, wal: Option<PathBuf>) -> Options {
    let mut options = Options {
        name: "default".to_owned(),
        initial_cluster: "default=http://localhost:2380".to_owned(),
        initial_cluster_token: "etcd-cluster".to_owned(),
        peer_urls: vec!["http://localhost:2380".parse().unwrap()],
        segment_bytes: 32 << 10,
        ..Options::default()
    };
    options.paths.data = data.to_owned();
    options.paths.snap = data.join("member/snap");
    options.paths.wal = wal.unwrap_or_else(|| data.join("member/wal"));
    options
}

/// Returns the standard output.
fn shell(dir: &Path, line: &str) -> Result<String, String> {
    let line = format!("PATH={:?}:$PATH; {line}", harness::oxetcd().unwrap());
    let output = Command::new("sh").current_dir(dir).args(["-c", &line]).output().unwrap();
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    Err(format!("{line}: {}", String::from_utf8_lossy(&output.stderr)))
}

fn key_values(member: &Member) -> Vec<Bytes> {
    let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..RangeRequest::default() };
    member.node().view().read.range(&all).unwrap().kvs
}

/// Every version of one member's files.
struct History {
    images: BTreeMap<Version, Image>,
    /// With their revisions. Every state that has existed is a prefix of these.
    key_values: Vec<Bytes>,
    runtime: Runtime,
    folder: Folder,
}

impl History {
    fn record(snapshot_count: u64, begins_with_restore: bool) -> Self {
        let folder = Folder::new("mixed-files").unwrap();
        let dir = folder.path().to_owned();
        let mut history = Self {
            images: BTreeMap::new(),
            key_values: Vec::new(),
            runtime: e2e::runtime(),
            folder,
        };
        let original = Options { snapshot_count, ..options(&dir.join("original"), None) };
        // With the original IDs, the restored files are hardest to tell from the old ones.
        let restore = "etcdutl snapshot restore --skip-hash-check original/member/snap/db \
                       --data-dir=new --bump-revision=0";

        history.put(&history.start(&original).unwrap(), 0..OLDER);
        history.images.insert(Older, Image::read(&original));
        if begins_with_restore {
            shell(&dir, &format!("{restore} && rm -r original && mv new original")).unwrap();
        }

        history.put(&history.start(&original).unwrap(), OLDER..SAVED);
        shell(&dir, restore).unwrap();
        history.images.insert(Restored, Image::read(&options(&dir.join("new"), None)));

        let member = history.start(&original).unwrap();
        // The restore's commit can have the same meta page as this member's next one. After three
        // further commits, `db.sums` no longer lists that state, however many more the timer adds.
        for number in SAVED..SAVED + 3 {
            history.put(&member, number..number + 1);
            history.runtime.block_on(member.node().maintenance().committed_snapshot()).unwrap();
        }
        history.put(&member, SAVED + 3..ALL);
        history.key_values = key_values(&member);
        member.stop();
        history.images.insert(Current, Image::read(&original));
        history.images.insert(Corrupt, Image::read(&original).corrupted());
        history.images.insert(Missing, Image::default());
        history
    }

    fn start(&self, options: &Options) -> Result<Member, Error> {
        let _entered = self.runtime.enter();
        let network: Arc<dyn Network> = Arc::new(Alone);
        let clock = Arc::new(RealClock::new());
        let registry = telemetry::Registry::new();
        let member = node::start(Arc::new(RealDisk), clock, &network, &registry, options)?;
        self.runtime.block_on(tokio::time::timeout(DEADLINE, member.node().ready())).unwrap();
        Ok(member)
    }

    fn put(&self, member: &Member, numbers: std::ops::Range<usize>) {
        for number in numbers {
            let put = PutRequest { key: key(number), ..PutRequest::default() };
            let request = InternalRaftRequest { put: Some(put), ..InternalRaftRequest::default() };
            self.runtime.block_on(member.node().propose_as_root(request)).unwrap();
        }
    }

    /// Writes the files of a case, in a directory whose name the commands must quote.
    fn arrange(&self, case: Case) -> Options {
        let dir = self.folder.path().join("member's files");
        let _ = fs::remove_dir_all(&dir);
        let options = options(&dir.join("data"), case.has_wal_dir.then(|| dir.join("disk/wal")));
        let paths = &options.paths;

        let side_files = if case.is_new_directory() { Restored } else { Current };
        write_files(paths.member(), &self.images[&side_files].side_files);
        write_files(&paths.snap, &self.images[&case.database].database);
        write_files(&paths.snap, &self.images[&case.snapshots].snapshots);
        write_files(&paths.wal, &self.images[&case.wal].wal);
        if case.is_new_directory() && case.has_wal_dir {
            write_files(&paths.member().join("wal"), &self.images[&Restored].wal);
        }
        options
    }

    /// Runs the command that a refused start names, and starts the member again.
    fn follow_remedy(&self, refused: &Options, error: &Error) -> Result<Member, String> {
        let remedy = Remedy::of(&RealDisk, refused, error).ok_or(format!("no command: {error}"))?;
        shell(self.folder.path(), &remedy.command)?;

        let paths = &refused.paths;
        let next = if remedy.command.contains("--data-dir=") {
            let wal = paths.has_separate_wal().then(|| paths.wal.with_extension("restored"));
            options(&paths.data.with_extension("restored"), wal)
        } else {
            refused.clone()
        };
        self.start(&next).map_err(|error| format!("after {}: {error}", remedy.command))
    }

    fn check(&self, case: Case) -> Result<(), String> {
        let expected = case.expected();
        let options = self.arrange(case);
        let before = Image::read(&options);
        // The tools read only `member/wal`.
        if !case.has_wal_dir {
            check_tools(case, &options.paths.data)?;
            if Image::read(&options) != before {
                return Err("etcdutl has changed files".to_owned());
            }
        }

        let member = match self.start(&options) {
            Ok(member) if case.starts_without_command() => member,
            Ok(member) => return Err(format!("starts with {} keys", key_values(&member).len())),
            Err(_) if expected.is_none() => return Ok(()),
            Err(error) if case.starts_without_command() => return Err(error.to_string()),
            Err(error) => {
                let has_old_wal = case.database == Restored && case.wal != Missing;
                if has_old_wal && Image::read(&options) != before {
                    return Err(format!("the refused start has changed files: {error}"));
                }
                self.follow_remedy(&options, &error)?
            }
        };

        let served = key_values(&member);
        if !self.key_values.starts_with(&served) {
            return Err("serves a state that never existed".to_owned());
        }
        if !expected.is_some_and(|counts| counts.contains(&served.len())) {
            return Err(format!("serves {} keys", served.len()));
        }
        Ok(())
    }

    fn check_all(&self, is_included: impl Fn(Case) -> bool) {
        let mut failures = Vec::new();
        for case in all_cases().into_iter().filter(|case| is_included(*case)) {
            if let Err(failure) = self.check(case) {
                failures.push(format!("{case:?}: {failure}"));
            }
        }
        assert!(failures.is_empty(), "{} cases fail:\n{}", failures.len(), failures.join("\n"));
    }
}

/// Runs `get`, `snapshot restore` and `recover plan` on a data directory.
fn check_tools(case: Case, data: &Path) -> Result<(), String> {
    let get = |dir| format!("etcdutl get {dir} key --prefix --keys-only");
    let restore = "etcdutl snapshot restore --skip-hash-check member/snap/db --data-dir=../new";
    let has_database = !matches!(case.database, Corrupt | Missing);
    for line in [get("."), format!("{restore} && {}", get("../new"))] {
        let output = match shell(data, &line) {
            Ok(output) => output,
            Err(error) if has_database => return Err(error),
            Err(_) => continue,
        };
        let keys = Vec::from_iter(output.lines().filter(|line| !line.is_empty()));
        let is_prefix = keys.iter().enumerate().all(|(number, found)| key(number) == *found);
        if !is_prefix || !case.expected().is_some_and(|counts| counts.contains(&keys.len())) {
            return Err(format!("{line}: finds {} keys", keys.len()));
        }
    }

    let plan = shell(data, "etcdutl recover plan .");
    let is_expected = match (case.database, case.wal) {
        (Corrupt | Missing, _) | (_, Corrupt | Missing) => plan.is_err(),
        // The plan takes the members from the snapshot file.
        (_, Current | Older) if case.snapshots == Corrupt => plan.is_err(),
        (_, Restored) => plan.as_ref().is_err_and(|it| it.contains("never became ready")),
        (Restored, _) => plan.as_ref().is_err_and(|it| it.contains("from before the restore")),
        (Current | Older, Current | Older) => plan.is_ok(),
    };
    if is_expected { Ok(()) } else { Err(format!("recover plan: {plan:?}")) }
}

fn all_cases() -> Vec<Case> {
    let mut cases = Vec::new();
    for database in VERSIONS {
        for wal in VERSIONS {
            for snapshots in VERSIONS {
                cases.extend([false, true].map(|has_wal_dir| Case {
                    database,
                    wal,
                    snapshots,
                    has_wal_dir,
                }));
            }
        }
    }
    cases
}

#[test]
fn sole_member_serves_all_that_its_files_prove_or_exits() {
    History::record(WITH_SNAPSHOTS, false).check_all(|_| true);
}

#[test]
fn restored_database_is_kept_from_a_short_or_a_once_restored_wal() {
    let has_old_wal = |case: Case| {
        (case.database, case.wal) == (Restored, Current)
            && matches!(case.snapshots, Current | Restored)
    };
    History::record(WITHOUT_SNAPSHOTS, false).check_all(has_old_wal);
    History::record(WITH_SNAPSHOTS, true).check_all(has_old_wal);

    // This leaves out the third row of the table above.
    let is_detectable = |case: Case| case.has_wal_dir || !case.is_new_directory();
    History::record(WITHOUT_SNAPSHOTS, true).check_all(|it| has_old_wal(it) && is_detectable(it));
}

#[test]
fn etcdutl_completes_an_old_database_from_the_whole_wal() {
    let history = History::record(WITH_SNAPSHOTS, false);
    let case = Case { database: Older, wal: Current, snapshots: Current, has_wal_dir: false };
    let data = history.arrange(case).paths.data;
    let restore = "etcdutl snapshot restore --skip-hash-check member/snap/db --data-dir=new";
    shell(&data, &format!("{restore} 2>log && ! grep 'writes are missing' log >&2")).unwrap();

    let member = history.start(&options(&data.join("new"), None)).unwrap();
    assert_eq!(key_values(&member), history.key_values);
}

#[test]
fn restored_member_restarts_before_its_first_commit_with_a_leftover_or_linked_wal() {
    let history = History::record(WITHOUT_SNAPSHOTS, false);
    let case = Case { database: Restored, wal: Restored, snapshots: Restored, has_wal_dir: true };
    for is_linked in [false, true] {
        let options = history.arrange(case);
        let paths = &options.paths;
        if is_linked {
            shell(paths.member(), "rm -r wal && ln -s ../../disk/wal wal").unwrap();
        }
        history.put(&history.start(&options).unwrap(), SAVED..ALL);

        // A crash would have left the database and its checksums as they were restored.
        write_files(&paths.snap, &history.images[&Restored].database);
        write_files(paths.member(), &history.images[&Restored].side_files);
        assert_eq!(key_values(&history.start(&options).unwrap()), history.key_values);
    }
}
