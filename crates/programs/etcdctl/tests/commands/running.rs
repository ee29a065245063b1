//! A long-running command whose output can be read while it runs.

use std::fs::File;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use harness::Folder;
use harness::poll::until;

use crate::fixture::Background;

/// One of oxetcd's programs; `OXETCD_BIN` selects the build.
pub fn program(name: &str) -> PathBuf {
    harness::oxetcd().unwrap().join(name)
}

/// A process that writes its output to files. Killed on drop.
pub struct Running {
    pub process: Background,
    folder: Folder,
}

impl Running {
    /// Starts the command. Its standard input stays open.
    pub fn start(mut command: Command) -> Self {
        let folder = Folder::new("ctl-running").unwrap();
        let file = |name| File::create(folder.path().join(name)).unwrap();
        command.stdin(Stdio::piped()).stdout(file("out")).stderr(file("err"));
        Self { process: Background(command.spawn().unwrap()), folder }
    }

    /// Standard output so far.
    pub fn out(&self) -> String {
        std::fs::read_to_string(self.folder.path().join("out")).unwrap()
    }

    /// Standard output and standard error so far.
    pub fn output(&self) -> String {
        self.out() + &std::fs::read_to_string(self.folder.path().join("err")).unwrap()
    }

    /// Waits for a condition. The process must not exit meanwhile.
    #[track_caller]
    pub fn runs_until(&mut self, what: &str, condition: &dyn Fn(&Self) -> bool) {
        until(what, || {
            let exit = self.process.0.try_wait().unwrap();
            assert!(exit.is_none(), "{exit:?} before {what}: {}", self.output());
            condition(self).then_some(()).ok_or_else(|| self.output())
        });
    }

    /// Waits until the running process has printed `text`.
    #[track_caller]
    pub fn prints(&mut self, text: &str) {
        self.runs_until(text, &|running| running.output().contains(text));
    }

    /// Waits until the process exits, which it must do with `code`.
    #[track_caller]
    pub fn exits_with(&mut self, code: i32) {
        let status = until("the exit", || self.process.0.try_wait().unwrap());
        assert_eq!(status.code(), Some(code), "{}", self.output());
    }
}
