//! A process other than a member, such as a proxy.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use harness::poll;

/// A process with an arbitrary command line. Killed on drop.
pub struct Process {
    /// For signals and the exit status.
    pub child: Child,
    log: PathBuf,
}

impl Process {
    /// Runs `program` in `folder`, with its output in `<name>.log`. `line` is split at spaces.
    pub fn spawn(program: &Path, folder: &Path, name: &str, line: &str) -> Self {
        let log = folder.join(format!("{name}.log"));
        let output = File::create(&log).unwrap();
        let mut command = Command::new(program);
        command.args(line.split_whitespace()).current_dir(folder);
        command.stdout(output.try_clone().unwrap()).stderr(output);
        Self { child: command.spawn().unwrap(), log }
    }

    /// The output so far.
    pub fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap()
    }

    /// Waits until the output contains `text`.
    #[track_caller]
    pub fn wait_for_log(&self, text: &str) {
        poll::until(text, || {
            let log = self.log();
            log.contains(text).then_some(()).ok_or(log)
        });
    }

    /// Asserts that the process logs `text` and exits with code 1.
    #[track_caller]
    pub fn assert_fails_with(mut self, text: &str) {
        self.wait_for_log(text);
        assert_eq!(self.child.wait().unwrap().code(), Some(1), "{}", self.log());
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
