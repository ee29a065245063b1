//! `--namespace`: the objects of one Kubernetes namespace, without those that change all the time.

use cli::failure::Failure;
use cli::{Arguments, Flag};
use display::count;
use kubernetes::{DEFAULT_PREFIX, Layout};

use crate::print::json::Object;

pub const NAMESPACE: Flag<String> =
    Flag::new("namespace", "list this Kubernetes namespace; a key argument replaces /registry/");
pub const INCLUDE: Flag<Vec<String>> =
    Flag::new("include", "with --namespace, also list these: leases, events").choices(&NOISY);

/// The resources that are left out by default.
const NOISY: [&str; 2] = ["leases", "events"];

/// Selects changes by their key.
pub struct Namespace {
    pub layout: Layout,
    pub name: String,
    left_out: Vec<LeftOut>,
}

struct LeftOut {
    resource: &'static str,
    changes: u64,
}

impl Namespace {
    /// Reads the flags and the key argument; `None` without `--namespace`.
    ///
    /// # Errors
    /// If they are invalid.
    pub fn parse(arguments: &Arguments) -> Result<Option<Self>, Failure> {
        let name = arguments.get(NAMESPACE);
        let included = arguments.get(INCLUDE);
        let problem = if !arguments.changed(NAMESPACE) {
            if !arguments.changed(INCLUDE) {
                return Ok(None);
            }
            "--include needs --namespace"
        } else if name.is_empty() || name.contains('/') {
            "--namespace must be the name of a namespace"
        } else if included.iter().any(|it| !NOISY.contains(&it.as_str())) {
            "--include takes leases, events, or both with a comma"
        } else {
            let prefix =
                arguments.positional.first().map_or(DEFAULT_PREFIX.as_bytes(), |it| &it[..]);
            let left_out = NOISY.into_iter().filter(|noisy| !included.iter().any(|it| it == noisy));
            let left_out = left_out.map(|resource| LeftOut { resource, changes: 0 }).collect();
            return Ok(Some(Self { layout: Layout::of_api_server(prefix), name, left_out }));
        };
        Err(Failure::arguments(problem))
    }

    /// Whether the key is the namespace's own, or that of an object in it.
    pub fn contains(&self, key: &[u8]) -> bool {
        self.layout.namespace_of(key) == Some(self.name.as_str())
    }

    /// Whether a change is of a resource that is left out. If so, it is counted.
    pub fn leaves_out(&mut self, key: &[u8]) -> bool {
        let Some(object) = self.layout.parse(key) else { return false };
        let found = self.left_out.iter_mut().find(|it| object.is_built_in(it.resource));
        let Some(left_out) = found else { return false };
        left_out.changes += 1;
        true
    }

    /// A line for each resource whose changes were left out.
    pub fn text(&self) -> String {
        let lines = self.left_out.iter().filter(|it| it.changes > 0).map(|it| {
            let LeftOut { resource, changes } = it;
            format!(
                "Changes of {resource} ({}) are left out; add --include={resource}.\n",
                count(*changes)
            )
        });
        lines.collect()
    }

    /// The number of changes that were left out, by resource.
    pub fn json(&self) -> String {
        let add = |object: Object, it: &LeftOut| object.always(it.resource, it.changes);
        self.left_out.iter().fold(Object::new(), add).finish()
    }
}
