//! Checks the help of the commands and flags that oxetcd adds to one of Go's programs.

use crate::{Spec, help, parse};

/// Lists what the help lacks, for a program's tests. A command that Go lacks needs an example, every
/// example must parse, and a flag that is added to one of Go's commands must be marked.
///
/// `go` has Go's commands and flags as pairs, such as `("txn", "--interactive,-i")`.
pub fn help_omissions(root: &Spec, go: &[(&str, &str)]) -> Vec<String> {
    let mut omissions = Vec::new();
    let mut pending = vec![(Vec::<&str>::new(), root)];
    while let Some((path, spec)) = pending.pop() {
        let name = if path.is_empty() { "(global)".to_owned() } else { path.join(" ") };
        let rows = go.iter().filter(|(command, _)| *command == name);
        let go_flags: Vec<&str> = rows.filter_map(|(_, flag)| flag.split(',').next()).collect();
        let is_in_go = !go_flags.is_empty();

        if !is_in_go && spec.is_runnable() && spec.examples.is_empty() {
            omissions.push(format!("{name} has no example"));
        }
        let is_group_in_go = go.iter().any(|(command, _)| command.starts_with(&name));
        if !spec.is_runnable() && spec.is_strict == is_group_in_go {
            omissions.push(format!("{name} must be strict exactly if Go lacks it"));
        }

        for flag in spec.flags.iter().chain(&spec.inherited) {
            let is_added = is_in_go && !go_flags.contains(&format!("--{}", flag.name).as_str());
            if is_added && !flag.help.ends_with("(oxetcd only)") {
                omissions.push(format!("{name} --{} is not marked", flag.name));
            }
        }

        for example in spec.examples {
            let words = example.split(' ').skip(1).map(Into::into).collect();
            let is_valid = parse(root, words).is_ok_and(|parsed| parsed.path == path);
            if !is_valid || !help(root, &path).contains(example) {
                omissions.push(format!("{name} does not accept or show `{example}`"));
            }
        }

        for command in &spec.commands {
            pending.push((path.iter().copied().chain([command.name]).collect(), command));
        }
    }
    omissions
}
