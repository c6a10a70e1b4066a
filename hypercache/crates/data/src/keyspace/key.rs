//! Keys, their hashes, and the sessions that they belong to.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::keyspace::slot::{hash_tag, partition_of, slot_of};

/// The secret hash seed (XXH3, <https://xxhash.com>). It is generated once per node so that clients cannot
/// choose colliding keys. All stores of a node share it.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct HashSeed(pub u64);

impl HashSeed {
    /// The 64-bit hash of some bytes.
    pub fn hash(self, bytes: &[u8]) -> u64 {
        xxh3_64_with_seed(bytes, self.0)
    }
}

/// How the keys of one keyspace are hashed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyHasher {
    seed: HashSeed,
    /// Leading bits taken from the session's hash, including the partition bits. 0 if unused.
    session_bits: u32,
    /// Leading bits that hold the partition number in a cluster. 0 if unused.
    partition_bits: u32,
}

impl KeyHasher {
    /// Creates a hasher whose leading `shard_bits` bits, fewer than 64, select the shard. In session mode
    /// these bits come from the session. The leading `partition_bits` of them are the partition number, which
    /// follows from the slot of the key, or of its session's name.
    #[inline]
    pub fn of_shards(seed: HashSeed, by_session: bool, shard_bits: u32, partition_bits: u32) -> Self {
        debug_assert!(shard_bits < 64, "some bits have to tell keys of a session apart");
        Self { seed, session_bits: if by_session { shard_bits } else { 0 }, partition_bits }
    }

    /// The 64-bit hash of a key.
    #[inline(always)]
    pub fn hash(self, key: &[u8]) -> u64 {
        let own = self.seed.hash(key);
        if self.session_bits | self.partition_bits == 0 {
            return own;
        }
        self.placed(own, key)
    }

    /// Replaces the leading bits of `own` with those of the key's session or partition.
    #[inline(never)]
    fn placed(self, own: u64, key: &[u8]) -> u64 {
        if self.session_bits == 0 {
            return self.place(own, key);
        }
        let of_key = u64::MAX >> self.session_bits;
        self.session(key) & !of_key | own & of_key
    }

    /// The 64-bit hash of the session that a key belongs to.
    pub fn session(self, key: &[u8]) -> u64 {
        let name = session_of(key);
        self.place(self.seed.hash(name), name)
    }

    /// Replaces the leading bits of `hash` with the partition of `name`, if there are partitions.
    fn place(self, hash: u64, name: &[u8]) -> u64 {
        if self.partition_bits == 0 {
            return hash;
        }
        let partition = partition_of(slot_of(name), self.partition_bits) as u64;
        partition << (u64::BITS - self.partition_bits) | hash & (u64::MAX >> self.partition_bits)
    }
}

impl From<HashSeed> for KeyHasher {
    /// Takes all bits from the key.
    fn from(seed: HashSeed) -> Self {
        Self { seed, session_bits: 0, partition_bits: 0 }
    }
}

/// A key's session: its Redis Cluster hash tag (non-empty text between the first `{` and the next `}`),
/// otherwise the text before the last `:`, otherwise the whole key. For example, `u1` and `u1:cart` both
/// belong to session `u1`.
pub fn session_of(key: &[u8]) -> &[u8] {
    if let Some(tag) = hash_tag(key) {
        return tag;
    }
    match key.iter().rposition(|byte| *byte == b':') {
        Some(end) if end > 0 => &key[..end],
        _ => key,
    }
}

/// A key with its hash, computed once.
#[derive(Debug, Clone, Copy)]
pub struct HashedKey<'a> {
    /// The key.
    pub bytes: &'a [u8],
    /// Its hash in its keyspace.
    pub hash: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_session_is_the_hash_tag_or_the_text_before_the_last_colon() {
        for (key, session) in [
            ("u1", "u1"),
            ("u1:cart", "u1"),
            ("shop:u1:cart", "shop:u1"),
            ("cart:{u1}", "u1"),
            ("{u1}:cart:items", "u1"),
            ("{a}{b}:c", "a"),
            ("{}:cart", "{}"),
            ("{}{u1}", "{}{u1}"),
            ("x:{u1", "x"),
            ("{u1", "{u1"),
            ("}{u1}", "u1"),
            ("{{u1}}", "{u1"),
            ("u1:", "u1"),
            (":cart", ":cart"),
            (":", ":"),
            ("", ""),
        ] {
            assert_eq!(session_of(key.as_bytes()), session.as_bytes(), "{key}");
        }
    }

    #[test]
    fn keys_of_a_session_share_only_the_shard_bits() {
        let (hasher, plain) = (KeyHasher::of_shards(HashSeed(9), true, 4, 0), KeyHasher::from(HashSeed(9)));
        let keys: Vec<String> = (0..200).map(|n| format!("u1:{n}")).collect();
        let mut hashes: Vec<u64> = keys.iter().map(|key| hasher.hash(key.as_bytes())).collect();
        assert!(hashes.iter().all(|hash| hash >> 60 == hasher.session(b"u1:0") >> 60));
        hashes.sort_unstable();
        hashes.dedup();
        assert_eq!(hashes.len(), keys.len());
        assert!(
            keys.iter().all(|key| plain.hash(key.as_bytes()) << 4 == hasher.hash(key.as_bytes()) << 4),
            "the other bits are the key's own"
        );
        assert_eq!(plain.hash(b"u1:0"), HashSeed(9).hash(b"u1:0"));
    }

    #[test]
    fn a_hash_begins_with_the_partition() {
        for (by_session, of_session) in [(false, None), (true, Some(&b"u1"[..]))] {
            let hasher = KeyHasher::of_shards(HashSeed(9), by_session, 6, 4);
            for number in 0..500 {
                let key = format!("u1:{number}");
                let slot = slot_of(of_session.unwrap_or(key.as_bytes()));
                let hash = hasher.hash(key.as_bytes());
                assert_eq!(hash >> 60, u64::from(slot) >> 10, "{key}");
                let own = HashSeed(9).hash(key.as_bytes());
                assert_eq!(hash << 6, own << 6, "the other bits are the key's own");
                assert!(!by_session || hash >> 58 == hasher.session(key.as_bytes()) >> 58, "{key}");
            }
        }
    }
}
