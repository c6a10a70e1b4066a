//! The index and the vectors of a simulated semantic cache.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_resp::frame::Frame;
use rand::rngs::SmallRng;
use rand::{Rng, RngExt, SeedableRng};

use crate::client::{LinkError, RespConnection};
use crate::incident::services::Behaviour;
use crate::incident::setup;
use crate::operation::Operation;
use crate::plan::{ClientOptions, Phase};
use crate::progress::Progress;
use crate::request::write_command;

pub const PREFIX: &str = "answer:";
const INDEX: &str = "answers";
const DIMENSION: usize = 64;

/// The length of the noise in a rephrased question, relative to its vector. It gives cosine distances up to about 0.2.
const NOISE_MAX: f32 = 0.75;

const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The embedding of question `number`.
fn embedding(number: u64) -> [f32; DIMENSION] {
    let mut rng = SmallRng::seed_from_u64(number);
    std::array::from_fn(|_| rng.random_range(-1.0..1.0))
}

/// An embedding near that of question `number`, or with `None` that of a new question.
fn rephrased(number: Option<u64>, rng: &mut impl Rng) -> [f32; DIMENSION] {
    let noise = rng.random_range(0.0..NOISE_MAX);
    embedding(number.unwrap_or_else(|| rng.next_u64())).map(|it| it + noise * rng.random_range(-1.0_f32..1.0))
}

fn blob(vector: [f32; DIMENSION]) -> Vec<u8> {
    vector.into_iter().flat_map(f32::to_le_bytes).collect()
}

pub fn write_answer(out: &mut Vec<u8>, key: &[u8], number: u64, text: &[u8]) {
    write_command(out, &[b"HSET", key, b"response", text, b"embedding", &blob(embedding(number))]);
}

pub fn write_lookup(out: &mut Vec<u8>, number: Option<u64>, rng: &mut impl Rng) {
    let vector = blob(rephrased(number, rng));
    let mut words =
        ["FT.SEARCH", INDEX, "*=>[KNN 1 @embedding $vector AS distance]"].map(str::as_bytes).to_vec();
    words.extend("RETURN 2 response distance DIALECT 2 PARAMS 2 vector".split(' ').map(str::as_bytes));
    words.push(&vector);
    write_command(out, &words);
}

/// Creates the index if the phase searches. If a server refuses, the phase runs without its searches.
pub async fn create_index(
    phase: &mut Phase,
    options: &ClientOptions,
    timeout: Duration,
    progress: &Progress,
) -> Result<(), LinkError> {
    if let Some(at) = phase.services.iter().position(|service| service.behaviour == Behaviour::Searches) {
        // The targets of services are one cluster.
        return match create_at(&phase.targets[0], &setup::options(&phase.services[at], options), timeout)
            .await
        {
            Err(error @ LinkError::Refused { .. }) => {
                progress.note(&format!("{}: skipping the searches; {error}", phase.name));
                phase.connections -= phase.services.remove(at).connections;
                Ok(())
            }
            result => result,
        };
    }
    let searches = |operation| operation == Operation::Knn;
    if !phase.workload.mix.operations().any(searches) {
        return Ok(());
    }
    for target in Arc::clone(&phase.targets).iter() {
        match create_at(target, options, timeout).await {
            Err(error @ LinkError::Refused { .. }) => {
                let Some(mix) = phase.workload.mix.without(searches) else { return Err(error) };
                progress.note(&format!("{}: skipping the searches; {target}: {error}", phase.name));
                Arc::make_mut(&mut phase.workload).mix = mix;
                break;
            }
            result => result?,
        }
    }
    Ok(())
}

async fn create_at(target: &str, options: &ClientOptions, timeout: Duration) -> Result<(), LinkError> {
    let command = format!(
        "FT.CREATE {INDEX} ON HASH PREFIX 1 {PREFIX} SCHEMA embedding VECTOR FLAT 6 TYPE FLOAT32 DIM {DIMENSION} \
         DISTANCE_METRIC COSINE"
    );
    let words: Vec<_> = command.split(' ').map(str::as_bytes).collect();
    let until = Instant::now() + timeout;
    let mut connection = RespConnection::open(target, options, until).await?;
    // The node would log an attempt to create the index again as an error.
    let is_index = |name: &Frame| matches!(name, Frame::Bulk(name) | Frame::Simple(name) if name == INDEX);
    if let Frame::Array(names) | Frame::Set(names) = connection.query(&[b"FT._LIST"], until).await?
        && names.iter().any(is_index)
    {
        return Ok(());
    }
    loop {
        match connection.require("FT.CREATE", &words, Instant::now() + timeout).await {
            Err(LinkError::Refused { reply, .. }) if reply.contains("already exists") => return Ok(()),
            // A new store may have no leader yet.
            Err(LinkError::Refused { reply, .. })
                if reply.starts_with("CLUSTERDOWN") && Instant::now() < until =>
            {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            result => return result,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn distance(a: [f32; DIMENSION], b: [f32; DIMENSION]) -> f32 {
        let dot = |a: [f32; DIMENSION], b: [f32; DIMENSION]| a.iter().zip(b).map(|(a, b)| a * b).sum::<f32>();
        1.0 - dot(a, b) / (dot(a, a) * dot(b, b)).sqrt()
    }

    #[test]
    fn a_threshold_separates_rephrased_questions_from_new_ones() {
        let mut rng = SmallRng::seed_from_u64(1);
        for number in 0..200 {
            assert!(distance(embedding(number), rephrased(Some(number), &mut rng)) < 0.4);
            assert!(distance(embedding(number), rephrased(None, &mut rng)) > 0.4);
        }
    }
}
