//! Third-party checks: cargo-deny for the dependencies, actionlint for the hosted workflows, and
//! the linters and type checkers for test code in other languages.

use crate::process::succeed;
use crate::tier::Tier;
use anyhow::{Result, ensure};
use std::collections::BTreeSet;
use std::process::Command;

/// Checks banned crates, licenses and sources, without network access.
pub fn dependencies() -> Result<()> {
    deny(&["bans", "licenses", "sources"])
}

/// Checks the number of crates that a program compiles if it uses only the client.
pub fn client_crates() -> Result<()> {
    const CRATES_MAX: usize = 125;
    let arguments = ["tree", "--package=oxetcd", "--edges=normal,build", "--prefix=none"];
    let output = crate::workspace::cargo(&arguments).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let tree = String::from_utf8(output.stdout)?;
    let crates: BTreeSet<_> = tree.lines().map(|line| line.trim_end_matches(" (*)")).collect();
    println!("the client compiles {} crates", crates.len());
    ensure!(crates.len() <= CRATES_MAX, "at most {CRATES_MAX} are allowed: {crates:#?}");
    Ok(())
}

/// Downloads the RustSec database, and checks the dependencies against it.
pub fn advisories() -> Result<()> {
    deny(&["advisories"])
}

/// Checks `.github/workflows`.
pub fn workflows() -> Result<()> {
    let mut actionlint = tool("actionlint", "1")?;
    // Without names, it needs a git repository to find them.
    for entry in std::fs::read_dir(crate::workspace::root().join(".github/workflows"))? {
        actionlint.arg(entry?.path());
    }
    succeed(actionlint)
}

/// Checks C libraries that tests preload, with Cppcheck and the compiler's warnings.
pub fn c_libraries() -> Result<()> {
    const SOURCES: [&str; 1] = ["testing/e2e/tests/storage/windows_drive.c"];
    for (mut command, arguments) in [
        (tool("cppcheck", "2.20")?, "--quiet --error-exitcode=1 --enable=warning,portability"),
        (Command::new("cc"), "-fsyntax-only -Wall -Wextra -Werror"),
    ] {
        command.args(arguments.split(' ')).args(SOURCES).current_dir(crate::workspace::root());
        succeed(command)?;
    }
    Ok(())
}

/// Checks `testing/e2e/clients`: oxlint and tsc, ruff and mypy, Checkstyle and javac, erlc and Dialyzer.
pub fn clients() -> Result<()> {
    // The tools write beside the sources, so they get a copy.
    let copy = harness::target_folder().join("tools/lint-clients");
    std::fs::create_dir_all(&copy)?;
    for entry in std::fs::read_dir(crate::workspace::root().join("testing/e2e/clients"))? {
        let entry = entry?;
        std::fs::copy(entry.path(), copy.join(entry.file_name()))?;
    }

    let erlang = harness::Erlang::with("erlang-dialyzer")?;
    for (mut command, arguments) in [
        (Command::new("npm"), "ci --ignore-scripts --no-audit"),
        (Command::new("npm"), "run lint"),
        (tool("ruff", "0.16.9")?, "check client.py lock_holder.py watcher.py"),
        (
            tool("mypy", "2.3.0")?,
            "--strict --ignore-missing-imports client.py lock_holder.py watcher.py",
        ),
        (harness::maven(), "dependency:copy-dependencies checkstyle:check"),
        (Command::new("javac"), "-Xlint:all -Werror -cp jars/* JetcdClient.java"),
        (erlang.command("erlc")?, "-Werror +warn_missing_spec_all +debug_info eetcd_client.erl"),
        // Building a table analyzes its modules. It has no library, so their functions are unknown.
        (
            erlang.command("dialyzer")?,
            "--build_plt --output_plt client.plt --get_warnings eetcd_client.beam",
        ),
    ] {
        command.args(arguments.split(' ')).current_dir(&copy);
        succeed(command)?;
    }
    Ok(())
}

/// Checks all Go modules with gofmt. go vet compiles a module's dependencies, so it checks only the
/// releases of Go etcd that `tier` builds.
pub fn go_modules(tier: Tier) -> Result<()> {
    // A difference makes `gofmt -d` fail.
    let mut gofmt = harness::go_tool("gofmt")?;
    gofmt.arg("-d").arg(harness::Kubernetes::module());
    gofmt.args(harness::GoRelease::BUILT.map(harness::GoRelease::module));
    succeed(gofmt)?;

    for release in tier.go_releases() {
        let mut vet = harness::go_tool("go")?;
        vet.args(["vet", harness::GO_WITHOUT_DEBUG_INFO, "."]).current_dir(release.module());
        succeed(vet)?;
    }
    Ok(())
}

fn deny(checks: &[&str]) -> Result<()> {
    let mut deny = tool("cargo-deny", "0.19")?;
    deny.args(["--locked", "--log-level=error", "check"]).args(checks);
    succeed(deny)
}

/// A program of conda-forge, which is installed under `target/` if it is missing.
pub fn tool(name: &str, version: &str) -> Result<Command> {
    let program = harness::conda_program(&format!("{name}={version}"), name)?;
    Ok(Command::new(program))
}
