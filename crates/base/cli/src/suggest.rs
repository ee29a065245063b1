//! Suggestions for a mistyped command or flag.

use crate::Spec;
use crate::failure::Failure;

/// A typo is at most this edit distance from the intended word, as in cobra.
const DISTANCE_MAX: usize = 2;

/// Words that different groups use for the same action.
const SYNONYMS: [&[&str]; 3] = [
    &["del", "delete", "remove", "revoke", "rm"],
    &["list", "ls", "show", "status"],
    &["add", "create", "grant", "new"],
];

fn closest<'a>(word: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let (distance, name) = names.map(|name| (strsim::osa_distance(word, name), name)).min()?;
    (distance <= DISTANCE_MAX.min(word.len() / 3)).then_some(name)
}

/// The failure for a `word` that is no subcommand of `group`, whose command line is `line`.
pub fn unknown_command(code: u8, line: &str, group: &Spec, word: &str) -> Failure {
    let names = || group.commands.iter().map(|command| command.name);
    let synonyms = SYNONYMS.into_iter().find(|all| all.contains(&word)).unwrap_or_default();
    let own = names().find(|name| synonyms.contains(name)).or_else(|| closest(word, names()));
    let hint = match (group.elsewhere.iter().find(|(other, _)| *other == word), own) {
        (Some((_, other)), _) => format!("Did you mean `{other}`?"),
        (None, Some(name)) => format!("Did you mean `{line} {name}`?"),
        (None, None) => format!("The commands are {}.", Vec::from_iter(names()).join(", ")),
    };
    Failure::new(code, format!("unknown command {word:?} for {line:?}")).with_hint(Some(hint))
}

/// The hint for an unknown long flag of the command at `path`.
pub(crate) fn flag(root: &Spec, path: &[&str], name: &str) -> Option<String> {
    let mut spec = root;
    let mut flags = root.inherited.clone();
    for command in path {
        spec = spec.command(command)?;
        flags.extend(&spec.inherited);
    }
    let found = closest(name, flags.iter().chain(&spec.flags).map(|flag| flag.name))?;
    (found != name).then(|| format!("Did you mean --{found}?"))
}
