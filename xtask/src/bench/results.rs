//! Samples, their medians, and the file that keeps the medians.
//!
//! A figure is named `<row>.<measure>`. A side that has no figure is NaN. A count of failures
//! and a `worst-` measure take the worst sample instead of the median, which would hide a rare event.

use std::collections::BTreeMap;
use std::fmt;

use anyhow::{Context, Result};

/// The version of the Go etcd that `--latest-go` names.
pub const LATEST_VERSION: &str = "3.7.5";

const HEADING: &str = "figure\tgo\toxetcd\tlatest go";

/// One of the servers under comparison.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Side {
    /// Go etcd.
    Reference,
    /// This project's server.
    Oxetcd,
    /// Go etcd [`LATEST_VERSION`]. No floor depends on it.
    Latest,
    /// An older oxetcd. Only the [pairs](super::pairs) show it.
    Before,
}

impl Side {
    pub fn is_go(self) -> bool {
        matches!(self, Self::Reference | Self::Latest)
    }
}

impl fmt::Display for Side {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Reference => f.write_str("Go"),
            Self::Oxetcd => f.write_str("oxetcd"),
            Self::Before => f.write_str("before"),
            Self::Latest => write!(f, "Go {LATEST_VERSION}"),
        }
    }
}

/// One figure for each side.
#[derive(Clone, Copy, Debug)]
pub struct Sides {
    pub reference: f64,
    pub oxetcd: f64,
    pub latest: f64,
}

impl Sides {
    pub fn ratio(self) -> f64 {
        self.oxetcd / self.reference
    }
}

/// The medians by figure name.
pub type Medians = BTreeMap<String, Sides>;

/// The samples of a run by figure name and side.
#[derive(Debug, Default)]
pub struct Samples(BTreeMap<String, [Vec<f64>; 4]>);

impl Samples {
    pub fn add(&mut self, name: &str, side: Side, value: f64) {
        self.0.entry(name.to_owned()).or_default()[side as usize].push(value);
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// The samples in the order of their rounds.
    pub fn of(&self, name: &str, side: Side) -> &[f64] {
        self.0.get(name).map_or(&[], |sides| &sides[side as usize])
    }

    pub fn medians(&self) -> Medians {
        let medians = self.0.iter().map(|(name, samples)| {
            let [reference, oxetcd, latest, _] = samples.each_ref().map(|side| summary(name, side));
            (name.clone(), Sides { reference, oxetcd, latest })
        });
        medians.collect()
    }
}

/// The row that the figure `name` belongs to.
pub fn row_of(name: &str) -> &str {
    name.split_once('.').map_or(name, |(row, _)| row)
}

pub fn counts_failures(name: &str) -> bool {
    name.ends_with("failed")
}

/// The one value that stands for the samples of the figure `name`.
pub fn summary(name: &str, samples: &[f64]) -> f64 {
    if counts_failures(name) || name.contains(".worst-") {
        samples.iter().copied().fold(f64::NAN, f64::max)
    } else {
        median(samples.to_vec())
    }
}

/// The median. For an even count, the lower of the two middle values; NaN if there are none.
pub fn median(mut figures: Vec<f64>) -> f64 {
    figures.sort_by(f64::total_cmp);
    figures.get(figures.len().saturating_sub(1) / 2).copied().unwrap_or(f64::NAN)
}

/// Formats medians as tab-separated values, without losing digits.
pub fn to_tsv(medians: &Medians) -> String {
    let lines = medians
        .iter()
        .map(|(name, it)| format!("{name}\t{}\t{}\t{}\n", it.reference, it.oxetcd, it.latest));
    format!("{HEADING}\n{}", lines.collect::<String>())
}

pub fn from_tsv(text: &str) -> Result<Medians> {
    let parse = |line: &str| {
        let (name, figures) = line.split_once('\t')?;
        let figures: Option<Vec<f64>> = figures.split('\t').map(|it| it.parse().ok()).collect();
        let sides = match figures?[..] {
            [reference, oxetcd] => Sides { reference, oxetcd, latest: f64::NAN },
            [reference, oxetcd, latest] => Sides { reference, oxetcd, latest },
            _ => return None,
        };
        Some((name.to_owned(), sides))
    };
    let lines = text.lines().filter(|line| *line != HEADING);
    lines
        .map(|line| {
            parse(line)
                .with_context(|| format!("expected a name and two or three numbers: {line:?}"))
        })
        .collect()
}

/// Formats a whole number; a missing one is empty.
pub fn shown_count(count: f64) -> String {
    if count < 100.0 { format!("{count:.0}") } else { shown(count) }
}

/// Formats a value with about three significant digits; a missing one is empty.
pub fn shown(figure: f64) -> String {
    match figure.abs() {
        size if !size.is_finite() => String::new(),
        size if size >= 1000.0 => {
            let digits = format!("{figure:.0}");
            let groups = digits.as_bytes().rchunks(3).rev().map(String::from_utf8_lossy);
            groups.collect::<Vec<_>>().join(",")
        }
        size if size >= 100.0 => format!("{figure:.0}"),
        size if size >= 10.0 => format!("{figure:.1}"),
        size if size >= 1.0 => format!("{figure:.2}"),
        size if size >= 0.01 || size == 0.0 => format!("{figure:.3}"),
        _ => format!("{figure:.4}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_ratio_is_not_shown_as_zero() {
        assert_eq!([0.000_16, 0.0034, 0.012].map(shown), ["0.0002", "0.0034", "0.012"]);
    }

    #[test]
    fn median_is_the_lower_middle_value() {
        assert_eq!(median(vec![3.0, 1.0, 2.0]), 2.0);
        assert_eq!(median(vec![4.0, 1.0, 2.0, 3.0]), 2.0);
        assert!(median(Vec::new()).is_nan());
    }

    #[test]
    fn a_failure_in_one_round_is_reported() {
        let mut samples = Samples::default();
        for count in [0.0, 2.0, 0.0] {
            samples.add("a.failed", Side::Oxetcd, count);
        }
        assert!(to_tsv(&samples.medians()).ends_with("a.failed\tNaN\t2\tNaN\n"));
    }

    #[test]
    fn worst_gap_is_that_of_the_worst_round() {
        let gaps = [18.0, 305.0, 17.0];
        assert_eq!(summary("a.gap", &gaps), 18.0);
        assert_eq!(summary("a.worst-gap", &gaps), 305.0);
    }

    #[test]
    fn medians_survive_their_file() {
        let mut samples = Samples::default();
        samples.add("a.cpu", Side::Oxetcd, 0.125);
        samples.add("b.cpu", Side::Reference, 7.0);
        samples.add("b.cpu", Side::Latest, 6.0);
        let text = to_tsv(&samples.medians());
        assert_eq!(
            text,
            "figure\tgo\toxetcd\tlatest go\na.cpu\tNaN\t0.125\tNaN\nb.cpu\t7\tNaN\t6\n"
        );
        assert_eq!(to_tsv(&from_tsv(&text).unwrap()), text);
        assert!(from_tsv("a.cpu\t1").is_err());
    }
}
