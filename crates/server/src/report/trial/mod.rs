//! A running member tries the steps of its next start, for `etcdctl doctor` and the console.
//!
//! Open connections and loaded files hide most faults until a restart. So the member dials its peers
//! anew, and reads its files again.
//!
//! Invariants: a trial changes no file, and only reloads what the member reloads anyway;
//! it dials only registered peer URLs; its result holds no secret.

mod authorities;
mod dials;
mod join_list;
mod moved;
mod settings;
mod start;

pub use authorities::{authorities, revocations};
pub use dials::MEMBER_ID_HEADER;

use std::sync::Arc;

use config::Config;
use env::Disk;
use node::Node;
use proto::oxetcd::v1::{Dial, Trial};
use proto::self_check::Timeouts;

use crate::listen::transport_security::TransportSecurity;

/// What a member was started with.
pub struct Trials {
    config: Config,
    disk: Arc<dyn Disk>,
    connector: Arc<dyn peer::Connector>,
    node: Node,
}

impl Trials {
    /// Also logs a warning, in the background, if the member has moved.
    pub fn start(
        config: &Config,
        disk: &Arc<dyn Disk>,
        security: &TransportSecurity,
        node: &Node,
    ) -> Self {
        tokio::spawn(moved::warn_if_moved(config.clone(), node.clone()));
        let connector = Arc::new(security.peer_connector(config));
        Self { config: config.clone(), disk: Arc::clone(disk), connector, node: node.clone() }
    }

    /// Connects to every other member.
    pub async fn dial_peers(&self) -> Vec<Dial> {
        dials::dial_peers(&self.node, &self.connector, Timeouts::new(self.config.election).dial)
            .await
    }

    /// Adds everything but the dials. Blocks on the file system.
    pub fn check(&self, trial: &mut Trial) {
        trial.token_keys = self.node.tokens().reload_keys();
        let tokens = self.node.tokens().describe();
        trial.settings = settings::shared(&self.config, &tokens);

        // Released versions of `etcdctl` read these three keys. A new fact gets its own field.
        let priority = self.config.leader_priority.to_string();
        trial.settings.insert(doctor::LEADER_PRIORITY.to_owned(), priority);
        if let Some(variable) = self.config.root_password_variable {
            trial.settings.insert(doctor::ROOT_PASSWORD_VARIABLE.to_owned(), variable.to_owned());
        }
        let missing = join_list::missing_voters(&self.config, &self.node);
        if !missing.is_empty() {
            trial.settings.insert(doctor::MISSING_FROM_JOIN.to_owned(), missing.join(", "));
        }

        trial.build = config::Build::current().to_string();
        trial.moved_to = moved::new_urls(&self.config, &self.node);
        trial.start_errors = start::errors(&self.config, &*self.disk, &self.node);
        match start::reload(&self.config, &*self.disk) {
            Ok((next, next_tokens)) => {
                trial.pending_changes =
                    settings::changes((&self.config, &tokens), (&next, &next_tokens));
                trial.start_errors.extend(start::log_errors(&next));
                // The quotas' own report covers the file in use.
                if next.quota_file != self.config.quota_file {
                    let error = crate::quota_file::QuotaFile::load(&next, &*self.disk).err();
                    trial.start_errors.extend(error.map(|error| error.to_string()));
                }
            }
            Err(error) => trial.start_errors.push(error),
        }
    }
}
