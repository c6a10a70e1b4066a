//! Archives running nodes. Each node hard-links its files into a directory, which is verified, packed and removed.

use std::collections::BTreeSet;
use std::fs;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use hypercache_admin::api::admin::BackupReport;
use hypercache_admin::api::admin::status::PersistenceStatistics;
use hypercache_admin::api::cluster::{ClusterReport, ClusterStatus};
use hypercache_persistence_files::layout;

use crate::archive::data_dir::sync;
use crate::archive::scratch::Scratch;
use crate::archive::{Result, format, timestamp, verify_data};
use crate::backup_restore::about;
use crate::json::Reply;
use crate::{backup_restore, http};

const DEFAULT_URL: &str = "http://127.0.0.1:9080";
const CLUSTER: &str = "/api/cluster";
const STATISTICS: &str = "/api/admin/persistence-stats";
/// A node may have to take snapshots before it can copy its files.
const COPY_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

#[derive(Debug, Clone, Args)]
pub struct Create {
    /// The archive, ending in .tar.zst or .tar.gz, or in .hcb for only that of `hypercache backup`. Defaults to
    /// hypercache-<time>.tar.zst, or .hcb if persistence is disabled
    #[arg(long, value_name = "FILE", value_parser = archive_name)]
    output: Option<String>,
    /// End the default name in .tar.gz
    #[arg(long)]
    gzip: bool,
    /// HTTP URL of a node; can be repeated. A cluster must be healthy, and all its nodes must be given
    #[arg(long, value_name = "URL", default_value = DEFAULT_URL)]
    url: Vec<String>,
    /// Archive one node, even if its cluster has more
    #[arg(long)]
    single: bool,
    /// The node's data directory as seen from here, if it is in a container; one for each --url
    #[arg(long, value_name = "DIR")]
    data_dir: Vec<PathBuf>,
    /// Where the nodes run, which tells restore-persistence.sh where to restore them
    #[arg(long, default_value = "local", value_parser = ["local", "docker"])]
    source: String,
    #[command(flatten)]
    access: backup_restore::Access,
}

fn archive_name(name: &str) -> Result<String, &'static str> {
    let is_known = [".hcb", ".tar.zst", ".tar.gz"].iter().any(|end| name.ends_with(end));
    is_known.then(|| name.to_owned()).ok_or("must end in .hcb, .tar.zst or .tar.gz")
}

/// A node's copy of its data.
struct NodeCopy {
    directory: Scratch,
    /// The name of its data directory.
    name: String,
    /// Its stores that have keys but no persistence.
    memory_only: Vec<String>,
}

impl NodeCopy {
    /// Verifies the data, and adds the files that describe it.
    fn seal(&self) -> Result {
        let directory = &self.directory.0;
        verify_data(directory)?;
        if !self.memory_only.is_empty() {
            fs::write(directory.join(format::MEMORY_ONLY), self.memory_only.join("\n") + "\n")?;
        }
        Ok(fs::write(directory.join(format::CHECKSUMS), format::checksums(directory)?)?)
    }
}

impl Create {
    pub(super) fn run(&self) -> Result {
        let output = self.output.clone().map_or_else(|| self.default_name(), Ok)?;
        self.write(&output).map_err(|error| format!("{error}; no backup was made"))?;
        println!("{output}");
        Ok(())
    }

    fn default_name(&self) -> Result<String> {
        let (status, body) = self.request("GET", &self.url[0], STATISTICS)?;
        let has_files = status != 200 || Reply::parse(body.as_bytes())?.read::<PersistenceStatistics>()?.kept;
        let tar = if self.gzip { "tar.gz" } else { "tar.zst" };
        Ok(format!("hypercache-{}.{}", timestamp(), if has_files { tar } else { "hcb" }))
    }

    fn write(&self, output: &str) -> Result {
        let (path, has_files) = (std::path::absolute(output)?, !output.ends_with(".hcb"));
        let parent = path.parent().unwrap_or(&path);
        let clusters = self.clusters(has_files)?;
        let work = Scratch::create_in(parent)?;
        let archive = work.0.join("archive");
        if has_files {
            let (copies, mut covered) = (self.copy_nodes(&clusters)?, BTreeSet::new());
            for ((url, copy), cluster) in self.url.iter().zip(&copies).zip(&clusters) {
                let group = cluster.as_ref().unwrap_or(url);
                if !covered.contains(group) && self.add_backup(url, copy, cluster.is_some())? {
                    covered.insert(group);
                }
                copy.seal().map_err(|error| format!("{url}: {error}"))?;
            }
            format::pack(&archive, output.ends_with(".gz"), &self.members(&copies, &work.0)?)?;
        } else {
            let is_one = clusters[1..].iter().all(|id| id.is_some() && *id == clusters[0]);
            ensure!(is_one, "the running nodes are not one cluster; back up each with --url");
            self.back_up(&self.url[0], &archive)?;
        }
        Ok(fs::rename(archive, &path).and_then(|()| sync(parent)).map_err(about(&path))?)
    }

    /// The ID of each node's cluster. The files of a cluster are usable only if it is healthy and all its nodes are given.
    fn clusters(&self, has_files: bool) -> Result<Vec<Option<String>>> {
        let statuses = self.url.iter().map(|url| self.cluster_status(url)).collect::<Result<Vec<_>>>()?;
        for status in statuses.iter().flatten().filter(|_| has_files && !self.single) {
            ensure!(status.state != "fail", "the cluster is not healthy (see hypercache cluster status)");
            let here = statuses.iter().flatten().filter(|other| other.cluster == status.cluster);
            let found = here.map(|other| other.id).collect::<BTreeSet<_>>().len();
            let size = status.nodes.len();
            let advice = "start the others and give each with --url, or back up one node with --single";
            ensure!(found == size, "only {found} of the cluster's {size} nodes are running here; {advice}");
        }
        Ok(statuses.into_iter().map(|status| Some(status?.cluster.unwrap_or_default())).collect())
    }

    /// A partition that moves while the nodes are copied could be in none of the copies, so the map must not change.
    fn copy_nodes(&self, clusters: &[Option<String>]) -> Result<Vec<NodeCopy>> {
        let version = |url: &str| self.cluster_status(url).map(|status| status.map(|it| it.map_version));
        let members = self.url.iter().zip(clusters).filter(|(_, id)| id.is_some());
        let versions =
            || -> Result<BTreeSet<_>> { members.clone().map(|(url, id)| Ok((id, version(url)?))).collect() };
        let count = clusters.iter().flatten().collect::<BTreeSet<_>>().len();
        for attempt in 1..=5 {
            let before = versions()?;
            let copies = (0..self.url.len()).map(|index| self.copy_node(index)).collect::<Result<_>>()?;
            if before.len() == count && before == versions()? {
                return Ok(copies);
            }
            drop(copies);
            std::thread::sleep(Duration::from_secs(attempt));
        }
        Err("the cluster's partition map keeps changing; try again after hypercache cluster rebalance has finished".into())
    }

    fn copy_node(&self, index: usize) -> Result<NodeCopy> {
        let (url, hcb) = (&self.url[index], "an --output that ends in .hcb");
        let (status, body) = self.request("POST", url, "/api/admin/backup")?;
        let reply = Reply::parse(body.as_bytes());
        let is_memory_only =
            reply.as_ref().ok().and_then(Reply::problem).is_some_and(|it| it.code == "NOTHING_KEPT");
        ensure!(!is_memory_only, "{url} has persistence disabled and no files; use {hcb}");
        ensure!(status == 200, "{url}/api/admin/backup returned HTTP {status}: {body}");
        let backup: BackupReport = reply?.read()?;
        // The directory is removed afterwards, so it must be nothing but a backup.
        let name = Some(&backup.name).filter(|name| name.contains("Z-") && !name.contains('/'));
        let reported = Path::new(&backup.directory).ancestors().nth(2);
        let data_dir = self.data_dir.get(index).map(PathBuf::as_path).or(reported).ok_or(http::UNEXPECTED)?;
        let path = layout::backup_directory(data_dir).join(name.ok_or(http::UNEXPECTED)?);
        let advice = "use --data-dir to give the node's data directory as seen from here";
        ensure!(path.is_dir(), "cannot access {}; {advice}, or {hcb}", path.display());
        let directory = Scratch::adopt(path)?;
        for file in layout::CLUSTER_FILES {
            let (from, to) = (data_dir.join(file), directory.0.join(file));
            if from.try_exists().map_err(about(&from))? {
                fs::create_dir_all(to.parent().unwrap_or(&to)).map_err(about(&to))?;
                fs::copy(&from, &to).map_err(about(&from))?;
            }
        }
        let name = data_dir.file_name().unwrap_or_default().to_string_lossy().into();
        Ok(NodeCopy { directory, name, memory_only: backup.omitted_stores })
    }

    /// Adds the archive of `hypercache backup`, which covers the node's whole cluster. Returns whether that is possible.
    fn add_backup(&self, url: &str, copy: &NodeCopy, is_clustered: bool) -> Result<bool> {
        if self.request("GET", url, "/api/admin/inventory")?.0 != 403 {
            return self.back_up(url, &copy.directory.0.join(format::BACKUP)).map(|()| true);
        }
        let reason = format!("hypercache backup cannot be used on {url} (HTTP 403)");
        let stores = copy.memory_only.join(", ");
        let advice = "enable persistence or use an unrestricted user";
        ensure!(stores.is_empty(), "store {stores} has keys but no persistence, and {reason}; {advice}");
        eprintln!("warning: {reason}, so the archive has only the data files");
        if self.single && is_clustered {
            eprintln!("warning: {url} is one node of a cluster; back up the other nodes too");
        }
        Ok(false)
    }

    /// The name in the archive and the path of each file.
    fn members(&self, copies: &[NodeCopy], work: &Path) -> Result<Vec<(String, PathBuf)>> {
        let is_flat = self.url == [DEFAULT_URL] || (self.single && copies.len() == 1);
        let names: Vec<&str> = copies.iter().map(|copy| copy.name.as_str()).collect();
        let is_distinct = names.iter().collect::<BTreeSet<_>>().len() == names.len();
        ensure!(is_distinct, "two nodes have data directories of the same name; back up each with --url");
        let mut members = Vec::new();
        if !is_flat {
            let info = work.join(format::INFO);
            fs::write(&info, format!("source={}\nnodes={}\n", self.source, names.join(" ")))?;
            members.push((format::INFO.to_owned(), info));
        }
        for NodeCopy { directory, name, .. } in copies {
            let prefix = if is_flat { String::new() } else { format!("data/{name}/") };
            let files = format::files(&directory.0)?;
            members.extend(files.iter().map(|file| (format!("{prefix}{file}"), directory.0.join(file))));
        }
        Ok(members)
    }

    fn back_up(&self, url: &str, path: &Path) -> Result {
        let node = backup_restore::Node { url: Some(url.to_owned()), access: self.access.clone() };
        eprintln!("backed up {}", backup_restore::back_up(path, &node, None)?);
        Ok(())
    }

    /// None for a standalone node.
    fn cluster_status(&self, url: &str) -> Result<Option<ClusterStatus>> {
        let (status, body) = self.request("GET", url, CLUSTER)?;
        // A user who may run SAVE but not INFO can still back up one node.
        if status != 200 && self.single {
            return Ok(None);
        }
        ensure!(status == 200, "{url}{CLUSTER} returned HTTP {status}: {body}");
        let report: ClusterReport = Reply::parse(body.as_bytes())?.read()?;
        ensure!(report.enabled == report.status.is_some(), "{url}: {}", http::UNEXPECTED);
        Ok(report.status)
    }

    fn request(&self, method: &str, url: &str, path: &str) -> Result<(u16, String)> {
        let endpoint = http::Endpoint::authenticated(Some(url), path, &self.access.auth)?;
        let timeout = if method == "GET" { self.access.timeout } else { COPY_TIMEOUT };
        let mut client = http::Client::new(endpoint, timeout)?;
        let mut response = client.send(method, "", Bytes::new()).map_err(|it| format!("{url}: {it}"))?;
        let mut body = String::new();
        response.read_to_string(&mut body).map_err(|error| format!("{url}: {error}"))?;
        Ok((response.status.as_u16(), body))
    }
}
