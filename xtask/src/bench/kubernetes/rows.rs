//! Measures the rows of one subject.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::cache::{self, each_file};
use super::figures::{Column, Figure};
use super::options::{MIX, Options, Row, joined};
use super::purge;
use super::save_speed::{self, Condition};
use super::store::{Report, Store, remove, with_peak_memory};
use crate::bench::subject::Subjects;
use crate::bench::watch_lag::Lag;
use crate::process;

const MB: f64 = 1e6;
const PAGE_OBJECTS: u32 = 500;
/// The most objects on three members.
const MEMBERS_OBJECTS_MAX: u64 = 200_000;
/// The value sizes of the row `sizes`, and the most bytes of values in each of its stores.
const SIZES: [&[u64]; 4] = [&[1000], &[3000], &[5000], MIX];
const SIZES_BYTES_MAX: u64 = 1_000_000_000;
/// The wait for the last writes of a fill to reach the database: several commit intervals.
const COMMIT_WAIT: Duration = Duration::from_millis(500);
/// The longest wait for a step that has no time limit of its own.
const WAIT_MAX: Duration = Duration::from_secs(3600);
/// A new member has caught up when it has the revision that the leader had this long ago.
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(250);

pub const RATE: &str = "updates per second";
pub const TIME: &str = "time, s";
const CPU: &str = "CPU per update, µs";
pub const MEMORY: &str = "peak anonymous memory, MiB";
pub const FILE: &str = "file, MB";
pub const FAILED: &str = "failed updates";
pub const P99: &str = "update p99 overall, ms";
pub const LIST_RATE: &str = "objects per second";
pub const FIRST_READ: &str = "start to the first read, s";
pub const FIRST_LAG: &str = "watch lag in the first quarter, ms";
pub const LAST_LAG: &str = "watch lag in the last quarter, ms";
/// The latencies of updates and events: each label, and its name in the generator's report.
const LATENCIES: [(&str, &str); 6] = [
    ("update p99, ms", "typical_p99_ms"),
    (P99, "p99_ms"),
    ("worst update, ms", "max_ms"),
    ("watch delay p99, ms", "watch_typical_p99_ms"),
    ("watch delay p99 overall, ms", "watch_p99_ms"),
    ("worst watch delay, ms", "watch_max_ms"),
];

/// The measurements of one subject.
pub struct Run<'a> {
    options: &'a Options,
    subjects: &'a Subjects,
    program: PathBuf,
    column: &'a mut Column,
    /// The row that is being measured.
    row: Row,
    /// The store of the row `fill`, for as long as later rows need it.
    store: Option<Store>,
}

impl<'a> Run<'a> {
    pub fn new(
        options: &'a Options,
        subjects: &'a Subjects,
        program: PathBuf,
        column: &'a mut Column,
    ) -> Self {
        Self { options, subjects, program, column, row: Row::Fill, store: None }
    }

    /// Measures `row`. The caller keeps the order of [`Row::ALL`].
    pub fn measure(&mut self, row: Row) -> Result<()> {
        self.row = row;
        if row > Row::Defrag {
            self.store = None;
        }
        let on_store = match row {
            Row::Fill => return self.fill(),
            Row::Members => return self.members(),
            Row::Sizes => return self.sizes(),
            Row::Updates => Self::updates,
            Row::Compaction => Self::compaction,
            Row::List => Self::list,
            Row::Save => Self::save,
            Row::SaveSpeed => Self::save_speed,
            Row::Killed => Self::killed,
            Row::Restart => Self::restart,
            Row::Backup => Self::backup,
            Row::Quotas => Self::quotas,
            Row::Audit => Self::audit,
            Row::CatchUp => Self::catch_up,
            Row::Defrag => Self::defrag,
        };
        let mut store = self.store.take().context("the fill has failed")?;
        let result = on_store(self, &mut store).with_context(|| store.log());
        self.store = Some(store);
        result
    }

    fn record(&mut self, label: &str, figure: impl Into<Figure>) {
        self.column.add(self.row, label, figure.into());
    }

    fn filled(&self, voters: usize, objects: u64, values: &[u64]) -> Result<(Store, Report)> {
        let filled = Store::filled(self.subjects, &self.program, voters, objects, values)?;
        std::thread::sleep(COMMIT_WAIT);
        Ok(filled)
    }

    fn fill(&mut self) -> Result<()> {
        let (mut store, fill) = self.filled(1, self.options.objects, &self.options.values)?;
        if self.options.uses_own_etcdctl {
            store.etcdctl = self.own_etcdctl();
        } else if let Some(etcdctl) = &self.options.etcdctl {
            store.etcdctl.clone_from(etcdctl);
        }
        let (file, contents) = (store.database_bytes()?, fill.get("key_and_value_bytes"));
        let mut directory = 0;
        each_file(&store.member().options.data_dir, &mut |file| {
            directory += file.metadata()?.len();
            Ok(())
        })?;
        self.record(TIME, fill.get("seconds"));
        self.record("keys and values, MB", contents / MB);
        self.record(FILE, file / MB);
        self.record("file / keys and values", file / contents);
        self.record("data directory, MB", directory as f64 / MB);

        purge::wait(store.subject.cluster.members())?;
        self.store = Some(store);
        Ok(())
    }

    fn sizes(&mut self) -> Result<()> {
        let mean = |values: &[u64]| values.iter().sum::<u64>() / values.len() as u64;
        let bytes = SIZES_BYTES_MAX.min(self.options.objects * mean(&self.options.values));
        for values in SIZES {
            let (store, fill) = self.filled(1, bytes.div_ceil(mean(values)), values)?;
            let label = format!("file / keys and values, for {} bytes", joined(values));
            self.record(&label, store.database_bytes()? / fill.get("key_and_value_bytes"));
        }
        Ok(())
    }

    /// Brings the OS cache into the chosen state, and records the result.
    fn prepare_cache(&mut self, store: &Store) -> Result<()> {
        for member in store.subject.cluster.members() {
            self.options.cache.prepare(&member.options.data_dir)?;
        }
        let share = cache::cached_percent(&store.database());
        self.record("file cached at the start, %", share.map_or(Figure::text("?"), Figure::count));
        Ok(())
    }

    /// Records what the updates saw. A disturbed row also shows ratios to the undisturbed figures.
    fn record_updates(&mut self, updates: &Report) {
        self.record(FAILED, Figure::count(updates.get("failures")));
        let is_disturbed = !matches!(self.row, Row::Updates | Row::Members);
        for (label, name) in LATENCIES {
            let undisturbed = self.column.get(Row::Updates, label).filter(|_| is_disturbed);
            self.record(label, Figure::relative(updates.get(name), undisturbed.map(|it| it.value)));
        }
    }

    /// Runs updates alone.
    fn undisturbed(&mut self, store: &Store, rate: u32, seconds: f64) -> Result<Report> {
        self.prepare_cache(store)?;
        let run = || store.updates(rate, Some(seconds))?.finish();
        let (updates, memory) = with_peak_memory(store.member().server()?.pid(), run);
        let updates = updates?;
        self.record(RATE, updates.per_second());
        self.record(CPU, updates.cpu_micros());
        self.record_updates(&updates);
        self.record(MEMORY, memory);
        Ok(updates)
    }

    fn updates(&mut self, store: &mut Store) -> Result<()> {
        let Options { rate, updates, .. } = *self.options;
        self.undisturbed(store, rate, f64::from(updates) / f64::from(rate))?;
        let share = cache::cached_percent(&store.database());
        self.record("file cached at the end, %", share.map_or(Figure::text("?"), Figure::count));
        Ok(())
    }

    fn members(&mut self) -> Result<()> {
        let Options { objects, members_rate, period, .. } = *self.options;
        let (store, _) = self.filled(3, objects.min(MEMBERS_OBJECTS_MAX), &self.options.values)?;
        purge::wait(store.subject.cluster.members())?;

        let updates = self.undisturbed(&store, members_rate, period.as_secs_f64())?;
        let lag = Lag::of(&updates);
        self.record(FIRST_LAG, lag.first_ms);
        self.record(LAST_LAG, lag.last_ms);
        self.record("watches keep up", Figure::verdict(lag.is_bounded()));
        Ok(())
    }

    /// Runs `work` beside updates, and records its time and their latencies. `work` returns `None`
    /// if it was abandoned at the time limit. Returns its result and its seconds.
    fn disturbed<T>(
        &mut self,
        store: &mut Store,
        work: impl FnOnce(&mut Store) -> Result<Option<T>>,
    ) -> Result<Option<(T, f64)>> {
        self.prepare_cache(store)?;
        let updates = store.updates(self.options.rate, None)?;
        let (start, pid) = (Instant::now(), store.member().server()?.pid());
        let (result, memory) = with_peak_memory(pid, || work(store));
        let (result, seconds) = (result?, start.elapsed().as_secs_f64());
        self.record(TIME, if result.is_some() { seconds.into() } else { Figure::above(seconds) });
        self.record_updates(&updates.finish()?);
        self.record(MEMORY, memory);
        Ok(result.map(|result| (result, seconds)))
    }

    fn compaction(&mut self, store: &mut Store) -> Result<()> {
        let arguments = ["compaction", "--physical", &store.revision(0)?.to_string()];
        self.disturbed(store, |store| store.etcdctl(&arguments, WAIT_MAX)).map(drop)
    }

    fn list(&mut self, store: &mut Store) -> Result<()> {
        let period = self.options.period;
        let listed = self.disturbed(store, |store| store.list(PAGE_OBJECTS, period).map(Some))?;
        self.record(LIST_RATE, listed.map_or(f64::NAN, |(list, _)| list.per_second()));
        Ok(())
    }

    fn save(&mut self, store: &mut Store) -> Result<()> {
        let folder = store.subject.cluster.folder().join("backup");
        let file = folder.join("db").display().to_string();
        fs::create_dir(&folder)?;
        self.options.cache.prepare(&store.database())?;
        let (start, mut copy) = (Instant::now(), Command::new("cp"));
        copy.args(["--reflink=never", "--sparse=never"]).arg(store.database()).arg(&file);
        process::succeed(copy)?;
        fs::File::open(&file)?.sync_all()?;
        let copy_seconds = start.elapsed().as_secs_f64();
        self.record("cp and sync, s", copy_seconds);
        remove(&folder)?;

        fs::create_dir(&folder)?;
        let limit = self.options.time_limit;
        let saved = self.disturbed(store, |it| it.etcdctl(&["snapshot", "save", &file], limit));
        remove(&folder)?;
        let ratio = match saved? {
            Some((_, seconds)) => (seconds / copy_seconds).into(),
            None => Figure::above(limit.as_secs_f64() / copy_seconds),
        };
        self.record("time / cp and sync", ratio);
        Ok(())
    }

    /// The `etcdctl` beside the subject's server, if there is one.
    fn own_etcdctl(&self) -> PathBuf {
        let own = self.program.with_file_name("etcdctl");
        if own.is_file() { own } else { self.subjects.etcdctl.clone() }
    }

    fn save_speed(&mut self, store: &mut Store) -> Result<()> {
        for condition in Condition::ALL {
            let speed = save_speed::measure(store, &self.own_etcdctl(), condition, self.options)?;
            self.record(&condition.label(), speed / MB);
        }
        Ok(())
    }

    /// Restarts the member with a flag, measures it, and restarts it without the flag. `flag` gets a
    /// folder for its files.
    fn with_flag(
        &mut self,
        store: &mut Store,
        flag: fn(&Path) -> Result<String>,
        measure: fn(&mut Self, &mut Store) -> Result<()>,
    ) -> Result<()> {
        let folder = store.subject.cluster.folder().join(format!("row-{}", self.row.name()));
        fs::create_dir(&folder)?;
        let restart = |store: &mut Store, arguments: Vec<String>| {
            let member = store.subject.cluster.member(0);
            member.terminate()?;
            member.options.arguments = arguments;
            member.spawn()?;
            member.wait_ready_within(WAIT_MAX)
        };
        let plain = store.member().options.arguments.clone();
        restart(store, [plain.clone(), vec![flag(&folder)?]].concat())?;
        let measured = measure(self, store);
        restart(store, plain)?;
        measured.and(remove(&folder))
    }

    /// Repeats the row `updates`, and records its CPU time beside the ratio to that row's.
    fn cpu_with(&mut self, store: &Store, feature: &str) -> Result<()> {
        let Options { rate, updates, .. } = *self.options;
        self.prepare_cache(store)?;
        let report = store.updates(rate, Some(f64::from(updates) / f64::from(rate)))?.finish()?;
        let plain = self.column.get(Row::Updates, CPU).map(|it| it.value);
        let label = format!("CPU per update with {feature}, µs");
        self.record(&label, Figure::relative(report.cpu_micros(), plain));
        self.record(
            &format!("failed updates with {feature}"),
            Figure::count(report.get("failures")),
        );
        Ok(())
    }

    fn backup(&mut self, store: &mut Store) -> Result<()> {
        let flag = |folder: &Path| Ok(format!("--backup-url=file://{}", folder.display()));
        self.with_flag(store, flag, |run, store| {
            let etcdctl = run.program.with_file_name("etcdctl");
            let backup =
                |store: &Store, which| store.control(&etcdctl, &["backup", which], WAIT_MAX);
            // The status fails until the first full snapshot is stored.
            let start = Instant::now();
            while let Err(error) = backup(store, "status") {
                ensure!(start.elapsed() < WAIT_MAX, "the backup does not start: {error:#}");
                std::thread::sleep(COMMIT_WAIT);
            }
            run.cpu_with(store, "log backup")?;
            run.disturbed(store, |store| backup(store, "now")).map(drop)
        })
    }

    /// 999 namespaces have their own entry and a `*` covers the others, so every update is checked.
    fn quotas(&mut self, store: &mut Store) -> Result<()> {
        let flag = |folder: &Path| {
            let limits = "bytes: 64GiB, keys: 100000000, writes-per-second: 1000000";
            let names = (0..999).map(|number| format!("ns-{number:04}")).chain(["*".to_owned()]);
            let lines =
                names.map(|name| format!("- {{prefix: /registry/pods/{name}/, {limits}}}\n"));
            let file = folder.join("quotas.yaml");
            fs::write(&file, lines.collect::<String>())?;
            Ok(format!("--quota-file={}", file.display()))
        };
        self.with_flag(store, flag, |run, store| {
            let (start, address) = (Instant::now(), store.member().endpoint().parse()?);
            while !harness::http_get_at(address, "/metrics")?.body.contains("quota_counting 0") {
                ensure!(start.elapsed() < WAIT_MAX, "the use is still being counted");
                std::thread::sleep(COMMIT_WAIT);
            }
            run.record("counting after the start, s", start.elapsed().as_secs_f64());
            run.cpu_with(store, "1,000 quotas")
        })
    }

    fn audit(&mut self, store: &mut Store) -> Result<()> {
        let flag = |folder: &Path| Ok(format!("--audit-log={}/audit.log", folder.display()));
        self.with_flag(store, flag, |run, store| run.cpu_with(store, "the audit log"))
    }

    fn defrag(&mut self, store: &mut Store) -> Result<()> {
        let limit = self.options.time_limit;
        if self.disturbed(store, |store| store.etcdctl(&["defrag"], limit))?.is_some() {
            self.record("file afterwards, MB", store.database_bytes()? / MB);
        }
        Ok(())
    }

    /// Adds a learner, waits until it has caught up, and removes it.
    fn catch_up(&mut self, store: &mut Store) -> Result<()> {
        let position = store.subject.cluster.add(self.program.clone())?;
        let learner = store.subject.cluster.member(position);
        let (name, data_dir) = (learner.name().to_owned(), learner.options.data_dir.clone());
        let url = format!("--peer-urls={}", learner.peer_url());
        let add = ["member", "add", &name, "--learner", &url, "--write-out=json"];
        let added = store.etcdctl(&add, WAIT_MAX)?.unwrap_or_default();
        let id = serde_json::from_str::<Value>(&added)?["member"]["ID"].as_u64();
        let id = format!("{:x}", id.context("the new member has no ID")?);

        let limit = self.options.time_limit;
        let caught_up = self.disturbed(store, |store| {
            let start = Instant::now();
            store.subject.cluster.member(position).spawn()?;
            while start.elapsed() < limit {
                let target = store.revision(0)?;
                std::thread::sleep(CATCH_UP_INTERVAL);
                if store.revision(position).is_ok_and(|revision| revision >= target) {
                    return Ok(Some(()));
                }
            }
            let last = store.subject.cluster.member(position).log().pop();
            eprintln!("    the learner's last log line: {:?}", last.map(|line| line.message));
            Ok(None)
        });
        let log = store.member().log();
        let sent = log.iter().filter(|line| line.message == "sending database snapshot").count();
        self.record("transfers of the database", Figure::count(sent as f64));
        store.subject.cluster.remove(position)?;
        store.etcdctl(&["member", "remove", &id], WAIT_MAX)?;
        remove(&data_dir)?;
        caught_up.map(drop)
    }

    fn killed(&mut self, store: &mut Store) -> Result<()> {
        let updates = store.updates(self.options.rate, None)?;
        std::thread::sleep(self.options.period / 4);
        // The generator would report the closed connection as an error. A stopped member does no
        // more work, so it is still killed under load.
        store.member().pause()?;
        drop(updates);
        store.subject.cluster.member(0).kill()?;
        self.start(store)
    }

    fn restart(&mut self, store: &mut Store) -> Result<()> {
        let start = Instant::now();
        store.subject.cluster.member(0).terminate()?;
        self.record("exit after SIGTERM, s", start.elapsed().as_secs_f64());
        self.start(store)
    }

    /// Starts the stopped member, and measures it until it has served a linearizable read.
    fn start(&mut self, store: &mut Store) -> Result<()> {
        self.prepare_cache(store)?;
        let start = Instant::now();
        store.subject.cluster.member(0).spawn()?;
        let (read, memory) = with_peak_memory(store.member().server()?.pid(), || {
            store.subject.cluster.member(0).wait_ready_within(WAIT_MAX)?;
            store.list(1, Duration::ZERO)
        });
        let seconds = start.elapsed().as_secs_f64();
        ensure!(read?.get("requests") == 1.0, "the first read found no object");
        self.record(FIRST_READ, seconds);
        self.record(MEMORY, memory);
        Ok(())
    }
}
