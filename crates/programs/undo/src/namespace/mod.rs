//! Plans the return of a deleted Kubernetes namespace, while its controllers run.
//!
//! `deletion` finds the revision, and `old` reads the objects there.
//!
//! Invariant: nothing is written into a terminating namespace, nor into a new one of the same name
//! unless the user chose the revision.

mod deletion;
mod old;

use std::collections::HashSet;

use bytes::Bytes;
use cli::errln;
use cli::failure::{ERROR, Failure};
use kubernetes::{DeletionMarkers, Metadata, restore};
use kv_cli::key_file::Progress;
use kv_cli::key_line;
use proto::mvccpb::KeyValue;

use crate::objects::{Collector, Fate, Objects};
use crate::source::backup;
use crate::source::replay::Moment;
use crate::times::Times;
use crate::{Plan, Revisions, Scope};
use old::Old;

/// The number of objects that are named in a terminating namespace.
const REMAINING_MAX: usize = 50;

/// The state that the namespace returns to.
#[derive(Clone, Copy)]
pub enum Point<'a> {
    /// The user's revision. For a backup, 0 stands for `--to-time`.
    Chosen(i64),
    /// The state before the last deletion in the history of the members that have these times.
    BeforeDeletion(&'a Times),
    /// The same in a continuous backup, or else the newest state of `--from`.
    InBackup,
}

/// The namespace to bring back.
struct Target<'a> {
    scope: &'a Scope<'a>,
    name: &'a str,
    /// The key of the Namespace object.
    key: Bytes,
}

impl Target<'_> {
    /// A failure whose message is a sentence about the namespace.
    fn failure(&self, predicate: &str) -> Failure {
        Failure::new(ERROR, format!("namespace {} {predicate}", display::name(self.name)))
    }
}

/// Plans the creation of the missing objects of the scope's namespace.
///
/// # Errors
/// If the namespace cannot return, or its old state cannot be found or read.
pub async fn plan(scope: &Scope<'_>, point: Point<'_>) -> Result<Plan, Failure> {
    let name = scope.namespace.as_deref().unwrap_or_default();
    let target = &Target { scope, name, key: scope.layout.namespace_key(name).into() };
    let cluster = &scope.cluster;
    let mut response = cluster.timed(cluster.client.get(&target.key).into_future()).await?;
    let newest = response.header.unwrap_or_default().revision;
    let live = response.kvs.pop();
    if live.as_ref().is_some_and(|kv| DeletionMarkers::is_marked(&kv.value)) {
        if let Err(failure) = Box::pin(name_remaining(scope, newest)).await {
            errln!("Cannot list the remaining objects: {}", failure.message());
        }
        let advice = "Run the command when it is gone; after a compaction, that needs --from";
        return Err(target.failure(&format!("is terminating, so nothing was written. {advice}")));
    }

    // A snapshot or a directory is not searched: its newest revision is the default.
    let is_url = backup::is_url(scope.arguments);
    let (times, last, chosen) = match point {
        Point::Chosen(revision) => (None, None, Some(revision)),
        Point::BeforeDeletion(times) => (Some(times), Some(newest), None),
        Point::InBackup => (None, is_url.then_some(i64::MAX), None),
    };
    let marker = match last {
        Some(last) => Box::pin(deletion::find_marker(target, times, last, live.is_none())).await?,
        None => None,
    };

    let revision = marker.map(|marker| marker.revision - 1).or(chosen).unwrap_or(0);
    let old = Box::pin(Old::open(scope, revision)).await?;
    let revision = old.keys.revision();
    let (objects, namespace) = Box::pin(collect(target, old)).await?;
    let Some(namespace) = namespace else {
        return Err(target.failure(&format!("does not exist at revision {revision}")));
    };
    let fate = &objects.all[&target.key].fate;
    check(target, &namespace, fate, live.as_ref(), revision, chosen.is_some())?;

    let has_outside_owner = has_outside_owner(&objects);
    let heading = format!(
        "Missing objects of revision {revision}, without events, owned pods and owned EndpointSlices"
    );
    let mut plan = objects.plan(Revisions { current: newest, desired: revision }, &heading)?;
    plan.is_watched |= has_outside_owner;
    if let Some(marker) = marker {
        plan.summary += &Box::pin(describe_deletion(scope, times, marker)).await;
    } else if is_url && chosen.is_none() {
        plan.summary += "The backup ends before the deletion, so later changes are missing.\n";
    }
    Ok(plan)
}

/// The old objects, and the Namespace object among them.
async fn collect<'a>(
    target: &Target<'a>,
    mut old: Old<'a>,
) -> Result<(Objects<'a>, Option<KeyValue>), Failure> {
    let mut collector = Collector::default();
    let mut namespace = None;
    let mut progress = Progress::new("Read", None);
    while let Some(kv) = Box::pin(old.next()).await? {
        progress.count_key();
        let Some(key) = target.scope.object(&kv.key) else { continue };
        let metadata = Metadata::parse(&kv.value);
        if !restore::is_replaced(key, metadata.as_ref()) {
            collector.push(&kv, metadata)?;
        }
        if kv.key == target.key {
            namespace = Some(kv);
        }
    }
    Ok((collector.check(target.scope).await?, namespace))
}

/// Refuses a namespace that cannot return, and by default one that another has replaced.
fn check(
    target: &Target<'_>,
    old: &KeyValue,
    fate: &Fate,
    live: Option<&KeyValue>,
    revision: i64,
    is_chosen: bool,
) -> Result<(), Failure> {
    let choose = format!(
        "so nothing was written. To create its old objects in it, add --to-revision={revision}"
    );
    let problem = match (fate, live) {
        _ if DeletionMarkers::is_marked(&old.value) => {
            format!("is marked for deletion at revision {revision}; choose an earlier one")
        }
        _ if !is_chosen && Metadata::parse(&old.value).is_none() => deletion::UNREADABLE.to_owned(),
        (Fate::Skipped(_, reason), _) => {
            format!(
                "cannot return: {reason}. If the API server can decrypt it, add --assume-readable"
            )
        }
        (Fate::Occupied(_), _) if !is_chosen => format!("was created again, {choose}"),
        (_, Some(live)) if !is_chosen && live.create_revision == old.create_revision => {
            format!("was not deleted, {choose}")
        }
        (_, Some(live)) if live.value != old.value && Metadata::parse(&live.value).is_none() => {
            errln!("Warning: the namespace is unreadable, so it may be terminating.");
            return Ok(());
        }
        _ => return Ok(()),
    };
    Err(target.failure(&problem))
}

/// Whether an object returns without any of its owners, which may be gone.
fn has_outside_owner(objects: &Objects<'_>) -> bool {
    let with = |fate: Fate| {
        let objects = objects.all.values().filter(move |object| object.fate == fate);
        objects.filter_map(|object| object.metadata.as_ref())
    };
    let present: HashSet<&str> =
        with(Fate::Returns).chain(with(Fate::Exists)).map(|it| &*it.uid).collect();
    let mut owners = with(Fate::Returns).map(|it| &it.owners).filter(|it| !it.is_empty());
    owners.any(|owners| owners.iter().all(|owner| !present.contains(&*owner.uid)))
}

async fn describe_deletion(scope: &Scope<'_>, times: Option<&Times>, marker: Moment) -> String {
    // A backup can hold a deletion that was undone days ago.
    let time = marker.window.time_ms().filter(|_| times.is_none()).map(display::utc_time);
    let time = time.map(|time| format!(", at {time}")).unwrap_or_default();
    let mut text =
        format!("The namespace's deletion began at revision {}{time}.\n", marker.revision);
    match deletion::emptying(scope, times, marker).await {
        Ok(lines) => text += &lines,
        Err(failure) => errln!("Cannot count earlier deletions: {}", failure.message()),
    }
    text
}

/// Prints the objects that keep the namespace from being removed, those with finalizers first.
async fn name_remaining(scope: &Scope<'_>, revision: i64) -> Result<(), Failure> {
    let mut objects = Old::in_cluster(scope, revision);
    let mut held = Vec::new();
    let mut others = Vec::new();
    let mut total: u64 = 0;
    while let Some(kv) = Box::pin(objects.next()).await? {
        let Some(key) = scope.object(&kv.key) else { continue };
        let finalizers = Metadata::parse(&kv.value).map(|metadata| metadata.finalizers);
        let (lines, suffix) = match finalizers {
            Some(names) if !names.is_empty() => {
                let names = Vec::from_iter(names.iter().map(display::name));
                (&mut held, format!(", finalizers: {}", names.join(", ")))
            }
            _ if key.namespace.is_none() => continue,
            Some(_) => (&mut others, String::new()),
            None => (&mut others, ", unreadable".to_owned()),
        };
        total += 1;
        if lines.len() < REMAINING_MAX {
            lines.push(key_line(&kv.key) + &suffix);
        }
    }

    if total == 0 {
        errln!("No object remains in the namespace. Its status says what Kubernetes waits for.");
        return Ok(());
    }
    errln!("Remaining objects ({}):", display::count(total));
    for line in held.iter().chain(&others).take(REMAINING_MAX) {
        errln!("  {line}");
    }
    if total > REMAINING_MAX as u64 {
        errln!("  and {} more", display::count(total - REMAINING_MAX as u64));
    }
    Ok(())
}
