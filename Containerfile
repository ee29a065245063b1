# An image with the paths, ports and default command of etcd's official image. See docs/install.md.

FROM docker.io/library/rust:1.95-bookworm AS build
WORKDIR /src
COPY . .
RUN cargo build --profile=dist --locked --package etcd --package etcdctl --package etcdutl \
    && cd target/dist \
    && strip --strip-debug etcd etcdctl etcdutl

# The programs need glibc and libgcc, which the `static` image that Go etcd uses lacks.
FROM gcr.io/distroless/cc-debian12
COPY --from=build /src/target/dist/etcd /src/target/dist/etcdctl /src/target/dist/etcdutl /usr/local/bin/
WORKDIR /var/etcd/
WORKDIR /var/lib/etcd/
EXPOSE 2379 2380
CMD ["/usr/local/bin/etcd"]
