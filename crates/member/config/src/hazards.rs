//! Finds the mistakes that a start accepts, but that can do harm which a correction does not undo.
//!
//! Two settings guard against such harm: a raised cluster version stays, and so does the loss of
//! restore points. Any other ignored setting is only a warning.

use std::time::Duration;

use crate::config::{Flags, MaxClusterVersion, retention_lacks_unit};
use crate::flag::Flag;
use crate::{Notice, environment, misspelled};

/// A shorter retention is a mistake even with a unit.
const RETENTION_MIN: Duration = Duration::from_millis(10);

const CLOSES_WAY_BACK: &str = "the cluster version can rise, which closes the way back to Go etcd";
const EXPIRES_EARLY: &str = "restore points can expire early";

/// Describes a backup retention that is too short to be intended.
pub fn short_retention(flags: &Flags) -> Option<String> {
    let retention = flags.backup_retention;
    if retention_lacks_unit(flags) {
        return Some(format!(
            "--backup-retention is only {retention}; in a configuration file, a number without a \
             unit counts nanoseconds. The member expires nothing until it has a unit, as in 30d"
        ));
    }
    if retention.0 != 0 && retention.or_zero() < RETENTION_MIN {
        return Some(format!(
            "--backup-retention is only {retention}, so the backup loses its history"
        ));
    }
    None
}

/// The hazards of the settings in effect, and of the unknown ones in `notices`.
pub fn among(flags: &Flags, notices: &[Notice]) -> Vec<String> {
    let is_misspelled = |flag: &Flag| {
        !flags.is_set(flag) && notices.iter().any(|notice| misspelled::resembles(notice, flag))
    };

    let mut hazards = Vec::new();
    if !flags.backup_url.is_empty() {
        hazards.extend(short_retention(flags));
        if is_misspelled(&Flag::backup_retention) {
            hazards.push(format!("backup-retention is misspelled, so {EXPIRES_EARLY}"));
        }
    }
    hazards
}

/// The hazards of ignored `arguments` and `variables` that are more cautious than the `file`.
pub fn beside_file(arguments: &Flags, variables: &[(String, String)], file: &Flags) -> Vec<String> {
    let given = |flag: &Flag| {
        let mut flags = arguments.clone();
        if !flags.is_set(flag) {
            flags.set(flag, environment::value(variables, &flag.variable())?).ok()?;
        }
        Some(flags)
    };

    let mut hazards = Vec::new();
    if let Some(given) = given(&Flag::max_cluster_version)
        && holds_lower_version(given.max_cluster_version, file.max_cluster_version)
    {
        hazards.push(format!(
            "max-cluster-version counts only in the configuration file, so {CLOSES_WAY_BACK}"
        ));
    }
    if let Some(given) = given(&Flag::backup_retention)
        && !file.backup_url.is_empty()
        && time_kept(&given) > time_kept(file)
    {
        hazards.push(format!(
            "backup-retention counts only in the configuration file, so {EXPIRES_EARLY}"
        ));
    }
    hazards
}

/// `auto` never raises the version of a cluster.
const fn holds_lower_version(given: MaxClusterVersion, used: MaxClusterVersion) -> bool {
    use MaxClusterVersion::{V3_5, V3_6, V3_7};
    matches!((given, used), (V3_5, V3_6 | V3_7) | (V3_6, V3_7))
}

fn time_kept(flags: &Flags) -> Duration {
    let retention = flags.backup_retention.or_zero();
    if retention.is_zero() { Duration::MAX } else { retention }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Config, Outcome, ParseContext, parse};

    /// `words` are flags and variables.
    fn parsed(words: &str, file: &str) -> Config {
        let (mut arguments, variables): (Vec<_>, Vec<_>) =
            words.split(' ').map(str::to_owned).partition(|it| it.starts_with("--"));
        arguments.insert(0, "etcd".to_owned());
        let pairs = variables.iter().filter_map(|it| it.split_once('='));
        let context = ParseContext {
            variables: pairs.map(|(name, value)| (name.into(), value.into())).collect(),
            default_host: None,
            read_file: &|_| Ok(format!("backup-url: file:///backup\n{file}").into()),
        };
        let Outcome::Start { config, .. } = parse(&arguments, &context) else { panic!("{file}") };
        *config
    }

    #[test]
    fn only_a_unitless_retention_below_a_minute_expires_nothing() {
        for (value, millis, is_ignored) in [
            ("30", 0, true),
            ("2592000", 0, true),
            ("2.592e+6", 0, true),
            ("59999999999", 0, true),
            ("60000000000", 60_000, false),
            ("0", 0, false),
            ("30s", 30_000, false),
            ("2000000ns", 2, false),
        ] {
            let config = parsed("--config-file=f", &format!("backup-retention: {value}"));
            assert_eq!(config.backup_retention, Duration::from_millis(millis), "{value}");
            assert_eq!(config.misspelled_settings.len(), usize::from(is_ignored), "{value}");
        }
    }

    #[test]
    fn an_ignored_setting_is_a_hazard_only_if_it_would_have_prevented_harm() {
        for (beside, file, count) in [
            ("--max-cluster-version=3.6", "", 0),
            ("--max-cluster-version=3.6", "max-cluster-version: 3.7", 1),
            ("ETCD_MAX_CLUSTER_VERSION=3.6", "max-cluster-version: 3.7", 1),
            ("--max-cluster-version=3.6", "max-cluster-version: 3.6", 0),
            ("--max-cluster-version=3.5", "max-cluster-version: 3.6", 1),
            ("--max-cluster-version=3.5", "", 0),
            ("--max-cluster-version=3.7", "", 0),
            ("", "max-cluster-version: 3.7", 0),
            ("", "Max_Cluster_Version: 3.6", 0),
            ("", "backup_retention: 30d\nbackup-retention: 30d", 0),
            ("--backup-retention=30d", "", 1),
            ("ETCD_BACKUP_RETENTION=0", "", 1),
            ("--backup-retention=1d", "", 0),
            ("--backup-retention=30d", "backup-retention: 0", 0),
            ("--backup-retention=30d", "backup-url: ''\nbackup-retention: 30", 0),
            ("", "backup-retension: 30d", 1),
            ("", "backup-retention: 2592000", 1),
            ("", "backup-retention: 2ms", 1),
            ("", "backup-retention: 2s", 0),
            ("--log-level=debug", "snapshot_count: 5", 0),
        ] {
            let hazards = parsed(&format!("--config-file=f {beside}"), file).hazards;
            assert_eq!(hazards.len(), count, "{beside}, {file}: {hazards:?}");
        }
        assert_eq!(
            parsed("--backup-url=file:///backup ETCD_BACKUP_RETENSION=30d", "").hazards.len(),
            1
        );
    }
}
