//! A client's connections, and the choice of one for each request.
//!
//! Each connection has a *generation*, a number that no other connection of the pool has. A failed
//! call names it, so that several failures on one connection discard only that connection.

mod balancer;
mod dialer;
mod home;
mod prober;
mod shared;
mod sticky;
mod streams;

pub(crate) use balancer::Balancer;
pub(crate) use dialer::{Dialer, delay};
pub(crate) use home::Home;
pub(crate) use shared::{Generation, SharedPool};
pub(crate) use streams::Slot;

use crate::connect::{Channel, Tuning};
use crate::error::Error;
use sticky::Sticky;

/// The connection flow control window. It is far above the window of a stream, which bounds memory,
/// so that watches that are not being read do not block the other calls on their connection.
const WINDOW_BYTES: u32 = 1 << 30;

fn tuning() -> Tuning {
    Tuning { window_bytes: WINDOW_BYTES, ..Tuning::DEFAULT }
}

/// Identifies a connection of a pool, and its member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConnectionId {
    pub generation: u64,
    /// The index of its endpoint.
    position: usize,
    cluster: u64,
}

#[derive(Debug)]
pub(crate) enum Pool {
    Sticky(Sticky),
    Balanced(Balancer),
}

impl Pool {
    pub(crate) fn sticky() -> Self {
        Self::Sticky(Sticky::default())
    }

    pub(crate) fn sticky_at_random(endpoints: &[String]) -> Self {
        Self::Sticky(Sticky::at_random(endpoints))
    }

    pub(crate) fn for_download() -> Self {
        Self::Sticky(Sticky::for_download())
    }

    pub(crate) fn is_balanced(&self) -> bool {
        matches!(self, Self::Balanced(_))
    }

    /// Returns a connection and its generation. Waits for as long as no member is reachable.
    pub(crate) async fn pick(&self, dialer: &Dialer) -> Result<(Channel, ConnectionId), Error> {
        match self {
            Self::Sticky(sticky) => sticky.pick(dialer).await,
            Self::Balanced(balancer) => Ok(balancer.pick().await),
        }
    }

    /// Sends no more requests on a connection. Its calls and streams in flight continue.
    pub(crate) async fn discard(&self, generation: u64) {
        match self {
            Self::Sticky(sticky) => sticky.discard(generation).await,
            Self::Balanced(balancer) => balancer.discard(generation),
        }
    }
}
