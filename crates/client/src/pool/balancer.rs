//! Round-robin balancing. A task per endpoint keeps a connection to it in the rotation.
//!
//! Invariants: a connection enters the rotation only after its member has responded on it. Requests
//! never dial an endpoint that is out of the rotation, so a dead member does not delay them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use proto::error::Error as EtcdError;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tonic::Status;

use super::dialer::{BACKOFF_MAX, Dialer, delay};
use crate::connect::{Channel, Tuning, invalid};
use crate::error::Error;
use crate::target::Target;

/// The connection flow control window. It is far above the window of a stream, which bounds memory,
/// so that watches that are not being read do not block the other calls on their connection.
const WINDOW_BYTES: u32 = 1 << 30;

#[derive(Debug)]
pub(crate) struct Balancer {
    state: watch::Sender<State>,
    /// Counts the picks.
    turn: AtomicUsize,
    /// Aborts the endpoints' tasks on drop, which closes the connections.
    _tasks: JoinSet<()>,
}

#[derive(Debug)]
struct State {
    /// The usable connections, each with its generation.
    rotation: Vec<(Channel, u64)>,
    last_generation: u64,
    /// For each endpoint, why it has not connected. Explains a failed start.
    causes: Vec<String>,
}

impl Balancer {
    /// Dials all endpoints, and returns once one of them responds. Fails after the dial timeout.
    pub(crate) async fn start(dialer: &Arc<Dialer>) -> Result<Self, Error> {
        let balancer = Self::spawn(dialer, false)?;
        balancer.pick_within(dialer.config.options.dial_timeout).await?;
        Ok(balancer)
    }

    /// Dials all endpoints in the background.
    pub(crate) fn spawn(dialer: &Arc<Dialer>, pings_while_idle: bool) -> Result<Self, Error> {
        let tuning = Tuning { window_bytes: WINDOW_BYTES, pings_while_idle, member: None };
        let endpoints = &dialer.config.endpoints;
        for endpoint in endpoints {
            Target::parse(endpoint).map_err(|reason| invalid(endpoint, &reason))?;
        }
        let causes = endpoints.iter().map(|it| format!("connect to {it}: no response")).collect();
        let state = watch::Sender::new(State { rotation: Vec::new(), last_generation: 0, causes });
        let mut tasks = JoinSet::new();
        for position in 0..endpoints.len() {
            tasks.spawn(keep_connected(
                Arc::clone(dialer),
                position,
                tuning.clone(),
                state.clone(),
            ));
        }
        Ok(Self { state, turn: AtomicUsize::new(0), _tasks: tasks })
    }

    /// As [`pick`](Self::pick), but fails with the endpoints' errors after `timeout`.
    pub(crate) async fn pick_within(&self, timeout: Duration) -> Result<(Channel, u64), Status> {
        tokio::time::timeout(timeout, self.pick()).await.map_err(|_| {
            let causes = self.state.borrow().causes.join("; ");
            Status::unavailable(format!("no member is reachable: {causes}"))
        })
    }

    /// Returns the next connection of the rotation, waiting for as long as that is empty.
    pub(super) async fn pick(&self) -> (Channel, u64) {
        let mut changes = self.state.subscribe();
        let state = changes.wait_for(|state| !state.rotation.is_empty()).await;
        let rotation = &state.expect("the balancer owns a sender").rotation;
        rotation[self.turn.fetch_add(1, Ordering::Relaxed) % rotation.len()].clone()
    }

    /// Takes a connection out of the rotation, which makes its task dial again.
    pub(crate) fn discard(&self, generation: u64) {
        remove(&self.state, generation);
    }
}

async fn keep_connected(
    dialer: Arc<Dialer>,
    position: usize,
    tuning: Tuning,
    state: watch::Sender<State>,
) {
    let endpoint = &dialer.config.endpoints[position];
    let prober = &dialer.probers[endpoint];
    let mut failures = 0u32;
    loop {
        match open(&dialer, endpoint, tuning.clone()).await {
            Ok(channel) => {
                let _shared = prober.share(channel.clone());
                let generation = add(&state, channel);
                let removed = || async {
                    tokio::select! {
                        () = discarded(&state, generation) => {}
                        () = prober.member.hung() => remove(&state, generation),
                    }
                };
                // A member that keeps rejecting requests, such as a learner, keeps its backoff.
                if tokio::time::timeout(BACKOFF_MAX, removed()).await.is_err() {
                    failures = 0;
                    removed().await;
                }
            }
            Err(cause) => state.send_modify(|state| state.causes[position] = cause),
        }
        tokio::time::sleep(delay(failures)).await;
        failures = failures.saturating_add(1);
    }
}

/// Returns a connection on which the member has responded, or the cause of the failure.
async fn open(dialer: &Dialer, endpoint: &str, tuning: Tuning) -> Result<Channel, String> {
    let channel = dialer.dial(endpoint, tuning).await.map_err(|error| error.with_cause())?;
    match dialer.check(&channel).await {
        // A Go 3.5 learner rejects the check as unavailable, but serves serializable reads.
        Err(error) if error.known() != Some(EtcdError::NotSupportedForLearner) => {
            Err(format!("check the health of {endpoint}: {error}"))
        }
        Ok(()) | Err(_) => Ok(channel),
    }
}

/// Adds a connection to the rotation and returns its generation.
fn add(state: &watch::Sender<State>, channel: Channel) -> u64 {
    let mut generation = 0;
    state.send_modify(|state| {
        state.last_generation += 1;
        generation = state.last_generation;
        state.rotation.push((channel, generation));
    });
    generation
}

fn remove(state: &watch::Sender<State>, generation: u64) {
    state.send_modify(|state| state.rotation.retain(|(_, other)| *other != generation));
}

/// Waits until the connection of `generation` has left the rotation.
async fn discarded(state: &watch::Sender<State>, generation: u64) {
    let is_gone = |state: &State| state.rotation.iter().all(|(_, other)| *other != generation);
    // This cannot fail while `state` is a sender.
    let _ = state.subscribe().wait_for(is_gone).await;
}
