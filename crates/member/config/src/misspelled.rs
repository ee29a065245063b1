//! Describes unknown keys and variables, and finds those that resemble a setting.
//!
//! Invariant: no text has a value, since that may be a secret.

use crate::Notice;
use crate::config::{FIELD_FLAGS, Flags};
use crate::file::{self, Intended};
use crate::flag::Flag;

impl Notice {
    /// A sentence about an unknown key or variable; `None` for any other notice.
    #[must_use]
    pub fn unknown_setting(&self) -> Option<String> {
        let (subject, hint) = match self {
            Self::UnknownKey { key, line, hint } => {
                (format!("key {key} on line {line}"), hint.clone())
            }
            Self::VariableUnknown { variable } => {
                let name = name_if_set(variable)?;
                let hint = intended(name).map(|it| format!("did you mean {}?", it.variable()));
                (format!("variable {name}"), hint)
            }
            _ => return None,
        };
        let hint = hint.map(|hint| format!("; {hint}")).unwrap_or_default();
        Some(format!("the unknown {subject} is ignored{hint}"))
    }
}

/// One sentence for each notice about a near miss.
pub fn among(notices: &[Notice], flags: &Flags) -> Vec<String> {
    let is_near_miss = |notice: &&Notice| match notice {
        Notice::UnknownKey { hint, .. } => hint.is_some(),
        // A start script may build the flag from a variable of its own.
        Notice::VariableUnknown { variable } => {
            name_if_set(variable).and_then(intended).is_some_and(|flag| !flags.is_set(flag))
        }
        _ => false,
    };
    notices.iter().filter(is_near_miss).filter_map(Notice::unknown_setting).collect()
}

/// Whether the notice is about an unknown key or variable that resembles `flag`.
pub fn resembles(notice: &Notice, flag: &Flag) -> bool {
    match notice {
        Notice::UnknownKey { key, .. } => file::intended(key) == Some(Intended::Key(flag.name)),
        Notice::VariableUnknown { variable } => {
            name_if_set(variable).and_then(intended).is_some_and(|it| it.name == flag.name)
        }
        _ => false,
    }
}

/// The name in `name=value`. An empty variable counts as unset.
fn name_if_set(variable: &str) -> Option<&str> {
    let (name, value) = variable.split_once('=')?;
    (!value.is_empty()).then_some(name)
}

/// The flag whose variable is one edit from `name`. More edits would match the variables of
/// Kubernetes' services and of images, such as `ETCD_CONF_FILE`.
pub fn intended(name: &str) -> Option<&'static Flag> {
    // Each start checks the whole environment, and most lengths rule out a single edit.
    let length = name.chars().count();
    let has_near_length = |flag: &Flag| length.abs_diff("ETCD_".len() + flag.name.len()) <= 1;
    let mut flags = FIELD_FLAGS.iter().filter(|flag| flag.has_variable() && has_near_length(flag));
    flags.find(|flag| strsim::osa_distance(name, &flag.variable()) == 1)
}

#[cfg(test)]
mod tests {
    use crate::{Outcome, ParseContext, parse};

    fn misspelled(variables: &str, file: &str) -> Vec<String> {
        let pairs = variables.split(' ').filter_map(|it| it.split_once('='));
        let context = ParseContext {
            variables: pairs.map(|(name, value)| (name.into(), value.into())).collect(),
            default_host: None,
            read_file: &|_| Ok(file.into()),
        };
        let Outcome::Start { config, .. } = parse(&[], &context) else { panic!("refused") };
        config.misspelled_settings
    }

    #[test]
    fn only_keys_that_resemble_a_setting_are_reported() {
        let file = "backup_url: secret\nowner: team\nbackup-recipients: secret";
        let expected = [
            "the unknown key backup_url on line 1 is ignored; did you mean backup-url?",
            "the unknown key backup-recipients on line 3 is ignored; did you mean backup-recipient?",
        ];
        assert_eq!(misspelled("ETCD_CONFIG_FILE=f", file), expected);
    }

    #[test]
    fn only_variables_that_resemble_an_unset_flag_are_reported() {
        let expected =
            "the unknown variable ETCD_BACKUP_URI is ignored; did you mean ETCD_BACKUP_URL?";
        assert_eq!(misspelled("ETCD_BACKUP_URI=secret", ""), [expected]);

        let others = "ETCD_PORT=1 ETCD_CONF_FILE=f ETCD_WALDIR= ETCD_DATADIR=d ETCD_DATA_DIR=d";
        assert_eq!(misspelled(others, ""), [""; 0]);
    }
}
