//! The file that a configuration came from, so that a running member can parse it again.

use std::io;
use std::path::{Path, PathBuf};

use crate::{Config, Outcome, ParseContext};

/// `--config-file`, and the other input that its meaning depends on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConfigFile {
    pub(crate) path: String,
    pub(crate) default_host: Option<String>,
    pub(crate) ignored: Vec<String>,
}

impl ConfigFile {
    /// The path as it was given; absolute after [`Config::enter_work_dir`] has changed directory.
    #[must_use]
    pub fn path(&self) -> &str {
        &self.path
    }

    /// One sentence for each flag or variable that differs from the file, and so has no effect.
    #[must_use]
    pub fn ignored(&self) -> &[String] {
        &self.ignored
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

impl Config {
    /// Changes the process's working directory to [`work_dir`](Self::work_dir), if that is set.
    ///
    /// # Errors
    /// If the directory cannot be entered.
    pub fn enter_work_dir(&mut self) -> Result<(), crate::Error> {
        let Some(dir) = &self.work_dir else { return Ok(()) };
        let invalid = |error: io::Error| {
            crate::Error::Invalid(format!("cannot enter --work-dir {dir:?}: {error}"))
        };

        let mut base = PathBuf::new();
        if let Some(file) = &mut self.file {
            base = std::path::absolute(Path::new(&file.path)).map_err(invalid)?;
            file.path = base.display().to_string();
            base.pop();
        }
        std::env::set_current_dir(base.join(dir)).map_err(invalid)
    }
}
