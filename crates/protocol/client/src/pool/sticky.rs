//! One connection at a time, opened on first use and kept until a call on it fails or its member is
//! avoided.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use tokio::sync::Mutex;

use super::home::UNKNOWN;
use super::{ConnectionId, Dialer, tuning};
use crate::connect::{Channel, Tuning};
use crate::error::Error;
use crate::target::Security;

#[derive(Debug, Default)]
pub(crate) struct Sticky(Mutex<Connection>);

#[derive(Debug, Default)]
struct Connection {
    /// Index of the endpoint in use or to be tried next, modulo the number of endpoints.
    position: usize,
    channel: Option<Arc<Channel>>,
    generation: u64,
    is_for_download: bool,
}

impl Connection {
    fn move_on(&mut self) {
        self.generation += 1;
        self.position += 1;
        self.channel = None;
    }
}

impl Sticky {
    /// Starts at a random endpoint, unless the endpoints differ in their use of TLS.
    pub(super) fn at_random(endpoints: &[String]) -> Self {
        let is_uniform = endpoints.iter().all(|it| Security::of(it) == Security::of(&endpoints[0]));
        let position = if is_uniform { RandomState::new().hash_one(()) as u16 } else { 0 };
        Self(Mutex::new(Connection { position: position.into(), ..Connection::default() }))
    }

    pub(super) fn for_download() -> Self {
        Self(Mutex::new(Connection { is_for_download: true, ..Connection::default() }))
    }

    /// Returns the current connection and its generation, connecting first if necessary.
    pub(super) async fn pick(&self, dialer: &Dialer) -> Result<(Channel, ConnectionId), Error> {
        // The lock is held during a dial, so that concurrent calls share one connection.
        let mut connection = self.0.lock().await;
        let mut tries = 0;
        loop {
            let count = dialer.config.endpoints.len();
            let endpoint = &dialer.config.endpoints[connection.position % count];
            if let Some(channel) = &connection.channel {
                if !dialer.probers[endpoint].member.is_avoided() {
                    let generation = connection.generation;
                    let position = connection.position % count;
                    let id = ConnectionId { generation, position, cluster: UNKNOWN };
                    return Ok((Channel::clone(channel), id));
                }
                connection.move_on();
                continue;
            }

            let tuning = if connection.is_for_download { Tuning::for_download() } else { tuning() };
            match dialer.dial(endpoint, tuning).await {
                // A write cannot be retried elsewhere, so a stalled member is skipped beforehand.
                Ok(channel) if count == 1 || dialer.check(&channel).await.is_ok() => {
                    connection.channel = Some(dialer.probers[endpoint].share(channel));
                }
                // An invalid address never starts to work, but the others get a try first.
                Err(error @ Error::Endpoint { .. }) if tries as usize + 1 >= count => {
                    return Err(error);
                }
                Ok(_) | Err(_) => {
                    tries += 1;
                    connection.position += 1;
                    dialer.backoff(tries).await;
                }
            }
        }
    }

    /// Drops the connection of `generation` and moves to the next endpoint.
    pub(super) async fn discard(&self, generation: u64) {
        let mut connection = self.0.lock().await;
        if connection.generation == generation {
            connection.move_on();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first_endpoints(list: &[&str]) -> usize {
        let endpoints: Vec<String> = list.iter().map(|&it| it.to_owned()).collect();
        let first = |_| Sticky::at_random(&endpoints).0.into_inner().position % list.len();
        (0..200).map(first).collect::<std::collections::BTreeSet<_>>().len()
    }

    #[test]
    fn every_endpoint_can_be_first_unless_schemes_are_mixed() {
        assert_eq!(first_endpoints(&["a:1", "b:1", "c:1"]), 3);
        assert_eq!(first_endpoints(&["https://a:1", "b:1", "c:1"]), 1);
    }
}
