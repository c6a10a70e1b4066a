//! Writes an archive to a bucket.

use std::io;

use hypercache_persistence_files::backup::Output;

use crate::destination::Upload;

pub struct UploadOutput(pub Upload);

impl Output for UploadOutput {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.append(bytes)
    }

    fn checkpoint(&mut self) -> io::Result<()> {
        self.0.checkpoint();
        Ok(())
    }

    fn rewind(&mut self) -> io::Result<()> {
        self.0.rewind();
        Ok(())
    }

    fn clear(&mut self) -> io::Result<()> {
        self.0.clear();
        Ok(())
    }
}
