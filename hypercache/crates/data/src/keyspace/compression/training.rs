//! Trains a dictionary on a random sample of a keyspace's values, and tries it on others.

use std::time::Duration;

use zstd::zstd_safe::zstd_sys;

use crate::keyspace::compression::codec::{Encoder, LEVEL, Stopwatch};
use crate::keyspace::compression::encoded::Serialized;
use crate::keyspace::compression::saves_enough;
use crate::keyspace::entry::Entry;
use crate::keyspace::shard::Shard;
use crate::keyspace::{HeldShards, Keyspace};
use crate::value::split_mix;

const DICTIONARY_BYTES_MAX: usize = 96 << 10;
const DICTIONARY_BYTES_MIN: usize = 1 << 10;
/// A dictionary has at most this fraction of the values' bytes, and of the bytes that it is trained on.
const DATA_DIVISOR: usize = 64;
const TRAINING_DIVISOR: usize = 8;
/// Only the start of a long value is sampled, because a dictionary helps most there.
const SAMPLE_BYTES_MAX: usize = 16 << 10;
/// The most entries that are examined, in all shards together.
const ENTRIES_MAX: usize = 64 << 10;
/// This fraction of them is always measured. The copying tends to end with a large value, so it overstates their mean.
const MEASURED_DIVISOR: usize = 16;
/// One sample in this many is left out of the training, up to `TRIED_MAX`.
const TRIED_DIVISOR: usize = 6;
const TRIED_MAX: usize = 256;
/// A script can hold a shard for long.
const LOCK_TIMEOUT: Duration = Duration::from_millis(1);

/// How a dictionary is made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Method {
    /// It consists of whole samples. That takes no training, but saves less.
    Quick,
    Trained,
}

/// One value of a `Trial`, with the memory of its entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sample {
    /// The start of the key.
    pub key: Box<[u8]>,
    pub bytes: u32,
    /// Equal to `bytes` if the value would stay raw.
    pub compressed_bytes: u32,
}

/// The effect of a dictionary on values that it was not trained on.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Trial {
    pub samples: Vec<Sample>,
    /// An estimate of the memory that all values which may be compressed use when they are raw.
    pub candidate_bytes: u64,
    pub dictionary_bytes: u64,
}

impl Trial {
    /// The raw size of the samples divided by their compressed size.
    pub fn ratio(&self) -> f64 {
        let sum =
            |of: fn(&Sample) -> u32| self.samples.iter().map(|sample| f64::from(of(sample))).sum::<f64>();
        if self.samples.is_empty() {
            1.0
        } else {
            sum(|sample| sample.bytes) / sum(|sample| sample.compressed_bytes)
        }
    }

    /// An estimate of the candidates' memory with this dictionary, which is included.
    pub fn compressed_bytes(&self) -> u64 {
        (self.candidate_bytes as f64 / self.ratio()) as u64 + self.dictionary_bytes
    }
}

#[derive(Debug)]
struct Sampled {
    /// The entry without its value.
    header: Entry,
    footprint: usize,
    /// At most `SAMPLE_BYTES_MAX` of `whole_bytes`.
    value: Serialized<'static>,
    whole_bytes: usize,
}

/// Copies of randomly chosen values.
#[derive(Debug)]
pub struct Samples {
    generation: u64,
    /// In random order. The first ones are for trials.
    values: Vec<Sampled>,
    candidate_bytes: usize,
}

impl Keyspace {
    /// Copies about `bytes` of the values that may be compressed. Skips shards that stay locked.
    pub fn sample_values(&self, bytes: usize, mut random: u64, held: &mut HeldShards<'_, '_>) -> Samples {
        let (keys, generation) = (self.census().keys.max(1), self.compression.generation());
        let mut samples = Samples { generation, values: Vec::new(), candidate_bytes: 0 };
        for index in (0..self.shards()).filter(|index| self.census_of(*index).keys > 0) {
            held.with((self, index), LOCK_TIMEOUT, |shard| {
                let share = |total: usize| (total as f64 * shard.len() as f64 / keys as f64) as usize + 1;
                samples.add(shard, split_mix::next(&mut random), share(bytes), share(ENTRIES_MAX));
            });
        }
        samples.values.sort_by_cached_key(|_| split_mix::next(&mut random));
        samples
    }
}

impl Samples {
    fn add(&mut self, shard: &Shard, random: u64, bytes_max: usize, entries_max: usize) {
        let (mut entries, mut bytes, mut footprints) = (0, 0, 0);
        shard.table.visit_from(random, entries_max, |entry| {
            entries += 1;
            let is_candidate = entry.is_compressible();
            footprints += if is_candidate { entry.plain_footprint() } else { 0 };
            if let Some(mut value) =
                (is_candidate && bytes < bytes_max).then(|| shard.serialize(entry)).flatten()
            {
                let whole_bytes = value.bytes.len();
                value.bytes = value.bytes[..whole_bytes.min(SAMPLE_BYTES_MAX)].to_vec().into();
                bytes += value.bytes.len();
                self.values.push(Sampled {
                    header: entry.header(),
                    footprint: entry.plain_footprint(),
                    value: value.into_owned(),
                    whole_bytes,
                });
            }
            bytes < bytes_max || entries < entries_max / MEASURED_DIVISOR
        });
        self.candidate_bytes += footprints * shard.len() / entries.max(1);
    }

    pub fn count(&self) -> usize {
        self.values.len()
    }

    /// The samples for trials, and those for training.
    fn split(&self) -> (&[Sampled], &[Sampled]) {
        self.values.split_at(self.values.len().div_ceil(TRIED_DIVISOR).min(TRIED_MAX))
    }

    /// Makes a dictionary. It is empty if there is too little data, or if it does not save its own size.
    pub fn train(&self, method: Method, stopwatch: Stopwatch) -> (Encoder, Trial) {
        let values = self.split().1.iter().map(|sampled| &*sampled.value.bytes);
        let (bytes, lengths): (Vec<&[u8]>, Vec<usize>) = values.map(|bytes| (bytes, bytes.len())).unzip();
        let bytes = bytes.concat();
        let size = dictionary_size(self.candidate_bytes, bytes.len());
        let trained = match method {
            _ if size < DICTIONARY_BYTES_MIN => None,
            // zstd would parse a sample that begins with the magic number of a dictionary.
            Method::Quick => Some([&[0], &bytes[1..size]].concat()),
            Method::Trained => train(&bytes, &lengths, size),
        };
        let with = |content| {
            let encoder = Encoder::new(content, self.generation, stopwatch);
            let trial = self.try_out(&encoder);
            (encoder, trial)
        };
        let without = with(Vec::new());
        trained
            .map(with)
            .filter(|(_, it)| it.compressed_bytes() < without.1.compressed_bytes())
            .unwrap_or(without)
    }

    /// Compresses the samples that `train` leaves out.
    pub fn try_out(&self, encoder: &Encoder) -> Trial {
        let sample = |Sampled { header, footprint, value, whole_bytes }: &Sampled| {
            let encoded = value.encode(encoder, false).map_or(*whole_bytes, |encoded| encoded.len());
            let compressed = header.footprint_with_text(encoded * whole_bytes / value.bytes.len().max(1));
            let compressed = if saves_enough(*footprint, compressed) { compressed } else { *footprint };
            let key = header.key()[..header.key().len().min(SAMPLE_BYTES_MAX / 16)].into();
            Sample { key, bytes: *footprint as u32, compressed_bytes: compressed as u32 }
        };
        Trial {
            samples: self.split().0.iter().map(sample).collect(),
            candidate_bytes: self.candidate_bytes as u64,
            dictionary_bytes: encoder.dictionary.bytes() as u64,
        }
    }
}

/// The size of a dictionary for values of `candidate_bytes`, if it is trained on `sample_bytes` of them.
pub fn dictionary_size(candidate_bytes: usize, sample_bytes: usize) -> usize {
    DICTIONARY_BYTES_MAX.min(candidate_bytes / DATA_DIVISOR).min(sample_bytes / TRAINING_DIVISOR)
}

/// Runs zstd's fastCover trainer on concatenated samples. Its default entry point tries several parameters and needs
/// 6 MB, which the C allocator would keep.
#[expect(unsafe_code, reason = "the zstd crate wraps only the default entry point")]
fn train(samples: &[u8], lengths: &[usize], bytes: usize) -> Option<Vec<u8>> {
    assert_eq!(lengths.iter().sum::<usize>(), samples.len());
    let parameters = zstd_sys::ZDICT_fastCover_params_t {
        // Segments of `k` bytes are scored by their substrings of `d` bytes, counted in a table of 2^`f` cells.
        k: 700,
        d: 8,
        f: 18,
        steps: 0,
        nbThreads: 0,
        splitPoint: 1.0,
        accel: 1,
        shrinkDict: 0,
        shrinkDictMaxRegression: 0,
        zParams: zstd_sys::ZDICT_params_t { compressionLevel: LEVEL, notificationLevel: 0, dictID: 0 },
    };
    let (mut dictionary, count) = (vec![0; bytes], lengths.len().try_into().ok()?);
    // SAFETY: each pointer is valid for the length that goes with it, and `lengths` adds up to that of `samples`.
    let written = unsafe {
        let (to, from) = (dictionary.as_mut_ptr().cast(), samples.as_ptr().cast());
        zstd_sys::ZDICT_trainFromBuffer_fastCover(to, bytes, from, lengths.as_ptr(), count, parameters)
    };
    // An error code is a small negative number.
    dictionary.get(..written).map(<[u8]>::to_vec)
}
