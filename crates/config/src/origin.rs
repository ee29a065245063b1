//! The file that a configuration came from, so that a running member can parse it again.

use crate::{Config, Outcome, ParseContext};

/// `--config-file`, and the other input that its meaning depends on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConfigFile {
    pub(crate) path: String,
    pub(crate) default_host: Option<String>,
}

impl ConfigFile {
    /// The path as it was given.
    #[must_use]
    pub fn path(&self) -> &str {
        &self.path
    }

    /// The configuration of a start that finds `content` in the file; `None` if it is refused.
    #[must_use]
    pub fn parse(&self, content: &[u8]) -> Option<Config> {
        let context = ParseContext {
            variables: vec![("ETCD_CONFIG_FILE".to_owned(), self.path.clone())],
            default_host: self.default_host.clone(),
            read_file: &|_| Ok(content.to_vec()),
        };
        match crate::parse(&[], &context) {
            Outcome::Start { config, .. } => Some(*config),
            Outcome::Exit { .. } | Outcome::Refused { .. } => None,
        }
    }
}
