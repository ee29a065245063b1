//! What a client of kube-apiserver sees while the process of etcd's leader is killed or frozen.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use harness::Background;

use super::api_server::{CREATE, ControlPlane, LEADER, NAMESPACE};
use super::consistent_lists::ONE_ENDPOINT;
use super::subject::Run;

pub const KILLED: &str = "apiserver-failover";
pub const FROZEN: &str = "apiserver-frozen";

/// The consecutive successful writes that show a steady state, before the fault and after it.
const STEADY_WRITES: usize = 200;
/// `curl` expands the range, and stops after that many writes. The API server ignores the query.
const SECRETS: &str = "/secrets?n=[1-10000]";

/// One write of the client.
struct Write {
    is_success: bool,
    ms: f64,
}

pub fn measure(run: &mut Run, row: &str) -> Result<()> {
    let mut plane = ControlPlane::start(run, ONE_ENDPOINT.endpoints)?;
    ensure!(run.subjects.leader(&plane.subject)? == LEADER, "the leader has changed");

    // Standard error is not buffered, so each line arrives before the next write.
    let report = ["--no-fail", "--write-out", "%{stderr}%{http_code} %{time_total}\n"];
    let request = (&*format!("{NAMESPACE}{SECRETS}"), &[&CREATE[..], &report].concat()[..]);
    let mut curl = plane.server.curl(&[request]);
    let mut client = Background(curl.stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?);
    let lines = BufReader::new(client.0.stderr.take().context("the output is piped")?).lines();
    let mut writes = lines.map(|line| parse(&line?));

    until_steady(&mut writes)?;
    let leader = plane.subject.cluster.member(LEADER);
    if row == FROZEN {
        leader.pause()?;
    } else {
        leader.kill()?;
    }
    let writes = until_steady(&mut writes)?;

    let slowest = writes.iter().map(|write| write.ms).fold(0.0, f64::max);
    let failed = writes.iter().filter(|write| !write.is_success).count();
    run.record(&format!("{row}.slowest"), slowest);
    run.samples.add(&format!("{row}.worst-write"), run.side, slowest);
    run.record(&format!("{row}.failed"), failed as f64);
    Ok(())
}

fn parse(line: &str) -> Result<Write> {
    let fields = line.split_once(' ');
    let fields = fields.and_then(|(status, seconds)| Some((status, seconds.parse::<f64>().ok()?)));
    let (status, seconds) = fields.with_context(|| line.to_owned())?;
    Ok(Write { is_success: status == "201", ms: seconds * 1000.0 })
}

/// Takes writes until the last [`STEADY_WRITES`] have succeeded.
fn until_steady(writes: &mut impl Iterator<Item = Result<Write>>) -> Result<Vec<Write>> {
    let mut taken = Vec::new();
    let mut successes = 0;
    while successes < STEADY_WRITES {
        let write = writes.next().context("the writes keep failing")??;
        successes = if write.is_success { successes + 1 } else { 0 };
        taken.push(write);
    }
    Ok(taken)
}

#[cfg(test)]
mod tests {
    use std::iter::repeat_n;

    use super::*;

    #[test]
    fn failed_write_restarts_the_wait_for_a_steady_state() {
        let lines = repeat_n("201 0.002", 5).chain(["500 7.0"]).chain(repeat_n("201 0.002", 300));
        let writes = until_steady(&mut lines.map(parse)).unwrap();
        assert_eq!((writes.len(), writes[5].ms), (6 + STEADY_WRITES, 7000.0));
        assert!(until_steady(&mut repeat_n("500 0.1", 300).map(parse)).is_err());
    }
}
