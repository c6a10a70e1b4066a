//! Connections at work: each follows its own schedule and counts into its thread's slot.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;
use std::time::Instant;
use std::time::SystemTime;

use parking_lot::Mutex;
use rand::RngExt;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::client::LinkError;
use crate::incident;
use crate::ledger::Before;
use crate::link::Exchange;
use crate::link::Link;
use crate::plan::Admission;
use crate::plan::Phase;
use crate::plan::Stop;
use crate::request::Generator;
use crate::schedule::Pace;
use crate::schedule::Ramp;
use crate::schedule::Schedule;
use crate::tally::Board;
use crate::tally::Group;
use crate::tally::Slot;
use crate::timer::Timer;
use crate::trace::Trace;
use crate::trace::Tracer;

/// First and longest pause between two attempts to connect.
const BACK_OFF: (Duration, Duration) = (Duration::from_millis(10), Duration::from_secs(1));

/// What the connections of a phase are told.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Signal {
    /// Connect and say so.
    Prepare,
    /// Send from this moment on.
    Start(Instant),
    /// Send no more.
    Stop,
}

/// What connections tell.
#[derive(Debug)]
pub enum Event {
    /// Connected.
    Ready,
    /// There is no point in going on.
    Failed(String),
}

/// A phase's work, shared by its connections.
#[derive(Debug)]
pub struct Job {
    /// What is to be done.
    pub phase: Phase,
    /// How connections introduce themselves.
    pub admission: Admission,
    /// Time a request may take.
    pub timeout: Duration,
    /// Time without any connection after which there is no point in going on.
    pub give_up: Duration,
    /// Until when the first connection may take.
    pub open_by: Instant,
    /// Seed of all chance.
    pub seed: u64,
    /// Whether every key was written before the phase, and none refused.
    pub filled: AtomicBool,
    /// The counts of all workers.
    pub board: Arc<Board>,
    /// Measured requests left, when their number ends the phase.
    tickets: Option<AtomicU64>,
    /// Connections that stand.
    standing: AtomicUsize,
    /// When the last one broke.
    all_lost: Mutex<Option<Instant>>,
    tracer: Tracer,
}

impl Job {
    /// The work of `phase`.
    pub fn new(
        phase: Phase,
        admission: Admission,
        times: (Duration, Duration, Instant),
        seed: u64,
        (board, tracer): (Arc<Board>, Tracer),
    ) -> Self {
        let tickets = match phase.stop {
            Stop::Requests(requests) => Some(AtomicU64::new(requests)),
            Stop::After(_) | Stop::Never => None,
        };
        let (timeout, give_up, open_by) = times;
        Self {
            phase,
            admission,
            timeout,
            give_up,
            open_by,
            seed,
            filled: AtomicBool::new(false),
            tickets,
            standing: AtomicUsize::new(0),
            all_lost: Mutex::new(None),
            board,
            tracer,
        }
    }

    /// Counts a new connection.
    pub fn connected(&self) {
        self.standing.fetch_add(1, Ordering::Relaxed);
        *self.all_lost.lock() = None;
    }

    /// Counts a closed connection.
    pub fn disconnected(&self) {
        if self.standing.fetch_sub(1, Ordering::Relaxed) == 1 {
            *self.all_lost.lock() = Some(Instant::now());
        }
    }

    /// Whether no connection has stood for too long.
    pub fn hopeless(&self) -> bool {
        self.all_lost.lock().is_some_and(|lost| lost.elapsed() > self.give_up)
    }

    /// Takes a group of requests from what is left; 0 when nothing is.
    fn take(&self) -> usize {
        let wanted = self.phase.pipeline;
        let Some(tickets) = &self.tickets else { return wanted };
        let taken = tickets.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| {
            (left > 0).then(|| left.saturating_sub(wanted as u64))
        });
        taken.map_or(0, |left| usize::try_from(left).unwrap_or(usize::MAX).min(wanted))
    }
}

/// Starts the thread that serves each `threads`th connection from `worker` on.
///
/// # Errors
/// When the system has no thread to give.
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
                if job.phase.services.is_empty() {
                    connections.spawn(connection(job, worker, number, signal, events));
                } else {
                    connections.spawn(incident::connection::run(job, worker, number, signal, events));
                }
            }
            while let Some(ended) = connections.join_next().await {
                if let Err(error) = ended {
                    events.send(Event::Failed(format!("a connection's task failed: {error}"))).ok();
                }
            }
        });
    })
}

async fn connection(
    job: Arc<Job>,
    worker: usize,
    number: usize,
    mut signal: watch::Receiver<Signal>,
    events: UnboundedSender<Event>,
) {
    let timer = match Timer::new() {
        Ok(timer) => timer,
        Err(error) => {
            let text =
                format!("cannot create a timer: {error}; lower --connections or raise the open file limit");
            events.send(Event::Failed(text)).ok();
            return;
        }
    };
    let link = tokio::select! {
        link = first_link(&job, &job.admission, number) => link,
        _ = signal.wait_for(|signal| *signal == Signal::Stop) => return,
    };
    let link = match link {
        Ok(link) => link,
        Err(text) => {
            events.send(Event::Failed(text)).ok();
            return;
        }
    };
    job.connected();
    events.send(Event::Ready).ok();
    let start = match signal.wait_for(|signal| *signal != Signal::Prepare).await.as_deref() {
        Ok(Signal::Start(start)) => *start,
        _ => return,
    };
    let before = if job.filled.load(Ordering::Relaxed) { Before::Preloaded } else { Before::Unknown };
    let workload = Arc::clone(&job.phase.workload);
    let generator = Generator::new(workload, job.seed, number, job.phase.connections, before);
    let measure_from = start + job.phase.warmup;
    let end = match job.phase.stop {
        Stop::After(time) => Some(measure_from + time),
        Stop::Requests(_) | Stop::Never => None,
    };
    let mut runner = Runner {
        job: &job,
        slot: job.board.slot(worker),
        signal,
        timer,
        generator,
        exchange: Exchange::default(),
        link: Some(link),
        target: number,
        measure_from,
        end,
    };
    if let ControlFlow::Break(Some(text)) = runner.run(Clock::new(&job.phase, start, number), start).await {
        events.send(Event::Failed(text)).ok();
    }
}

/// What decides when the next group is sent.
enum Clock {
    /// The answer to the last one.
    Answers,
    /// A schedule.
    Schedule(Schedule),
    /// A recording, so many times as fast.
    Recording(f64),
}

impl Clock {
    /// The clock of connection `number`.
    fn new(phase: &Phase, start: Instant, number: usize) -> Self {
        let (group, connections, arrivals) = (phase.pipeline, phase.connections, phase.arrivals);
        match phase.pace {
            Pace::Max => Self::Answers,
            Pace::Recorded(speed) => Self::Recording(speed),
            Pace::PerSecond(rate) => {
                Self::Schedule(Schedule::new(start, arrivals, rate, group, number, connections))
            }
            #[expect(clippy::cast_precision_loss, reason = "rates are far below 2^53")]
            Pace::Ramp(from, to) => {
                let over = if let Stop::After(time) = phase.stop { time.as_secs_f64() } else { 0.0 };
                let ramp = Ramp { from: from as f64, to: to as f64, hold: phase.warmup.as_secs_f64(), over };
                Self::Schedule(Schedule::ramping(start, arrivals, ramp, group, number, connections))
            }
        }
    }

    /// When the next group is meant to start; `None` when there is none.
    fn next(&mut self, start: Instant, generator: &mut Generator) -> Option<Instant> {
        match self {
            Self::Answers => Some(Instant::now()),
            Self::Schedule(schedule) => Some(schedule.next(generator.rng())),
            Self::Recording(speed) => generator.due().map(|due| start + due.div_f64(*speed)),
        }
    }
}

/// Connects before the phase starts: patient with servers that are not up yet, not with ones that refuse.
pub async fn first_link(job: &Job, admission: &Admission, number: usize) -> Result<Link, String> {
    let target = &job.phase.targets[number % job.phase.targets.len()];
    let mut pause = BACK_OFF.0;
    loop {
        let deadline = Instant::now() + job.timeout;
        let error = match Link::open(job.phase.door, target, admission, deadline).await {
            Ok(link) => return Ok(link),
            Err(error) => error,
        };
        if matches!(error, LinkError::Refused { .. }) || Instant::now() + pause > job.open_by {
            return Err(format!("could not connect to {target}: {error}"));
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(BACK_OFF.1);
    }
}

/// Ends a connection's work, with the reason when it is a failure.
type Flow = ControlFlow<Option<String>>;

struct Runner<'j> {
    job: &'j Job,
    slot: &'j Slot,
    signal: watch::Receiver<Signal>,
    timer: Timer,
    generator: Generator,
    exchange: Exchange,
    link: Option<Link>,
    /// Number of the target, counted on when one cannot be reached.
    target: usize,
    measure_from: Instant,
    end: Option<Instant>,
}

impl Runner<'_> {
    async fn run(&mut self, mut clock: Clock, start: Instant) -> Flow {
        let open_loop = !matches!(clock, Clock::Answers);
        self.wait_until(start).await?;
        loop {
            if self.stopped() {
                return ControlFlow::Break(None);
            }
            let Some(intended) = clock.next(start, &mut self.generator) else {
                return ControlFlow::Break(None);
            };
            if self.end.is_some_and(|end| intended >= end) {
                return ControlFlow::Break(None);
            }
            self.wait_until(intended).await?;
            let measured = intended >= self.measure_from;
            let size = if measured { self.job.take() } else { self.job.phase.pipeline };
            let size = size.min(self.generator.left());
            if size == 0 {
                return ControlFlow::Break(None);
            }
            self.exchange.draw(&mut self.generator, size);
            let (share, chance) = (self.job.phase.traced, self.generator.rng());
            self.exchange.trace = (share > 0.0 && chance.random_bool(share)).then(|| Trace::draw(chance));
            self.group(intended, measured, open_loop).await?;
        }
    }

    /// Sends one group, connecting first when there is no connection, and counts what became of it.
    async fn group(&mut self, intended: Instant, measured: bool, open_loop: bool) -> Flow {
        let mut intended = intended;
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
            // Sent this late it could not be answered in time: a client would have given up.
            Some(_) if Instant::now() >= deadline => {
                self.exchange.fail_rest("TIMEOUT", Instant::now());
            }
            Some(link) => {
                let size = i64::try_from(self.exchange.operations.len()).unwrap_or(i64::MAX);
                self.slot.move_in_flight(size);
                let result = link.carry(&mut self.exchange, &mut self.generator, deadline).await;
                self.slot.move_in_flight(-size);
                if let Err(error) = result {
                    self.exchange.fail_rest(error.label(), Instant::now());
                    self.link = None;
                    self.job.disconnected();
                }
            }
        }
        let Exchange { answers, unanswered, sent, received, .. } = &self.exchange;
        if let Some((trace, began)) = trace {
            let targets = &self.job.phase.targets;
            self.job.tracer.tell(trace, answers, &targets[self.target % targets.len()], began);
        }
        let (unanswered, sent, received) = (*unanswered, *sent, *received);
        self.slot.record(Group { answers, unanswered, intended, measured, sent, received });
        if let Some((checked, faults)) = self.generator.take_news() {
            self.slot.record_checks(checked, faults);
        }
        ControlFlow::Continue(())
    }

    /// Tries the targets in turn, pausing longer and longer, until one lets us in or `deadline` passes.
    async fn reconnect(&mut self, deadline: Instant) -> Flow {
        let targets = Arc::clone(&self.job.phase.targets);
        let mut pause = BACK_OFF.0;
        loop {
            let target = &targets[self.target % targets.len()];
            let opened = Link::open(self.job.phase.door, target, &self.job.admission, deadline).await;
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
            if self.job.hopeless() {
                return ControlFlow::Break(Some(format!("lost every connection; {target}: {error}")));
            }
            let jitter = pause.mul_f64(self.generator.rng().random_range(0.5..1.0));
            if now + jitter >= deadline {
                self.wait_until(deadline).await?;
                return ControlFlow::Continue(());
            }
            self.wait_until(now + jitter).await?;
            pause = (pause * 2).min(BACK_OFF.1);
        }
    }

    /// Waits, unless told to stop.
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

    fn stopped(&self) -> bool {
        // The signal to start was seen. To look at the value itself would lock it for all threads.
        !matches!(self.signal.has_changed(), Ok(false))
    }
}
