//! `etcd gateway` and the v2 proxy, as processes.

mod gateway;
mod hung;
mod metrics;
mod out_of_service;
mod v2;

use std::fs::File;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use harness::{Port, poll};

/// A process with an arbitrary command line. Killed on drop.
struct Process {
    child: Child,
    log: PathBuf,
}

impl Process {
    /// Runs `program` in `folder`, with its output in `<name>.log`. `line` is split at spaces.
    fn spawn(program: &Path, folder: &Path, name: &str, line: &str) -> Self {
        let log = folder.join(format!("{name}.log"));
        let output = File::create(&log).unwrap();
        let mut command = Command::new(program);
        command.args(line.split_whitespace()).current_dir(folder);
        command.stdout(output.try_clone().unwrap()).stderr(output);
        Self { child: command.spawn().unwrap(), log }
    }

    fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap()
    }

    #[track_caller]
    fn wait_for_log(&self, text: &str) {
        poll::until(text, || {
            let log = self.log();
            log.contains(text).then_some(()).ok_or(log)
        });
    }

    /// Asserts that the process logs `text` and exits with code 1.
    #[track_caller]
    fn assert_fails_with(mut self, text: &str) {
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

fn ports<const N: usize>() -> [Port; N] {
    std::array::from_fn(|_| Port::take().unwrap())
}

fn address(port: &Port) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port.number()).into()
}
