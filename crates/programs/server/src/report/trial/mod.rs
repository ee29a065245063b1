//! A running member tries the steps of its next start, for `etcdctl doctor` and the console.
//!
//! Open connections and loaded files hide most faults until a restart. So the member dials its peers
//! anew, and reads its files again.
//!
//! Invariants: a trial changes no file, and only reloads what the member reloads anyway;
//! it dials only registered peer URLs; its result holds no secret.

mod authorities;
mod bootstrap_flags;
mod dials;
mod host_limits;
mod join_list;
mod moved;
mod settings;
mod start;

pub use authorities::{authorities, revocations};
pub use dials::MEMBER_ID_HEADER;

use std::collections::BTreeSet;
use std::sync::Arc;

use config::Config;
use env::Disk;
use node::Node;
use proto::oxetcd::v1::{Dial, SelfCheckResponse};
use proto::self_check::Timeouts;

use self::host_limits::HostLimits;
use crate::listen::transport_security::TransportSecurity;

/// What a member was started with.
pub struct Trials {
    config: Config,
    disk: Arc<dyn Disk>,
    connector: Arc<dyn peer::Connector>,
    node: Node,
    limits: HostLimits,
}

impl Trials {
    /// Also logs a warning, in the background, if the member has moved or ignores a bootstrap flag.
    pub fn start(
        config: &Config,
        disk: &Arc<dyn Disk>,
        security: &TransportSecurity,
        node: &Node,
    ) -> Self {
        tokio::spawn(moved::warn_if_moved(config.clone(), node.clone()));
        tokio::spawn(bootstrap_flags::warn_if_ignored(config.clone(), node.clone()));
        let connector = Arc::new(security.peer_connector(config));
        Self {
            config: config.clone(),
            disk: Arc::clone(disk),
            connector,
            node: node.clone(),
            limits: HostLimits::read(config),
        }
    }

    /// Connects to every other member.
    pub async fn dial_peers(&self) -> Vec<Dial> {
        dials::dial_peers(&self.node, &self.connector, Timeouts::new(self.config.election).dial)
            .await
    }

    /// Adds everything but the dials. Blocks on the file system.
    pub fn check(&self, check: &mut SelfCheckResponse) {
        if let Some(flag) = bootstrap_flags::ignored_join_flag(&self.config, &self.node) {
            flag.clone_into(&mut check.ignored_join_flag);
        }

        let trial = check.trial.get_or_insert_default();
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
        trial.lowered_limits = self.limits.lowered_to(&HostLimits::read(&self.config));

        let next = start::try_next(&self.config, &self.disk, &self.node);
        let next_tokens = next.tokens.as_ref().unwrap_or(&tokens);
        trial.pending_changes =
            settings::changes((&self.config, &tokens), (&next.config, next_tokens));
        trial.start_errors = next.errors;
        trial.hazards = start::new_hazards(&self.config, &next.config, &self.node);
        trial.keeps_members = start::keeps_members(&next.config, &*self.disk, &self.node);

        // A key that was corrected in the file is still without effect until the restart.
        let misspelled = [&self.config, &next.config].map(|it| it.misspelled_settings.clone());
        check.ignored_settings.extend(BTreeSet::from_iter(misspelled.concat()));
    }
}
