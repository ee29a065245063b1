//! Who a caller's token belongs to, at a member that may be behind with applying.

use apply::View;
use auth::{Identity, Lookup};
use types::Index;

use crate::handle::{APPLY_TIMEOUT, Node};

impl Node {
    /// Who a token belongs to. One of a login that is not applied here yet is waited for.
    ///
    /// # Errors
    /// [`auth::Error::InvalidAuthToken`].
    pub async fn identify(&self, token: &str) -> Result<Identity, auth::Error> {
        for _ in 0..2 {
            let (index, revision) = {
                let view = self.view();
                (view.index, view.auth.revision())
            };
            // A token may have ended with what the view shows.
            if !self.reaches(index).await {
                break;
            }
            match self.lookup(token, index, revision) {
                Lookup::Known(identity) => return Ok(identity),
                Lookup::Unknown => break,
                Lookup::WaitFor(index) if self.reaches(index).await => {}
                Lookup::WaitFor(_) => break,
            }
        }
        Err(auth::Error::InvalidAuthToken)
    }

    /// Who a token belongs to by a view, for a caller who was [identified](Self::identify) before.
    ///
    /// # Errors
    /// [`auth::Error::InvalidAuthToken`].
    pub fn identify_again(&self, view: &View, token: &str) -> Result<Identity, auth::Error> {
        self.lookup(token, view.index, view.auth.revision()).identity()
    }

    fn lookup(&self, token: &str, applied: Index, revision: u64) -> Lookup {
        let now = self.now();
        self.0.tokens().lookup(now, token, applied, revision)
    }

    /// Whether an entry is applied in the time that a request has. One that is not even committed is
    /// waited for a little: it may be made up, or of the log that a backup was made of.
    async fn reaches(&self, index: Index) -> bool {
        let waited = self.timeout(APPLY_TIMEOUT, self.wait_applied(index)).await;
        if let Ok(reached) = waited {
            return reached.is_ok();
        }
        let reaching = async {
            let committed = self.read_index().await;
            committed.is_ok_and(|committed| committed >= index)
                && self.wait_applied(index).await.is_ok()
        };
        tokio::select! {
            biased;
            reached = self.timeout(self.patience(), reaching) => reached.unwrap_or(false),
            () = self.stopped() => false,
        }
    }

    /// The random part of a new token.
    #[must_use]
    pub fn token_prefix(&self) -> String {
        let mut rng = (self.0.randomness)();
        self.0.tokens().prefix(&mut *rng)
    }
}
