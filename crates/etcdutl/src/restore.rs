//! `snapshot restore`: makes the data directory of one member of a new cluster from a backup
//! (`docs/dev/formats/snapshot.md`).

use backup::layout::Point;
use bytes::Bytes;
use cli::failure::Failure;
use cli::{Arguments, Flag, Spec, flags};
use data_dir::MemberDir;
use env::{Clock as _, RealClock, RealDisk};
use membership::Url;
use offline::continuous::Restore;
use offline::database::{Database, Summary};
use offline::digest;
use offline::error::{Result, failure};
use offline::lock;
use offline::member_dir::OfflineMember as _;
use offline::origin::Origin;
use offline::progress::catch_interrupts;
use offline::restore::{self, Destination, NewCluster, Staging, wal_tail};
use std::fmt::Display;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use crate::continuous;
use crate::flags::{TIMEOUT, path_flag, path_of};
use crate::recover::checked_word;
use crate::v2;

const DATA_DIR: Flag<Bytes> =
    Flag::new("data-dir", "a missing or empty directory; <name>.etcd if not given");
const WAL_DIR: Flag<Bytes> = Flag::new("wal-dir", "a separate WAL directory, which must not exist");
const NAME: Flag<String> = Flag::new("name", "the name of this member").default("default");
const INITIAL_ADVERTISE_PEER_URLS: Flag<String> =
    Flag::new("initial-advertise-peer-urls", "its peer URLs").default("http://localhost:2380");
const INITIAL_CLUSTER: Flag<String> =
    Flag::new("initial-cluster", "all members").default("default=http://localhost:2380");
const INITIAL_CLUSTER_TOKEN: Flag<String> =
    Flag::new("initial-cluster-token", "determines the new IDs").default("etcd-cluster");
const SKIP_HASH_CHECK: Flag<bool> =
    Flag::new("skip-hash-check", "ignore the digest; a copied database file has none");
const BUMP_REVISION: Flag<u64> =
    Flag::new("bump-revision", "add this to the revision; requires --mark-compacted");
const MARK_COMPACTED: Flag<bool> =
    Flag::new("mark-compacted", "compact at the new revision; requires --bump-revision");
const INITIAL_MEMORY_MAP_SIZE: Flag<u64> =
    Flag::new("initial-memory-map-size", "no effect: oxetcd maps no files").default("10737418240");

const BUMP_ADVICE: &str = "Clients that have seen later revisions keep stale caches. For them, and \
    always for Kubernetes, restore with --bump-revision=1000000000 --mark-compacted.";
const COPY_WARNING: &str = "this is a copy of a database without its WAL; unless the member had \
    stopped cleanly, up to 5 s of writes are missing; to keep them, restore member/snap/db from \
    within its data directory";
/// A member's v2 data is not in its database.
const V2_WARNING: &str =
    "this member has v2 data, which a restore leaves out; `etcdutl backup` keeps it";

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "restore",
        arguments: "<filename or url> --data-dir {output dir} [options]",
        summary: "Makes the data directory of a new cluster's member from a backup",
        details: "\
Makes the data directory of a new cluster's member from a backup: a snapshot file, or the URL of a
continuous backup. Run it on that member's host, with that member's name and peer URLs. Choose a
new --initial-cluster-token for each restore, and use it for all members.

--bump-revision counts from the backup's revision. If the cluster was restored since the backup was
made, add the amounts of those restores too.",
        examples: &[
            "etcdutl snapshot restore backup.db --initial-cluster-token=restored-2027-01-31 --bump-revision=1000000000 --mark-compacted",
            "etcdutl snapshot restore file:///mnt/backup/etcd --initial-cluster-token=restored-2027-01-31 --to-time=15m",
        ],
        flags: [
            flags![
                DATA_DIR,
                WAL_DIR,
                NAME,
                INITIAL_ADVERTISE_PEER_URLS,
                INITIAL_CLUSTER,
                INITIAL_CLUSTER_TOKEN,
                SKIP_HASH_CHECK,
                BUMP_REVISION,
                MARK_COMPACTED,
                INITIAL_MEMORY_MAP_SIZE,
            ],
            continuous::flags(),
        ]
        .concat(),
        ..Spec::default()
    }
}

/// Runs the command.
pub fn run(arguments: &Arguments) -> Result<()> {
    let [file] = &arguments.positional[..] else {
        return Err(Failure::arguments("snapshot restore requires exactly one argument"));
    };
    if (arguments.get(BUMP_REVISION) > 0) != arguments.get(MARK_COMPACTED) {
        return Err(Failure::arguments("--mark-compacted required if --revision-bump > 0"));
    }

    let cluster = NewCluster::new(
        &arguments.get(NAME),
        &Url::parse_list(&arguments.get(INITIAL_ADVERTISE_PEER_URLS))?,
        &arguments.get(INITIAL_CLUSTER).parse()?,
        &arguments.get(INITIAL_CLUSTER_TOKEN),
    )?;
    let default = || format!("{}.etcd", arguments.get(NAME)).into();
    let destination = Destination::new(
        (DATA_DIR.name(), path_flag(arguments, DATA_DIR).unwrap_or_else(default)),
        (WAL_DIR.name(), path_flag(arguments, WAL_DIR)),
    )?;
    let waiting_user = destination.waiting_user();
    let job = Job { arguments, cluster, destination, waiting_user };

    if continuous::is_url(file) {
        return job.restore_url(file);
    }
    continuous::refuse_flags(arguments)?;
    job.restore_file(&path_of(file))
}

/// What a restore needs besides its source.
struct Job<'a> {
    arguments: &'a Arguments,
    cluster: NewCluster,
    destination: Destination,
    /// The user of the member that waits at the destination, if one does.
    waiting_user: Option<u32>,
}

impl Job<'_> {
    fn restore_file(&self, path: &Path) -> Result<()> {
        if let Some(directory) = path.canonicalize().ok().filter(|it| it.is_dir()) {
            return Err(failure(format!(
                "{} is not a regular file; if it holds a continuous backup, restore file://{}",
                path.display(),
                directory.display()
            )));
        }

        let checks_digest = !self.arguments.get(SKIP_HASH_CHECK);
        let is_in_use = !checks_digest && lock::is_in_use(path);
        let source = if is_in_use {
            self.open_copy(path)?
        } else {
            Database::open(path, self.arguments.get(TIMEOUT))?
        };

        if checks_digest && !digest::is_present(source.len) {
            return Err(failure(format!(
                "snapshot missing hash but --skip-hash-check=false: {} is truncated, or is a copy \
                 of a database file",
                path.display()
            )));
        }
        if !checks_digest && let Err(problem) = source.verify_meta_pages() {
            // This file may be all that is left of the cluster.
            tracing::warn!(error = problem.message(), "restoring from the remaining meta page");
        }

        let member = MemberDir::of_database(path).map(MemberDir::checked).transpose()?;
        if let Some(member) = &member {
            v2::check::warn_of_data(member, V2_WARNING);
        }

        let staging = self.stage(&path.display())?;
        let mut summary = restore::copy_verified(&source, &staging.member, checks_digest)?;
        if let Some(member) = &member {
            // A running member's checksums may be those of a later commit.
            if !is_in_use {
                restore::verify_pages(member, &staging.member)?;
            }
            let recovered = wal_tail::recover(
                member,
                &source,
                summary.revision,
                &staging.member,
                &self.cluster,
            )?;
            summary = recovered.unwrap_or(summary);
        } else if !digest::is_present(source.len) {
            tracing::warn!("last-restored-revision" = summary.revision, "{COPY_WARNING}");
        }

        // The old members' IDs identify the timeline that the new cluster's backup continues.
        let staged = &staging.member.0;
        Origin::of_database(&source.state).store(&RealDisk, staged)?;
        let point = format!("revision {} of a snapshot file", summary.revision);
        restore::note::record(&staging.member, RealClock::new().wall().unix_millis(), &point)?;
        self.publish(staging, summary, &path.display())
    }

    /// Opens a temporary copy of a running member's database.
    fn open_copy(&self, path: &Path) -> Result<Database> {
        tracing::warn!(path = %path.display(), "the database is in use; later writes are not restored");
        catch_interrupts()?;
        // A container may have nothing writable but the destination.
        let staging =
            Staging::temporary("restore").or_else(|_| Staging::create(&self.destination))?;
        let timeout = self.arguments.get(TIMEOUT);
        lock::copy_between_commits(path, &staging.member.database(), timeout)?;
        Database::open(&staging.member.database(), timeout)
    }

    fn restore_url(&self, url: &[u8]) -> Result<()> {
        let mut restore = continuous::open(url, self.arguments)?;
        let staging = self.stage(&restore.url())?;
        let (point, summary) =
            restore.stage(&staging.member, RealClock::new().wall().unix_millis())?;
        self.check_bump(&restore, point)?;
        self.publish(staging, summary, &restore.url())?;
        let next = self.next_steps(restore.flags_for(point))?;
        cli::write_out(format!("Restored {point}.\n{next}\n").as_bytes())
    }

    /// Reports a `--bump-revision` that leaves the revision below one that clients may have seen.
    fn check_bump(&self, restore: &Restore, point: Point) -> Result<()> {
        let bump = self.arguments.get(BUMP_REVISION);
        if bump == 0 {
            return Ok(());
        }
        let Some(larger) = restore.larger_bump(point, bump) else { return Ok(()) };

        let problem = format!("with --bump-revision={bump}, the revision would go backwards");
        // A waiting member would serve before the operator has read a warning.
        if self.waiting_user.is_some() && self.cluster.members.len() == 1 {
            return Err(failure(format!("{problem}; use --bump-revision={larger}")));
        }
        tracing::warn!(
            "{problem}; unless other members of the new cluster run already, restore all with \
             --bump-revision={larger}"
        );
        Ok(())
    }

    /// How to get the other members into the same cluster. `flags` select the restored point.
    fn next_steps(&self, mut flags: String) -> Result<String> {
        let bump = self.arguments.get(BUMP_REVISION);
        if bump > 0 {
            flags += &format!(" --bump-revision={bump} --mark-compacted");
        }

        let given = |flag: Flag<String>| {
            checked_word(&self.arguments.get(flag))
                .map(|value| format!("--{}={value}", flag.name()))
        };
        let is_sole = self.cluster.members.len() == 1;
        let steps = if is_sole && self.waiting_user.is_some() {
            let start = match self.user_without_access() {
                Some(_) => "starts after the chown command above",
                None => "now starts by itself",
            };
            format!(
                "The exact point is: {flags}\nThe waiting member {start}, unless you have stopped \
                 it.\nDo not restore other members: they join it through --join."
            )
        } else if is_sole {
            format!(
                "The exact point is: {flags}\nThis is a whole cluster of one member. Start it with {} \
                 {}.\nDo not restore other members: start them with empty data directories, and with \
                 --join and this member's client URL. Under kubeadm, let kubeadm add them instead.",
                given(NAME)?,
                given(INITIAL_ADVERTISE_PEER_URLS)?
            )
        } else {
            format!(
                "Restore the other members with: {flags} {} {}\nAdd each one's own --name, --data-dir \
                 and --initial-advertise-peer-urls.",
                given(INITIAL_CLUSTER)?,
                given(INITIAL_CLUSTER_TOKEN)?
            )
        };

        Ok(if bump == 0 { format!("{steps}\n{BUMP_ADVICE}") } else { steps })
    }

    fn stage(&self, source: &dyn Display) -> Result<Staging> {
        catch_interrupts()?;
        let staging = Staging::create(&self.destination)?;
        self.log(source, "restoring snapshot");
        Ok(staging)
    }

    /// Makes a member of the staged database, and moves it into place.
    fn publish(&self, staging: Staging, summary: Summary, source: &dyn Display) -> Result<()> {
        restore::publish(staging, summary, &self.cluster, self.arguments.get(BUMP_REVISION))?;
        // Scripts wait for these lines, so they follow the rename.
        self.cluster.log_members();
        self.log(source, "restored snapshot");
        self.warn_of_other_owner();
        Ok(())
    }

    /// The waiting member's user, if another user owns the restored files.
    fn user_without_access(&self) -> Option<u32> {
        let owner = self.destination.member.0.metadata().ok()?.uid();
        self.waiting_user.filter(|user| *user != owner)
    }

    fn warn_of_other_owner(&self) {
        let Destination { member, wal, .. } = &self.destination;
        if let Some(user) = self.user_without_access() {
            let [wal, member] =
                [wal, &member.0].map(|dir| display::shell_word(dir.as_os_str().as_encoded_bytes()));
            tracing::warn!(
                command = format!("chown -R {user} {member} {wal}"),
                "the waiting member has another user, and cannot start until you run the command"
            );
        }
    }

    fn log(&self, source: &dyn Display, message: &str) {
        tracing::info!(
            path = %source,
            "wal-dir" = %self.destination.wal.display(),
            "data-dir" = %self.destination.data.display(),
            "snap-dir" = %self.destination.member.snap().display(),
            "initial-memory-map-size" = self.arguments.get(INITIAL_MEMORY_MAP_SIZE),
            "{message}"
        );
    }
}
