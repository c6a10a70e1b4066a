//! Adds the meters of the hot path to a page.

use crate::catalogue;
use crate::definition::MetricInfo;
use crate::exemplars::Exemplars;
use crate::fault::{Fault, SERVER_CODES};
use crate::meters::{ERROR_TYPES, ExpiryMode, LatencyTotals, MISS_REASONS, Meters, StoreTotals, Totals};
use crate::page::{Histogram, Page, Value};

const OUTCOMES: [&str; 2] = ["ok", "error"];

impl Page {
    pub(crate) fn meters(&mut self, meters: &Meters, exemplars: &Exemplars) {
        let totals = meters.totals();
        self.commands(meters, &totals, exemplars);
        self.client_commands(&totals);
        self.errors(&totals);
        self.other_commands(&totals);
        self.stores(&totals);
        let network = [(["resp"], totals.resp), (["http"], totals.http)];
        self.metric(catalogue::NETWORK_RECEIVE.info(), network.map(|(of, it)| (of, it.bytes_in as f64)));
        self.metric(catalogue::NETWORK_TRANSMIT.info(), network.map(|(of, it)| (of, it.bytes_out as f64)));
        let pipeline = catalogue::PIPELINE_COMMANDS.info();
        let batches = Histogram::of(pipeline, &totals.batches, totals.batched_commands as f64);
        self.family(pipeline);
        self.add(&[], Value::Histogram(batches));
        let waits: [(MetricInfo, &[&str], &LatencyTotals); 4] = [
            (catalogue::LOCK_WAIT.info(), &[], &totals.lock_waits),
            (catalogue::LOG_WAIT.info(), &[], &totals.log_waits),
            (catalogue::REPLICATION_WAIT.info(), &[], &totals.replication_waits),
            (catalogue::REPLY_FLUSH.info(), &["resp"], &totals.flushes),
        ];
        for (info, labels, of) in waits {
            self.family(info);
            self.add(labels, Value::Histogram(latencies(info, of)));
        }
    }

    fn commands(&mut self, meters: &Meters, totals: &Totals, exemplars: &Exemplars) {
        let labels = |series: &crate::meters::Series| {
            let command = meters.command_names()[series.command].as_str();
            [command, &*totals.stores[series.store].name, OUTCOMES[usize::from(series.failed)]]
        };
        // Spans cover the whole latency, so only that histogram has exemplars.
        let duration = catalogue::COMMAND_DURATION.info();
        self.family(duration);
        for series in &totals.series {
            let exemplars = exemplars.of(&totals.stores[series.store].name, series.command, series.failed);
            let histogram = Histogram { exemplars, ..latencies(duration, &series.service) };
            self.add(&labels(series), Value::Histogram(histogram));
        }
        let execution = catalogue::COMMAND_EXECUTION.info();
        self.family(execution);
        for series in &totals.series {
            self.add(&labels(series), Value::Histogram(latencies(execution, &series.execution)));
        }
    }

    /// These series exist before the first command, so that `increase()` sees a first burst.
    fn client_commands(&mut self, totals: &Totals) {
        let mut by_store = vec![<[LatencyTotals; 2]>::default(); totals.stores.len()];
        for series in &totals.series {
            by_store[series.store][usize::from(series.failed)].merge(&series.service);
        }
        let latency = catalogue::CLIENT_LATENCY.info();
        self.family(latency);
        for (store, outcomes) in
            totals.stores.iter().zip(&by_store).filter(|(store, _)| !store.name.is_empty())
        {
            for (outcome, of) in OUTCOMES.into_iter().zip(outcomes) {
                self.add(&[&store.name, outcome], Value::Histogram(latencies(latency, of)));
            }
        }
        let phases = totals.phases.iter().map(|&(phase, ns)| ([phase], ns as f64 / 1e9));
        self.metric(catalogue::COMMAND_PHASES.info(), phases);
        let commands = || totals.by_command.iter();
        self.metric(catalogue::COMMANDS.info(), commands().map(|it| ([&*it.name], it.client_calls as f64)));
        self.metric(catalogue::SLOW_COMMANDS.info(), commands().map(|it| ([&*it.name], it.slow as f64)));
    }

    fn errors(&mut self, totals: &Totals) {
        self.family(catalogue::ERRORS.info());
        for (fault, counts) in Fault::ALL.into_iter().zip(totals.faults) {
            for (code, count) in ERROR_TYPES.into_iter().zip(counts) {
                self.add(&[code, fault.label()], Value::Number(count as f64));
            }
        }
        // Every command with every code would be over 10,000 series.
        self.family(catalogue::COMMAND_ERRORS.info());
        for command in &totals.by_command {
            if command.client_calls == 0
                && command.errors.is_empty()
                && !matches!(&*command.name, "GET" | "SET")
            {
                continue;
            }
            let likely = ["ERR", "WRONGTYPE"].into_iter().chain(SERVER_CODES);
            let unseen = likely.filter(|code| command.errors.iter().all(|(seen, _)| seen != code));
            for (code, count) in unseen.map(|code| (code, 0)).chain(command.errors.iter().copied()) {
                self.add(&[&command.name, code], Value::Number(count as f64));
            }
        }
    }

    /// Commands that ran for scripts and for other nodes.
    fn other_commands(&mut self, totals: &Totals) {
        let scripted: u64 =
            totals.by_command.iter().map(|command| command.calls - command.client_calls).sum();
        self.metric(catalogue::SCRIPT_COMMANDS.info(), [([], scripted as f64)]);
        let forwarded = named(totals).map(|it| ([&*it.name], it.peer_commands as f64));
        self.metric(catalogue::PEER_COMMANDS.info(), forwarded);
        let execution = catalogue::PEER_EXECUTION.info();
        self.family(execution);
        for (outcome, of) in OUTCOMES.into_iter().zip(&totals.peer_executions) {
            self.add(&[outcome], Value::Histogram(latencies(execution, of)));
        }
    }

    fn stores(&mut self, totals: &Totals) {
        self.by_store(catalogue::STORE_LOOKUPS.info(), totals, ["hit", "miss"], |it| [it.hits, it.misses()]);
        self.by_store(catalogue::STORE_MISSES.info(), totals, MISS_REASONS, |it| it.misses_by_reason);
        let modes = ExpiryMode::ALL.map(ExpiryMode::label);
        self.by_store(catalogue::EXPIRED_KEYS.info(), totals, modes, |it| it.expired_keys);
        self.by_store(catalogue::EXPIRED_FIELDS.info(), totals, modes, |it| it.expired_fields);
        self.by_store(catalogue::EXPIRED_SESSIONS.info(), totals, modes, |it| it.expired_sessions);
        let lags = catalogue::EXPIRY_LAG.info();
        self.family(lags);
        for store in named(totals) {
            let sum = store.expiry_lag_ms as f64 / 1e3;
            self.add(&[&store.name], Value::Histogram(Histogram::of(lags, &store.expiry_lags, sum)));
        }
    }

    /// Adds a metric that has one series per store and label value.
    fn by_store<const N: usize>(
        &mut self,
        info: MetricInfo,
        totals: &Totals,
        labels: [&str; N],
        counts: fn(&StoreTotals) -> [u64; N],
    ) {
        self.family(info);
        for store in named(totals) {
            for (label, count) in labels.into_iter().zip(counts(store)) {
                self.add(&[&store.name, label], Value::Number(count as f64));
            }
        }
    }
}

fn latencies(info: MetricInfo, of: &LatencyTotals) -> Histogram {
    Histogram::of(info, &of.buckets, of.sum_ns as f64 / 1e9)
}

/// The existing stores.
fn named(totals: &Totals) -> impl Iterator<Item = &StoreTotals> {
    totals.stores.iter().filter(|store| !store.name.is_empty())
}
