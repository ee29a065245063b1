//! Generates the lists of commands and global flags at the end of `docs/etcdctl.md`, and checks
//! that they are current.

use cli::{FlagSpec, Spec};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/etcdctl.md");
const UPDATE_COMMAND: &str = "OXETCD_UPDATE_PINS=1 cargo test -p etcdctl command_reference";

/// The page is generated from this heading to its end.
const HEADING: &str = "## All commands\n";

fn reference() -> String {
    let root = super::root();

    let mut text = format!("{HEADING}\n<!-- Generated from here on by: {UPDATE_COMMAND} -->\n\n");
    text += "`etcdctl COMMAND --help` explains a command's flags.\n\n";
    text += "| command | what it does | flags |\n|---|---|---|\n";
    for command in &root.commands {
        text += &command_rows(command, command.name, &[]);
    }

    text += "\n### Global flags\n\n";
    text += "A variable can replace each of these flags: `ETCDCTL_DIAL_TIMEOUT` for `--dial-timeout`.\n\n";
    text += "| flag | default | meaning |\n|---|---|---|\n";
    for flag in sorted(root.inherited) {
        text += &flag_row(&flag);
    }
    text
}

/// The rows of a command and of its subcommands. A group that does nothing by itself has no row.
fn command_rows(command: &Spec, path: &str, from_parents: &[FlagSpec]) -> String {
    let inherited = [from_parents, &command.inherited].concat();

    let mut rows = String::new();
    if command.commands.is_empty() || !command.arguments.is_empty() {
        let arguments = command.arguments.replace("[options]", "");
        let words = Vec::from_iter(path.split(' ').chain(arguments.split_whitespace()));
        let usage = words.join(" ").replace('|', "\\|");
        let flags = sorted([&inherited[..], &command.flags].concat());
        let names = Vec::from_iter(flags.iter().map(|flag| format!("`--{}`", flag.name)));
        rows += &format!("| `{usage}` | {} | {} |\n", cell(command.summary), names.join(" "));
    }

    for subcommand in &command.commands {
        rows += &command_rows(subcommand, &format!("{path} {}", subcommand.name), &inherited);
    }
    rows
}

fn flag_row(flag: &FlagSpec) -> String {
    let short = flag.short.map(|letter| format!(", `-{letter}`")).unwrap_or_default();
    let default = match flag.default {
        "" => String::new(),
        default => format!("`{default}`"),
    };
    format!("| `--{}`{short} | {default} | {} |\n", flag.name, cell(flag.help))
}

fn sorted(mut flags: Vec<FlagSpec>) -> Vec<FlagSpec> {
    flags.sort_by_key(|flag| flag.name);
    flags
}

/// Escapes text for a cell of a Markdown table.
fn cell(text: &str) -> String {
    text.replace('<', "\\<").replace('|', "\\|")
}

#[test]
fn command_reference_is_current() {
    let page = std::fs::read_to_string(PAGE).unwrap();
    let (written, _) = page.split_once(HEADING).expect("the page has the generated section");
    let expected = format!("{written}{}", reference());

    if std::env::var("OXETCD_UPDATE_PINS").is_ok_and(|value| value == "1") {
        std::fs::write(PAGE, &expected).unwrap();
    } else {
        assert!(page == expected, "docs/etcdctl.md is stale; run `{UPDATE_COMMAND}`");
    }
}
