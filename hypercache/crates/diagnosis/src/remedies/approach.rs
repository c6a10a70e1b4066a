//! Decides for each kind of finding whether a client rule can end it, and with which action.

use hypercache_diagnosis_workload::activity::Measure;
use hypercache_diagnosis_workload::prefixes::Size;

use crate::actor::Actor;
use crate::history::totals::Labels;
use crate::kind::Kind;
use crate::prefixes::Pattern;
use crate::remedies::{Advisor, CPU_PERCENT};
use crate::role::Role;
use crate::rules::attribution::produces;
use crate::rules::{Finding, parts_of};

/// The limit on the commands per second for a hot key, which is a fifth of that finding's threshold.
const HOT_KEY_RATE: f64 = 100.0;
/// The limit on the writes per second to a key that other clients watch.
const WATCHED_KEY_RATE: f64 = 1.0;
/// The writer of a big value is limited if the value's pattern grows by this many bytes per second.
const GROWTH_BYTES_MIN: f64 = 35_000.0;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Approach {
    /// Limits the CPU time of the culprit's command.
    LimitCpu,
    /// Refuses the culprit's command, after a CPU limit has failed to end the finding.
    StopReads,
    /// Limits the culprit's command on one key to this rate.
    LimitKey(f64),
    /// Limits the culprit's command to the rate that it had before the finding.
    RestoreRate,
    /// Limits the rate of the commands with which the culprit adds data to a pattern.
    SlowWrites,
    /// Refuses the commands with which the culprit adds data to a pattern.
    StopWrites,
    /// As `StopWrites`, but also refuses deletions, so that the culprit cannot delete a key and then fail to write the
    /// key again.
    StopChanges,
    /// Refuses a command that has no keys.
    Deny(&'static str),
}

impl Advisor<'_> {
    /// None if no rule can end the finding.
    pub(super) fn approach(&self, finding: &Finding) -> Option<Approach> {
        use Kind::*;
        let Finding { kind, actor, .. } = finding;
        // A finding that an administrative change has caused gets no rule, unless the change is a flush.
        if finding.operator().is_some() && *kind != KeysFlushed {
            return None;
        }
        let (approach, fits) = match kind {
            // A CPU limit ends neither a script that is running nor a rare stall.
            ExpensiveClient => {
                (Approach::LimitCpu, !finding.claim.is_empty() && finding.impact * 100.0 > CPU_PERCENT)
            }
            HotKey => (Approach::LimitKey(HOT_KEY_RATE), true),
            TransactionsAborting => (Approach::LimitKey(WATCHED_KEY_RATE), self.writes_unwatched(actor)),
            TrafficSurge => (Approach::RestoreRate, true),
            QueueBacklog | StreamEntriesLost => {
                let command = Labels { command: &actor.command, ..Labels::default() };
                let has_risen = finding.measure == Some(Measure::Writes) && !self.past.baselines.is_empty();
                (Approach::RestoreRate, has_risen && produces(command))
            }
            PoorHitRatio | Stampede => (Approach::RestoreRate, self.deletes(actor)),
            MemoryGrowth | MissingTtl | UnreadKeys | MemoryForecast => (Approach::SlowWrites, true),
            BigValue => (Approach::SlowWrites, actor.keys(self.patterns).is_some_and(grows)),
            DataEvicted | NeedsMemory if !parts_of(self.nodes, &actor.store).any(|it| it.rejects_writes) => {
                (Approach::SlowWrites, finding.is_due_to_writes)
            }
            // Even a slow writer would take the memory that expiry frees.
            DataEvicted | NeedsMemory | StoreFull | MemoryPressure => {
                (Approach::StopWrites, finding.is_due_to_writes)
            }
            HarmfulShift => match finding.measure? {
                Measure::Cpu => (Approach::LimitCpu, true),
                Measure::Commands | Measure::Bytes | Measure::Writes => (Approach::RestoreRate, true),
                Measure::Memory => (Approach::SlowWrites, true),
                Measure::Misses => (Approach::RestoreRate, self.deletes(actor)),
                Measure::Paused => (Approach::Deny("CLIENT PAUSE"), true),
                _ => return None,
            },
            KeysFlushed => {
                let subject = &finding.cause.as_ref()?.subject;
                (Approach::Deny(["FLUSHALL", "FLUSHDB"].into_iter().find(|it| it == subject)?), true)
            }
            ClientsKilled => (Approach::Deny("CLIENT KILL"), true),
            // A rule helps only if another client causes the failures by changing the type of the keys.
            CommandsFailing => (Approach::StopChanges, finding.is_due_to_writes),
            // No condition selects a script. Refusing all scripts would stop the application.
            ExpensiveScript | ScriptFlood => return None,
            // Rules neither refuse nor close connections, and do not end a command that is running.
            ConnectionChurn
            | ConnectionLeak
            | ConnectionsNearLimit
            | ConnectionsRefused
            | AuthenticationFailing
            | ClientsDisconnected
            | ClientsPaused
            | MonitorRunning
            | SubscriptionLeak => return None,
            // A rule cannot help a culprit that does too little or needs other arguments.
            QueueStalled
            | UnacknowledgedEntries
            | EntriesRedelivered
            | StuckLock
            | LocksExpiring
            | SubscriberLost
            | SubscriberLagging
            | WrongStore
            | SlotImbalance
            | ImplausibleTtl
            | SynchronizedExpiry
            | ValueSizeGrew => return None,
            // The culprit is not a client.
            ProtectedMemory | DiskForecast | SlowDisk | SlowReplica | WalFailing | NodeMissing
            | ClusterFault | NamesakeWaiting | RedundancyLost | DataLost | ReplicaDiverged | ValueDamaged
            | FullSyncFailing | SnapshotFailing | BackupFailing | PrimaryLinkDown | MessagesDropped
            | ClockSkewed | CertificateExpiring | CommandsSlow | NodeError => return None,
        };
        let holds_data =
            matches!(approach, Approach::SlowWrites | Approach::StopWrites | Approach::StopChanges);
        (fits && actor.has_sender() && (!holds_data || self.may_hold_writes(actor))).then_some(approach)
    }

    /// Refusing a write of a job, a lock, a session or a counter does more harm than the memory that the write takes.
    fn may_hold_writes(&self, actor: &Actor) -> bool {
        let is_exempt =
            |role| matches!(role, Role::Queue | Role::Stream | Role::Lock | Role::Session | Role::Counter);
        actor.keys(self.patterns).is_some_and(|it| !is_exempt(it.role))
    }

    /// Whether the actor writes outside of transactions. Rules never delay a transaction.
    fn writes_unwatched(&self, actor: &Actor) -> bool {
        let sender = Actor { client: actor.client.clone(), host: actor.host.clone(), ..Actor::default() };
        !actor.command.is_empty()
            && self.activity(Measure::Writes).any(|it| actor.has(it))
            && !self.activity(Measure::Commands).any(|it| sender.has(it) && it.command == "WATCH")
    }

    fn deletes(&self, actor: &Actor) -> bool {
        !actor.command.is_empty() && self.activity(Measure::Deletions).any(|it| actor.has(it))
    }
}

fn grows(pattern: &Pattern) -> bool {
    pattern.trends[0].is_some_and(|it| it.slopes[Size::Memory as usize][2] >= GROWTH_BYTES_MIN)
}
