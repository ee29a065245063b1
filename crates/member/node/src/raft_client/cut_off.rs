//! A member that has lost its peers refuses calls, so that their clients repeat them elsewhere.
//!
//! The member cannot tell its own cut from a lost quorum, in which every member refuses. Go's client
//! gives up after 100 attempts, so a request that keeps coming back is left to wait for a leader.
//!
//! Invariant: a call that is refused here has not been proposed.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use env::Monotonic;
use proto::error::{CUT_OFF, Code, Status};
use types::locked;

use super::RaftClient;
use crate::state::Leadership;

/// The election timeouts without a leader after which a member counts as cut off.
const ELECTIONS: u32 = 2;
/// The least wait before Go's client is refused. It hardly pauses between attempts by itself.
const PAUSE: Duration = Duration::from_millis(50);
/// How long one request is refused. A time, unlike a count for each member, takes about 20 of the
/// client's attempts however many endpoints it has.
const REFUSAL_TIME_MAX: Duration = Duration::from_secs(1);
/// Deadlines in one such interval count as equal. It is well below [`REFUSAL_TIME_MAX`], so that new
/// calls with one timeout are never taken for attempts of the same call.
const DEADLINE_STEP: Duration = Duration::from_millis(250);
/// The requests in each of the two generations of [`Refusals`].
const REQUESTS_MAX: usize = 1 << 15;

/// When each request was first refused, by its hash, since the member has last had a leader.
#[derive(Default)]
pub(super) struct Refusals {
    leaderless_since: Monotonic,
    recent: BTreeMap<u64, Monotonic>,
    older: BTreeMap<u64, Monotonic>,
    is_logged: bool,
}

impl Refusals {
    /// The time of the request's first refusal, which is `due` for a new one.
    fn first(&mut self, request: u64, due: Monotonic) -> Monotonic {
        if self.recent.len() >= REQUESTS_MAX {
            self.older = std::mem::take(&mut self.recent);
        }
        let first = self.older.get(&request).copied().unwrap_or(due);
        *self.recent.entry(request).or_insert(first)
    }
}

/// Identifies a call over all its attempts, which have the same request and deadline. The connection
/// is left out, because a proxy such as nginx opens one for each attempt.
pub(crate) fn call_hash(request: impl Hash, now: Monotonic, timeout: Option<Duration>) -> u64 {
    // Whole seconds are a proxy's limit or a rounded value, and may be the same in each attempt.
    let time_left = timeout.filter(|timeout| timeout.subsec_nanos() != 0);
    let deadline = time_left.map(|left| (now + left).0 / DEADLINE_STEP.as_nanos() as u64);

    let mut hasher = DefaultHasher::new();
    (request, deadline).hash(&mut hasher);
    hasher.finish()
}

impl RaftClient {
    /// Waits for a leader until the member counts as cut off, and then refuses. `limited` is the
    /// [`call_hash`] if the client has a limit on its attempts.
    pub(crate) async fn wait_or_refuse(&self, limited: Option<u64>) -> Result<(), Status> {
        let now = self.context.now();
        let Leadership { since, expected_until, .. } = self.state.leadership();
        let mut due = since.max(expected_until) + ELECTIONS * self.context.settings().election;

        if let Some(call) = limited {
            due = due.max(now + PAUSE);
            let first = self.with_refusals(|refusals| refusals.first(call, due));
            if now.since(first) >= REFUSAL_TIME_MAX {
                return Ok(());
            }
        }

        tokio::select! {
            biased;
            () = self.state.wait_for_leader() => Ok(()),
            () = self.lifecycle.stopped() => Ok(()),
            () = self.context.sleep(due.since(now)) => Err(self.refuse_as_cut_off()),
        }
    }

    fn refuse_as_cut_off(&self) -> Status {
        self.context.metrics().requests.refused_as_cut_off();
        if !self.with_refusals(|refusals| std::mem::replace(&mut refusals.is_logged, true)) {
            tracing::warn!("no leader; this member may be cut off, and sends its clients on");
        }
        Status::new(Code::Unavailable, CUT_OFF)
    }

    fn with_refusals<T>(&self, access: impl FnOnce(&mut Refusals) -> T) -> T {
        let leaderless_since = self.state.leadership().since;
        let mut refusals = locked(&self.refusals);
        if refusals.leaderless_since < leaderless_since {
            *refusals = Refusals { leaderless_since, ..Refusals::default() };
        }
        access(&mut refusals)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(milliseconds: u64) -> Monotonic {
        Monotonic(0) + Duration::from_millis(milliseconds)
    }

    #[test]
    fn call_is_identified_by_its_request_and_deadline() {
        let hash =
            |request, now, left| call_hash(request, at(now), Some(Duration::from_millis(left)));
        assert_eq!(hash("a", 1, 4999), hash("a", 1001, 3999));
        assert_ne!(hash("a", 1, 4999), hash("b", 1, 4999));
        assert_ne!(hash("a", 1, 4999), hash("a", 1001, 4999));

        // A proxy gives each attempt the same timeout.
        assert_eq!(hash("a", 1, 15_000), hash("a", 1001, 15_000));
    }

    #[test]
    fn only_requests_that_no_longer_come_back_are_forgotten() {
        let mut refusals = Refusals::default();
        refusals.first(0, at(1));
        refusals.first(1, at(1));
        for request in 2..3 * REQUESTS_MAX as u64 {
            refusals.first(request, at(2));
            if request % 1000 == 0 {
                assert_eq!(refusals.first(0, at(3)), at(1));
            }
        }

        assert_eq!(refusals.first(1, at(3)), at(3));
    }
}
