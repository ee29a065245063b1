//! Runs a server with a command line and collects its messages.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use harness::LogLine;
use harness::poll::DEADLINE;

use super::Line;

/// Log messages that are unrelated to the flag under test, or that only one server logs.
const IGNORED_MESSAGES: &[&str] = &[
    "Running http and grpc server on single port",
    "it isn't recommended to use default name",
    "--experimental-enable-v2v3 has no effect",
    "use default bcrypt cost instead of the invalid given cost",
    "'data-dir' was empty; using default",
    "--max-snapshots is deprecated",
    "--v2-deprecation is deprecated",
    "advertise client URLs are not set",
    "Detected that checkpointing is enabled without persistence",
    // Many lines override one of the usual flags.
    "is set more than once; only its last value counts",
];

/// Messages below the warning level that are compared anyway.
const NOTICES: &[&str] = &["environment variable"];

/// One of the two servers.
#[derive(Debug)]
pub struct Program {
    path: PathBuf,
    folder: PathBuf,
    file: PathBuf,
}

/// The exit code and the error messages of a run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Outcome {
    pub code: i32,
    pub messages: Vec<String>,
}

impl Program {
    /// The data directory is a regular file in `folder`, so the server exits after checking its
    /// flags.
    pub fn new(path: PathBuf, folder: &Path) -> Self {
        let file = folder.join("file");
        File::create(&file).unwrap();
        Self { path, folder: folder.to_owned(), file }
    }

    /// Runs a command line to completion.
    pub fn run(&self, line: &Line) -> Outcome {
        let command = line.command(&self.path, &self.folder, &self.file);
        let finished = harness::run_within(command, DEADLINE);
        let finished = finished.unwrap_or_else(|error| panic!("{}: {error:#}", line.show()));
        let text =
            (finished.out() + &finished.err()).replace(self.folder.to_str().unwrap(), "$FOLDER");
        Outcome { code: finished.code, messages: messages(&text) }
    }
}

/// Extracts the messages to compare: the first line of unstructured output, or else the log's
/// errors and notices.
pub fn messages(text: &str) -> Vec<String> {
    let mut messages: Vec<String> = Vec::new();
    for line in text.lines().map(LogLine::parse) {
        if line.level == "none" {
            if messages.is_empty() {
                messages.push(without_version(go_message(&line.message)));
            }
            break;
        }
        let is_notice = NOTICES.iter().any(|notice| line.message.contains(notice));
        let is_old_name = line.message.starts_with("--") && line.message.contains("is an old ");
        let is_ignored = IGNORED_MESSAGES.iter().any(|part| line.message.contains(part));
        if !(line.is_warning_or_worse() || is_notice) || is_old_name || is_ignored {
            continue;
        }
        let about = ["variable-name", "variable-value", "environment-variable", "key", "value"];
        let about = about.iter().filter_map(|name| line.fields[*name].as_str());
        let complaint = match line.fields["error"].as_str() {
            Some(error) => go_message(error).to_owned(),
            None => [line.message.as_str()].into_iter().chain(about).collect::<Vec<_>>().join(" "),
        };
        if messages.last() != Some(&complaint) {
            messages.push(complaint);
        }
    }
    messages
}

/// Go's part of a refusal, to which oxetcd appends what it read and what it expected.
pub fn go_message(refusal: &str) -> &str {
    refusal.split("; got \"").next().unwrap_or_default()
}

/// Masks the version number at the start of the `--version` output.
fn without_version(line: &str) -> String {
    match line.strip_prefix("etcd Version: ") {
        Some(_) => "etcd Version".to_owned(),
        None => line.to_owned(),
    }
}

impl Outcome {
    /// The form that is compared and pinned: one message per line, then the exit code.
    pub fn response(&self) -> String {
        let messages: String = self.messages.iter().flat_map(|message| [message, "\n"]).collect();
        format!("{messages}exit code {}", self.code)
    }

    /// Whether the first message reports an unknown flag or environment variable.
    pub fn is_unknown_flag(&self) -> bool {
        let unknown = ["flag provided but not defined", "unrecognized environment variable"];
        self.messages
            .first()
            .is_some_and(|first| unknown.iter().any(|text| first.starts_with(text)))
    }

    /// This outcome with the flag name `from` replaced by `to`.
    pub fn of_flag(&self, from: &str, to: &str) -> Self {
        let variables = (super::values::variable(from), super::values::variable(to));
        let rename = |text: &String| {
            text.replace(&format!("-{from}"), &format!("-{to}")).replace(&variables.0, &variables.1)
        };
        Self { code: self.code, messages: self.messages.iter().map(rename).collect() }
    }
}

impl Line {
    /// The command that runs this line in `folder`.
    pub fn command(&self, program: &Path, folder: &Path, data_dir: &Path) -> Command {
        let mut command = Command::new(program);
        harness::clear_env(&mut command).current_dir(folder);
        command.envs(self.variables.iter().map(|(name, value)| (name, value)));
        let usual = [
            ("name", "m"),
            ("data-dir", data_dir.to_str().unwrap()),
            ("listen-client-urls", "http://127.0.0.1:0"),
            ("advertise-client-urls", "http://127.0.0.1:1"),
            ("listen-peer-urls", "http://127.0.0.1:0"),
        ];
        let has_variable = |flag: &str| {
            let name = super::values::variable(flag);
            self.variables.iter().any(|(other, _)| *other == name)
        };
        for (flag, value) in usual.iter().filter(|_| !self.bare) {
            let is_tried = self.flag.as_ref().is_some_and(|(tried, _)| tried == flag);
            if !(is_tried && has_variable(flag)) {
                command.arg(format!("--{flag}={value}"));
            }
        }
        command.args(&self.arguments);
        command
    }

    /// This line with the flag name `from` replaced by `to`.
    pub fn of_flag(&self, from: &str, to: &str) -> Self {
        let variables = (super::values::variable(from), super::values::variable(to));
        let argument = |text: &String| text.replacen(&format!("--{from}"), &format!("--{to}"), 1);
        let variable = |(name, value): &(String, String)| {
            let name = if *name == variables.0 { &variables.1 } else { name };
            (name.clone(), value.clone())
        };
        Self {
            arguments: self.arguments.iter().map(argument).collect(),
            variables: self.variables.iter().map(variable).collect(),
            ..self.clone()
        }
    }
}
