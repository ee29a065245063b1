//! `ETCD_*` variables: each sets the flag of the same name, unless an argument sets it.

use crate::config::Flags;
use crate::flag::Flag;
use crate::notice::Notice;
use crate::refusal::explain;
use crate::{Error, RootPassword};
use display::redact_setting;
use go_format::quote;
use std::collections::BTreeSet;

const PREFIX: &str = "ETCD_";

/// Sets flags from variables, in the order of the flags' names. Returns the notices to log.
///
/// # Errors
/// If a value is invalid for its flag (the last such error is returned), or an argument already
/// sets a variable's flag.
pub fn apply(
    flags: &mut Flags,
    variables: &[(String, String)],
) -> Result<Vec<Notice>, (Vec<Notice>, Error)> {
    let mut notices = Vec::new();
    let given = flags.set_flags().filter(|flag| flag.has_variable());
    let given: BTreeSet<String> = given.map(|flag| flag.variable()).collect();

    let mut used = BTreeSet::new();
    let mut fault = None;
    for flag in crate::flag::all().filter(|flag| flag.has_variable()) {
        let name = flag.variable();
        if given.contains(&name) {
            continue;
        }
        let Some(value) = value(variables, &name).filter(|value| !value.is_empty()) else {
            continue;
        };

        // As a flag, `ETCD_VERSION` would print the version and exit.
        if flag.name == "version" {
            notices.push(Notice::SpecialVariable { value: redact_setting(flag.name, value) });
            used.insert(name);
            continue;
        }

        let shown = redact_setting(flag.name, value);
        // Generated files still have Go 3.5's default, so the variable accepts it. The flag refuses
        // it, as in Go 3.7.
        let is_old_default = flag.name == Flag::v2_deprecation.name && value == "not-yet";
        let value = if is_old_default { "write-only" } else { value };
        match flags.set(flag, value) {
            Ok(()) => notices.push(Notice::VariableUsed { name: name.clone(), value: shown }),
            Err(error) => {
                let text = format!("invalid value {} for {name}: {error}", quote(&shown));
                fault = Some(Error::Invalid(explain(text, &shown, &flag.kind.expected())));
            }
        }
        used.insert(name);
    }

    for (name, value) in variables.iter().filter(|(name, _)| !used.contains(name)) {
        if given.contains(name) {
            return Err((notices, Error::ConflictingVariable { name: name.clone() }));
        }
        if RootPassword::VARIABLES.contains(&name.as_str()) {
            let value = redact_setting(name, value);
            notices.push(Notice::VariableUsed { name: name.clone(), value });
        } else if name.starts_with(PREFIX) {
            let value = redact_setting(name, value);
            notices.push(Notice::VariableUnknown { variable: format!("{name}={value}") });
        }
    }

    match fault {
        Some(fault) => Err((notices, fault)),
        None => Ok(notices),
    }
}

/// The value of a variable. As in Go, the first of several with the same name counts.
pub fn value<'a>(variables: &'a [(String, String)], name: &str) -> Option<&'a str> {
    variables.iter().find(|(other, _)| other == name).map(|(_, value)| value.as_str())
}
