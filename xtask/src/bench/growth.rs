//! How the CPU time of a request grows with unrelated state, and what resumed watches cost.

use anyhow::Result;

use super::subject::{Load, Run};

/// A request of the load generator's `unrelated` workload.
#[derive(Clone, Copy, Debug)]
pub struct Request {
    pub row: &'static str,
    /// The full size of the state.
    size: u64,
    /// The requests in each batch.
    batch: u64,
}

pub const LEASE_PUT: Request = Request { row: "lease-put", size: 40_000, batch: 150 };
pub const LEASE_RENEW: Request = Request { row: "lease-renew", size: 40_000, batch: 500 };
/// A batch adds to the state, so it is small.
pub const ROLE_ADD: Request = Request { row: "role-add", size: 3000, batch: 50 };
pub const RESUME_ONE: Request = Request { row: "resume-one", size: 100_000, batch: 300 };
pub const RESUME_TOGETHER: Request = Request { row: "resume-together", ..RESUME_ONE };

/// Lets the history reach the database before the watches of [`RESUME_TOGETHER`].
const REST_MS: u64 = 6000;

/// Measures `request` at a tenth of its size and at its size.
pub fn measure(run: &mut Run, request: Request) -> Result<()> {
    let small = cpu_micros(run, Request { size: request.size / 10, ..request })?;
    let large = cpu_micros(run, request)?;
    for (name, value) in [("small", small), ("large", large), ("growth", large / small)] {
        run.record(&format!("{}.{name}", request.row), value);
    }
    Ok(())
}

pub fn resume_together(run: &mut Run) -> Result<()> {
    run.record("resume-together.cpu", cpu_micros(run, RESUME_TOGETHER)?);
    Ok(())
}

/// The CPU time per request of a fresh server.
fn cpu_micros(run: &Run, Request { row, size, batch }: Request) -> Result<f64> {
    let program = run.subjects.program(run.side);
    let subject = run.subjects.start_program(program, 1, &["--max-txn-ops=500"])?;
    let [size, batch, rest] = [size, batch, REST_MS].map(|count| run.scale.of(count));
    let workload = format!("unrelated {row} --size={size} --rest-ms={rest}");
    Ok(subject.load(Load::new(1, 1, batch).cold(), &workload)?.cpu_micros())
}
