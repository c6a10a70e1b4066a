//! Runs the rounds of a plan.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use tokio::sync::{mpsc, watch};

use crate::args::Repeat;
use crate::plan::{Phase, Plan, Stop};
use crate::preload::{independent_targets, preload, prepare_errors};
use crate::progress::Progress;
use crate::schedule::Pace;
use crate::tally::{Stats, Tally};
use crate::timeline::{Point, Timeline};
use crate::trace::Tracer;
use crate::worker::{Event, Job, Signal};
use crate::{incident, prepare, remedy, semantic, subscriber, timeline, worker};

/// The interval between progress updates.
const TICK: Duration = Duration::from_millis(500);

/// The delay between the start signal and the first scheduled request, so that every thread has received the signal.
const LEAD: Duration = Duration::from_millis(5);

/// The results of a phase, summed over its repetitions.
#[derive(Debug, Default)]
pub struct PhaseResult {
    /// The measured time.
    pub elapsed: Duration,
    pub tally: Tally,
    /// Excludes warm-ups and the gaps between repetitions.
    pub timeline: Vec<Point>,
}

/// The results of a run, which are partial if it ended early.
#[derive(Debug, Default)]
pub struct Outcome {
    /// `None` if the first round never started.
    pub result: Option<PhaseResult>,
    /// Why the run ended early, such as a server that was unreachable or rejected the client.
    pub error: Option<String>,
}

/// Runs the phase as often as the plan says, or until interrupted.
pub async fn run(
    plan: &Plan,
    stats: &Arc<Stats>,
    progress: &mut Progress,
    interrupted: &watch::Receiver<bool>,
    tracer: &Tracer,
) -> Outcome {
    let mut outcome = Outcome::default();
    let mut round = 0_u32;
    let (repeat, timeout) = (plan.args.repeat, plan.args.timeout);
    if let Some(description) = plan.phase.incident {
        *stats.incident.lock() = Some((plan.phase.name.clone(), description));
        progress.note(&format!("{}: {description}", plan.phase.name));
    }
    while (repeat == Repeat::Forever || matches!(repeat, Repeat::Times(times) if round < times))
        && outcome.error.is_none()
        && !*interrupted.borrow()
    {
        // Each repetition generates different requests, or the cache would see the same ones again.
        let seed = plan.args.seed().wrapping_add(u64::from(round).wrapping_mul(0x2545_f491_4f6c_dd1d));
        let mut phase =
            if round == 0 { plan.phase.clone() } else { prepare::with_reachable_targets(&plan.phase).await };
        let prepared = async {
            let options = prepare::options(plan, &mut phase, interrupted).await?;
            semantic::create_index(&mut phase, &options, timeout, progress).await.map(|()| options)
        };
        let prepared = prepared.await;
        let Ended { elapsed, timeline, error } = match prepared {
            Ok(options) => {
                let job = Job::new(&plan.args, phase, options, seed, Arc::clone(stats), tracer.clone());
                run_phase(&Arc::new(job), plan.threads, progress, interrupted).await
            }
            Err(_) if *interrupted.borrow() => Ended::default(),
            Err(error) => {
                let text = format!("could not prepare {}: {error}", phase.name);
                Ended { error: Some(text), ..Ended::default() }
            }
        };
        let tally = stats.take_phase();
        if outcome.result.is_some() || !elapsed.is_zero() {
            let result = outcome.result.get_or_insert_default();
            let before = result.elapsed.as_secs_f64();
            let later = |point: Point| Point { at_seconds: before + point.at_seconds, ..point };
            result.timeline.extend(timeline.into_iter().map(later));
            timeline::downsample(&mut result.timeline);
            result.elapsed += elapsed;
            result.tally.add(&tally);
        }
        outcome.error = error;
        round = round.wrapping_add(1);
    }
    outcome
}

#[derive(Debug, Default)]
struct Ended {
    /// The measured time. Zero if the phase never started.
    elapsed: Duration,
    timeline: Vec<Point>,
    error: Option<String>,
}

async fn run_phase(
    job: &Arc<Job>,
    threads: usize,
    progress: &mut Progress,
    interrupted: &watch::Receiver<bool>,
) -> Ended {
    let (phase, stats) = (&job.phase, &job.stats);
    let (signal, signal_receiver) = watch::channel(Signal::Prepare);
    let (event_sender, mut events) = mpsc::unbounded_channel();
    let threads = threads.min(phase.connections);
    let mut handles = Vec::with_capacity(threads);
    let mut error = None;
    for number in 0..threads {
        match worker::spawn(job, number, threads, &signal_receiver, &event_sender) {
            Ok(handle) => handles.push(handle),
            Err(failed) => error = Some(format!("cannot start a thread: {failed}")),
        }
    }
    drop(event_sender);
    let mut interrupted = interrupted.clone();
    if error.is_none() {
        error = all_ready(phase, &mut events, &mut interrupted).await;
    }
    if error.is_none() && !*interrupted.borrow() {
        error = fill(job, progress, &interrupted).await.err();
    }
    let subscribers = subscriber::start(job).await;
    let (mut elapsed, mut timeline) = (Duration::ZERO, Vec::new());
    if error.is_none() && !*interrupted.borrow() {
        if let Some(planted) = &phase.planted {
            progress.note(&planted.to_string());
        }
        let start = Instant::now() + LEAD;
        signal.send_replace(Signal::Start(start));
        let measured_from = start + phase.warmup;
        let mut watched = Timeline::new(measured_from);
        progress.start_phase(phase, measured_from);
        let remedy = remedy::start(job, start, progress);
        error = monitor(job, (progress, &mut watched), &signal, &mut events, &mut interrupted).await;
        drop(remedy);
        stats.incident.lock().take_if(|_| !phase.acts.is_empty());
        if !subscribers.is_empty() {
            tokio::time::sleep(subscriber::DRAIN_TIMEOUT).await;
        }
        watched.read(stats, |seconds| target_rate_at(phase, seconds));
        timeline = watched.into_points();
        let cut_short = error.is_some() || *interrupted.borrow();
        elapsed = measured_time(phase, stats, measured_from, cut_short);
        stats.target_rate.store(0, Ordering::Relaxed);
        progress.end_phase();
    }
    signal.send_replace(Signal::Stop);
    drop(subscribers);
    // The threads are exiting. Joining them must not block the metrics endpoint.
    let joined =
        tokio::task::spawn_blocking(move || handles.into_iter().try_for_each(|handle| handle.join()));
    if !matches!(joined.await, Ok(Ok(()))) && error.is_none() {
        error = Some("a worker thread panicked".to_owned());
    }
    Ended { elapsed, timeline, error }
}

/// Waits until every connection is established.
async fn all_ready(
    phase: &Phase,
    events: &mut mpsc::UnboundedReceiver<Event>,
    interrupted: &mut watch::Receiver<bool>,
) -> Option<String> {
    let mut ready = 0;
    while ready < phase.connections {
        let event = tokio::select! {
            event = events.recv() => event,
            _ = interrupted.wait_for(|interrupted| *interrupted) => return None,
        };
        match event {
            Some(Event::Ready) => ready += 1,
            Some(Event::Failed(text)) => return Some(text),
            None => return Some("the connections closed before the run started".to_owned()),
        }
    }
    None
}

/// Preloads the keys that the phase reads.
async fn fill(job: &Job, progress: &mut Progress, interrupted: &watch::Receiver<bool>) -> Result<(), String> {
    let phase = &job.phase;
    let failed = |error| format!("could not preload keys: {error}");
    prepare_errors(job).await.map_err(failed)?;
    incident::setup::preload(job, interrupted).await.map_err(failed)?;
    if !phase.preload {
        return Ok(());
    }
    let servers = independent_targets(phase, &job.options).len() as u64;
    progress.start_preload(&phase.name, phase.workload.keys.count * servers);
    let count = |keys| progress.advance(keys);
    let errors = preload(job, interrupted, count).await;
    progress.end_phase();
    let errors = errors.map_err(failed)?;
    job.filled.store(errors.is_empty(), Ordering::Relaxed);
    for (prefix, count) in errors {
        progress.note(&format!("preload of {}: {count} keys rejected with {prefix}", phase.name));
    }
    Ok(())
}

/// Shows progress until the connections have ended.
async fn monitor(
    job: &Job,
    (progress, timeline): (&mut Progress, &mut Timeline),
    signal: &watch::Sender<Signal>,
    events: &mut mpsc::UnboundedReceiver<Event>,
    interrupted: &mut watch::Receiver<bool>,
) -> Option<String> {
    let mut error = None;
    let mut ticks = tokio::time::interval_at(tokio::time::Instant::now() + TICK, TICK);
    let mut stopping = false;
    job.stats.target_rate.store(job.phase.pace.after(0.0), Ordering::Relaxed);
    loop {
        tokio::select! {
            event = events.recv() => match event {
                Some(Event::Ready) => {}
                Some(Event::Failed(text)) => {
                    error.get_or_insert(text);
                    signal.send_replace(Signal::Stop);
                }
                None => return error,
            },
            _ = ticks.tick() => {
                let point = timeline.read(&job.stats, |seconds| target_rate_at(&job.phase, seconds));
                job.stats.target_rate.store(point.asked, Ordering::Relaxed);
                progress.tick(point, job.stats.in_flight());
            }
            _ = interrupted.wait_for(|interrupted| *interrupted), if !stopping => {
                stopping = true;
                signal.send_replace(Signal::Stop);
            }
        }
    }
}

/// The target rate `seconds` after the warm-up.
fn target_rate_at(phase: &Phase, seconds: f64) -> u64 {
    let share = if let Stop::After(time) = phase.stop { seconds / time.as_secs_f64() } else { 0.0 };
    phase.pace.after(share)
}

/// From the first scheduled start to the last reply, but no shorter than the schedule.
fn measured_time(phase: &Phase, stats: &Stats, from: Instant, cut_short: bool) -> Duration {
    let last = stats.last_response().map_or(Duration::ZERO, |last| last.saturating_duration_since(from));
    match phase.stop {
        // A recording may be shorter than the given duration.
        Stop::After(time) if !cut_short && !matches!(phase.pace, Pace::Recorded(_)) => last.max(time),
        _ => last,
    }
}
