//! The project's own commands: `cargo xtask <command>`.

mod bench;
mod deny;
mod dist;
mod hunt;
mod layers;
mod outcome;
mod process;
mod programs;
mod release;
mod schedule;
mod source;
mod structure;
mod test_command;
mod tidy;
mod tier;
mod workspace;

use anyhow::{Result, bail};
use std::process::ExitCode;
use tier::Tier;

const USAGE: &str = "Usage: cargo xtask <command>

  test         the quick tier: formatting, tidy and every test that needs no root
  test --full  adds clippy, cargo-deny, network faults, third-party programs, longer runs; needs root
  bench        compares costs with Go etcd 3.5.16 (see bench --help)
  dist         writes a release tarball, a Debian package and a container image to target/dist
  hunt         plants each known bug, or the named ones, and reports how soon it is found
  tidy         checks layers, module cycles, sizes, headers and calls that are reserved for `env`
  reference    installs Go etcd 3.5.16 under target/ if it is missing, and prints its directory
";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match command(&arguments.iter().map(String::as_str).collect::<Vec<_>>()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{}", error.chain().map(ToString::to_string).collect::<Vec<_>>().join(": "));
            ExitCode::FAILURE
        }
    }
}

fn command(arguments: &[&str]) -> Result<()> {
    match arguments {
        ["test"] => test_command::run(Tier::Quick),
        ["test", "--full"] => test_command::run(Tier::Full),
        ["bench", arguments @ ..] => bench::run(arguments),
        ["dist"] => dist::run(),
        ["hunt", bugs @ ..] => hunt::run(bugs),
        ["tidy"] => tidy::run(),
        ["reference"] => {
            println!("{}", harness::reference()?.folder.display());
            Ok(())
        }
        ["-h" | "--help" | "help"] => {
            print!("{USAGE}");
            Ok(())
        }
        _ => bail!("unknown command: {}\n{USAGE}", arguments.join(" ")),
    }
}
