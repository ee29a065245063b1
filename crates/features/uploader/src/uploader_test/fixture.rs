//! An uploader with its member, its store and a clock that only the test moves.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use backup::layout::{Head, Ledger, Recipients, Timeline};
use backup::{Catalog, Settings, Target};
use data_dir::state_file::StateFile;
use env::Clock as _;
use proto::oxetcd::v1;
use simenv::{SimClock, SimDisk};
use tokio::sync::oneshot;

use super::member::{Member, paths};
use super::store::Memory;
use crate::job::Kind;
use crate::{Context, Job, Source, Uploader};

pub const URL: &str = "file:///mnt/my backup";
pub const INTERVAL: Duration = Duration::from_secs(8);
pub const HOUR: Duration = Duration::from_hours(1);
pub const MILLI: Duration = Duration::from_millis(1);

pub fn settings() -> Settings {
    Settings {
        full_interval: HOUR,
        log_interval: INTERVAL,
        retention: Duration::ZERO,
        recipients: Recipients::default(),
        starts_timeline: false,
        continues: None,
        former_members: Vec::new(),
        restored: None,
    }
}

pub struct Backup {
    pub member: Rc<Member>,
    pub store: Memory,
    pub clock: SimClock,
    pub source: Arc<Source>,
    pub uploader: Uploader,
}

impl Backup {
    /// A new cluster and an empty store, before the first round.
    pub fn new(settings: Settings) -> Self {
        let clock = SimClock::new();
        let member = Member::start(SimDisk::new(), clock.wall());
        Self::assemble(member.into(), Memory::default(), clock, settings)
    }

    /// A backup with its first full snapshot.
    pub fn started() -> Self {
        let mut backup = Self::new(settings());
        assert_eq!(backup.settle(), [Kind::Full, Kind::Check]);
        backup
    }

    fn assemble(member: Rc<Member>, store: Memory, clock: SimClock, settings: Settings) -> Self {
        let disk = Arc::new(member.disk.clone());
        let source =
            Source::new(member.node.clone(), settings, Arc::new(clock.clone()), disk, paths().wal);
        let source = Arc::new(source.recording_in(paths().member().to_owned(), URL.to_owned()));
        let uploader = Uploader::new(context(&member, &store, &source));
        Self { member, store, clock, source, uploader }
    }

    /// Continues a little later with an uploader that knows nothing.
    pub fn restart(&mut self, settings: Settings) {
        self.clock.advance(MILLI);
        *self =
            Self::assemble(self.member.clone(), self.store.clone(), self.clock.clone(), settings);
    }

    /// Restarts the member too, on this disk.
    pub fn restart_on(&mut self, disk: SimDisk, settings: Settings) {
        self.clock.advance(INTERVAL);
        self.member = Member::start(disk, self.clock.wall()).into();
        self.restart(settings);
    }

    pub fn context(&self) -> Context {
        context(&self.member, &self.store, &self.source)
    }

    pub fn run(&mut self, job: Job) {
        let done = job.run(&mut self.context());
        self.uploader.finish(done);
    }

    /// Runs rounds and their jobs until the uploader waits. Returns the jobs.
    pub fn settle(&mut self) -> Vec<Kind> {
        let mut kinds = Vec::new();
        for _ in 0..20 {
            let next = self.uploader.round();
            if let Some(job) = next.job {
                kinds.push(job.kind);
                self.run(job);
            } else if !next.wait.is_zero() {
                return kinds;
            }
        }
        panic!("the uploader never waits: {kinds:?}");
    }

    pub fn after(&mut self, time: Duration) -> Vec<Kind> {
        self.clock.advance(time);
        self.settle()
    }

    /// Asserts that the next upload to a timeline comes after exactly this time.
    #[track_caller]
    pub fn assert_waits(&mut self, time: Duration) {
        let store = self.store.clone();
        let uploads = || store.uploads.borrow().iter().filter(|it| it.starts_with("v1/")).count();
        let before = uploads();
        self.settle();
        self.after(time - MILLI);
        assert_eq!(uploads(), before, "it did not wait");
        self.after(MILLI);
        assert_ne!(uploads(), before, "it still waits");
    }

    /// `etcdctl backup now`, a little later.
    pub fn request_full(&mut self) -> oneshot::Receiver<Result<(), String>> {
        self.clock.advance(MILLI);
        let (reply, outcome) = oneshot::channel();
        self.uploader.request_full(reply);
        outcome
    }

    /// The operator's step after emptying the store on purpose.
    pub fn delete_record(&self) {
        paths().state_files(&self.member.disk).remove(StateFile::BackupTimeline).unwrap();
    }

    pub fn time_ms(&self) -> u64 {
        self.clock.wall().unix_millis()
    }

    pub fn status(&self) -> v1::Backup {
        self.source.report()
    }

    /// The newest timeline.
    pub fn timeline(&self) -> Timeline {
        Timeline::list(&self.store).unwrap().pop().unwrap()
    }

    pub fn catalog(&self) -> Catalog {
        Catalog::load(&self.store, self.timeline()).unwrap()
    }

    pub fn head(&self) -> Head {
        Head::read(&self.store, self.timeline()).unwrap()
    }

    pub fn edit_head(&self, edit: &dyn Fn(&mut Head, &mut Ledger)) {
        let (mut head, mut ledger) = Head::read_with_ledger(&self.store, self.timeline()).unwrap();
        edit(&mut head, &mut ledger);
        head.write_with_ledger(&self.store, self.timeline(), &ledger).unwrap();
    }

    /// Asserts that the member's revision is restorable, and is reported so.
    #[track_caller]
    pub fn assert_current(&self) {
        let revision = self.member.node.view().read.revision();
        assert_eq!(self.status().error, "");
        assert_eq!(self.status().revision, revision);
        let plan = self.catalog().plan(Target::Newest).unwrap();
        assert_eq!(plan.logs.last().unwrap_or(&plan.base).revision, revision);
    }
}

fn context(member: &Rc<Member>, store: &Memory, source: &Arc<Source>) -> Context {
    let member = Rc::clone(member);
    let wait = move |task, limit| member.wait(task, limit);
    Context::new(Arc::clone(source), Box::new(store.clone()), Box::new(wait))
}
