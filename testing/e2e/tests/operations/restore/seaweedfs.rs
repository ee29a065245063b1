//! An S3 server for one test: SeaweedFS on loopback or in the test's network, without telemetry.

use harness::{Folder, Port, poll};
use rustix::process::Signal;
use serde_json::Value;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::process::{Child, Command, Stdio};

use super::scenario::Backup;

const KEY_ID: &str = "test-key-id";
const SECRET: &str = "test-secret-key";
const BUCKET: &str = "backups";
const PREFIX: &str = "some/prefix";
/// The parts of the server. Each has an HTTP port and a gRPC port.
const SERVICES: [&str; 4] = ["master", "volume", "filer", "s3"];
const FILER: usize = 2;
const S3: usize = 3;

/// The server. It is killed on drop.
pub struct SeaweedFs {
    process: Child,
    ip: Ipv4Addr,
    ports: [[Port; 2]; 4],
    _folder: Folder,
}

impl SeaweedFs {
    /// Installs and starts the server, and creates the bucket.
    pub fn start() -> Self {
        Self::start_at(Self::install(), Ipv4Addr::LOCALHOST)
    }

    /// Installs the server, which a test's own network namespace cannot do.
    pub fn install() -> Folder {
        let folder = Folder::new("seaweedfs").unwrap();
        harness::conda_package("seaweedfs=4.18", &folder.path().join("conda")).unwrap();
        folder
    }

    /// Starts the server on a local address, and creates the bucket.
    pub fn start_at(folder: Folder, ip: Ipv4Addr) -> Self {
        let at = |name: &str| folder.path().join(name);
        let identities = serde_json::json!({"identities": [{
            "name": "test",
            "credentials": [{"accessKey": KEY_ID, "secretKey": SECRET}],
            "actions": ["Read", "Write", "List"],
        }]});
        std::fs::write(at("s3.json"), identities.to_string()).unwrap();
        let ports = SERVICES.map(|_| [Port::take().unwrap(), Port::take().unwrap()]);
        let mut command = Command::new(at("conda/bin/weed"));
        harness::clear_env(&mut command).current_dir(folder.path()).env("HOME", folder.path());
        command.args([
            "-logtostderr",
            "server",
            "-dir=.",
            &format!("-ip={ip}"),
            &format!("-ip.bind={ip}"),
        ]);
        command.args(["-master.telemetry=false", "-master.peers=none", "-s3.port.iceberg=0"]);
        command.args([
            "-master.volumeSizeLimitMB=1024",
            "-volume.max=32",
            "-volume.minFreeSpace=1MiB",
        ]);
        command.args(["-filer", "-filer.localSocket=filer.sock"]);
        command.args(["-s3", "-s3.localSocket=s3.sock", "-s3.config=s3.json"]);
        for (service, [http, grpc]) in SERVICES.iter().zip(&ports) {
            command.arg(format!("-{service}.port={}", http.number()));
            command.arg(format!("-{service}.port.grpc={}", grpc.number()));
        }
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(File::create(at("log")).unwrap());
        let server = Self { process: command.spawn().unwrap(), ip, ports, _folder: folder };
        poll::until("a bucket", || server.request("POST", &format!("/buckets/{BUCKET}/")));
        poll::until("the S3 server listens", || server.connect(S3));
        server
    }

    /// The URL and the variables. With static credentials, the client asks no metadata service.
    pub fn backup(&self) -> Backup {
        let endpoint = format!("http://{}:{}", self.ip, self.ports[S3][0].number());
        let variables = [
            ("AWS_ACCESS_KEY_ID", KEY_ID),
            ("AWS_SECRET_ACCESS_KEY", SECRET),
            ("AWS_REGION", "us-east-1"),
            ("AWS_ENDPOINT_URL", &endpoint),
            ("AWS_ENDPOINT_URL_S3", &endpoint),
            ("NO_PROXY", "127.0.0.1"),
        ];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        Backup { url: format!("s3://{BUCKET}/{PREFIX}"), variables }
    }

    /// Adds an empty object to the backup's prefix.
    pub fn put(&self, path: &str) {
        let path = format!("/buckets/{BUCKET}/{PREFIX}/{path}");
        poll::until("an object is stored", || self.request("PUT", &path));
    }

    /// The sizes in bytes of the objects in a folder of the backup.
    pub fn sizes(&self, folder: &str) -> Vec<u64> {
        let path = format!("/buckets/{BUCKET}/{PREFIX}/{folder}/");
        let listing = self.request("GET", &path).unwrap();
        let entries = listing["Entries"].as_array().unwrap();
        entries.iter().map(|entry| entry["FileSize"].as_u64().unwrap()).collect()
    }

    /// Stops the process, so that requests hang.
    pub fn pause(&self) {
        harness::signal(&self.process, Signal::STOP).unwrap();
    }

    /// Continues after [`pause`](Self::pause).
    pub fn resume(&self) {
        harness::signal(&self.process, Signal::CONT).unwrap();
    }

    fn connect(&self, service: usize) -> io::Result<TcpStream> {
        TcpStream::connect((self.ip, self.ports[service][0].number()))
    }

    /// Sends a request to the filer, whose API needs no signature. Returns the JSON of a successful
    /// response, without waiting for the server to close the connection, which can take 10 s.
    fn request(&self, method: &str, path: &str) -> anyhow::Result<Value> {
        let mut stream = self.connect(FILER)?;
        stream.set_read_timeout(Some(poll::DEADLINE))?;
        let headers = "Host: 127.0.0.1\r\nAccept: application/json\r\nContent-Length: 0";
        stream.write_all(format!("{method} {path} HTTP/1.0\r\n{headers}\r\n\r\n").as_bytes())?;
        let (mut response, mut head) = (BufReader::new(stream), String::new());
        while response.read_line(&mut head)? > "\r\n".len() {}
        anyhow::ensure!(head.starts_with("HTTP/1.0 2"), "{head}");
        let body = serde_json::Deserializer::from_reader(response).into_iter().next();
        Ok(body.transpose()?.unwrap_or_default())
    }
}

impl Drop for SeaweedFs {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.process.kill();
        let _ = self.process.wait();
        // No flag moves these sockets.
        for (service, [_, grpc]) in SERVICES.iter().zip(&self.ports) {
            let _ = std::fs::remove_file(format!(
                "/tmp/seaweedfs-{service}-grpc-{}.sock",
                grpc.number()
            ));
        }
    }
}
