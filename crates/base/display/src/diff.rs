//! The changed lines between two text values.

use similar::{Algorithm, DiffOp, DiffTag, capture_diff_slices_deadline, group_diff_ops};
use std::time::Instant;

use crate::{block, count, indented_json};

/// The number of lines in a diff.
const LINES_MAX: usize = 200;
/// The number of unchanged lines before and after a change.
const CONTEXT_LINES: usize = 2;
/// The length at which a line is cut, in bytes.
const LINE_BYTES_MAX: usize = 200;
/// The number of bytes that are kept before the first difference in a long line.
const CONTEXT_BYTES: usize = 40;
/// The number of lines that a value is split into. The last one holds the rest of the value.
const SPLIT_LINES_MAX: usize = 100_000;

/// What a line of a diff stands for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Change {
    /// A line of both values.
    Same,
    /// A line of the old value.
    Removed,
    /// A line of the new value.
    Added,
    /// Unchanged lines that are left out. The text has their number.
    Gap,
}

/// A line of a diff.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DiffLine {
    /// What the line stands for.
    pub change: Change,
    /// Without its line break. `…` replaces the parts of a long line that are far from the change.
    pub text: String,
}

/// A diff. It has no lines if the values are equal.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Diff {
    /// At most 200 lines.
    pub lines: Vec<DiffLine>,
    /// The number of further lines.
    pub omitted_lines: usize,
}

/// Compares two values line by line. At the `deadline` the search for common lines stops, which
/// makes the diff longer but not wrong.
///
/// Two values of one-line JSON are indented first, unless that would hide their difference.
#[must_use]
pub fn diff(old: &str, new: &str, deadline: Instant) -> Diff {
    let json = indented_json(old).zip(indented_json(new));
    let (old, new) = match &json {
        Some((old, new)) if old != new => (old.as_str(), new.as_str()),
        _ => (old, new),
    };

    let old: Vec<&str> = old.splitn(SPLIT_LINES_MAX, '\n').collect();
    let new: Vec<&str> = new.splitn(SPLIT_LINES_MAX, '\n').collect();
    let ops = capture_diff_slices_deadline(Algorithm::Myers, &old, &new, Some(deadline));

    let mut diff = Diff::default();
    let mut shown_until = 0;
    for op in group_diff_ops(ops, CONTEXT_LINES).iter().flatten() {
        let lines = op.old_range();
        if op.tag() == DiffTag::Equal && lines.start > shown_until {
            let skipped = (lines.start - shown_until) as u64;
            let noun = if skipped == 1 { "line" } else { "lines" };
            diff.push(Change::Gap, || format!("{} unchanged {noun}", count(skipped)));
        }
        shown_until = shown_until.max(lines.end);
        diff.push_op(op, &old, &new);
    }
    diff
}

impl Diff {
    fn push_op(&mut self, op: &DiffOp, old: &[&str], new: &[&str]) {
        let old = &old[op.old_range()];
        let new = &new[op.new_range()];
        if op.tag() == DiffTag::Equal {
            return old.iter().for_each(|line| self.push(Change::Same, || clip(line, None)));
        }
        for (change, lines, others) in [(Change::Removed, old, new), (Change::Added, new, old)] {
            for (position, line) in lines.iter().enumerate() {
                self.push(change, || clip(line, others.get(position).copied()));
            }
        }
    }

    fn push(&mut self, change: Change, text: impl FnOnce() -> String) {
        if self.lines.len() < LINES_MAX {
            self.lines.push(DiffLine { change, text: text() });
        } else {
            self.omitted_lines += 1;
        }
    }
}

/// Cuts a long line to the part where it first differs from the line that it is paired with.
fn clip(line: &str, other: Option<&str>) -> String {
    let other = other.filter(|other| line.len().max(other.len()) > LINE_BYTES_MAX);
    let pairs = line.bytes().zip(other.unwrap_or_default().bytes());
    let common = pairs.take_while(|(left, right)| left == right).count();
    let start = line.floor_char_boundary(common.saturating_sub(CONTEXT_BYTES));
    let excerpt = block(&line[start..], LINE_BYTES_MAX);
    let ellipsis = |omitted: usize| if omitted > 0 { "…" } else { "" };
    let text = excerpt.text.replace('\n', "\\n");
    format!("{}{text}{}", ellipsis(start), ellipsis(excerpt.omitted_bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn lines(old: &str, new: &str) -> Vec<String> {
        let marked = |line: DiffLine| {
            let marker = match line.change {
                Change::Same => ' ',
                Change::Removed => '-',
                Change::Added => '+',
                Change::Gap => '@',
            };
            format!("{marker}{}", line.text)
        };
        let deadline = Instant::now() + Duration::from_secs(60);
        diff(old, new, deadline).lines.into_iter().map(marked).collect()
    }

    #[test]
    fn changes_have_context_and_gaps_are_counted() {
        let old = "1\n2\n3\n4\n5\n6\n7\n8\n9\n10";
        let new = "1\n2\n3\n\x1b\n5\n6\n7\n8\n9\n10\n11";
        let first = ["@1 unchanged line", " 2", " 3", "-4", "+\\x1b", " 5", " 6"];
        let second = ["@2 unchanged lines", " 9", " 10", "+11"];
        assert_eq!(lines(old, new), [&first[..], &second[..]].concat());
        assert_eq!(lines(old, old), [""; 0]);
        assert_eq!(lines("a", "a\n"), [" a", "+"]);
    }

    #[test]
    fn json_is_indented_unless_only_its_spacing_changed() {
        assert_eq!(lines("[1]", "[2]"), [" [", "-  1", "+  2", " ]"]);
        assert_eq!(lines("[1]", "[ 1]"), ["-[1]", "+[ 1]"]);
    }

    #[test]
    fn long_line_is_cut_around_its_change() {
        let value = |middle| format!("{0}{middle}{0}", "ü".repeat(375_000));
        let shown = lines(&value("old"), &value("new"));
        assert!(shown[0].starts_with("-…ü") && shown[0].contains("üoldü"), "{shown:?}");
        assert!(shown[1].ends_with("ü…") && shown[1].contains("ünewü"), "{shown:?}");
        assert!(shown.iter().all(|line| line.len() < 210));
    }

    #[test]
    fn large_values_without_common_order_stop_at_the_deadline() {
        let value = |step| (0..250_000_u64).map(|n| format!("{}\n", n * step % 99_991)).collect();
        let old: String = value(1);
        let new: String = value(7919);
        let start = harness::thread_cpu_time();
        let diff = diff(&old, &new, Instant::now() + Duration::from_millis(50));
        assert_eq!(diff.lines.len(), LINES_MAX);
        assert!(diff.omitted_lines > 100_000);
        assert!(harness::thread_cpu_time() - start < Duration::from_secs(30));
    }
}
