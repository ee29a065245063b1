//! Shell commands for remedies. Names, URLs and paths are untrusted, so each is quoted.

use display::shell_word;

use crate::{Facts, Member, State};

/// The distinct commands, one on each line.
pub(crate) fn lines(commands: impl IntoIterator<Item = String>) -> String {
    let mut distinct = Vec::new();
    for command in commands {
        if !distinct.contains(&command) {
            distinct.push(command);
        }
    }
    distinct.join("\n")
}

impl Facts {
    /// An `etcdctl` command that reaches this cluster.
    pub(crate) fn etcdctl(&self, words: &str) -> String {
        self.etcdctl_at(self.endpoint.as_deref(), words)
    }

    /// An `etcdctl` command that also reaches the members that the member list does not lead to.
    pub(crate) fn etcdctl_for_all(&self, words: &str) -> String {
        let endpoints = self.endpoint.as_deref().map(|first| {
            let others = self.members.iter().filter(|it| !it.info.client_urls.is_empty());
            let others = others.filter_map(Member::unadvertised_endpoint);
            Vec::from_iter([first].into_iter().chain(others.filter(|it| *it != first))).join(",")
        });
        self.etcdctl_at(endpoints.as_deref(), words)
    }

    /// An `etcdctl` command for `endpoint` alone, even if the shell's variables select others.
    pub(crate) fn etcdctl_only_at(&self, endpoint: &str, words: &str) -> String {
        if self.endpoint.is_some() {
            return self.etcdctl_at(Some(endpoint), words);
        }
        let no_discovery = if self.has_discovery_variable { "ETCDCTL_DISCOVERY_SRV= " } else { "" };
        format!("{no_discovery}ETCDCTL_ENDPOINTS={} {}", shell_word(endpoint), self.etcdctl(words))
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

    pub(crate) fn etcdctl_at(&self, endpoints: Option<&str>, words: &str) -> String {
        let command = match endpoints.map(shell_word) {
            Some(list) if self.endpoint_as_variable => {
                format!("ETCDCTL_ENDPOINTS={list} etcdctl {words}")
            }
            Some(list) => format!("etcdctl {words} --endpoints={list}"),
            None => format!("etcdctl {words}"),
        };
        format!("{command} {}", self.connection_flags).trim_end().to_owned()
    }
}

impl Member {
    /// The member's command line with `flags`.
    pub(crate) fn etcd(&self, flags: &str) -> String {
        let data_dir = match &self.state {
            State::Observed(observation) => &*observation.check.data_dir,
            _ => "",
        };
        let known = [("name", &*self.info.name), ("data-dir", data_dir)];
        let known = known.iter().filter(|(_, value)| !value.is_empty());
        let known: Vec<_> =
            known.map(|(flag, it)| format!(" --{flag}={}", shell_word(it))).collect();
        format!("etcd{} {flags}", known.concat()).trim_end().to_owned() + " ..."
    }

    /// A command for the member's machine.
    pub(crate) fn on_host(&self, command: &str) -> String {
        format!("{command}  # on {}", shell_word(self.label()))
    }

    pub(crate) fn peer_urls(&self) -> String {
        shell_word(self.info.peer_urls.join(","))
    }
}
