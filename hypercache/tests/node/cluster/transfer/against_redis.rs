//! Files of a real Redis go into a running cluster, and the cluster's export goes back.

use std::net::SocketAddr;
use std::net::TcpListener;
use std::net::TcpStream;
use std::process::Child;
use std::process::Stdio;

use super::*;
use crate::client::Client;

const USED: [usize; 3] = [0, 2, 15];

struct Redis {
    process: Child,
    address: SocketAddr,
}

impl Redis {
    /// Starts `REDIS_SERVER`, or else the `redis-server` in the `PATH`.
    fn start(directory: &Path, options: &[&str]) -> Self {
        let program = std::env::var("REDIS_SERVER").unwrap_or_else(|_| "redis-server".to_owned());
        let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let mut command = Command::new(program);
        command.current_dir(directory).stdout(Stdio::null()).args(["--bind", "127.0.0.1", "--save", ""]);
        let process = command.args(["--port", &address.port().to_string()]).args(options).spawn();
        let redis =
            Self { process: process.expect("set REDIS_SERVER, or pass `--skip against_redis`"), address };
        wait_for("Redis listens", || TcpStream::connect(address).ok());
        wait_for("Redis has loaded its files", || (redis.client().text("PING") == "PONG").then_some(()));
        redis
    }

    fn client(&self) -> Client {
        Client::connect(self.address)
    }
}

impl Drop for Redis {
    fn drop(&mut self) {
        drop(self.process.kill());
        drop(self.process.wait());
    }
}

#[test]
fn rdb_and_aof_files_go_into_a_cluster_and_back() {
    let work = folder();
    let redis = Redis::start(work.path(), &["--appendonly", "yes", "--appendfsync", "no"]);
    let mut client = redis.client();
    for database in USED {
        data::fill_common(&mut client, database, database as u64);
    }
    // A cluster could not run these, because their keys belong to different nodes.
    data::run(&mut client, &["SUNIONSTORE union key:15:2 key:15:9 key:15:16", "RENAME key:15:1 renamed"]);
    data::pipeline(&mut client, &[vec!["FUNCTION", "LOAD", data::LIBRARY], vec!["SAVE"]]);
    let expected = image(&mut client, &USED);

    let cluster = Cluster::start("disabled");
    for file in ["dump.rdb", "appendonlydir --replace"] {
        succeeds(work.path(), &format!("import {file} {}", url(&cluster.nodes[0])));
        assert_same(&image(&mut cluster.nodes[1].client(), &USED), &expected);
    }
    fails(work.path(), &format!("import dump.rdb {}", url(&cluster.nodes[0])), "already has");
    let dump = std::fs::read(work.path().join("dump.rdb")).unwrap();
    std::fs::write(work.path().join("cut.rdb"), &dump[..dump.len() - 20]).unwrap();
    fails(work.path(), &format!("import cut.rdb --replace {}", url(&cluster.nodes[0])), "cut.rdb");

    let back = folder();
    succeeds(back.path(), &format!("export dump.rdb --server redis-7.0 {}", url(&cluster.nodes[2])));
    let other = Redis::start(back.path(), &[]);
    assert_same(&image(&mut other.client(), &USED), &expected);
    assert_eq!(other.client().text("FCALL answer 0"), "42");
}
