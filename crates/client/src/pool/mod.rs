//! A client's connections, and the choice of one for each request.
//!
//! Each connection has a *generation*, a number that no other connection of the pool has. A failed
//! call names it, so that several failures on one connection discard only that connection.

mod balancer;
mod dialer;
mod prober;
mod shared;
mod sticky;

pub(crate) use balancer::Balancer;
pub(crate) use dialer::Dialer;
pub(crate) use shared::{Generation, SharedPool};

use crate::connect::Channel;
use crate::error::Error;
use sticky::Sticky;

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

    pub(crate) fn is_balanced(&self) -> bool {
        matches!(self, Self::Balanced(_))
    }

    /// Returns a connection and its generation. Waits for as long as no member is reachable.
    pub(crate) async fn pick(&self, dialer: &Dialer) -> Result<(Channel, u64), Error> {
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
