//! The small client's latency through a leader kill, as figures and as an SVG plot.
//!
//! Time is cut into slots, and each slot is a figure named `<row>.at<ms after the kill>`. The plot
//! is therefore drawn from the stored medians, like the tables. An outage is as wide as it is high,
//! so the medians of its slots are those of the round with the median outage.

use std::ops::Range;

use super::plot::{BLUE, ORANGE, WIDTH, header};
use super::probe::History;
use super::results::{Medians, Sides, shown};
use super::subject::Run;

pub const TITLE: &str = "Latency of a put at a follower while the leader is killed";
pub const SECONDS_BEFORE: f64 = 1.0;
/// More than the servers' request timeout of 7 s.
pub const SECONDS_AFTER: f64 = 8.0;

const SLOT_SECONDS: f64 = 0.1;
const SLOTS: Range<i32> =
    -(SECONDS_BEFORE / SLOT_SECONDS) as i32..(SECONDS_AFTER / SLOT_SECONDS) as i32;

/// The row and the heading of each panel.
const PANELS: [(&str, &str); 2] = [
    ("leader-killed", "A client that waits for its response"),
    ("leader-killed-retry", "A client that retries after 100 ms"),
];
/// The labels of the latency axis, from 1 ms in powers of ten.
const DECADES: [&str; 5] = ["1 ms", "10 ms", "100 ms", "1 s", "10 s"];
/// The ends of that axis, as powers of ten of a millisecond.
const EXPONENTS: Range<f64> = -0.5..4.3;

// The geometry, in pixels.
const LEFT: f64 = 64.0;
const RIGHT: f64 = WIDTH - 20.0;
const FIRST_TOP: f64 = 80.0;
const PANEL_HEIGHT: f64 = 170.0;
const PANEL_DISTANCE: f64 = PANEL_HEIGHT + 56.0;

/// Whether the plot has a panel for `row`.
pub fn shows(row: &str) -> bool {
    PANELS.iter().any(|(shown, _)| *shown == row)
}

fn figure(row: &str, slot: i32) -> String {
    format!("{row}.at{:+05.0}", seconds(slot) * 1000.0)
}

fn seconds(slot: i32) -> f64 {
    f64::from(slot) * SLOT_SECONDS
}

/// Adds a sample for each slot around the kill at `time`.
pub fn record(run: &mut Run, row: &str, history: &History, time: f64) {
    for slot in SLOTS {
        if let Some(ms) = history.slowest_write_ms(time + seconds(slot), time + seconds(slot + 1)) {
            run.samples.add(&figure(row, slot), run.side, (ms * 100.0).round() / 100.0);
        }
    }
}

/// The plot; `None` if `medians` has no slot.
pub fn svg(medians: &Medians, version: &str) -> Option<String> {
    let (mut panels, mut top) = (String::new(), FIRST_TOP);
    for (row, heading) in PANELS {
        let slots = SLOTS.filter_map(|slot| Some((slot, *medians.get(&figure(row, slot))?)));
        let slots: Vec<(i32, Sides)> = slots.collect();
        if slots.is_empty() {
            continue;
        }
        panels += &axes(heading, top);
        let go = slots.iter().map(|(slot, sides)| (*slot, sides.reference));
        panels += &curve(go.collect(), &format!("Go {version}"), ORANGE, RIGHT - 380.0, top);
        let oxetcd = slots.iter().map(|(slot, sides)| (*slot, sides.oxetcd));
        panels += &curve(oxetcd.collect(), "oxetcd", BLUE, RIGHT - 170.0, top);
        top += PANEL_DISTANCE;
    }
    let note = "The slowest write in each 100 ms, with its retries, on a logarithmic scale.";
    (!panels.is_empty()).then(|| header(top - 24.0, TITLE, note) + &panels + "</svg>\n")
}

fn x(seconds: f64) -> f64 {
    LEFT + (seconds + SECONDS_BEFORE) / (SECONDS_BEFORE + SECONDS_AFTER) * (RIGHT - LEFT)
}

fn y(exponent: f64, top: f64) -> f64 {
    let Range { start, end } = EXPONENTS;
    top + (end - exponent.clamp(start, end)) / (end - start) * PANEL_HEIGHT
}

fn axes(heading: &str, top: f64) -> String {
    let (baseline, bottom) = (top - 8.0, top + PANEL_HEIGHT);
    let mut svg =
        format!("<text x=\"{LEFT}\" y=\"{baseline}\" font-weight=\"bold\">{heading}</text>\n");
    for (exponent, label) in (0..).zip(DECADES) {
        let y = y(f64::from(exponent), top);
        let (label_end, baseline) = (LEFT - 8.0, y + 4.0);
        svg += &format!(
            r##"<path d="M{LEFT} {y:.1}H{RIGHT}" stroke="#ddd"/>
<text x="{label_end}" y="{baseline:.1}" text-anchor="end" fill="#555">{label}</text>
"##
        );
    }
    for second in -SECONDS_BEFORE as i32..=SECONDS_AFTER as i32 {
        let label = if second == 0 { "kill".to_owned() } else { format!("{second} s") };
        let (x, baseline) = (x(f64::from(second)), bottom + 18.0);
        svg += &format!(
            r##"<path d="M{x:.1} {bottom}v4" stroke="#888"/>
<text x="{x:.1}" y="{baseline}" text-anchor="middle" fill="#555">{label}</text>
"##
        );
    }
    svg + &format!("<path d=\"M{LEFT} {top}V{bottom}H{RIGHT}\" fill=\"none\" stroke=\"#888\"/>\n")
}

/// The steps of one side's latencies in ms, and its legend at `legend_x`.
fn curve(mut slots: Vec<(i32, f64)>, name: &str, color: &str, legend_x: f64, top: f64) -> String {
    slots.retain(|(_, ms)| ms.is_finite());
    let Some(peak) = slots.iter().map(|(_, ms)| *ms).reduce(f64::max) else { return String::new() };
    let steps = slots.iter().map(|(slot, ms)| {
        let (from, to, y) = (x(seconds(*slot)), x(seconds(slot + 1)), y(ms.log10(), top));
        format!("{from:.1},{y:.1} {to:.1},{y:.1}")
    });
    let (points, peak) = (steps.collect::<Vec<_>>().join(" "), shown(peak));
    let (line_y, text_x, baseline) = (top - 12.0, legend_x + 24.0, top - 8.0);
    format!(
        r#"<polyline points="{points}" fill="none" stroke="{color}" stroke-width="2"/>
<path d="M{legend_x} {line_y}h18" stroke="{color}" stroke-width="2"/>
<text x="{text_x}" y="{baseline}">{name}, peak {peak} ms</text>
"#
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::results::from_tsv;

    #[test]
    fn plot_has_the_stored_slots_of_each_side() {
        let medians = "leader-killed.at-1000\t1\tNaN\nleader-killed.at+7900\t7000\t20";
        let plot = svg(&from_tsv(medians).unwrap(), "3.5.16").unwrap();
        assert!(plot.contains(r#"points="64.0,232.3 71.5,232.3 732.5,96.1 740.0,96.1""#), "{plot}");
        assert!(plot.contains("Go 3.5.16, peak 7,000 ms") && plot.contains("oxetcd, peak 20.0 ms"));
        assert!(!plot.contains("NaN") && !plot.contains(PANELS[1].1), "{plot}");
        assert_eq!(svg(&Medians::new(), "3.5.16"), None);
    }
}
