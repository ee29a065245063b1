//! The figures of a run, and their table.

use std::collections::BTreeMap;

use super::options::{Build, Row};
use crate::bench::results::{shown, shown_count};

/// A cell of the table.
#[derive(Clone, Debug)]
pub struct Figure {
    /// NaN if there is no number.
    pub value: f64,
    text: String,
}

impl Figure {
    pub fn text(text: &str) -> Self {
        Self { value: f64::NAN, text: text.to_owned() }
    }

    pub fn verdict(holds: bool) -> Self {
        Self::text(if holds { "yes" } else { "NO" })
    }

    pub fn count(count: f64) -> Self {
        Self { value: count, text: shown_count(count) }
    }

    /// A measurement that was abandoned at `limit`.
    pub fn above(limit: f64) -> Self {
        Self::text(&format!("> {}", shown(limit)))
    }

    /// `value`, followed by its ratio to `base` if that is known.
    pub fn relative(value: f64, base: Option<f64>) -> Self {
        let ratio = base.map(|base| format!(" ({}×)", shown(value / base)));
        Self { value, text: shown(value) + &ratio.unwrap_or_default() }
    }
}

impl From<f64> for Figure {
    fn from(value: f64) -> Self {
        Self::relative(value, None)
    }
}

/// The figures of one subject with their rows and labels, in the order of their measurement.
#[derive(Debug, Default)]
pub struct Column(Vec<(Row, String, Figure)>);

impl Column {
    /// Adds a figure, and shows it in the progress display.
    pub fn add(&mut self, row: Row, label: &str, figure: Figure) {
        eprintln!("    {label}: {}", figure.text);
        self.0.push((row, label.to_owned(), figure));
    }

    pub fn get(&self, row: Row, label: &str) -> Option<&Figure> {
        self.0.iter().find(|entry| entry.0 == row && entry.1 == label).map(|entry| &entry.2)
    }
}

/// The figures of all subjects.
#[derive(Debug, Default)]
pub struct Figures(BTreeMap<Build, Column>);

impl Figures {
    pub fn column(&mut self, build: Build) -> &mut Column {
        self.0.entry(build).or_default()
    }

    /// A Markdown table with a column for each of `builds`, and the current build's ratios to the
    /// others.
    pub fn table(&self, builds: &[Build]) -> String {
        let mut lines: Vec<(Row, &str)> = Vec::new();
        for (row, label, _) in self.0.values().flat_map(|column| &column.0) {
            if !lines.contains(&(*row, label)) {
                lines.push((*row, label));
            }
        }
        lines.sort_by_key(|(row, _)| *row);
        let is_compared = |build: &Build| *build != Build::Current;
        let mut others: Vec<Build> = builds.iter().copied().filter(is_compared).collect();
        others.retain(|_| builds.contains(&Build::Current));
        let mut headings: Vec<String> = builds.iter().map(|it| it.name().to_owned()).collect();
        headings.extend(others.iter().map(|other| format!("current / {}", other.name())));
        let alignments = "--:|".repeat(headings.len());
        let mut table =
            format!("| row | figure | {} |\n|---|---|{alignments}\n", headings.join(" | "));
        for (row, label) in lines {
            let figure = |build| self.0.get(&build)?.get(row, label);
            let text = |build: &Build| Some(figure(*build)?.text.clone());
            let ratio =
                |other: &Build| Some(shown(figure(Build::Current)?.value / figure(*other)?.value));
            let cells = builds.iter().map(text).chain(others.iter().map(ratio));
            let cells: Vec<String> = cells.map(Option::unwrap_or_default).collect();
            table += &format!("| `{}` | {label} | {} |\n", row.name(), cells.join(" | "));
        }
        table
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn abandoned_and_missing_figures_have_no_ratio() {
        let mut figures = Figures::default();
        let before = figures.column(Build::Before);
        before.add(Row::Save, "time, s", Figure::above(60.0));
        before.add(Row::Save, "p99, ms", 40.0.into());
        let current = figures.column(Build::Current);
        current.add(Row::List, "failed", Figure::count(0.0));
        current.add(Row::Save, "time, s", 12.0.into());
        current.add(Row::Save, "p99, ms", Figure::relative(10.0, Some(5.0)));
        let expected = "\
| row | figure | before | current | current / before |
|---|---|--:|--:|--:|
| `list` | failed |  | 0 |  |
| `save` | time, s | > 60.0 | 12.0 |  |
| `save` | p99, ms | 40.0 | 10.0 (2.00×) | 0.250 |
";
        assert_eq!(figures.table(&[Build::Before, Build::Current]), expected);
    }
}
