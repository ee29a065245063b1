//! Finds the protections that a setting asks for, but that would not be in force.
//!
//! Other ignored settings cause a warning. One that the flag table marks with `protects` would expose
//! data, so the server refuses to start. No text has a value, since that may be a secret.

use crate::config::{FIELD_FLAGS, Flags};
use crate::flag::{Flag, Protected};
use crate::security::{CLIENTS, PEERS, is_on};
use crate::{environment, file, ignored, misspelled};

/// Why a protection would not be in force, and how to correct that.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Unenforced {
    /// For the client and metrics listeners.
    pub clients: Option<String>,
    /// For the peer listeners.
    pub peers: Option<String>,
    /// For the encryption of the backup.
    pub backup: Option<String>,
}

impl Unenforced {
    pub(crate) fn among(flags: &Flags) -> Self {
        Self { clients: CLIENTS.unenforced(flags), peers: PEERS.unenforced(flags), backup: None }
    }

    /// Adds the protections among the `arguments` and `variables` that the `file` replaces.
    pub(crate) fn add_ignored(
        &mut self,
        mut arguments: Flags,
        variables: &[(String, String)],
        file: &Flags,
    ) {
        for (flag, _) in protections() {
            if !arguments.is_set(flag)
                && let Some(value) = environment::value(variables, &flag.variable())
            {
                // An invalid value protects nothing.
                let _ = arguments.set(flag, value);
            }
        }

        self.add_lost(&arguments, file, &|flag| {
            ignored::describe(&format!("--{} or {}", flag.name, flag.variable()), flag)
        });
    }

    /// Adds the protections that the `file` has only under unknown keys.
    pub(crate) fn add_misplaced(&mut self, misplaced: &Flags, file: &Flags) {
        self.add_lost(misplaced, file, &|flag| {
            let key = file::key_of(flag).unwrap_or(flag.name);
            format!(
                "the configuration file's key for --{} is misplaced or misspelled, and so is \
                 ignored; write it as {key}, or remove it",
                flag.name
            )
        });
    }

    /// Adds the protections that only misspelled `variables` ask for.
    pub(crate) fn add_misspelled(&mut self, variables: &[(String, String)], used: &Flags) {
        for (name, value) in variables {
            // A start script may build the flag from a variable of its own.
            let Some(flag) = misspelled::intended(name).filter(|it| !used.is_set(it)) else {
                continue;
            };

            let mut wanted = Flags::new();
            let _ = wanted.set(flag, value);
            self.add_lost(&wanted, used, &|flag| {
                format!("the unknown variable {name} is ignored; set --{}, or remove it", flag.name)
            });
        }
    }

    fn add_lost(&mut self, wanted: &Flags, used: &Flags, describe: &dyn Fn(&Flag) -> String) {
        for (flag, protected) in protections().filter(|(flag, _)| is_on(flag, wanted)) {
            let (reason, is_in_force) = match protected {
                Protected::Clients => (&mut self.clients, CLIENTS.has(flag, used)),
                Protected::Peers => (&mut self.peers, PEERS.has(flag, used)),
                // With other keys, the operator could not decrypt the backup.
                Protected::Backup => (&mut self.backup, (flag.is_equal)(wanted, used)),
            };
            if !is_in_force {
                reason.get_or_insert_with(|| describe(flag));
            }
        }
    }
}

fn protections() -> impl Iterator<Item = (&'static Flag, Protected)> {
    FIELD_FLAGS.iter().filter_map(|flag| Some((flag, flag.protects?)))
}
