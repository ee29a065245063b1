//! Drives the detector: ticks it, runs its probes, and publishes its verdicts.

use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use types::locked;

use crate::liveness::detector::{Detector, Outcome, Schedule, TICKS_PER_SECOND};

const TICK: Duration = Duration::from_millis(1000 / TICKS_PER_SECOND);
/// A probe that finishes within this time is prompt. It is below the callers' default dial
/// timeouts, so that a dial that times out is not taken for a refusal.
const PROMPT: Duration = Duration::from_millis(800);
/// How much longer a probe that is not prompt may take, before a new one replaces it.
pub const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

/// Resolves to whether the member responded. It must be able to succeed without a
/// [`Monitored`](crate::liveness::Monitored) connection, since those fail while the member is hung.
pub type Probe = Pin<Box<dyn Future<Output = bool> + Send>>;

/// Monitors the members of one cluster, until it and all of them are dropped.
pub struct Monitor(Arc<Mutex<Cluster>>);

struct Cluster {
    detector: Detector,
    /// Each member's ID in the detector, which is still needed once the member is dropped.
    members: Vec<(u64, Weak<State>)>,
}

/// One endpoint of a cluster.
pub struct Member {
    pub(super) state: Arc<State>,
    /// For a handle that allows one connection, whether that was opened.
    pub(super) has_connected: Option<AtomicBool>,
}

/// What the handles of a member share.
pub(super) struct State {
    id: u64,
    monitor: Monitor,
    pub(super) endpoint: String,
    probe: Box<dyn Fn() -> Probe + Send + Sync>,
    probe_finished: Notify,
    is_hung: watch::Sender<bool>,
    /// Not a `watch` channel, whose lock every call would take for each member.
    is_avoided: AtomicBool,
    became_avoided: Notify,
    /// A connection has received data since the last tick.
    has_input: AtomicBool,
    /// A call has started since the last tick, and since the last input.
    has_call: AtomicBool,
    pub(super) connections: AtomicUsize,
}

impl Monitor {
    /// Spawns the monitor's task on the current tokio runtime.
    #[must_use]
    pub fn start(schedule: Schedule) -> Self {
        let cluster = Cluster { detector: Detector::new(schedule), members: Vec::new() };
        let cluster = Arc::new(Mutex::new(cluster));
        let weak = Arc::downgrade(&cluster);
        tokio::spawn(async move {
            loop {
                // Missed ticks are not made up for: a pause of this process is no member's fault.
                sleep(TICK).await;
                let Some(cluster) = weak.upgrade() else { return };
                Self(cluster).tick();
            }
        });
        Self(cluster)
    }

    /// Adds a member, which is monitored until it is dropped. `endpoint` names it in messages.
    #[must_use]
    pub fn add(
        &self,
        endpoint: String,
        probe: Box<dyn Fn() -> Probe + Send + Sync>,
    ) -> Arc<Member> {
        let mut cluster = self.lock();
        let state = Arc::new(State {
            id: cluster.detector.add(),
            monitor: Self(Arc::clone(&self.0)),
            endpoint,
            probe,
            probe_finished: Notify::new(),
            is_hung: watch::Sender::new(false),
            is_avoided: AtomicBool::new(false),
            became_avoided: Notify::new(),
            has_input: AtomicBool::new(false),
            has_call: AtomicBool::new(false),
            connections: AtomicUsize::new(0),
        });
        cluster.members.push((state.id, Arc::downgrade(&state)));
        Arc::new(Member { state, has_connected: None })
    }

    fn tick(&self) {
        let Cluster { detector, members } = &mut *self.lock();
        // Forgets the dropped members, and records the input and the calls of the others.
        members.retain(|(id, member)| {
            let Some(member) = member.upgrade() else {
                detector.remove(*id);
                return false;
            };
            if member.has_input.swap(false, Ordering::Relaxed) {
                detector.record_input(*id);
            }
            if member.has_call.swap(false, Ordering::Relaxed) {
                detector.record_call(*id);
            }
            true
        });

        detector.tick();
        for member in members.iter().filter_map(|(_, member)| member.upgrade()) {
            member.publish(detector);
            let is_used = member.connections.load(Ordering::Relaxed) > 0;
            member.probe_if_due(detector, is_used);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Cluster> {
        locked(&self.0)
    }
}

impl Member {
    /// Another handle of this member, whose second connection fails with
    /// [`Reconnected`](crate::liveness::Reconnected) before it sends anything. A transport that reconnects on
    /// its own then cannot reach another server at the member's address.
    #[must_use]
    pub fn for_one_connection(&self) -> Arc<Self> {
        Arc::new(Self {
            state: Arc::clone(&self.state),
            has_connected: Some(AtomicBool::new(false)),
        })
    }

    /// Reports that a call is being sent to the member, which is probed if it then stays silent.
    pub fn record_call(&self) {
        self.state.has_call.store(true, Ordering::Relaxed);
    }

    /// Whether new calls should go to another member, if there is one. This member has been silent
    /// for a second after a call or a probe, while another has responded. Its calls continue.
    #[must_use]
    pub fn is_avoided(&self) -> bool {
        // Input counts before the next tick, or a caller would leave a member that has just responded.
        self.state.is_avoided.load(Ordering::Relaxed)
            && (!self.state.has_input.load(Ordering::Relaxed) || self.is_hung())
    }

    /// Resolves when the member is avoided.
    pub async fn avoided(&self) {
        // Created before the check, so that a notification cannot be missed.
        let became_avoided = self.state.became_avoided.notified();
        if !self.is_avoided() {
            became_avoided.await;
        }
    }

    /// Returns the result of `call`, which runs at this member and must be safe to execute twice.
    /// Once the member is avoided, `repeat` runs beside it, and counts if it succeeds first.
    ///
    /// # Errors
    /// The error of `call`.
    pub async fn hedge<T, E>(
        &self,
        call: impl Future<Output = Result<T, E>>,
        repeat: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let repeat = async {
            self.avoided().await;
            repeat.await
        };
        tokio::select! {
            biased;
            result = call => result,
            Ok(response) = repeat => Ok(response),
        }
    }

    /// Whether the member should get no requests at all. Its connections fail.
    #[must_use]
    pub fn is_hung(&self) -> bool {
        *self.state.is_hung.borrow()
    }

    /// Resolves when the member is hung.
    pub async fn hung(&self) {
        // This cannot fail while `self` has the sender.
        let _ = self.state.is_hung.subscribe().wait_for(|is_hung| *is_hung).await;
    }

    /// Whether the member has reacted recently, or reacts to a probe within 0.8 s.
    pub async fn confirm(self: &Arc<Self>) -> bool {
        let is_silent = || self.state.monitor.lock().detector.is_silent(self.state.id);
        // Created before the probe starts, so that its notification cannot be missed.
        let finished = self.state.probe_finished.notified();
        if is_silent() && !self.is_avoided() {
            // The caller is about to use the member, even if no connection is open yet.
            let is_used = true;
            self.state.probe_if_due(&mut self.state.monitor.lock().detector, is_used);
            let _ = timeout(PROMPT, finished).await;
        }
        !is_silent()
    }
}

impl State {
    pub(super) fn record_input(&self) {
        self.has_input.store(true, Ordering::Relaxed);
        self.has_call.store(false, Ordering::Relaxed);
    }

    fn probe_if_due(self: &Arc<Self>, detector: &mut Detector, is_used: bool) {
        if !detector.start_probe(self.id, is_used) {
            return;
        }

        let member = Arc::downgrade(self);
        let probe = (self.probe)();
        tokio::spawn(async move {
            let outcome = run(probe).await;
            let Some(member) = member.upgrade() else { return };
            let Cluster { detector, members } = &mut *member.monitor.lock();
            detector.finish_probe(member.id, outcome);
            // This response can make another member avoided.
            for member in members.iter().filter_map(|(_, member)| member.upgrade()) {
                member.publish(detector);
            }
            member.probe_finished.notify_waiters();
        });
    }

    fn publish(&self, detector: &Detector) {
        let is_avoided = detector.is_avoided(self.id);
        self.is_avoided.store(is_avoided, Ordering::Relaxed);
        if is_avoided {
            self.became_avoided.notify_waiters();
        }

        let endpoint = &self.endpoint;
        let is_hung = detector.is_hung(self.id);
        let has_changed = self.is_hung.send_if_modified(|published| {
            let has_changed = *published != is_hung;
            *published = is_hung;
            has_changed
        });
        if !has_changed {
            return;
        }

        if is_hung {
            let reason = "it does not respond to probes, while another endpoint does";
            tracing::warn!(
                endpoint,
                reason,
                "avoiding a hung endpoint and closing its connections"
            );
        } else {
            tracing::info!(endpoint, "endpoint is no longer hung");
        }
    }
}

impl std::fmt::Debug for Member {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Member")
            .field("endpoint", &self.state.endpoint)
            .finish_non_exhaustive()
    }
}

async fn run(mut probe: Probe) -> Outcome {
    match timeout(PROMPT, &mut probe).await {
        Ok(true) => Outcome::Prompt,
        Ok(false) => Outcome::Refused,
        Err(_) => match timeout(PROBE_TIMEOUT, probe).await {
            Ok(true) => Outcome::Late,
            Ok(false) | Err(_) => Outcome::TimedOut,
        },
    }
}

#[cfg(test)]
#[path = "monitor_test.rs"]
mod tests;
