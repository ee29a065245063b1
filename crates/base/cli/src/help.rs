//! Help texts in cobra's layout.

use std::fmt::Write as _;

use super::flag::{FlagSpec, HELP, Kind};
use super::spec::Spec;
use crate::failure::{ERROR, Failure};
use crate::{Parsed, errln, unknown_command, write_out};

/// Handles a command line that runs no command: `--help`, `help`, a group without a subcommand, or
/// an unknown command. Returns `None` for any other command line.
pub fn handle_help(root: &Spec, parsed: &Parsed<'_>) -> Option<Result<(), Failure>> {
    let arguments = &parsed.arguments;
    let unknown = || {
        let line = [&[root.name], &parsed.path[..]].concat().join(" ");
        unknown_command(ERROR, &line, parsed.spec, &arguments.argument(0))
    };
    Some(match parsed.path.as_slice() {
        path if parsed.help => print_help(root, path),
        [] if !arguments.positional.is_empty() => {
            Err(unknown().with_usage(format!("Run '{} --help' for usage.", root.name)))
        }
        ["help"] => {
            let topic: Vec<String> =
                (0..arguments.positional.len()).map(|at| arguments.argument(at)).collect();
            print_help(root, &topic.iter().map(String::as_str).collect::<Vec<_>>())
        }
        _ if parsed.spec.is_runnable() => return None,
        path if arguments.positional.is_empty() || arguments.argument(0) == "help" => {
            print_help(root, path)
        }
        _ if parsed.spec.is_strict => Err(unknown()),
        // Go's groups exit with 0 here, so the error is printed but not returned.
        path => print_help(root, path).inspect(|()| _ = unknown().report()),
    })
}

fn print_help(root: &Spec, path: &[&str]) -> Result<(), Failure> {
    if path.iter().try_fold(root, |spec, name| spec.command(name)).is_none() {
        errln!("Unknown help topic [`{}`]", path.join(" "));
        errln!("{}", usage(root, &[]));
        return Ok(());
    }
    write_out(format!("{}\n", help(root, path)).as_bytes())
}

/// Whether the global flags are listed by a command of their own instead of in every usage.
fn has_options_command(root: &Spec) -> bool {
    root.command("options").is_some()
}

/// The help of the command at `path`: its description and usage.
pub fn help(root: &Spec, path: &[&str]) -> String {
    let spec = find(root, path);
    let about = if spec.details.is_empty() { spec.summary } else { spec.details };
    let text = format!("{}\n\n{}", about.trim(), usage(root, path).trim_end());
    if !has_options_command(root) {
        return text;
    }
    format!(
        "{text}\nUse \"{} options\" for a list of global command-line options \
         (applies to all commands).",
        root.name
    )
}

/// The usage of the command at `path`: its syntax, examples, subcommands and flags.
pub fn usage(root: &Spec, path: &[&str]) -> String {
    let spec = find(root, path);
    let full = std::iter::once(root.name).chain(path.iter().copied());
    let full = full.collect::<Vec<_>>().join(" ");

    let mut out = String::from("Usage:\n");
    if spec.is_runnable() {
        let arguments = spec.arguments;
        let space = if arguments.is_empty() { "" } else { " " };
        out.push_str(&format!("  {full}{space}{arguments} [flags]\n"));
    }
    if !spec.commands.is_empty() {
        out.push_str(&format!("  {full} [command]\n"));
    }

    if !spec.examples.is_empty() {
        out.push_str(&format!("\nExamples:\n  {}\n", spec.examples.join("\n  ")));
    }
    out.push_str(&command_lists(spec));

    let mut flags = spec.flags.clone();
    if !path.is_empty() || !has_options_command(root) {
        flags.push(HELP);
        flags.extend(&spec.inherited);
        out.push_str(&format!("\nFlags:\n{}", list(&flags)));
        // With an `options` command, the root's flags are listed only there.
        let ancestors = usize::from(has_options_command(root))..path.len();
        let above: Vec<FlagSpec> =
            ancestors.flat_map(|end| find(root, &path[..end]).inherited.clone()).collect();
        if !above.is_empty() {
            out.push_str(&format!("\nGlobal Flags:\n{}", list(&above)));
        }
    }

    if !spec.commands.is_empty() {
        out.push_str(&format!("\nUse \"{full} [command] --help\" for more about a command.\n"));
    }
    out
}

/// The subcommands under their headings, and then those that have none.
fn command_lists(spec: &Spec) -> String {
    let names = || spec.commands.iter().map(|command| command.name);
    let width = names().map(str::len).max().unwrap_or(0).max(11);
    let has_heading = |name: &&str| spec.headings.iter().any(|(_, names)| names.contains(name));
    let rest = Vec::from_iter(names().filter(|name| !has_heading(name)));
    let last = if spec.headings.is_empty() { "Available Commands" } else { "Other Commands" };

    let mut out = String::new();
    for (heading, names) in spec.headings.iter().copied().chain([(last, &rest[..])]) {
        if !names.is_empty() {
            out.push_str(&format!("\n{heading}:\n"));
        }
        for command in names.iter().filter_map(|name| spec.command(name)) {
            out.push_str(&format!("  {:<width$} {}\n", command.name, command.summary));
        }
    }
    out
}

/// The output of `etcdctl options`: the list of global flags.
pub fn options(root: &Spec) -> String {
    format!("The following options can be passed to any command:\n\n{}", list(&root.inherited))
}

fn find<'a>(root: &'a Spec, path: &[&str]) -> &'a Spec {
    path.iter().fold(root, |spec, name| spec.command(name).unwrap_or(spec))
}

fn list(flags: &[FlagSpec]) -> String {
    let mut flags = flags.to_vec();
    flags.sort_by_key(|flag| flag.name);
    let heads: Vec<String> = flags.iter().map(head).collect();
    let width = heads.iter().map(String::len).max().unwrap_or(0);

    let mut out = String::new();
    for (flag, head) in flags.iter().zip(heads) {
        let default = match flag.kind {
            _ if flag.default.is_empty() => String::new(),
            Kind::Text => format!(" (default \"{}\")", flag.default),
            Kind::Texts => format!(" (default [{}])", flag.default),
            _ => format!(" (default {})", flag.default),
        };
        writeln!(out, "{head:<width$}   {}{default}", flag.help)
            .expect("writing to a string cannot fail");
    }
    out
}

fn head(flag: &FlagSpec) -> String {
    let kind = match flag.kind {
        Kind::Bool => "",
        Kind::Int => " int",
        Kind::Uint => " uint",
        Kind::Duration => " duration",
        Kind::Text => " string",
        Kind::Texts => " strings",
    };
    match flag.short {
        Some(short) => format!("  -{short}, --{}{kind}", flag.name),
        None => format!("      --{}{kind}", flag.name),
    }
}
