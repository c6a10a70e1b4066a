//! Writes and reads the tar archives. An archive of one node has the node's files at the top level. An archive of
//! several nodes has each node's files in `data/<node>/`, like one made by `tar -czf FILE data/`.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Read, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Component, Path, PathBuf};
use std::{fs, io};

use aws_lc_rs::digest;
use flate2::bufread::GzDecoder;
use flate2::write::GzEncoder;
use hypercache_persistence_files::backup::{GZIP_MAGIC, ZSTD_MAGIC};
use hypercache_persistence_files::layout;
use tar::EntryType;

use crate::archive::Result;

/// Only beside `data/`: whether the nodes ran in Docker, and their names.
pub const INFO: &str = "backup.info";
/// Beside a node's files: their checksums, as `sha256sum` prints them.
pub const CHECKSUMS: &str = "checksums.sha256";
/// Beside a node's files: the archive that `hypercache backup` made of the node or its whole cluster.
pub const BACKUP: &str = "backup.hcb";
/// Beside a node's files: the stores that had keys but no persistence, so that only `BACKUP` has their keys.
pub const MEMORY_ONLY: &str = "memory-only.txt";

/// Whether a path, relative to a node's directory, belongs in an archive.
pub fn is_member(name: &str) -> bool {
    layout::is_data_file(name) || [CHECKSUMS, BACKUP, MEMORY_ONLY].contains(&name)
}

/// The relative paths of all files below a directory, in order.
pub fn files(directory: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if entry.file_type()?.is_dir() {
            names.extend(files(&entry.path())?.iter().map(|file| format!("{name}/{file}")));
        } else {
            names.push(name);
        }
    }
    names.sort();
    Ok(names)
}

/// What `CHECKSUMS` must contain for a node's directory.
pub fn checksums(directory: &Path) -> io::Result<String> {
    let names = files(directory)?.into_iter().filter(|name| name != CHECKSUMS);
    names.map(|name| Ok(format!("{}  {name}\n", sha256(File::open(directory.join(&name))?)?))).collect()
}

fn sha256(source: impl Read) -> io::Result<String> {
    let (mut source, mut hasher) = (BufReader::new(source), digest::Context::new(&digest::SHA256));
    while let length @ 1.. = source.fill_buf()?.len() {
        hasher.update(source.buffer());
        source.consume(length);
    }
    Ok(hasher.finish().as_ref().iter().map(|byte| format!("{byte:02x}")).collect())
}

/// Writes files, each given by its name in the archive and its path, and verifies the result.
pub fn pack(path: &Path, is_gzip: bool, members: &[(String, PathBuf)]) -> Result {
    fn append<W: Write>(sink: W, members: &[(String, PathBuf)]) -> io::Result<W> {
        let mut builder = tar::Builder::new(sink);
        for (name, path) in members {
            let (file, mut header) = (File::open(path)?, tar::Header::new_gnu());
            header.set_metadata(&file.metadata()?);
            header.set_uid(0);
            header.set_gid(0);
            builder.append_data(&mut header, name, file)?;
        }
        builder.into_inner()
    }
    let file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    if is_gzip {
        append(GzEncoder::new(file, flate2::Compression::default()), members)?.finish()?.sync_all()?;
    } else {
        let mut encoder = zstd::Encoder::new(file, 0)?;
        encoder.include_checksum(true)?;
        append(encoder, members)?.finish()?.sync_all()?;
    }
    let mut archive = open(path)?.ok_or("the archive is unreadable")?;
    let actual: io::Result<Vec<_>> = archive.entries()?.map(|entry| sha256(entry?)).collect();
    let expected: io::Result<Vec<_>> = members.iter().map(|(_, path)| sha256(File::open(path)?)).collect();
    if actual? == expected? { Ok(()) } else { Err("the archive failed verification".into()) }
}

pub type Archive = tar::Archive<Box<dyn Read>>;

/// Returns none for a file that is not compressed with gzip or zstd.
pub fn open(path: &Path) -> io::Result<Option<Archive>> {
    let mut file = BufReader::new(File::open(path)?);
    let source: Box<dyn Read> = match file.fill_buf()? {
        start if start.starts_with(GZIP_MAGIC) => Box::new(Gzip(Some(GzDecoder::new(file)))),
        start if start.starts_with(ZSTD_MAGIC) => Box::new(zstd::Decoder::with_buffer(file)?),
        _ => return Ok(None),
    };
    let mut archive = tar::Archive::new(source);
    // Reading past the end marker also verifies the checksum of the compression.
    archive.set_ignore_zeros(true);
    Ok(Some(archive))
}

/// Like `MultiGzDecoder`, but accepts the zeros with which bsdtar pads its output.
struct Gzip(Option<GzDecoder<BufReader<File>>>);

impl Read for Gzip {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while let Some(mut decoder) = self.0.take() {
            let count = decoder.read(buffer)?;
            if count > 0 || buffer.is_empty() {
                self.0 = Some(decoder);
                return Ok(count);
            }
            let mut file = decoder.into_inner();
            while file.fill_buf()?.first() == Some(&0) {
                file.consume(1);
            }
            self.0 = (!file.buffer().is_empty()).then(|| GzDecoder::new(file));
        }
        Ok(0)
    }
}

/// Extracts the selected files into a directory, and returns the paths of the links and special files. Symbolic links
/// and special files are not created, so that no entry can lead out of the directory.
pub fn unpack(mut archive: Archive, into: &Path, select: impl Fn(&Path) -> bool) -> Result<Vec<PathBuf>> {
    let inside = |name: &Path| {
        let is_plain = name.components().all(|part| matches!(part, Component::Normal(_) | Component::CurDir));
        is_plain.then(|| into.join(name)).ok_or_else(|| format!("it contains {}", name.display()))
    };
    let mut links = Vec::new();
    for entry in archive.entries()? {
        let mut entry = entry?;
        let (path, kind) = (inside(&entry.path()?)?, entry.header().entry_type());
        if kind.is_dir() || kind.is_pax_global_extensions() || !select(&path) {
            continue;
        }
        // The tar crate would extract such a file under another name, and its data would be missing.
        let mut extensions = entry.pax_extensions()?.into_iter().flatten().flatten();
        let is_sparse = extensions.any(|extension| extension.key_bytes().starts_with(b"GNU.sparse"));
        ensure!(!is_sparse, "it has sparse files; unpack it and pack it again with tar --format gnutar");
        fs::create_dir_all(path.parent().unwrap_or(into))?;
        // A later entry replaces an earlier one.
        drop(fs::remove_file(&path));
        if matches!(kind, EntryType::Regular | EntryType::GNUSparse) {
            let mut file = File::options().write(true).create_new(true).mode(0o600).open(&path)?;
            ensure!(io::copy(&mut entry, &mut file)? == entry.size(), "it is truncated");
            continue;
        }
        if let Some(original) = entry.link_name()?.filter(|_| kind.is_hard_link()) {
            fs::hard_link(inside(&original)?, &path)?;
        }
        links.push(path);
    }
    Ok(links)
}
