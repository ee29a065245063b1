//! Round-robin balancing. A task per endpoint keeps a connection to it in the rotation.
//!
//! Invariants: a connection enters the rotation only after its member has responded on it. Requests
//! never dial an endpoint that is out of the rotation, so a dead member does not delay them. A
//! connection to another cluster than the [`Home`] is picked only once no endpoint can be a
//! responding member of the home cluster. An avoided member stays in the rotation, but is picked only
//! if no other is usable.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use dial::liveness::Member;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tonic::Status;

use super::dialer::{BACKOFF_MAX, Dialer, delay};
use super::{ConnectionId, Home, tuning};
use crate::connect::{Channel, Tuning, invalid};
use crate::error::Error;
use crate::target::Target;

#[derive(Debug)]
pub(crate) struct Balancer {
    state: watch::Sender<State>,
    home: Home,
    /// Counts the picks.
    pick_number: AtomicUsize,
    /// Aborts the endpoints' tasks on drop, which closes the connections.
    _tasks: JoinSet<()>,
}

#[derive(Debug)]
struct State {
    /// The usable connections, each with its generation.
    rotation: Vec<(Channel, ConnectionId)>,
    last_generation: u64,
    /// For each endpoint, why it has not connected. Explains a failed start.
    causes: Vec<String>,
    /// For each endpoint, the outcome of the latest dial.
    dials: Vec<Dial>,
    /// In the order of the endpoints.
    members: Vec<Arc<Member>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Dial {
    Pending,
    Failed,
    Reached { cluster: u64 },
}

impl State {
    /// The connection for this pick, if one may be used.
    fn choose(&self, home: &Home, pick_number: usize) -> Option<(Channel, ConnectionId)> {
        // An endpoint whose first dial is pending may still be a member of the home cluster.
        let own = [Dial::Pending, Dial::Reached { cluster: home.get() }];
        let is_home_gone = !self.dials.iter().any(|dial| own.contains(dial));
        let usable = self.rotation.iter().filter(|(_, id)| is_home_gone || home.admits(id.cluster));
        let responding = usable.clone().filter(|(_, id)| !self.members[id.position].is_avoided());
        in_turn(responding, pick_number).or_else(|| in_turn(usable, pick_number)).cloned()
    }
}

fn in_turn<T>(mut choices: impl Iterator<Item = T> + Clone, pick_number: usize) -> Option<T> {
    let position = pick_number.checked_rem(choices.clone().count())?;
    choices.nth(position)
}

impl Balancer {
    /// Dials all endpoints, and returns once one of them responds. Fails after the dial timeout.
    pub(crate) async fn start(dialer: &Arc<Dialer>) -> Result<Self, Error> {
        let balancer = Self::spawn(dialer)?;
        balancer.pick_within(dialer.config.options.dial_timeout).await?;
        Ok(balancer)
    }

    /// Dials all endpoints in the background.
    pub(crate) fn spawn(dialer: &Arc<Dialer>) -> Result<Self, Error> {
        Self::spawn_with(dialer, Tuning::DEFAULT.pings_while_idle)
    }

    /// As [`spawn`](Self::spawn), with a choice of [`Tuning::pings_while_idle`].
    pub(crate) fn spawn_with(dialer: &Arc<Dialer>, pings_while_idle: bool) -> Result<Self, Error> {
        let tuning = Tuning { pings_while_idle, ..tuning() };
        let endpoints = &dialer.config.endpoints;
        for endpoint in endpoints {
            Target::parse(endpoint).map_err(|reason| invalid(endpoint, &reason))?;
        }

        let causes = endpoints.iter().map(|it| format!("connect to {it}: no response")).collect();
        let dials = vec![Dial::Pending; endpoints.len()];
        let members = endpoints.iter().map(|it| Arc::clone(&dialer.probers[it].member)).collect();
        let state = State { rotation: Vec::new(), last_generation: 0, causes, dials, members };
        let state = watch::Sender::new(state);

        let mut tasks = JoinSet::new();
        for position in 0..endpoints.len() {
            tasks.spawn(keep_connected(
                Arc::clone(dialer),
                position,
                tuning.clone(),
                state.clone(),
            ));
        }

        let home = dialer.home.clone().unwrap_or_default();
        Ok(Self { state, home, pick_number: AtomicUsize::new(0), _tasks: tasks })
    }

    /// Waits until a member of the home cluster responds. Fails if only another cluster does.
    pub(crate) async fn reach_home(&self, timeout: Duration) -> Result<(), Status> {
        let (_, id) = self.pick_within(timeout).await?;
        if !self.home.admits(id.cluster) {
            let text = "the members' client URLs lead to another cluster";
            return Err(Status::failed_precondition(text));
        }
        Ok(())
    }

    /// As [`pick`](Self::pick), but fails with the endpoints' errors after `timeout`.
    pub(crate) async fn pick_within(
        &self,
        timeout: Duration,
    ) -> Result<(Channel, ConnectionId), Status> {
        tokio::time::timeout(timeout, self.pick()).await.map_err(|_| {
            let causes = self.state.borrow().causes.join("; ");
            Status::unavailable(format!("no member is reachable: {causes}"))
        })
    }

    /// Returns the next connection of the rotation, waiting for as long as that is empty.
    pub(super) async fn pick(&self) -> (Channel, ConnectionId) {
        let mut changes = self.state.subscribe();
        let pick_number = self.pick_number.fetch_add(1, Ordering::Relaxed);
        loop {
            if let Some(picked) = changes.borrow_and_update().choose(&self.home, pick_number) {
                return picked;
            }
            changes.changed().await.expect("the balancer owns a sender");
        }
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
        match dialer.open(endpoint, tuning.clone()).await {
            Ok((channel, cluster)) => {
                // Probes use this connection until it leaves the rotation.
                let _shared = prober.share(channel.clone());
                let generation = add(&state, channel, position, cluster);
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
            Err(cause) => state.send_modify(|state| {
                state.causes[position] = cause;
                state.dials[position] = Dial::Failed;
            }),
        }

        tokio::time::sleep(delay(failures)).await;
        failures = failures.saturating_add(1);
    }
}

/// Adds a connection to the rotation and returns its generation.
fn add(state: &watch::Sender<State>, channel: Channel, position: usize, cluster: u64) -> u64 {
    let mut generation = 0;
    state.send_modify(|state| {
        state.last_generation += 1;
        generation = state.last_generation;
        state.rotation.push((channel, ConnectionId { generation, position, cluster }));
        state.dials[position] = Dial::Reached { cluster };
    });
    generation
}

fn remove(state: &watch::Sender<State>, generation: u64) {
    state.send_modify(|state| state.rotation.retain(|(_, other)| other.generation != generation));
}

/// Waits until the connection of `generation` has left the rotation.
async fn discarded(state: &watch::Sender<State>, generation: u64) {
    let is_gone =
        |state: &State| state.rotation.iter().all(|(_, other)| other.generation != generation);
    // This cannot fail while `state` is a sender.
    let _ = state.subscribe().wait_for(is_gone).await;
}
