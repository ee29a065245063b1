//! Runs the task that produces a stream's responses.

use node::JobSpec;
use proto::error::Code;
use service::Error;
use service::stream::Boxed;
use tokio::sync::mpsc;

use crate::Server;

pub(super) const PRODUCER_JOB: JobSpec = JobSpec::on_demand("response-stream");

impl Server {
    /// Spawns `producer`, which sends to clones of `sender`. If it panics, the stream fails. The
    /// client would otherwise take the responses so far for all of them.
    pub(crate) fn spawn_producer<T: Send + 'static>(
        &self,
        sender: mpsc::Sender<Result<T, Error>>,
        producer: Boxed<'static, ()>,
    ) {
        let job = self.node.jobs().get(PRODUCER_JOB);
        tokio::spawn(async move {
            if job.attempt(producer).await.is_err() {
                let error = Error::new(Code::Internal, "the member panicked during the response");
                let _ = sender.send(Err(error)).await;
            }
        });
    }
}
