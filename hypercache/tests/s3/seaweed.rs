//! A SeaweedFS server on the loopback address, with static credentials and one bucket.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::process::Command;
use std::sync::Arc;

use hypercache_fixtures::certificates::{Authority, Files};
use hypercache_test_support::{Outcome, Port, Process, Request, hypercache, temp_dir, tool, wait_until};
use serde_json::json;
use tempfile::TempDir;

pub const PLACE: &str = "s3://backups/shop/cache";
pub const SECRET: &str = "cache-secret";
const KEY_ID: &str = "cache-key-id";

const PORTS: [&str; 9] = [
    "s3.port",
    "s3.port.https",
    "filer.port",
    "s3.port.grpc",
    "filer.port.grpc",
    "master.port",
    "master.port.grpc",
    "volume.port",
    "volume.port.grpc",
];

pub struct Seaweed {
    _process: Process,
    ports: [Port; PORTS.len()],
    pub authority: Authority,
    pub directory: Arc<TempDir>,
}

/// The variables that give a node or a subcommand access through this address.
pub fn variables(endpoint: SocketAddr) -> [(&'static str, String); 3] {
    [
        ("AWS_ENDPOINT_URL", format!("http://{endpoint}")),
        ("AWS_ACCESS_KEY_ID", KEY_ID.to_owned()),
        ("AWS_SECRET_ACCESS_KEY", SECRET.to_owned()),
    ]
}

impl Seaweed {
    pub fn start() -> Self {
        let (directory, authority, ports) = (temp_dir(), Authority::new(), PORTS.map(|_| Port::reserve()));
        // Without the right to administer, a write creates no bucket.
        let credentials = json!([{"accessKey": KEY_ID, "secretKey": SECRET}]);
        let user = json!({"name": "cache", "credentials": credentials, "actions": ["Read", "Write", "List"]});
        fs::write(directory.path().join("s3.json"), json!({"identities": [user]}).to_string()).unwrap();
        let Files { cert, key } = authority.sign(&["127.0.0.1"]);
        let mut command = tool("weed");
        command.env_clear().current_dir(directory.path()).args([
            "server",
            "-dir=.",
            "-master.telemetry=false",
        ]);
        command.args(["-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.peers=none", "-s3.port.iceberg=0"]);
        command.args([
            "-s3",
            "-s3.config=s3.json",
            "-s3.localSocket=s3.sock",
            "-filer.localSocket=filer.sock",
        ]);
        command.args(["-master.volumeSizeLimitMB=256", "-volume.max=32", "-volume.minFreeSpace=1MiB"]);
        command.arg("-s3.cert.file").arg(cert).arg("-s3.key.file").arg(key);
        command.args(PORTS.iter().zip(&ports).map(|(flag, port)| format!("-{flag}={}", port.number())));
        let server = Self { _process: Process::spawn(&mut command), ports, authority, directory };
        wait_until("SeaweedFS listens", || {
            server.ports.iter().all(|port| TcpStream::connect(port.address()).is_ok())
        });
        server.filer("POST", "").send().success();
        wait_until("the bucket exists", || server.cli("backup --list s3://backups").is_success());
        server
    }

    pub fn address(&self) -> SocketAddr {
        self.ports[0].address()
    }

    pub fn tls_address(&self) -> SocketAddr {
        self.ports[1].address()
    }

    fn filer(&self, method: &str, path: &str) -> Request {
        let path = format!("/buckets/backups/{path}");
        Request::new(self.ports[2].address(), method, &path).header("Accept", "application/json")
    }

    /// The number of multipart uploads that were neither completed nor aborted.
    pub fn uploads(&self) -> usize {
        let response = self.filer("GET", ".uploads/").send();
        if response.status == 404 {
            return 0;
        }
        // A part that arrives after the abort recreates the directory without its key. S3 clients do not see that one.
        let listing = response.json();
        let entries = listing["Entries"].as_array().into_iter().flatten();
        entries.filter(|entry| !entry["Extended"]["key"].is_null()).count()
    }

    /// A subcommand with access to this server.
    pub fn command(&self, line: &str) -> Command {
        let mut command = hypercache(self.directory.path());
        command.args(line.split(' ')).envs(variables(self.address()));
        command
    }

    pub fn cli(&self, line: &str) -> Outcome {
        Outcome::of(&mut self.command(line))
    }

    /// The status and the URL of each archive in `PLACE`.
    pub fn archives(&self) -> Vec<(String, String)> {
        let list = self.cli(&format!("backup --list {PLACE}")).success();
        let rows = list.lines().skip(1).map(|line| line.split_whitespace().collect::<Vec<_>>());
        rows.map(|row| (row[1].to_owned(), row[4].to_owned())).collect()
    }
}

impl Drop for Seaweed {
    fn drop(&mut self) {
        // No flag moves these sockets.
        for (flag, port) in PORTS.iter().zip(&self.ports) {
            if let Some(service) = flag.strip_suffix(".port.grpc") {
                drop(fs::remove_file(format!("/tmp/seaweedfs-{service}-grpc-{}.sock", port.number())));
            }
        }
    }
}
