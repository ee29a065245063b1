//! A line chart of two series over time, as inline SVG.

use std::fmt::Write as _;

use maud::{Markup, Render, html};

/// The width and the height of the lines' `viewBox`, which is stretched to the plot area. The labels
/// are outside it, so that a narrow screen does not shrink them.
const SIDE: f64 = 500.0;

/// The style classes of the series.
const COLORS: [&str; 2] = ["first", "second"];

pub(crate) struct Series {
    pub(crate) label: &'static str,
    /// Each point's age in milliseconds, and its value. Oldest first; `None` is a gap.
    pub(crate) points: Vec<(i64, Option<f64>)>,
}

pub(crate) struct Chart {
    pub(crate) title: &'static str,
    /// The span of the horizontal axis, which ends now.
    pub(crate) minutes: i64,
    pub(crate) format: fn(f64) -> String,
    pub(crate) series: [Series; 2],
}

impl Chart {
    /// SVG path data. Each run of points begins with a line of no length, so that a lone point
    /// shows as a dot.
    fn path(&self, series: &Series, top: f64) -> String {
        let span = self.minutes * 60_000;
        let mut path = String::new();
        let mut is_drawing = false;
        for (age, value) in series.points.iter().filter(|(age, _)| (0..=span).contains(age)) {
            if let Some(value) = value {
                let x = SIDE - SIDE * *age as f64 / span as f64;
                let y = SIDE - SIDE * value / top;
                let (before, after) = if is_drawing { ("L", "") } else { ("M", "h0") };
                write!(path, "{before}{x:.1} {y:.1}{after}").expect("a string accepts any text");
            }
            is_drawing = value.is_some();
        }
        path
    }
}

impl Render for Chart {
    fn render(&self) -> Markup {
        let values = self.series.iter().flat_map(|it| &it.points).filter_map(|point| point.1);
        let peak = values.fold(0.0, f64::max);
        let top = round_up(peak);

        html! {
            figure.card.chart {
                figcaption {
                    h3 { (self.title) }
                    @for (series, color) in self.series.iter().zip(COLORS) {
                        @let latest = series.points.last().and_then(|point| point.1);
                        span.legend.(color) {
                            (series.label) " "
                            b { (latest.map_or_else(|| "–".to_owned(), self.format)) }
                        }
                    }
                }
                svg role="img" aria-label={ (self.title) ", at most " ((self.format)(peak)) } {
                    @for (share, y) in [(0.0, "100%"), (0.5, "50%"), (1.0, "0")] {
                        line x2="100%" y1=(y) y2=(y) {}
                        text x="-8" y=(y) dy="4" text-anchor="end" {
                            @if share == 0.0 { "0" }
                            @else if peak > 0.0 { ((self.format)(top * share)) }
                        }
                    }
                    text y="100%" dy="18" { (self.minutes) " min ago" }
                    text x="50%" y="100%" dy="18" text-anchor="middle" { (self.minutes / 2) " min ago" }
                    text x="100%" y="100%" dy="18" text-anchor="end" { "now" }
                    svg viewBox={ "0 0 " (SIDE) " " (SIDE) } preserveAspectRatio="none" {
                        @for (series, color) in self.series.iter().zip(COLORS).rev() {
                            path.(color) d=(self.path(series, top)) {}
                        }
                    }
                }
            }
        }
    }
}

/// The smallest round number, with a round half, that is at least `value` and at least 1.
fn round_up(value: f64) -> f64 {
    let unit = 10_f64.powf(value.max(1.0).log10().floor());
    let mut steps = [1.0, 2.0, 3.0, 4.0, 6.0, 8.0].into_iter().map(|step| step * unit);
    steps.find(|top| *top >= value).unwrap_or(10.0 * unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_axis_ends_at_a_round_number() {
        assert_eq!([0.0, 1.0, 41.0, 850.0, 2000.0].map(round_up), [1.0, 1.0, 60.0, 1000.0, 2000.0]);
    }

    #[test]
    fn gaps_break_the_line_and_points_outside_the_span_are_left_out() {
        let points = [
            (200_000, Some(9.0)),
            (120_000, Some(0.0)),
            (60_000, Some(10.0)),
            (5, None),
            (0, Some(5.0)),
        ];
        let series = || Series { label: "", points: points.to_vec() };
        let chart = Chart {
            title: "",
            minutes: 2,
            format: |_| String::new(),
            series: [series(), series()],
        };
        assert_eq!(chart.path(&series(), 10.0), "M0.0 500.0h0L250.0 0.0M500.0 250.0h0");
    }
}
