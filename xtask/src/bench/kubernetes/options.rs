//! The command line.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use super::cache::Cache;
use crate::workspace;

/// The value sizes of `--values mix`, in bytes.
pub const MIX: &[u64] = &[1000, 2000, 3000, 5000];

/// A server under comparison.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Build {
    Go,
    /// The oxetcd that `--before` names.
    Before,
    Current,
}

impl Build {
    const ALL: [Self; 3] = [Self::Go, Self::Before, Self::Current];

    pub fn name(self) -> &'static str {
        ["go", "before", "current"][self as usize]
    }
}

/// A measurement. Those up to `Defrag` share a store.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Row {
    Fill,
    Updates,
    Compaction,
    List,
    Save,
    SaveSpeed,
    Killed,
    Restart,
    Backup,
    Quotas,
    Audit,
    CatchUp,
    Defrag,
    Members,
    Sizes,
}

impl Row {
    /// The rows in the order in which they run. The kill precedes the graceful restart, which could
    /// leave it less to recover. Defragmentation is the last on its store, because it changes the
    /// layout and cannot be cancelled at the time limit.
    pub const ALL: [Self; 15] = [
        Self::Fill,
        Self::Updates,
        Self::Compaction,
        Self::List,
        Self::Save,
        Self::SaveSpeed,
        Self::Killed,
        Self::Restart,
        Self::Backup,
        Self::Quotas,
        Self::Audit,
        Self::CatchUp,
        Self::Defrag,
        Self::Members,
        Self::Sizes,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Fill => "fill",
            Self::Updates => "updates",
            Self::Compaction => "compaction",
            Self::List => "list",
            Self::Save => "save",
            Self::SaveSpeed => "save-speed",
            Self::Killed => "killed",
            Self::Restart => "restart",
            Self::Backup => "backup",
            Self::Quotas => "quotas",
            Self::Audit => "audit",
            Self::CatchUp => "catch-up",
            Self::Defrag => "defrag",
            Self::Members => "members",
            Self::Sizes => "sizes",
        }
    }

    /// Whether the row measures a flag that other builds may lack.
    fn adds_flag(self) -> bool {
        matches!(self, Self::Backup | Self::Quotas | Self::Audit)
    }

    /// Whether `self` cannot be measured without `other`.
    fn needs(self, other: Self) -> bool {
        use Row::{CatchUp, Compaction, Defrag, List, Save};
        match other {
            Self::Fill => self <= Defrag,
            Self::Updates => {
                self.adds_flag() || matches!(self, Compaction | List | Save | CatchUp | Defrag)
            }
            _ => false,
        }
    }
}

pub fn usage() -> String {
    format!(
        "Usage: cargo xtask bench kubernetes [FLAG VALUE]...

  --objects N       objects in the store (default 1000000)
  --values SIZES    value size in bytes, a list of sizes, or mix (default 2000)
  --cache STATE     the OS cache at the start of each row: evicted (default) or warm
  --before DIR      a folder with an older oxetcd's etcd to compare with
  --subjects LIST   any of go, before and current (default current, and before if it is given)
  --only LIST       run only these rows, and those that they need
  --rate N          updates per second (default 2000)
  --updates N       undisturbed updates, which the compaction then removes (default 40000)
  --members-rate N  updates per second on three members (default 0, the highest rate)
  --seconds N       length of list and members; killed runs for a quarter of it (default 20)
  --time-limit N    seconds after which save, catch-up and defrag are abandoned (default 60)
  --etcdctl FILE    the program that requests maintenance (default Go's etcdctl);
                    own selects the one beside each subject's etcd

OXETCD_BIN names a folder with etcd, etcdctl and benchmark to use instead of a dist build.

Rows: {}
",
        Row::ALL.map(Row::name).join(", ")
    )
}

/// What to measure, and at which size.
#[derive(Debug)]
pub struct Options {
    pub objects: u64,
    /// The value sizes in bytes, which the objects take at random.
    pub values: Vec<u64>,
    pub cache: Cache,
    /// The `etcd` of [`Build::Before`]; empty without `--before`.
    pub before: PathBuf,
    pub builds: Vec<Build>,
    only: Option<Vec<Row>>,
    pub rate: u32,
    pub updates: u32,
    pub members_rate: u32,
    pub period: Duration,
    pub time_limit: Duration,
    pub etcdctl: Option<PathBuf>,
    /// `--etcdctl own`.
    pub uses_own_etcdctl: bool,
}

impl Options {
    pub fn parse(arguments: &[&str]) -> Result<Self> {
        let mut options = Self {
            objects: 1_000_000,
            values: vec![2000],
            cache: Cache::Evicted,
            before: PathBuf::new(),
            builds: Vec::new(),
            only: None,
            rate: 2000,
            updates: 40_000,
            members_rate: 0,
            period: Duration::from_secs(20),
            time_limit: Duration::from_secs(60),
            etcdctl: None,
            uses_own_etcdctl: false,
        };
        for pair in arguments.chunks(2) {
            let [flag, value] = *pair else { bail!("{} needs a value\n{}", pair[0], usage()) };
            options.set(flag, value).with_context(|| format!("{flag} {value}"))?;
        }
        let has_before = !options.before.as_os_str().is_empty();
        if options.builds.is_empty() {
            options.builds.extend(has_before.then_some(Build::Before));
            options.builds.push(Build::Current);
        }
        ensure!(has_before || !options.builds.contains(&Build::Before), "before needs --before");
        let are_positive = options.objects > 0 && options.rate > 0 && options.updates > 0;
        ensure!(are_positive, "--objects, --rate and --updates must be at least 1");
        Ok(options)
    }

    fn set(&mut self, flag: &str, value: &str) -> Result<()> {
        let seconds = || anyhow::Ok(Duration::try_from_secs_f64(value.parse()?)?);
        match flag {
            "--objects" => self.objects = value.parse()?,
            "--values" if value == "mix" => self.values = MIX.to_vec(),
            "--values" => {
                self.values = value.split(',').map(str::parse).collect::<Result<_, _>>()?;
            }
            "--cache" => self.cache = named(&Cache::ALL, Cache::name, value)?,
            "--before" => self.before = existing(&format!("{value}/etcd"))?,
            "--subjects" => self.builds = all_named(&Build::ALL, Build::name, value)?,
            "--only" => self.only = Some(all_named(&Row::ALL, Row::name, value)?),
            "--rate" => self.rate = value.parse()?,
            "--updates" => self.updates = value.parse()?,
            "--members-rate" => self.members_rate = value.parse()?,
            "--seconds" => self.period = seconds()?,
            "--time-limit" => self.time_limit = seconds()?,
            "--etcdctl" if value == "own" => self.uses_own_etcdctl = true,
            "--etcdctl" => self.etcdctl = Some(existing(value)?),
            _ => bail!("unknown flag\n{}", usage()),
        }
        Ok(())
    }

    /// Whether `row` runs on `build`. The sizes are slow to fill and need no comparison, so only the
    /// current build has them by default.
    pub fn selects(&self, row: Row, build: Build) -> bool {
        match &self.only {
            _ if row.adds_flag() && build != Build::Current => false,
            Some(rows) => rows.iter().any(|named| *named == row || named.needs(row)),
            None => row != Row::Sizes || build == Build::Current,
        }
    }
}

impl fmt::Display for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { objects, rate, .. } = self;
        let (values, cache) = (joined(&self.values), self.cache.name());
        write!(f, "{objects} objects of {values} bytes, {rate} updates a second, {cache} cache")
    }
}

/// Value sizes as a comma-separated list.
pub fn joined(values: &[u64]) -> String {
    values.iter().map(u64::to_string).collect::<Vec<_>>().join(",")
}

fn named<T: Copy>(all: &[T], name_of: fn(T) -> &'static str, name: &str) -> Result<T> {
    let names = || all.iter().map(|item| name_of(*item)).collect::<Vec<_>>().join(", ");
    let found = all.iter().copied().find(|item| name_of(*item) == name);
    found.with_context(|| format!("expected one of {}", names()))
}

fn all_named<T: Copy>(all: &[T], name_of: fn(T) -> &'static str, names: &str) -> Result<Vec<T>> {
    names.split(',').map(|name| named(all, name_of, name)).collect()
}

/// An existing file. A relative path starts at the workspace's root, as in `OXETCD_BIN`.
fn existing(path: &str) -> Result<PathBuf> {
    let path = workspace::root().join(path);
    ensure!(path.is_file(), "{} does not exist", path.display());
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_bring_those_that_they_need() {
        let rows = |only| {
            let options = Options::parse(&["--only", only]).unwrap();
            Row::ALL.into_iter().filter(|row| options.selects(*row, Build::Go)).collect::<Vec<_>>()
        };
        assert_eq!(rows("compaction"), [Row::Fill, Row::Updates, Row::Compaction]);
        assert_eq!(rows("restart,killed"), [Row::Fill, Row::Killed, Row::Restart]);
        assert_eq!(rows("sizes,members"), [Row::Members, Row::Sizes]);
    }

    #[test]
    fn wrong_arguments_are_refused() {
        for wrong in
            ["--only gets", "--objects", "--rate 0", "--seconds -1", "--subjects before", "-x 1"]
        {
            assert!(Options::parse(&wrong.split(' ').collect::<Vec<_>>()).is_err(), "{wrong}");
        }
    }
}
