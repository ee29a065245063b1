//! What tells two builds of one oxetcd release apart.
//!
//! The program installs it at run time: a constant here would rebuild the server at every commit.

use std::fmt;
use std::sync::OnceLock;

/// oxetcd's release.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

static CURRENT: OnceLock<Build> = OnceLock::new();

/// The origin of the running program. An embedded server knows neither field.
#[derive(Clone, Copy, Debug, Default)]
pub struct Build {
    /// The abbreviated git commit.
    pub commit: Option<&'static str>,
    /// A digest of the source code, with any uncommitted changes.
    pub source: Option<&'static str>,
}

impl Build {
    /// Sets the process's build. Only the first call has an effect.
    pub fn install(self) {
        CURRENT.get_or_init(|| self);
    }

    /// The build that was installed, if any.
    #[must_use]
    pub fn current() -> Self {
        CURRENT.get().copied().unwrap_or_default()
    }
}

/// `<release>+<source>`, in the syntax of semantic versions.
impl fmt::Display for Build {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(VERSION)?;
        self.source.map_or(Ok(()), |source| write!(f, "+{source}"))
    }
}
