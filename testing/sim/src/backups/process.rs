//! The backup's part of a process, as in `uploader::Service`: the sampler, the rounds and the jobs.

use std::rc::Rc;
use std::sync::{Arc, mpsc};

use backup::Settings;
use backup::layout::Recipients;
use env::Tasks;
use offline::origin::Origin;
use offline::restore::note;
use tokio::sync::Notify;
use uploader::{Context, Source, Uploader};

use super::{BackupFlags, Bucket};
use crate::blocking::{self, Blocker};
use crate::sim::Sim;
use crate::tasks::SimTasks;

#[derive(Clone)]
struct Process {
    source: Arc<Source>,
    bucket: Arc<Bucket>,
    tasks: Arc<dyn Tasks>,
    /// Starts the next round early.
    wake: Arc<Notify>,
}

/// Starts the backup of a running member, if the run has a store.
pub(crate) fn start(sim: &mut Sim, number: usize) {
    let (Some(bucket), Some(node)) = (sim.bucket.clone(), sim.node(number)) else { return };
    let machine = &sim.machines[number];
    let BackupFlags { log_interval, full_interval, retention } = bucket.flags;
    let origin = Origin::load(&machine.disk, &machine.options.paths.data.join("member"));
    let mut settings = Settings {
        full_interval,
        log_interval,
        retention,
        recipients: Recipients::parse("").expect("no key is valid"),
        starts_timeline: machine.options.force_new_cluster,
        continues: None,
        former_members: Vec::new(),
        restored: note::load(&machine.disk, &machine.options.paths.data.join("member")),
    };
    if let Ok(Some(origin)) = origin {
        origin.configure(&mut settings);
    }
    let (clock, disk) = (Arc::new(machine.clock.clone()), Arc::new(machine.disk.clone()));
    let paths = &machine.options.paths;
    let source = Source::new(node.clone(), settings, clock, disk, paths.wal.clone())
        .recording_in(paths.member().to_owned(), "s3://simulated".to_owned());
    let tasks = Arc::new(SimTasks::new(sim.kernel.clone(), machine.owner(), machine.clocks));
    let process = Process { source: Arc::new(source), bucket, tasks, wake: Arc::default() };
    let source = Arc::downgrade(&process.source);
    let sampler = async move {
        node.ready().await;
        let own = process.clone();
        process.tasks.spawn(Box::pin(blocking::run(move |blocker| own.run_rounds(&blocker))));
        loop {
            process.tasks.sleep(process.source.sample().await).await;
        }
    };
    sim.kernel.spawn(machine.owner(), Box::pin(sampler));
    sim.machines[number].backup = source;
}

impl Process {
    fn context(&self, blocker: &Rc<Blocker>) -> Context {
        let (waiting, tasks) = (Rc::clone(blocker), Arc::clone(&self.tasks));
        let wait = move |task: env::Task, limit| waiting.wait(env::timeout(&*tasks, limit, task));
        Context::new(
            Arc::clone(&self.source),
            Box::new(self.bucket.client(blocker)),
            Box::new(wait),
        )
    }

    fn run_rounds(&self, blocker: &Rc<Blocker>) {
        let mut uploader = Uploader::new(self.context(blocker));
        let (finish, finished) = mpsc::sync_channel(1);
        loop {
            finished.try_iter().for_each(|done| uploader.finish(done));
            let next = uploader.round();
            if let Some(job) = next.job {
                let (process, finish) = (self.clone(), finish.clone());
                self.tasks.spawn(Box::pin(blocking::run(move |blocker| {
                    let _ = finish.send(job.run(&mut process.context(&blocker)));
                    process.wake.notify_one();
                })));
            }
            let woken = Arc::clone(&self.wake).notified_owned();
            blocker.wait(env::timeout(&*self.tasks, next.wait, woken));
        }
    }
}
