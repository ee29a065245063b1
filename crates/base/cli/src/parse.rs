//! Parses a command line into a command and its arguments. clap does the parsing; the error
//! messages are those of pflag and cobra.

use bytes::Bytes;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use go_format::strconv::{parse_bool, parse_int, parse_uint};
use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt, OsStringExt};

use super::flag::{FlagSpec, HELP, Kind};
use super::help::usage;
use super::spec::{Arguments, Given, Spec};
use crate::failure::{ERROR, Failure};
use go_format::quote;

/// The clap argument that collects the positional arguments.
const POSITIONAL: &str = "\0positional";

/// A successfully parsed command line.
#[derive(Debug)]
pub struct Parsed<'a> {
    /// The subcommand names below the root; empty for the root itself.
    pub path: Vec<&'static str>,
    /// The spec of the last command in `path`.
    pub spec: &'a Spec,
    /// Whether `--help` or `-h` was given.
    pub help: bool,
    /// The command's flags and positional arguments.
    pub arguments: Arguments,
}

/// Parses a command line.
///
/// # Errors
/// The message that pflag or cobra would print, with the command's usage.
pub fn parse(root: &Spec, words: Vec<OsString>) -> Result<Parsed<'_>, Failure> {
    let usage_path = path_of(root, &words);
    let last_word = words.last().cloned().unwrap_or_default();

    let program = OsString::from(root.name);
    let words = commands_first(root, words);
    let matches = build(root).try_get_matches_from(std::iter::once(program).chain(words));
    let matches = matches.map_err(|error| {
        let word = error.get(ContextKind::InvalidArg).map(ToString::to_string).unwrap_or_default();
        let hint = match word.strip_prefix("--") {
            Some(name) if error.kind() == ErrorKind::UnknownArgument => {
                crate::suggest::flag(root, &usage_path, name)
            }
            _ => None,
        };
        Failure::new(ERROR, explain(&error, &last_word.to_string_lossy()))
            .with_usage(usage(root, &usage_path))
            .with_hint(hint)
    })?;

    // Descend to the last subcommand. `--help` may have been given at any level.
    let mut spec = root;
    let mut matches = &matches;
    let mut help = matches.get_flag("help");
    let mut path = Vec::new();
    let mut flags = root.inherited.clone();
    while let Some((name, below)) = matches.subcommand() {
        spec = spec.command(name).expect("clap knows the declared commands only");
        matches = below;
        help |= matches.get_flag("help");
        path.push(spec.name);
        flags.extend(&spec.inherited);
    }
    flags.extend(&spec.flags);

    let arguments =
        collect(&flags, matches).map_err(|failure| failure.with_usage(usage(root, &path)))?;
    Ok(Parsed { path, spec, help, arguments })
}

/// Moves the command names in front of the flags, since cobra accepts a command's flags before its
/// name: `gateway --endpoints=a:1 start`. As in cobra, a flag without `=` takes the next word unless
/// it is a boolean of a command that has been named so far.
fn commands_first(root: &Spec, mut words: Vec<OsString>) -> Vec<OsString> {
    let mut spec = root;
    let mut known = vec![HELP];
    let mut named = 0;
    let mut next = 0;
    known.extend(&root.inherited);

    while let Some(word) = words.get(next).map(|word| word.to_string_lossy()) {
        let is_named = |flag: &FlagSpec| {
            word.strip_prefix("--") == Some(flag.name)
                || flag.short.is_some_and(|short| word == format!("-{short}"))
        };
        if let Some(command) = spec.command(&word) {
            spec = command;
            known.extend(&command.inherited);
            // Move the name to just after the earlier command names.
            words[named..=next].rotate_right(1);
            named += 1;
        } else if !word.starts_with('-') || word == "-" || word == "--" {
            break;
        } else if !word.contains('=') && (word.starts_with("--") || word.len() == 2) {
            let is_boolean = known.iter().any(|flag| flag.kind == Kind::Bool && is_named(flag));
            if !is_boolean {
                next += 1;
            }
        }
        next += 1;
    }
    words
}

/// The command path that `words` name, used to print the usage after a parse error.
fn path_of(root: &Spec, words: &[OsString]) -> Vec<&'static str> {
    let mut spec = root;
    let mut path = Vec::new();
    for word in words {
        let Some(next) = word.to_str().and_then(|word| spec.command(word)) else { continue };
        path.push(next.name);
        spec = next;
    }
    path
}

fn build(spec: &Spec) -> Command {
    let help = Arg::new("help").long("help").short('h').action(ArgAction::SetTrue);
    let positional = Arg::new(POSITIONAL).num_args(0..).action(ArgAction::Append);
    let mut command = Command::new(spec.name)
        .aliases(spec.abbreviations)
        .disable_help_flag(true)
        .disable_help_subcommand(true)
        .disable_version_flag(true)
        .infer_subcommands(true)
        .args_override_self(true)
        .arg(help)
        .arg(positional.value_parser(value_parser!(OsString)));

    for flag in &spec.flags {
        command = command.arg(argument(flag));
    }
    for flag in &spec.inherited {
        command = command.arg(argument(flag).global(true));
    }
    command.subcommands(spec.commands.iter().map(build))
}

fn argument(flag: &FlagSpec) -> Arg {
    let mut argument = Arg::new(flag.name).long(flag.name).value_parser(value_parser!(OsString));
    if let Some(short) = flag.short {
        argument = argument.short(short);
    }
    match flag.kind {
        Kind::Bool => argument
            .num_args(0..=1)
            .require_equals(true)
            .default_missing_value("true")
            .action(ArgAction::Set),
        Kind::Texts => argument.num_args(1).allow_hyphen_values(true).action(ArgAction::Append),
        _ => argument.num_args(1).allow_hyphen_values(true).action(ArgAction::Set),
    }
}

/// Extracts the flag values and positional arguments, and validates the flag values.
fn collect(flags: &[FlagSpec], matches: &ArgMatches) -> Result<Arguments, Failure> {
    let bytes = |value: &OsString| Bytes::from(value.clone().into_vec());
    let mut given = BTreeMap::new();
    for flag in flags {
        let values: Vec<Bytes> = match matches.get_many::<OsString>(flag.name) {
            Some(values) => values.map(bytes).collect(),
            None => Vec::new(),
        };
        for value in &values {
            if flag.needs_utf8 {
                utf8(value, &format!("the value of --{}", flag.name))?;
            }
            check(flag, &String::from_utf8_lossy(value))
                .map_err(|message| Failure::new(ERROR, message))?;
        }

        let changed = !values.is_empty();
        let values =
            if changed { values } else { vec![Bytes::from_static(flag.default.as_bytes())] };
        given.insert(flag.name, Given { values, changed });
    }

    let positional = matches.get_many::<OsString>(POSITIONAL);
    let positional = positional.map(|values| values.map(bytes).collect()).unwrap_or_default();
    Ok(Arguments { flags: given, positional })
}

/// Converts input that must be text. The message names `subject`, and omits the bytes, which may be
/// a password.
///
/// # Errors
/// If `bytes` are not UTF-8.
pub fn utf8(bytes: &[u8], subject: &str) -> Result<String, Failure> {
    String::from_utf8(bytes.to_vec())
        .map_err(|_| Failure::arguments(format!("{subject} is not valid UTF-8")))
}

/// Validates a value against the flag's kind. The error text is pflag's.
pub(super) fn check(flag: &FlagSpec, value: &str) -> Result<(), String> {
    let checked = match flag.kind {
        Kind::Bool => parse_bool(value).map(drop),
        Kind::Int => parse_int(value, 0).map(drop),
        Kind::Uint => parse_uint(value, 0).map(drop),
        Kind::Duration => go_format::parse_duration(value).map(drop),
        Kind::Text | Kind::Texts => Ok(()),
    };
    checked.map_err(|why| {
        let name = match flag.short {
            Some(short) => format!("-{short}, --{}", flag.name),
            None => format!("--{}", flag.name),
        };
        format!("invalid argument {} for \"{name}\" flag: {why}", quote(value.as_bytes()))
    })
}

/// Translates a clap error to pflag's message. `last` is the last word of the command line, which
/// is the flag at fault if a value is missing.
fn explain(error: &clap::Error, last: &str) -> String {
    let Some(ContextValue::String(argument)) = error.get(ContextKind::InvalidArg) else {
        return error.to_string();
    };
    // clap appends the value's name to the flag.
    let name = argument.split([' ', '=', '[']).next().unwrap_or_default();
    match error.kind() {
        ErrorKind::UnknownArgument if name.starts_with("--") => format!("unknown flag: {name}"),
        ErrorKind::UnknownArgument => {
            let short = name.chars().nth(1).unwrap_or('-');
            format!("unknown shorthand flag: {} in {name}", quote_character(short))
        }
        _ if last.starts_with('-') && !last.starts_with("--") => {
            let short = last.chars().next_back().unwrap_or('-');
            format!("flag needs an argument: {} in {last}", quote_character(short))
        }
        _ => format!("flag needs an argument: {name}"),
    }
}

fn quote_character(character: char) -> String {
    let quoted = quote(OsStr::new(&character.to_string()).as_bytes());
    format!("'{}'", quoted.trim_matches('"'))
}

#[cfg(test)]
#[path = "parse_test.rs"]
mod tests;
