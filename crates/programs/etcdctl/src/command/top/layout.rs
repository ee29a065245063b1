//! Fits tables and lines into the terminal's width. A figure is shown whole or not at all.

/// Names are cut to this width before a column is dropped. It holds an IPv4 address with its port.
const NAME_WIDTH_MIN: usize = 21;
const GAP: &str = "  ";

/// The titles of the columns that are dropped while a table is too wide, least useful first.
const DROP_ORDER: [&str; 23] = [
    "EVENT/S",
    "IN/S",
    "USER",
    "AGE",
    "SEND",
    "KEY",
    "WRITE/S",
    "OUT/S",
    "MAIN PREFIX",
    "MAIN CLIENT",
    "CLIENT",
    "QUEUE",
    "APPLY",
    "PEERS",
    "FSYNC",
    "QUEUED",
    "KEYS",
    "SAMPLE KEY",
    "FAILED",
    "MEAN",
    "MAX",
    "REVISIONS BEHIND",
    "TOOK",
];

/// An upper bound: all wide characters are at U+1100 or above.
fn char_width(character: char) -> usize {
    if character < '\u{1100}' || character == '…' { 1 } else { 2 }
}

fn width(text: &str) -> usize {
    text.chars().map(char_width).sum()
}

/// The longest start of `text` that leaves room for `…` in `limit` cells.
fn start(text: &str, limit: usize) -> &str {
    let mut used = 0;
    let end = text.find(|character| {
        used += char_width(character);
        used >= limit
    });
    &text[..end.unwrap_or(text.len())]
}

fn cut(text: &str, limit: usize) -> String {
    if width(text) <= limit { text.to_owned() } else { format!("{}…", start(text, limit)) }
}

/// Breaks a line between words.
pub fn wrap(text: &str, limit: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split(' ') {
        match lines.last_mut() {
            Some(line) if width(line) + width(word) < limit => line.extend([" ", word]),
            _ => lines.push(cut(word, limit)),
        }
    }
    lines
}

/// The index and the width of each column that fits into `limit` cells. The first column is always
/// among them. The first `names` columns are text, and may be cut.
fn fit(rows: &[Vec<String>], names: usize, limit: usize) -> Vec<(usize, usize)> {
    let widest = |column: usize| rows.iter().map(|row| width(&row[column])).max().unwrap_or(0);
    let least = |at| if at < names { widest(at).min(NAME_WIDTH_MIN) } else { widest(at) };
    let mut columns: Vec<_> = (0..rows[0].len()).map(|at| (at, least(at).min(limit))).collect();

    let total = |columns: &[(usize, usize)]| {
        columns.iter().map(|(_, width)| width + GAP.len()).sum::<usize>() - GAP.len()
    };
    while total(&columns) > limit {
        let find = |title| (1..columns.len()).find(|at| rows[0][columns[*at].0] == title);
        let next = DROP_ORDER.into_iter().find_map(find).unwrap_or(columns.len() - 1);
        columns.remove(next);
    }

    // The remaining cells widen the columns that were cut, from left to right.
    let mut spare = limit - total(&columns);
    for (at, width) in &mut columns {
        let more = (widest(*at) - *width).min(spare);
        *width += more;
        spare -= more;
    }
    columns
}

/// A blank line and aligned columns, of which the first `names` are text and the rest figures.
/// Nothing if there are no rows.
pub fn table(head: &[&str], names: usize, mut rows: Vec<Vec<String>>, limit: usize) -> Vec<String> {
    if rows.is_empty() {
        return Vec::new();
    }
    rows.insert(0, head.iter().map(|&title| title.to_owned()).collect());
    let columns = fit(&rows, names, limit);

    let line = |row: &Vec<String>| {
        let cells = columns.iter().map(|&(at, limit)| {
            let cell = cut(&row[at], limit);
            let padding = " ".repeat(limit.saturating_sub(width(&cell)));
            if at < names { cell + &padding } else { padding + &cell }
        });
        cells.collect::<Vec<_>>().join(GAP)
    };
    std::iter::once(String::new()).chain(rows.iter().map(line)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_figure_is_whole_or_absent_at_every_width() {
        let row = ["日本語".repeat(9), "u".repeat(40), "7,777".to_owned(), "514 ms".to_owned()];
        for limit in 1..130 {
            let lines = table(&["CLIENT", "USER", "REQ/S", "MAX"], 2, vec![row.to_vec()], limit);
            assert!(lines.iter().all(|line| width(line) <= limit), "{lines:?}");
            assert_eq!(lines[2].contains('5'), lines[2].ends_with("514 ms"), "{lines:?}");
            assert_eq!(lines[2].contains('5'), limit >= 36, "{lines:?}");
            assert_eq!(lines[2].contains('7'), lines[2].contains("7,777"), "{lines:?}");
        }
    }
}
