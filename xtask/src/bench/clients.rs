//! Clients that cost a member more than usual: slow and lagging watchers, and users with a JWT.

use std::process::Command;

use anyhow::Result;
use harness::Folder;

use super::subject::{Load, Run};
use crate::process::succeed;

/// A row of the part `clients`.
#[derive(Clone, Copy, Debug)]
pub enum Clients {
    SlowWatchers,
    LaggingWatchers,
    Jwt,
}

impl Clients {
    pub const fn row(self) -> &'static str {
        match self {
            Self::SlowWatchers => "slow-watchers",
            Self::LaggingWatchers => "lagging-watchers",
            Self::Jwt => "get-jwt",
        }
    }

    pub fn measure(self, run: &mut Run) -> Result<()> {
        match self {
            Self::SlowWatchers => slow_watchers(run),
            Self::LaggingWatchers => lagging_watchers(run),
            Self::Jwt => jwt(run),
        }
    }
}

fn slow_watchers(run: &mut Run) -> Result<()> {
    let longest_ms = |watchers: u64| {
        // A put is due each millisecond. A watcher starts every 300, and overflows within 4,000.
        let load = Load::new(1, 1, run.scale.of(300 * watchers + 4000)).cold();
        let workload = format!("slow-watchers --watchers={watchers}");
        anyhow::Ok(run.subjects.start(run.side)?.load(load, &workload)?.longest_ms)
    };
    let one = longest_ms(1)?;
    let many = longest_ms(40)?;

    // Puts are sent every 100 ms, which is too coarse for a ratio of such short waits.
    run.record("slow-watchers.one", one);
    run.record("slow-watchers.many", many);
    Ok(())
}

fn lagging_watchers(run: &mut Run) -> Result<()> {
    let cpu_micros = |watchers: u64| {
        let load = Load::new(1, 1, run.scale.of(20_000)).cold();
        let workload = format!("lagging-watchers --watchers={}", run.scale.of(watchers));
        anyhow::Ok(run.subjects.start(run.side)?.load(load, &workload)?.cpu_micros())
    };
    let few = cpu_micros(2000)?;
    let many = cpu_micros(20_000)?;

    run.record("lagging-watchers.few", few);
    run.record("lagging-watchers.many", many);
    run.record("lagging-watchers.relative", many / few);
    Ok(())
}

fn jwt(run: &mut Run) -> Result<()> {
    let folder = Folder::new("bench-jwt")?;
    let key = folder.path().join("jwt.key");
    let mut openssl = Command::new("openssl");
    openssl.args(["genrsa", "-out"]).arg(&key).arg("2048");
    succeed(openssl)?;

    let cpu_micros = |provider: &str| {
        let flag = format!("--auth-token={provider}");
        let subject = run.subjects.start_program(run.subjects.program(run.side), 1, &[&flag])?;
        let load = Load::new(100, 100, run.scale.of(40_000));
        anyhow::Ok(subject.load(load, "authenticated-get")?.cpu_micros())
    };
    let simple = cpu_micros("simple")?;
    let jwt = cpu_micros(&format!("jwt,sign-method=RS256,priv-key={}", key.display()))?;

    run.record("get-jwt.simple", simple);
    run.record("get-jwt.cpu", jwt);
    run.record("get-jwt.relative", jwt / simple);
    Ok(())
}
