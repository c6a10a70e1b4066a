//! `hypercache cluster force-quorum`: recovers a cluster that has permanently lost a majority of its voters.

use std::error::Error;
use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use hypercache_cluster::identity;
use hypercache_cluster::raft::force::{ForceError, Survivor};
use hypercache_persistence_files::DataDir;
use hypercache_persistence_files::data_dir::DataDirError;
use hypercache_persistence_files::disk::RealDisk;

pub const HELP: &str = "Run it on one stopped survivor only: the one that `hypercache cluster status` names. If no \
survivor runs, compare them with --dry-run and use the one whose last Raft entry has the highest term, then the highest \
index. The lost nodes must not be running anywhere with their data directories.

The command keeps the members, stores and users, and does not touch the keys. Afterwards, start this node, the other \
survivors, and empty replacements with the names of the lost nodes.

Exit status: 0 on success, 1 if the directory is in use, is not a member's, or cannot be written.";

#[derive(Debug, Clone, Args)]
pub struct Options {
    /// Data directory of the stopped survivor
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// Only show the survivor's last Raft entry and its replicas
    #[arg(long)]
    dry_run: bool,
}

pub fn run(Options { data_dir, dry_run }: &Options) -> Result<(), Box<dyn Error>> {
    let directory = data_dir.join(identity::DIRECTORY);
    // Taking the lock would create a mistyped directory.
    if !directory.is_dir() {
        return Err(ForceError::NoMember(data_dir.clone()).into());
    }
    let _lock = DataDir::open(data_dir).map_err(|error| match error {
        DataDirError::Taken { path } => format!("a node is running on {}; stop it first", path.display()),
        other @ DataDirError::Unusable { .. } => other.to_string(),
    })?;
    let survivor = Survivor::open(Arc::new(RealDisk), &directory)?;
    let (map, me, (term, index)) = (&survivor.metadata().map, survivor.node(), survivor.last_entry());
    let name = map.name_of(me).into_owned();
    let mut members: Vec<&str> = map.members.values().map(|member| member.name.as_str()).collect();
    members.sort_unstable();
    let in_sync = map.partitions().filter(|(_, partition)| partition.in_sync.contains(&me)).count();
    println!("members: {}", members.join(", "));
    println!("last Raft entry on {name}: term {term}, index {index}");
    println!("{name} was an in-sync replica of {in_sync} of {} partitions", map.partitions().count());
    if !dry_run {
        let copy = survivor.force()?;
        println!("{name} is now the only voter; its previous Raft files are in {}", copy.display());
        println!("start it, then follow `hypercache cluster status`");
    }
    Ok(())
}
