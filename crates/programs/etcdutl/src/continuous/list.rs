//! `snapshot list`.

use backup::layout::{Head, format_time};
use backup::{Catalog, Range, Target};
use cli::failure::Failure;
use cli::{Arguments, Spec, flags, human_size};
use offline::continuous::source::Source;
use offline::error::{Result, failure};
use serde_json::json;

use super::arguments::{self, TIMELINE};
use crate::report::{self, Cell, Report};

const HEAD: &[&str] = &[
    "timeline",
    "cluster id",
    "first revision",
    "last revision",
    "first time",
    "last time",
    "size",
];
const KEYS: &[&str] =
    &["timeline", "clusterId", "firstRevision", "lastRevision", "firstTime", "lastTime", "size"];

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "list",
        arguments: "<url>",
        summary: "Shows the restorable ranges of a continuous backup",
        details: "Shows the restorable ranges of a continuous backup: the timeline, the cluster ID, \
                  the first and last revision, the first and last time, and the stored size. \
                  Between two ranges of a timeline is a gap.",
        examples: &["etcdutl snapshot list file:///var/backups/etcd -w table"],
        flags: flags![TIMELINE],
        ..Spec::default()
    }
}

/// Runs the command.
pub fn run(arguments: &Arguments) -> Result<()> {
    let [url] = &arguments.positional[..] else {
        return Err(Failure::arguments("snapshot list requires exactly one argument"));
    };

    report::print(arguments, || {
        let source = arguments::source_at(url)?;
        let mut rows = Vec::new();
        for catalog in arguments::complete_catalogs(&source, arguments)? {
            warn_of_losses(&source, &catalog);
            rows.extend(catalog.ranges().into_iter().map(|range| row(&catalog, range)));
        }

        if rows.is_empty() {
            return Err(failure(format!("{} has no full snapshot", source.location)));
        }
        Ok(Report::of_rows(HEAD, KEYS, rows))
    })
}

fn warn_of_losses(source: &Source, catalog: &Catalog) {
    if let Err(reason) = &catalog.head {
        let object = source.url(&catalog.timeline.path(Head::NAME));
        tracing::warn!(object, reason, "the end of a timeline is unknown");
    }
    if let Some(path) = catalog.missing(Target::Newest) {
        tracing::warn!(object = source.url(&path), "an object is missing");
    }
}

fn row(catalog: &Catalog, Range { first, last }: Range) -> Vec<Cell> {
    let cluster = catalog.head.as_ref().map(|head| format!("{:x}", head.cluster));
    let within = catalog.objects().filter(|it| (first.index..=last.index).contains(&it.link.index));
    let bytes: u64 = within.map(|object| catalog.bytes(object)).sum();
    vec![
        Cell::of(catalog.timeline.to_string()),
        Cell::of(cluster.unwrap_or_default()),
        Cell::of(first.revision),
        Cell::of(last.revision),
        Cell::of(format_time(first.time_ms)),
        Cell::of(format_time(last.time_ms)),
        Cell { text: human_size(bytes.cast_signed()), json: json!(bytes) },
    ]
}
