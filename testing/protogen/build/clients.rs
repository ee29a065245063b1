//! Generates the client side of etcd's gRPC services over the messages of crate `proto`.

use std::path::Path;

use prost_build::{Config, Method, Service, ServiceGenerator};

use crate::{PROTO_DIR, Result};

/// The files that declare services.
const SERVICES: [&str; 10] = [
    "etcdserverpb/auth.proto",
    "etcdserverpb/cluster.proto",
    "etcdserverpb/kv.proto",
    "etcdserverpb/lease.proto",
    "etcdserverpb/maintenance.proto",
    "etcdserverpb/watch.proto",
    "v3lockpb/v3lock.proto",
    "v3electionpb/v3election.proto",
    "grpc/health/v1/health.proto",
    "oxetcd/v1/inspect.proto",
];

/// The packages of the services' messages.
const PACKAGES: [&str; 7] =
    ["authpb", "etcdserverpb", "mvccpb", "v3electionpb", "v3lockpb", "oxetcd.v1", "grpc.health.v1"];

pub fn generate(out_dir: &Path) -> Result {
    let descriptors = protox::compile(SERVICES, [PROTO_DIR])?;
    let clients = tonic_prost_build::configure().build_server(false).service_generator();
    let mut config = Config::new();
    for package in PACKAGES {
        config
            .extern_path(format!(".{package}"), format!("::proto::{}", package.replace('.', "::")));
    }
    config
        .out_dir(out_dir)
        .service_generator(Box::new(Generator(clients)))
        .compile_fds(descriptors)?;
    Ok(())
}

/// Generates tonic's client for a service, and `UnaryRequest` for each of its unary methods.
struct Generator(Box<dyn ServiceGenerator>);

impl ServiceGenerator for Generator {
    fn generate(&mut self, service: Service, source: &mut String) {
        let is_unary = |method: &&Method| !method.client_streaming && !method.server_streaming;
        for method in service.methods.iter().filter(is_unary) {
            let Method { proto_name, input_type, output_type, .. } = method;
            let path = format!("/{}.{}/{proto_name}", service.package, service.proto_name);
            source.push_str(&format!(
                "impl crate::UnaryRequest for {input_type} {{
                    const PATH: &'static str = {path:?};
                    type Response = {output_type};
                }}\n"
            ));
        }
        self.0.generate(service, source);
    }
}
