//! Runs the connections of a phase. Each follows its own schedule and records results in its thread's slot.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use hypercache_base::backoff::Backoff;
use parking_lot::Mutex;
use rand::RngExt;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::args::RunArgs;
use crate::client::LinkError;
use crate::incident;
use crate::ledger::InitialState;
use crate::link::{Exchange, Link};
use crate::plan::{ClientOptions, Phase, Stop};
use crate::request::Generator;
use crate::schedule::{Pace, Ramp, Schedule};
use crate::tally::{Group, Slot, Stats};
use crate::timer::Timer;
use crate::trace::{Trace, Tracer};

/// The initial and the maximum delay between connection attempts.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_secs(1));

/// The instruction to all connections of a phase.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Signal {
    /// Connect and report `Event::Ready`.
    Prepare,
    /// Start sending at this time.
    Start(Instant),
    Stop,
}

/// A connection's report to the main thread.
#[derive(Debug)]
pub enum Event {
    Ready,
    /// The run must be aborted.
    Failed(String),
}

/// The state that the connections of a phase share.
#[derive(Debug)]
pub struct Job {
    pub phase: Phase,
    pub options: ClientOptions,
    /// The request timeout.
    pub timeout: Duration,
    /// The run is aborted after this long without any connection.
    pub give_up: Duration,
    /// The deadline for the initial connection.
    pub open_by: Instant,
    pub seed: u64,
    /// Whether the preload wrote every key without an error.
    pub filled: AtomicBool,
    pub stats: Arc<Stats>,
    /// The measured requests that remain, if a request count ends the phase.
    remaining: Option<AtomicU64>,
    open_connections: AtomicUsize,
    /// When the last open connection closed.
    all_lost: Mutex<Option<Instant>>,
    pub tracer: Tracer,
}

impl Job {
    pub fn new(
        args: &RunArgs,
        phase: Phase,
        options: ClientOptions,
        seed: u64,
        stats: Arc<Stats>,
        tracer: Tracer,
    ) -> Self {
        let remaining = match phase.stop {
            Stop::Requests(requests) => Some(AtomicU64::new(requests)),
            Stop::After(_) | Stop::Never => None,
        };
        Self {
            phase,
            options,
            timeout: args.timeout,
            give_up: args.give_up,
            open_by: Instant::now() + args.wait,
            seed,
            filled: AtomicBool::new(false),
            remaining,
            open_connections: AtomicUsize::new(0),
            all_lost: Mutex::new(None),
            stats,
            tracer,
        }
    }

    pub fn connected(&self) {
        self.open_connections.fetch_add(1, Ordering::Relaxed);
        *self.all_lost.lock() = None;
    }

    pub fn disconnected(&self) {
        if self.open_connections.fetch_sub(1, Ordering::Relaxed) == 1 {
            *self.all_lost.lock() = Some(Instant::now());
        }
    }

    /// Whether there has been no connection for longer than `give_up`.
    pub fn should_give_up(&self) -> bool {
        self.all_lost.lock().is_some_and(|lost| lost.elapsed() > self.give_up)
    }

    /// Reserves the requests of one pipeline and returns their number, or 0 if none remain.
    fn take(&self) -> usize {
        let wanted = self.phase.pipeline;
        let Some(remaining) = &self.remaining else { return wanted };
        let taken = remaining.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| {
            (left > 0).then(|| left.saturating_sub(wanted as u64))
        });
        taken.map_or(0, |left| usize::try_from(left).unwrap_or(usize::MAX).min(wanted))
    }
}

/// Starts the thread for the connections whose index modulo `threads` is `worker`.
pub fn spawn(
    job: &Arc<Job>,
    worker: usize,
    threads: usize,
    signal: &watch::Receiver<Signal>,
    events: &UnboundedSender<Event>,
) -> std::io::Result<thread::JoinHandle<()>> {
    let (job, signal, events) = (Arc::clone(job), signal.clone(), events.clone());
    thread::Builder::new().name(format!("load-{worker}")).spawn(move || {
        let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => runtime,
            Err(error) => {
                events.send(Event::Failed(format!("cannot start a runtime: {error}"))).ok();
                return;
            }
        };
        runtime.block_on(async {
            let mut connections = JoinSet::new();
            for number in (worker..job.phase.connections).step_by(threads) {
                let (job, signal, events) = (Arc::clone(&job), signal.clone(), events.clone());
                connections.spawn(async move {
                    let slot = job.stats.slot(worker);
                    let result = if job.phase.services.is_empty() {
                        connection(&job, slot, number, signal, &events).await
                    } else {
                        incident::connection::serve(&job, slot, number, signal, &events).await
                    };
                    if let Err(text) = result {
                        events.send(Event::Failed(text)).ok();
                    }
                });
            }
            while let Some(ended) = connections.join_next().await {
                if let Err(error) = ended {
                    events.send(Event::Failed(format!("a connection's task failed: {error}"))).ok();
                }
            }
        });
    })
}

/// Reports that the connection is ready, and waits for the start time. Returns `None` if the run is stopped first.
pub async fn await_start(
    signal: &mut watch::Receiver<Signal>,
    events: &UnboundedSender<Event>,
) -> Option<Instant> {
    events.send(Event::Ready).ok();
    match signal.wait_for(|signal| *signal != Signal::Prepare).await.as_deref() {
        Ok(Signal::Start(start)) => Some(*start),
        _ => None,
    }
}

async fn connection(
    job: &Job,
    slot: &Slot,
    number: usize,
    mut signal: watch::Receiver<Signal>,
    events: &UnboundedSender<Event>,
) -> Result<(), String> {
    let timer = Timer::new().map_err(|error| {
        format!("cannot create a timer: {error}; lower --connections or raise the open file limit")
    })?;
    let Some(link) = first_link(job, &job.options, number, &mut signal).await? else { return Ok(()) };
    let Some(start) = await_start(&mut signal, events).await else { return Ok(()) };
    let before =
        if job.filled.load(Ordering::Relaxed) { InitialState::Preloaded } else { InitialState::Unknown };
    let workload = Arc::clone(&job.phase.workload);
    let generator = Generator::new(workload, job.seed, number, job.phase.connections, before);
    let measure_from = start + job.phase.warmup;
    let end = job.phase.stop.duration().map(|time| measure_from + time);
    let mut runner = Runner {
        job,
        slot,
        signal,
        timer,
        generator,
        exchange: Exchange::default(),
        link: Some(link),
        target: number,
        measure_from,
        end,
    };
    let ended = runner.run(Clock::new(&job.phase, start, number), start).await;
    ended.break_value().flatten().map_or(Ok(()), Err)
}

/// Decides when the next pipeline is sent.
enum Clock {
    /// Closed loop: after the previous responses.
    ClosedLoop,
    Schedule(Schedule),
    /// Recorded timing, sped up by this factor.
    Recording(f64),
}

impl Clock {
    fn new(phase: &Phase, start: Instant, number: usize) -> Self {
        let (group, connections, arrivals) = (phase.pipeline, phase.connections, phase.arrivals);
        match phase.pace {
            Pace::Max => Self::ClosedLoop,
            Pace::Recorded(speed) => Self::Recording(speed),
            Pace::PerSecond(rate) => {
                Self::Schedule(Schedule::new(start, arrivals, rate, group, number, connections))
            }
            Pace::Ramp(from, to) => {
                let over = phase.stop.duration().unwrap_or_default().as_secs_f64();
                let ramp = Ramp { from: from as f64, to: to as f64, hold: phase.warmup.as_secs_f64(), over };
                Self::Schedule(Schedule::ramping(start, arrivals, ramp, group, number, connections))
            }
        }
    }

    /// The scheduled start of the next pipeline, or `None` at the end of a recording.
    fn next(&mut self, start: Instant, generator: &mut Generator) -> Option<Instant> {
        match self {
            Self::ClosedLoop => Some(Instant::now()),
            Self::Schedule(schedule) => Some(schedule.next(generator.rng())),
            Self::Recording(speed) => generator.due().map(|due| start + due.div_f64(*speed)),
        }
    }
}

/// Opens the initial connection. Returns `None` if the run is stopped first.
pub async fn first_link(
    job: &Job,
    options: &ClientOptions,
    number: usize,
    signal: &mut watch::Receiver<Signal>,
) -> Result<Option<Link>, String> {
    let link = tokio::select! {
        link = open_patiently(job, options, number) => link?,
        _ = signal.wait_for(|signal| *signal == Signal::Stop) => return Ok(None),
    };
    job.connected();
    Ok(Some(link))
}

/// Retries while the server is unreachable, but not if it rejects the client.
async fn open_patiently(job: &Job, options: &ClientOptions, number: usize) -> Result<Link, String> {
    let target = &job.phase.targets[number % job.phase.targets.len()];
    let mut backoff = BACKOFF;
    loop {
        let deadline = Instant::now() + job.timeout;
        let error = match Link::open(job.phase.transport, target, options, deadline).await {
            Ok(link) => return Ok(link),
            Err(error) => error,
        };
        let pause = backoff.next_delay();
        if matches!(error, LinkError::Refused { .. }) || Instant::now() + pause > job.open_by {
            return Err(format!("could not connect to {target}: {error}"));
        }
        tokio::time::sleep(pause).await;
    }
}

/// `Break` ends a connection's work, with a message if it failed.
type Flow = ControlFlow<Option<String>>;

struct Runner<'j> {
    job: &'j Job,
    slot: &'j Slot,
    signal: watch::Receiver<Signal>,
    timer: Timer,
    generator: Generator,
    exchange: Exchange,
    link: Option<Link>,
    /// The index of the target, modulo their number. Advances when a target is unreachable.
    target: usize,
    measure_from: Instant,
    end: Option<Instant>,
}

impl Runner<'_> {
    async fn run(&mut self, mut clock: Clock, start: Instant) -> Flow {
        let open_loop = !matches!(clock, Clock::ClosedLoop);
        self.wait_until(start).await?;
        loop {
            // The start signal was already seen, so any change means stop. Reading the value would take a lock that all
            // threads share.
            if !matches!(self.signal.has_changed(), Ok(false)) {
                return ControlFlow::Break(None);
            }
            let intended = clock.next(start, &mut self.generator);
            let Some(intended) = intended.filter(|at| self.end.is_none_or(|end| *at < end)) else {
                return ControlFlow::Break(None);
            };

            self.wait_until(intended).await?;
            let measured = intended >= self.measure_from;
            let size = if measured { self.job.take() } else { self.job.phase.pipeline };
            let size = size.min(self.generator.left());
            if size == 0 {
                return ControlFlow::Break(None);
            }
            self.exchange.draw(&mut self.generator, size);
            let (share, rng) = (self.job.phase.traced, self.generator.rng());
            self.exchange.trace = (share > 0.0 && rng.random_bool(share)).then(|| Trace::draw(rng));
            self.group(intended, measured, open_loop).await?;
        }
    }

    /// Sends one pipeline, reconnecting first if necessary, and records the results.
    async fn group(&mut self, mut intended: Instant, measured: bool, open_loop: bool) -> Flow {
        let mut deadline = intended + self.job.timeout;
        if self.link.is_none() {
            self.reconnect(deadline).await?;
            if !open_loop && self.link.is_some() {
                intended = Instant::now();
                deadline = intended + self.job.timeout;
            }
        }
        let trace = self.exchange.trace.map(|trace| (trace, SystemTime::now()));
        match &mut self.link {
            None => self.exchange.fail_rest("CONNECTION", Instant::now()),
            // The deadline has already passed, so a real client would have given up.
            Some(_) if Instant::now() >= deadline => {
                self.exchange.fail_rest("TIMEOUT", Instant::now());
            }
            Some(link) => {
                let size = i64::try_from(self.exchange.operations.len()).unwrap_or(i64::MAX);
                self.slot.move_in_flight(size);
                let result = link.send_pipeline(&mut self.exchange, &mut self.generator, deadline).await;
                self.slot.move_in_flight(-size);
                if let Err(error) = result {
                    self.exchange.fail_rest(error.label(), Instant::now());
                    self.link = None;
                    self.job.disconnected();
                }
            }
        }
        let Exchange { responses, unanswered, sent, received, .. } = &self.exchange;
        if let Some((trace, began)) = trace {
            let targets = &self.job.phase.targets;
            self.job.tracer.record(trace, responses, &targets[self.target % targets.len()], began);
        }
        let (unanswered, sent, received) = (*unanswered, *sent, *received);
        self.slot.record(Group { responses, unanswered, intended, measured, sent, received });
        if let Some((checked, faults)) = self.generator.take_results() {
            self.slot.record_checks(checked, faults);
        }
        ControlFlow::Continue(())
    }

    /// Tries the targets in turn with exponential backoff, until one accepts or `deadline` passes.
    async fn reconnect(&mut self, deadline: Instant) -> Flow {
        let targets = Arc::clone(&self.job.phase.targets);
        let mut backoff = BACKOFF;
        loop {
            let target = &targets[self.target % targets.len()];
            let opened = Link::open(self.job.phase.transport, target, &self.job.options, deadline).await;
            let error = match opened {
                Ok(link) => {
                    self.link = Some(link);
                    self.job.connected();
                    return ControlFlow::Continue(());
                }
                Err(error) => error,
            };
            self.slot.record_connect_error();
            self.target += 1;
            let now = Instant::now();
            if self.job.should_give_up() {
                return ControlFlow::Break(Some(format!("lost every connection; {target}: {error}")));
            }
            let jitter = backoff.next_delay().mul_f64(self.generator.rng().random_range(0.5..1.0));
            if now + jitter >= deadline {
                self.wait_until(deadline).await?;
                return ControlFlow::Continue(());
            }
            self.wait_until(now + jitter).await?;
        }
    }

    /// Waits until `at`, or breaks on the stop signal.
    async fn wait_until(&mut self, at: Instant) -> Flow {
        if Instant::now() >= at {
            return ControlFlow::Continue(());
        }
        let waited = tokio::select! {
            biased;
            _ = self.signal.wait_for(|signal| *signal == Signal::Stop) => return ControlFlow::Break(None),
            waited = self.timer.until(at) => waited,
        };
        match waited {
            Ok(()) => ControlFlow::Continue(()),
            Err(error) => ControlFlow::Break(Some(format!("the timer failed: {error}"))),
        }
    }
}
