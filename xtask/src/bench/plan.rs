//! The command line, and the steps that it selects.

use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};

use super::clients::Clients;
use super::incidents::{self, Incident};
use super::kubernetes::large_stores;
use super::loads::{LOADS, Setup, Workload};
use super::results::{LATEST_VERSION, Side};
use super::scattered::Read;
use super::subject::Scale;
use super::{
    api_failover, command, consistent_lists, distance, growth, journaled, large_values, light,
    ordinary, short_lists,
};

/// The default number of rounds, and the fewest whose medians go into the manual.
const ROUNDS: usize = 5;
/// The default number of rounds of the rows that mostly wait.
const SHORT_ROUNDS: usize = 3;

/// The parts that run only if they are named.
const OPTIONAL: [&str; 2] = ["cold-list", "one-key"];

/// The part that has the rows of [`incidents`].
const INCIDENTS: &str = "incidents";

/// The tasks other than the request workloads and the incidents, each with its part.
fn other_tasks() -> Vec<(&'static str, Task)> {
    let mut tasks = vec![
        ("clients", Task::Clients(Clients::SlowWatchers)),
        ("clients", Task::Clients(Clients::LaggingWatchers)),
        ("clients", Task::Clients(Clients::Jwt)),
        ("light", Task::Light(light::ROWS.into())),
        ("commands", Task::Command),
        ("ordinary", Task::Ordinary(ordinary::ROWS.map(|(row, _)| row).into())),
        ("ordinary", Task::PodUpdates),
        ("apiserver", Task::ConsistentLists(consistent_lists::ONE_ENDPOINT)),
        ("apiserver", Task::ConsistentLists(consistent_lists::ALL_ENDPOINTS)),
        ("apiserver", Task::ApiFailover(api_failover::KILLED)),
        ("apiserver", Task::ApiFailover(api_failover::FROZEN)),
        ("distance", Task::DistantReads(distance::READS.map(|(row, ..)| row).into())),
        ("distance", Task::FarLeader),
        ("journaled", Task::Journaled(journaled::EXT4)),
        ("journaled", Task::Journaled(journaled::XFS)),
        ("growth", Task::Growth(growth::LEASE_PUT)),
        ("growth", Task::Growth(growth::LEASE_RENEW)),
        ("growth", Task::Growth(growth::ROLE_ADD)),
        ("growth", Task::Growth(growth::RESUME_ONE)),
        ("growth", Task::ResumeTogether),
        ("memory", Task::IdleMember),
        ("memory", Task::IdleStreams),
        ("memory", Task::LargeLists),
        ("objects", Task::ConcurrentLists),
        ("objects", Task::ShortLists),
        ("objects", Task::Scattered(Read::Streamed)),
        ("objects", Task::Scattered(Read::Paged)),
        ("objects", Task::Scattered(Read::PrevKv)),
        ("cold-list", Task::Scattered(Read::Cold)),
        ("million", Task::Million),
        ("one-key", Task::OneKey),
        ("stores", Task::LargeStore(large_stores::ONE_MEMBER)),
        ("stores", Task::LargeStore(large_stores::THREE_MEMBERS)),
    ];
    tasks.extend(large_values::ROWS.map(|row| (large_values::PART, Task::LargeValues(row))));
    tasks.push((large_values::PART, Task::LargePuts));
    tasks
}

/// What is measured on one server or cluster.
#[derive(Clone, Debug)]
pub enum Task {
    Loads(Setup, Vec<&'static Workload>),
    Clients(Clients),
    Command,
    ConcurrentLists,
    ConsistentLists(consistent_lists::Layout),
    ApiFailover(&'static str),
    IdleMember,
    IdleStreams,
    LargeLists,
    LargePuts,
    LargeStore(large_stores::Selection),
    LargeValues(large_values::Row),
    Light(Vec<&'static str>),
    Scattered(Read),
    ShortLists,
    Million,
    OneKey,
    Ordinary(Vec<&'static str>),
    PodUpdates,
    DistantReads(Vec<&'static str>),
    FarLeader,
    Journaled(&'static str),
    Growth(growth::Request),
    ResumeTogether,
    Incident(Incident, Vec<&'static str>),
}

impl Task {
    /// The names that select the task's rows.
    pub fn rows(&self) -> Vec<&'static str> {
        vec![match self {
            Self::Loads(_, loads) => return loads.iter().map(|load| load.row).collect(),
            Self::Incident(_, rows)
            | Self::Ordinary(rows)
            | Self::DistantReads(rows)
            | Self::Light(rows) => {
                return rows.clone();
            }
            Self::Clients(clients) => clients.row(),
            Self::Command => command::ROW,
            Self::ConsistentLists(layout) => layout.row,
            Self::FarLeader => distance::FAR_LEADER,
            Self::ApiFailover(row) | Self::Journaled(row) => row,
            Self::Growth(request) => request.row,
            Self::ResumeTogether => growth::RESUME_TOGETHER.row,
            Self::IdleMember => "idle-member",
            Self::IdleStreams => "idle-streams",
            Self::LargeLists => "large-lists",
            Self::ConcurrentLists => "concurrent-lists",
            Self::LargePuts => large_values::PUT_ROW,
            Self::LargeStore(selection) => selection.row,
            Self::LargeValues(row) => row.name,
            Self::Scattered(read) => read.row(),
            Self::ShortLists => short_lists::ROW,
            Self::Million => "million",
            Self::OneKey => "one-key",
            Self::PodUpdates => ordinary::POD_ROW.0,
        }]
    }

    /// Whether the servers that the `previous` step has kept are still needed.
    pub fn shares_servers_with(&self, previous: &Self) -> bool {
        matches!((self, previous), (Self::Scattered(_), Self::Scattered(_)))
            || self.rows() == previous.rows()
    }

    /// In how many rounds of `plan` the task runs on `side`.
    fn rounds(&self, side: Side, plan: &Plan) -> usize {
        match self {
            // The latest Go comes without an etcdctl.
            Self::Command if side == Side::Latest => 0,
            // The reference has no RangeStream.
            Self::ShortLists if side == Side::Reference => 0,
            // These compare oxetcd with itself.
            Self::Clients(_) | Self::Growth(_) if side.is_go() => 0,
            Self::Scattered(read) if !read.runs_on(side) => 0,
            Self::OneKey if side.is_go() => 1,
            Self::IdleStreams | Self::LargeLists | Self::Million => 1,
            Self::Loads(..)
            | Self::Command
            | Self::ConcurrentLists
            | Self::Incident(..)
            | Self::LargePuts
            | Self::LargeValues(_)
            | Self::Scattered(_)
            | Self::ShortLists
            | Self::OneKey => plan.scale.rounds,
            _ => plan.short_rounds,
        }
    }
}

/// One task on one server.
#[derive(Debug)]
pub struct Step {
    pub task: Task,
    pub side: Side,
    pub round: usize,
}

/// The benchmarks to run, and their size.
#[derive(Debug)]
pub struct Plan {
    pub scale: Scale,
    /// The rounds of the rows that mostly wait.
    short_rounds: usize,
    /// The parts and rows named by `--only`.
    only: Option<Vec<String>>,
    skips_reference: bool,
    /// The server named by `--latest-go`.
    pub latest: Option<PathBuf>,
    /// The folder named by `--before`.
    pub before: Option<PathBuf>,
}

/// Every row, with its part.
fn rows() -> Vec<(&'static str, &'static str)> {
    let others = other_tasks().into_iter();
    let others =
        others.flat_map(|(part, task)| task.rows().into_iter().map(move |row| (part, row)));
    let incidents = incidents::ROWS.map(|(row, _)| (INCIDENTS, row));
    LOADS.iter().map(|load| (load.part, load.row)).chain(others).chain(incidents).collect()
}

pub fn usage() -> String {
    let mut usage = format!(
        "Usage: cargo xtask bench [--quick] [--rounds N] [--only NAME[,NAME]]
                         [--skip-go] [--latest-go FILE] [--before DIR]
       cargo xtask bench --render
       cargo xtask bench kubernetes --help    (the Kubernetes load at any size, once)
       cargo xtask bench recovery             (Go's client through each incident; needs root)

  --quick      use a tenth of the requests and keys (a smoke test, not a measurement)
  --rounds N   number of runs from which medians are taken (default {ROUNDS}, or {SHORT_ROUNDS} for slow rows)
  --only       run only these parts or rows; cold-list and one-key run only if named
  --skip-go    leave out Go etcd 3.5
  --latest-go  also measure this server of Go etcd {LATEST_VERSION}
  --before     also measure the older oxetcd in this folder
  --render     run nothing; rewrite the manual's figures from docs/performance/results.tsv

A run writes its tables and plots to target/bench. With at least {ROUNDS} rounds and without --quick,
--skip-go or --before, it also replaces its rows in docs/performance.md and README.md.

Parts and their rows:
"
    );
    let mut rows = rows();
    rows.sort_by_key(|(part, _)| *part);
    for part in rows.chunk_by(|left, right| left.0 == right.0) {
        let names: Vec<&str> = part.iter().map(|(_, row)| *row).collect();
        usage += &format!("  {:<11}{}\n", part[0].0, names.join(", "));
    }
    usage
}

impl Plan {
    pub fn parse(arguments: &[&str]) -> Result<Self> {
        let scale = Scale { divisor: 1, rounds: ROUNDS };
        let mut plan = Self {
            scale,
            short_rounds: SHORT_ROUNDS,
            only: None,
            skips_reference: false,
            latest: None,
            before: None,
        };
        let mut arguments = arguments.iter();
        while let Some(argument) = arguments.next() {
            let mut value =
                || arguments.next().with_context(|| format!("{argument} needs a value"));
            match *argument {
                "--quick" => plan.scale.divisor = 10,
                "--rounds" => {
                    plan.scale.rounds = value()?.parse().context("--rounds")?;
                    plan.short_rounds = plan.scale.rounds;
                }
                "--only" => plan.only = Some(value()?.split(',').map(str::to_owned).collect()),
                "--skip-go" => plan.skips_reference = true,
                "--latest-go" => plan.latest = Some(value()?.into()),
                "--before" => plan.before = Some(value()?.into()),
                "--render" => bail!("--render takes no other arguments"),
                other => bail!("unknown bench argument {other}\n{}", usage()),
            }
        }
        for name in plan.only.iter().flatten() {
            let is_known = rows().iter().any(|(part, row)| name == part || name == row);
            ensure!(is_known, "unknown bench part or row {name}\n{}", usage());
        }
        ensure!(plan.scale.rounds > 0, "--rounds must be at least 1");
        Ok(plan)
    }

    /// Whether the run follows the method that the manual describes.
    pub fn is_publishable(&self) -> bool {
        self.scale.divisor == 1
            && self.scale.rounds >= ROUNDS
            && !self.skips_reference
            && self.before.is_none()
    }

    /// Whether the run is a comparison with another server than the reference, which has no floors.
    pub fn shows_pairs(&self) -> bool {
        self.before.is_some() || (self.skips_reference && self.latest.is_some())
    }

    fn selects(&self, part: &str, row: &str) -> bool {
        match &self.only {
            Some(names) => names.iter().any(|name| name == part || name == row),
            None => !OPTIONAL.contains(&part),
        }
    }

    /// The sides that run `task` in `round`. Their order rotates, because a later server finds the
    /// machine in a different state.
    fn sides(&self, task: &Task, round: usize) -> Vec<Side> {
        let reference = (!self.skips_reference).then_some(Side::Reference);
        let latest = self.latest.is_some().then_some(Side::Latest);
        let before = self.before.is_some().then_some(Side::Before);
        let mut sides: Vec<_> =
            [reference, Some(Side::Oxetcd), latest, before].into_iter().flatten().collect();
        sides.retain(|side| round < task.rounds(*side, self));
        let first = round.checked_rem(sides.len()).unwrap_or(0);
        sides.rotate_left(first);
        sides
    }

    /// The steps in order. A task's rounds are consecutive, so all sides meet the same noise.
    pub fn steps(&self) -> Vec<Step> {
        let loads: Vec<_> = LOADS.iter().filter(|load| self.selects(load.part, load.row)).collect();
        let groups = loads.chunk_by(|a, b| a.setup == b.setup && a.setup != Setup::Empty);
        let others = other_tasks().into_iter().filter_map(|(part, mut task)| {
            if let Task::Ordinary(rows) | Task::DistantReads(rows) | Task::Light(rows) = &mut task {
                rows.retain(|row| self.selects(part, row));
            }
            self.selects(part, task.rows().first()?).then_some(task)
        });
        let tasks = groups.map(|group| Task::Loads(group[0].setup, group.to_vec()));
        let mut incidents = incidents::ROWS.to_vec();
        incidents.retain(|(row, _)| self.selects(INCIDENTS, row));
        let incidents = incidents
            .chunk_by(|a, b| a.1 == b.1)
            .map(|group| Task::Incident(group[0].1, group.iter().map(|(row, _)| *row).collect()));
        let mut steps = Vec::new();
        for task in tasks.chain(others).chain(incidents) {
            for round in 0..self.scale.rounds {
                for side in self.sides(&task, round) {
                    steps.push(Step { task: task.clone(), side, round });
                }
            }
        }
        steps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn steps(arguments: &[&str]) -> Vec<String> {
        let steps = Plan::parse(arguments).unwrap().steps();
        steps.iter().map(|step| format!("{} {}", step.side, step.task.rows().join(","))).collect()
    }

    #[test]
    fn flags_choose_scale_and_parts() {
        let plan = Plan::parse(&["--quick", "--rounds", "7", "--only", "million,puts"]).unwrap();
        assert_eq!((plan.scale.of(1_000_000), plan.scale.rounds), (100_000, 7));
        assert!(!plan.is_publishable());
        assert!(!Plan::parse(&["--rounds", "4"]).unwrap().is_publishable());
        assert!(Plan::parse(&["--only", "puts,watches,members,one-key"]).unwrap().is_publishable());
        for wrong in [&["--only", "gets"][..], &["--rounds"], &["--rounds", "0"], &["fast"]] {
            assert!(Plan::parse(wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn selected_rows_share_a_server_and_sides_alternate() {
        assert_eq!(
            steps(&["--rounds", "2", "--only", "range-stream,get-1000,put-1"]),
            [
                "Go put-1,get-1000",
                "oxetcd put-1,get-1000",
                "oxetcd put-1,get-1000",
                "Go put-1,get-1000",
                "oxetcd range-stream",
                "oxetcd range-stream",
            ]
        );
        assert_eq!(steps(&["--rounds", "1", "--only", "watches"]).len(), 4);
        assert_eq!(steps(&["--skip-go", "--only", "updates-200"]), ["oxetcd updates-200"; 3]);
    }

    #[test]
    fn latest_go_takes_turns_with_the_other_servers() {
        let steps = steps(&["--rounds", "2", "--only", "cas,slow-link", "--latest-go", "etcd"]);
        assert_eq!(steps[..3], ["Go cas", "oxetcd cas", "Go 3.7.5 cas"]);
        assert_eq!(steps[3..6], ["oxetcd cas", "Go 3.7.5 cas", "Go cas"]);
        assert_eq!(steps[6..9], ["Go slow-link", "oxetcd slow-link", "Go 3.7.5 slow-link"]);
        assert_eq!(steps[9..], ["oxetcd slow-link", "Go 3.7.5 slow-link", "Go slow-link"]);
    }

    #[test]
    fn incidents_can_be_selected_singly_and_without_go() {
        let all = steps(&["--rounds", "1", "--only", "incidents"]);
        assert_eq!((all.len(), all[0].as_str()), (16, "Go leader-killed-retry,leader-killed"));
        let one = ["--only", "leader-killed", "--skip-go"];
        assert_eq!(steps(&one), ["oxetcd leader-killed"; ROUNDS]);
        assert!(!Plan::parse(&one).unwrap().is_publishable());
    }

    #[test]
    fn older_build_alternates_in_every_requested_round_and_is_not_published() {
        let steps =
            steps(&["--skip-go", "--before", "old", "--rounds", "7", "--only", "apiserver-3"]);
        let sides: Vec<_> =
            steps.iter().map(|step| step.trim_end_matches(" apiserver-3")).collect();
        assert_eq!(sides.len(), 14);
        assert_eq!(sides[..4], ["oxetcd", "before", "before", "oxetcd"]);
        assert!(!Plan::parse(&["--before", "old"]).unwrap().is_publishable());
    }

    #[test]
    fn bulk_rows_run_beside_an_older_build_and_the_latest_go() {
        let sides = |row| {
            let flags = ["--skip-go", "--before", "old", "--latest-go", "etcd", "--only", row];
            steps(&flags).len() / ROUNDS
        };
        let rows = ["range-stream", "concurrent-lists", "list-8k", "put-500k", "cold-list"];
        assert_eq!(rows.map(sides), [3, 3, 3, 3, 2]);
    }

    #[test]
    fn large_stores_have_three_published_rounds_on_each_side() {
        let flags = ["--only", "stores", "--latest-go", "etcd"];
        let steps = steps(&flags);
        for side in ["Go", "oxetcd", "Go 3.7.5"] {
            for row in ["large-store", "write-rate"] {
                let name = format!("{side} {row}");
                assert_eq!(steps.iter().filter(|step| **step == name).count(), 3, "{name}");
            }
        }
        assert!(Plan::parse(&flags).unwrap().is_publishable());
    }

    #[test]
    fn layouts_of_the_api_server_share_no_servers() {
        let one = Task::ConsistentLists(consistent_lists::ONE_ENDPOINT);
        let all = Task::ConsistentLists(consistent_lists::ALL_ENDPOINTS);
        assert!(all.shares_servers_with(&all));
        assert!(!all.shares_servers_with(&one));
    }

    #[test]
    fn default_plan_has_every_row_but_the_optional_ones() {
        let steps = Plan::parse(&[]).unwrap().steps();
        for (_, row) in rows() {
            let is_run = steps.iter().any(|step| step.task.rows().contains(&row));
            assert_eq!(is_run, !OPTIONAL.contains(&row), "{row}");
        }
    }
}
