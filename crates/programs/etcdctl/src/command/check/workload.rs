//! The puts of a check: connects the clients, writes the keys, and removes them.

use bytes::Bytes;
use cli::failure::{Failure, INVALID_INPUT};
use client::{Client, Safety};
use go_format::quote;
use kv_cli::range::prefix_range;
use proto::etcdserverpb::{
    CompactionRequest, DefragmentRequest, DeleteRangeRequest, PutRequest, RangeRequest,
};
use std::future::Future;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;
use types::locked;

use super::stats::Stats;
use super::{AUTO_COMPACT, AUTO_DEFRAG, PREFIX, print_line};
use crate::command::signal;
use crate::context::{Context, Dialer};

/// The timeout of each request. A check loads the cluster, so `--command-timeout` is too short.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// How far a paced workload may catch up after a delay. Timers are too coarse to do without.
const CATCH_UP_MAX: Duration = Duration::from_millis(10);

/// How often the progress bar is updated.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// The puts to send.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// The length of each key after the prefix.
    pub key_bytes: usize,
    /// The length of each value.
    pub value_bytes: usize,
    /// The number of puts, and their pace.
    pub amount: Amount,
}

/// When a workload stops.
#[derive(Clone, Copy, Debug)]
pub enum Amount {
    /// After this many puts, which are sent as fast as possible.
    Puts(u64),
    /// After `duration`, with at most `per_second` puts per second.
    Paced { per_second: u32, duration: Duration },
}

/// Connected clients, and a prefix that had no keys.
pub struct Workload {
    context: Arc<Context>,
    dialer: Dialer,
    clients: Vec<Arc<Client>>,
    prefix: Bytes,
}

impl Workload {
    /// Connects `clients` clients, spread over the endpoints, and checks that the prefix is unused.
    /// `hint_quote` surrounds the suggested command in that error, as Go's two checks differ in it.
    ///
    /// # Errors
    /// If connecting fails or the prefix has keys.
    pub async fn prepare(
        context: Arc<Context>,
        clients: usize,
        hint_quote: &str,
    ) -> Result<Self, Failure> {
        // The usual soft limit of 1,024 files is too low. A failure shows when connecting.
        env::os::raise_descriptor_limit();
        let dialer = context.dialer(context.globals.endpoints.clone())?;
        let first = context.connect(dialer.clone()).await?;

        // The check deletes the whole prefix afterwards, so it must have no keys.
        let prefix = context.arguments.get(PREFIX);
        let (key, range_end) = prefix_range(&prefix);
        let request = RangeRequest { key, range_end, limit: 1, ..RangeRequest::default() };
        if !timed(context.send_kv(&first, Safety::Read, &request)).await?.kvs.is_empty() {
            // With a quoted empty prefix, the command would delete every key. Go's lacks the
            // argument, and fails.
            let word = if prefix.is_empty() { String::new() } else { display::shell_word(&prefix) };
            let command = format!("etcdctl del --prefix {word}");
            let hint = format!("Delete with {hint_quote}{command}{hint_quote} first");
            let message = format!("prefix {} has keys. {hint}", quote(&prefix));
            return Err(Failure::new(INVALID_INPUT, message));
        }

        let mut connected = vec![first];
        let mut rotated = dialer.clone();
        while connected.len() < clients {
            rotated.config.endpoints.rotate_left(1);
            connected.push(context.connect(rotated.clone()).await?);
        }
        Ok(Self { context, dialer, clients: connected, prefix })
    }

    /// Sends the puts, and returns their statistics. A signal stops the workload early, once the
    /// puts in flight have finished; its exit code is then returned too.
    ///
    /// # Errors
    /// If signals cannot be caught.
    pub async fn run(&self, plan: Plan) -> Result<(Stats, Option<u8>), Failure> {
        let mut signals = signal::Signals::catch()?;
        let schedule = Arc::new(Mutex::new(Schedule::new(plan.amount, Instant::now())));
        let mut writers = JoinSet::new();
        for client in &self.clients {
            let context = self.context.clone();
            let prefix = self.prefix.clone();
            writers.spawn(write(context, client.clone(), prefix, plan, schedule.clone()));
        }

        let mut finished = std::pin::pin!(writers.join_all());
        let (_, total) = locked(&schedule).progress();
        let progress = cli::progress_bar(total);
        let mut ticks = tokio::time::interval(PROGRESS_INTERVAL);
        let signal = loop {
            tokio::select! {
                _ = &mut finished => break None,
                code = signals.next() => break Some(code),
                _ = ticks.tick() => progress.set_position(locked(&schedule).progress().0),
            }
        };
        // This erases the bar before the results are printed.
        drop(progress);

        // The handlers stay installed, so without this task nothing could stop a slow cleanup.
        tokio::spawn(async move { std::process::exit(signals.next().await.into()) });
        if signal.is_some() {
            locked(&schedule).is_stopped = true;
            finished.await;
        }
        let stats = locked(&schedule).stats.clone();
        Ok((stats, signal))
    }

    /// Deletes the keys, and returns the revision after that.
    ///
    /// # Errors
    /// If the request fails.
    pub async fn delete_keys(&self) -> Result<i64, client::Error> {
        let (key, range_end) = prefix_range(&self.prefix);
        let request = DeleteRangeRequest { key, range_end, prev_kv: false };
        let response =
            timed(self.context.send_kv(&self.clients[0], Safety::Write, &request)).await?;
        Ok(response.header.unwrap_or_default().revision)
    }

    /// Compacts at `revision` if `--auto-compact` is set.
    ///
    /// # Errors
    /// If the request fails.
    pub async fn auto_compact(&self, revision: i64) -> Result<(), Failure> {
        if !self.context.arguments.get(AUTO_COMPACT) {
            return Ok(());
        }
        print_line(format!("Compacting with revision {revision}"))?;
        let request = CompactionRequest { revision, physical: true };
        timed(self.context.send_kv(&self.clients[0], Safety::Write, &request)).await?;
        print_line(format!("Compacted with revision {revision}"))
    }

    /// Defragments each endpoint if `--auto-defrag` is set.
    ///
    /// # Errors
    /// If a request fails.
    pub async fn auto_defrag(&self) -> Result<(), Failure> {
        if !self.context.arguments.get(AUTO_DEFRAG) {
            return Ok(());
        }

        for endpoint in &self.dialer.config.endpoints {
            let quoted = quote(endpoint.as_bytes());
            print_line(format!("Defragmenting {quoted}"))?;
            let mut dialer = self.dialer.clone();
            dialer.config.endpoints = vec![endpoint.clone()];
            let client = dialer.client().await?;
            let request = DefragmentRequest {};
            timed(client.send(Safety::Write, &request)).await?;
            print_line(format!("Defragmented {quoted}"))?;
        }
        Ok(())
    }
}

/// The state that the writers share: when the next put is due, and the results so far.
struct Schedule {
    amount: Amount,
    start: Instant,
    next_due: Instant,
    issued: u64,
    is_stopped: bool,
    stats: Stats,
}

impl Schedule {
    fn new(amount: Amount, start: Instant) -> Self {
        let stats = Stats::default();
        Self { amount, start, next_due: start, issued: 0, is_stopped: false, stats }
    }

    /// Reserves a put and returns the time to send it; `None` if the workload is over.
    fn reserve(&mut self, now: Instant) -> Option<Instant> {
        let (due, is_planned) = match self.amount {
            Amount::Puts(puts) => (now, self.issued < puts),
            Amount::Paced { per_second, duration } => {
                let due = self.next_due.max(now - CATCH_UP_MAX);
                self.next_due = due + Duration::from_secs(1) / per_second;
                (due, due < self.start + duration)
            }
        };
        self.issued += u64::from(is_planned);
        (is_planned && !self.is_stopped).then_some(due)
    }

    /// Returns the amount that is done and the total, both in puts or both in seconds.
    fn progress(&self) -> (u64, u64) {
        match self.amount {
            Amount::Puts(puts) => (self.issued, puts),
            Amount::Paced { duration, .. } => (self.start.elapsed().as_secs(), duration.as_secs()),
        }
    }
}

/// Sends puts of random keys through one client until the schedule has no more.
async fn write(
    context: Arc<Context>,
    client: Arc<Client>,
    prefix: Bytes,
    plan: Plan,
    schedule: Arc<Mutex<Schedule>>,
) {
    let random = RandomState::new();
    let value = Bytes::from(vec![0; plan.value_bytes]);
    for number in 0_u64.. {
        let Some(due) = locked(&schedule).reserve(Instant::now()) else { return };
        if due > Instant::now() {
            tokio::time::sleep_until(due).await;
        }

        let mut key = [&prefix[..], &random.hash_one(number).to_be_bytes()].concat();
        key.resize(prefix.len() + plan.key_bytes, 0);
        let request = PutRequest { key: key.into(), value: value.clone(), ..PutRequest::default() };

        let sent = Instant::now();
        let outcome = timed(context.send_kv(&client, Safety::Write, &request)).await;
        let outcome = outcome.map(|_| sent.elapsed()).map_err(|error| error.to_string());

        let mut schedule = locked(&schedule);
        schedule.stats.elapsed = schedule.start.elapsed();
        schedule.stats.record(outcome);
    }
}

async fn timed<T>(
    request: impl Future<Output = Result<T, client::Error>>,
) -> Result<T, client::Error> {
    tokio::time::timeout(REQUEST_TIMEOUT, request).await.unwrap_or(Err(client::Error::Deadline))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paced_schedule_keeps_its_rate_and_does_not_make_up_for_a_stall() {
        let start = Instant::now();
        let second = Duration::from_secs(1);
        let amount = Amount::Paced { per_second: 1000, duration: 2 * second };
        for (now, puts) in [(start, 2000), (start + second, 1010), (start + 3 * second, 0)] {
            let mut schedule = Schedule::new(amount, start);
            assert_eq!(std::iter::from_fn(|| schedule.reserve(now)).count(), puts);
        }
    }
}
