//! Runs a plan's phases, one after the other.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use std::time::Instant;

use tokio::sync::mpsc;
use tokio::sync::watch;

use crate::args::Repeat;
use crate::incident;
use crate::plan::Phase;
use crate::plan::Plan;
use crate::plan::Stop;
use crate::preload::preload;
use crate::preload::prepare_errors;
use crate::preload::sharing;
use crate::prepare;
use crate::progress::Progress;
use crate::schedule::Pace;
use crate::subscriber;
use crate::tally::Board;
use crate::tally::Tally;
use crate::timeline;
use crate::timeline::Point;
use crate::timeline::Timeline;
use crate::trace::Tracer;
use crate::worker;
use crate::worker::Event;
use crate::worker::Job;
use crate::worker::Signal;

/// How often progress is shown.
const TICK: Duration = Duration::from_millis(500);

/// Time between the word to start and the first intended start, so that every thread has heard it.
const LEAD: Duration = Duration::from_millis(5);

/// What a phase brought, all its repetitions together.
#[derive(Debug)]
pub struct PhaseResult {
    /// Number of the phase in the plan.
    pub phase: usize,
    /// Time measured requests were sent and answered in.
    pub elapsed: Duration,
    /// The counts.
    pub tally: Tally,
    /// How it went, warm-ups and pauses for repetitions left out.
    pub timeline: Vec<Point>,
}

/// Why a run did not go to its end.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// No server, one that refuses the client, or one that was lost for good.
    #[error("{0}")]
    Unreachable(String),
    /// The system has no thread to give.
    #[error("cannot start a thread: {0}")]
    Thread(std::io::Error),
}

/// What a run brought, also when it did not go to its end.
#[derive(Debug)]
pub struct Outcome {
    /// The phases that were run at least in part.
    pub results: Vec<PhaseResult>,
    /// Why the run ended early.
    pub error: Option<RunError>,
}

/// Runs all phases as often as the plan says, or until interrupted.
pub async fn run(
    plan: &Plan,
    board: &Arc<Board>,
    progress: &mut Progress,
    interrupted: &watch::Receiver<bool>,
    tracer: &Tracer,
) -> Outcome {
    let mut results: Vec<PhaseResult> = Vec::new();
    let mut round = 0_u32;
    while plan.repeat == Repeat::Forever || matches!(plan.repeat, Repeat::Times(times) if round < times) {
        for (number, phase) in plan.phases.iter().enumerate() {
            if *interrupted.borrow() {
                return Outcome { results, error: None };
            }
            // Repetitions draw different requests, or a cache would see the same ones again.
            let seed = plan.seed.wrapping_add(u64::from(round).wrapping_mul(0x2545_f491_4f6c_dd1d));
            let phase =
                if results.is_empty() { phase.clone() } else { prepare::with_who_answers(phase).await };
            let Ended { elapsed, timeline, error } = match prepare::admission(plan, &phase, interrupted).await
            {
                Ok(admission) => {
                    let times = (plan.timeout, plan.give_up, Instant::now() + plan.wait);
                    let counts = (Arc::clone(board), tracer.clone());
                    let job = Arc::new(Job::new(phase, admission, times, seed, counts));
                    run_phase(&job, plan.threads, board, progress, interrupted).await
                }
                Err(_) if *interrupted.borrow() => Ended::default(),
                Err(error) => {
                    let text = format!("could not prepare {}: {error}", phase.name);
                    Ended { error: Some(RunError::Unreachable(text)), ..Ended::default() }
                }
            };
            let tally = board.take_phase();
            match results.iter_mut().find(|result| result.phase == number) {
                Some(result) => {
                    let before = result.elapsed.as_secs_f64();
                    let later = |point: Point| Point { at_seconds: before + point.at_seconds, ..point };
                    result.timeline.extend(timeline.into_iter().map(later));
                    timeline::thin(&mut result.timeline);
                    result.elapsed += elapsed;
                    result.tally.add(&tally);
                }
                None if elapsed.is_zero() => {}
                None => results.push(PhaseResult { phase: number, elapsed, tally, timeline }),
            }
            if error.is_some() {
                return Outcome { results, error };
            }
        }
        round = round.wrapping_add(1);
    }
    Outcome { results, error: None }
}

/// How a phase has ended.
#[derive(Debug, Default)]
struct Ended {
    /// The time it was measured; zero when it never started.
    elapsed: Duration,
    timeline: Vec<Point>,
    error: Option<RunError>,
}

/// Runs one phase.
async fn run_phase(
    job: &Arc<Job>,
    threads: usize,
    board: &Arc<Board>,
    progress: &mut Progress,
    interrupted: &watch::Receiver<bool>,
) -> Ended {
    let phase = &job.phase;
    *board.incident.lock() = phase.incident.map(|description| (phase.name.clone(), description));
    let (signal, heard) = watch::channel(Signal::Prepare);
    let (telling, mut events) = mpsc::unbounded_channel();
    let threads = threads.min(phase.connections);
    let mut handles = Vec::with_capacity(threads);
    let mut error = None;
    for number in 0..threads {
        match worker::spawn(job, number, threads, &heard, &telling) {
            Ok(handle) => handles.push(handle),
            Err(failed) => error = Some(RunError::Thread(failed)),
        }
    }
    drop(telling);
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
        error = watch_over(job, (progress, &mut watched), &signal, &mut events, &mut interrupted).await;
        if !subscribers.is_empty() {
            tokio::time::sleep(subscriber::FAREWELL).await;
        }
        watched.read(board, |seconds| asked(phase, seconds));
        timeline = watched.into_points();
        let cut_short = error.is_some() || *interrupted.borrow();
        elapsed = measured_time(phase, board, measured_from, cut_short);
        board.target_rate.store(0, Ordering::Relaxed);
        progress.end_phase();
    }
    signal.send_replace(Signal::Stop);
    drop(subscribers);
    *board.incident.lock() = None;
    // The threads end by themselves now; waiting for them must not hold up the metrics page.
    let joined =
        tokio::task::spawn_blocking(move || handles.into_iter().try_for_each(|handle| handle.join()));
    if !matches!(joined.await, Ok(Ok(()))) && error.is_none() {
        error = Some(RunError::Unreachable("a worker thread panicked".to_owned()));
    }
    Ended { elapsed, timeline, error }
}

/// Waits until every connection stands.
async fn all_ready(
    phase: &Phase,
    events: &mut mpsc::UnboundedReceiver<Event>,
    interrupted: &mut watch::Receiver<bool>,
) -> Option<RunError> {
    let mut ready = 0;
    while ready < phase.connections {
        let event = tokio::select! {
            event = events.recv() => event,
            _ = interrupted.wait_for(|interrupted| *interrupted) => return None,
        };
        match event {
            Some(Event::Ready) => ready += 1,
            Some(Event::Failed(text)) => return Some(RunError::Unreachable(text)),
            None => {
                return Some(RunError::Unreachable(
                    "the connections closed before the run started".to_owned(),
                ));
            }
        }
    }
    None
}

/// Writes what the phase reads.
async fn fill(
    job: &Job,
    progress: &mut Progress,
    interrupted: &watch::Receiver<bool>,
) -> Result<(), RunError> {
    let phase = &job.phase;
    let failed = |error| RunError::Unreachable(format!("could not preload keys: {error}"));
    prepare_errors(phase, &job.admission, job.timeout).await.map_err(failed)?;
    incident::setup::preload(job, interrupted).await.map_err(failed)?;
    if !phase.preload {
        return Ok(());
    }
    let copies = sharing(phase, &job.admission).len() as u64;
    progress.start_preload(&phase.name, phase.workload.keys.count * copies);
    let count = |keys| progress.advance(keys);
    let errors = preload(phase, &job.admission, job.seed, job.timeout, interrupted, count).await;
    progress.end_phase();
    let errors = errors.map_err(failed)?;
    job.filled.store(errors.is_empty(), Ordering::Relaxed);
    for (prefix, count) in errors {
        progress.note(&format!("preload of {}: {count} keys rejected with {prefix}", phase.name));
    }
    Ok(())
}

/// Shows progress until the connections have ended.
async fn watch_over(
    job: &Job,
    (progress, timeline): (&mut Progress, &mut Timeline),
    signal: &watch::Sender<Signal>,
    events: &mut mpsc::UnboundedReceiver<Event>,
    interrupted: &mut watch::Receiver<bool>,
) -> Option<RunError> {
    let mut error = None;
    let mut ticks = tokio::time::interval_at(tokio::time::Instant::now() + TICK, TICK);
    let mut stopping = false;
    job.board.target_rate.store(job.phase.pace.after(0.0), Ordering::Relaxed);
    loop {
        tokio::select! {
            event = events.recv() => match event {
                Some(Event::Ready) => {}
                Some(Event::Failed(text)) => {
                    error.get_or_insert(RunError::Unreachable(text));
                    signal.send_replace(Signal::Stop);
                }
                None => return error,
            },
            _ = ticks.tick() => {
                let point = timeline.read(&job.board, |seconds| asked(&job.phase, seconds));
                job.board.target_rate.store(point.asked, Ordering::Relaxed);
                progress.tick(point, job.board.in_flight());
            }
            _ = interrupted.wait_for(|interrupted| *interrupted), if !stopping => {
                stopping = true;
                signal.send_replace(Signal::Stop);
            }
        }
    }
}

/// Requests a second that a phase asks for so many seconds after its warm-up.
fn asked(phase: &Phase, seconds: f64) -> u64 {
    let share = if let Stop::After(time) = phase.stop { seconds / time.as_secs_f64() } else { 0.0 };
    phase.pace.after(share)
}

/// From the first intended start to the last answer, and at least as long as requests were scheduled.
fn measured_time(phase: &Phase, board: &Board, from: Instant, cut_short: bool) -> Duration {
    let last = board.last_answer().map_or(Duration::ZERO, |last| last.saturating_duration_since(from));
    match phase.stop {
        // A recording may be shorter than the time it was given.
        Stop::After(time) if !cut_short && !matches!(phase.pace, Pace::Recorded(_)) => last.max(time),
        _ => last,
    }
}
