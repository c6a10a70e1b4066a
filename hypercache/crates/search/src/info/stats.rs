//! The figures of an index, and the form in which nodes exchange them.
//!
//! That form is a list of 8-byte little-endian words: six figures, the failures of each field, the other figures, and a padded
//! key for each field.

/// The figures of an index, or of its part in some shards.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Stats {
    /// The documents that can match.
    pub documents: u64,
    /// The documents with a value that does not fit its field.
    pub failures: u64,
    pub bytes: u64,
    /// The part of `bytes` in vector indexes.
    pub vector_bytes: u64,
    /// The vectors that are not in their graph yet.
    pub vectors_pending: u64,
    /// The distinct words. A sum counts a word once for each node that has it.
    pub terms: u64,
    /// `failures` by the position of the field.
    pub field_failures: Vec<u64>,
    /// The document ids up to the highest one in use.
    pub ids: u64,
    /// The words, tags, numbers and points of all documents.
    pub records: u64,
    /// The parts of `bytes` that map terms and numbers to documents, that describe documents, and that map keys to them.
    pub inverted_bytes: u64,
    pub document_bytes: u64,
    pub key_bytes: u64,
    pub indexing_ns: u64,
    /// Searches and aggregations, by dialect.
    pub queries: [u64; 4],
    /// By the position of the field, a key that it keeps from being indexed, if there is one.
    pub failed_keys: Vec<Vec<u8>>,
}

impl Stats {
    /// Adds the figures of other shards.
    pub fn add(&mut self, mut other: Self) {
        self.field_failures.resize(other.field_failures.len(), 0);
        self.failed_keys.resize(other.field_failures.len(), Vec::new());
        for (own, key) in
            self.failed_keys.iter_mut().zip(&mut other.failed_keys).filter(|(own, _)| own.is_empty())
        {
            std::mem::swap(own, key);
        }
        self.numbers().zip(other.numbers()).for_each(|(sum, part)| *sum = sum.saturating_add(*part));
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut bytes: Vec<u8> = self.clone().numbers().flat_map(|number| number.to_le_bytes()).collect();
        for key in &self.failed_keys {
            bytes.extend((key.len() as u64).to_le_bytes());
            bytes.extend(key);
            bytes.resize(bytes.len().next_multiple_of(8), 0);
        }
        bytes
    }

    /// The inverse of `encode`, for an index with this many fields.
    pub fn decode(bytes: &[u8], fields: usize) -> Option<Self> {
        let (mut words, []) = bytes.as_chunks::<8>() else { return None };
        let mut stats = Self { field_failures: vec![0; fields], ..Self::default() };
        for number in stats.numbers() {
            *number = u64::from_le_bytes(*words.split_off_first()?);
        }
        while let Some(length) = words.split_off_first() {
            let length = usize::try_from(u64::from_le_bytes(*length)).ok()?;
            stats.failed_keys.push(words.split_off(..length.div_ceil(8))?.as_flattened()[..length].to_vec());
        }
        Some(stats)
    }

    fn numbers(&mut self) -> impl Iterator<Item = &mut u64> {
        let Self { documents, failures, bytes, vector_bytes, vectors_pending, terms, field_failures, .. } =
            self;
        let first = [documents, failures, bytes, vector_bytes, vectors_pending, terms];
        let Self { ids, records, inverted_bytes, document_bytes, key_bytes, indexing_ns, queries, .. } = self;
        let others = [ids, records, inverted_bytes, document_bytes, key_bytes, indexing_ns];
        first.into_iter().chain(field_failures).chain(others).chain(queries)
    }
}
