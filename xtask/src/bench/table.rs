//! The results of the servers side by side, with their floors, as Markdown.

use super::layout::{self, Floor, Line, Section};
use super::results::{LATEST_VERSION, Medians, shown, shown_count};

const COLUMNS: usize = 10;
/// The positions of the load and of the three servers.
const FIGURE_COLUMNS: [usize; 4] = [0, 2, 3, 4];

/// All tables that have results, and how many floors hold. `version` is the reference's.
pub fn report(medians: &Medians, version: &str) -> String {
    let sections = layout::sections(medians);
    let tables = sections.iter().filter(|section| !section.lines.is_empty());
    let columns = Vec::from_iter(0..COLUMNS);
    let tables: String =
        tables.map(|section| markdown(section, version, &columns) + "\n").collect();

    let floors = sections.iter().flat_map(|section| &section.lines).filter_map(Line::is_met);
    let held = floors.clone().filter(|is_met| *is_met).count();
    format!("{tables}{held} of {} floors hold.\n", floors.count())
}

/// A table for the manual, which shows only the load and each server's figure.
pub fn figures_only(section: &Section, version: &str) -> String {
    markdown(section, version, &FIGURE_COLUMNS)
}

/// A table with its title. Of `columns`, those that would be empty are left out.
fn markdown(section: &Section, version: &str, columns: &[usize]) -> String {
    let reference = format!("Go {version}");
    let (latest, to_latest) =
        (format!("Go {LATEST_VERSION}"), format!("ratio to {LATEST_VERSION}"));
    let headings =
        ["load", "row", &reference, &latest, "oxetcd", "ratio", &to_latest, "floor", "met", "aim"];
    let lines: Vec<[String; COLUMNS]> = section.lines.iter().map(cells).collect();
    let join = |cells: [&str; COLUMNS]| -> String {
        let used = columns.iter().filter(|at| lines.iter().any(|line| !line[**at].is_empty()));
        format!("| {} |\n", used.map(|at| cells[*at]).collect::<Vec<_>>().join(" | "))
    };
    let alignments = ["---", "---", "--:", "--:", "--:", "--:", "--:", "--:", "---", "--:"];
    let body: String = lines.iter().map(|line| join(line.each_ref().map(String::as_str))).collect();
    format!("{}:\n\n{}{}{body}", section.title, join(headings), join(alignments))
}

fn cells(line: &Line) -> [String; COLUMNS] {
    let value = if line.is_count { shown_count } else { shown };
    let ratio = |ratio| if line.is_count { String::new() } else { shown(ratio) };
    let floor = match line.floor {
        None => String::new(),
        Some(Floor::FractionOfReference(part)) if part < 0.01 => format!("ratio ≤ {part}"),
        Some(Floor::FractionOfReference(part)) => format!("ratio ≤ {part:.2}"),
        Some(Floor::TimesReference(times)) => format!("ratio ≥ {times:.2}"),
        Some(Floor::OwnRatio(most)) => format!("oxetcd ≤ {}", value(most)),
        Some(Floor::NoFailures) => "oxetcd ≤ 0".to_owned(),
    };
    [
        line.label.clone(),
        format!("`{}`", line.row),
        value(line.figures.reference),
        value(line.figures.latest),
        value(line.figures.oxetcd),
        ratio(line.figures.ratio()),
        ratio(line.figures.oxetcd / line.figures.latest),
        floor,
        line.is_met().map_or("", |met| if met { "yes" } else { "NO" }).to_owned(),
        line.aim.map(|aim| format!("{aim:.2}")).unwrap_or_default(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::results::from_tsv;

    #[test]
    fn rows_show_whether_their_floor_is_met() {
        let medians = "put-1000.cpu\t10\t2.5\nput-100.cpu\t10\t3.01\nput-1.cpu\tNaN\t12345\n\
                       get-1000.rate\t10\t29.9\none-key.relative\tNaN\t0.9";
        let report = report(&from_tsv(medians).unwrap(), "3.5.16");
        for expected in [
            "| load | row | Go 3.5.16 | oxetcd | ratio | floor | met | aim |",
            "| put, 1,000 clients | `put-1000` | 10.0 | 2.50 | 0.250 | ratio ≤ 0.25 | yes | 0.10 |",
            "| put, 100 clients | `put-100` | 10.0 | 3.01 | 0.301 | ratio ≤ 0.30 | NO | 0.15 |",
            "| put, 1 client | `put-1` |  | 12,345 |  |  |  |  |",
            "| linearizable get, 1,000 clients | `get-1000` | 10.0 | 29.9 | 2.99 | ratio ≥ 3.00 | NO |",
            "| CPU per put, one key relative to new keys | `one-key` | 0.900 | oxetcd ≤ 1.10 | yes |",
            "2 of 4 floors hold.",
        ] {
            assert!(report.lines().any(|line| line == expected), "{expected}\n{report}");
        }
    }

    #[test]
    fn latest_go_has_columns_but_no_floor() {
        let medians = from_tsv("cas.cpu\t10\t2\t4\nput-1000.resident\t10\t2\t4").unwrap();
        let report = report(&medians, "3.5.16");
        for expected in [
            "| Go 3.5.16 | Go 3.7.5 | oxetcd | ratio | ratio to 3.7.5 | floor |",
            "| `cas` | 10.0 | 4.00 | 2.00 | 0.200 | 0.500 | ratio ≤ 0.30 | yes |",
            "| `put-1000` | 10.0 | 4.00 | 2.00 | 0.200 | 0.500 |\n",
        ] {
            assert!(report.contains(expected), "{expected}\n{report}");
        }
    }

    #[test]
    fn incidents_have_ratios_and_whole_counts() {
        let medians = from_tsv("leader-stopped.gap\t17\t47\nleader-stopped.failed\t4\t1").unwrap();
        let report = report(&medians, "3.5.16");
        assert!(report.contains("| 17.0 | 47.0 | 2.76 | ratio ≤ 3.50 | yes |"), "{report}");
        assert!(report.contains("| `leader-stopped` | 4 | 1 | oxetcd ≤ 0 | NO |"), "{report}");
    }

    #[test]
    fn speed_of_the_machine_changes_no_verdict() {
        let verdicts = |slowdown: f64| -> Vec<Option<bool>> {
            let stored = include_str!("../../../docs/performance/results.tsv");
            let mut medians = from_tsv(stored).unwrap();
            medians.retain(|name, _| !name.ends_with(".relative") && !name.ends_with(".growth"));
            for figures in medians.values_mut() {
                figures.reference *= slowdown;
                figures.oxetcd *= slowdown;
            }
            let sections = layout::sections(&medians);
            sections.iter().flat_map(|section| &section.lines).map(Line::is_met).collect()
        };
        assert_eq!(verdicts(1.0 / 64.0), verdicts(64.0));
    }

    #[test]
    fn missing_result_fails_its_floor() {
        let medians = from_tsv("million.first\t1\tNaN\nput-100.cpu\tNaN\t1").unwrap();
        assert!(report(&medians, "3.5.16").ends_with("0 of 2 floors hold.\n"));
    }
}
