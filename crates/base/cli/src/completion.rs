//! The `completion` command: shell scripts that complete a program's commands and flags.
//!
//! The scripts are static. Unlike cobra's, they do not call the program while completing. Scripts
//! that were saved from Go's programs do, and [`handle_callback`] serves them.

use std::ffi::OsString;

use clap::{Arg, ArgAction, Command};
use clap_complete::Shell;
use go_format::quote;

use crate::failure::{ERROR, Failure};
use crate::flag::{FlagSpec, HELP, Kind};
use crate::help::usage;
use crate::output::write_out;
use crate::spec::{Arguments, Spec};

const NAME: &str = "completion";

const SHELLS: [(&str, Shell); 4] = [
    ("bash", Shell::Bash),
    ("zsh", Shell::Zsh),
    ("fish", Shell::Fish),
    ("powershell", Shell::PowerShell),
];

/// Declares the command.
pub fn spec() -> Spec {
    Spec {
        name: NAME,
        arguments: "[bash|zsh|fish|powershell]",
        summary: "Prints a shell completion script",
        details: "Prints a shell completion script. To load it, put one of these lines into the \
                  shell's startup file:\n\n  \
                  bash        source <(<program> completion bash)\n  \
                  zsh         source <(<program> completion zsh)    # after compinit\n  \
                  fish        <program> completion fish | source\n  \
                  powershell  <program> completion powershell | Out-String | Invoke-Expression",
        ..Spec::default()
    }
}

/// Prints the script for the program `root` and the shell that `arguments` name.
///
/// # Errors
/// Cobra's message, unless the only argument is a supported shell; or if the write fails.
pub fn run(root: &Spec, arguments: &Arguments) -> Result<(), Failure> {
    let invalid = |message: String| Failure::new(ERROR, message).with_usage(usage(root, &[NAME]));
    let [name] = arguments.positional.as_slice() else {
        let count = arguments.positional.len();
        return Err(invalid(format!("accepts 1 arg(s), received {count}")));
    };
    let Some((_, shell)) = SHELLS.iter().find(|(known, _)| known.as_bytes() == &name[..]) else {
        let name = quote(name);
        let program = root.name;
        return Err(invalid(format!("invalid argument {name} for \"{program} {NAME}\"")));
    };

    let mut script = Vec::new();
    clap_complete::generate(*shell, &mut command(root), root.name, &mut script);
    write_out(&script)
}

/// Prints the candidates for the last word, if `words` are a call from one of cobra's scripts.
pub fn handle_callback(root: &Spec, words: &[OsString]) -> Option<Result<(), Failure>> {
    let [name, before @ .., last] = words else { return None };
    if name != "__complete" && name != "__completeNoDesc" {
        return None;
    }

    let mut spec = root;
    let mut flags = Vec::from_iter(&root.inherited);
    for word in before {
        if let Some(command) = spec.commands.iter().find(|command| word == command.name) {
            spec = command;
            flags.extend(&command.inherited);
        }
    }

    let prefix = last.to_string_lossy();
    let mut lines: Vec<String> = if prefix.starts_with('-') {
        let flags = flags.into_iter().chain(&spec.flags).chain([&HELP]);
        flags.map(|flag| format!("--{}\n", flag.name)).collect()
    } else {
        spec.commands.iter().map(|command| format!("{}\n", command.name)).collect()
    };
    lines.retain(|line| line.starts_with(&*prefix));

    // Cobra's directive: 0 lets the shell offer file names, and 4 does not.
    let directive = if lines.is_empty() { 0 } else { 4 };
    Some(write_out(format!("{}:{directive}\n", lines.concat()).as_bytes()))
}

/// The command as a shell should offer it. The parser's own `Command` has no descriptions, and
/// gives boolean flags an optional value.
fn command(spec: &Spec) -> Command {
    let command = Command::new(spec.name)
        .about(spec.summary)
        .disable_help_flag(true)
        .disable_help_subcommand(true)
        .args(spec.flags.iter().chain([&HELP]).map(argument))
        .args(spec.inherited.iter().map(|flag| argument(flag).global(true)))
        .subcommands(spec.commands.iter().map(command));
    match spec.name {
        NAME => command.arg(Arg::new("shell").value_parser(SHELLS.map(|(name, _)| name))),
        _ if spec.arguments.is_empty() => command,
        _ => command.arg(Arg::new("arguments").num_args(1..)),
    }
}

fn argument(flag: &FlagSpec) -> Arg {
    let argument = Arg::new(flag.name).long(flag.name).short(flag.short).help(flag.help);
    match flag.kind {
        Kind::Bool => argument.action(ArgAction::SetTrue),
        _ if flag.choices.is_empty() => argument,
        _ => argument.value_parser(flag.choices.to_vec()),
    }
}
