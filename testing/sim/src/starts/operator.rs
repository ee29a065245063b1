//! An operator who does only what the members' logs and `doctor` say, one step at a time.

use std::time::Duration;

use backup::layout::Timeline;
use backup::newest;
use offline::error::{Result, failure};
use offline::restore::NewCluster;
use proto::oxetcd::v1::ResyncRequest;
use startup::empty_start::Policy;

use super::case::Shape;
use super::diagnosis;
use super::site::{Keys, Site};
use crate::backups::directory;
use crate::joining;

const STEPS_MAX: usize = 10;
/// The wait for a finding to end.
const PAUSE: Duration = Duration::from_secs(4);

/// Takes steps until all members are one healthy cluster.
pub(super) fn repair(site: &mut Site) -> Result<(), String> {
    for _ in 0..STEPS_MAX {
        let served = site.read_all();
        let support = |it: &usize| served.iter().filter(|other| **other == served[*it]).count();
        let step = match site.all().filter(|it| served[*it].is_some()).max_by_key(support) {
            None => revive(site),
            Some(kept) if support(&kept) < served.len() => Ok(gather(site, kept, &served)),
            Some(kept) => {
                let (is_backed_up, diagnosis) = (site.back_up(), diagnosis::of(site, kept));
                let is_whole = site
                    .serving(kept)
                    .is_some_and(|it| it.view().cluster.members().count() == served.len());
                if is_backed_up
                    && is_whole
                    && diagnosis.fork().is_none()
                    && !diagnosis.is_critical()
                {
                    return Ok(());
                }
                keep(site, &diagnosis.advice())
            }
        };
        match step.map_err(|error| format!("4: a command fails: {}", error.message()))? {
            Some(step) => site.note(step),
            None => site.pass(PAUSE),
        }
        site.settle();
    }
    Err(format!("4: no healthy cluster after {:?}: {}", site.events.clone(), describe(site)))
}

/// The state of all members, for a violation.
pub(super) fn describe(site: &mut Site) -> String {
    let all = site.all();
    let state = |number| match site.sim.node(number) {
        None => format!("\n  m{}: {}", number + 1, site.log(number)),
        Some(node) => format!(
            "\n  m{}: cluster {}, serves: {}, outage {:?}, keys {:?}, findings {:?}",
            number + 1,
            node.cluster_id(),
            site.serving(number).is_some(),
            node.outages().current(),
            site.keys(number).unwrap_or_default(),
            diagnosis::of(site, number).names(),
        ),
    };
    all.map(state).collect()
}

/// What `doctor` advises at a running member, or what another has logged.
fn advice(site: &mut Site, number: usize) -> String {
    let text = match site.sim.node(number) {
        Some(_) => diagnosis::of(site, number).advice(),
        None => site.log(number),
    };
    site.sim.kernel.trace(&site.sim.machines[number].name(), format_args!("advises {text:?}"));
    text
}

/// Settles the backup on the history that all members serve.
fn keep(site: &mut Site, advice: &str) -> Result<Option<&'static str>> {
    if advice.contains("each member once with --restore-from-backup=never") {
        site.hosts.iter_mut().for_each(|host| host.empty_ms = None);
        return Ok(Some("remedy: never"));
    }
    let command = advice.lines().find(|line| line.starts_with("etcdutl snapshot keep"));
    let Some(command) = command else { return Ok(resync(site, advice)) };
    let timeline = command.split_once("--timeline=").and_then(|it| Timeline::parse(it.1));
    newest::keep(
        &site.bucket.reader(),
        timeline.ok_or_else(|| failure(command))?,
        site.bucket.now_ms(),
    )?;
    site.pass(PAUSE);
    Ok(Some("remedy: snapshot keep"))
}

/// Brings one more member into the cluster of the member `kept`.
fn gather(site: &mut Site, kept: usize, served: &[Option<Keys>]) -> Option<&'static str> {
    let of_cluster = advice(site, kept);
    if let Some(step) = resync(site, &of_cluster) {
        return Some(step);
    }
    let mut step = None;
    for number in site.all().filter(|it| served[*it] != served[kept]) {
        let text = advice(site, number) + &of_cluster;
        if text.contains("give this member --join") || text.contains("empty data director") {
            rejoin(site, number);
            step = Some("remedy: join with an empty directory");
        }
    }
    step
}

fn rejoin(site: &mut Site, number: usize) {
    site.wipe(number);
    site.set_flags(number, Shape::GrownJoin);
    site.start(number);
}

/// Runs the first `member resync` in `advice` that a member accepts.
fn resync(site: &mut Site, advice: &str) -> Option<&'static str> {
    advice.lines().find_map(|line| {
        let mut words = line.strip_prefix("etcdctl member resync ")?.split(' ');
        let named = |word: &str| {
            let mut running = site
                .all()
                .filter_map(|it| Some((site.sim.machines[it].name(), site.sim.node(it)?)));
            Some(
                running
                    .find(|(name, node)| name == word || node.member_id().to_string() == word)?
                    .1,
            )
        };
        let node = named(words.next()?)?;
        let from = words.find_map(|word| named(word.strip_prefix("--from=")?));
        let request = ResyncRequest {
            member: node.member_id().get(),
            from: from.map_or(0, |it| it.member_id().get()),
        };
        let result = site.call(async move { node.agreement().resync(request).await.map(drop) })?;
        site.sim.kernel.trace("all", format_args!("{line}: {result:?}"));
        result.ok().map(|()| "remedy: member resync")
    })
}

/// Makes a cluster where none serves.
fn revive(site: &mut Site) -> Result<Option<&'static str>> {
    let texts: Vec<String> = site.all().map(|number| advice(site, number)).collect();
    let printed = |command| texts.iter().position(|text| text.contains(command));
    if let Some(step) = resync(site, &texts.join("\n")) {
        return Ok(Some(step));
    }
    if let Some(number) = printed("etcdutl snapshot restore ") {
        // Without `--join`, each waiting member is restored. No time passes, so the token is the same.
        let restores_all = |it: &usize| texts[*it].contains("restore the others");
        for number in site.all().filter(|it| *it == number || restores_all(it)) {
            directory::run_printed(&site.bucket, &site.sim.machines[number], &texts[number])?;
            site.hosts[number].empty_ms = None;
        }
        return Ok(Some("remedy: snapshot restore"));
    }
    if printed("etcdutl recover plan").is_none() {
        let lost = printed("start it with --join").inspect(|number| rejoin(site, *number));
        return Ok(lost.map(|_| "remedy: join with an empty directory"));
    }
    site.all().for_each(|number| site.stop(number));
    let survivors = site.all().filter_map(|it| Some((site.hosts[it].last_entry?, it)));
    let Some((_, best)) = survivors.max() else {
        // The plan says to restore a backup instead, for which the manual sets `wait`.
        for number in site.all() {
            joining::set_flags(
                &mut site.sim,
                number,
                site.cluster.size(),
                false,
                Some(Policy::Wait),
            );
            site.start(number);
        }
        return Ok(Some("remedy: wait"));
    };
    let (old, options) = (site.image(best), site.sim.machines[best].options.clone());
    let token = format!("recovered-{}", site.bucket.now_ms());
    let cluster = NewCluster::sole(&options.name, &options.peer_urls, &token)?;
    // No process runs before the simulation goes on.
    site.all().for_each(|number| rejoin(site, number));
    directory::build(&site.sim.machines[best].disk, &options.paths, |to| {
        directory::from_survivor(&old, &options.paths, &cluster, types::REVISION_BUMP, to)
    })?;
    Ok(Some("remedy: recover plan"))
}
