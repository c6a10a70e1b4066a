//! Streams an object as a multipart upload, one part at a time.

use std::io;

use bytes::Bytes;
use object_store::aws::AmazonS3;
use object_store::multipart::{MultipartStore as _, PartId};

use crate::destination::Bucket;
use crate::destination::bucket::path;

/// S3 accepts up to 10,000 parts of this size or more.
const PART_BYTES_MIN: usize = 5 << 20;
/// This many parts have the same size, as some servers require of all parts. Twice the expected size fits in them.
const EQUAL_PARTS: usize = 6000;
/// After that, the size doubles every this many parts.
const DOUBLING_PARTS: usize = 400;

/// An upload in progress. Dropping it before `complete` removes its parts, if the server responds.
///
/// It buffers at most two parts: the current one, and the one that has the checkpoint.
pub struct Upload {
    bucket: Bucket,
    key: String,
    id: String,
    /// The client that began it. All parts have a checksum header, or none has.
    store: AmazonS3,
    first_part_bytes: usize,
    parts: Vec<PartId>,
    buffer: Vec<u8>,
    checkpoint: Checkpoint,
    is_complete: bool,
}

#[derive(Default)]
struct Checkpoint {
    part: usize,
    offset: usize,
    /// The bytes of that part, once it has been sent.
    sent: Bytes,
}

fn part_bytes(first_part_bytes: usize, index: usize) -> usize {
    first_part_bytes << (index + 1).saturating_sub(EQUAL_PARTS).div_ceil(DOUBLING_PARTS)
}

impl Bucket {
    /// Begins an upload. The object may become far larger than `expected_bytes`.
    pub fn upload(&self, key: &str, expected_bytes: u64) -> io::Result<Upload> {
        let (id, store) = self.begin_upload(key)?;
        Ok(Upload {
            id,
            store,
            bucket: self.clone(),
            key: key.to_owned(),
            first_part_bytes: PART_BYTES_MIN.max((expected_bytes / (EQUAL_PARTS as u64 / 2)) as usize),
            parts: Vec::new(),
            buffer: Vec::new(),
            checkpoint: Checkpoint::default(),
            is_complete: false,
        })
    }

    fn begin_upload(&self, key: &str) -> io::Result<(String, AmazonS3)> {
        let path = path(key)?;
        self.write(|store| Ok((self.run("write", key, store.create_multipart(&path))?, store.clone())))
    }
}

impl Upload {
    /// What `Bucket::abort` needs if this process dies.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// The bytes in its buffers.
    pub fn buffered_bytes(&self) -> usize {
        self.buffer.len() + self.checkpoint.sent.len()
    }

    pub fn append(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let missing = part_bytes(self.first_part_bytes, self.parts.len()) - self.buffer.len();
            if missing == 0 {
                self.send_part()?;
                continue;
            }
            let (piece, rest) = bytes.split_at(missing.min(bytes.len()));
            self.buffer.reserve_exact(missing);
            self.buffer.extend_from_slice(piece);
            bytes = rest;
        }
        Ok(())
    }

    /// Marks the position to which `rewind` returns.
    pub fn checkpoint(&mut self) {
        self.checkpoint =
            Checkpoint { part: self.parts.len(), offset: self.buffer.len(), sent: Bytes::new() };
    }

    /// Discards what was appended after the checkpoint. Parts that are sent again replace the earlier ones.
    pub fn rewind(&mut self) {
        if self.parts.len() > self.checkpoint.part {
            self.parts.truncate(self.checkpoint.part);
            self.buffer = std::mem::take(&mut self.checkpoint.sent).into();
        }
        self.buffer.truncate(self.checkpoint.offset);
    }

    /// Discards everything.
    pub fn clear(&mut self) {
        self.checkpoint = Checkpoint::default();
        self.rewind();
    }

    /// Makes the object appear, replacing any object with its key.
    pub fn complete(mut self) -> io::Result<()> {
        self.send_part()?;
        let (bucket, path) = (&self.bucket, path(&self.key)?);
        let parts = std::mem::take(&mut self.parts);
        bucket.run("write", &self.key, self.store.complete_multipart(&path, &self.id, parts))?;
        self.is_complete = true;
        Ok(())
    }

    fn send_part(&mut self) -> io::Result<()> {
        let (path, index) = (path(&self.key)?, self.parts.len());
        let bytes = Bytes::from(std::mem::take(&mut self.buffer));
        let send = |upload: &Self| {
            let request = upload.store.put_part(&path, &upload.id, index, bytes.clone().into());
            upload.bucket.run("write", &upload.key, request)
        };
        let part = match send(self) {
            Err(error) if index == 0 && self.bucket.gives_up_checksums(&error) => {
                self.bucket.abort(&self.key, &self.id)?;
                (self.id, self.store) = self.bucket.begin_upload(&self.key)?;
                send(self)?
            }
            sent => sent?,
        };
        self.parts.push(part);
        if index == self.checkpoint.part && self.checkpoint.offset > 0 {
            self.checkpoint.sent = bytes;
        }
        Ok(())
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        if !self.is_complete {
            // The caller already has an error to report.
            drop(self.bucket.abort(&self.key, &self.id));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_object_fits_in_the_parts_that_s3_allows() {
        let sizes: Vec<_> = (0..10_000).map(|index| part_bytes(PART_BYTES_MIN, index)).collect();
        assert!(sizes[..EQUAL_PARTS].iter().all(|size| *size == PART_BYTES_MIN));
        assert!(sizes.iter().sum::<usize>() > 3 << 40 && sizes[9999] <= 5 << 30);
        let mut sent = 0;
        for size in sizes {
            assert!(size <= PART_BYTES_MIN.max(sent / 300), "a part of {size} bytes after {sent}");
            sent += size;
        }
    }
}
