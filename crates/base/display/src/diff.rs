//! The changed lines between two text values.

use similar::{Algorithm, DiffOp, DiffTag, capture_diff_slices_deadline, group_diff_ops};
use std::cmp::Reverse;
use std::ops::Range;
use std::time::Instant;

use crate::{block, count, indented_json};

/// The number of lines in a diff.
const LINES_MAX: usize = 200;
/// The number of unchanged lines before and after a change.
const CONTEXT_LINES: usize = 2;
/// The length at which a line is cut, in bytes.
const LINE_BYTES_MAX: usize = 200;
/// The number of bytes that are kept before the first difference in a long line, and after the last.
const CONTEXT_BYTES: usize = 40;
/// The number of further bytes that are shown around a last difference that is far from the first.
const TAIL_BYTES: usize = 100;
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
    /// Without its line break. `…` replaces the parts of a long line that are far from its first
    /// and last change. A note in brackets follows it if such a part may hide another change.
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
    let mut removed = Side::new(&old, &ops, DiffOp::old_range);
    let mut added = Side::new(&new, &ops, DiffOp::new_range);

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

        if op.tag() == DiffTag::Equal {
            old[lines].iter().for_each(|line| diff.push(Change::Same, || clip(line, None)));
            continue;
        }
        for line in &old[lines] {
            diff.push(Change::Removed, || removed.clip_next(line, &added));
        }
        for line in &new[op.new_range()] {
            diff.push(Change::Added, || added.clip_next(line, &removed));
        }
    }
    diff
}

impl Diff {
    fn push(&mut self, change: Change, text: impl FnOnce() -> String) {
        if self.lines.len() < LINES_MAX {
            self.lines.push(DiffLine { change, text: text() });
        } else {
            self.omitted_lines += 1;
        }
    }
}

/// The removed lines or the added ones.
struct Side<'a> {
    /// As many as a diff can show.
    lines: Vec<&'a str>,
    /// The number of lines that were shown.
    shown: usize,
}

impl<'a> Side<'a> {
    fn new(all: &[&'a str], ops: &[DiffOp], range: fn(&DiffOp) -> Range<usize>) -> Self {
        let changes = ops.iter().filter(|op| op.tag() != DiffTag::Equal);
        let lines = changes.flat_map(|op| &all[range(op)]).take(LINES_MAX).copied().collect();
        Self { lines, shown: 0 }
    }

    /// Compares a long line with the most similar one of the other side. The line at the same
    /// position is unrelated if another was inserted above, and would hide the change.
    fn clip_next(&mut self, line: &str, other: &Self) -> String {
        let position = self.shown;
        self.shown += 1;
        if line.len() <= LINE_BYTES_MAX {
            return clip(line, None);
        }

        let partner = other.lines.iter().enumerate().max_by_key(|(at, other)| {
            let (head, tail) = common_ends(line, other);
            (head + tail, Reverse(at.abs_diff(position)))
        });
        // A line that has only moved has no change to show.
        clip(line, partner.map(|(_, other)| *other).filter(|other| *other != line))
    }
}

/// The lengths of the common start of two lines, and of the common end after it.
fn common_ends(line: &str, other: &str) -> (usize, usize) {
    // Each long line is compared with many others, which would be slow byte by byte.
    const BLOCK: usize = 64;
    let [line, other] = [line, other].map(str::as_bytes);

    let skipped = BLOCK * equal_count(line.chunks_exact(BLOCK), other.chunks_exact(BLOCK));
    let head = skipped + equal_count(line[skipped..].iter(), other[skipped..].iter());

    let [line, other] = [line, other].map(|it| &it[head..]);
    let skipped = BLOCK * equal_count(line.rchunks_exact(BLOCK), other.rchunks_exact(BLOCK));
    let [line, other] = [line, other].map(|it| it.iter().rev().skip(skipped));
    (head, skipped + equal_count(line, other))
}

/// The number of leading items that are equal.
fn equal_count<I: Iterator<Item: PartialEq>>(left: I, right: I) -> usize {
    left.zip(right).take_while(|(left, right)| left == right).count()
}

/// The parts of a line to show: the bytes from its first difference from `other` on, and those up
/// to its last. The second part is empty if the first has all differences.
fn parts(line: &str, other: Option<&str>) -> [Range<usize>; 2] {
    let (head, tail) = other.map_or((0, line.len()), |other| common_ends(line, other));
    let start = line.floor_char_boundary(head.saturating_sub(CONTEXT_BYTES));
    let first_end = line.floor_char_boundary(start + LINE_BYTES_MAX);
    let end = line.floor_char_boundary(line.len() - tail + CONTEXT_BYTES).max(first_end);
    let second_start = line.floor_char_boundary(end.saturating_sub(TAIL_BYTES)).max(first_end);
    [start..first_end, second_start..end]
}

/// Cuts a long line to the parts where it first and last differs from its partner.
fn clip(line: &str, partner: Option<&str>) -> String {
    let [first, second] = parts(line, partner);
    let hidden = &line[first.end..second.start];
    let is_hidden_equal = partner.is_some_and(|other| {
        let [first, second] = parts(other, Some(line));
        other[first.end..second.start] == *hidden
    });

    let ellipsis = |omitted: usize| if omitted > 0 { "…" } else { "" };
    let before = ellipsis(first.start);
    let after = ellipsis(line.len() - second.end);
    let between = match hidden.is_empty() || is_hidden_equal {
        true => ellipsis(hidden.len()).to_owned(),
        false => format!("…[{} bytes that may differ]…", count(hidden.len() as u64)),
    };

    let [first, second] =
        [first, second].map(|part| block(&line[part], usize::MAX).text.replace('\n', "\\n"));
    format!("{before}{first}{between}{second}{after}")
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
    fn first_and_last_edit_of_a_long_line_are_shown() {
        let value = |edit: &str, distance| format!("{edit}{}{edit}", "x".repeat(distance));
        assert_eq!(lines(&value("a", 275), &value("b", 275))[1], format!("+{}", value("b", 275)));

        let far = lines(&value("a", 5000), &value("b", 5000));
        assert_eq!(far[1], format!("+b{}…{}b", "x".repeat(199), "x".repeat(99)));
    }

    #[test]
    fn edit_that_is_not_shown_leaves_a_note() {
        let value = |edit: &str| [edit; 3].join(&"x".repeat(1000));
        let shown = lines(&value("a"), &value("b"));
        assert!(
            shown.iter().all(|it| it.contains("x…[1,703 bytes that may differ]…x")),
            "{shown:?}"
        );
    }

    #[test]
    fn long_line_is_compared_with_its_former_self_wherever_that_is() {
        let long = "x".repeat(300);
        let changed = ["-", "+"].into_iter().zip(["old", "new"]);
        let changed = changed.map(|(sign, end)| format!("{sign}…{}{end}", "x".repeat(40)));
        for (old, new) in [("@old", "above\n@new"), ("above\n@old", "@new"), ("@old\na", "a\n@new")]
        {
            let shown = lines(&old.replace('@', &long), &new.replace('@', &long));
            assert!(changed.clone().all(|line| shown.contains(&line)), "{shown:?}");
        }
    }

    proptest::proptest! {
        #[test]
        fn different_lines_look_different(old in "[aü]{0,400}", edit in "[aü]{0,3}", at in 0..800_usize) {
            let mut new = old.clone();
            new.insert_str(old.floor_char_boundary(at), &edit);
            let shown = lines(&old, &new);
            assert!(old == new || shown[0][1..] != shown[1][1..], "{shown:?}");
        }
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
