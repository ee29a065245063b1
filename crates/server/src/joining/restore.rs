//! The joiner's access to the store of `--backup-url`.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use backup::layout::{Identities, Recipients, Timeline};
use backup::store::{Guard, Location, Remote};
use backup::{Catalog, Target};
use config::{Config, RestoreFromBackup};
use env::{Clock as _, RealClock};
use futures_util::future::BoxFuture;
use join::{Backup, Holding};
use membership::{InitialCluster, Url};
use node::data_dir::Paths;
use offline::continuous::source::Source;
use offline::continuous::{Restore, newest};
use offline::error::{IoContext as _, Result, failure};
use offline::restore::{Destination, NewCluster, Staging};
use tokio::sync::Mutex;

use crate::Error;
use crate::continuous_backup::{log_interval, on_store_thread};

/// A listing is reused for this many times its duration, since a large one takes many requests.
const REUSE_FACTOR: u32 = 10;
/// The wait after a failed restore doubles from the first to the second.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(60);
/// What an uploader's round may take beyond its interval.
const ROUND_TIME: Duration = Duration::from_secs(1);
/// A head that is older by this much needs no watching, even if the clocks differ somewhat.
const CLOCK_DIFFERENCE: Duration = Duration::from_secs(60);

/// The [`Backup`] of a real process.
pub struct StoredBackup {
    config: Arc<Config>,
    location: Location,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The last result, and until when it is reused.
    holding: Option<(Holding, Instant)>,
    /// The chosen timeline with the time in its head, and since when both are unchanged.
    chosen: Option<((Timeline, u64), Instant)>,
    /// What the operator can do with that timeline.
    choices: String,
    retry_after: Duration,
}

impl StoredBackup {
    /// Sends no request.
    pub fn new(config: &Config) -> Result<Self, Error> {
        // A member with data must start without the keys.
        if let Err(error) = check_keys(config) {
            tracing::warn!(error = error.message(), "this member could not restore its backup");
        }
        let location = Location::parse(&config.backup_url).map_err(Error::Start)?;
        Ok(Self { config: Arc::new(config.clone()), location, state: Mutex::default() })
    }

    fn judge(&self, catalogs: &[Catalog], state: &mut State) -> Holding {
        let catalog = match newest::choose(catalogs) {
            Ok(Some(catalog)) => catalog,
            Ok(None) => return Holding::Nothing,
            Err(reason) => {
                return Holding::Blocked(format!("{reason}. {}", self.choices(catalogs, None)));
            }
        };
        let (timeline, time_ms) =
            (catalog.timeline, catalog.head.as_ref().map_or(0, |it| it.time_ms));
        state.chosen.take_if(|(chosen, _)| *chosen != (timeline, time_ms));
        let (_, since) = state.chosen.get_or_insert(((timeline, time_ms), Instant::now()));
        let now = Duration::from_nanos(RealClock::new().wall().0);
        let age = now.saturating_sub(Duration::from_millis(time_ms) + CLOCK_DIFFERENCE);
        if since.elapsed().max(age) < 2 * log_interval(&self.config) + ROUND_TIME {
            return Holding::Blocked(format!(
                "timeline {timeline} was written within two log intervals, so its cluster may still \
                 be running"
            ));
        }
        state.choices = self.choices(catalogs, Some(timeline));
        Holding::Restorable { point: newest::describe(catalog), choices: state.choices.clone() }
    }

    /// What the operator can do. The text ends with a command.
    fn choices(&self, catalogs: &[Catalog], timeline: Option<Timeline>) -> String {
        let config = &self.config;
        let absolute =
            |it: &Path| std::path::absolute(it).as_deref().unwrap_or(it).display().to_string();
        let urls: Vec<String> = config.advertise_peer_urls.iter().map(Url::to_string).collect();
        let flags = [
            ("name", Some(config.name.clone())),
            ("data-dir", Some(absolute(&config.data_dir))),
            ("wal-dir", config.wal_dir.as_deref().map(absolute)),
            ("initial-advertise-peer-urls", Some(urls.join(","))),
            ("initial-cluster", Some(sole_cluster(config).to_string())),
            ("identity-file", config.backup_identity_file.as_deref().map(absolute)),
            ("timeline", timeline.map(|it| it.to_string())),
        ];
        let word = |(flag, value): (_, Option<String>)| {
            Some(format!(" --{flag}={}", doctor::quote(&value?)))
        };
        let lacks_key =
            !config.backup_recipient.is_empty() && config.backup_identity_file.is_none();
        let older = if timeline.is_some() && catalogs.len() > 1 {
            let bump = newest::bump(catalogs, None);
            format!(" (for an older timeline, also its --timeline and --bump-revision={bump})")
        } else {
            String::new()
        };
        format!(
            "To start empty, give all members --restore-from-backup=never. To restore, run this command \
             for one member only, as its user, while all keep running; add {}{}--to-time for an earlier \
             point{older}: etcdutl snapshot restore {}{} \
             --initial-cluster-token=restored-$(date +%s) --bump-revision={} --mark-compacted",
            if timeline.is_none() { "--timeline, and " } else { "" },
            if lacks_key { "--identity-file, and " } else { "" },
            doctor::quote(&self.location.to_string()),
            flags.into_iter().filter_map(word).collect::<String>(),
            newest::bump(catalogs, timeline),
        )
    }
}

impl Backup for StoredBackup {
    fn examine(&self) -> BoxFuture<'_, Holding> {
        Box::pin(async {
            let (mut state, start) = (self.state.lock().await, Instant::now());
            if let Some((holding, _)) = state.holding.as_ref().filter(|(_, until)| start < *until) {
                return holding.clone();
            }
            let location = self.location.clone();
            let list = |guard| Ok(newest::catalogs(&Remote::new(location, guard)?)?);
            match on_store_thread(list).await {
                Ok(catalogs) => {
                    let holding = self.judge(&catalogs, &mut state);
                    let until = start + RETRY_MAX.min(start.elapsed() * REUSE_FACTOR);
                    state.holding = Some((holding.clone(), until));
                    holding
                }
                Err(cause) => Holding::Blocked(format!(
                    "cannot tell whether {} holds a backup: {cause}; for a new cluster, create the \
                     directory or bucket, or set --restore-from-backup=never",
                    self.location
                )),
            }
        })
    }

    fn build(&self, target: Paths, token: String) -> BoxFuture<'_, Result<Vec<String>, String>> {
        Box::pin(async {
            let mut state = self.state.lock().await;
            let ((timeline, _), _) = state.chosen.expect("a point was examined");
            let (config, location) = (Arc::clone(&self.config), self.location.clone());
            let built = on_store_thread(move |guard| {
                restore(&config, location, guard, timeline, target, &token)
            });
            state.holding = None;
            built.await.map_err(|cause| {
                let cause =
                    cause.replace("--identity-file", "--backup-identity-file").replace('\n', " ");
                let reason = format!("the restore failed: {cause} {}", state.choices);
                state.retry_after = (2 * state.retry_after).clamp(RETRY_MIN, RETRY_MAX);
                let until = Instant::now() + state.retry_after;
                state.holding = Some((Holding::Blocked(reason.clone()), until));
                reason
            })
        })
    }
}

fn identities(config: &Config) -> Result<Identities> {
    let Some(path) = &config.backup_identity_file else { return Ok(Identities::default()) };
    Identities::read(path).context("read --backup-identity-file", path)
}

/// Fails if a restore could not decrypt what this member uploads.
fn check_keys(config: &Config) -> Result<()> {
    let recipients = Recipients::parse(&config.backup_recipient).map_err(failure)?;
    let needs_keys = config.restore_from_backup == RestoreFromBackup::Auto
        || config.backup_identity_file.is_some();
    if needs_keys && !identities(config)?.can_read(&recipients) {
        return Err(failure("--backup-identity-file must hold a key of --backup-recipient"));
    }
    Ok(())
}

fn sole_cluster(config: &Config) -> InitialCluster {
    InitialCluster {
        urls: [(config.name.trim().to_owned(), config.advertise_peer_urls.clone())].into(),
    }
}

/// Does the blocking work of [`Backup::build`].
fn restore(
    config: &Config,
    location: Location,
    guard: Guard,
    timeline: Timeline,
    target: Paths,
    token: &str,
) -> Result<Vec<String>> {
    let cluster =
        NewCluster::new(&config.name, &config.advertise_peer_urls, &sole_cluster(config), token)?;
    let store = Box::new(Remote::for_restore(location.clone(), guard)?);
    let source = Source::over(store, location.clone()).with_keys(identities(config)?);
    let catalogs = source.catalogs(Some(&timeline.to_string()))?;
    let mut restore = Restore::new(source, catalogs, Target::Newest)?;
    let destination = Destination::new(("data-dir", target.data), ("wal-dir", Some(target.wal)))?;
    let staging = Staging::create(&destination)?;
    let (point, summary) = restore.stage(&staging.member)?;
    let revision = newest::reserve_revision(&Remote::new(location, Box::new(|| None))?)?;
    offline::restore::publish(staging, summary, &cluster, revision.abs_diff(point.revision))?;
    Ok(restore.peer_urls)
}
