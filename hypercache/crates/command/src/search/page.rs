//! The results of a search, as a reply or as one leader's part of it.

use hypercache_resp::ReplyWriter;
use hypercache_search::Request;

/// One result, already encoded in the client's protocol.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Row<'a> {
    /// Decides between equal distances; see `Hit::rank`.
    pub rank: &'a [u8],
    pub order: &'a [u8],
    /// The distance by which KNN selects, in the precision that nodes exchange.
    pub distance: f32,
    pub encoded: &'a [u8],
}

#[derive(Debug, Default, PartialEq)]
pub(super) struct Page<'a> {
    pub total: u64,
    pub nearest: Option<f32>,
    pub rows: Vec<Row<'a>>,
}

impl<'a> Page<'a> {
    pub fn write(&self, request: &Request, reply: &mut ReplyWriter) {
        request.layout().write_head(self.total, self.rows.len(), reply);
        self.rows.iter().for_each(|row| reply.raw(row.encoded));
        request.layout().write_tail(reply);
    }

    /// The form in which a part travels between nodes.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = self.total.to_le_bytes().to_vec();
        bytes.extend(self.nearest.unwrap_or(f32::NAN).to_le_bytes());
        for row in &self.rows {
            bytes.extend(row.distance.to_le_bytes());
            for field in [row.rank, row.order, row.encoded] {
                bytes.extend((field.len() as u64).to_le_bytes());
                bytes.extend(field);
            }
        }
        bytes
    }

    pub fn decode(mut bytes: &'a [u8]) -> Option<Self> {
        let bytes = &mut bytes;
        let total = u64::from_le_bytes(take(bytes)?);
        let nearest = Some(f32::from_le_bytes(take(bytes)?)).filter(|distance| !distance.is_nan());
        let mut rows = Vec::new();
        while !bytes.is_empty() {
            let distance = f32::from_le_bytes(take(bytes)?);
            let mut field = || {
                let length = usize::try_from(u64::from_le_bytes(take(bytes)?)).ok()?;
                bytes.split_off(..length)
            };
            rows.push(Row { distance, rank: field()?, order: field()?, encoded: field()? });
        }
        Some(Self { total, nearest, rows })
    }

    /// Combines parts that were found with `Request::widen`, and keeps the window of `request`.
    pub fn merge(parts: Vec<Self>, request: &Request) -> Self {
        let mut all = Self::default();
        for part in parts {
            all.total += part.total;
            all.nearest = all.nearest.into_iter().chain(part.nearest).reduce(f32::min);
            all.rows.extend(part.rows);
        }
        if let Some(k) = request.knn() {
            all.rows
                .sort_by(|one, other| one.distance.total_cmp(&other.distance).then(one.rank.cmp(other.rank)));
            all.rows.truncate(k);
            all.total = all.total.min(k as u64);
        }
        all.rows.sort_by_key(|row| row.order);
        all.rows = all.rows.into_iter().skip(request.offset).take(request.count).collect();
        all
    }
}

pub(super) fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    bytes.split_off(..N)?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_survives_encoding_and_a_truncated_row_is_refused() {
        let row = Row { rank: b"k", order: b"", distance: 0.25, encoded: b"$1\r\nk\r\n" };
        for nearest in [None, Some(0.25)] {
            let page = Page { total: 7, nearest, rows: vec![row] };
            let bytes = page.encode();
            assert_eq!(Page::decode(&bytes), Some(page));
            assert!((13..bytes.len()).all(|end| Page::decode(&bytes[..end]).is_none()));
        }
    }
}
