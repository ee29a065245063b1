//! The HTML page of a run reflects its trace.

use std::time::Duration;

use sim::{Outcome, page};

/// The timeline width in pixels.
const WIDTH: f64 = 1400.0;

#[test]
fn page_shows_member_states_and_escapes_the_trace() {
    let lines = [
        "    0.500000 m1       starts",
        "    0.600000 m1       runs, applied 0 at revision 1",
        "    1.000000 m1       leads in term 2, leader 1",
        "    1.500000 m1       is paused for 250ms",
        "    2.000000 network  m1 is isolated",
        "    3.000000 c1       put at m1: <b>",
    ];
    let lines = lines.map(str::to_owned).to_vec();
    let (time, violations) = (Duration::from_secs(4), vec!["a & b".to_owned()]);
    let page = page(&Outcome { seed: 7, time, lines, violations, ..Outcome::default() });
    for part in [
        "class=starting><title>0.500 starts",
        "class=leads><title>1.000 leads in term 2",
        "class=paused><title>1.500 is paused",
        "class=cut><title>2.000 m1 is isolated",
        "put at m1: &lt;b&gt;",
        "a &amp; b",
    ] {
        assert!(page.contains(part), "{part} is not in {page}");
    }
    assert!(!page.contains("http"), "the page loads an external resource");
}

#[test]
fn pause_bars_match_their_traced_duration() {
    for nanos in [700, 40_000, 25_000_000, 1_500_000_000] {
        let pause = Duration::from_nanos(nanos);
        let lines = vec![format!("    0.000000 m1       is paused for {pause:?}")];
        let page = page(&Outcome { time: 2 * pause, lines, ..Outcome::default() });
        let bar = format!("width={:.1} height=18 class=paused", WIDTH / 2.0);
        assert!(page.contains(&bar), "{pause:?}: {page}");
    }
}
