//! An in-memory disk for tests. It injects errors, and a crash loses or tears unsynced data.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use std::{io, thread};

use parking_lot::Mutex;

use crate::disk::{Disk, DiskFile, Space};

/// The unit of atomic writes.
const SECTOR: usize = 512;

/// How a call fails. A failed sync has one effect: its data stays readable, but never becomes durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The call fails with this error and has no effect. Later calls succeed.
    Once(io::ErrorKind),
    /// The call and every later mutating call fail with this error and have no effect, until `heal`.
    From(io::ErrorKind),
    /// An append is short; any other call fails with an I/O error. Later calls succeed.
    Short,
    /// The machine crashes, and all later mutating calls fail. An append may be partly applied.
    Crash,
}

/// What a crash does to unsynced data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tear {
    /// Nothing is lost, as when only the process dies.
    Nothing,
    /// Everything is lost.
    All,
    /// Each file loses a random suffix, and some directory changes are lost. The value is the seed.
    Tails(u64),
    /// Random sectors and some directory changes are lost. The value is the seed.
    Sectors(u64),
}

#[derive(Debug, Default, Clone)]
struct Content {
    now: Vec<u8>,
    durable: Vec<u8>,
    /// The length of the prefix of `now` that a sync does not write again.
    clean: usize,
}

impl Content {
    fn synced(bytes: Vec<u8>) -> Self {
        Self { clean: bytes.len(), now: bytes.clone(), durable: bytes }
    }

    /// What the disk holds once the dirty bytes are written. Those of a failed sync are missing.
    fn written_back(&self) -> Vec<u8> {
        let mut bytes = self.durable.clone();
        bytes.resize(self.clean, 0);
        bytes.extend_from_slice(&self.now[self.clean..]);
        bytes
    }
}

#[derive(Debug, Default)]
struct State {
    files: Vec<Content>,
    names: BTreeMap<PathBuf, usize>,
    durable_names: BTreeMap<PathBuf, usize>,
    calls: u64,
    fault: Option<(u64, Fault)>,
    /// Restricts faults to the calls of this name. `None` means all mutating calls.
    only: Option<&'static str>,
    crashed: bool,
    capacity: Option<u64>,
    log: Vec<String>,
}

/// Clones share the same disk.
#[derive(Debug, Clone, Default)]
pub struct FaultyDisk {
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct FaultyFile {
    state: Arc<Mutex<State>>,
    file: usize,
}

/// A deterministic pseudo-random number.
fn pseudo_random(seed: u64, number: u64) -> u64 {
    xxhash_rust::xxh3::xxh3_64_with_seed(&number.to_le_bytes(), seed)
}

fn not_found() -> io::Error {
    io::ErrorKind::NotFound.into()
}

impl State {
    /// Counts a mutating call and applies its fault. Returns whether an append must be short.
    fn call(&mut self, name: &'static str) -> io::Result<bool> {
        if self.crashed {
            return Err(io::Error::other("the machine has crashed"));
        }
        if self.only.is_some_and(|only| only != name) {
            return Ok(false);
        }
        self.calls += 1;
        self.log.push(name.to_owned());
        match self.fault {
            Some((at, Fault::Once(kind))) if at == self.calls => Err(kind.into()),
            Some((at, Fault::From(kind))) if at <= self.calls => Err(kind.into()),
            Some((at, Fault::Short)) if at == self.calls && name == "append" => Ok(true),
            Some((at, Fault::Short)) if at == self.calls => Err(io::Error::other("the device failed")),
            Some((at, Fault::Crash)) if at == self.calls => {
                self.crashed = true;
                if name == "append" { Ok(true) } else { Err(io::Error::other("the machine has crashed")) }
            }
            _ => Ok(false),
        }
    }

    fn used(&self) -> u64 {
        self.names.values().map(|file| self.files[*file].now.len() as u64).sum()
    }
}

impl FaultyDisk {
    /// Makes the `nth` mutating call from now fail, counting from 1.
    pub fn fail(&self, nth: u64, fault: Fault) {
        let mut state = self.state.lock();
        state.fault = Some((state.calls + nth, fault));
    }

    /// As `fail`, but only calls of this name count: create, append, truncate, sync, rename, remove, sync_dir.
    pub fn fail_only(&self, name: &'static str, nth: u64, fault: Fault) {
        self.state.lock().only = Some(name);
        self.fail(nth, fault);
    }

    /// Runs `read` while `write` waits for the disk. Returns none if `read` waits too.
    pub fn while_stalled<T: Send>(
        &self,
        write: impl FnOnce() + Send,
        read: impl FnOnce() -> T + Send,
    ) -> Option<T> {
        let (sender, receiver) = mpsc::channel();
        thread::scope(|scope| {
            let _stall = self.state.lock();
            scope.spawn(write);
            thread::sleep(Duration::from_millis(100));
            scope.spawn(move || sender.send(read()).is_ok());
            receiver.recv_timeout(Duration::from_secs(10)).ok()
        })
    }

    /// Cancels all faults.
    pub fn heal(&self) {
        let mut state = self.state.lock();
        state.fault = None;
        state.only = None;
    }

    /// Sets the disk's capacity.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.state.lock().capacity = bytes;
    }

    /// The number of mutating calls so far.
    pub fn calls(&self) -> u64 {
        self.state.lock().calls
    }

    /// The names of those calls.
    pub fn call_names(&self) -> Vec<String> {
        self.state.lock().log.clone()
    }

    pub fn crashed(&self) -> bool {
        self.state.lock().crashed
    }

    pub fn paths(&self) -> Vec<PathBuf> {
        self.state.lock().names.keys().cloned().collect()
    }

    /// Modifies both the cached and the durable content of a file.
    pub fn edit(&self, path: &Path, change: impl Fn(&mut Vec<u8>)) {
        let mut state = self.state.lock();
        let file = state.names[path];
        let content = &mut state.files[file];
        change(&mut content.now);
        change(&mut content.durable);
        content.clean = content.now.iter().zip(&content.durable).take_while(|(now, old)| now == old).count();
    }

    /// Creates a durable file.
    pub fn put(&self, path: &Path, bytes: &[u8]) {
        let mut state = self.state.lock();
        state.files.push(Content::synced(bytes.to_vec()));
        let file = state.files.len() - 1;
        state.names.insert(path.to_owned(), file);
        state.durable_names.insert(path.to_owned(), file);
    }

    /// Crashes the machine, and returns the disk as the next start finds it. The old disk becomes unusable.
    pub fn crash(&self, tear: Tear) -> Self {
        let mut state = self.state.lock();
        state.crashed = true;
        let mut next = State::default();
        let paths: BTreeSet<&PathBuf> = state.names.keys().chain(state.durable_names.keys()).collect();
        for (index, path) in paths.into_iter().enumerate() {
            let (now, durable) = (state.names.get(path), state.durable_names.get(path));
            let latest = match tear {
                Tear::Nothing => true,
                Tear::All => false,
                Tear::Tails(seed) | Tear::Sectors(seed) => {
                    pseudo_random(seed, index as u64).is_multiple_of(2)
                }
            };
            let Some(file) = (if latest { now } else { durable }) else { continue };
            let content = &state.files[*file];
            let bytes = survivor(content, tear, index as u64);
            next.files.push(Content::synced(bytes));
            next.names.insert(path.clone(), next.files.len() - 1);
        }
        next.durable_names = next.names.clone();
        Self { state: Arc::new(Mutex::new(next)) }
    }
}

/// The content of a file after a crash.
fn survivor(content: &Content, tear: Tear, index: u64) -> Vec<u8> {
    let (now, durable) = (content.written_back(), &content.durable);
    match tear {
        Tear::Nothing => content.now.clone(),
        Tear::All => durable.clone(),
        Tear::Tails(seed) => {
            let more = now.len().saturating_sub(durable.len()) as u64;
            let length = durable.len() + (pseudo_random(seed, index + 1000) % (more + 1)) as usize;
            now[..length.min(now.len())].to_vec()
        }
        Tear::Sectors(seed) => {
            let mut bytes = now;
            for (sector, part) in bytes.chunks_mut(SECTOR).enumerate() {
                let start = sector * SECTOR;
                let old = durable.get(start..).unwrap_or_default();
                let old = &old[..old.len().min(part.len())];
                if pseudo_random(seed, index * 1_000_003 + sector as u64).is_multiple_of(3) {
                    part[..old.len()].copy_from_slice(old);
                    part[old.len()..].fill(0);
                }
            }
            bytes
        }
    }
}

impl Disk for FaultyDisk {
    fn is_memory(&self) -> bool {
        true
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let mut state = self.state.lock();
        state.call("create")?;
        if state.names.contains_key(path) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        state.files.push(Content::default());
        let file = state.files.len() - 1;
        state.names.insert(path.to_owned(), file);
        Ok(Arc::new(FaultyFile { state: Arc::clone(&self.state), file }))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let state = self.state.lock();
        let file = *state.names.get(path).ok_or_else(not_found)?;
        Ok(Arc::new(FaultyFile { state: Arc::clone(&self.state), file }))
    }

    fn open_to_read(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.open(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.call("rename")?;
        let file = state.names.remove(from).ok_or_else(not_found)?;
        state.names.insert(to.to_owned(), file);
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.call("remove")?;
        state.names.remove(path).map(|_| ()).ok_or_else(not_found)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.call("link")?;
        let file = *state.names.get(from).ok_or_else(not_found)?;
        state.names.insert(to.to_owned(), file);
        Ok(())
    }

    fn remove_directory(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.call("remove_folder")?;
        state.names.retain(|name, _| !name.starts_with(path));
        Ok(())
    }

    fn create_dir(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<PathBuf>> {
        let state = self.state.lock();
        Ok(state.names.keys().filter(|path| path.parent() == Some(directory)).cloned().collect())
    }

    fn sync_dir(&self, directory: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.call("sync_dir")?;
        let here = |path: &Path| path.parent() == Some(directory);
        let now: Vec<_> = state
            .names
            .iter()
            .filter(|(path, _)| here(path))
            .map(|(path, file)| (path.clone(), *file))
            .collect();
        state.durable_names.retain(|path, _| !here(path));
        state.durable_names.extend(now);
        Ok(())
    }

    fn space(&self, _path: &Path) -> io::Result<Space> {
        let state = self.state.lock();
        let total = state.capacity.unwrap_or(1 << 40);
        Ok(Space { free: total.saturating_sub(state.used()), total })
    }
}

impl DiskFile for FaultyFile {
    fn append(&self, bytes: &[u8]) -> io::Result<usize> {
        let mut state = self.state.lock();
        let part = state.call("append")?;
        let mut count = if part { bytes.len() / 2 } else { bytes.len() };
        if let Some(capacity) = state.capacity {
            count = count.min(usize::try_from(capacity.saturating_sub(state.used())).unwrap_or(usize::MAX));
            if count == 0 && !bytes.is_empty() {
                return Err(io::ErrorKind::StorageFull.into());
            }
        }
        state.files[self.file].now.extend_from_slice(&bytes[..count]);
        if state.crashed { Err(io::Error::other("the machine has crashed")) } else { Ok(count) }
    }

    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> io::Result<usize> {
        let state = self.state.lock();
        let content = &state.files[self.file].now;
        let rest = content.get(usize::try_from(offset).unwrap_or(usize::MAX)..).unwrap_or_default();
        let count = rest.len().min(bytes.len());
        bytes[..count].copy_from_slice(&rest[..count]);
        Ok(count)
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.state.lock().files[self.file].now.len() as u64)
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        let mut state = self.state.lock();
        state.call("truncate")?;
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        let content = &mut state.files[self.file];
        content.now.truncate(length);
        content.clean = content.clean.min(length);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        let outcome = state.call("sync").map(drop);
        if state.crashed {
            return outcome;
        }
        let content = &mut state.files[self.file];
        if outcome.is_ok() {
            content.durable = content.written_back();
        }
        // Linux marks the pages clean even if they never reached the disk, so a later sync does not write them.
        content.clean = content.now.len();
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::append_all;

    fn read(disk: &FaultyDisk, path: &str) -> Option<Vec<u8>> {
        disk.read(Path::new(path), u64::MAX).ok()
    }

    #[test]
    fn synced_data_survives_a_crash() {
        let disk = FaultyDisk::default();
        let file = disk.create(Path::new("/d/kept")).unwrap();
        append_all(&*file, b"one").unwrap();
        file.sync_data().unwrap();
        disk.sync_dir(Path::new("/d")).unwrap();
        append_all(&*file, b"two").unwrap();
        disk.create(Path::new("/d/lost")).unwrap();
        let after = disk.crash(Tear::All);
        assert_eq!(read(&after, "/d/kept").unwrap(), b"one");
        assert_eq!(read(&after, "/d/lost"), None);
        assert!(file.append(b"x").is_err());
        for seed in 0..20 {
            let torn = read(&disk.crash(Tear::Tails(seed)), "/d/kept").unwrap();
            assert!(b"onetwo".starts_with(&torn) && torn.starts_with(b"one"));
        }
        assert_eq!(read(&disk.crash(Tear::Nothing), "/d/kept").unwrap(), b"onetwo");
    }

    #[test]
    fn a_later_sync_does_not_write_the_data_of_a_failed_one() {
        let disk = FaultyDisk::default();
        disk.put(Path::new("/d/a"), b"1");
        let file = disk.open(Path::new("/d/a")).unwrap();
        append_all(&*file, b"2").unwrap();
        disk.fail(1, Fault::Once(io::ErrorKind::Other));
        assert!(file.sync_data().is_err());
        append_all(&*file, b"3").unwrap();
        file.sync_data().unwrap();
        assert_eq!(read(&disk, "/d/a").unwrap(), b"123");
        assert_eq!(read(&disk.crash(Tear::All), "/d/a").unwrap(), [b'1', 0, b'3']);
    }

    #[test]
    fn injected_faults_hit_the_chosen_call() {
        let disk = FaultyDisk::default();
        let file = disk.create(Path::new("/d/a")).unwrap();
        disk.fail(2, Fault::Short);
        assert_eq!(file.append(b"1234").unwrap(), 4);
        assert_eq!(file.append(b"1234").unwrap(), 2);
        disk.fail_only("sync", 1, Fault::Once(io::ErrorKind::Other));
        assert_eq!(file.append(b"1234").unwrap(), 4);
        assert!(file.sync_data().is_err());
        file.sync_data().unwrap();
        disk.set_capacity(Some(12));
        assert_eq!(file.append(b"1234").unwrap(), 2);
        assert_eq!(file.append(b"1234").unwrap_err().kind(), io::ErrorKind::StorageFull);
    }
}
