//! The label at the end of each gossip datagram, which names the sender's cluster.

use crate::NodeId;
use crate::identity::ClusterId;

/// The cluster that a process belongs to, or is about to join.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Affiliation {
    pub id: ClusterId,
    /// Unknown before the first map, and at a new address, where the cluster may yet fork.
    pub lineage: Option<u64>,
}

/// Describes the sender of a gossip datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Label {
    pub node: NodeId,
    /// The cluster that the sender has promised to join, which may not have formed.
    pub promise: Option<ClusterId>,
    pub affiliation: Option<Affiliation>,
    /// The number of referrals between the sender and the cluster's metadata; 0 for a member.
    pub hops: u8,
    /// Whether the receiver is a seed of the sender.
    pub is_to_seed: bool,
}

impl Label {
    pub fn is_member(&self) -> bool {
        self.hops == 0
    }

    /// Appends the label to a gossip message.
    pub fn write(&self, out: &mut Vec<u8>) {
        let id = self.affiliation.map(|cluster| cluster.id.0);
        let lineage = self.affiliation.and_then(|cluster| cluster.lineage);
        out.extend(self.node.0.to_le_bytes());
        out.extend([self.hops, self.is_to_seed.into(), self.affiliation.is_some().into()]);
        for number in [self.promise.map(|cluster| cluster.0), id, lineage] {
            out.push(number.is_some().into());
            out.extend(number.into_iter().flat_map(u64::to_le_bytes));
        }
    }

    /// Parses the bytes after a gossip message. Later builds may append more.
    pub fn read(mut bytes: &[u8]) -> Option<Self> {
        let node = NodeId(u32::from_le_bytes(take(&mut bytes)?));
        let [hops, is_to_seed, is_affiliated] = take::<3>(&mut bytes)?;
        let mut number = || match take::<1>(&mut bytes)? {
            [0] => Some(None),
            _ => take(&mut bytes).map(|number| Some(u64::from_le_bytes(number))),
        };
        let (promise, id, lineage) = (number()?.map(ClusterId), number()?.map(ClusterId), number()?);
        // Below `features::LOWEST`, a node of 0.5.0 names its cluster only in its promise.
        let affiliation =
            if is_affiliated == 0 { None } else { Some(Affiliation { id: id.or(promise)?, lineage }) };
        Some(Self { node, promise, affiliation, hops, is_to_seed: is_to_seed != 0 })
    }
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (taken, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(*taken)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_is_read_back_and_a_truncated_one_is_rejected() {
        for label in crate::fixture::labels() {
            let mut bytes = Vec::new();
            label.write(&mut bytes);
            assert!((0..bytes.len()).all(|length| Label::read(&bytes[..length]).is_none()), "{label:?}");
            bytes.push(9);
            assert_eq!(Label::read(&bytes), Some(label));
        }
        let without_cluster_id = [7, 0, 0, 0, 0, 0, 1, 0, 0, 0];
        assert_eq!(Label::read(&without_cluster_id), None);
        let only_promised = [7, 0, 0, 0, 0, 0, 1, 1, 5, 0, 0, 0, 0, 0, 0, 0, 0, 0];
        let promised = Affiliation { id: ClusterId(5), lineage: None };
        assert_eq!(Label::read(&only_promised).unwrap().affiliation, Some(promised));
    }
}
