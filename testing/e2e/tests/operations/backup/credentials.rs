//! Where the credentials for S3 come from.
//!
//! Invariant: no program here can reach a real credential service. It runs in a network namespace
//! that has only loopback, and inherits no `AWS_*` variable.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;
use std::sync::{Arc, Mutex};

use harness::{Folder, Namespaces};

use super::mock::{Fault, MockS3, Request, self_signed};

const ROLE_JSON: &str = r#"{"AccessKeyId": "role-id", "SecretAccessKey": "role-secret",
    "Token": "role-session", "Expiration": "2099-01-01T00:00:00Z"}"#;
const ROLE_XML: &str = "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult>\
    <Credentials><AccessKeyId>role-id</AccessKeyId><SecretAccessKey>role-secret</SecretAccessKey>\
    <SessionToken>role-session</SessionToken><Expiration>2099-01-01T00:00:00Z</Expiration>\
    </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>";

#[derive(Clone, Copy, Debug)]
enum Source {
    Keys,
    WebIdentity,
    PodIdentity,
    Instance,
}

/// What a request to the store was signed with.
#[derive(PartialEq, Debug)]
struct Signature {
    key_id: String,
    region: String,
    session_token: Option<String>,
}

impl Signature {
    fn of(request: &Request) -> Self {
        let (_, scope) = request.field("authorization").unwrap().split_once("Credential=").unwrap();
        let scope: Vec<&str> = scope.split('/').collect();
        let session_token = request.field("x-amz-security-token").map(str::to_owned);
        Self { key_id: scope[0].to_owned(), region: scope[2].to_owned(), session_token }
    }
}

/// An empty bucket and the credential services, in a network of their own.
struct Cloud {
    store: MockS3,
    /// STS, which needs TLS.
    sts: MockS3,
    /// A container's agent and the instance metadata service.
    agent: MockS3,
    /// Replaces the next response that holds credentials.
    failure: Arc<Mutex<Option<Fault>>>,
    folder: Folder,
}

impl Cloud {
    /// Runs `test` on a thread of its own, since a thread never leaves its namespace.
    fn run(test: fn(&Self)) {
        let thread = std::thread::spawn(move || {
            let network = Namespaces::new(0).unwrap();
            network.enter().unwrap();
            test(&Self::start());
        });
        thread.join().unwrap();
    }

    fn start() -> Self {
        let folder = Folder::new("credentials").unwrap();
        let (sts, certificate) = self_signed("127.0.0.1");
        std::fs::write(folder.path().join("sts.crt"), certificate).unwrap();
        std::fs::write(folder.path().join("token"), "identity").unwrap();

        let agent = MockS3::start();
        let failure = Arc::<Mutex<Option<Fault>>>::default();
        for (service, credentials) in [(&sts, ROLE_XML), (&agent, ROLE_JSON)] {
            let failure = Arc::clone(&failure);
            service.hook(move |request| match &*request.path {
                "/latest/api/token" => Some(Fault::Respond(200, "token")),
                "/latest/meta-data/iam/security-credentials/" => Some(Fault::Respond(200, "role")),
                _ => failure.lock().unwrap().take().or(Some(Fault::Respond(200, credentials))),
            });
        }
        Self { store: MockS3::start(), sts, agent, failure, folder }
    }

    fn variables(&self, source: Source) -> Vec<(&'static str, OsString)> {
        let agent = format!("http://{}", self.agent.address);
        let mut variables = vec![
            ("AWS_ENDPOINT_URL", format!("http://{}", self.store.address)),
            ("AWS_ENDPOINT_URL_STS", format!("https://{}", self.sts.address)),
            ("AWS_METADATA_ENDPOINT", agent.clone()),
            ("AWS_CA_BUNDLE", "sts.crt".to_owned()),
        ];
        match source {
            Source::Keys => variables.extend([
                ("AWS_ACCESS_KEY_ID", "key-id".to_owned()),
                ("AWS_SECRET_ACCESS_KEY", "key-secret".to_owned()),
            ]),
            Source::WebIdentity => variables.extend([
                ("AWS_ROLE_ARN", "role".to_owned()),
                ("AWS_WEB_IDENTITY_TOKEN_FILE", "token".to_owned()),
            ]),
            Source::PodIdentity => variables.extend([
                ("AWS_CONTAINER_CREDENTIALS_FULL_URI", format!("{agent}/role")),
                ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "token".to_owned()),
            ]),
            Source::Instance => {}
        }
        variables.into_iter().map(|(name, value)| (name, value.into())).collect()
    }

    /// Runs `etcdutl`. Returns the signature of its first request to the store, or else its error.
    fn signature(&self, variables: &[(&str, OsString)]) -> Result<Signature, String> {
        let first = Arc::new(Mutex::new(None));
        let recorded = Arc::clone(&first);
        self.store.hook(move |request| {
            recorded.lock().unwrap().get_or_insert_with(|| Signature::of(request));
            None
        });

        let mut command = harness::etcdutl();
        command.args(["snapshot", "list", "s3://bucket/etcd"]).current_dir(self.folder.path());
        harness::clear_env(&mut command).envs(variables.iter().cloned());
        let finished = harness::finish(command);
        first.lock().unwrap().take().ok_or_else(|| finished.err())
    }
}

#[test]
#[ignore = "needs root, for a network namespace"]
fn empty_variables_count_as_unset() {
    const NAMES: [&str; 13] = [
        "AWS_ACCESS_KEY_ID",
        "AWS_SECRET_ACCESS_KEY",
        "AWS_SESSION_TOKEN",
        "AWS_REGION",
        "AWS_DEFAULT_REGION",
        "AWS_ENDPOINT_URL_S3",
        "AWS_ROLE_ARN",
        "AWS_WEB_IDENTITY_TOKEN_FILE",
        "AWS_CONTAINER_CREDENTIALS_FULL_URI",
        "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
        "AWS_PROXY_URL",
        "AWS_CONNECT_TIMEOUT",
        "AWS_SERVER_SIDE_ENCRYPTION",
    ];
    Cloud::run(|cloud| {
        for source in [Source::Keys, Source::WebIdentity, Source::PodIdentity, Source::Instance] {
            let set = cloud.variables(source);
            let expected = cloud.signature(&set).unwrap();

            // A later value replaces an earlier one.
            let mut variables = Vec::from(NAMES.map(|name| (name, OsString::new())));
            variables.extend(set);
            assert_eq!(cloud.signature(&variables), Ok(expected), "{source:?}");
        }
    });
}

#[test]
#[ignore = "needs root, for a network namespace"]
fn etcdutl_refuses_a_profile_unless_keys_are_set() {
    Cloud::run(|cloud| {
        for name in ["AWS_PROFILE", "AWS_DEFAULT_PROFILE"] {
            let signature = |source, profile: &str| {
                let mut variables = vec![("AWS_ACCESS_KEY_ID", "".into()), (name, profile.into())];
                variables.extend(cloud.variables(source));
                cloud.signature(&variables)
            };

            for source in [Source::WebIdentity, Source::PodIdentity, Source::Instance] {
                let error = signature(source, "production").unwrap_err();
                assert!(error.contains(&format!("{name} is not supported")), "{error}");
            }
            assert_eq!(signature(Source::Keys, "production").unwrap().key_id, "key-id");
            assert_eq!(signature(Source::Instance, "").unwrap().key_id, "role-id");
        }
    });
}

#[test]
#[ignore = "needs root, for a network namespace"]
fn member_warns_of_a_profile_and_uses_its_role() {
    Cloud::run(|cloud| {
        let flags = ["--backup-url=s3://bucket/etcd"];
        let mut member = e2e::Member::new("profile", e2e::server_under_test(), &flags);
        let variables = [
            ("AWS_ENDPOINT_URL", format!("http://{}", cloud.store.address)),
            ("AWS_METADATA_ENDPOINT", format!("http://{}", cloud.agent.address)),
            ("AWS_PROFILE", "production".to_owned()),
            ("NO_PROXY", "127.0.0.1".to_owned()),
        ];
        let inherited = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
        let cleared = inherited.filter(|name| name.starts_with("AWS_"));
        member.options.variables.extend(cleared.map(|name| (name, String::new())));
        member.options.variables.extend(variables.map(|(name, value)| (name.to_owned(), value)));

        member.start();

        harness::poll::until("an upload", || !cloud.store.keys("etcd/").is_empty());
        let log = member.server().log();
        assert_eq!(log.matches("AWS_PROFILE is not supported").count(), 1, "{log}");
    });
}

#[test]
#[ignore = "needs root, for a network namespace"]
fn variable_that_is_not_utf8_is_refused_by_name() {
    Cloud::run(|cloud| {
        let mut variables = cloud.variables(Source::Keys);
        variables.push(("AWS_SESSION_TOKEN", OsStr::from_bytes(b"\xff").to_owned()));
        let error = cloud.signature(&variables).unwrap_err();
        assert!(error.contains("AWS_SESSION_TOKEN is not valid UTF-8"), "{error}");
    });
}

#[test]
#[ignore = "needs root, for a network namespace"]
fn credential_services_are_retried_as_by_amazons_sdks() {
    Cloud::run(|cloud| {
        let rows = [
            (Source::WebIdentity, Fault::Refuse(400, "Throttling", ""), true),
            (Source::WebIdentity, Fault::Refuse(400, "IDPCommunicationError", ""), true),
            (Source::WebIdentity, Fault::Refuse(400, "InvalidIdentityToken", ""), true),
            (Source::WebIdentity, Fault::Refuse(503, "ServiceUnavailable", ""), true),
            (Source::WebIdentity, Fault::Refuse(400, "ExpiredTokenException", ""), false),
            (Source::WebIdentity, Fault::Refuse(403, "AccessDenied", ""), false),
            (Source::PodIdentity, Fault::Respond(429, ""), true),
            (Source::PodIdentity, Fault::Respond(400, r#"{"code": "ThrottlingException"}"#), true),
            (Source::PodIdentity, Fault::Respond(401, ""), false),
            (Source::Instance, Fault::Respond(401, ""), true),
            (Source::Instance, Fault::Respond(404, ""), false),
        ];
        for (row, (source, failure, is_retried)) in rows.into_iter().enumerate() {
            *cloud.failure.lock().unwrap() = Some(failure);
            let signature = cloud.signature(&cloud.variables(source));
            assert!(cloud.failure.lock().unwrap().is_none(), "row {row}: {signature:?}");
            assert_eq!(signature.is_ok(), is_retried, "row {row}: {signature:?}");
        }
    });
}
