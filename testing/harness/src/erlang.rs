//! Erlang's programs and libraries, from Debian's packages.

use crate::folder::target_folder;
use crate::install;
use anyhow::{Context, Result};
use std::path::PathBuf;
use std::process::Command;

/// A Debian package that depends on Erlang, unpacked with its dependencies.
#[derive(Debug)]
pub struct Erlang {
    /// Takes the place of `/`.
    pub root: PathBuf,
}

impl Erlang {
    /// Unpacks `package` in `target/tools` if it is missing there.
    ///
    /// # Errors
    /// If downloading or unpacking fails.
    pub fn with(package: &str) -> Result<Self> {
        let root = target_folder().join("tools").join(package);
        let _lock = install::lock(&root)?;
        if !root.is_dir() {
            install::package(&root, package).with_context(|| format!("install {package}"))?;
        }
        Ok(Self { root })
    }

    /// A command for `erlexec`, which takes the arguments of `erl`, or for `erlc` or `dialyzer`.
    ///
    /// # Errors
    /// If the package has no runtime.
    pub fn command(&self, name: &str) -> Result<Command> {
        let home = self.root.join("usr/lib/erlang");
        let mut entries = std::fs::read_dir(&home).context("list Erlang's folder")?.flatten();
        let runtime = entries.find(|it| it.file_name().to_string_lossy().starts_with("erts-"));
        let programs = runtime.context("the package has no Erlang runtime")?.path().join("bin");

        // Debian's script `erl` sets these variables to `/usr/lib`, so it must be bypassed.
        let mut command = Command::new(programs.join(name));
        command.env("ROOTDIR", &home).env("BINDIR", &programs);
        command.env("EMU", "beam").env("PROGNAME", "erl");
        for variable in ["ERLC_EMULATOR", "DIALYZER_EMULATOR"] {
            command.env(variable, programs.join("erlexec"));
        }
        Ok(command)
    }
}
