//! Replication positions as notes in the WAL (`record::push_note`).
//!
//! ```text
//! checkpoint = 0, node id (4 bytes)
//! position   = 1, placement group, partition (2), flags, era (8), entry number (0 to 8)
//! ```
//!
//! A record that changes a replicated partition ends with that partition's position. A checkpoint is followed by the
//! positions of all partitions, and supersedes all earlier notes. Numbers are little-endian.

use std::collections::BTreeMap;

use crate::record;

const CHECKPOINT: u8 = 0;
const POSITION: u8 = 1;

/// The partition number that stands for all partitions of a placement group that have no note of their own.
pub const OTHERS: u16 = u16::MAX;

/// The position of one partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Note {
    /// The era of the last entry.
    pub era: u64,
    /// The number of the last entry.
    pub index: u64,
    /// The state of the replica, as `cluster_replication::positions` encodes it.
    pub flags: u8,
}

/// Adds the position of a partition to a record.
pub fn push(record: &mut Vec<u8>, now: u64, (group, partition): (u8, u16), note: Note) {
    let mut bytes = [0; 21];
    bytes[..2].copy_from_slice(&[POSITION, group]);
    bytes[2..4].copy_from_slice(&partition.to_le_bytes());
    bytes[4] = note.flags;
    bytes[5..13].copy_from_slice(&note.era.to_le_bytes());
    bytes[13..].copy_from_slice(&note.index.to_le_bytes());
    let unused = note.index.leading_zeros() as usize / 8;
    record::push_note(record, now, &bytes[..bytes.len() - unused]);
}

/// Starts a checkpoint in an empty record.
pub fn push_checkpoint(record: &mut Vec<u8>, now: u64, node: u32) {
    let [a, b, c, d] = node.to_le_bytes();
    record::push_note(record, now, &[CHECKPOINT, a, b, c, d]);
}

/// The latest positions in a WAL.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Notes {
    /// The node that wrote the last checkpoint; none if there is no checkpoint.
    pub node: Option<u32>,
    /// By placement group and partition.
    pub positions: BTreeMap<(u8, u16), Note>,
}

impl Notes {
    /// Takes the next note. Unknown kinds are ignored.
    pub fn read(&mut self, note: &[u8]) {
        match note {
            [CHECKPOINT, a, b, c, d] => {
                *self = Self { node: Some(u32::from_le_bytes([*a, *b, *c, *d])), ..Self::default() };
            }
            [POSITION, group, low, high, flags, rest @ ..] => {
                let Some((era, used)) = rest.split_first_chunk() else { return };
                let index = used.iter().rev().fold(0, |index, byte| index << 8 | u64::from(*byte));
                let note = Note { era: u64::from_le_bytes(*era), index, flags: *flags };
                self.positions.insert((*group, u16::from_le_bytes([*low, *high])), note);
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::record::Requests;

    proptest! {
        #[test]
        fn a_checkpoint_replaces_earlier_positions(
            node: u32, key: (u8, u16), era: u64, flags: u8, index in prop_oneof![0..300_u64, any::<u64>()],
        ) {
            let (note, mut record, mut notes) = (Note { era, index, flags }, Vec::new(), Notes::default());
            push(&mut record, 7, (key.0.wrapping_add(1), 0), Note::default());
            push_checkpoint(&mut record, 0, node);
            push(&mut record, 0, key, Note::default());
            push(&mut record, 0, key, note);
            Requests::default().read_with_notes(&record, |_| panic!("no request"), |note| notes.read(note)).unwrap();
            prop_assert_eq!(notes, Notes { node: Some(node), positions: [(key, note)].into() });
        }

        #[test]
        fn a_note_of_any_bytes_changes_at_most_one_position(bytes in prop::collection::vec(any::<u8>(), 0..40)) {
            let mut notes = Notes::default();
            notes.read(&bytes);
            prop_assert!(notes.positions.len() <= 1);
        }
    }
}
