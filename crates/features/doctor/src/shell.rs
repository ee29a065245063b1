//! Shell commands for remedies. Names, URLs and paths are untrusted, so each is quoted.

use std::collections::BTreeSet;
use std::fmt::Display;

use display::shell_word;

use crate::{Facts, Member, State};

/// Shell commands, and the server flags that they set.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Commands {
    /// One command on each line. `...` stands for a member's other flags.
    pub text: String,
    /// Whether one of the commands starts a member.
    pub(crate) starts_member: bool,
    /// The names of the flags with which members are started.
    pub(crate) flags: BTreeSet<String>,
}

impl Commands {
    /// A command that starts no member.
    pub(crate) fn plain(text: impl Into<String>) -> Self {
        Self { text: text.into(), ..Self::default() }
    }
}

/// A flag of `etcd`.
#[derive(Clone)]
pub(crate) struct Flag {
    name: String,
    /// As on a command line.
    text: String,
}

impl Flag {
    /// The caller quotes any untrusted part of the value.
    pub(crate) fn new(name: &str, quoted_value: impl Display) -> Self {
        Self { name: name.to_owned(), text: format!("--{name}={quoted_value}") }
    }

    pub(crate) fn without_value(name: &str) -> Self {
        Self { name: name.to_owned(), text: format!("--{name}") }
    }
}

/// The command line of any member, with `flags`.
pub(crate) fn etcd(flags: &[Flag]) -> Commands {
    let mut words = vec!["etcd"];
    words.extend(flags.iter().map(|flag| flag.text.as_str()));
    words.push("...");

    let flags = flags.iter().map(|flag| flag.name.clone()).collect();
    Commands { text: words.join(" "), starts_member: true, flags }
}

/// The distinct commands, one on each line.
pub(crate) fn lines(commands: impl IntoIterator<Item = Commands>) -> Commands {
    let mut distinct = Vec::new();
    let mut starts_member = false;
    let mut flags = BTreeSet::new();
    for command in commands {
        if !distinct.contains(&command.text) {
            distinct.push(command.text);
        }
        starts_member |= command.starts_member;
        flags.extend(command.flags);
    }
    Commands { text: distinct.join("\n"), starts_member, flags }
}

impl Facts {
    /// An `etcdctl` command that reaches this cluster.
    pub(crate) fn etcdctl(&self, words: &str) -> Commands {
        self.etcdctl_at(self.endpoint.as_deref(), words)
    }

    /// An `etcdctl` command that also reaches the members that the member list does not lead to.
    pub(crate) fn etcdctl_for_all(&self, words: &str) -> Commands {
        self.etcdctl_also_at(None, words)
    }

    /// Like [`etcdctl_for_all`](Self::etcdctl_for_all), with one further endpoint.
    pub(crate) fn etcdctl_also_at(&self, further: Option<&str>, words: &str) -> Commands {
        let endpoints = self.endpoint.as_deref().map(|first| {
            let others = self.members.iter().filter(|it| !it.info.client_urls.is_empty());
            let others = others.filter_map(Member::unadvertised_endpoint).chain(further);
            Vec::from_iter([first].into_iter().chain(others.filter(|it| *it != first))).join(",")
        });
        self.etcdctl_at(endpoints.as_deref(), words)
    }

    /// An `etcdctl` command for `endpoint` alone, even if the shell's variables select others.
    pub(crate) fn etcdctl_only_at(&self, endpoint: &str, words: &str) -> Commands {
        if self.endpoint.is_some() {
            return self.etcdctl_at(Some(endpoint), words);
        }
        let no_discovery = if self.has_discovery_variable { "ETCDCTL_DISCOVERY_SRV= " } else { "" };
        let command = self.etcdctl(words).text;
        Commands::plain(format!(
            "{no_discovery}ETCDCTL_ENDPOINTS={} {command}",
            shell_word(endpoint)
        ))
    }

    /// One line of `etcdctl` commands, which stops at the first failure.
    pub(crate) fn etcdctl_steps(&self, steps: &[&str]) -> Commands {
        let commands = Vec::from_iter(steps.iter().map(|words| self.etcdctl(words).text));
        Commands::plain(commands.join(" && "))
    }

    /// The argument for the member `id` in a command: its name if that is unambiguous, or else its ID.
    pub(crate) fn argument(&self, id: u64) -> String {
        let name = &self.label_of(id);
        let is_unique = self.members.iter().filter(|it| it.info.name == *name).count() == 1;
        // etcdctl takes a long hexadecimal number for an ID.
        let is_id = name.len() > 8 && u64::from_str_radix(name, 16).is_ok();
        let is_plain = shell_word(name) == *name && !name.starts_with('-') && !is_id;
        if is_unique && is_plain { name.clone() } else { format!("{id:x}") }
    }

    pub(crate) fn etcdctl_at(&self, endpoints: Option<&str>, words: &str) -> Commands {
        let command = match endpoints.map(shell_word) {
            Some(list) if self.endpoint_as_variable => {
                format!("ETCDCTL_ENDPOINTS={list} etcdctl {words}")
            }
            Some(list) => format!("etcdctl {words} --endpoints={list}"),
            None => format!("etcdctl {words}"),
        };
        Commands::plain(format!("{command} {}", self.connection_flags).trim_end())
    }
}

impl Member {
    /// The member's command line with `flags`.
    pub(crate) fn etcd(&self, flags: &[Flag]) -> Commands {
        let data_dir = match &self.state {
            State::Observed(observation) => &*observation.check.data_dir,
            _ => "",
        };
        let known = [("name", &*self.info.name), ("data-dir", data_dir)];
        let known = known.iter().filter(|(_, value)| !value.is_empty());
        let mut all = Vec::from_iter(known.map(|(name, value)| Flag::new(name, shell_word(value))));
        all.extend_from_slice(flags);
        etcd(&all)
    }

    /// A command for the member's machine.
    pub(crate) fn on_host(&self, command: &str) -> Commands {
        Commands::plain(format!("{command}  # on {}", shell_word(self.label())))
    }

    /// The member's usual command line, for its machine.
    pub(crate) fn etcd_on_host(&self) -> Commands {
        let mut start = self.etcd(&[]);
        start.text = self.on_host(&start.text).text;
        start
    }

    pub(crate) fn peer_urls(&self) -> String {
        shell_word(self.info.peer_urls.join(","))
    }
}
