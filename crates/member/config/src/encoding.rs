//! Refuses flags and variables that are not UTF-8.
//!
//! [`parse`](crate::parse) takes text. A changed or dropped value could name another directory, from
//! which the member would serve an empty store.

use std::ffi::{OsStr, OsString};

use crate::flag::{self, Flag, Status};
use crate::{Error, RootPassword};

/// The settings that decide where a member keeps its data.
const LOCATING: [&str; 5] = [
    Flag::config_file.name,
    Flag::data_dir.name,
    Flag::name.name,
    Flag::wal_dir.name,
    Flag::work_dir.name,
];

/// A flag or a variable that is set.
struct Setting<'a> {
    flag: &'static Flag,
    /// `--data-dir` or `ETCD_DATA_DIR`.
    spelling: String,
    /// The value, or the whole argument if that includes the value.
    word: &'a OsStr,
}

/// Checks that each setting which takes effect is UTF-8. The first argument is the program's name.
///
/// # Errors
/// [`Error::Invalid`] with the names of the settings. It omits their values, which may be secret.
pub fn check_encoding(
    arguments: &[OsString],
    variables: &[(OsString, OsString)],
) -> Result<(), Error> {
    // A dropped password would leave a new cluster open.
    for name in RootPassword::VARIABLES {
        if variables.iter().any(|(other, value)| other == name && value.to_str().is_none()) {
            return Err(Error::Invalid(format!("the value of {name} is not valid UTF-8")));
        }
    }

    let mut settings = in_arguments(arguments);
    settings.extend(in_variables(variables));

    // A configuration file replaces all other settings, and its flag replaces its variable.
    let is_file = |it: &&Setting<'_>| it.flag.name == Flag::config_file.name;
    let effective: Vec<&Setting<'_>> = match settings.iter().find(is_file) {
        Some(file) => vec![file],
        None => settings.iter().filter(|it| has_effect(it.flag)).collect(),
    };
    let invalid: Vec<_> = effective.into_iter().filter(|it| it.word.to_str().is_none()).collect();
    if invalid.is_empty() {
        return Ok(());
    }

    let names: Vec<&str> = invalid.iter().map(|it| it.spelling.as_str()).collect();
    let mut message = format!("the value of {} is not valid UTF-8", names.join(" and of "));
    if invalid.iter().any(|it| LOCATING.contains(&it.flag.name)) {
        message.push_str("; for a path, use a symbolic link with a UTF-8 name");
    }
    Err(Error::Invalid(message))
}

fn has_effect(flag: &Flag) -> bool {
    !matches!(flag.status, Status::GoOnly | Status::Ignored) && flag.name != Flag::version.name
}

/// The flags that have a value, up to the first argument that the parser refuses or stops at.
fn in_arguments(arguments: &[OsString]) -> Vec<Setting<'_>> {
    let mut settings = Vec::new();
    let mut words = arguments.iter().skip(1);
    while let Some(argument) = words.next() {
        let text = argument.to_string_lossy();
        let (name, value) = match text.split_once('=') {
            Some((name, value)) => (name, Some(value)),
            None => (&*text, None),
        };
        let Some(flag) = flag::named(name.trim_start_matches('-')) else { break };

        let word = match value {
            None if !flag.kind.is_switch() => words.next().filter(|word| !word.is_empty()),
            None | Some("") => None,
            Some(_) => Some(argument),
        };
        if let Some(word) = word {
            settings.push(Setting { flag, spelling: format!("--{}", flag.name), word });
        }
    }
    settings
}

/// The variables that set a flag. An empty one counts as unset.
fn in_variables(variables: &[(OsString, OsString)]) -> impl Iterator<Item = Setting<'_>> {
    flag::all().filter_map(|flag| {
        let spelling = flag.variable();
        let (_, word) = variables.iter().find(|(name, _)| *name == *spelling)?;
        (!word.is_empty()).then_some(Setting { flag, spelling, word })
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::ffi::OsStringExt as _;

    use super::*;

    /// `#` stands for a byte that is not UTF-8.
    fn word(text: &str) -> OsString {
        OsString::from_vec(text.bytes().map(|it| if it == b'#' { 0xe9 } else { it }).collect())
    }

    #[test]
    fn only_settings_that_take_effect_are_refused() {
        for (line, variable, refused) in [
            ("etcd --data-dir=a#", "A=a", Some("--data-dir")),
            ("etcd --debug -wal-dir # --name=#", "A=a", Some("--wal-dir and of --name")),
            ("etcd", "ETCD_CERT_FILE=#", Some("ETCD_CERT_FILE")),
            ("etcd --name=#", "ETCD_CONFIG_FILE=#", Some("ETCD_CONFIG_FILE")),
            ("etcd --config-file= --name=#", "ETCD_CONFIG_FILE=", Some("--name")),
            ("etcd --config-file=a --name=#", "ETCD_DATA_DIR=#", None),
            ("etcd --config-file a", "ETCD_CONFIG_FILE=#", None),
            ("/#/etcd --name=é", "ETCD_UNKNOWN=#", None),
            ("etcd", "ETCD_VERSION=#", None),
        ] {
            let arguments: Vec<OsString> = line.split(' ').map(word).collect();
            let (name, value) = variable.split_once('=').unwrap();
            let checked = check_encoding(&arguments, &[(word(name), word(value))]);
            let error = checked.err().map(|error| error.to_string());
            let names = error.as_deref().and_then(|text| {
                Some(text.strip_prefix("the value of ")?.split_once(" is not valid UTF-8")?.0)
            });
            assert_eq!(names, refused, "{variable} {line}: {error:?}");
        }
    }
}
