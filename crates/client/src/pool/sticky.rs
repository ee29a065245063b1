//! One connection at a time, opened on first use and kept until a call on it fails.

use tokio::sync::Mutex;

use super::Dialer;
use crate::connect::{Channel, Tuning};
use crate::error::Error;

#[derive(Debug, Default)]
pub(crate) struct Sticky(Mutex<Connection>);

#[derive(Debug, Default)]
struct Connection {
    /// Index of the endpoint in use or to be tried next, modulo the number of endpoints.
    position: usize,
    channel: Option<Channel>,
    generation: u64,
}

impl Sticky {
    /// Returns the current connection and its generation, connecting first if necessary.
    pub(super) async fn pick(&self, dialer: &Dialer) -> Result<(Channel, u64), Error> {
        let mut connection = self.0.lock().await;
        let mut tries = 0;
        loop {
            if let Some(channel) = &connection.channel {
                return Ok((channel.clone(), connection.generation));
            }
            let count = dialer.config.endpoints.len();
            let endpoint = &dialer.config.endpoints[connection.position % count];
            match dialer.dial(endpoint, Tuning::DEFAULT).await {
                // A write cannot be retried elsewhere, so a stalled member is skipped beforehand.
                Ok(channel) if count == 1 || dialer.check(&channel).await.is_ok() => {
                    connection.channel = Some(channel);
                }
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
            connection.generation += 1;
            connection.position += 1;
            connection.channel = None;
        }
    }
}
