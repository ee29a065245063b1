//! Runs background jobs as tasks, so that none ends unnoticed while the member looks healthy.

use env::Task;
use jobs::{Job, JobSpec, Jobs};

use super::Node;

/// What follows a panic in a job.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OnPanic {
    /// The member fails, because it must not serve without the job. No lease would expire, for
    /// example.
    StopMember,
    /// The job starts again after a growing pause. This is for jobs that read data which all
    /// members share, so that one bug could otherwise stop them all.
    Restart,
}

/// Creates one run of a job.
type Start = Box<dyn FnMut(&Node, Job) -> Task + Send>;

impl Node {
    /// The member's background jobs.
    #[must_use]
    pub fn jobs(&self) -> &Jobs {
        self.0.context.jobs()
    }

    /// Spawns a job that runs until it returns or the member stops. Calls `start` at once, and
    /// again for each restart.
    pub fn spawn_job<F: Future<Output = ()> + Send + 'static>(
        &self,
        spec: JobSpec,
        on_panic: OnPanic,
        mut start: impl FnMut(&Self, Job) -> F + Send + 'static,
    ) {
        self.spawn_boxed(spec, on_panic, Box::new(move |node, job| Box::pin(start(node, job))));
    }

    fn spawn_boxed(&self, spec: JobSpec, on_panic: OnPanic, mut start: Start) {
        let node = self.clone();
        let job = self.jobs().get(spec);
        let mut run = start(self, job.clone());

        self.0.context.tasks().spawn(Box::pin(async move {
            let supervised = async {
                while let Err(panic) = job.attempt(run).await {
                    if on_panic == OnPanic::StopMember {
                        node.fail(format!("the job {} panicked: {}", spec.name, panic.message));
                        return;
                    }
                    node.sleep(panic.pause).await;
                    tracing::info!(job = spec.name, "restarting a background job");
                    run = start(&node, job.clone());
                }
            };
            tokio::select! {
                biased;
                () = node.stopped() => {}
                () = supervised => {}
            }
        }));
    }
}
