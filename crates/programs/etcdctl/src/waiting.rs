//! Says once why a command waits. Many commands have no timeout, and a client redials in silence.
//!
//! The endpoints are probed only after a dial, which every lost or silent connection leads to. So
//! an idle `watch` or a queued `lock` sends nothing more to a healthy member.

use std::convert::Infallible;
use std::time::Duration;

use client::Problem;

use crate::context::{Context, warn};

/// A command with the default `--command-timeout` has failed by then, and explains that itself.
const CHECK_INTERVAL: Duration = Duration::from_secs(6);
/// The timeouts of two probes in a row. An election or a full link can fail the first alone.
const PROBE_TIMEOUTS: [Duration; 2] = [Duration::from_secs(2), Duration::from_secs(10)];
/// The pause after a failed probe.
const PROBE_DELAY: Duration = Duration::from_secs(1);

/// Runs beside a command, and logs the endpoints' problems the first time that none of them serves.
pub async fn report(context: &Context) -> Infallible {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if !context.has_unchecked_dial() {
            continue;
        }

        let Some(problems) = lasting_problems(context).await else {
            context.mark_dials_checked();
            continue;
        };
        for (endpoint, problem) in problems {
            warn("still waiting", &endpoint, &problem.to_string());
        }
        return std::future::pending().await;
    }
}

/// `None` if an endpoint passes a probe.
async fn lasting_problems(context: &Context) -> Option<Vec<(String, Problem)>> {
    let mut problems = Vec::new();
    for timeout in PROBE_TIMEOUTS {
        problems = context.diagnose(timeout).await;
        if problems.len() < context.globals.endpoints.len() {
            return None;
        }
        tokio::time::sleep(PROBE_DELAY).await;
    }
    Some(problems)
}
