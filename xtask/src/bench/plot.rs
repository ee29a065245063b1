//! A table's ratios as an SVG bar chart.

use super::layout::{Line, Section};
use super::results::shown;

// The geometry, in pixels.
pub const WIDTH: f64 = 760.0;
const BARS_LEFT: f64 = 250.0;
const BARS_WIDTH: f64 = 440.0;
const BARS_TOP: f64 = 76.0;
const LINE_HEIGHT: f64 = 24.0;

pub const BLUE: &str = "#2f6fb0";
pub const ORANGE: &str = "#d9730d";

/// The chart of the lines that have both results; `None` if the section has no plot or no such line.
pub fn svg(section: &Section, version: &str) -> Option<String> {
    let lines: Vec<&Line> =
        section.lines.iter().filter(|it| it.figures.ratio().is_finite()).collect();
    if !section.has_plot || lines.is_empty() {
        return None;
    }
    let ratios = lines.iter().map(|line| line.figures.ratio());
    let pixels_per_unit = BARS_WIDTH / ratios.fold(1.0, f64::max);
    let bottom = BARS_TOP + lines.len() as f64 * LINE_HEIGHT;
    let (height, one, title) = (bottom + 12.0, BARS_LEFT + pixels_per_unit, section.title);
    let note = "Each bar is oxetcd's figure divided by Go's.";
    let mut svg = header(height, &format!("{title}: oxetcd relative to Go"), note);
    svg += &format!(
        r##"<path d="M{one:.1} 70V{bottom}" stroke="#888" stroke-dasharray="4 3"/>
<text x="{one:.1}" y="65" text-anchor="middle" fill="#555">Go {version}</text>
"##
    );
    for (at, line) in lines.iter().enumerate() {
        svg += &bar(line, BARS_TOP + at as f64 * LINE_HEIGHT, pixels_per_unit);
    }
    Some(svg + "</svg>\n")
}

/// The start of an SVG file: the background, the title and a note below it.
pub fn header(height: f64, title: &str, note: &str) -> String {
    format!(
        r##"<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}" font-family="sans-serif" font-size="12" fill="#222">
<rect width="100%" height="100%" fill="#fff"/>
<text x="12" y="22" font-size="14" font-weight="bold">{title}</text>
<text x="12" y="42" fill="#555">{note}</text>
"##
    )
}

fn bar(line: &Line, top: f64, pixels_per_unit: f64) -> String {
    let (label, ratio) = (&line.label, line.figures.ratio());
    let (width, baseline, label_end) = (ratio * pixels_per_unit, top + 12.0, BARS_LEFT - 8.0);
    let (value, value_end) = (shown(ratio), WIDTH - 12.0);
    format!(
        r#"<text x="{label_end}" y="{baseline}" text-anchor="end">{label}</text>
<rect x="{BARS_LEFT}" y="{top}" width="{width:.1}" height="16" fill="{BLUE}"/>
<text x="{value_end}" y="{baseline}" text-anchor="end">{value}</text>
"#
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::layout::sections;
    use crate::bench::results::from_tsv;

    #[test]
    fn bars_share_a_scale() {
        let medians = from_tsv("put-1000.cpu\t10\t20\nput-100.cpu\t10\t1\nput-1.cpu\tNaN\t1");
        let sections = sections(&medians.unwrap());
        let plot = svg(&sections[0], "3.5.16").unwrap();
        assert!(plot.contains(&format!(r#"width="440.0" height="16" fill="{BLUE}""#)), "{plot}");
        assert!(plot.contains(&format!(r#"width="22.0" height="16" fill="{BLUE}""#)), "{plot}");
        assert!(plot.contains("M470.0 70V") && !plot.contains("NaN"), "{plot}");
        assert_eq!(svg(&sections[1], "3.5.16"), None);
    }
}
