//! A full sync on the replica's disk. The replica deletes its old data only when this file is complete and synced.
//!
//! The file holds the leader's messages from `SyncStart` on, each after its length and its XXH3-64 checksum (8 bytes
//! each, little-endian). It gets its final name when it is complete. Releases that do not know it ignore it.

use std::fs::File;
use std::io::{BufReader, Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use hypercache_persistence_files::layout::full_sync_directory;
use hypercache_persistence_files::scratch::Writeback;
use hypercache_store::streams::Partition;
use xxhash_rust::xxh3::xxh3_64;

use crate::message::{Mark, Message};

const COMPLETE: &str = "sync1";
const INCOMPLETE: &str = "tmp";
const WRITEBACK_BYTES: u64 = 8 << 20;

/// A full sync that is being received. Dropping it deletes the file.
#[derive(Debug)]
pub struct StagedImage {
    /// The ID of the full sync.
    pub id: u64,
    path: PathBuf,
    file: File,
    writeback: Writeback,
}

/// A complete full sync on disk.
#[derive(Debug)]
pub struct CompleteImage {
    path: PathBuf,
}

fn path_of(data_dir: &Path, partition: Partition) -> PathBuf {
    full_sync_directory(data_dir).join(format!("{}-{}.{COMPLETE}", partition.group.id(), partition.number))
}

impl StagedImage {
    /// Starts the file of a full sync.
    pub fn create(data_dir: &Path, mark: Mark) -> io::Result<Self> {
        fs::create_dir_all(full_sync_directory(data_dir))?;
        let path = path_of(data_dir, mark.partition).with_extension(INCOMPLETE);
        let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&path)?;
        let mut image = Self { id: mark.copy, path, file, writeback: Writeback::every(WRITEBACK_BYTES) };
        image.append(&Message::SyncStart(mark))?;
        Ok(image)
    }

    /// Appends a message.
    pub fn append(&mut self, message: &Message) -> io::Result<()> {
        let bytes = message.write();
        let header = [bytes.len() as u64, xxh3_64(&bytes)].map(u64::to_le_bytes);
        self.file.write_all(header.as_flattened())?;
        self.file.write_all(&bytes)?;
        self.writeback.appended(&self.file, header.as_flattened().len() + bytes.len());
        Ok(())
    }

    /// Appends the last message, and makes the file durable.
    pub fn complete(mut self, mark: Mark) -> io::Result<CompleteImage> {
        self.append(&Message::SyncEnd(mark))?;
        self.file.sync_data()?;
        let path = self.path.with_extension(COMPLETE);
        fs::rename(&self.path, &path)?;
        // The directory itself may be new.
        path.ancestors().skip(1).take(2).try_for_each(|directory| File::open(directory)?.sync_all())?;
        Ok(CompleteImage { path })
    }
}

impl Drop for StagedImage {
    fn drop(&mut self) {
        // The next full sync or the next start removes a file that is left.
        drop(fs::remove_file(&self.path));
    }
}

impl CompleteImage {
    /// The image that an earlier process left for a partition. Deletes an incomplete one.
    pub fn find(data_dir: &Path, partition: Partition) -> Option<Self> {
        let path = path_of(data_dir, partition);
        drop(fs::remove_file(path.with_extension(INCOMPLETE)));
        path.is_file().then_some(Self { path })
    }

    /// Reads the messages in order. The sequence does not end; reading past `SyncEnd` is an error.
    pub fn messages(&self) -> io::Result<impl FnMut() -> io::Result<Message> + use<>> {
        let mut file = BufReader::new(File::open(&self.path)?);
        let file_bytes = file.get_ref().metadata()?.len();
        Ok(move || {
            let mut header = [[0; 8]; 2];
            file.read_exact(header.as_flattened_mut())?;
            let [length, checksum] = header.map(u64::from_le_bytes);
            let mut bytes = vec![0; length.min(file_bytes) as usize];
            file.read_exact(&mut bytes)?;
            if xxh3_64(&bytes) != checksum {
                return Err(io::Error::new(io::ErrorKind::InvalidData, "checksum mismatch"));
            }
            Message::read(bytes.into()).map_err(io::Error::other)
        })
    }

    /// Deletes the file.
    pub fn remove(self) {
        // The next start removes a file that is left.
        drop(fs::remove_file(&self.path));
    }
}

#[cfg(test)]
mod tests {
    use hypercache_config::PlacementGroup;

    use super::*;
    use crate::backlog::Position;
    use crate::message::SyncChunk;

    #[test]
    fn only_a_complete_image_is_found_and_any_damage_is_detected() {
        let directory = tempfile::tempdir().unwrap();
        let partition = Partition { group: PlacementGroup::sharded(3), number: 5 };
        let mark = Mark { partition, generation: 2, copy: 7, last: Position { era: 1, index: 9 } };
        let piece =
            Message::SyncChunk(SyncChunk { partition, copy: 7, store: 0, time: 1, entries: "keys".into() });
        std::mem::forget(StagedImage::create(directory.path(), mark).unwrap());
        assert!(CompleteImage::find(directory.path(), partition).is_none());
        assert_eq!(fs::read_dir(full_sync_directory(directory.path())).unwrap().count(), 0);

        let mut staged = StagedImage::create(directory.path(), mark).unwrap();
        staged.append(&piece).unwrap();
        staged.complete(mark).unwrap();
        let image = CompleteImage::find(directory.path(), partition).unwrap();
        let read =
            || std::iter::repeat_with(image.messages().unwrap()).take(3).collect::<io::Result<Vec<_>>>();
        assert_eq!(read().unwrap(), [Message::SyncStart(mark), piece, Message::SyncEnd(mark)]);
        let bytes = fs::read(&image.path).unwrap();
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 0x10;
            fs::write(&image.path, damaged).unwrap();
            assert!(read().is_err(), "byte {at}");
        }
    }
}
