//! `snapshot restore`: makes the data directory of one member of a new cluster from a backup
//! (`docs/dev/formats/snapshot.md`).
//!
//! Each host restores its own member, and sees none of the others. So a restore of several members
//! uses nothing that may differ between the hosts: no WAL, no clock, and not a store's highest revision.

use backup::layout::Point;
use bytes::Bytes;
use cli::failure::Failure;
use cli::{Arguments, Flag, Spec, flags};
use data_dir::MemberDir;
use display::shell_word;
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
use types::REVISION_BUMP;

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
const BUMP_REVISION: Flag<u64> = Flag::new(
    "bump-revision",
    "add this instead of 1000000000 or more; above 0, requires --mark-compacted",
);
const MARK_COMPACTED: Flag<bool> =
    Flag::new("mark-compacted", "compact at the new revision; requires --bump-revision");
const INITIAL_MEMORY_MAP_SIZE: Flag<u64> =
    Flag::new("initial-memory-map-size", "no effect: oxetcd maps no files").default("10737418240");

const BUMP_ADVICE: &str = "Clients that have seen later revisions keep stale caches. For them, and \
    always for Kubernetes, restore with --bump-revision=1000000000 --mark-compacted.";
const HISTORY_HINT: &str = "To read an older revision, use `etcdutl get` with --rev on the same \
    source. To keep the history in a copy that no earlier client uses, restore with --bump-revision=0.";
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

The revision rises by at least 1000000000 and is compacted, so that clients drop their caches. The
new IDs also derive from the data, so only members that are restored from the same state form a
cluster. With --bump-revision, the result is that of Go's etcdutl; 0 keeps the history.

A sole member starts at a revision that rises with the clock, and so above earlier restores. For
several members, if the cluster was restored since the snapshot was saved, give a --bump-revision
that takes them above the highest revision that clients have seen.",
        examples: &[
            "etcdutl snapshot restore backup.db --initial-cluster-token=restored-2027-01-31",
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
    let is_given = arguments.changed(BUMP_REVISION) || arguments.changed(MARK_COMPACTED);
    let bump = is_given.then(|| arguments.get(BUMP_REVISION));
    let job = Job { arguments, bump, cluster, destination, waiting_user };

    if continuous::is_url(file) {
        return job.restore_url(file);
    }
    continuous::refuse_flags(arguments)?;
    job.restore_file(&path_of(file))
}

/// What a restore needs besides its source.
struct Job<'a> {
    arguments: &'a Arguments,
    /// The bump that the flags ask for, if they ask for any.
    bump: Option<u64>,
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

            let missing = wal_tail::missing(member, &source, summary.revision);
            if !missing.is_empty() && !self.is_sole() {
                return Err(self.wal_refusal(path));
            }
            let recovered = wal_tail::recover(member, &missing, &staging.member)?;
            summary = recovered.unwrap_or(summary);
        } else if !digest::is_present(source.len) && !source.is_unused() {
            tracing::warn!("last-restored-revision" = summary.revision, "{COPY_WARNING}");
        }

        // The old members' IDs identify the timeline that the new cluster's backup continues.
        let staged = &staging.member.0;
        Origin::of_database(&source.state).store(&RealDisk, staged)?;
        let point = format!("revision {} of a snapshot file", summary.revision);
        restore::note::record(&staging.member, RealClock::new().wall().unix_millis(), &point)?;
        self.publish(staging, summary, self.bump.unwrap_or(REVISION_BUMP), &path.display())
    }

    fn is_sole(&self) -> bool {
        self.cluster.members.len() == 1
    }

    /// Explains how several members get the writes in the WAL beside `database`. If only this host
    /// applied them, the others would form a quorum without them.
    fn wal_refusal(&self, database: &Path) -> Failure {
        let word = |path: &Path| shell_word(path.as_os_str().as_encoded_bytes());
        let data = &self.destination.data;
        let complete = std::path::absolute(data).unwrap_or_else(|_| data.clone());
        let complete = complete.with_added_extension("with-wal");

        let given = spec().flags.into_iter().filter(|flag| self.arguments.changed(*flag));
        let flags: Vec<String> = given
            .map(|flag| format!("--{}={}", flag.name, shell_word(self.arguments.raw(flag))))
            .collect();

        failure(format!(
            "the last writes are only in the WAL beside {}, which the other members lack. To keep \
             them, make a complete database, and restore this member from it:\n\
             etcdutl snapshot restore {} --skip-hash-check --bump-revision=0 --data-dir={}\n\
             etcdutl snapshot restore {} {}\n\
             Then restore each other member from a copy of that complete database.",
            database.display(),
            word(database),
            word(&complete),
            word(&MemberDir::inside(&complete).database()),
            flags.join(" ")
        ))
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
        if self.bump.is_none() && !self.is_sole() {
            return Err(failure(format!(
                "a restore of several members from a URL needs the same bump on every host; on the \
                 first host, add --bump-revision={} --mark-compacted; on the others, use the flags \
                 that the first restore has printed",
                restore.suggested_bump()?
            )));
        }

        let staging = self.stage(&restore.url())?;
        let (point, summary) =
            restore.stage(&staging.member, RealClock::new().wall().unix_millis())?;
        let bump = match self.bump {
            Some(bump) => self.check_bump(&restore, point, bump).map(|()| bump)?,
            None => restore.default_bump(point).map_err(|error| {
                failure(format!(
                    "cannot find the backup's highest revision: {}; to restore without it, give \
                     --bump-revision and --mark-compacted",
                    error.message()
                ))
            })?,
        };

        self.publish(staging, summary, bump, &restore.url())?;
        let next = self.next_steps(restore.flags_for(point))?;
        cli::write_out(format!("Restored {point}.\n{next}\n").as_bytes())
    }

    /// Reports a `--bump-revision` that leaves the revision below one that clients may have seen.
    fn check_bump(&self, restore: &Restore, point: Point, bump: u64) -> Result<()> {
        if bump == 0 {
            return Ok(());
        }
        let Some(larger) = restore.larger_bump(point, bump) else { return Ok(()) };

        let problem = format!("with --bump-revision={bump}, the revision would go backwards");
        // A waiting member would serve before the operator has read a warning.
        if self.waiting_user.is_some() && self.is_sole() {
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
        // A second restore with the default bump of this one would repeat its revisions.
        match self.bump {
            None => {}
            Some(0) => flags += " --bump-revision=0",
            Some(bump) => flags += &format!(" --bump-revision={bump} --mark-compacted"),
        }

        let given = |flag: Flag<String>| {
            checked_word(&self.arguments.get(flag))
                .map(|value| format!("--{}={value}", flag.name()))
        };
        let steps = if self.is_sole() && self.waiting_user.is_some() {
            let start = match self.user_without_access() {
                Some(_) => "starts after the chown command above",
                None => "now starts by itself",
            };
            format!(
                "The exact point is: {flags}\nThe waiting member {start}, unless you have stopped \
                 it.\nDo not restore other members: they join it through --join."
            )
        } else if self.is_sole() {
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

        Ok(if self.bump == Some(0) { format!("{steps}\n{BUMP_ADVICE}") } else { steps })
    }

    fn stage(&self, source: &dyn Display) -> Result<Staging> {
        catch_interrupts()?;
        let staging = Staging::create(&self.destination)?;
        self.log(source, "restoring snapshot");
        Ok(staging)
    }

    /// Makes a member of the staged database, and moves it into place.
    fn publish(
        &self,
        staging: Staging,
        summary: Summary,
        mut bump: u64,
        source: &dyn Display,
    ) -> Result<()> {
        // With a given bump, Go's `etcdutl` may restore the other members, so the IDs must be Go's.
        let mut derived = None;
        if self.bump.is_none() {
            derived = Some(self.cluster.with_data(restore::fingerprint(&staging.member, bump)?));
        }
        let cluster = derived.as_ref().unwrap_or(&self.cluster);

        // This follows the fingerprint, so that the IDs do not depend on the clock.
        if self.bump.is_none() && self.is_sole() {
            bump = restore::bump_to_floor(summary.revision, bump, RealClock::new().wall());
        }

        restore::publish(staging, summary, cluster, bump)?;
        if self.bump.is_none() {
            tracing::info!(hint = HISTORY_HINT, "the restore has compacted all older revisions");
        }
        // Scripts wait for these lines, so they follow the rename.
        cluster.log_members();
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
                [wal, &member.0].map(|dir| shell_word(dir.as_os_str().as_encoded_bytes()));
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
