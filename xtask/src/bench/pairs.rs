//! Compares oxetcd with each other side round by round. A pair's two samples meet the same state of
//! the machine, and the range of the pairs' ratios shows the noise.

use super::results::{Samples, Side, median, shown, summary};

const HEADING: &str = "\
| figure | other side | its result | oxetcd | median ratio | lowest | highest | pairs |
|---|---|--:|--:|--:|--:|--:|--:|
";

/// A Markdown table of the figures that oxetcd and another side have.
pub fn table(samples: &Samples) -> String {
    let mut table = HEADING.to_owned();
    for side in [Side::Before, Side::Latest, Side::Reference] {
        for name in samples.names() {
            let oxetcd = samples.of(name, Side::Oxetcd);
            let other = samples.of(name, side);
            // With a sample missing, the others may be from different rounds.
            if other.is_empty() || other.len() != oxetcd.len() {
                continue;
            }

            let mut ratios: Vec<f64> = oxetcd.iter().zip(other).map(|(a, b)| a / b).collect();
            ratios.sort_by(f64::total_cmp);
            let pairs = ratios.len();
            let cells = [
                summary(name, other),
                summary(name, oxetcd),
                median(ratios.clone()),
                ratios[0],
                ratios[pairs - 1],
            ];
            table += &format!("| {name} | {side} | {} | {pairs} |\n", cells.map(shown).join(" | "));
        }
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratios_are_taken_within_each_round() {
        let mut samples = Samples::default();
        for (before, oxetcd) in [(2.0, 1.0), (4.0, 8.0), (10.0, 6.0)] {
            samples.add("a.cpu", Side::Before, before);
            samples.add("a.cpu", Side::Oxetcd, oxetcd);
        }
        samples.add("a.cpu", Side::Latest, 1.0);

        let line = "| a.cpu | before | 4.00 | 6.00 | 0.600 | 0.500 | 2.00 | 3 |\n";
        assert_eq!(table(&samples), format!("{HEADING}{line}"));
    }
}
