//! The project's own commands: `cargo xtask <command>`.

mod bench;
mod compiler;
mod crate_table;
mod dist;
mod evidence;
mod groups;
mod hunt;
mod jobs;
mod links;
mod linters;
mod manual;
mod mutants;
mod outcome;
mod process;
mod programs;
mod quick;
mod release;
mod schedule;
mod soak;
mod source;
mod structure;
mod test_command;
mod tidy;
mod tier;
mod unused;
mod workspace;

use anyhow::{Result, bail, ensure};
use std::process::ExitCode;

const USAGE: &str = "Usage: cargo xtask <command>

  test         the quick tier: each crate's tests that need no network, root or other program
    --portable with the fallbacks that replace Linux's system calls on macOS
    --landing  the tier of CI: the linters and nearly all tests, with fixed seeds; needs Debian and root
    --full     adds third-party suites, an optimized server, larger counts and new seeds
    PREFIX     after any of these, runs only the tests whose names start so, such as mvcc::index::
  advisories   checks the dependencies against the RustSec database
  lint-clients runs the linters and type checkers of the test clients in other languages
  seeds N M    runs M simulator seeds, starting at N, in an optimized build
  soak --minutes N [--seed N]
               runs three members under clients and faults, and checks their data and resources; needs root
  bench        compares costs with Go etcd 3.5.16 (see bench --help)
  dist         writes tarballs, Debian packages and images to target/dist; name amd64 or arm64 for one
  push IMAGE   pushes those images as IMAGE:VERSION, and the Helm chart to IMAGE/charts; needs micromamba
  release-notes [TAG]
               checks the version of the tag, the chart and the changelog, and prints the release's notes
  manual       builds the manual as a web site in target/manual/book; needs micromamba
  hunt         plants each known bug, or the named ones, and reports how soon it is found
  mutants CRATE [--own-tests] [FLAGS]
               runs cargo-mutants with FLAGS on a crate, and tests each change with the packages that test that crate
  tidy         checks groups, unused dependencies, module cycles, sizes, headers, calls reserved for `env`, and the manual's links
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
        [first, ..] if compiler::is_rustc(first) => compiler::run(arguments),
        ["test", arguments @ ..] => test_command::run(arguments),
        ["lint-clients"] => linters::clients(),
        ["advisories"] => linters::advisories(),
        ["seeds", first, count] => {
            let mut sim = workspace::cargo(&["run", "--profile=simulator", "--package=sim", "--"]);
            let status = sim.args(["--seed", first, "--seeds", count]).status()?;
            ensure!(status.success(), "the simulator failed");
            Ok(())
        }
        ["soak", arguments @ ..] => soak::run(arguments),
        ["bench", arguments @ ..] => bench::run(arguments),
        ["dist", architectures @ ..] => dist::run(architectures),
        ["push", image] => dist::push::run(image),
        ["release-notes"] => dist::notes::print(None),
        ["release-notes", tag] => dist::notes::print(Some(tag)),
        ["hunt", bugs @ ..] => hunt::run(bugs),
        ["mutants", name, arguments @ ..] => mutants::run(name, arguments),
        ["manual"] => manual::build(),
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
