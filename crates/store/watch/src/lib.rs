//! The watch hub: tracks watchers and delivers their events.
//!
//! A state machine: an [`Event`] in, [`Action`]s out. For synced and lagging watchers alike, it
//! reads changes by revision from store views ([`History`]), so there is no event queue that could
//! overflow. It does not depend on gRPC, auth, threads or clocks.
//!
//! Invariants: no watcher has been sent events beyond the hub's `revision`; a synced watcher has
//! been sent all its events through `revision`; all events of one revision go out in one response
//! (or in marked fragments); a response with several revisions is bounded in size
//! ([`Limits::read_bytes_max`]); a watcher whose position is in no view any more is cancelled, and
//! never skips events.

mod batch;
mod catch_up;
mod change;
mod event;
mod fragment;
mod hub;
mod id_map;
mod index;
mod interval;
mod lagging;
mod mvcc_history;
mod read_ahead;
mod read_plan;
mod response;
mod scan_index;
mod stream;
mod sweep;
mod views;
mod watcher;

pub use change::{Change, Changes, History, Kind};
pub use event::{Action, Create, Event, Filter, StreamId};
pub use fragment::split as split_into_fragments;
pub use hub::clients::ClientWatchers;
pub use hub::lag::Lag;
pub use hub::permissions::{Denial, PAUSE_TIMEOUT, Permissions};
pub use hub::probes::Probes;
pub use hub::{DUPLICATE_ID, EMPTY_RANGE, Hub, Limits, PROGRESS_SLOTS, TICK_INTERVAL};
pub use response::weight;
