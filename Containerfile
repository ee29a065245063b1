# An image with the paths, ports and default command of etcd's official image. See docs/install.md.

FROM docker.io/library/rust:1.95-bookworm AS build
WORKDIR /src
COPY . .
RUN cargo build --profile=dist --locked --package etcd --package etcdctl --package etcdutl
# The tarball has the stripped programs, their license notices and their component list.
RUN OXETCD_BIN=target/dist cargo xtask dist \
    && mkdir /package \
    && tar -xzf target/dist/oxetcd-*.tar.gz --strip-components=1 -C /package

# The programs need glibc and libgcc, which the `static` image that Go etcd uses lacks.
FROM gcr.io/distroless/cc-debian12
COPY --from=build /package/etcd /package/etcdctl /package/etcdutl /usr/local/bin/
COPY --from=build /package/LICENSE /package/*-NOTICES.* /package/oxetcd.cdx.json /usr/share/doc/oxetcd/
WORKDIR /var/etcd/
WORKDIR /var/lib/etcd/
EXPOSE 2379 2380
CMD ["/usr/local/bin/etcd"]
