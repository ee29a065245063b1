//! Corrects the peer URL of a sole member that was restored with only `--data-dir`.
//!
//! Such a restore registers `http://localhost:2380`. The next `member add` prints that URL for the
//! new voter, which cannot dial it. The cluster then has no quorum, not even for `member update`.
//! So the member registers its advertised URLs before it serves.

use membership::{Change, Url};

use super::ClusterService;
use super::publish::RETRY_INTERVAL;

/// The default of `--initial-advertise-peer-urls`, in the server and in a restore.
const DEFAULT_URL: &str = "http://localhost:2380";

impl ClusterService {
    /// Returns once the member is not registered at a restore's default URL by mistake.
    pub(super) async fn correct_default_url(&self, advertised: &[Url]) {
        let id = self.context.member_id();
        let peer_urls = Vec::from_iter(advertised.iter().map(Url::to_string));
        // A member with data may omit the flag.
        if peer_urls == [DEFAULT_URL] {
            return;
        }

        while self.is_restored_and_alone() && self.is_registered_at_default() {
            let change = Change::Update { id, peer_urls: peer_urls.clone() };
            match Box::pin(self.change_members(change)).await {
                Ok(_) => {
                    return tracing::info!(
                        "registered-peer-url" = DEFAULT_URL,
                        "advertise-peer-urls[]" = telemetry::json_strings(&peer_urls),
                        "replaced the restore's default peer URL with the advertised ones"
                    );
                }
                Err(error) => tracing::warn!(error = %error.message,
                    "failed to replace the restore's default peer URL"),
            }
            self.context.sleep(RETRY_INTERVAL).await;
        }
    }

    fn is_registered_at_default(&self) -> bool {
        let view = self.state.view();
        let local = view.cluster.member(self.context.member_id());
        local.is_some_and(|member| member.peer_urls == [DEFAULT_URL])
    }
}
