//! Declares the command line of `etcd grpc-proxy`.

use std::time::Duration;

use bytes::Bytes;
use cli::{Flag, Spec, flags};

pub const ADVERTISE_CLIENT_URL: Flag<String> = Flag::new(
    "advertise-client-url",
    "address that MemberList and the registration report; if empty, MemberList is forwarded",
)
.default("127.0.0.1:23790");
pub const AUTO_TLS: Flag<bool> = Flag::new("auto-tls", "serve TLS with a self-signed certificate");
pub const CACERT: Flag<Bytes> =
    Flag::new("cacert", "CA bundle that verifies the members' certificates");
pub const CERT: Flag<Bytes> =
    Flag::new("cert", "client certificate for the members; its common name must be empty");
pub const CERT_FILE: Flag<Bytes> = Flag::new("cert-file", "certificate of the proxy's listener");
pub const CLIENT_CRL_FILE: Flag<Bytes> =
    Flag::new("client-crl-file", "revocation list for the clients' certificates");
pub const DATA_DIR: Flag<Bytes> =
    Flag::new("data-dir", "directory for the certificate of --auto-tls").default("default.proxy");
pub const DEBUG: Flag<bool> = Flag::new("debug", "log at the debug level");
pub const DIAL_KEEPALIVE_TIME: Flag<Duration> = Flag::new(
    "dial-keepalive-time",
    "idle time before a member is pinged, at least 10s; 0 for never",
);
pub const DIAL_KEEPALIVE_TIMEOUT: Flag<Duration> =
    Flag::new("dial-keepalive-timeout", "time that a member has to acknowledge a ping")
        .default("20s");
pub const DISCOVERY_SRV: Flag<String> =
    Flag::new("discovery-srv", "DNS domain whose SRV records list the endpoints");
pub const DISCOVERY_SRV_NAME: Flag<String> =
    Flag::new("discovery-srv-name", "suffix of the SRV service name");
pub const ENABLE_PPROF: Flag<bool> = Flag::new("enable-pprof", "serve profiles at /debug/pprof/");
pub const ENDPOINTS: Flag<Vec<String>> =
    Flag::new("endpoints", "client addresses of the members").default("127.0.0.1:2379");
pub const ENDPOINTS_AUTO_SYNC_INTERVAL: Flag<Duration> = Flag::new(
    "endpoints-auto-sync-interval",
    "interval for taking the endpoints from the member list; 0 for never",
);
pub const EXPERIMENTAL_ENABLE_GRPC_LOGGING: Flag<bool> =
    Flag::new("experimental-enable-grpc-logging", "log each request and response, without values");
pub const EXPERIMENTAL_LEASING_PREFIX: Flag<Bytes> = Flag::new(
    "experimental-leasing-prefix",
    "key prefix for leasing, which serves linearizable reads from memory",
);
pub const EXPERIMENTAL_SERIALIZABLE_ORDERING: Flag<bool> = Flag::new(
    "experimental-serializable-ordering",
    "never return a lower revision than an earlier response had",
);
pub const GRPC_KEEPALIVE_INTERVAL: Flag<Duration> =
    Flag::new("grpc-keepalive-interval", "idle time before a client is pinged").default("2h0m0s");
pub const GRPC_KEEPALIVE_MIN_TIME: Flag<Duration> =
    Flag::new("grpc-keepalive-min-time", "minimum interval between a client's pings; 0 for any")
        .default("5s");
pub const GRPC_KEEPALIVE_TIMEOUT: Flag<Duration> =
    Flag::new("grpc-keepalive-timeout", "time that a client has to acknowledge a ping")
        .default("20s");
pub const INSECURE_DISCOVERY: Flag<bool> =
    Flag::new("insecure-discovery", "also use the SRV records of endpoints without TLS");
pub const INSECURE_SKIP_TLS_VERIFY: Flag<bool> = Flag::new(
    "insecure-skip-tls-verify",
    "do not verify the members' certificates; for tests only",
);
pub const KEY: Flag<Bytes> = Flag::new("key", "private key of --cert");
pub const KEY_FILE: Flag<Bytes> = Flag::new("key-file", "private key of --cert-file");
pub const LISTEN_ADDR: Flag<String> =
    Flag::new("listen-addr", "host:port to listen on").default("127.0.0.1:23790");
pub const LISTEN_CIPHER_SUITES: Flag<Vec<String>> =
    Flag::new("listen-cipher-suites", "TLS 1.2 cipher suites of the listener");
pub const MAX_CONCURRENT_STREAMS: Flag<u64> =
    Flag::new("max-concurrent-streams", "streams that one client connection may have open")
        .default("4294967295");
pub const MAX_RECV_BYTES: Flag<i64> =
    Flag::new("max-recv-bytes", "size limit of a response from a member").default("2147483647");
pub const MAX_SEND_BYTES: Flag<i64> =
    Flag::new("max-send-bytes", "size limit of a request to a member").default("1572864");
pub const METRICS_ADDR: Flag<String> =
    Flag::new("metrics-addr", "URL of a further listener for metrics and health");
pub const NAMESPACE: Flag<Bytes> = Flag::new("namespace", "prefix that is added to all keys");
pub const PERMIT_WITHOUT_STREAM: Flag<bool> =
    Flag::new("permit-without-stream", "ping members also while no call is active");
pub const RESOLVER_PREFIX: Flag<String> =
    Flag::new("resolver-prefix", "key prefix under which proxies register");
pub const RESOLVER_TTL: Flag<i64> =
    Flag::new("resolver-ttl", "TTL of the registration, in seconds");
pub const SELF_SIGNED_CERT_VALIDITY: Flag<u64> =
    Flag::new("self-signed-cert-validity", "validity of the certificate of --auto-tls, in years")
        .default("1");
pub const TLS_MAX_VERSION: Flag<String> =
    Flag::new("tls-max-version", "highest TLS version of the listener: TLS1.2 or TLS1.3");
pub const TLS_MIN_VERSION: Flag<String> =
    Flag::new("tls-min-version", "lowest TLS version of the listener: TLS1.2 or TLS1.3")
        .default("TLS1.2");
pub const TRUSTED_CA_FILE: Flag<Bytes> = Flag::new(
    "trusted-ca-file",
    "CA bundle that verifies clients, which must then present a certificate",
);

pub fn root() -> Spec {
    let flags = flags![
        ADVERTISE_CLIENT_URL,
        AUTO_TLS,
        CACERT,
        CERT,
        CERT_FILE,
        CLIENT_CRL_FILE,
        DATA_DIR,
        DEBUG,
        DIAL_KEEPALIVE_TIME,
        DIAL_KEEPALIVE_TIMEOUT,
        DISCOVERY_SRV,
        DISCOVERY_SRV_NAME,
        ENABLE_PPROF,
        ENDPOINTS,
        ENDPOINTS_AUTO_SYNC_INTERVAL,
        EXPERIMENTAL_ENABLE_GRPC_LOGGING,
        EXPERIMENTAL_LEASING_PREFIX,
        EXPERIMENTAL_SERIALIZABLE_ORDERING,
        GRPC_KEEPALIVE_INTERVAL,
        GRPC_KEEPALIVE_MIN_TIME,
        GRPC_KEEPALIVE_TIMEOUT,
        INSECURE_DISCOVERY,
        INSECURE_SKIP_TLS_VERIFY,
        KEY,
        KEY_FILE,
        LISTEN_ADDR,
        LISTEN_CIPHER_SUITES,
        MAX_CONCURRENT_STREAMS,
        MAX_RECV_BYTES,
        MAX_SEND_BYTES,
        METRICS_ADDR,
        NAMESPACE,
        PERMIT_WITHOUT_STREAM,
        RESOLVER_PREFIX,
        RESOLVER_TTL,
        SELF_SIGNED_CERT_VALIDITY,
        TLS_MAX_VERSION,
        TLS_MIN_VERSION,
        TRUSTED_CA_FILE
    ];

    let start = Spec { name: "start", summary: "start the grpc proxy", flags, ..Spec::default() };
    let name = "grpc-proxy";
    let summary = "grpc-proxy related command";
    let group = Spec { name, summary, commands: vec![start], ..Spec::default() };
    Spec { name: "etcd", summary: "etcd server", commands: vec![group], ..Spec::default() }
}

#[cfg(test)]
mod tests {
    use cli::FlagSpec;
    use cli::Kind::{Bool, Duration, Int, Text, Texts, Uint};

    use super::root;

    #[test]
    fn every_etcd_flag_has_its_type_and_default() {
        let rows: Vec<&str> = include_str!("../../testdata/flags.tsv").lines().skip(1).collect();
        let root = root();
        let flags = &root.commands[0].commands[0].flags;
        assert_eq!(rows.len(), flags.len());
        for (row, &FlagSpec { name, kind, default, .. }) in rows.iter().zip(flags) {
            let or_zero = |zero| if default.is_empty() { zero } else { default }.to_owned();
            let (kind, default) = match kind {
                Bool => ("bool", or_zero("false")),
                Duration => ("duration", or_zero("0")),
                Int => ("int", or_zero("0")),
                Uint => ("uint", or_zero("0")),
                Text => ("string", or_zero("")),
                Texts => ("stringslice", format!("[{default}]")),
            };
            assert_eq!(row.replace("uint32", "uint"), format!("--{name}\t{kind}\t{default}"));
        }
    }
}
