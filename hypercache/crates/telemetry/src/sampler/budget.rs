//! Divides the sampling budgets. Rare classes are always sampled, and frequent ones share the rest equally.

use hypercache_config::{CommandLog, TracingMode};

use crate::sampler::Special;

/// The lines of a special class, and the spans that a caller asks for, are sampled down only above this rate.
const SPECIAL_PER_SECOND: f64 = 1000.0;
/// In a full cache nearly every write evicts, so this class has much fewer lines.
const EVICTING_PER_SECOND: f64 = 50.0;
/// The lowest span budget of failed, slow and evicting commands.
const NOTABLE_SPANS_MIN: f64 = 40.0;
/// An unused span budget is saved for this long, up to this many spans, so that a short burst is traced completely.
const SAVED_SECONDS: f64 = 25.0;
const SAVED_SPANS_MAX: f64 = 1000.0;
/// While an overdrawn budget is paid back, this share of it remains available.
const OVERDRAWN_SHARE: f64 = 0.25;
/// A class never throttles itself before it has this many lines, or this many samples with spans.
const LINES_ALLOWED_MIN: f64 = 16.0;
const SPANS_ALLOWED_MIN: f64 = 4.0;
/// The spans of a sample until they have been counted: the command, its pipeline or a wait, and the socket write.
const SPANS_PER_SAMPLE: f64 = 3.0;

/// The classes that share a span budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Pool {
    /// Ordinary commands and HTTP requests.
    Ordinary,
    /// Failed, slow and evicting ones.
    Notable,
}

impl Pool {
    /// None if the caller traces the class. Its sampler has decided, and sampling again would leave gaps in its traces.
    fn of(class: usize, commands: usize) -> Option<Self> {
        use Special::*;
        let is_among = |all: &[Special]| all.iter().any(|it| class == commands + *it as usize);
        if class < commands || is_among(&[Http]) {
            Some(Self::Ordinary)
        } else {
            is_among(&[Error, Slow, HttpError, HttpSlow, Evicting]).then_some(Self::Notable)
        }
    }
}

/// The spans that a pool may create.
#[derive(Debug)]
struct Account {
    per_second: f64,
    /// Negative if the budget is overdrawn.
    saved: f64,
}

impl Account {
    fn new(per_second: f64) -> Self {
        let mut account = Self { per_second, saved: 0.0 };
        account.settle(0.0, SAVED_SECONDS);
        account
    }

    fn settle(&mut self, spans: f64, seconds: f64) {
        let most = (self.per_second * SAVED_SECONDS).min(SAVED_SPANS_MAX);
        self.saved = (self.saved + self.per_second * seconds - spans).clamp(-most, most);
    }

    /// The spans for the next second.
    fn available(&self) -> f64 {
        (self.per_second + self.saved).max(self.per_second * OVERDRAWN_SHARE)
    }
}

/// The sampling targets and the observed rates.
#[derive(Debug)]
pub(crate) struct Plan {
    spans: TracingMode,
    lines: CommandLog,
    /// By `Pool`.
    accounts: [Account; 2],
    /// The smoothed number of spans that a sampled command yields, with its pipeline and its waits.
    spans_per_sample: f64,
    line_budget: f64,
    /// The highest span probability of an ordinary command.
    span_ratio_max: f64,
    /// Smoothed rates by class.
    rates: Vec<f64>,
    share: f64,
}

/// What a class did between two adjustments.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Counts {
    pub(super) seen: u64,
    /// The commands that got a span.
    pub(super) spanned: u64,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Quota {
    pub(super) probability: f64,
    /// The samples after which the class throttles itself; `u64::MAX` means never.
    pub(super) allowed: u64,
}

impl Quota {
    const ALL: Self = Self { probability: 1.0, allowed: u64::MAX };
    const NONE: Self = Self { probability: 0.0, allowed: u64::MAX };

    /// Takes `share` samples per second from a class with this rate.
    fn new(share: f64, rate: f64, allowed: f64) -> Self {
        let probability = if rate <= share { 1.0 } else { share / rate };
        Self { probability, allowed: allowed as u64 }
    }
}

/// The sampling of one class until the next adjustment.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Quotas {
    pub(super) span: Quota,
    pub(super) line: Quota,
}

impl Plan {
    /// A plan from the configuration; `span_ratio_max` is 1 unless the environment says otherwise.
    pub(crate) fn new(
        spans: TracingMode,
        span_budget: u32,
        span_ratio_max: f64,
        lines: CommandLog,
        line_budget: u32,
    ) -> Self {
        let span_budget = f64::from(span_budget);
        Self {
            spans,
            lines,
            accounts: [span_budget, span_budget.max(NOTABLE_SPANS_MIN)].map(Account::new),
            spans_per_sample: SPANS_PER_SAMPLE,
            line_budget: f64::from(line_budget),
            span_ratio_max: span_ratio_max.clamp(0.0, 1.0),
            rates: Vec::new(),
            share: 1.0,
        }
    }

    /// The share of ordinary commands that get a span, as of the last adjustment.
    pub(super) fn span_share(&self) -> f64 {
        self.share
    }

    /// The initial quotas.
    pub(super) fn start(&self, class: usize, commands: usize) -> Quotas {
        let shares = self.accounts.each_ref().map(Account::available);
        Quotas {
            span: self.span_quota(class, commands, 0.0, shares),
            line: self.line_quota(class, commands, 0.0, self.line_budget),
        }
    }

    /// Computes new quotas from each class's counts in the last `seconds`.
    pub(super) fn adjust(
        &mut self,
        counts: &[Counts],
        seconds: f64,
        spans_per_sample: Option<f64>,
    ) -> Vec<Quotas> {
        let commands = counts.len() - Special::COUNT;
        self.rates.resize(counts.len(), 0.0);
        for (rate, counts) in self.rates.iter_mut().zip(counts) {
            let now = counts.seen as f64 / seconds.max(1e-3);
            let weight = if now > *rate { 0.7 } else { 0.3 };
            *rate += weight * (now - *rate);
        }
        let latest = spans_per_sample.unwrap_or(self.spans_per_sample);
        self.spans_per_sample = self.spans_per_sample.midpoint(latest);
        let span_shares = [Pool::Ordinary, Pool::Notable].map(|pool| {
            let classes = (0..counts.len()).filter(|class| Pool::of(*class, commands) == Some(pool));
            let samples: u64 = classes.clone().map(|class| counts[class].spanned).sum();
            let account = &mut self.accounts[pool as usize];
            account.settle(samples as f64 * latest, seconds);
            let rates: Vec<f64> = classes.map(|class| self.rates[class]).collect();
            fair_share(&rates, account.available() / self.spans_per_sample)
        });
        let line_share = fair_share(&self.rates[..commands], self.line_budget);
        let quotas = self.rates.iter().enumerate().map(|(class, rate)| Quotas {
            span: self.span_quota(class, commands, *rate, span_shares),
            line: self.line_quota(class, commands, *rate, line_share),
        });
        let quotas: Vec<Quotas> = quotas.collect();
        let total: f64 = self.rates[..commands].iter().sum();
        let samples: f64 =
            self.rates[..commands].iter().zip(&quotas).map(|(rate, next)| rate * next.span.probability).sum();
        self.share = if total > 0.0 { samples / total } else { quotas[0].span.probability };
        quotas
    }

    /// `shares` are the samples per second that one class of each pool may take.
    fn span_quota(&self, class: usize, commands: usize, rate: f64, shares: [f64; 2]) -> Quota {
        match (self.spans, Pool::of(class, commands)) {
            (TracingMode::All, _) => Quota::ALL,
            (TracingMode::Off, _) | (TracingMode::Parent, Some(_)) => Quota::NONE,
            (_, None) => Quota::new(SPECIAL_PER_SECOND, rate, SPECIAL_PER_SECOND),
            (TracingMode::Adaptive, Some(pool)) => {
                let share = shares[pool as usize];
                let available = self.accounts[pool as usize].available() / self.spans_per_sample;
                let quota = Quota::new(share, rate, available.min(share * 2.0).max(SPANS_ALLOWED_MIN));
                let most = if pool == Pool::Ordinary { self.span_ratio_max } else { 1.0 };
                Quota { probability: quota.probability.min(most), ..quota }
            }
        }
    }

    /// `share` is the lines per second that one ordinary command may take.
    fn line_quota(&self, class: usize, commands: usize, rate: f64, share: f64) -> Quota {
        let is = |special: Special| class == commands + special as usize;
        match self.lines {
            CommandLog::All => Quota::ALL,
            CommandLog::Off => Quota::NONE,
            CommandLog::Adaptive if class < commands => {
                Quota::new(share, rate, (share * 2.0).max(LINES_ALLOWED_MIN))
            }
            // The caller asks for spans, not for log lines, so traced commands get the ordinary line budget.
            CommandLog::Adaptive if is(Special::Parent) => {
                Quota::new(self.line_budget.min(SPECIAL_PER_SECOND), rate, SPECIAL_PER_SECOND)
            }
            CommandLog::Adaptive if is(Special::Evicting) => {
                Quota::new(EVICTING_PER_SECOND, rate, EVICTING_PER_SECOND)
            }
            CommandLog::Adaptive => Quota::new(SPECIAL_PER_SECOND, rate, SPECIAL_PER_SECOND),
        }
    }
}

/// The highest per-class rate that keeps the total within the budget (max-min fairness).
fn fair_share(rates: &[f64], budget: f64) -> f64 {
    let mut active: Vec<f64> = rates.iter().copied().filter(|rate| *rate > 0.0).collect();
    active.sort_by(f64::total_cmp);
    let mut left = budget;
    for (index, rate) in active.iter().enumerate() {
        let share = left / (active.len() - index) as f64;
        if *rate > share {
            return share;
        }
        left -= rate;
    }
    budget.max(active.last().copied().unwrap_or(0.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(spans: TracingMode, lines: CommandLog) -> Plan {
        Plan::new(spans, 500, 1.0, lines, 300)
    }

    /// The quotas after a minute at these rates.
    fn settled(plan: &mut Plan, rates: &[u64]) -> Vec<Quotas> {
        let mut quotas = vec![plan.start(0, 1); rates.len()];
        for _ in 0..60 {
            let count = |(seen, it): (&u64, &Quotas)| Counts {
                seen: *seen,
                spanned: (*seen as f64 * it.span.probability).round() as u64,
            };
            let counts: Vec<_> = rates.iter().zip(&quotas).map(count).collect();
            quotas = plan.adjust(&counts, 1.0, Some(1.0));
        }
        quotas
    }

    #[test]
    fn rare_commands_are_always_sampled_and_frequent_ones_share_the_rest() {
        assert_eq!(fair_share(&[10.0, 20.0], 500.0), 500.0);
        assert_eq!(fair_share(&[100.0, 1e6, 1e5], 500.0), 200.0);
        assert_eq!(fair_share(&[], 500.0), 500.0);
        let mut plan = plan(TracingMode::Adaptive, CommandLog::Adaptive);
        let mut seen = vec![0; 3 + Special::COUNT];
        seen[..3].copy_from_slice(&[100, 1_000_000, 0]);
        let quotas = settled(&mut plan, &seen);
        let samples: f64 =
            quotas.iter().zip(&seen).map(|(next, seen)| next.span.probability * *seen as f64).sum();
        assert!((samples - 500.0).abs() < 5.0, "{samples} spans per second");
        assert_eq!((quotas[0].span.probability, quotas[2].span.probability), (1.0, 1.0));
        assert!((plan.span_share() - 500.0 / 1_000_100.0).abs() < 1e-5);
    }

    #[test]
    fn a_flood_of_errors_is_sampled_down_but_a_trickle_is_not() {
        let mut plan = plan(TracingMode::Adaptive, CommandLog::Adaptive);
        let mut seen = vec![0; 1 + Special::COUNT];
        seen[1 + Special::Error as usize] = 50_000;
        seen[1 + Special::Slow as usize] = 900;
        seen[1 + Special::HttpError as usize] = 5;
        let quotas = settled(&mut plan, &seen);
        assert!((quotas[1].line.probability - 0.02).abs() < 1e-3);
        assert_eq!(quotas[1 + Special::Slow as usize].line.probability, 1.0);
        assert_eq!(quotas[1 + Special::HttpError as usize].span.probability, 1.0);
    }

    #[test]
    fn modes_override_budgets() {
        let all = plan(TracingMode::All, CommandLog::Off).start(0, 1);
        assert_eq!((all.span, all.line), (Quota::ALL, Quota::NONE));
        let off = plan(TracingMode::Off, CommandLog::All).start(0, 1);
        assert_eq!((off.span, off.line), (Quota::NONE, Quota::ALL));
        let span = |plan: &Plan, class| plan.start(class, 1).span.probability;
        let parent = plan(TracingMode::Parent, CommandLog::Adaptive);
        assert_eq!(span(&parent, 0), 0.0);
        assert_eq!(span(&parent, 1 + Special::Error as usize), 0.0);
        assert_eq!(span(&parent, 1 + Special::ErrorTraced as usize), 1.0);
        assert_eq!(span(&parent, 1 + Special::Parent as usize), 1.0);
        let limited = Plan::new(TracingMode::Adaptive, 500, 0.1, CommandLog::Adaptive, 300);
        assert_eq!(span(&limited, 0), 0.1);
        assert_eq!(span(&limited, 1 + Special::Error as usize), 1.0);
    }
}
