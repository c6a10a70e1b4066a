//! Reads an object in ranges, so that a slow reader holds no request open and a failed request is repeated alone.

use std::io;
use std::io::Read;

use bytes::Bytes;
use object_store::{GetOptions, GetRange, ObjectMeta, ObjectStore as _};

use crate::destination::Bucket;
use crate::destination::bucket::path;

const RANGE_BYTES: u64 = 4 << 20;

/// A reader of one version of an object. A clone continues from the same position.
#[derive(Clone)]
pub struct Download {
    bucket: Bucket,
    key: String,
    meta: ObjectMeta,
    /// Where `chunk` ends.
    position: u64,
    chunk: Bytes,
}

impl Bucket {
    /// Fails with `NotFound` if there is no such object.
    pub fn download(&self, key: &str) -> io::Result<Download> {
        let path = path(key)?;
        // Unlike `HEAD`, `GET` explains a failure. Dropping the response for a large object ends it.
        let (meta, chunk) = self.run("read", key, async {
            let response = self.store().get_opts(&path, GetOptions::default()).await?;
            let meta = response.meta.clone();
            let chunk = if meta.size <= RANGE_BYTES { response.bytes().await? } else { Bytes::new() };
            Ok((meta, chunk))
        })?;
        Ok(Download { bucket: self.clone(), key: key.to_owned(), meta, position: chunk.len() as u64, chunk })
    }
}

impl Download {
    fn fetch(&mut self) -> io::Result<()> {
        let range = self.position..self.meta.size.min(self.position + RANGE_BYTES);
        let options = GetOptions { range: Some(GetRange::Bounded(range.clone())), ..Default::default() };
        let (meta, bytes) = self.bucket.run("read", &self.key, async {
            let response = self.bucket.store().get_opts(&self.meta.location, options).await?;
            Ok((response.meta.clone(), response.bytes().await?))
        })?;
        if (meta.size, &meta.e_tag) != (self.meta.size, &self.meta.e_tag) {
            return Err(io::Error::other("the object was replaced while it was read"));
        }
        (self.position, self.chunk) = (range.end, bytes);
        Ok(())
    }
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.chunk.is_empty() && self.position < self.meta.size {
            self.chunk = Bytes::new();
            self.fetch()?;
        }
        let piece = self.chunk.split_to(buffer.len().min(self.chunk.len()));
        buffer[..piece.len()].copy_from_slice(&piece);
        Ok(piece.len())
    }
}
