//! Where the process's memory goes: what each part holds, against what the allocator has given out.

use std::sync::Arc;
use std::sync::OnceLock;
use std::time::Duration;
use std::time::Instant;

use parking_lot::Mutex;

use crate::allocator;
use crate::client::Clients;
use crate::durability::Durability;
use crate::pubsub::Broker;
use crate::pubsub::Notifier;
use crate::store::Registry;
use crate::telemetry::Telemetry;
use crate::telemetry::process;

/// For how long a `Reading` may be told again.
const READING_AGE_MAX: Duration = Duration::from_millis(1);
/// By how many bytes the areas may have changed meanwhile: the allocator does not see so few either, as threads keep some for themselves.
const READING_BYTES_OFF_MAX: u64 = 16 << 10;

/// A part of the program that holds memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Area {
    /// Keys and values with their entries.
    Data,
    /// The tables that find them, and what is remembered of keys beside them.
    Tables,
    /// Connections, what they have sent and what they have not taken.
    Clients,
    /// Scripts, functions, and the state of Lua.
    Scripts,
    /// What clients with a cache of their own have read.
    Tracking,
    /// Names that somebody has subscribed to.
    Pubsub,
    /// The replication backlogs of leaders and replicas.
    Replication,
    /// Replication and full sync messages in flight.
    SyncBuffers,
    /// The WAL's write buffers.
    WalBuffers,
    /// Old values and flushed keys that a snapshot, full sync or backup has yet to write or send.
    Captures,
    /// Queues, and the sums of each thread.
    Telemetry,
    /// What threads have freed and keep for what they ask for next.
    ThreadCaches,
    /// All else that was there when the node had started, such as the buffers of its threads.
    Program,
}

impl Area {
    /// All areas, in the order they are told in.
    pub const ALL: [Self; 13] = [
        Self::Data,
        Self::Tables,
        Self::Clients,
        Self::Scripts,
        Self::Tracking,
        Self::Pubsub,
        Self::Replication,
        Self::SyncBuffers,
        Self::WalBuffers,
        Self::Captures,
        Self::Telemetry,
        Self::ThreadCaches,
        Self::Program,
    ];

    /// The word for labels and fields.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Data => "data",
            Self::Tables => "tables",
            Self::Clients => "clients",
            Self::Scripts => "scripts",
            Self::Tracking => "tracking",
            Self::Pubsub => "pubsub",
            Self::Replication => "replication",
            Self::SyncBuffers => "sync_buffers",
            Self::WalBuffers => "wal_buffers",
            Self::Captures => "captures",
            Self::Telemetry => "telemetry",
            Self::ThreadCaches => "thread_caches",
            Self::Program => "program",
        }
    }
}

/// The word for what the allocator has given out and no area explains.
pub const UNEXPLAINED: &str = "unexplained";

/// The areas as they were at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Areas {
    bytes: [u64; Area::ALL.len()],
    /// Bytes that the allocator has given out; none: it does not tell.
    pub allocated: Option<u64>,
}

impl Areas {
    fn with(mut self, states: &allocator::States) -> Self {
        self.bytes[Area::ThreadCaches as usize] = states.of("thread_caches").unwrap_or(0);
        Self { allocated: states.of("allocated"), ..self }
    }

    /// Bytes of an area.
    pub fn of(&self, area: Area) -> u64 {
        self.bytes[area as usize]
    }

    /// Bytes of all areas together.
    pub fn explained(&self) -> u64 {
        self.bytes.iter().sum()
    }

    /// Bytes that no area explains; 0 where the areas come to more than the allocator has given out.
    pub fn unexplained(&self) -> u64 {
        self.allocated.map_or(0, |allocated| allocated.saturating_sub(self.explained()))
    }

    /// Each area by its word, and what none of them explains.
    pub fn by_word(&self) -> impl Iterator<Item = (&'static str, u64)> + use<> {
        let Self { bytes, .. } = *self;
        let areas = Area::ALL.into_iter().zip(bytes).map(|(area, bytes)| (area.word(), bytes));
        areas.chain([(UNEXPLAINED, self.unexplained())])
    }
}

/// What the allocator and the system have told at one moment.
#[derive(Debug)]
pub struct Reading {
    /// What the allocator holds.
    pub states: allocator::States,
    /// Resident bytes of the process; none: the system does not tell.
    pub resident: Option<u64>,
    taken: Instant,
    /// Bytes that the areas held then.
    held: u64,
}

impl Reading {
    /// Whether another would tell about the same, now that the areas hold so many bytes.
    fn still_holds(&self, now: Instant, held: u64) -> bool {
        now.saturating_duration_since(self.taken) < READING_AGE_MAX
            && held.abs_diff(self.held) <= READING_BYTES_OFF_MAX
    }
}

/// Bytes of a part that this layer does not know.
type Source = Box<dyn Fn() -> u64 + Send + Sync>;

/// Knows whom to ask.
pub struct Accounting {
    registry: Arc<Registry>,
    clients: Arc<Clients>,
    notifier: Arc<Notifier>,
    broker: Arc<Broker>,
    durability: Arc<Durability>,
    telemetry: Telemetry,
    scripts: Source,
    program: OnceLock<u64>,
    recent: Mutex<Option<Arc<Reading>>>,
}

impl Accounting {
    /// Asks these; `scripts` tells the bytes of what is above this layer.
    pub fn new(
        registry: Arc<Registry>,
        clients: Arc<Clients>,
        notifier: Arc<Notifier>,
        broker: Arc<Broker>,
        durability: Arc<Durability>,
        telemetry: Telemetry,
        scripts: impl Fn() -> u64 + Send + Sync + 'static,
    ) -> Self {
        let (scripts, program) = (Box::new(scripts), OnceLock::new());
        Self {
            registry,
            clients,
            notifier,
            broker,
            durability,
            telemetry,
            scripts,
            program,
            recent: Mutex::default(),
        }
    }

    /// Takes what nobody explains now for the program's own; only the first call counts.
    pub fn settle(&self) {
        if self.program.get().is_none() {
            let now = self.read();
            self.program.get_or_init(|| now.unexplained());
        }
    }

    /// The areas now. Takes time in proportion to the numbers of shards and threads, and no lock that a command waits for
    /// long.
    pub fn read(&self) -> Areas {
        self.held().with(&allocator::States::read())
    }

    /// The same with what the allocator has told, as for `INFO`, which many clients send as they connect: to ask it takes the locks of all its
    /// arenas, and so what it has told in the last millisecond is told again, unless the areas have changed.
    pub fn read_recent(&self) -> (Areas, Arc<Reading>) {
        let areas = self.held();
        let (now, held) = (Instant::now(), areas.explained());
        let known = self.recent.lock().clone().filter(|reading| reading.still_holds(now, held));
        let reading = known.unwrap_or_else(|| {
            let reading = Reading {
                states: allocator::States::read(),
                resident: process::resident_bytes(),
                taken: now,
                held,
            };
            Arc::clone(self.recent.lock().insert(Arc::new(reading)))
        });
        (areas.with(&reading.states), reading)
    }

    /// The areas without what only the allocator knows.
    fn held(&self) -> Areas {
        let entries = self.registry.all().map(|store| store.census().bytes as u64).sum();
        let keyspaces = self.registry.all().map(|store| store.keyspace());
        let tables =
            keyspaces.map(|keyspace| (keyspace.all_table_bytes() + keyspace.recall_bytes()) as u64).sum();
        let bytes = Area::ALL.map(|area| match area {
            Area::Data => entries,
            Area::Tables => tables,
            Area::Clients => self.clients.pool().held_bytes() as u64,
            Area::Scripts => (self.scripts)(),
            Area::Tracking => self.notifier.tracking().held_bytes() as u64,
            Area::Pubsub => self.broker.held_bytes() as u64,
            Area::Replication => {
                self.durability.replication().map_or(0, |replication| replication.backlog_bytes() as u64)
            }
            Area::SyncBuffers => {
                self.durability.replication().map_or(0, |replication| replication.buffers().bytes() as u64)
            }
            Area::WalBuffers => self.durability.log().map_or(0, |wal| wal.buffer_bytes()),
            Area::Captures => self.registry.bulk().retained_bytes(),
            Area::Telemetry => self.telemetry.held_bytes() as u64,
            Area::ThreadCaches => 0,
            Area::Program => self.program.get().copied().unwrap_or(0),
        });
        Areas { bytes, allocated: None }
    }
}

impl std::fmt::Debug for Accounting {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Accounting").field("program", &self.program).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reading_holds_until_time_has_passed_or_memory_has_come_or_gone() {
        let (taken, held) = (Instant::now(), 1 << 30);
        let reading = Reading { states: allocator::States::default(), resident: None, taken, held };
        assert!(reading.still_holds(taken + READING_AGE_MAX / 2, held + 100));
        assert!(!reading.still_holds(taken + READING_AGE_MAX, held));
        assert!(
            !reading.still_holds(taken, held + (1 << 20)) && !reading.still_holds(taken, held - (1 << 20))
        );
    }

    #[test]
    fn what_no_area_explains_is_told_and_never_below_nothing() {
        let areas = |allocated| Areas { bytes: [10, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 8], allocated };
        assert_eq!((areas(Some(25)).explained(), areas(Some(25)).unexplained()), (20, 5));
        assert_eq!((areas(Some(15)).unexplained(), areas(None).unexplained()), (0, 0));
        let told: Vec<_> = areas(Some(25)).by_word().filter(|(_, bytes)| *bytes > 0).collect();
        assert_eq!(told, [("data", 10), ("tables", 2), ("program", 8), (UNEXPLAINED, 5)]);
        assert_eq!(areas(Some(25)).of(Area::Program), 8);
    }
}
