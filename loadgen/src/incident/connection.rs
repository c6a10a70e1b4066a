//! One connection of a simulated service: sends its pipelines on schedule and records the replies.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use hypercache_base::epoch::since_epoch;
use hypercache_resp::frame::Kind;
use rand::RngExt;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::watch;

use super::services::{Behaviour, Service};
use super::setup;
use super::traffic::{Pipeline, Traffic};
use crate::client::LinkError;
use crate::link::Link;
use crate::plan::{ClientOptions, Transport};
use crate::response::Response;
use crate::schedule::Schedule;
use crate::tally::{Group, Slot};
use crate::timer::Timer;
use crate::trace::Trace;
use crate::worker::{Event, Job, Signal, await_start, first_link};

/// Sorts start at intervals of this multiple of the fastest one, so they take a sixth of a core on any machine.
const SORT_INTERVAL_FACTOR: u32 = 6;

/// An offender that waited this long for a reply is probably delayed by a client rule, and pauses as long.
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// Runs connection `number` of the phase until the phase ends.
pub async fn serve(
    job: &Job,
    slot: &Slot,
    number: usize,
    mut signal: watch::Receiver<Signal>,
    events: &UnboundedSender<Event>,
) -> Result<(), String> {
    let services = job.phase.services.iter();
    let mut assignments =
        services.flat_map(|service| (0..service.connections).map(move |index| (service, index)));
    let (service, index) =
        assignments.nth(number).expect("the phase has as many connections as its services");
    let timer = Timer::new().map_err(|error| format!("cannot create a timer: {error}"))?;
    let options = setup::options(service, &job.options);
    // A temporary service connects when its time has come. So does one over HTTP, whose targets may be down.
    let link = if service.is_temporary() || service.http_targets.is_some() {
        None
    } else {
        let Some(link) = first_link(job, &options, number, &mut signal).await? else { return Ok(()) };
        Some(link)
    };
    let Some(start) = await_start(&mut signal, events).await else { return Ok(()) };
    let seed = job.seed.wrapping_add((number as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let mut client = Client {
        job,
        slot,
        service,
        options,
        signal,
        timer,
        traffic: Traffic::new(Arc::clone(service), index, seed, first_unused_id()),
        link,
        target: number,
        start,
        fastest: Duration::MAX,
    };
    let Service { rate, pipeline, connections, .. } = **service;
    client.follow(Schedule::new(start, job.phase.arrivals, rate, pipeline, index, connections)).await?;
    if service.is_temporary() {
        for pipeline in client.traffic.deletions() {
            client.send(&pipeline, Instant::now()).await?;
        }
    }
    client.disconnect();
    Ok(())
}

/// The Unix time in microseconds, so that a second run with the same seed still adds new keys.
fn first_unused_id() -> u64 {
    since_epoch(SystemTime::now()).as_micros() as u64
}

struct Client<'j> {
    job: &'j Job,
    slot: &'j Slot,
    service: &'j Service,
    options: ClientOptions,
    signal: watch::Receiver<Signal>,
    timer: Timer,
    traffic: Traffic,
    link: Option<Link>,
    /// Index of the target, modulo their number. Advances when a target cannot be reached.
    target: usize,
    start: Instant,
    /// The shortest time that a pipeline has taken.
    fastest: Duration,
}

impl Client<'_> {
    async fn follow(&mut self, mut schedule: Schedule) -> Result<(), String> {
        let end = self.job.phase.stop.duration().map(|time| self.start + self.job.phase.warmup + time);
        // An application that is computing sends nothing, and does not catch up afterwards.
        let mut busy_until = None;
        loop {
            let intended = schedule.next(self.traffic.rng());
            if end.is_some_and(|end| intended >= end) {
                return Ok(());
            }
            if busy_until.is_some_and(|until| intended < until)
                || !self.service.hours.contains(intended - self.start)
            {
                continue;
            }
            if !self.wait_until(intended).await? {
                return Ok(());
            }
            let pipeline = self.traffic.scheduled();
            let sent = Instant::now();
            let missed = self.send(&pipeline, intended).await?;
            if !missed.is_empty() {
                if !self.wait_until(Instant::now() + self.service.recompute).await? {
                    return Ok(());
                }
                let mut refill = Pipeline::default();
                missed.into_iter().for_each(|id| self.traffic.write(id, &mut refill));
                self.send(&refill, Instant::now()).await?;
                busy_until = (!self.service.recompute.is_zero()).then(Instant::now);
            }
            if let Some(pause) = self.pause(sent.elapsed()) {
                busy_until = Some(Instant::now() + pause);
            }
            if self.service.reconnects {
                self.disconnect();
            }
        }
    }

    /// The pause after a pipeline that took this long, if the service does not follow its schedule then.
    fn pause(&mut self, took: Duration) -> Option<Duration> {
        self.fastest = self.fastest.min(took);
        let sorts = matches!(self.service.behaviour, Behaviour::Sorts(_));
        if took >= PAUSE_MAX && (sorts || self.service.is_temporary()) {
            return Some(PAUSE_MAX);
        }
        sorts.then(|| (self.fastest * SORT_INTERVAL_FACTOR).saturating_sub(took).min(PAUSE_MAX))
    }

    /// Sends a pipeline and records its replies. Returns the IDs of the keys that missed and must be written.
    async fn send(&mut self, pipeline: &Pipeline, intended: Instant) -> Result<Vec<u64>, String> {
        let size = pipeline.requests.len();
        let mut responses = Vec::with_capacity(size);
        self.slot.move_in_flight(size as i64);
        let (share, rng, began) = (self.job.phase.traced, self.traffic.rng(), SystemTime::now());
        let trace = (share > 0.0 && rng.random_bool(share)).then(|| Trace::draw(rng));
        let result = self.exchange(pipeline, trace, intended, &mut responses).await;
        self.slot.move_in_flight(-(size as i64));
        let unanswered = &pipeline.requests[responses.len()..];
        if let Err(error) = &result {
            let at = Instant::now();
            responses.extend(
                unanswered.iter().map(|(operation, _)| Response::failed(*operation, error.label(), at)),
            );
        }
        if let Some(trace) = trace {
            self.job.tracer.record(trace, &responses, self.target().1, began);
        }
        self.slot.record(Group {
            responses: &responses,
            unanswered: unanswered.len() as u64,
            intended,
            measured: intended >= self.start + self.job.phase.warmup,
            sent: if result.is_ok() { pipeline.bytes.len() as u64 } else { 0 },
            received: *result.as_ref().unwrap_or(&0),
        });
        if let Err(error) = result
            && self.job.should_give_up()
        {
            return Err(format!("lost every connection: {error}"));
        }
        let missed = responses.iter().zip(&pipeline.requests).filter(|(response, _)| response.misses > 0);
        Ok(missed.filter_map(|(_, (_, refill))| *refill).collect())
    }

    fn target(&self) -> (Transport, &str) {
        let (transport, targets) = match &self.service.http_targets {
            Some(targets) => (Transport::Http, targets),
            None => (Transport::Resp, &self.job.phase.targets),
        };
        (transport, &targets[self.target % targets.len()])
    }

    /// Connects if necessary, and collects replies until all have arrived or the connection fails. Returns their size.
    async fn exchange(
        &mut self,
        pipeline: &Pipeline,
        trace: Option<Trace>,
        intended: Instant,
        responses: &mut Vec<Response>,
    ) -> Result<u64, LinkError> {
        if intended.elapsed() >= self.job.timeout {
            return Err(LinkError::Timeout);
        }
        // A late pipeline gets the whole timeout. Otherwise a backlog would make a healthy service reconnect for
        // every pipeline, which is an incident of its own.
        let deadline = Instant::now() + self.job.timeout;
        if self.link.is_none() {
            let (transport, target) = self.target();
            let opened = Link::open(transport, target, &self.options, deadline).await;
            self.link = Some(opened.inspect_err(|_| {
                self.slot.record_connect_error();
                self.target += 1;
            })?);
            self.job.connected();
        }
        let result = match &mut self.link {
            Some(Link::Resp(connection)) => {
                let expected_error = (self.service.behaviour == Behaviour::WrongType).then_some("WRONGTYPE");
                let mut bytes = Vec::new();
                let replies = (connection.write_trace(trace, &mut bytes), pipeline.requests.len());
                bytes.extend(&pipeline.bytes);
                let on_reply = |number: usize, _: &[u8], kind: Kind<'_>, at| {
                    responses.push(Response::from_reply(
                        pipeline.requests[number].0,
                        expected_error,
                        kind,
                        at,
                    ));
                };
                let result = connection.exchange_traced(&bytes, replies, deadline, on_reply).await;
                result.map(|()| connection.take_received())
            }
            Some(Link::Http(connection)) => {
                let request = pipeline.over_http(&connection.host, &connection.query);
                connection.send(request, trace, deadline).await.map(|status| {
                    responses.push(Response::from_status(pipeline.requests[0].0, status, Instant::now()));
                    connection.take_received()
                })
            }
            _ => unreachable!("these scenarios refuse --cluster"),
        };
        result.inspect_err(|_| self.disconnect())
    }

    fn disconnect(&mut self) {
        if self.link.take().is_some() {
            self.job.disconnected();
        }
    }

    /// Returns false if the run was stopped.
    async fn wait_until(&mut self, at: Instant) -> Result<bool, String> {
        if Instant::now() >= at {
            return Ok(*self.signal.borrow() != Signal::Stop);
        }
        tokio::select! {
            biased;
            _ = self.signal.wait_for(|signal| *signal == Signal::Stop) => Ok(false),
            waited = self.timer.until(at) => {
                waited.map(|()| true).map_err(|error| format!("the timer failed: {error}"))
            }
        }
    }
}
