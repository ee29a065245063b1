//! Checks that the top-level modules of `node` and of `startup` have no import cycle.
//!
//! A module uses another if its code outside of tests has a `crate::<module>` path. Paths that
//! would hide a use from this check are faults too: through a re-export of the crate root, or
//! through a `super` that leaves the module. So is an inherent `impl` for a type of another module.

use crate::source::{blank, production_lines};
use crate::workspace;
use anyhow::{Context, Result};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

const CRATES: [&str; 2] = ["crates/member/node", "crates/member/startup"];

/// The modules that each module uses.
type Graph<'a> = BTreeMap<&'a str, BTreeSet<&'a str>>;

/// A source file outside of tests.
struct Source<'a> {
    path: &'a Path,
    /// The top-level module that the file is part of.
    module: &'a str,
    /// How many `super`s lead from the file to the crate root.
    depth: usize,
    /// The text without comments, literals and the test module.
    code: String,
}

/// The faults in the structure of those crates, one line each.
pub fn check() -> Result<Vec<String>> {
    let mut faults = Vec::new();
    for name in CRATES {
        let folder = workspace::root().join(name);
        let mut files = Vec::new();
        for file in workspace::rust_files(&folder)? {
            let text = std::fs::read_to_string(&file)
                .with_context(|| format!("read {}", file.display()))?;
            files.push((file.strip_prefix(&folder)?.to_owned(), text));
        }
        faults.extend(check_files(name, &files));
    }
    Ok(faults)
}

/// Checks the files of the crate in `folder`, given by their paths within it and their texts.
fn check_files(folder: &str, files: &[(PathBuf, String)]) -> Vec<String> {
    let sources: Vec<_> = files.iter().filter_map(|(path, text)| source(path, text)).collect();
    let mut faults = Vec::new();
    let mut graph: Graph = sources.iter().map(|source| (source.module, BTreeSet::new())).collect();
    for source in &sources {
        let mut fault = |text| faults.push(format!("{folder}/{}: {text}", source.path.display()));
        for name in crate_paths(&source.code) {
            if !graph.contains_key(name) {
                fault(format!("`crate::{name}` does not name a module"));
            } else if name != source.module {
                graph.entry(source.module).or_default().insert(name);
            }
        }
        if source.code.contains(&"super::".repeat(source.depth)) {
            fault("`super` leaves the module: use a `crate::` path".to_owned());
        }
        for name in inherent_impls(&source.code) {
            let mut own = sources.iter().filter(|other| other.module == source.module);
            if !own.any(|other| defines(&other.code, name)) {
                fault(format!("`impl {name}` is outside of the module that defines {name}"));
            }
        }
    }
    let cycle = cycle(&graph).map(|modules| modules.join(" -> "));
    faults.extend(cycle.map(|cycle| format!("{folder}: import cycle: {cycle}")));
    faults
}

/// `None` for tests and for the crate root, which may use every module.
fn source<'a>(path: &'a Path, text: &str) -> Option<Source<'a>> {
    let inner = path.to_str()?.strip_prefix("src/")?.strip_suffix(".rs")?;
    if inner == "lib" || inner.ends_with("_test") || inner.ends_with("/tests") {
        return None;
    }
    let parts: Vec<&str> = inner.trim_end_matches("/mod").split('/').collect();
    let code = blank(text).lines().take(production_lines(text)).collect::<Vec<_>>().join("\n");
    Some(Source { path, module: parts[0], depth: parts.len(), code })
}

/// The first segment of each `crate::` path, including those in `crate::{a, b::c}`.
fn crate_paths(code: &str) -> Vec<&str> {
    let segments = |rest| match str::strip_prefix(rest, '{') {
        Some(group) => items(group).into_iter().map(word).collect(),
        None => vec![word(rest)],
    };
    after(code, "crate::").flat_map(segments).collect()
}

/// The type of each `impl` block that implements no trait.
fn inherent_impls(code: &str) -> impl Iterator<Item = &str> {
    code.match_indices("\nimpl").filter_map(|(at, keyword)| {
        let header = code[at + keyword.len()..].split('{').next()?;
        if header.split_whitespace().any(|word| word == "for") {
            return None;
        }
        let path = if header.starts_with('<') { header.split_once("> ")?.1 } else { header };
        Some(word(path.split('<').next()?.rsplit("::").next()?))
    })
}

fn defines(code: &str, name: &str) -> bool {
    after(code, "struct ").chain(after(code, "enum ")).any(|rest| word(rest) == name)
}

/// The text after each occurrence of `token` that is not the tail of a longer word.
fn after<'a>(code: &'a str, token: &'static str) -> impl Iterator<Item = &'a str> {
    let starts = code.match_indices(token).filter(|(at, _)| !code[..*at].ends_with(is_word));
    starts.map(|(at, token)| &code[at + token.len()..])
}

/// The identifier at the start of `text`.
fn word(text: &str) -> &str {
    text.trim_start().split(|character| !is_word(character)).next().unwrap_or_default()
}

fn is_word(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

/// Splits the text after an opening brace at its outermost commas, up to the closing brace.
fn items(text: &str) -> Vec<&str> {
    let (mut items, mut start, mut depth) = (Vec::new(), 0, 0_usize);
    for (at, character) in text.char_indices() {
        match character {
            ',' | '}' if depth == 0 => {
                items.push(&text[start..at]);
                start = at + 1;
                if character == '}' {
                    break;
                }
            }
            '{' | '(' | '[' => depth += 1,
            '}' | ')' | ']' => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    items.retain(|item| !item.trim().is_empty());
    items
}

/// A cycle in the graph, with its first module repeated at the end.
fn cycle<'a>(graph: &Graph<'a>) -> Option<Vec<&'a str>> {
    // Remove modules that use none of the remaining ones. Each module left then leads to a cycle.
    let mut left: BTreeSet<&str> = graph.keys().copied().collect();
    while let Some(leaf) = left.iter().copied().find(|module| graph[module].is_disjoint(&left)) {
        left.remove(leaf);
    }
    let mut path = vec![*left.first()?];
    loop {
        let next = *graph[path.last()?].intersection(&left).next()?;
        let start = path.iter().position(|module| *module == next);
        path.push(next);
        if let Some(start) = start {
            return Some(path.split_off(start));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn faults(files: &[(&str, &str)]) -> Vec<String> {
        let owned = |(path, text): &(&str, &str)| (PathBuf::from(path), (*text).to_owned());
        check_files(CRATES[0], &files.iter().map(owned).collect::<Vec<_>>())
    }

    #[test]
    fn cycle_is_reported_with_its_modules() {
        let mut files = [
            ("src/lib.rs", "pub use crate::a::A;"),
            ("src/a.rs", "use crate::b::B;"),
            ("src/b/mod.rs", "use crate::{b::inner::{X, Y}, c};"),
            ("src/c/deep/x.rs", "fn f() { crate::d::g(); }"),
            ("src/d.rs", ""),
        ];
        assert_eq!(faults(&files), [""; 0]);
        files[4].1 = "use crate::b::B;";
        assert_eq!(faults(&files), ["crates/member/node: import cycle: b -> c -> d -> b"]);
    }

    #[test]
    fn tests_and_comments_make_no_cycle() {
        let files = [
            ("src/a.rs", "use crate::b::B;"),
            ("src/b/mod.rs", "// crate::a\n#[cfg(test)]\nmod tests {\n    use crate::a::A;\n}\n"),
            ("src/b/x_test.rs", "use crate::a::A;"),
            ("tests/t.rs", "use crate::support;"),
        ];
        assert_eq!(faults(&files), [""; 0]);
    }

    #[test]
    fn hidden_uses_are_reported() {
        let cases = [
            ("src/b.rs", "use crate::Node;", 1),
            ("src/b.rs", "use super::a::Node;", 1),
            ("src/b/mod.rs", "use super::a::Node;", 1),
            ("src/b/x.rs", "use super::super::a::Node;", 1),
            ("src/b/x.rs", "use super::y::Y;", 0),
            ("src/b.rs", "\nimpl Node {}", 1),
            ("src/b.rs", "\nimpl<T> crate::a::Node<T> {}", 1),
            ("src/b.rs", "\nimpl Handler for Node {}", 0),
            ("src/a/x.rs", "\nimpl<T: Into<u8>> Node<T> {}", 0),
        ];
        for (path, text, count) in cases {
            let found = faults(&[("src/a/mod.rs", "pub struct Node;"), (path, text)]);
            assert_eq!(found.len(), count, "{path}: {text}: {found:?}");
        }
    }
}
