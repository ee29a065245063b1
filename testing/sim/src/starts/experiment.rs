//! One case: its starts, a write through each serving member after each of them, and the invariants.
//!
//! 1. A quorum of current directories serves every write that its own history acknowledged.
//! 2. No directory's only copy of an acknowledged write is overwritten, unless a quorum was empty or
//!    rolled back.
//! 3. If two histories serve, or served writes have vanished without an operator's restore, `doctor`
//!    at each serving endpoint says so.
//! 4. A member that waits says why, and the printed commands end in one healthy cluster.
//! 5. No member serves an empty store beside the backup.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use proto::outage::Outage;

use super::case::{Case, Directory};
use super::fixture::{CURRENT, Fixture, OLDER};
use super::site::{Keys, Site};
use super::{diagnosis, operator};
use crate::trace::Lines;

const DOWNTIME: Duration = Duration::from_secs(2);
/// `doctor` is repeated until the members have listed the store again.
const DOCTOR_INTERVAL: Duration = Duration::from_secs(4);
const DOCTOR_RUNS: usize = 5;

struct Experiment<'a> {
    site: Site,
    case: &'a Case,
    /// The directory that each member was last given.
    mounted: Vec<Directory>,
    /// The keys that each of those directories was last seen with.
    held: Vec<Keys>,
    /// The keys in directories that are not mounted, but still exist.
    unmounted: Keys,
    acknowledged: Keys,
    /// Those that the original cluster acknowledged.
    original: Keys,
}

/// Returns the case's events, or its first violation.
pub(super) fn run(
    case: &Case,
    fixture: &Fixture,
    seed: u64,
    lines: Lines,
) -> Result<BTreeSet<&'static str>, String> {
    let mut site = Site::new(case.cluster, seed, lines);
    site.sim.run_until(fixture.end + DOWNTIME, |_| false);
    site.bucket.set_objects(fixture.objects.clone());
    let (all, original) = (site.all(), keys_of(Directory::Current));
    let mounted: Vec<_> = case.members.iter().map(|(kind, _)| *kind).collect();
    all.clone().for_each(|number| site.mount(number, &fixture.disks[&(number, mounted[number])]));
    let (held, acknowledged) = (mounted.iter().copied().map(keys_of).collect(), original.clone());
    let mut experiment =
        Experiment { site, case, mounted, held, unmounted: Keys::new(), acknowledged, original };
    for is_late in [false, true] {
        experiment
            .start(&Vec::from_iter(all.clone().filter(|it| case.members[*it].1 == is_late)))?;
    }
    let is_total_loss =
        case.cluster.is_auto && experiment.mounted.iter().all(|it| *it == Directory::Empty);
    if is_total_loss && experiment.held.iter().all(|it| it.contains(&CURRENT)) == fixture.was_warned
    {
        return Err(format!("the rehearsal was wrong; it warned: {}", fixture.was_warned));
    }
    if case.comes_back {
        experiment.bring_back(fixture)?;
    }
    operator::repair(&mut experiment.site)?;
    Ok(experiment.site.events)
}

fn keys_of(kind: Directory) -> Keys {
    match kind {
        Directory::Current => [OLDER, CURRENT].into(),
        Directory::Empty => Keys::new(),
        _ => [OLDER].into(),
    }
}

impl Experiment<'_> {
    /// Starts members, writes, and checks the invariants.
    fn start(&mut self, members: &[usize]) -> Result<(), String> {
        if members.is_empty() {
            return Ok(());
        }
        members.iter().for_each(|number| self.site.start(*number));
        self.site.settle();
        self.write();
        self.site.back_up();
        let served = self.site.read_all();
        self.site.sim.kernel.trace("all", format_args!("serve {served:?}"));
        if served.iter().flatten().any(|keys| !keys.contains(&OLDER)) {
            let state = operator::describe(&mut self.site);
            return Err(format!("5: a cluster has started empty: {state}"));
        }
        self.check_current_quorum(&served)?;
        self.check_nothing_is_overwritten()?;
        self.check_forks_are_reported(&served)?;
        self.check_waits_are_explained()
    }

    fn bring_back(&mut self, fixture: &Fixture) -> Result<(), String> {
        self.site.sim.kernel.trace("all", format_args!("the current directories are back"));
        let wrong =
            Vec::from_iter(self.site.all().filter(|it| self.mounted[*it] != Directory::Current));
        for &number in &wrong {
            // If the member has gone on in the original history, what returns is an older copy by now.
            let has_gone_on = self.held[number].contains(&CURRENT)
                && self.site.sim.node(number).map(|node| node.cluster_id()) == fixture.cluster_id;
            self.mounted[number] = if has_gone_on { Directory::Older } else { Directory::Current };
            self.site.mount(number, &fixture.disks[&(number, Directory::Current)]);
            self.unmounted
                .extend(std::mem::replace(&mut self.held[number], keys_of(Directory::Current)));
        }
        self.start(&wrong)
    }

    fn write(&mut self) {
        for number in self.site.all() {
            let key = Bytes::from(format!(
                "<m{}@{}>",
                number + 1,
                self.site.sim.kernel.now().0 / 1_000_000
            ));
            if self.site.put(number, &key) {
                // Otherwise the write belongs to a history that the current directories never had.
                if self.case.members[number].0 == Directory::Current
                    && self.case.has_quorum_of(&[Directory::Current])
                {
                    self.original.insert(key.clone());
                }
                self.acknowledged.insert(key);
            }
        }
    }

    /// Raft's guarantees do not hold for such a quorum, which no member can tell from one that lags.
    fn was_rolled_back(&self) -> bool {
        self.case.has_quorum_of(&[Directory::Empty, Directory::Older])
    }

    fn check_current_quorum(&mut self, served: &[Option<Keys>]) -> Result<(), String> {
        let is_current =
            |it: &usize| self.mounted[*it] == Directory::Current && self.site.hosts[*it].is_enabled;
        let current = Vec::from_iter(self.site.all().filter(is_current));
        let is_complete =
            |it: &&usize| served[**it].as_ref().is_some_and(|it| it.is_superset(&self.original));
        let minority = served.len() / 2;
        if current.len() <= minority || current.iter().filter(is_complete).count() > minority {
            return Ok(());
        }
        Err(format!("1: a quorum is current, but {}", operator::describe(&mut self.site)))
    }

    fn check_nothing_is_overwritten(&mut self) -> Result<(), String> {
        let before: Keys = self.held.iter().flatten().cloned().collect();
        for number in self.site.all() {
            let has = |key: &Bytes| self.is_in_file(number, key, |_| true);
            let on_disk = || self.held[number].iter().filter(|key| has(key)).cloned().collect();
            // A member without a leader may not have applied the end of its log.
            let applied =
                self.site.sim.node(number).filter(|it| it.view().index >= it.raft().last.1);
            self.held[number] =
                applied.and_then(|_| self.site.keys(number)).unwrap_or_else(on_disk);
        }
        let is_aside = |path: &str| path.contains("replaced-") || path.contains("removed-");
        let is_kept = |key: &Bytes| {
            self.unmounted.contains(key)
                || self
                    .site
                    .all()
                    .any(|it| self.held[it].contains(key) || self.is_in_file(it, key, is_aside))
        };
        match before.intersection(&self.acknowledged).find(|key| !is_kept(key)).cloned() {
            None => {}
            Some(_) if self.was_rolled_back() => {
                self.site.note("limit: a rolled-back quorum overwrites")
            }
            Some(key) => return Err(format!("2: the only copy of {key:?} is overwritten")),
        }
        Ok(())
    }

    fn is_in_file(&self, number: usize, key: &[u8], filter: fn(&str) -> bool) -> bool {
        let disk = &self.site.sim.machines[number].disk;
        // The WAL comes last, and is the smallest file with keys.
        let files = disk.files().into_iter().rev().filter(|path| filter(&path.to_string_lossy()));
        files
            .filter_map(|path| disk.written(&path))
            .any(|it| it.windows(key.len()).any(|it| it == key))
    }

    fn check_forks_are_reported(&mut self, served: &[Option<Keys>]) -> Result<(), String> {
        let histories: BTreeSet<&Keys> = served.iter().flatten().collect();
        for (number, keys) in served.iter().enumerate() {
            let Some(keys) = keys else { continue };
            let is_restored = keys.contains(&OLDER)
                && self
                    .site
                    .all()
                    .any(|it| self.mounted[it].is_restored() && served[it].as_ref() == Some(keys));
            let vanished = self
                .acknowledged
                .difference(keys)
                .find(|key| !is_restored || **key != CURRENT)
                .cloned();
            if histories.len() == 1 && vanished.is_none() {
                continue;
            }
            let finding = (0..DOCTOR_RUNS).find_map(|run| {
                self.site.pass(if run == 0 { Duration::ZERO } else { DOCTOR_INTERVAL });
                diagnosis::of(&mut self.site, number).fork()
            });
            match finding {
                Some(name) => self.site.note(name),
                None if self.site.serving(number).is_none() => {}
                None => {
                    let state = operator::describe(&mut self.site);
                    return Err(format!(
                        "3: m{} lacks {vanished:?} in silence: {state}",
                        number + 1
                    ));
                }
            }
        }
        Ok(())
    }

    fn check_waits_are_explained(&mut self) -> Result<(), String> {
        let site = &mut self.site;
        for number in site.all() {
            let is_explained = |site: &mut Site| match site.sim.node(number) {
                Some(_) if site.serving(number).is_some() => true,
                // Its status has these errors, of which "not ready" alone explains nothing.
                Some(node) => {
                    !node.has_leader()
                        || node.outages().current().is_some_and(|it| it != Outage::NotReady)
                        || diagnosis::of(site, number).fork().is_some()
                }
                None => !site.log(number).is_empty(),
            };
            if site.hosts[number].is_enabled && !site.until(is_explained) {
                return Err(format!(
                    "4: m{} waits in silence: {}",
                    number + 1,
                    operator::describe(site)
                ));
            }
        }
        Ok(())
    }
}
