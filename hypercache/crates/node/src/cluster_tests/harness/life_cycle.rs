//! Stops, crashes, freezes and restarts.

use std::path::Path;
use std::sync::Arc;
use std::{fs, io, thread};

use hypercache_cluster::metadata::Change;
use hypercache_cluster::{NodeId, View};
use parking_lot::Mutex;

use super::metadata::Raft;
use super::{Cluster, Group, Hold, Route, until};

/// A node that is in `Node::stop`.
#[must_use = "the node stays in the network until `finish_stop`"]
pub struct Stopping(u32, thread::JoinHandle<()>);

/// A node that exchanges no messages and gets no maps. Dropping it resumes the node.
#[must_use = "dropping it resumes the node"]
pub struct Frozen {
    node: NodeId,
    raft: Arc<Mutex<Raft>>,
    _holds: [Hold; 3],
}

impl Drop for Frozen {
    fn drop(&mut self) {
        let mut raft = self.raft.lock();
        raft.deaf.remove(&self.node);
        raft.views.get(&self.node).inspect(|view| view.show(raft.metadata.map.clone()));
    }
}

impl Cluster {
    /// Begins a graceful stop, as `SIGTERM` does.
    pub fn begin_stop(&mut self, number: u32) -> Stopping {
        let (node, view) = (self.nodes.remove(&number).unwrap(), Arc::clone(&self.views[number as usize]));
        // Stopping blocks, and may outlast the test's runtime.
        let stop = move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            assert!(runtime.block_on(node.stop("test")).is_none());
            view.end_lease();
        };
        Stopping(number, thread::spawn(stop))
    }
}

impl Group {
    /// Waits until a node has stopped. It is still up in the map, as after the stop of a Raft leader.
    pub async fn finish_stop(&self, Stopping(node, thread): Stopping) {
        until("the node has stopped", || thread.is_finished()).await;
        thread.join().unwrap();
        self.end_process(node, false);
    }

    /// Stops a node gracefully, and marks it down.
    pub async fn stop(&mut self, node: u32) {
        let stopping = self.cluster.begin_stop(node);
        self.finish_stop(stopping).await;
        self.mark_down(node);
    }

    /// Ends a node. To the other nodes and in its data directory, this looks like `SIGKILL`. The node is still up in
    /// the map.
    ///
    /// The node's threads cannot be killed, so they stop in isolation, and may still reply to the node's own clients.
    pub fn crash(&mut self, node: u32) {
        self.end_process(node, true);
        let (image, data_dir) =
            (tempfile::tempdir().unwrap(), &mut self.cluster.configs[node as usize].node.data_dir);
        copy_directory(data_dir, image.path()).unwrap();
        image.path().clone_into(data_dir);
        self.cluster.directories.push(image);
        drop(self.cluster.begin_stop(node));
    }

    /// Silences a node. To the other nodes, this looks like `SIGSTOP`. The node still serves its own clients.
    pub fn freeze(&self, node: u32) -> Frozen {
        let (network, from, to) = (&self.network, Route::new(node, None, None), Route::new(None, node, None));
        self.raft.lock().deaf.insert(NodeId(node));
        let _holds = [network.hold_requests(from), network.hold_responses(from), network.hold_requests(to)];
        Frozen { node: NodeId(node), raft: Arc::clone(&self.raft), _holds }
    }

    fn end_process(&self, node: u32, has_crashed: bool) {
        self.network.detach(node, has_crashed);
        self.raft.lock().views.remove(&NodeId(node));
        self.views[node as usize].end_lease();
    }

    /// Starts a node that has stopped or crashed, from its data directory.
    pub async fn restart(&mut self, node: u32) {
        self.load(node).await;
        self.rejoin(node);
    }

    /// The first half of `restart`, after which a test can arm the pause points of the new process.
    pub async fn load(&mut self, node: u32) {
        let view = Arc::<View>::default();
        view.end_lease();
        self.cluster.views[node as usize] = view;
        self.cluster.start_process(node, None).await;
        self.replication(NodeId(node)).note_loaded();
    }

    /// The second half of `restart`.
    pub fn rejoin(&self, node: u32) {
        self.network.faults.lock().remove(&NodeId(node));
        self.apply(Change::Returned { node: NodeId(node), kept: true });
        self.renew_lease(node);
        self.join(node);
    }
}

fn copy_directory(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let (from, to) = entry.map(|entry| (entry.path(), to.join(entry.file_name())))?;
        match if from.is_dir() { copy_directory(&from, &to) } else { fs::copy(from, to).map(drop) } {
            // The node has removed the file meanwhile.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            copied => copied?,
        }
    }
    Ok(())
}
