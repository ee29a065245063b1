//! Rules that the compiler does not check. There is no list of exceptions.

use crate::groups::{self, Group};
use crate::source::{blank, production_lines};
use crate::workspace::{self, Package};
use anyhow::{Context, Result, bail};
use std::path::Path;

/// Calls that some crates must not make.
struct Ban {
    applies_to: fn(&str, Group) -> bool,
    calls: &'static [&'static str],
    reason: &'static str,
}

const BANS: [Ban; 3] = [
    Ban {
        applies_to: |name, group| name != "env" && is_core(name, group),
        calls: &["std::fs", "Instant::now", "SystemTime::now", "thread::sleep", "rand::"],
        reason: "files, clocks and randomness come through the traits of `env`",
    },
    Ban {
        applies_to: |name, group| {
            !["env", "node", "startup", "member-base"].contains(&name) && is_core(name, group)
        },
        calls: &["thread::spawn", "thread::Builder"],
        reason: "threads belong to `node`",
    },
    Ban {
        applies_to: |name, group| name != "env" && group < Group::Programs,
        calls: &["println!", "eprintln!", "print!", "eprint!"],
        reason: "only the binaries print to the terminal",
    },
];

/// The calls that open a TCP connection or look up its host. In `crates/`, only `dial` has them.
const DIALING: [&str; 5] = [
    "TcpStream::connect",
    "HttpConnector::new",
    "net::lookup_host",
    "connect_lazy",
    "Channel::builder",
];

/// The crates that the simulator runs, apart from the store and the types and tools below it.
const SIMULATED: [&str; 10] = [
    "node",
    "startup",
    "member-base",
    "peer-api",
    "fitness",
    "api",
    "flow",
    "service",
    "join",
    "sim",
];

/// Whether a crate must leave files, clocks, randomness and threads to `env` and to its caller.
fn is_core(name: &str, group: Group) -> bool {
    let is_simulated = SIMULATED.contains(&name) && group != Group::Testing;
    group <= Group::Store || is_simulated || ["peer", "doctor", "concurrency"].contains(&name)
}

/// Checks the workspace and prints the violations.
pub fn run() -> Result<()> {
    let violations = check()?;
    if violations.is_empty() {
        println!("tidy: no violations");
        return Ok(());
    }
    for violation in &violations {
        eprintln!("{violation}");
    }
    bail!("{} violations", violations.len())
}

/// The violations in the workspace, one line each.
pub fn check() -> Result<Vec<String>> {
    let packages = workspace::packages()?;
    let mut violations = groups::check(&packages);
    violations.extend(crate::crate_table::check(&packages)?);
    violations.extend(crate::unused::check(&packages)?);
    violations.extend(crate::structure::check()?);
    violations.extend(crate::links::check(&workspace::root())?);
    violations.extend(crate::evidence::check(&workspace::root())?);
    for package in &packages {
        if package.test_programs > 1 {
            violations
                .push(format!("{}: has more than one integration test program", package.name));
        }
        for file in workspace::rust_files(&package.folder)? {
            let text = std::fs::read_to_string(&file)
                .with_context(|| format!("read {}", file.display()))?;
            let path = file.strip_prefix(workspace::root()).unwrap_or(&file);
            violations.extend(check_file(package, path, &text));
        }
    }
    Ok(violations)
}

fn check_file(package: &Package, path: &Path, text: &str) -> Vec<String> {
    let mut violations = Vec::new();
    let shown = path.display();
    if !text.starts_with("//!") {
        violations.push(format!("{shown}:1: has no `//!` header"));
    }
    let has_tests = || text.contains("#[test]") || text.contains("#[tokio::test");
    if package.skips_unit_tests && path.iter().any(|part| part == "src") && has_tests() {
        violations.push(format!("{shown}: has tests that never run, because of `test = false`"));
    }
    let production = production_lines(text);
    if !is_production(path) {
        return violations;
    }
    let code = blank(text);
    violations.extend(
        banned(package, &code, production)
            .map(|(line, word, why)| format!("{shown}:{line}: {word} in {}: {why}", package.name)),
    );
    if path.starts_with("crates") && package.name != "dial" {
        let lines = dialing_lines(&code, production);
        violations
            .extend(lines.map(|line| format!("{shown}:{line}: only `dial` opens connections")));
    }
    if SIMULATED.contains(&package.name.as_str()) {
        violations.extend(unbiased_selects(&code).map(|line| {
            format!("{shown}:{line}: `select!` without `biased;` polls in an unseeded random order")
        }));
    }
    violations
}

/// The line numbers of calls that dial. Listeners create sockets too, but do not connect them.
fn dialing_lines(code: &str, production: usize) -> impl Iterator<Item = usize> {
    let has_socket = has_word(code, "TcpSocket") || has_word(code, "Socket::new");
    (1..=production).zip(code.lines()).filter_map(move |(line, text)| {
        let connects_socket = has_socket && text.contains(".connect(");
        (connects_socket || DIALING.iter().any(|call| has_word(text, call))).then_some(line)
    })
}

/// The line numbers of `select!` invocations without `biased;`.
fn unbiased_selects(code: &str) -> impl Iterator<Item = usize> {
    code.match_indices("select! {").filter_map(|(at, select)| {
        let is_biased = code[at + select.len()..].trim_start().starts_with("biased;");
        (!is_biased).then(|| code[..at].matches('\n').count() + 1)
    })
}

/// Whether a file is production code, as opposed to a test or a build script.
fn is_production(path: &Path) -> bool {
    let name = path.file_stem().unwrap_or_default().to_string_lossy();
    let in_source = path.components().any(|part| part.as_os_str() == "src");
    in_source && !name.ends_with("_test") && name != "tests"
}

fn banned<'a>(
    package: &'a Package,
    code: &'a str,
    production: usize,
) -> impl Iterator<Item = (usize, &'static str, &'static str)> + 'a {
    let group = Group::of(package).unwrap_or(Group::Testing);
    let bans = BANS.iter().filter(move |ban| (ban.applies_to)(&package.name, group));
    bans.flat_map(move |ban| {
        let lines = code.lines().take(production).enumerate();
        lines.flat_map(move |(line, text)| {
            let used = ban.calls.iter().filter(move |word| has_word(text, word));
            used.map(move |word| (line + 1, *word, ban.reason))
        })
    })
}

/// Whether `text` contains `word`, other than as the suffix of a longer identifier.
fn has_word(text: &str, word: &str) -> bool {
    text.match_indices(word).any(|(position, _)| {
        let before = text[..position].chars().next_back();
        !before.is_some_and(|character| character.is_alphanumeric() || character == '_')
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn violations(path: &str, text: &str) -> Vec<String> {
        let folder = path.split("/src/").next().unwrap();
        check_file(&Package::at(folder), Path::new(path), text)
    }

    #[test]
    fn the_workspace_is_tidy() {
        assert_eq!(check().unwrap(), Vec::<String>::new());
    }

    #[test]
    fn missing_header_is_reported() {
        assert_eq!(violations("crates/store/raft/src/a.rs", "fn f() {}\n").len(), 1);
        assert_eq!(violations("crates/store/raft/src/a.rs", "//! x\nfn f() {}\n").len(), 0);
    }

    #[test]
    fn unit_tests_that_never_run_are_reported() {
        let package = Package { skips_unit_tests: true, ..Package::default() };
        let check = |path| check_file(&package, Path::new(path), "//! x\n#[test]\nfn f() {}\n");
        assert_eq!((check("a/src/b_test.rs").len(), check("a/tests/b.rs").len()), (1, 0));
    }

    #[test]
    fn unbiased_select_is_reported_in_simulated_crates() {
        let select = |head: &str| format!("//! x\nfn f() {{ select! {{\n{head} a = b => c }} }}\n");
        assert_eq!(violations("crates/member/api/src/a.rs", &select("")).len(), 1);
        assert_eq!(violations("crates/member/api/src/a.rs", &select("biased;")).len(), 0);
        assert_eq!(violations("crates/member/peer/src/a.rs", &select("")).len(), 0);
    }

    #[test]
    fn only_dial_and_test_crates_open_connections() {
        for call in ["TcpStream::connect(a)", "TcpSocket::new_v4()?.connect(a)"] {
            let text = format!("//! x\nfn f() {{ {call}; }}\n");
            assert_eq!(violations("crates/programs/etcdctl/src/a.rs", &text).len(), 1);
            assert_eq!(violations("crates/network/dial/src/a.rs", &text).len(), 0);
            assert_eq!(violations("testing/harness/src/a.rs", &text).len(), 0);
        }
    }

    #[test]
    fn banned_calls_are_found_where_they_are_banned() {
        let use_file = "//! x\nfn f() { std::fs::read(x); }\n";
        assert_eq!(violations("crates/store/raft/src/a.rs", use_file).len(), 1);
        assert_eq!(violations("crates/base/env/src/a.rs", use_file).len(), 0);
        assert_eq!(violations("crates/programs/etcd/src/a.rs", use_file).len(), 0);
        let words = "//! std::fs\nfn f() { operand::g(); \"rand::\"; env::rand::x(); } // rand::\n";
        assert_eq!(violations("crates/store/raft/src/a.rs", words).len(), 1);
        let spawn = "//! x\nfn f() { thread::spawn(g); }\n";
        assert_eq!(violations("crates/store/mvcc/src/a.rs", spawn).len(), 1);
        assert_eq!(violations("crates/member/node/src/a.rs", spawn).len(), 0);
    }
}
