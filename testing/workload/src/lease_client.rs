//! Lease clients: some keep one lease alive for the whole workload, and others let their leases
//! expire or revoke them.

use crate::session::Session;
use bytes::Bytes;
use checker::{Call, Outcome, Reply};
use env::Rng as _;
use proto::etcdserverpb::{LeaseGrantRequest, PutRequest};
use std::time::Duration;
use types::LeaseId;

/// Keys attached to each lease.
const KEYS: u64 = 2;

/// What a client does with its leases.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LeasePolicy {
    /// Keeps them alive until the workload stops.
    KeepAlive,
    /// Renews each for a while, then revokes it or lets it expire.
    Rotate,
}

/// A client that holds one lease at a time.
pub struct LeaseHolder {
    session: Session,
    policy: LeasePolicy,
    ttl: i64,
    /// The number of leases requested so far.
    leases_requested: u64,
}

impl LeaseHolder {
    pub const fn new(session: Session, policy: LeasePolicy, ttl: i64) -> Self {
        Self { session, policy, ttl, leases_requested: 0 }
    }

    /// Uses one lease after another until the workload stops.
    pub async fn run(mut self) {
        while self.lease().await.is_some() {}
    }

    /// Runs one lease from grant to expiry or revocation. `None` once the workload has stopped.
    async fn lease(&mut self) -> Option<()> {
        self.leases_requested += 1;
        // The client number and the counter make the id unique.
        let id = (i64::from(self.session.client) + 1) << 32 | self.leases_requested as i64;
        let grant = Call::Grant(LeaseGrantRequest { ttl: self.ttl, id });
        let granted = self.session.call(grant).await?;
        if !matches!(granted, Outcome::Done { .. }) {
            self.session.shared.clone().pause(Duration::from_millis(100)).await;
            return Some(());
        }
        for key in 0..KEYS {
            self.attach(id, key).await?;
        }
        let renewals = match self.policy {
            LeasePolicy::KeepAlive => u64::MAX,
            LeasePolicy::Rotate => self.session.rng.below(4),
        };
        for _ in 0..renewals {
            self.session.shared.clone().pause(self.renewal_pause()).await;
            // Any member can renew a lease that another one granted.
            self.session.pick_random_member();
            let renewed = self.session.call(Call::KeepAlive(LeaseId(id))).await?;
            if let Outcome::Done { reply: Reply::KeepAlive { ttl: ..=0 }, .. } = renewed {
                let lost = u64::from(self.policy == LeasePolicy::KeepAlive);
                self.session.shared.record(|record| record.kept_lost += lost);
                return Some(());
            }
            if self.session.rng.below(4) == 0 {
                self.session.call(Call::TimeToLive(LeaseId(id))).await?;
            }
            if self.session.rng.below(4) == 0 {
                let key = self.session.rng.below(KEYS);
                self.attach(id, key).await?;
            }
        }
        match self.session.rng.below(3) {
            0 => drop(self.session.call(Call::Revoke(LeaseId(id))).await?),
            _ => self.let_expire(id).await?,
        }
        Some(())
    }

    fn renewal_pause(&self) -> Duration {
        Duration::from_secs(self.ttl.unsigned_abs()) / 4
    }

    /// Stops renewing the lease, waits, and queries whether it has expired.
    async fn let_expire(&mut self, id: i64) -> Option<()> {
        let ttl = Duration::from_secs(self.ttl.unsigned_abs());
        let wait = ttl.mul_f64(0.5 + self.session.rng.below(16) as f64 / 10.0);
        self.session.shared.clone().pause(wait).await;
        self.session.call(Call::TimeToLive(LeaseId(id))).await.map(drop)
    }

    async fn attach(&mut self, id: i64, key: u64) -> Option<()> {
        let value = format!("{}:{:x}", self.session.client, self.session.rng.next_u64());
        let put = PutRequest {
            key: Bytes::from(format!("l/{id:x}/{key}")),
            value: value.into(),
            lease: id,
            ..PutRequest::default()
        };
        self.session.call(Call::Put(put)).await.map(drop)
    }
}
