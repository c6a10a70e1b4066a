//! Copies of nodes that start beside the cluster, with its secret. The usual checks show that they do no harm.

use std::fs;
use std::io::ErrorKind;
use std::time::Duration;

use hypercache_test_support::Cluster;

use crate::load::hold;
use crate::run::{Run, ensure, list};

/// Copying the files of a running node in this order gives a consistent copy.
const FILES: [&str; 3] = ["identity.json", "consensus.log", "agreement.json"];

/// Copies the identity and the Raft state of some nodes. Copying their keys would only cost time.
fn copy(run: &Run<'_>, originals: &[usize]) -> Cluster {
    let nodes = run.nodes.lock();
    let copies = nodes.cluster.lookalike();
    for node in originals {
        let [from, to] = [&nodes.cluster, &copies].map(|cluster| cluster.data_dir(*node).join("cluster"));
        fs::create_dir_all(&to).expect("the directory is writable");
        for file in FILES {
            if let Err(error) = fs::copy(from.join(file), to.join(file)) {
                assert_eq!(error.kind(), ErrorKind::NotFound, "{file}");
            }
        }
    }
    copies
}

/// Checks that no member has the address of a copy.
pub(super) fn check_addresses(run: &Run<'_>, copies: &Cluster) {
    let addresses: Vec<String> =
        (0..copies.size()).map(|node| copies.addresses(node).1.to_string()).collect();
    for status in run.members().into_iter().filter_map(|node| run.status(node).ok()) {
        for member in list(&status["nodes"]) {
            if addresses.iter().any(|address| member["addresses"]["http"] == *address) {
                run.fail("copies", &format!("a copy has become a member: {member}"));
            }
        }
    }
}

/// A majority of the nodes is copied, and starts with its own seeds.
pub fn drill(run: &Run<'_>, first: usize, duration: Duration) {
    let count = run.scenario.shape.nodes;
    let originals: Vec<usize> = (first..=first + count / 2).map(|node| node % count).collect();
    let mut copies = copy(run, &originals);
    copies.start_nodes(&originals);
    hold(run, duration);
    check_addresses(run, &copies);
}

/// One node is copied, and starts with the cluster's seeds.
pub fn clone(run: &Run<'_>, node: usize, _: Duration) {
    let (mut copies, seeds) = (copy(run, &[node]), run.nodes.lock().cluster.seeds());
    copies.configure(|options| options.seeds(&seeds));
    copies.start(node);
    run.wait("copies", || {
        let has_exited = copies[node].exit_status().is_some_and(|status| status.code() == Some(1));
        let errors = copies[node].stderr();
        ensure(has_exited && errors.contains("is a copy"), || format!("the copy has not exited: {errors}"))
    });
    check_addresses(run, &copies);
}
