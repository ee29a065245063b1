//! The acceptance programs that `cargo xtask test` runs after the tests: those that are built in a
//! way of their own.

use crate::programs::Job;
use std::process::Command;

/// Tests that `cargo test` builds and runs.
pub struct Program {
    /// Shown while it runs.
    pub name: &'static str,
    /// Run in the workspace's folder.
    command: &'static [&'static str],
}

impl Program {
    /// As something to run.
    pub fn job(&self) -> Job {
        Job { name: self.name.to_owned(), command: self.command() }
    }

    /// What builds it, so that its own time is that of what it does.
    pub fn build(&self) -> Command {
        let mut command = self.command();
        command.arg("--no-run");
        command
    }

    fn command(&self) -> Command {
        let mut command = Command::new(self.command[0]);
        command.args(&self.command[1..]);
        command
    }
}

/// In the order in which they run.
pub const PROGRAMS: &[Program] = &[
    // Seeds and images in their full numbers, and the quick planted bugs, whatever somebody has set for
    // runs of his own.
    Program {
        name: "simulator",
        command: &[
            "env",
            "--unset=OXETCD_SEED",
            "--unset=OXETCD_BUGS",
            "--unset=OXETCD_INJURIES",
            "--unset=OXETCD_WARD",
            "OXETCD_SEEDS=150",
            "OXETCD_IMAGES=1250",
            "cargo",
            "test",
            "--quiet",
            "--profile=simulator",
            "--package=sim",
            "--features=planted-bugs",
        ],
    },
    // Selected out of the whole workspace, so that other packages are built with the features that
    // they have in the tests, and not a second time.
    Program {
        name: "fail points",
        command: &[
            "cargo",
            "test",
            "--quiet",
            "--workspace",
            "--exclude=sim",
            "--features=etcd/failpoints,backend/failpoints",
            "--test=failpoints",
        ],
    },
    Program {
        name: "terms of fail points",
        command: &["cargo", "test", "--quiet", "--package=env", "--features=failpoints", "--lib"],
    },
];
