//! Puts through Go's proxy at a fixed rate, so that a put that hangs hides no later failure.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use e2e::Api;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;

use super::clients::{KEY, PROXY};

const INTERVAL: Duration = Duration::from_millis(100);
/// The default of `etcdctl --command-timeout`.
pub const TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub struct Put {
    pub sent: Instant,
    /// The value that was written, or the error. Absent while the put is in flight.
    pub result: Option<Result<String, String>>,
}

pub struct Writer {
    puts: Arc<Mutex<Vec<Put>>>,
    task: JoinHandle<()>,
}

impl Writer {
    pub fn start(runtime: &Runtime) -> Self {
        let api = runtime.block_on(Api::connect(PROXY, None));
        let puts = Arc::<Mutex<Vec<Put>>>::default();
        let shared = Arc::clone(&puts);
        let task = runtime.spawn(async move {
            for number in 0.. {
                let (api, puts) = (api.clone(), Arc::clone(&shared));
                puts.lock().unwrap().push(Put { sent: Instant::now(), result: None });
                tokio::spawn(async move {
                    let result = put(&api, number).await;
                    puts.lock().unwrap()[number].result = Some(result);
                });
                tokio::time::sleep(INTERVAL).await;
            }
        });
        Self { puts, task }
    }

    /// The puts so far, in the order in which they were sent.
    pub fn puts(&self) -> Vec<Put> {
        self.puts.lock().unwrap().clone()
    }

    /// The acknowledged values.
    pub fn values(&self) -> Vec<String> {
        self.puts().into_iter().filter_map(|put| put.result?.ok()).collect()
    }

    /// Waits until `count` more puts are sent.
    pub fn send(&self, count: usize) {
        let total = self.puts().len() + count;
        harness::poll::until("the puts are sent", || self.puts().len() >= total);
    }

    /// Waits until `count` consecutive puts that were sent after `since` have succeeded. Returns the
    /// time at which the last of them was sent.
    pub fn succeed(&self, since: Instant, count: usize) -> Instant {
        let is_success = |put: &Put| put.sent > since && matches!(put.result, Some(Ok(_)));
        harness::poll::until("consecutive puts succeed", || {
            let puts = self.puts();
            puts.windows(count)
                .find(|run| run.iter().all(is_success))
                .map(|run| run[count - 1].sent)
        })
    }

    /// Stops sending, and waits for the puts in flight.
    pub fn finish(&self) {
        self.task.abort();
        harness::poll::until("the puts have finished", || {
            self.task.is_finished() && self.puts().iter().all(|put| put.result.is_some())
        });
    }
}

async fn put(api: &Api, number: usize) -> Result<String, String> {
    let value = number.to_string();
    let response = tokio::time::timeout(TIMEOUT, api.put(KEY.as_bytes(), value.as_bytes())).await;
    response.map_err(|_| "no response")?.map_err(|status| status.message().to_owned())?;
    Ok(value)
}
