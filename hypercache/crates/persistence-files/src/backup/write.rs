//! Writes an archive.

use std::io;

use hypercache_data::rdb::Sink;

use crate::backup::frame::{Encoder, Kind};
use crate::backup::{Catalog, Output, frame};

/// A position in an archive that is being written.
#[derive(Debug, Clone, Copy, Default)]
struct Position {
    offset: u64,
    encoder: Encoder,
}

/// Appends frames to an output.
pub struct ArchiveWriter<'a> {
    output: &'a mut dyn Output,
    position: Position,
    checkpoint: Position,
}

impl<'a> ArchiveWriter<'a> {
    /// Begins an archive. Anything that the output already has is discarded.
    pub fn new(output: &'a mut dyn Output, catalog: &Catalog) -> io::Result<Self> {
        let version = if catalog.is_partial { frame::PARTIAL_VERSION } else { frame::VERSION };
        let header = [&frame::MAGIC[..], &version.to_le_bytes()].concat();
        output.clear()?;
        output.append(&header)?;
        let position = Position { offset: header.len() as u64, encoder: Encoder::default() };
        let mut writer = Self { output, position, checkpoint: position };
        writer.append(Kind::Catalog, &serde_json::to_vec(catalog)?)?;
        writer.checkpoint()?;
        Ok(writer)
    }

    /// Appends the payload of a key frame.
    #[cfg(test)]
    pub fn keys(&mut self, payload: &[u8]) -> io::Result<()> {
        self.append(Kind::Keys, payload)
    }

    /// Marks the position to which `rewind` returns.
    pub fn checkpoint(&mut self) -> io::Result<()> {
        self.checkpoint = self.position;
        self.output.checkpoint()
    }

    /// Discards the frames after the checkpoint.
    pub fn rewind(&mut self) -> io::Result<()> {
        self.position = self.checkpoint;
        self.output.rewind()
    }

    /// Ends the archive and returns its size in bytes.
    pub fn finish(mut self) -> io::Result<u64> {
        self.append(Kind::End, &[])?;
        Ok(self.position.offset)
    }

    fn append(&mut self, kind: Kind, payload: &[u8]) -> io::Result<()> {
        self.stream((kind, payload.len() as u64), |sink| sink(payload))
    }

    /// Appends a frame of this kind and length, whose payload arrives in pieces.
    pub fn stream(
        &mut self,
        header: (Kind, u64),
        payload: impl FnOnce(Sink<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        let Position { offset, encoder } = &mut self.position;
        let mut sink = |piece: &[u8]| self.output.append(piece).map(|()| *offset += piece.len() as u64);
        encoder.stream(header, &mut sink, payload)
    }
}
