//! The CPU time of a short list with RangeStream, beside that with Range.

use anyhow::Result;

use super::scattered::VALUE_BYTES;
use super::subject::{Load, Run};

pub const ROW: &str = "short-lists";

const KEYS: u64 = 100;
/// The objects in a list, and the number of such lists.
const LISTS: [(u64, u64); 2] = [(3, 2000), (KEYS, 500)];

pub fn measure(run: &mut Run) -> Result<()> {
    let subject = run.subjects.start(run.side)?;
    let puts = format!("put --key-size=3 --val-size={VALUE_BYTES} --key-space-size={KEYS}");
    subject.load(Load::new(10, 1, KEYS).cold(), &puts)?;

    for (objects, lists) in LISTS {
        let load = Load::new(1, 1, run.scale.of(lists));
        let cpu_micros = |workload: &str| {
            let figures = subject.load(load, workload)?;
            figures.ensure_responses_of(objects * VALUE_BYTES)?;
            anyhow::Ok(figures.cpu_micros())
        };
        let list = format!("range 000 {objects:03} --limit=500");
        let range = cpu_micros(&list)?;
        let stream = cpu_micros(&format!("{list} --stream"))?;

        for (name, value) in [("range", range), ("stream", stream), ("relative", stream / range)] {
            run.record(&format!("{ROW}.{objects}.{name}"), value);
        }
    }
    Ok(())
}
