//! The namespace that the arguments name, and the cluster that it returns to.

use bytes::Bytes;
use cli::Flag;
use cli::failure::{ERROR, Failure};
use client::Client;
use kubernetes::{Layout, ObjectKey};
use proto::etcdserverpb::RangeRequest;
use proto::mvccpb::KeyValue;
use std::sync::Arc;

use crate::command::reconcile::source::Source;
use crate::command::revert::FROM_ENDPOINTS;
use crate::context::Context;

pub const NAMESPACE: Flag<String> =
    Flag::new("namespace", "bring back this deleted Kubernetes namespace and its objects");

/// What is wrong with the arguments of `--namespace`; `None` also without that flag.
pub fn argument_problem(context: &Context) -> Option<&'static str> {
    let name = context.arguments.changed(NAMESPACE).then(|| context.arguments.get(NAMESPACE))?;
    if name.is_empty() || name.contains('/') {
        Some("--namespace needs the name of a namespace, without a slash")
    } else if context.count() > 1 || context.arguments.positional.iter().any(Bytes::is_empty) {
        Some("with --namespace, the only argument is the API server's prefix, such as /registry/")
    } else {
        let problem = "--namespace needs --from instead of --from-endpoints";
        context.arguments.changed(FROM_ENDPOINTS).then_some(problem)
    }
}

pub struct Scope<'a> {
    pub context: &'a Context,
    pub client: &'a Arc<Client>,
    pub layout: Layout,
    pub name: String,
    /// The key of the Namespace object.
    pub key: Bytes,
}

impl<'a> Scope<'a> {
    pub fn new(context: &'a Context, client: &'a Arc<Client>) -> Self {
        let layout = context.arguments.positional.first().map(|prefix| Layout::new(prefix));
        let layout = layout.unwrap_or_default();
        let name = context.arguments.get(NAMESPACE);
        Self { context, client, key: layout.namespace_key(&name).into(), layout, name }
    }

    /// The parts of `key`, if it is the namespace or one of its objects.
    pub fn object<'k>(&self, key: &'k [u8]) -> Option<ObjectKey<'k>> {
        self.layout.parse(key).filter(|object| object.home_namespace() == Some(&self.name))
    }

    /// The namespace's keys in the resource that has this prefix.
    pub fn range_in(&self, resource: &[u8]) -> RangeRequest {
        match self.key.starts_with(resource) {
            true => RangeRequest { key: self.key.clone(), ..RangeRequest::default() },
            false => all_with(&[resource, self.name.as_bytes(), b"/"].concat()),
        }
    }

    pub fn read(&self, range: RangeRequest) -> Source<'a> {
        Source::new(self.context, Arc::clone(self.client), range)
    }

    pub async fn get(&self, key: &[u8]) -> Result<Option<KeyValue>, Failure> {
        Ok(Box::pin(self.context.timed(self.client.get(key).into_future())).await?.kvs.pop())
    }

    /// A failure whose message is a sentence about the namespace.
    pub fn failure(&self, predicate: &str) -> Failure {
        Failure::new(ERROR, format!("namespace {} {predicate}", display::name(&self.name)))
    }
}

pub fn all_with(prefix: &[u8]) -> RangeRequest {
    let range_end = types::prefix_end(prefix);
    RangeRequest { key: Bytes::copy_from_slice(prefix), range_end, ..RangeRequest::default() }
}
