//! The harness of the integration tests: real processes, clients, waits and faults.
//!
//! ```no_run
//! use hypercache_test_support::{Cluster, TestNode};
//!
//! let node = TestNode::configured("cache: {max_memory: 1MB}");
//! assert_eq!(node.client().text("SET key value"), "OK");
//! assert_eq!(node.get("/api/cache/key").json()["value"], "value");
//!
//! let mut cluster = Cluster::builder().factor(3).sharded(false).persistence("aof_only").start();
//! let leader = cluster.leader_of("default", 0);
//! cluster.fail_over(leader);
//! assert_eq!(cluster[(leader + 1) % 3].client().text("SET key value"), "OK");
//! cluster.start(leader);
//! cluster.wait_until_in_sync();
//! ```
//!
//! Every function panics on failure. Dropping a node, a cluster or a [`Redis`] kills its processes. A failed test
//! prints the end of the output and logs of each process, including those that have stopped. Wait for a condition with
//! [`wait_for`] or [`wait_until`] instead of sleeping. For a port that must be known in advance, use [`Port`].
//!
//! # Settings
//!
//! Unless a test states otherwise, its nodes have no persistence, and its clusters are sharded without replicas. For the
//! server's own defaults, use [`TestNode::spawn`] or [`ClusterBuilder::server_defaults`].
//!
//! # Faults
//!
//! | Fault | Call | Needs |
//! | --- | --- | --- |
//! | Crash | [`Cluster::kill`], [`TestNode::kill`] | |
//! | Pause | [`TestNode::freeze`], [`TestNode::resume`] | |
//! | Network cut | [`Cluster::cut`], [`Cluster::isolate`], [`Cluster::heal`] | [`ClusterBuilder::faults`] |
//! | Slow or lossy network | [`Cluster::impair`] | [`ClusterBuilder::faults`] |
//! | Full, failing or stalled disk | [`Cluster::set_disk`] | [`ClusterBuilder::faults`] |
//! | Power loss, or a file system without free space | [`Cluster::mount_volume`] | Root, `mkfs.ext4` and a loop device |
//! | Memory limit | [`Cluster::limit_memory`] | Permission to create a cgroup |
//!
//! [`ClusterBuilder::standalone`] gives a standalone node the same faults, and stable ports across restarts.
//!
//! # Environment
//!
//! | Variable | Meaning |
//! | --- | --- |
//! | `BINARY` | The server to test, absolute or relative to the repository. Default: the one that Cargo built. |
//! | `CONCURRENT_CLUSTERS` | How many tests of a process run a [`Cluster`] concurrently. Default: 1. |
//! | `LOADGEN` | The load generator. Default: the one beside the server. |
//! | `REDIS_SERVER`, `REDIS8_SERVER`, `VALKEY_SERVER` | The paths of those servers |
//! | `HYPERCACHE_DEBUG_FORCE_COMPRESSION` | Passed on to the nodes, which then compress every value |
//! | `HYPERCACHE_DEBUG_REPLICA_READ_FAULT` | Passed on to the nodes, which then serve wrong reads from their replicas; needs a debug build |
//! | `EMITTED_TELEMETRY_DIR` | A directory in which nodes record the events and metrics that they emitted |

#![expect(clippy::unwrap_used, reason = "a failure in the harness fails the test that called it")]

mod baseline;
mod cluster;
pub mod edge_values;
mod emitted;
mod failure_report;
mod faults;
mod http;
mod node;
mod ports;
mod process;
mod program;
mod redis;
mod resp;
mod sentinel;
mod wait;

pub use crate::cluster::Cluster;
pub use crate::cluster::builder::{ClusterBuilder, STABLE_LEADERS};
pub use crate::cluster::status::member_state;
pub use crate::emitted::emitted_telemetry_dir;
pub use crate::faults::cgroup::MemoryCgroup;
pub use crate::faults::network::Impairment;
pub use crate::faults::shim::Disk;
pub use crate::faults::volume::Volume;
pub use crate::http::{Request, Response};
pub use crate::node::{FREE_PORTS, TestNode, node_command, temp_dir};
pub use crate::ports::Port;
pub use crate::process::{Outcome, Process, in_own_process};
pub use crate::program::{FORCE_COMPRESSION, REPLICA_READ_FAULT, hypercache, loadgen, program, tool};
pub use crate::redis::{REDIS_7, REDIS_8, Redis, RedisKind, VALKEY};
pub use crate::resp::{Client, text, wire};
pub use crate::sentinel::Sentinel;
pub use crate::wait::{StopOnDrop, TIMEOUT, assert_returns, poll, wait_for, wait_until};
