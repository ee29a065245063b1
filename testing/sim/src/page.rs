//! Renders a run as a self-contained HTML page: a timeline for each member and for the network, and
//! a searchable trace.

use std::fmt::Write as _;

use crate::run::Outcome;

/// In pixels: the timeline width, the row height and the width of the name column.
const WIDTH: f64 = 1400.0;
const ROW: usize = 26;
const NAMES: f64 = 70.0;

const STYLE: &str = include_str!("page.css");
const SCRIPT: &str = include_str!("page.js");

/// A member's state on the timeline. Each has a CSS class.
#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Down,
    Starting,
    Follows,
    Leads,
    Removed,
}

impl State {
    const fn class(self) -> &'static str {
        match self {
            Self::Down => "down",
            Self::Starting => "starting",
            Self::Follows => "follows",
            Self::Leads => "leads",
            Self::Removed => "removed",
        }
    }

    /// The state that a trace line puts its member in, if any.
    fn from_line(message: &str) -> Option<Self> {
        let begins = |with: &[&str]| with.iter().any(|with| message.starts_with(with));
        if begins(&["starts"]) {
            Some(Self::Starting)
        } else if begins(&["runs,", "follows in"]) {
            Some(Self::Follows)
        } else if begins(&["leads in"]) {
            Some(Self::Leads)
        } else if begins(&[
            "Killed",
            "PowerCut",
            "exits:",
            "does not start",
            "does not stop",
            "stops,",
        ]) {
            Some(Self::Down)
        } else if begins(&["is removed"]) {
            Some(Self::Removed)
        } else {
            None
        }
    }
}

/// A line of the trace.
struct Line<'a> {
    at: f64,
    actor: &'a str,
    message: &'a str,
}

impl<'a> Line<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let (at, rest) = line.trim_start().split_once(' ')?;
        let (actor, message) = rest.split_once(' ')?;
        Some(Self { at: at.parse().ok()?, actor, message: message.trim_start() })
    }
}

/// Renders a run. The outcome must include the whole trace.
#[must_use]
pub fn page(outcome: &Outcome) -> String {
    let lines: Vec<Line<'_>> = outcome.lines.iter().filter_map(|line| Line::parse(line)).collect();
    let end = outcome.time.as_secs_f64().max(f64::MIN_POSITIVE);
    let mut members: Vec<&str> =
        lines.iter().map(|line| line.actor).filter(|actor| is_member(actor)).collect();
    members.sort_unstable();
    members.dedup();
    let mut drawing = Drawing { end, svg: String::new() };
    for (row, member) in members.iter().enumerate() {
        drawing.member(row, member, &lines);
    }
    drawing.network(members.len(), &lines);
    drawing.axis(members.len() + 1);
    let height = (members.len() + 2) * ROW;
    let banner: String = outcome
        .violations
        .iter()
        .map(|violation| format!("<p class=violation>{}</p>", escaped(violation)))
        .collect();
    format!(
        "<!doctype html><html lang=en><meta charset=utf-8><title>Seed {seed}</title>\
         <style>{STYLE}</style><h1>Seed {seed}, {end:.1} s</h1>{banner}\
         <p class=legend><b class=leads>leads</b> <b class=follows>follows</b> \
         <b class=starting>starts</b> <b class=down>down</b> <b class=paused>paused</b> \
         <b class=cut>cut</b> <b class=netfault>bad network</b> <b class=removed>removed</b></p>\
         <svg id=lines width={width} height={height} data-end={end} data-left={NAMES}>{svg}</svg>\
         <p><input id=actors placeholder='actors: m1 c2 network' size=30> \
         <input id=text placeholder='text' size=30> from <input id=from size=8 value=0> \
         to <input id=to size=8 value={end:.3}> <span id=count></span></p>\
         <pre id=shown></pre><textarea id=trace hidden>{trace}</textarea>\
         <script>{SCRIPT}</script></html>\n",
        seed = outcome.seed,
        width = WIDTH + NAMES + 10.0,
        svg = drawing.svg,
        trace = escaped(&outcome.lines.join("\n")),
    )
}

fn is_member(actor: &str) -> bool {
    actor.strip_prefix('m').is_some_and(|number| number.parse::<u32>().is_ok())
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

/// Parses a duration as the trace prints it, and returns seconds.
fn seconds(text: &str) -> Option<f64> {
    let unit = text.find(|letter: char| letter.is_alphabetic())?;
    let number: f64 = text[..unit].parse().ok()?;
    let scale = match &text[unit..] {
        "s" => 1.0,
        "ms" => 1e-3,
        "µs" => 1e-6,
        _ => 1e-9,
    };
    Some(number * scale)
}

struct Drawing {
    end: f64,
    svg: String,
}

impl Drawing {
    fn x(&self, at: f64) -> f64 {
        NAMES + WIDTH * (at / self.end).clamp(0.0, 1.0)
    }

    fn text(&mut self, x: f64, row: usize, text: &str) {
        // Writing to a string does not fail.
        let _ = write!(self.svg, "<text x={x:.1} y={}>{}</text>", row * ROW + 17, escaped(text));
    }

    fn bar(&mut self, row: usize, (from, to): (f64, f64), class: &str, title: &str) {
        let (x, y) = (self.x(from), row * ROW + 4);
        let (width, height) = ((self.x(to) - x).max(0.5), ROW - 8);
        let _ = write!(
            self.svg,
            "<rect x={x:.1} y={y} width={width:.1} height={height} class={class}><title>{from:.3} \
             {}</title></rect>",
            escaped(title)
        );
    }

    fn mark(&mut self, row: usize, at: f64, class: &str, title: &str) {
        let (x, y) = (self.x(at), row * ROW + 2);
        let height = ROW - 4;
        let _ = write!(
            self.svg,
            "<rect x={x:.1} y={y} width=1.5 height={height} class={class}><title>{at:.3} {}</title>\
             </rect>",
            escaped(title)
        );
    }

    fn member(&mut self, row: usize, member: &str, lines: &[Line<'_>]) {
        self.text(0.0, row, member);
        let mut now = (0.0, State::Down, "");
        for line in lines.iter().filter(|line| line.actor == member) {
            if let Some(state) = State::from_line(line.message).filter(|_| now.1 != State::Removed)
            {
                self.bar(row, (now.0, line.at), now.1.class(), now.2);
                now = (line.at, state, line.message);
            }
            let after = |with: &str| line.message.strip_prefix(with);
            if let Some(time) = after("is paused for ").and_then(seconds) {
                self.bar(row, (line.at, line.at + time), "paused", line.message);
            } else if after("PowerCut").is_some() {
                self.mark(row, line.at, "power", line.message);
            } else if after("Killed").is_some() {
                self.mark(row, line.at, "kill", line.message);
            } else if ["exits:", "disk:", "wall clock"].iter().any(|with| after(with).is_some()) {
                self.mark(row, line.at, "disk", line.message);
            }
        }
        let end = self.end;
        self.bar(row, (now.0, end), now.1.class(), now.2);
    }

    fn network(&mut self, row: usize, lines: &[Line<'_>]) {
        self.text(0.0, row, "network");
        let mut cut: Option<&Line<'_>> = None;
        for line in lines.iter().filter(|line| line.actor == "network") {
            if line.message.starts_with("NetworkFaults") {
                self.mark(row, line.at, "netfault", line.message);
            } else if line.message == "is restored" {
                if let Some(since) = cut.take() {
                    self.bar(row, (since.at, line.at), "cut", since.message);
                }
            } else {
                cut.get_or_insert(line);
            }
        }
        if let Some(since) = cut {
            let end = self.end;
            self.bar(row, (since.at, end), "cut", since.message);
        }
        for line in lines.iter().filter(|line| line.actor == "all") {
            self.mark(row, line.at, "all", line.message);
        }
    }

    fn axis(&mut self, row: usize) {
        let step =
            [1.0, 2.0, 5.0, 10.0, 20.0, 60.0].into_iter().find(|step| self.end / step < 25.0);
        let step = step.unwrap_or(300.0);
        let mut at = 0.0;
        while at <= self.end {
            let x = self.x(at);
            self.text(x, row, &format!("{at:.0}"));
            at += step;
        }
    }
}
