//! Declares the command line of `etcd grpc-proxy`.

use cli::Kind::{self, Bool, Duration, Int, Text, Texts, Uint};
use cli::{Flag, Spec, text_flag};

/// Name, type, default and help.
#[rustfmt::skip]
const FLAGS: &[(&str, Kind, &str, &str)] = &[
    ("advertise-client-url", Text, "127.0.0.1:23790",
        "address that MemberList and the registration report; if empty, MemberList is forwarded"),
    ("auto-tls", Bool, "", "serve TLS with a self-signed certificate"),
    ("cacert", Text, "", "CA bundle that verifies the members' certificates"),
    ("cert", Text, "", "client certificate for the members; its common name must be empty"),
    ("cert-file", Text, "", "certificate of the proxy's listener"),
    ("client-crl-file", Text, "", "revocation list for the clients' certificates"),
    ("data-dir", Text, "default.proxy", "directory for the certificate of --auto-tls"),
    ("debug", Bool, "", "log at the debug level"),
    ("dial-keepalive-time", Duration, "",
        "idle time before a member is pinged, at least 10s; 0 for never"),
    ("dial-keepalive-timeout", Duration, "20s", "time that a member has to acknowledge a ping"),
    ("discovery-srv", Text, "", "DNS domain whose SRV records list the endpoints"),
    ("discovery-srv-name", Text, "", "suffix of the SRV service name"),
    ("enable-pprof", Bool, "", "serve profiles at /debug/pprof/"),
    ("endpoints", Texts, "127.0.0.1:2379", "client addresses of the members"),
    ("endpoints-auto-sync-interval", Duration, "",
        "interval for taking the endpoints from the member list; 0 for never"),
    ("experimental-enable-grpc-logging", Bool, "", "log each request and response, without values"),
    ("experimental-leasing-prefix", Text, "",
        "key prefix for leasing, which serves linearizable reads from memory"),
    ("experimental-serializable-ordering", Bool, "",
        "never return a lower revision than an earlier response had"),
    ("grpc-keepalive-interval", Duration, "2h0m0s", "idle time before a client is pinged"),
    ("grpc-keepalive-min-time", Duration, "5s",
        "minimum interval between a client's pings; 0 for any"),
    ("grpc-keepalive-timeout", Duration, "20s", "time that a client has to acknowledge a ping"),
    ("insecure-discovery", Bool, "", "also use the SRV records of endpoints without TLS"),
    ("insecure-skip-tls-verify", Bool, "",
        "do not verify the members' certificates; for tests only"),
    ("key", Text, "", "private key of --cert"),
    ("key-file", Text, "", "private key of --cert-file"),
    ("listen-addr", Text, "127.0.0.1:23790", "host:port to listen on"),
    ("listen-cipher-suites", Texts, "", "TLS 1.2 cipher suites of the listener"),
    ("max-concurrent-streams", Uint, "4294967295",
        "streams that one client connection may have open"),
    ("max-recv-bytes", Int, "2147483647", "size limit of a response from a member"),
    ("max-send-bytes", Int, "1572864", "size limit of a request to a member"),
    ("metrics-addr", Text, "", "URL of a further listener for metrics and health"),
    ("namespace", Text, "", "prefix that is added to all keys"),
    ("permit-without-stream", Bool, "", "ping members also while no call is active"),
    ("resolver-prefix", Text, "", "key prefix under which proxies register"),
    ("resolver-ttl", Int, "", "TTL of the registration, in seconds"),
    ("self-signed-cert-validity", Uint, "1", "validity of the certificate of --auto-tls, in years"),
    ("tls-max-version", Text, "", "highest TLS version of the listener: TLS1.2 or TLS1.3"),
    ("tls-min-version", Text, "TLS1.2", "lowest TLS version of the listener: TLS1.2 or TLS1.3"),
    ("trusted-ca-file", Text, "",
        "CA bundle that verifies clients, which must then present a certificate"),
];

pub fn root() -> Spec {
    let flag = |&(name, kind, default, help)| Flag { kind, ..text_flag(name, default, help) };
    let flags = FLAGS.iter().map(flag).collect();
    let start = Spec { name: "start", summary: "start the grpc proxy", flags, ..Spec::default() };
    let (name, summary) = ("grpc-proxy", "grpc-proxy related command");
    let group = Spec { name, summary, commands: vec![start], ..Spec::default() };
    Spec { name: "etcd", summary: "etcd server", commands: vec![group], ..Spec::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_etcd_flag_has_its_type_and_default() {
        let rows: Vec<&str> = include_str!("../../testdata/flags.tsv").lines().skip(1).collect();
        assert_eq!(rows.len(), FLAGS.len());
        for (row, &(name, kind, default, _)) in rows.iter().zip(FLAGS) {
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
