//! Samples commands. All commands of a class have the same known probability, so its inverse is an unbiased weight.
//!
//! A class is one ordinary command or one `Special` population (failed, slow, traced by the caller, HTTP). Classes are
//! disjoint. Each thread counts down to its next sample, from a geometrically distributed start, so the choice is
//! independent of the command. `Plan` sets the probabilities once per second from the observed rates. In between, a
//! class that bursts throttles itself. Spans and log lines have separate probabilities.

mod budget;

use std::cell::RefCell;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};
use std::sync::{Arc, Weak};

pub(super) use budget::Plan;
use budget::{Counts, Quota, Quotas};
use parking_lot::Mutex;
#[cfg(not(test))]
use rand::random;
#[cfg(test)]
use tests::random;

/// The classes that follow the ordinary commands in the list of classes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Special {
    /// A failed command.
    Error,
    /// A failed command that the caller traces.
    ErrorTraced,
    /// A slow command.
    Slow,
    /// A slow command that the caller traces.
    SlowTraced,
    /// Any other command that the caller traces.
    Parent,
    Http,
    /// An HTTP request that the caller traces.
    HttpParent,
    HttpError,
    /// A slow HTTP request.
    HttpSlow,
    /// A command that caused eviction.
    Evicting,
}

impl Special {
    pub(super) const COUNT: usize = 10;
}

/// A sample, with the probabilities at which it was drawn.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Sampled {
    /// The probability of the span, if it gets one.
    pub(super) span: Option<f64>,
    /// The probability of the log line, if it gets one.
    pub(super) line: Option<f64>,
    /// It is the first of its class since the start.
    pub(super) first: bool,
}

/// The sampling state of all classes.
#[derive(Debug)]
pub(super) struct Sampler {
    id: u64,
    this: Weak<Sampler>,
    classes: Box<[Class]>,
    commands: usize,
    plan: Mutex<Plan>,
}

/// One class, shared by all threads.
#[derive(Debug, Default)]
struct Class {
    /// Incremented when the probabilities change.
    version: AtomicU32,
    span: Signal,
    line: Signal,
    /// The commands since the last adjustment.
    seen: AtomicU64,
    first_seen: AtomicBool,
}

/// The sampling of a class's spans, or of its log lines.
#[derive(Debug, Default)]
struct Signal {
    probability: AtomicU64,
    /// The samples since the last adjustment. Beyond `allowed`, the signal throttles itself.
    samples: AtomicU64,
    allowed: AtomicU64,
    /// The increase of `allowed` each time it throttles.
    step: AtomicU64,
}

impl Signal {
    fn probability(&self) -> f64 {
        f64::from_bits(self.probability.load(Relaxed))
    }

    fn set(&self, Quota { probability, allowed }: Quota) {
        self.probability.store(probability.to_bits(), Relaxed);
        self.allowed.store(allowed, Relaxed);
        self.step.store((allowed / 4).max(allowed.min(16) / 2), Relaxed);
    }

    /// Counts a sample, and halves the probability if the allowance is exceeded. Returns whether it did so.
    fn throttle(&self) -> bool {
        let allowed = self.allowed.load(Relaxed);
        if allowed == u64::MAX {
            return false;
        }
        let samples = self.samples.fetch_add(1, Relaxed) + 1;
        let more = allowed.saturating_add(self.step.load(Relaxed));
        let halves =
            samples > allowed && self.allowed.compare_exchange(allowed, more, Relaxed, Relaxed).is_ok();
        if halves {
            self.probability.store((self.probability() / 2.0).to_bits(), Relaxed);
        }
        halves
    }
}

impl Class {
    fn probabilities(&self) -> (f64, f64) {
        (self.span.probability(), self.line.probability())
    }

    fn set(&self, Quotas { span, line }: Quotas) {
        let has_changed = self.probabilities() != (span.probability, line.probability);
        self.span.set(span);
        self.line.set(line);
        // A new version also makes the threads report their counts so far.
        if has_changed || span.probability.max(line.probability) < 1.0 {
            self.version.fetch_add(1, Relaxed);
        }
    }

    /// The counts since the last call.
    fn take_counts(&self) -> Counts {
        self.line.samples.store(0, Relaxed);
        Counts { seen: self.seen.swap(0, Relaxed), spanned: self.span.samples.swap(0, Relaxed) }
    }
}

thread_local! {
    static LOCAL: RefCell<Vec<Local>> = const { RefCell::new(Vec::new()) };
}

/// One thread's countdowns for one sampler.
struct Local {
    id: u64,
    owner: Weak<Sampler>,
    classes: Box<[Countdown]>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Countdown {
    left: u64,
    drawn: u64,
    version: u32,
    span: f64,
    line: f64,
}

impl Countdown {
    /// Loads the class's probabilities, and draws the distance to the next sample.
    fn draw(&mut self, class: &Class) {
        class.seen.fetch_add(self.drawn.saturating_sub(self.left), Relaxed);
        self.version = class.version.load(Relaxed);
        (self.span, self.line) = class.probabilities();
        self.drawn = geometric(self.span.max(self.line));
        self.left = self.drawn;
    }

    /// Samples the first command of the class on any thread, unless its sampling is disabled.
    fn first(&self, class: &Class) -> Option<Sampled> {
        let wanted = (self.span > 0.0, self.line > 0.0);
        if wanted == (false, false) || class.first_seen.swap(true, Relaxed) {
            return None;
        }
        class.seen.fetch_add(1, Relaxed);
        Some(Sampled { span: wanted.0.then_some(1.0), line: wanted.1.then_some(1.0), first: true })
    }
}

/// Draws the number of trials up to the first success, which is at least 1.
fn geometric(probability: f64) -> u64 {
    if probability >= 1.0 {
        return 1;
    }
    if probability <= 0.0 {
        return u64::MAX;
    }
    let uniform = 1.0 - random::<f64>();
    let trials = (uniform.ln() / (-probability).ln_1p()).floor();
    if trials < 1e18 { trials as u64 + 1 } else { u64::MAX }
}

impl Sampler {
    pub(super) fn new(commands: usize, plan: Plan) -> Arc<Self> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let classes = (0..commands + Special::COUNT)
            .map(|index| {
                let class = Class::default();
                class.set(plan.start(index, commands));
                class
            })
            .collect();
        Arc::new_cyclic(|this| Self {
            id: NEXT.fetch_add(1, Relaxed),
            this: this.clone(),
            classes,
            commands,
            plan: Mutex::new(plan),
        })
    }

    /// Samples an ordinary command. The first of each kind is always sampled, unless sampling is disabled.
    #[inline(always)]
    pub(super) fn command(&self, command: usize) -> Option<Sampled> {
        self.tick(command.min(self.commands - 1), true)
    }

    /// Samples a member of a special class.
    #[inline(never)]
    pub(super) fn special(&self, special: Special) -> Option<Sampled> {
        self.tick(self.commands + special as usize, false)
    }

    #[inline(always)]
    fn tick(&self, index: usize, ask_first: bool) -> Option<Sampled> {
        let version = self.classes[index].version.load(Relaxed);
        let due =
            LOCAL.try_with(|locals| match locals.borrow_mut().iter_mut().find(|local| local.id == self.id) {
                Some(local) => {
                    let countdown = &mut local.classes[index];
                    countdown.left = countdown.left.wrapping_sub(1);
                    countdown.left == 0 || countdown.version != version
                }
                None => true,
            });
        if due == Ok(true) { self.due(index, ask_first) } else { None }
    }

    /// The slow path: the countdown has ended, is stale, or does not exist yet.
    #[cold]
    #[inline(never)]
    fn due(&self, index: usize, ask_first: bool) -> Option<Sampled> {
        let class = &self.classes[index];
        LOCAL.with(|locals| {
            let mut locals = locals.borrow_mut();
            let position = match locals.iter().position(|local| local.id == self.id) {
                Some(position) => position,
                None => self.adopt(&mut locals),
            };
            let countdown = &mut locals[position].classes[index];
            if countdown.version != class.version.load(Relaxed) {
                // Undo this command's decrement of the old countdown; it counts in the new one.
                if countdown.version != 0 {
                    countdown.left = countdown.left.wrapping_add(1);
                }
                let new_here = countdown.version == 0;
                countdown.draw(class);
                if ask_first
                    && new_here
                    && let Some(first) = countdown.first(class)
                {
                    return Some(first);
                }
                countdown.left -= 1;
                if countdown.left > 0 {
                    return None;
                }
            }
            self.keep(countdown, class)
        })
    }

    /// Handles a sampled command. The rarer of span and line is drawn as a subset of the other, so that a span
    /// and a line share their commands.
    fn keep(&self, countdown: &mut Countdown, class: &Class) -> Option<Sampled> {
        let (span, line) = (countdown.span, countdown.line);
        let peak = span.max(line);
        let draw = |probability: f64, signal: &Signal| {
            let wins = probability >= peak || (probability > 0.0 && random::<f64>() < probability / peak);
            if wins && signal.throttle() {
                class.version.fetch_add(1, Relaxed);
            }
            wins.then_some(probability)
        };
        let sampled = Sampled { span: draw(span, &class.span), line: draw(line, &class.line), first: false };
        countdown.draw(class);
        Some(sampled)
    }

    fn adopt(&self, locals: &mut Vec<Local>) -> usize {
        locals.retain(|local| local.owner.strong_count() > 0);
        let classes = vec![Countdown::default(); self.classes.len()].into_boxed_slice();
        locals.push(Local { id: self.id, owner: self.this.clone(), classes });
        locals.len() - 1
    }

    /// Sets the probabilities from the counts of the last `seconds`, in which a sampled command yielded
    /// `spans_per_sample` spans. Returns the share of ordinary commands that get a span.
    pub(super) fn adjust(&self, seconds: f64, spans_per_sample: Option<f64>) -> f64 {
        let mut plan = self.plan.lock();
        let counts: Vec<Counts> = self.classes.iter().map(Class::take_counts).collect();
        let quotas = plan.adjust(&counts, seconds, spans_per_sample);
        self.classes.iter().zip(quotas).for_each(|(class, next)| class.set(next));
        plan.span_share()
    }
}

#[cfg(test)]
mod tests;
