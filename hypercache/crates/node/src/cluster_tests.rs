//! Tests on an in-process cluster. They need the pause points of a debug build.

mod blocked_clients;
mod catching_up;
mod clients;
mod failures;
mod handovers;
mod harness;
mod keys;
mod leadership;
mod long_commands;
mod outages;
mod own_invalidations;
mod pipelines;
mod port;
mod pubsub;
mod refusals;
mod replica_reads;
mod replicas;
mod sessions;
mod waits;

use std::sync::Arc;
use std::time::{Duration, Instant};

use harness::*;
use hypercache_cluster::map::Partition;
use hypercache_cluster::peers::{Kind, Request};
use hypercache_cluster::{ClusterMap, NodeId, View};
use hypercache_config as config;
use hypercache_config::Config;
use hypercache_data::keyspace::slot::slot_of;
use hypercache_fixtures::node::quiet_telemetry;
use hypercache_store::pause_points::{Pause, Point};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::{Membership, Node};
