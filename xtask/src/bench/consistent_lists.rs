//! How long a real kube-apiserver's consistent lists wait for its watch cache, and what it costs
//! while idle.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::api_server::{ApiServer, CREATE, ControlPlane, NAMESPACE};
use super::results::median;
use super::subject::Run;

/// How the API server is connected to the three members.
#[derive(Clone, Copy, Debug)]
pub struct Layout {
    pub row: &'static str,
    /// The number of members in `--etcd-servers`.
    pub endpoints: usize,
}

/// As kubeadm sets up a control plane.
pub const ONE_ENDPOINT: Layout = Layout { row: "apiserver-1", endpoints: 1 };
pub const ALL_ENDPOINTS: Layout = Layout { row: "apiserver-3", endpoints: 3 };

const LISTS: u64 = 50;
/// The API server requests progress at most every 100 ms, so a list after a longer pause need not wait.
const PAUSE: Duration = Duration::from_millis(150);
const SPACED_LISTS: u64 = 11;
/// The time without requests over which CPU time is measured.
const IDLE_MS: u64 = 5000;

pub fn measure(run: &mut Run, plane: &ControlPlane, row: &str) -> Result<()> {
    let ControlPlane { server, subject } = plane;
    let lists = run.scale.of(LISTS);
    write_and_list(server, lists.div_ceil(10))?;

    let [seconds_before, waits_before] = cache_waits(server)?;
    let times = write_and_list(server, lists)?;
    let [seconds, waits] = cache_waits(server)?;
    ensure!(waits - waits_before >= lists as f64, "lists bypassed the watch cache");
    run.record(&format!("{row}.wait"), (seconds - seconds_before) * 1000.0 / lists as f64);
    run.record(&format!("{row}.p50"), median(times));

    let mut spaced = Vec::new();
    for _ in 0..run.scale.of(SPACED_LISTS) {
        std::thread::sleep(PAUSE);
        spaced.extend(write_and_list(server, 1)?);
    }
    run.record(&format!("{row}.spaced"), median(spaced));

    let cpu_seconds = || anyhow::Ok([subject.usage()?.cpu_s, server.cpu_seconds()?]);
    let (before, start) = (cpu_seconds()?, Instant::now());
    std::thread::sleep(Duration::from_millis(run.scale.of(IDLE_MS)));
    let (after, idle) = (cpu_seconds()?, start.elapsed().as_secs_f64());
    for (at, name) in ["members-cpu", "apiserver-cpu"].into_iter().enumerate() {
        run.record(&format!("{row}.{name}"), (after[at] - before[at]) * 1000.0 / idle);
    }
    Ok(())
}

/// Creates a secret and lists the config maps, `count` times. Returns each list's milliseconds.
fn write_and_list(server: &ApiServer, count: u64) -> Result<Vec<f64>> {
    let [secrets, maps] = ["secrets", "configmaps"].map(|name| format!("{NAMESPACE}/{name}"));
    let pair = [(&*secrets, &CREATE[..]), (&*maps, &["--write-out", "%{time_total}\n"])];
    list_times(&server.send(&pair.repeat(count as usize))?)
}

/// The total seconds and the number of the waits for the cache of config maps.
fn cache_waits(server: &ApiServer) -> Result<[f64; 2]> {
    let metrics = server.send(&[("/metrics", &[])])?;
    let metric = |suffix| {
        let name = format!("apiserver_watch_cache_read_wait_seconds_{suffix}");
        let line = metrics.lines().find(|it| it.starts_with(&name) && it.contains("configmaps"));
        let value = line.and_then(|line| line.rsplit(' ').next()?.parse().ok());
        value.with_context(|| format!("no metric {name}"))
    };
    Ok([metric("sum")?, metric("count")?])
}

/// The milliseconds of the lists in a sequence of written objects, lists and their seconds. Fails if
/// a list is older than the write before it.
fn list_times(output: &str) -> Result<Vec<f64>> {
    let values = serde_json::Deserializer::from_str(output).into_iter();
    let values = values.collect::<Result<Vec<Value>, _>>().context("parse the responses")?;
    let version = |object: &Value| -> Result<u64> {
        Ok(object["metadata"]["resourceVersion"]
            .as_str()
            .context("no resource version")?
            .parse()?)
    };
    let times = values.as_chunks().0.iter().map(|[written, list, seconds]| {
        let (written, listed) = (version(written)?, version(list)?);
        ensure!(listed >= written, "a list at revision {listed} followed a write at {written}");
        Ok(seconds.as_f64().context("a list has no time")? * 1000.0)
    });
    times.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_that_is_older_than_its_write_fails_the_row() {
        let object = |version| format!(r#"{{"metadata": {{"resourceVersion": "{version}"}}}}"#);
        let times = |listed| list_times(&format!("{}{}0.25\n", object(10), object(listed)));
        assert_eq!(times(10).unwrap(), [250.0]);
        assert!(times(9).is_err());
    }
}
