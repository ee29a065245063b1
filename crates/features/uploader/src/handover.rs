//! Moves the backup from a member with a slow link to a faster one.
//!
//! An uploader cannot tell whether only its own link is slow. After a slow log, it writes an [`Offer`]
//! into the head and pauses. The other members then take turns at a *trial*: each uploads the next log,
//! of about the same size. The first that is faster becomes the uploader. If none is, the slow member
//! resumes.
//!
//! Members change only between logs, and scheduled jobs wait during an offer. So if all links are
//! equally slow, no upload is repeated, and the cost is a short pause.

use std::time::Duration;

use backup::layout::{Head, Offer};
use env::Monotonic;

use super::Source;

/// A log is slow from this many log intervals on. On a link that keeps up, it takes less than one.
const SLOW_INTERVALS: u32 = 2;
/// A shorter time may be the store's latency.
const SLOW_MIN: Duration = Duration::from_secs(4);
/// The log intervals without a change of the head after which the slow member resumes.
const RESUME_INTERVALS: u32 = 2;
/// The same for a member that has declined, in case the slow member has stopped.
const DECLINED_INTERVALS: u32 = 4;
/// The log intervals from an offer that found no faster member to the next offer.
const RETRY_INTERVALS: u32 = 60;
/// How many times faster a trial must be.
const SPEEDUP_MIN: f64 = 1.25;
/// The same during a full snapshot, which takes half of the slow member's link.
const SPEEDUP_MIN_DURING_FULL: f64 = 4.0;
/// A trial is given up after this many times the duration of the slow log.
const TRIAL_SLOWDOWN_MAX: u64 = 2;

/// The limits of a trial's log, so that an even slower member cannot hold up the backup.
#[derive(Clone, Copy)]
pub struct Trial {
    pub bytes: u64,
    pub deadline: Monotonic,
}

/// A finished upload of a log.
#[derive(Clone, Copy)]
pub struct Transfer {
    /// The size of the stored entries; 0 if no log was stored.
    pub bytes: u64,
    pub took: Duration,
}

/// How long this member lets `head` stay unchanged before it uploads.
pub fn wait_during(offer: &Offer, source: &Source, head: &Head) -> Duration {
    let me = source.node.ids().1.get();
    let is_own_turn = if me == offer.member {
        source.node.view().cluster.members().all(|it| was_tried_by(offer, it.id.get()))
    } else {
        // The head of any other member is a heartbeat of its trial.
        was_tried_by(offer, head.member) || head.member == me
    };

    let interval = source.settings.log_interval;
    if offer.declined.contains(&me) {
        interval * DECLINED_INTERVALS
    } else if is_own_turn {
        Duration::ZERO
    } else {
        interval * RESUME_INTERVALS
    }
}

fn was_tried_by(offer: &Offer, member: u64) -> bool {
    member == offer.member || offer.declined.contains(&member)
}

fn is_slower_than(offer: &Offer, trial: Transfer) -> bool {
    let speedup = if offer.has_full { SPEEDUP_MIN_DURING_FULL } else { SPEEDUP_MIN };
    let bytes_per_ms = offer.bytes as f64 / offer.took_ms as f64;
    trial.bytes as f64 > bytes_per_ms * speedup * trial.took.as_millis() as f64
}

/// One member's part in the offers.
#[derive(Default)]
pub struct Handover {
    /// Whether the member has withdrawn an offer, and has finished no log since.
    has_withdrawn: bool,
    next_offer_at: Monotonic,
}

impl Handover {
    /// Before a log: starts a trial, or withdraws the offer if the member has tried already or must
    /// upload regardless.
    pub fn start(
        &mut self,
        source: &Source,
        offer: &mut Option<Offer>,
        may_yield: bool,
    ) -> Option<Trial> {
        let open = offer.as_ref()?;
        if !may_yield || was_tried_by(open, source.node.ids().1.get()) {
            *offer = None;
            self.has_withdrawn = true;
            return None;
        }
        let limit = Duration::from_millis(open.took_ms.saturating_mul(TRIAL_SLOWDOWN_MAX));
        Some(Trial { bytes: open.bytes, deadline: source.clock.now() + limit })
    }

    /// After a log: returns the offer for the next head. `tried` is the offer of a trial.
    pub fn finish(
        &mut self,
        source: &Source,
        tried: Option<Offer>,
        log: Transfer,
        has_full: bool,
    ) -> Option<Offer> {
        let me = source.node.ids().1.get();
        let took = go_format::GoDuration::from(log.took);
        if let Some(mut offer) = tried {
            if is_slower_than(&offer, log) {
                return None;
            }
            tracing::info!(bytes = log.bytes, %took,
                "declined to take over the backup; this member is not fast enough");
            offer.declined.push(me);
            return Some(offer);
        }

        // The wait counts from the end of a log, so that jobs can start between two offers.
        let now = source.clock.now();
        let interval = source.settings.log_interval;
        if self.has_withdrawn {
            self.has_withdrawn = false;
            self.next_offer_at = now + interval * RETRY_INTERVALS;
        }

        let is_slow = log.bytes > 0 && log.took >= SLOW_MIN.max(interval * SLOW_INTERVALS);
        let is_alone = source.node.view().cluster.members().count() == 1;
        if !is_slow || is_alone || now < self.next_offer_at {
            return None;
        }
        tracing::warn!(bytes = log.bytes, %took,
            "uploading a backup log was slow; offering the backup to a faster member");
        let took_ms = log.took.as_millis() as u64;
        Some(Offer { member: me, bytes: log.bytes, took_ms, has_full, declined: Vec::new() })
    }
}
