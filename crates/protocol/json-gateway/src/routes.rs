//! Which path calls which RPC, derived from [`service::table`].

use std::sync::LazyLock;

use prost_reflect::{DescriptorPool, MethodDescriptor};
use service::Method;

static DESCRIPTORS: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(proto::FILE_DESCRIPTOR_SET).expect("the generated descriptors are valid")
});

/// A path of the gateway. Every route takes `POST`, or `GET` with a WebSocket upgrade.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Route {
    /// For example `/v3/kv/range`.
    pub path: &'static str,
    /// The RPC that the path calls.
    pub method: Method,
}

impl Route {
    pub(crate) fn find(path: &str) -> Option<&'static Self> {
        ROUTES.iter().find(|route| route.path == path)
    }

    /// The method's descriptor, which gives its message types and whether it streams.
    #[must_use]
    pub fn descriptor(&self) -> MethodDescriptor {
        let service = DESCRIPTORS.get_service_by_name(self.method.service());
        service
            .and_then(|service| service.methods().find(|rpc| rpc.name() == self.method.name()))
            .expect("every route names a method of the .proto files")
    }
}

macro_rules! routes {
    ($($service:literal { $(
        $method:ident($grpc_name:literal, $kind:tt, $rule:tt, $retry:tt, [$($path:literal),*])
        $(=> $name:ident($request:ty) -> $reply:ty, $handler:path, $proxy:ident)?;
    )* })*) => {
        /// Every route of the gateway. Three lease methods have a second, older path.
        pub const ROUTES: &[Route] = &[$($($(Route { path: $path, method: Method::$method },)*)*)*];
    };
}

service::with_rpc_table!(routes);

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use prost_reflect::Kind;

    use super::*;

    #[test]
    fn rpc_table_matches_the_proto_files() {
        let declared = DESCRIPTORS.services().map(|service| service.methods().len());
        assert_eq!(Method::ALL.len(), declared.sum::<usize>());
        let paths: BTreeSet<_> = Method::ALL.iter().map(|method| method.path()).collect();
        assert_eq!(paths.len(), Method::ALL.len());
        for &method in Method::ALL {
            let rpc = Route { path: "", method }.descriptor();
            let streams = match method.kind() {
                service::Kind::Unary => (false, false),
                service::Kind::ServerStream => (false, true),
                service::Kind::BidiStream => (true, true),
            };
            assert_eq!(
                (rpc.is_client_streaming(), rpc.is_server_streaming()),
                streams,
                "{method:?}"
            );
        }
    }

    #[test]
    fn no_path_has_two_routes() {
        for route in ROUTES {
            assert_eq!(Route::find(route.path), Some(route));
        }
    }

    #[test]
    fn every_etcd_method_but_range_stream_has_a_route() {
        let routed: BTreeSet<String> =
            ROUTES.iter().map(|route| route.descriptor().full_name().to_owned()).collect();
        let services = DESCRIPTORS.services().filter(|service| service.name() != "Health");
        let mut missing = Vec::new();
        for service in services {
            let names = service.methods().map(|method| method.full_name().to_owned());
            missing.extend(names.filter(|name| !routed.contains(name)));
        }
        missing.retain(|name| !name.starts_with("oxetcd.v1."));
        assert_eq!(missing, ["etcdserverpb.KV.RangeStream"]);
    }

    #[test]
    fn routes_use_only_supported_field_types() {
        let methods = ROUTES.iter().map(Route::descriptor);
        let mut pending: Vec<_> = methods.flat_map(|rpc| [rpc.input(), rpc.output()]).collect();
        let mut visited = BTreeSet::new();
        while let Some(message) = pending.pop() {
            if !visited.insert(message.full_name().to_owned()) {
                continue;
            }
            for field in message.fields() {
                assert!(!field.is_map(), "{}", field.full_name());
                match field.kind() {
                    Kind::Message(nested) => pending.push(nested),
                    Kind::Bool | Kind::Int64 | Kind::Uint64 | Kind::Uint32 => {}
                    Kind::String | Kind::Bytes | Kind::Enum(_) => {}
                    other => panic!("{} is of type {other:?}", field.full_name()),
                }
            }
        }
    }
}
