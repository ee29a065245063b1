//! The keys under which the API server stores its objects.
//!
//! After the prefix, a key is `[GROUP/]RESOURCE/[NAMESPACE/]NAME`. Only custom resources, their
//! definitions and API services have the group. A group has a dot and a resource has none, and no
//! part has a slash, so the key alone tells whether an object has a namespace.

/// The default of the API server's `--etcd-prefix`.
pub const DEFAULT_PREFIX: &str = "/registry/";

/// Nodes, controllers and API servers count as dead if they cannot write under these prefixes.
pub const LEASE_PREFIXES: [&str; 2] = ["/registry/leases/", "/registry/masterleases/"];

const NAMESPACES: &str = "namespaces";
/// The most parts that a key has after the prefix.
const PARTS_MAX: usize = 4;

/// The built-in resources whose directory has another name.
const RENAMED: [Renamed; 5] = [
    Renamed { resource: "services", directory: "services/specs" },
    Renamed { resource: "endpoints", directory: "services/endpoints" },
    Renamed { resource: "nodes", directory: "minions" },
    Renamed { resource: "replicationcontrollers", directory: "controllers" },
    Renamed { resource: "ingresses", directory: "ingress" },
];

struct Renamed {
    resource: &'static str,
    directory: &'static str,
}

/// The keys of one Kubernetes cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Layout {
    /// Ends with a slash.
    prefix: Vec<u8>,
}

/// The parts of an object's key. They are untrusted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ObjectKey<'a> {
    /// Such as `example.com`. Empty for a built-in resource, even one of `apps`.
    pub group: &'a str,
    /// The plural that `kubectl` uses, such as `nodes` for the directory `minions`.
    pub resource: &'a str,
    /// `None` for a cluster-scoped object, which a namespace is too.
    pub namespace: Option<&'a str>,
    /// Never empty.
    pub name: &'a str,
}

impl Default for Layout {
    fn default() -> Self {
        Self::new(DEFAULT_PREFIX.as_bytes())
    }
}

impl Layout {
    /// `prefix` begins each key, and may lack its final slash.
    #[must_use]
    pub fn new(prefix: &[u8]) -> Self {
        Self { prefix: [prefix.strip_suffix(b"/").unwrap_or(prefix), b"/"].concat() }
    }

    /// `prefix` is the API server's `--etcd-prefix`, before which that server puts a slash. Several
    /// words stay as they are, because the first may be a gRPC proxy's namespace.
    #[must_use]
    pub fn of_api_server(prefix: &[u8]) -> Self {
        let is_one_word = !prefix.strip_suffix(b"/").unwrap_or(prefix).contains(&b'/');
        let lacks_slash = is_one_word && prefix != b"/";
        if lacks_slash { Self::new(&[b"/", prefix].concat()) } else { Self::new(prefix) }
    }

    /// The layout with the shortest prefix under which an object can have this key. That is the
    /// API server's if its prefix is one word, or if the object has a namespace.
    #[must_use]
    pub fn guess(key: &[u8]) -> Option<Self> {
        let slashes = (1..key.len()).rev().filter(|index| key[*index] == b'/');
        let layouts = slashes.take(PARTS_MAX).map(|slash| Self::new(&key[..slash]));
        layouts.filter(|layout| layout.parse(key).is_some()).last()
    }

    /// The prefix of all objects, with its final slash.
    #[must_use]
    pub fn prefix(&self) -> &[u8] {
        &self.prefix
    }

    /// `None` if no object can have this key.
    #[must_use]
    pub fn parse<'a>(&self, key: &'a [u8]) -> Option<ObjectKey<'a>> {
        let path = str::from_utf8(key.strip_prefix(self.prefix.as_slice())?).ok()?;
        if path.split('/').any(str::is_empty) {
            return None;
        }

        let (first, rest) = path.split_once('/')?;
        let renamed = RENAMED.iter().find_map(|it| {
            Some((it.resource, path.strip_prefix(it.directory)?.strip_prefix('/')?))
        });
        let group = if first.contains('.') { first } else { "" };
        let (resource, rest) =
            if group.is_empty() { renamed.unwrap_or((first, rest)) } else { rest.split_once('/')? };

        let (namespace, name) = match rest.split_once('/') {
            Some((namespace, name)) => (Some(namespace), name),
            None => (None, rest),
        };
        (!name.contains('/')).then_some(ObjectKey { group, resource, namespace, name })
    }

    /// The [namespace](ObjectKey::home_namespace) that a key belongs to.
    #[must_use]
    pub fn namespace_of<'a>(&self, key: &'a [u8]) -> Option<&'a str> {
        self.parse(key)?.home_namespace()
    }

    /// The prefix of a resource's objects. The arguments are those of an [`ObjectKey`].
    #[must_use]
    pub fn resource_prefix(&self, group: &str, resource: &str) -> Vec<u8> {
        let directory = if group.is_empty() {
            let renamed = RENAMED.iter().find(|it| it.resource == resource);
            format!("{}/", renamed.map_or(resource, |it| it.directory))
        } else {
            format!("{group}/{resource}/")
        };
        [self.prefix.as_slice(), directory.as_bytes()].concat()
    }

    /// The inverse of [`Layout::parse`].
    #[must_use]
    pub fn key(&self, object: ObjectKey<'_>) -> Vec<u8> {
        let mut key = self.resource_prefix(object.group, object.resource);
        if let Some(namespace) = object.namespace {
            key.extend_from_slice(namespace.as_bytes());
            key.push(b'/');
        }
        key.extend_from_slice(object.name.as_bytes());
        key
    }

    /// The key of the Namespace object.
    #[must_use]
    pub fn namespace_key(&self, name: &str) -> Vec<u8> {
        self.key(ObjectKey { group: "", resource: NAMESPACES, namespace: None, name })
    }
}

impl<'a> ObjectKey<'a> {
    /// Whether the object belongs to this built-in resource, such as `pods`.
    #[must_use]
    pub fn is_built_in(&self, resource: &str) -> bool {
        self.group.is_empty() && self.resource == resource
    }

    /// Whether the object is a CustomResourceDefinition.
    #[must_use]
    pub fn is_definition(&self) -> bool {
        (self.group, self.resource) == ("apiextensions.k8s.io", "customresourcedefinitions")
    }

    /// The namespace that the object is in, or that it is.
    #[must_use]
    pub fn home_namespace(&self) -> Option<&'a str> {
        self.namespace.or(self.is_built_in(NAMESPACES).then_some(self.name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_split_into_their_parts_and_join_again() {
        let layout = Layout::default();
        for (path, group, resource, namespace, name) in [
            ("pods/shop/web-0", "", "pods", Some("shop"), "web-0"),
            ("services/specs/shop/web", "", "services", Some("shop"), "web"),
            ("services/endpoints/shop/web", "", "endpoints", Some("shop"), "web"),
            ("minions/a.example.com", "", "nodes", None, "a.example.com"),
            ("controllerrevisions/shop/db", "", "controllerrevisions", Some("shop"), "db"),
            ("ingressclasses/shop", "", "ingressclasses", None, "shop"),
            ("example.com/widgets/shop/w", "example.com", "widgets", Some("shop"), "w"),
            ("example.com/shop/global", "example.com", "shop", None, "global"),
            ("example.com/minions/shop/m", "example.com", "minions", Some("shop"), "m"),
        ] {
            let key = format!("/registry/{path}").into_bytes();
            let object = ObjectKey { group, resource, namespace, name };
            assert_eq!(layout.parse(&key), Some(object));
            assert_eq!(layout.key(object), key);
            assert_eq!(Layout::guess(&key), Some(Layout::default()));
        }
    }

    #[test]
    fn other_keys_are_no_objects() {
        for path in ["health", "pods/", "pods//a", "pods/a/b/c", "example.com/widgets"] {
            assert_eq!(Layout::default().parse(format!("/registry/{path}").as_bytes()), None);
        }
        assert_eq!(Layout::default().parse(b"/registry2/pods/a/b"), None);
        assert_eq!(Layout::default().parse(b"/registry/pods/a/\xff"), None);
    }

    #[test]
    fn only_a_prefix_of_one_word_gets_a_leading_slash() {
        for (given, prefix) in [
            ("kubernetes.io", "/kubernetes.io/"),
            ("kubernetes.io/", "/kubernetes.io/"),
            ("/", "/"),
            ("/tenant/a", "/tenant/a/"),
            ("proxy/registry", "proxy/registry/"),
            ("proxy//registry", "proxy//registry/"),
        ] {
            assert_eq!(Layout::of_api_server(given.as_bytes()).prefix(), prefix.as_bytes());
        }
    }

    #[test]
    fn namespace_object_belongs_to_its_namespace_under_any_prefix() {
        let layout = Layout::new(b"/tenant/a");
        assert_eq!(layout, Layout::new(b"/tenant/a/"));
        assert_eq!(layout.namespace_key("shop"), b"/tenant/a/namespaces/shop");

        let home = |key: &'static str| layout.parse(key.as_bytes()).unwrap().home_namespace();
        assert_eq!(home("/tenant/a/namespaces/shop"), Some("shop"));
        assert_eq!(home("/tenant/a/secrets/bank/shop"), Some("bank"));
        assert_eq!(home("/tenant/a/example.com/namespaces/shop"), None);
    }
}
