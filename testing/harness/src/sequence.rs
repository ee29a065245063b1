//! A script of `etcdctl` commands, one per line, and the outcome of each.
//!
//! A line is split into words as in a shell (`"..."` with `\n`, `\t`, `\"`, `\\`, `\xNN`; `'...'`
//! verbatim; `$NAME`), with these additions:
//!
//! - leading `NAME=value` words set the command's environment;
//! - a trailing `< "text"` is its standard input;
//! - a leading `[...]` holds settings: `save=NAME` saves the first id in the output as `$NAME`;
//!   `mask=a,b` adds masks; `lines=N` waits for N lines of output and then interrupts the command,
//!   for commands that do not exit; `after=N` waits for N lines before the commands after `|` run;
//! - `a | b | c` runs b and c while a is running; each may have its own `[lines=N]`;
//! - `!restart` stops the server with SIGTERM and restarts it with the flags that follow; `!kill`
//!   restarts it after SIGKILL.
//!
//! `#` starts a comment line. `$TMP` is the run's temporary directory, `$ENDPOINT` the server's
//! address.

mod line;
mod runner;

pub use line::Command;
pub use runner::Outcome;

use crate::server::{Server, ServerOptions};
use crate::{Folder, Masks, Port};
use anyhow::{Context, Result};
use line::{Action, Line};
use runner::Runner;
use std::path::Path;

/// A parsed script.
#[derive(Clone, Debug)]
pub struct Sequence {
    lines: Vec<Line>,
}

impl Sequence {
    /// Parses a script.
    ///
    /// # Errors
    /// If a line is malformed; the error names the line.
    pub fn parse(text: &str) -> Result<Self> {
        let mut lines = Vec::new();
        for (position, text) in text.lines().enumerate() {
            let number = position + 1;
            let text = text.trim();
            if text.is_empty() || text.starts_with('#') {
                continue;
            }
            lines
                .push(Line::parse(number, text).with_context(|| format!("line {number}: {text}"))?);
        }
        Ok(Self { lines })
    }

    /// The number of `etcdctl` commands, including concurrent ones.
    #[must_use]
    pub fn command_count(&self) -> usize {
        self.lines.iter().map(Line::command_count).sum()
    }

    /// Starts a server on the given ports and runs all commands against it.
    ///
    /// # Errors
    /// If the server does not start or a command cannot be run at all. A command that fails is an
    /// ordinary outcome.
    pub fn run(
        &self,
        server: &Path,
        etcdctl: &Path,
        client: &Port,
        peer: &Port,
    ) -> Result<Vec<Outcome>> {
        let folder = Folder::new("sequence")?;
        let mut options = ServerOptions {
            program: server.to_owned(),
            name: "m1".to_owned(),
            data_dir: folder.path().join("data"),
            log: folder.path().join("log"),
            arguments: Vec::new(),
            variables: Vec::new(),
        };
        let temporary = folder.path().join("files");
        std::fs::create_dir(&temporary).context("make a folder")?;
        let mut server = Some(Server::start(&options, client, peer)?);
        // Masked before lines are sorted, so that their order does not depend on the port numbers.
        let mut masks = Masks::default();
        for (port, name) in [(client, "client"), (peer, "peer")] {
            let address = format!("127.0.0.1:{}", port.number());
            masks.replace(&address, &format!("127.0.0.1:<{name} port>"));
        }
        let mut runner = Runner::new(etcdctl, client, &temporary, masks);
        let mut outcomes = Vec::new();
        for line in &self.lines {
            let done = match &line.action {
                Action::Run(command) => runner.run(line.number, command),
                Action::Restart(arguments) => {
                    options.arguments.clone_from(arguments);
                    restart(&mut server, &options, client, peer, Server::terminate)
                }
                Action::Kill => restart(&mut server, &options, client, peer, Server::kill),
            };
            outcomes.extend(done.with_context(|| format!("line {}: {}", line.number, line.text))?);
        }
        Ok(outcomes)
    }
}

/// Stops the server and starts it again on the same data directory.
fn restart<T>(
    server: &mut Option<Server>,
    options: &ServerOptions,
    client: &Port,
    peer: &Port,
    stop: impl FnOnce(Server) -> Result<T>,
) -> Result<Vec<Outcome>> {
    stop(server.take().context("the server runs")?)?;
    *server = Some(Server::start(options, client, peer)?);
    Ok(Vec::new())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_count_includes_concurrent_commands() {
        let text = "# x\n\nput a 1\n!restart\n[lines=2] watch a | put a 2 | del a\n";
        let sequence = Sequence::parse(text).unwrap();
        assert_eq!(sequence.command_count(), 4);
        let error = Sequence::parse("put a\nput \"b").unwrap_err();
        assert!(format!("{error:#}").starts_with("line 2: "), "{error:#}");
    }
}
