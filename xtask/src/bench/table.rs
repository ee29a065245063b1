//! The results of both servers side by side, with their targets.

use std::fmt;

use super::subject::{Figures, Pair, median};

/// The target that oxetcd's result must meet.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Target {
    /// No target; the result is only shown.
    None,
    /// At most this fraction of the reference's result.
    FractionOfReference(f64),
    /// At least this multiple of the reference's result.
    TimesReference(f64),
    /// At most this value, in the row's unit.
    AtMost(f64),
}

/// The result table. `Display` prints it as Markdown.
#[derive(Debug)]
pub struct Table {
    reference: String,
    rows: Vec<Row>,
}

#[derive(Debug)]
struct Row {
    name: String,
    figures: Pair<f64>,
    target: Target,
}

impl Table {
    /// An empty table. `reference` is the heading of the reference's column.
    pub fn new(reference: &str) -> Self {
        Self { reference: reference.to_owned(), rows: Vec::new() }
    }

    /// Adds a row. A missing result is NaN.
    pub fn row(&mut self, name: &str, figures: Pair<f64>, target: Target) {
        self.rows.push(Row { name: name.to_owned(), figures, target });
    }
}

impl Table {
    /// Adds the rows of a workload: the medians of its rounds, with targets for CPU time and rate.
    pub fn load(&mut self, name: &str, rounds: &Pair<Vec<Figures>>, cpu: Target, rate: Target) {
        let of = |figure: fn(&Figures) -> f64| {
            let middle = |all: &[Figures]| median(all.iter().map(figure).collect());
            Pair { reference: middle(&rounds.reference), oxetcd: middle(&rounds.oxetcd) }
        };
        self.row(&format!("{name}: CPU s per 100k"), of(|f| f.cpu_s_per_100k), cpu);
        self.row(&format!("{name}: per second"), of(|f| f.per_second), rate);
        self.row(&format!("{name}: p99 ms"), of(|f| f.p99_ms), Target::None);
        self.row(&format!("{name}: resident MiB"), of(|f| f.resident_mib), Target::None);
    }
}

impl Row {
    fn ratio(&self) -> f64 {
        self.figures.oxetcd / self.figures.reference
    }

    /// Whether the target is met; `None` if there is no target.
    fn is_met(&self) -> Option<bool> {
        match self.target {
            Target::None => None,
            Target::FractionOfReference(part) => Some(self.ratio() <= part),
            Target::TimesReference(times) => Some(self.ratio() >= times),
            Target::AtMost(most) => Some(self.figures.oxetcd <= most),
        }
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "| load | {} | oxetcd | ratio | target | met |", self.reference)?;
        writeln!(f, "|---|---|---|---|---|---|")?;
        for row in &self.rows {
            let target = match row.target {
                Target::None => String::new(),
                Target::FractionOfReference(part) => format!("at most {part} of it"),
                Target::TimesReference(times) => format!("at least {times} of it"),
                Target::AtMost(most) => most.to_string(),
            };
            let met = row.is_met().map_or("", |met| if met { "yes" } else { "NO" });
            let [reference, oxetcd, ratio] =
                [row.figures.reference, row.figures.oxetcd, row.ratio()].map(shown);
            writeln!(f, "| {} | {reference} | {oxetcd} | {ratio} | {target} | {met} |", row.name)?;
        }
        Ok(())
    }
}

/// Formats a value with about three significant digits.
fn shown(figure: f64) -> String {
    match figure.abs() {
        size if size.is_nan() => String::new(),
        size if size >= 100.0 => format!("{figure:.0}"),
        size if size >= 10.0 => format!("{figure:.1}"),
        _ => format!("{figure:.2}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_show_whether_their_target_is_met() {
        let mut table = Table::new("3.5.16");
        let pair = |reference, oxetcd| Pair { reference, oxetcd };
        table.row("a", pair(10.0, 6.0), Target::FractionOfReference(0.6));
        table.row("b", pair(10.0, 6.01), Target::FractionOfReference(0.6));
        table.row("c", pair(250.0, 1.5), Target::AtMost(2.0));
        table.row("e", pair(10.0, 19.9), Target::TimesReference(2.0));
        table.row("d", pair(f64::NAN, 12345.0), Target::None);
        let shown = table.to_string();
        let lines: Vec<&str> = shown.lines().skip(2).collect();
        assert_eq!(
            lines,
            [
                "| a | 10.0 | 6.00 | 0.60 | at most 0.6 of it | yes |",
                "| b | 10.0 | 6.01 | 0.60 | at most 0.6 of it | NO |",
                "| c | 250 | 1.50 | 0.01 | 2 | yes |",
                "| e | 10.0 | 19.9 | 1.99 | at least 2 of it | NO |",
                "| d |  | 12345 |  |  |  |",
            ]
        );
    }

    #[test]
    fn missing_result_fails_its_target() {
        let row = Row {
            name: String::new(),
            figures: Pair { reference: 1.0, oxetcd: f64::NAN },
            target: Target::AtMost(2.0),
        };
        assert_eq!(row.is_met(), Some(false));
    }
}
