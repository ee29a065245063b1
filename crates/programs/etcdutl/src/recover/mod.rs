//! `recover plan`: chooses the survivor of a cluster that has lost its quorum, and prints the
//! commands that rebuild the cluster from it.
//!
//! `survivor` reads a data directory, and `commands` writes the procedure. It restores into new
//! directories under a new cluster ID, so no old file changes and no flag has to be taken back.
//! A takeover in place is printed as the alternative.

mod client_urls;
mod commands;
mod no_data;
mod survivor;

use std::collections::BTreeSet;
use std::fmt::Write as _;

use cli::failure::{BAD_FEATURE, Failure};
use cli::{Arguments, Format, Spec, Table, write_out};
use go_format::quote;
use offline::error::{Result, failure};

pub use self::commands::checked_word;
use self::survivor::Survivor;
use crate::flags::{TIMEOUT, WRITE_OUT, path_of};

/// Declares the command and its subcommand.
pub fn spec() -> Spec {
    let plan = Spec {
        name: "plan",
        arguments: "<data dir>...",
        summary: "Chooses the best of the stopped members, and prints how to rebuild the cluster",
        examples: &["etcdutl recover plan a.etcd b.etcd"],
        ..Spec::default()
    };
    let summary = "Helps to recover from a lost quorum";
    Spec { name: "recover", is_strict: true, summary, commands: vec![plan], ..Spec::default() }
}

/// Runs `recover plan`.
pub fn run(arguments: &Arguments) -> Result<()> {
    if !matches!(Format::named(&arguments.get(WRITE_OUT)), Some(Format::Simple | Format::Table)) {
        return Err(Failure::new(BAD_FEATURE, "unsupported output format"));
    }
    if arguments.positional.is_empty() {
        return Err(Failure::arguments("recover plan needs at least one data directory"));
    }

    let mut survivors = Vec::new();
    let mut without_data = String::new();
    for dir in arguments.positional.iter().map(|word| path_of(word)) {
        let shown = quote(dir.to_string_lossy().as_bytes());
        match Survivor::read(&dir, arguments.get(TIMEOUT)) {
            Ok(Some(survivor)) => survivors.push(survivor),
            Ok(None) => without_data.push_str(&no_data::describe(&dir)),
            Err(error) => {
                let cause = error.message();
                return Err(failure(format!(
                    "cannot use {shown}: {cause}\n\
                     It may have the newest writes, so leave it out only if you cannot correct this."
                )));
            }
        }
    }

    // A doubted member ranks last whatever its log, since its data may not be the cluster's.
    survivors.sort_by_key(|survivor| (survivor.doubt, std::cmp::Reverse(survivor.last())));
    let Some(best) = survivors.first() else {
        return Err(failure(format!(
            "no directory has a member's data\n{without_data}\
             Check each member's --data-dir, and that its volume is mounted. Only if no member has \
             data, restore a backup instead."
        )));
    };
    if let Some(other) = survivors.iter().find(|other| other.cluster_id != best.cluster_id) {
        let one = best.dir.display();
        let other = other.dir.display();
        return Err(failure(format!("{one} and {other} belong to different clusters")));
    }

    let missing = missing_voters(&survivors);
    let may_lose_writes = !missing.is_empty() || best.doubt.is_some();
    let procedure = commands::procedure(&survivors, may_lose_writes)?;
    let table = table(&survivors);
    let verdict = verdict(&survivors, &missing);
    write_out(format!("{table}{without_data}\n{verdict}\n{procedure}").as_bytes())
}

fn table(survivors: &[Survivor]) -> String {
    let row = |it: &Survivor| {
        let dir = quote(it.dir.to_string_lossy().as_bytes());
        let name = it.name_of(it.id.get());
        let numbers = [it.term, it.index, it.commit, it.revision.unsigned_abs()];
        let texts = [dir, name, it.id.to_string()].into_iter();
        texts.chain(numbers.map(|number| number.to_string())).collect()
    };
    let head = &["directory", "name", "id", "last term", "last index", "committed", "revision"];
    Table { head, rows: survivors.iter().map(row).collect() }.render()
}

/// The voters that may have entries which the best survivor lacks, if they could have committed one
/// on their own. The best survivor is first.
fn missing_voters(survivors: &[Survivor]) -> BTreeSet<u64> {
    let best = &survivors[0];

    // By raft's election rule, the best log has every committed entry of a log that is not newer.
    // Only a doubted member can have a newer one.
    let is_covered = |other: &&Survivor| !other.lacks_entries && other.last() <= best.last();
    let covered: BTreeSet<u64> =
        survivors.iter().filter(is_covered).map(|survivor| survivor.id.get()).collect();

    let mut missing = BTreeSet::new();
    for voters in &best.voters {
        let uncovered: Vec<u64> =
            voters.iter().copied().filter(|id| !covered.contains(id)).collect();
        if 2 * uncovered.len() > voters.len() {
            missing.extend(uncovered);
        }
    }
    missing
}

fn verdict(survivors: &[Survivor], missing: &BTreeSet<u64>) -> String {
    let best = &survivors[0];
    let mut text = format!("The best survivor is {}.\n", best.name_of(best.id.get()));

    for other in survivors.iter().filter(|other| other.doubt > best.doubt) {
        let Some(doubt) = other.doubt else { continue };
        let _ = writeln!(
            text,
            "{} is ranked last, because it {}.\n\
             To keep its data instead, run this command on its directory alone.",
            best.name_of(other.id.get()),
            doubt.text()
        );
    }
    for short in survivors.iter().filter(|it| it.lacks_entries) {
        let name = best.name_of(short.id.get());
        let _ = writeln!(
            text,
            "{name} lacks writes that it acknowledged, like a copy of a running member."
        );
    }

    if let Some(doubt) = best.doubt {
        let _ = writeln!(
            text,
            "Acknowledged writes may be lost, because it {}.\n\
             Prefer the directory of a member that was in service, or a backup.",
            doubt.text()
        );
    } else if missing.is_empty() {
        text.push_str(
            "No acknowledged write is lost: every quorum includes one of these members.\n",
        );
    } else {
        let names: Vec<String> = missing.iter().map(|id| best.name_of(*id)).collect();
        let _ = writeln!(
            text,
            "Acknowledged writes may be lost: those that reached only {}.\n\
             If any of these has its data, run this command on it too, and follow the plan with the\n\
             highest last term, and then the highest last index, unless it is diverged or unconfirmed.",
            names.join(", ")
        );
    }

    if best.index > best.applied {
        let count = best.index - best.applied;
        let _ = writeln!(text, "The restore keeps the entries that are only in its WAL: {count}.");
    }
    if best.has_v2_data {
        text.push_str("Its v2 data is left out. To keep that, use --force-new-cluster instead.\n");
    }
    text
}
