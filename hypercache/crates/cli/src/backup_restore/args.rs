//! The arguments of `backup`, `restore`, `import` and `export`.

use std::path::PathBuf;

use clap::Args;
use hypercache_data::rdb::Format;

use crate::backup_restore::{Access, Archive, Merge, Node, Options};
use crate::node_flags::{NodeFlags, hide_unless_about_data};

pub(crate) const BACKUP_HELP: &str = "Examples:
  hypercache backup monday.hcb
  hypercache backup monday.hcb --url https://node-2:9080 --password-file password.txt
  hypercache backup orders.hcb --store orders
  hypercache backup s3://backups/cache/monday.hcb
  hypercache backup --list s3://backups/cache

The archive has every store, key and function library of the whole cluster, including every write
that was acknowledged before the backup began. Only one node has to be reachable. An existing file
is replaced only when the new archive is complete.

For an s3:// URL, set AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and, unless the bucket is
in Amazon S3, AWS_ENDPOINT_URL. The backup.s3 settings of the HYPERCACHE_CONFIG file apply too.";

pub(crate) const RESTORE_HELP: &str = "Examples:
  hypercache restore monday.hcb --verify-only
  hypercache restore monday.hcb --url http://node-1:9080
  hypercache restore monday.hcb --store orders --replace
  hypercache restore monday.hcb --merge --store default --match 'user:*'
  hypercache restore s3://backups/cache --latest

The target can be a standalone node or a cluster of any size. Nothing is changed unless the archive
is intact, the target has no keys and the data is estimated to fit its memory limits. The target gets
the archive's store settings, CONFIG SET values, client rules and mutes. If a restore is interrupted,
run it again with --replace. With --store, or with an archive of one store, all this applies to that
store alone.

With --merge, the target keeps its settings, and may have keys and receive writes. It keeps those
keys unless you add --overwrite.
If a merge is interrupted, run the same command again.";

pub(crate) const IMPORT_HELP: &str = "Examples:
  hypercache import dump.rdb --url http://node-1:9080
  hypercache import dump.rdb --url http://node-1:9080 --merge
  hypercache import dump.rdb --url http://node-1:9080 --into orders
  hypercache import dump.rdb --persistence aof+snapshot
  hypercache import /var/lib/redis/appendonlydir --persistence aof_only --data-dir ./data/node-1

FILE is an RDB file, an append-only file with or without an RDB preamble, or an appendonlydir
directory. Each database keeps its number.

With --url, the target is a running cluster or standalone node that has no keys, unless you add
--merge or --replace. Otherwise it is an empty data directory that is not in use; afterwards, start
a node with the same options. With --into, only that store must be empty.";

pub(crate) const EXPORT_HELP: &str = "Examples:
  hypercache export dump.rdb --url http://node-1:9080
  hypercache export dump.rdb --archive monday.hcb
  hypercache export dump.rdb --server redis-7.0 --data-dir ./data/node-1

With --url, the file has the keys of the whole cluster. Without --url or --archive, it has the keys
in the data directory of one stopped node.";

#[derive(Debug, Args)]
pub struct Backup {
    /// The archive to write: a path or an s3:// URL
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// List the archives in FILE, which is a directory or s3://bucket/prefix, without connecting to a node
    #[arg(long, conflicts_with = "url")]
    pub list: bool,
    /// Only this store, by name or index
    #[arg(long, value_name = "STORE", conflicts_with = "list")]
    pub store: Option<String>,
    #[command(flatten)]
    pub node: Node,
}

#[derive(Debug, Args)]
pub struct Restore {
    #[command(flatten)]
    pub archive: Archive,
    #[command(flatten)]
    pub options: Options,
    /// Check only the archive, without connecting to a node
    #[arg(long, conflicts_with_all = ["replace", "Merge", "dry_run", "url"])]
    pub verify_only: bool,
    #[command(flatten)]
    pub node: Node,
}

#[derive(Debug, Args)]
#[command(mut_group("Merge", |group| group.requires("url").conflicts_with("NodeFlags")))]
#[command(mut_arg("stores", |arg| arg.requires("merge").conflicts_with("replace")))]
#[command(mut_args(hide_unless_about_data))]
pub struct Import {
    /// An RDB file, an append-only file, or an appendonlydir directory
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Import into a running cluster or node, through the node at this HTTP URL
    #[arg(long, value_name = "URL", conflicts_with = "NodeFlags")]
    pub url: Option<String>,
    /// Import one database into this store, and leave the other stores as they are
    #[arg(long, value_name = "STORE")]
    pub into: Option<String>,
    /// With --into: the database, if the file has several
    #[arg(long, value_name = "NUMBER", requires = "into")]
    pub database: Option<usize>,
    /// With --url: delete all keys of the target first, and replace function libraries of the same name. With --into,
    /// delete only the keys of that store
    #[arg(long, requires = "url", conflicts_with = "NodeFlags")]
    pub replace: bool,
    #[command(flatten)]
    pub merge: Merge,
    /// With --url: check the file and the target, but change nothing
    #[arg(long, requires = "url", conflicts_with = "NodeFlags")]
    pub dry_run: bool,
    /// Succeed even if some keys, such as module values, cannot be imported, or the last command of an AOF is truncated
    #[arg(long)]
    pub allow_partial: bool,
    #[command(flatten)]
    pub access: Access,
    #[command(flatten)]
    pub node: NodeFlags,
}

#[derive(Debug, Args)]
#[command(mut_args(hide_unless_about_data))]
pub struct Export {
    /// The file to write; an existing file is overwritten
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// The oldest server version that must read the file: redis-5.0, redis-7.0, redis-7.2, redis-7.4, redis-8.8 or
    /// valkey-9
    #[arg(long, value_name = "NAME", default_value = "redis-7.2", value_parser = Format::named)]
    pub server: Format,
    /// Export a running cluster or node, through the node at this HTTP URL
    #[arg(long, value_name = "URL", conflicts_with_all = ["NodeFlags", "archive"])]
    pub url: Option<String>,
    /// Export this archive of `hypercache backup`: a path or an s3:// URL
    #[arg(long, value_name = "FILE", conflicts_with = "NodeFlags")]
    pub archive: Option<PathBuf>,
    /// Only this store, by name or index; it becomes database 0
    #[arg(long, value_name = "STORE")]
    pub store: Option<String>,
    /// Succeed even if some keys, such as Bloom filters, cannot be exported
    #[arg(long)]
    pub allow_partial: bool,
    #[command(flatten)]
    pub access: Access,
    #[command(flatten)]
    pub node: NodeFlags,
}
