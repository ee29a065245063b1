//! The backup store, as a member without a WAL uses it: chooses the timeline, stages its restore,
//! and writes the operator's restore command.

use std::path::Path;
use std::time::Duration;

use backup::layout::{Choice, Timeline};
use backup::newest::{self, CLOCK_DIFFERENCE_MS, Listing};
use backup::{Catalog, RestoreError};
use data_dir::Paths;
use display::shell_word;
use env::Monotonic;
use futures_util::future::BoxFuture;
use membership::Member;
use startup::empty_start::{BackupAccess, Flags, Holding};

use crate::backup::Backup;

/// A listing is reused for this many times its duration, since a large one takes many requests.
const REUSE_FACTOR: u32 = 10;
/// The wait after a failed restore doubles from the first to the second.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(60);
/// What an uploader's round may take beyond its interval.
const ROUND_TIME: Duration = Duration::from_secs(1);

/// What one start has learned of the store.
pub struct Restorer<'a> {
    backup: &'a Backup,
    flags: &'a Flags,
    paths: &'a Paths,
    /// The members that the operator restores besides the local one.
    peers: &'a [Member],
    /// The last listing.
    catalogs: Vec<Catalog>,
    /// The last result, and until when it is reused.
    holding: Option<(Holding, Monotonic)>,
    chosen: Option<Chosen>,
    /// The cluster ID of the staged restore.
    built: Option<u64>,
    retry_after: Duration,
}

/// The timeline to restore, and the time in its head.
#[derive(Clone, Copy)]
struct Chosen {
    timeline: Timeline,
    time_ms: u64,
    /// When both were first seen with these values.
    since: Monotonic,
}

impl<'a> Restorer<'a> {
    /// For the member that has `flags` and `paths`.
    #[must_use]
    pub fn new(backup: &'a Backup, flags: &'a Flags, paths: &'a Paths) -> Self {
        // Without `--join`, the initial peers cannot join a restored member.
        let initial = flags.initial.as_ref().filter(|_| !flags.negotiates());
        Self {
            backup,
            flags,
            paths,
            peers: initial.map_or(&[], |initial| &initial.others),
            catalogs: Vec::new(),
            holding: None,
            chosen: None,
            built: None,
            retry_after: Duration::ZERO,
        }
    }

    async fn find_newest_point(&mut self) -> Holding {
        let Backup { clock, store, url, .. } = self.backup;
        let start = clock.now();
        if let Some((holding, until)) = &self.holding
            && start < *until
        {
            return holding.clone();
        }

        match store.list().await {
            Ok(listing) => {
                let holding = self.judge(listing);
                let until = start + RETRY_MAX.min(clock.now().since(start) * REUSE_FACTOR);
                self.holding = Some((holding.clone(), until));
                holding
            }
            Err(cause) => Holding::Blocked(format!(
                "cannot tell whether {url} holds a backup: {cause}; check that the directory \
                 that all members share is mounted, or that the bucket is the right one. Only for \
                 a new cluster, create it or set --restore-from-backup=never"
            )),
        }
    }

    fn timeline(&self) -> Timeline {
        self.chosen.expect("a point was examined").timeline
    }

    /// Delays the next attempt, and returns the reason.
    fn failed(&mut self, cause: &RestoreError) -> String {
        let reason = format!("the restore failed: {cause} {}", self.choices(Some(self.timeline())));
        self.retry_after = (2 * self.retry_after).clamp(RETRY_MIN, RETRY_MAX);
        let until = self.backup.clock.now() + self.retry_after;
        self.holding = Some((Holding::Blocked(reason.clone()), until));
        reason
    }

    fn judge(&mut self, Listing { catalogs, choice }: Listing) -> Holding {
        self.catalogs = catalogs;
        let catalog = match newest::choose(&self.catalogs, choice.as_ref()) {
            Ok(Some(catalog)) => catalog,
            Ok(None) => return Holding::Nothing,
            Err(reason) => return Holding::Blocked(format!("{reason}. {}", self.choices(None))),
        };

        let timeline = catalog.timeline;
        let time_ms = catalog.head.as_ref().map_or(0, |it| it.time_ms);
        let now = self.backup.clock.now();
        let now_ms = self.backup.clock.wall().unix_millis();
        let since = match self.chosen {
            Some(last) if last.timeline == timeline && last.time_ms == time_ms => last.since,
            _ => now,
        };
        self.chosen = Some(Chosen { timeline, time_ms, since });

        // A running cluster rewrites its head in each log interval. A head is quiet for as long as
        // it was seen unchanged, or as its time shows even if the clocks differ somewhat.
        let age_ms = now_ms.saturating_sub(time_ms).saturating_sub(CLOCK_DIFFERENCE_MS);
        let quiet = now.since(since).max(Duration::from_millis(age_ms));
        if quiet < 2 * self.backup.log_interval + ROUND_TIME {
            return Holding::Blocked(format!(
                "timeline {timeline} was written within two log intervals, so its cluster may still \
                 be running; if it is, give this member --join with that cluster's client URLs, or \
                 another --backup-url if it is to start a new cluster"
            ));
        }

        Holding::Restorable {
            point: newest::describe(catalog),
            choices: self.choices(Some(timeline)),
        }
    }

    /// What the operator can do. The text ends with a command.
    fn choices(&self, timeline: Option<Timeline>) -> String {
        let Self { backup, paths, peers, catalogs, .. } = self;
        let Flags { name, peer_urls, initial, .. } = self.flags;

        let absolute =
            |it: &Path| std::path::absolute(it).as_deref().unwrap_or(it).display().to_string();
        let mut pairs: Vec<String> = peer_urls.iter().map(|url| format!("{name}={url}")).collect();
        for peer in *peers {
            pairs
                .extend(peer.peer_urls.iter().map(|url| format!("{}={url}", peer.attributes.name)));
        }
        let flags = [
            ("name", Some(name.clone())),
            ("data-dir", Some(absolute(&paths.data))),
            ("wal-dir", paths.has_separate_wal().then(|| absolute(&paths.wal))),
            ("initial-advertise-peer-urls", Some(peer_urls.join(","))),
            ("initial-cluster", Some(pairs.join(","))),
            ("identity-file", backup.identity_file.as_deref().map(absolute)),
            ("timeline", timeline.map(|it| it.to_string())),
        ];
        let mut words = String::new();
        for (flag, value) in flags {
            if let Some(value) = value {
                words += &format!(" --{flag}={}", shell_word(value));
            }
        }

        // Every host must use the same bump, and the default rises with the first upload.
        if let Some(timeline) = timeline.filter(|_| !peers.is_empty()) {
            let bump = newest::bump(catalogs, timeline);
            words += &format!(" --bump-revision={bump} --mark-compacted");
        }

        let lacks_key = backup.is_encrypted && backup.identity_file.is_none();
        let has_older = timeline.is_some() && catalogs.len() > 1;
        let older = if has_older { " (for an older timeline, also its --timeline)" } else { "" };
        let empty = "To start empty, give all members --restore-from-backup=never. ";
        let others = if peers.is_empty() { "" } else { ", and then restore the others as it says" };
        format!(
            "{}To restore, run this command for one member only, as its user, while all keep running\
             {others}; \
             add {}{}--to-time for an earlier point{older}: etcdutl snapshot restore {}{words} \
             --initial-cluster-token=restored-$(date +%s)",
            if initial.is_some() { empty } else { "" },
            if timeline.is_none() { "--timeline, and " } else { "" },
            if lacks_key { "--identity-file, and " } else { "" },
            shell_word(&backup.url),
        )
    }
}

impl BackupAccess for Restorer<'_> {
    fn examine(&mut self) -> BoxFuture<'_, Holding> {
        Box::pin(self.find_newest_point())
    }

    fn build(&mut self, token: String) -> BoxFuture<'_, Result<Vec<Member>, String>> {
        Box::pin(async move {
            let built = self.backup.store.build(self.timeline(), self.paths.staged(), token).await;
            let built = built.map_err(|cause| self.failed(&cause))?;
            self.holding = None;
            self.built = Some(built.cluster.get());
            Ok(built.members)
        })
    }

    fn record(&self) -> BoxFuture<'_, Result<(), String>> {
        let now_ms = self.backup.clock.wall().unix_millis();
        let choice = Choice::new(&self.catalogs, self.timeline(), self.built, now_ms);
        Box::pin(async move {
            let recorded = self.backup.store.record(choice).await;
            recorded.map_err(|cause| format!("cannot record the restore in the store: {cause}"))
        })
    }
}
