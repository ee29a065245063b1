//! The manual's figures of large stores, as rows of `cargo xtask bench`.
//!
//! Each round fills a new store, because the compaction and the defragmentation change it.

use anyhow::{Context, Result};

use super::figures::Column;
use super::options::{Build, Options, Row};
use super::rows::{
    self, FAILED, FILE, FIRST_LAG, FIRST_READ, LAST_LAG, LIST_RATE, MEMORY, P99, RATE, TIME,
};
use crate::bench::results::Side;
use crate::bench::subject::{Run, Scale};

const OBJECTS: u64 = 1_000_000;
/// The undisturbed updates, which the compaction then removes.
const UPDATES: u64 = 10_000;
/// The length of the list, and of the updates on three members.
const SECONDS: u64 = 20;
/// Go 3.5.16 cannot sustain the default rate on a slow machine.
const FLAGS: &str = "--rate 500 --cache warm --time-limit 120";

/// The name of a measure, the row and label of its figure, and the divisor that converts its unit.
type Measure = (&'static str, Row, &'static str, f64);

/// A row of `cargo xtask bench` that runs several rows of the Kubernetes load.
#[derive(Clone, Copy, Debug)]
pub struct Selection {
    pub row: &'static str,
    /// The value of `--only`.
    only: &'static str,
    measures: &'static [Measure],
}

pub const ONE_MEMBER: Selection = Selection {
    row: "large-store",
    only: "compaction,list,save,killed,restart,catch-up,defrag",
    measures: &[
        ("file", Row::Fill, FILE, 1000.0),
        ("updates.p99", Row::Updates, P99, 1.0),
        ("updates.failed", Row::Updates, FAILED, 1.0),
        ("compaction.seconds", Row::Compaction, TIME, 1.0),
        ("compaction.p99", Row::Compaction, P99, 1.0),
        ("compaction.failed", Row::Compaction, FAILED, 1.0),
        ("list.rate", Row::List, LIST_RATE, 1.0),
        ("list.p99", Row::List, P99, 1.0),
        ("list.failed", Row::List, FAILED, 1.0),
        ("save.seconds", Row::Save, TIME, 1.0),
        ("save.p99", Row::Save, P99, 1.0),
        ("save.failed", Row::Save, FAILED, 1.0),
        ("restart.seconds", Row::Restart, FIRST_READ, 1.0),
        ("restart.peak", Row::Restart, MEMORY, 1.0),
        ("catch-up.seconds", Row::CatchUp, TIME, 1.0),
        ("catch-up.p99", Row::CatchUp, P99, 1.0),
        ("catch-up.failed", Row::CatchUp, FAILED, 1.0),
        ("defrag.seconds", Row::Defrag, TIME, 1.0),
        ("defrag.p99", Row::Defrag, P99, 1.0),
        ("defrag.failed", Row::Defrag, FAILED, 1.0),
    ],
};

pub const THREE_MEMBERS: Selection = Selection {
    row: "write-rate",
    only: "members",
    measures: &[
        ("rate", Row::Members, RATE, 1.0),
        ("failed", Row::Members, FAILED, 1.0),
        ("first-lag", Row::Members, FIRST_LAG, 1000.0),
        ("last-lag", Row::Members, LAST_LAG, 1000.0),
    ],
};

impl Selection {
    /// Measures one round of one side.
    pub fn measure(self, run: &mut Run) -> Result<()> {
        let column = self.run_rows(run)?;
        for (name, value) in self.samples(&column)? {
            run.record(&name, value);
        }
        Ok(())
    }

    fn options(self, scale: Scale) -> Result<Options> {
        let arguments = format!(
            "{FLAGS} --only {} --objects {} --updates {} --seconds {}",
            self.only,
            scale.of(OBJECTS),
            scale.of(UPDATES),
            scale.of(SECONDS)
        );
        Options::parse(&arguments.split(' ').collect::<Vec<_>>())
    }

    fn run_rows(self, run: &Run) -> Result<Column> {
        let mut options = self.options(run.scale)?;
        // The client's speed affects a save, so all sides get the same one.
        options.etcdctl = Some(run.subjects.program(Side::Oxetcd).with_file_name("etcdctl"));

        let program = run.subjects.program(run.side).to_owned();
        let mut column = Column::default();
        let mut round = rows::Run::new(&options, run.subjects, program, &mut column);
        for row in Row::ALL.into_iter().filter(|row| options.selects(*row, Build::Current)) {
            eprintln!("  {}", row.name());
            round.measure(row).context(row.name())?;
        }
        drop(round);
        Ok(column)
    }

    /// The name and value of each figure. The time of abandoned work is NaN.
    pub fn samples(self, column: &Column) -> Result<Vec<(String, f64)>> {
        let mut samples = Vec::new();
        for &(measure, row, label, divisor) in self.measures {
            let name = format!("{}.{measure}", self.row);
            let figure = column.get(row, label).with_context(|| format!("no figure {name}"))?;
            samples.push((name, figure.value / divisor));
        }
        Ok(samples)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::kubernetes::figures::Figure;
    use crate::bench::results::Samples;
    use crate::bench::{layout, table};

    /// Adds a round in which each figure of `selection` has the same `value`.
    fn add_round(samples: &mut Samples, selection: Selection, value: f64) {
        let mut column = Column::default();
        for &(_, row, label, _) in selection.measures {
            let figure = if label == FAILED { Figure::count(value) } else { value.into() };
            column.add(row, label, figure);
        }
        for (name, sample) in selection.samples(&column).unwrap() {
            samples.add(&name, Side::Oxetcd, sample);
        }
    }

    #[test]
    fn each_measure_comes_from_a_selected_row() {
        for selection in [ONE_MEMBER, THREE_MEMBERS] {
            let options = selection.options(Scale { divisor: 10, rounds: 1 }).unwrap();
            for &(measure, row, ..) in selection.measures {
                assert!(options.selects(row, Build::Current), "{measure}");
            }
        }
    }

    #[test]
    fn one_round_fills_every_line_of_the_tables() {
        let mut samples = Samples::default();
        add_round(&mut samples, ONE_MEMBER, 1.0);
        add_round(&mut samples, THREE_MEMBERS, 1.0);

        let mut sections = layout::sections(&samples.medians());
        sections.retain(|section| !section.lines.is_empty());
        let sizes: Vec<_> = sections.iter().map(|it| (it.name, it.lines.len())).collect();
        assert_eq!(
            sizes,
            [
                ("large-store", 8),
                ("large-store-p99", 6),
                ("large-store-failures", 6),
                ("write-rate", 4)
            ]
        );
    }

    #[test]
    fn table_shows_medians_and_the_failures_of_the_worst_round() {
        let mut samples = Samples::default();
        for value in [9000.0, 1000.0, 2000.0] {
            add_round(&mut samples, THREE_MEMBERS, value);
        }

        let report = table::report(&samples.medians(), "3.5.16");
        for expected in [
            "| updates per second | `write-rate` | 2,000 |",
            "| failed updates in the worst round | `write-rate` | 9,000 |",
            "| watch lag in the last quarter, s | `write-rate` | 2.00 |",
        ] {
            assert!(report.contains(expected), "{expected}\n{report}");
        }
    }

    #[test]
    fn missing_figure_is_an_error() {
        assert!(THREE_MEMBERS.samples(&Column::default()).is_err());
    }
}
