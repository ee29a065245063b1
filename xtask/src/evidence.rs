//! Checks the architecture's invariants, and the tables of verdicts, known data faults and
//! advisories: each entry links to tests that exist. All but a verdict may say that they have none.

use crate::links::{prose, read};
use crate::source::{blank, production_lines};
use anyhow::Result;
use std::path::Path;

const PAGE: &str = "docs/dev/known-faults.md";
const HEADING: &str = "## Known ways to lose or misreport data";
const NO_TEST: &str = "not tested";
const TESTED_ROWS_MIN: usize = 20;

const INVARIANTS_PAGE: &str = "ARCHITECTURE.md";
const INVARIANTS_HEADING: &str = "## Invariants";

const ADVISORIES_HEADING: &str = "## Advisories";

const VERDICTS_PAGE: &str = "docs/dev/testing.md";
const VERDICTS_HEADING: &str = "## Verdicts";

/// The violations, one line each.
pub fn check(root: &Path) -> Result<Vec<String>> {
    let mut violations = check_invariants(root)?;
    violations.extend(check_verdicts(root)?);
    violations.extend(check_faults(root)?);
    violations.extend(check_advisories(root)?);
    Ok(violations)
}

/// An invariant is a list item. Each item nested in it is a test, or [`NO_TEST`].
fn check_invariants(root: &Path) -> Result<Vec<String>> {
    let page = root.join(INVARIANTS_PAGE);
    let text = read(&page)?;
    let section = prose(&text).skip_while(|(_, line)| *line != INVARIANTS_HEADING).skip(1);
    let section = section.take_while(|(_, line)| !line.starts_with("## "));
    let mut items = section.filter(|(_, line)| line.trim_start().starts_with("- ")).peekable();

    let mut violations = Vec::new();
    if items.peek().is_none() {
        violations.push(format!("{INVARIANTS_PAGE}: no list under {INVARIANTS_HEADING:?}"));
    }
    while let Some((number, item)) = items.next() {
        let place = format!("{INVARIANTS_PAGE}:{number}");
        if let Some(test) = item.strip_prefix("  - ") {
            let runs = find_test(&page, test).is_some_and(|found| !found.is_ignored);
            if !runs && test != NO_TEST {
                violations.push(format!("{place}: the test is missing or ignored: {test}"));
            }
        } else if !items.peek().is_some_and(|(_, next)| next.starts_with("  - ")) {
            violations.push(format!("{place}: the invariant lists neither a test nor {NO_TEST:?}"));
        }
    }
    Ok(violations)
}

/// Each row names a function and a test that exist. The test is not ignored, so that the quick tier
/// runs it.
fn check_verdicts(root: &Path) -> Result<Vec<String>> {
    let page = root.join(VERDICTS_PAGE);
    let text = read(&page)?;
    let rows: Vec<_> = table_rows(&text, VERDICTS_HEADING).collect();
    if rows.is_empty() {
        return Ok(vec![format!("{VERDICTS_PAGE}: no table under {VERDICTS_HEADING:?}")]);
    }

    let mut violations = Vec::new();
    for (number, cells) in rows {
        let place = format!("{VERDICTS_PAGE}:{number}");
        let [_verdict, function, _truth, test] = cells[..] else {
            violations.push(format!("{place}: the row does not have four cells"));
            continue;
        };

        if !has_function(&page, function) {
            violations.push(format!("{place}: not a link to an existing function: {function}"));
        }
        if find_test(&page, test).is_none_or(|found| found.is_ignored) {
            violations.push(format!("{place}: the test is missing or ignored: {test}"));
        }
    }
    Ok(violations)
}

fn check_faults(root: &Path) -> Result<Vec<String>> {
    check_table(root, PAGE, HEADING, TESTED_ROWS_MIN)
}

fn check_advisories(root: &Path) -> Result<Vec<String>> {
    check_table(root, PAGE, ADVISORIES_HEADING, 1)
}

/// Each row of the table under `heading` ends in a test, or in [`NO_TEST`].
fn check_table(root: &Path, name: &str, heading: &str, rows_min: usize) -> Result<Vec<String>> {
    let page = root.join(name);
    let mut violations = Vec::new();
    let mut tested_rows = 0;
    for (number, cells) in table_rows(&read(&page)?, heading) {
        let cell = cells.last().copied().unwrap_or_default();
        if cell == NO_TEST {
            continue;
        }
        if find_test(&page, cell).is_some() {
            tested_rows += 1;
        } else {
            violations.push(format!("{name}:{number}: not a link to an existing test: {cell}"));
        }
    }
    if tested_rows < rows_min {
        violations.push(format!("{name}: fewer than {rows_min} tests under {heading:?}"));
    }
    Ok(violations)
}

/// The cells of each row of the first table under `heading`, with the row's line number.
fn table_rows<'a>(text: &'a str, heading: &str) -> impl Iterator<Item = (usize, Vec<&'a str>)> {
    let section = prose(text).skip_while(move |(_, line)| *line != heading);
    let body = section.skip_while(|(_, line)| !line.starts_with("|-")).skip(1);
    body.map_while(|(number, row)| {
        let inner = row.strip_prefix('|')?.trim_end().trim_end_matches('|');
        Some((number, inner.split('|').map(str::trim).collect()))
    })
}

/// The name and the file in a cell of the form ``[`name`](file)``.
fn linked_name(cell: &str) -> Option<(&str, &str)> {
    cell.strip_prefix("[`")?.strip_suffix(')')?.split_once("`](")
}

/// Whether the file that a link on `page` names has that function, outside its tests.
fn has_function(page: &Path, link: &str) -> bool {
    let Some((path, file)) = linked_name(link) else { return false };
    let Ok(source) = read(&page.with_file_name(file)) else { return false };

    // A method may be written with its type.
    let name = path.rsplit("::").next().unwrap_or(path);
    let signatures = [format!("fn {name}("), format!("fn {name}<")];
    let code = blank(&source);
    let mut lines = code.lines().take(production_lines(&source));
    lines.any(|line| signatures.iter().any(|signature| line.contains(signature)))
}

struct Test {
    is_ignored: bool,
}

/// The test that a link on `page` names.
fn find_test(page: &Path, link: &str) -> Option<Test> {
    let (name, file) = linked_name(link)?;
    let source = read(&page.with_file_name(file)).ok()?;

    let code = blank(&source).replace("#[tokio::test", "#[test");
    let mut tests = code.split("#[test").skip(1).filter_map(|rest| rest.split_once("fn "));
    let (attributes, _) = tests.find(|(_, signature)| signature.split('(').next() == Some(name))?;
    Some(Test { is_ignored: attributes.contains("#[ignore") })
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCE: &str = "
        #[test] #[ignore = \"long run\"] fn plain() {}
        fn helper() {}
        // #[test] fn disabled() {}
        #[tokio::test] async fn awaits() {}";

    /// The violations in a table with `valid_rows`, and one more row that ends in `cell`.
    fn violations(valid_rows: usize, cell: &str) -> Vec<String> {
        let folder = harness::Folder::new("evidence").unwrap();
        let root = folder.path();
        let rows = "| a crash | [`plain`](../a.rs) |\n".repeat(valid_rows);
        let page = format!("{HEADING}\n\n| trigger | test |\n|---|---|\n{rows}| x | {cell} |\n");
        std::fs::create_dir_all(root.join("docs/dev")).unwrap();
        std::fs::write(root.join(PAGE), page).unwrap();
        std::fs::write(root.join("docs/a.rs"), SOURCE).unwrap();
        check_faults(root).unwrap()
    }

    #[test]
    fn each_invariant_lists_existing_tests_or_says_that_it_has_none() {
        let folder = harness::Folder::new("invariants").unwrap();
        let root = folder.path();
        std::fs::write(root.join("a.rs"), SOURCE).unwrap();

        for (list, expected) in [
            ("- One,\n  continued.\n  - [`awaits`](a.rs)\n- Two.\n  - not tested", 0),
            ("- One.\n- Two.\n  - [`awaits`](a.rs)", 1),
            ("- One.\n  - [`awaits`](a.rs)\n- Two.", 1),
            ("- One.\n  - [`awaits`](a.rs)\n  - [`helper`](a.rs)", 1),
            ("- One.\n  - [`plain`](a.rs)", 1),
            ("", 1),
        ] {
            let page = format!("{INVARIANTS_HEADING}\n\n{list}\n\n## Next\n\n- Another list.\n");
            std::fs::write(root.join(INVARIANTS_PAGE), page).unwrap();
            assert_eq!(check_invariants(root).unwrap().len(), expected, "{list}");
        }
    }

    #[test]
    fn each_verdict_names_an_existing_function_and_a_test_of_the_quick_tier() {
        let folder = harness::Folder::new("verdicts").unwrap();
        let root = folder.path();
        std::fs::create_dir_all(root.join("docs/dev")).unwrap();
        std::fs::write(root.join("docs/dev/a.rs"), SOURCE).unwrap();

        for (row, expected) in [
            ("| safe | [`helper`](a.rs) | a model | [`awaits`](a.rs) |", 0),
            ("| safe | [`Type::helper`](a.rs) | a model | [`awaits`](a.rs) |", 0),
            ("| safe | [`help`](a.rs) | a model | [`awaits`](a.rs) |", 1),
            ("| safe | [`disabled`](a.rs) | a model | [`awaits`](a.rs) |", 1),
            ("| safe | [`helper`](a.rs) | a model | [`helper`](a.rs) |", 1),
            ("| safe | [`helper`](a.rs) | a model | [`plain`](a.rs) |", 1),
            ("| safe | [`helper`](a.rs) | a model | not tested |", 1),
            ("| safe | [`helper`](a.rs) | [`awaits`](a.rs) |", 1),
            ("", 1),
        ] {
            let page =
                format!("{VERDICTS_HEADING}\n\n| a | b | c | d |\n|---|---|---|---|\n{row}\n");
            std::fs::write(root.join(VERDICTS_PAGE), page).unwrap();
            assert_eq!(check_verdicts(root).unwrap().len(), expected, "{row}");
        }
    }

    #[test]
    fn a_row_must_link_to_a_test_in_its_file() {
        for cell in ["[`awaits`](../a.rs)", NO_TEST] {
            assert_eq!(violations(TESTED_ROWS_MIN, cell), Vec::<String>::new());
        }
        for cell in [
            "[`await`](../a.rs)",
            "[`helper`](../a.rs)",
            "[`disabled`](../a.rs)",
            "[`plain`](../b.rs)",
            "`plain`",
        ] {
            assert_eq!(violations(TESTED_ROWS_MIN, cell).len(), 1, "{cell}");
        }
    }

    #[test]
    fn too_few_tested_rows_are_reported() {
        assert!(violations(TESTED_ROWS_MIN - 1, NO_TEST)[0].contains("fewer than 20"));
    }
}
