//! Pinned scenarios, most of which have found a bug. The seed draws only the settings that a scenario leaves open.

pub struct Case {
    pub name: &'static str,
    pub shape: &'static str,
    pub operations: &'static str,
}

const fn case(name: &'static str, shape: &'static str, operations: &'static str) -> Case {
    Case { name, shape, operations }
}

pub const CASES: &[Case] = &[
    case(
        "replica-disk-full",
        "unsharded,factor=3,persistence=aof+snapshot,fsync=always,fill=10,orders=0,burst=0",
        "restart:other@0+4000,disk-full:replica@1500+4000,kill-all:leader@3500+4000",
    ),
    case(
        "replica-snapshots",
        "unsharded,factor=3,persistence=snapshot_only,fill=10",
        "kill-all-wipe:leader@0+0",
    ),
    case("clock-jumps-ahead", "sharded,factor=3,fill=10", "clock-ahead:leader@0+2000"),
    case("clock-jumps-back", "unsharded,factor=2,fill=10", "clock-behind:leader@0+2000"),
    case(
        "reboot-with-wrong-clock",
        "unsharded,factor=3,persistence=aof_only,fill=10",
        "clock-ahead:leader@0+8000,kill:leader@800+500",
    ),
    case(
        "outage-with-wrong-clock",
        "sharded,factor=1,persistence=aof_only,fill=10",
        "clock-ahead:leader@0+8000,kill-all:other@800+3000",
    ),
    case("deaf-leader", "unsharded,factor=2,fill=10", "deafen:leader@200+2000"),
    case(
        "outage-as-migration-begins",
        "sharded,factor=1,persistence=aof_only,fsync=always,fill=10",
        "migrate:replica@100+1000,kill-all:raft@200+1500",
    ),
    case("outage-in-timeline", "sharded,factor=3,persistence=aof+snapshot,fill=10", "wipe:leader@0+5000"),
    case(
        "lost-raft-log",
        "sharded,factor=1,persistence=aof+snapshot,fill=10,orders=1",
        "lose-raft-log:other",
    ),
    case(
        "restore-during-snapshot",
        "unsharded,factor=3,persistence=aof+snapshot,fill=90,burst=0",
        "snapshot@0+4000,restore:leader@0",
    ),
    case(
        "frozen-replica",
        "unsharded,factor=3,persistence=aof+snapshot,eviction=lru,fill=100,burst=6,spool=0",
        "snapshot@0+100,freeze:replica@50+2000",
    ),
    case(
        "restart-when-full",
        "unsharded,factor=3,persistence=aof+snapshot,eviction=lru,fill=100,burst=6,spool=0",
        "restart:replica@0+500",
    ),
    case(
        "ready-means-in-sync",
        "unsharded,factor=3,persistence=aof+snapshot,fill=60,burst=6,spool=0",
        "rolling-restart:replica@0+500",
    ),
    case(
        "busy-workers",
        "unsharded,factor=3,persistence=aof+snapshot,fsync=periodic,fill=10,orders=0,burst=0",
        "stop-busy-workers:replica@0+2400",
    ),
    case("leave-is-redundant", "unsharded,factor=3,fill=60", "leave:replica@0"),
    case("restore-drill", "unsharded,factor=3,fill=10", "drill:leader@0+8000,restart:other@3000+500"),
    case("cloned-node", "sharded,factor=2,fill=10", "clone:raft@0,clone:replica@200"),
    case("reused-address", "unsharded,factor=3,persistence=aof_only,fill=10", "reuse-address:replica@0+3000"),
    case("namesake", "sharded,factor=1,persistence=aof_only,fill=10", "namesake:leader@0+500"),
    case("slow-script", "unsharded,factor=3,fill=10", "slow-script:leader@0+6000"),
    case(
        "leader-disk-full",
        "unsharded,factor=3,persistence=aof+snapshot,fill=10",
        "disk-full:leader@0+1000",
    ),
    case(
        "leader-disk-stall",
        "unsharded,factor=3,persistence=aof_only,fsync=always,fill=10",
        "fsync-stall:leader@0+1000",
    ),
    // The script delays the change until the disk has stalled.
    case(
        "alter-on-stalled-disk",
        "unsharded,factor=3,persistence=aof_only,fsync=periodic,fill=10,orders=1",
        "slow-script:replica@0+2500,alter:leader@100+500,fsync-stall:leader@450+1500",
    ),
    // The stall outlasts the wait of `FT.CREATE`.
    case(
        "indexes-on-stalled-disk",
        "sharded,nodes=3,factor=2,persistence=aof_only,fsync=always,fill=10,orders=0",
        "fsync-stall:raft@0+7000,indexes:leader@50+8000",
    ),
    // The partitions that the store leaves behind need a full sync too.
    case(
        "join-after-unsharding",
        "sharded,nodes=3,factor=3,eviction=lru,fill=10,orders=0,value=32000,burst=0,rate=1000,databases=1,limit=128",
        "migrate:leader@2500+0,join:replica@3500+500",
    ),
    case("isolated-replica", "unsharded,factor=3,eviction=none,fill=10,burst=0", "isolate:replica@500+2000"),
    case("one-way-cut", "unsharded,factor=3,fill=10,orders=1", "cut-link:replica@0+1000"),
    case(
        "slow-backup",
        "standalone,persistence=snapshot_only,fill=90,memory=24,burst=0",
        "slow-backup@0+3000",
    ),
    case(
        "scheduled-backups",
        "sharded,factor=3,persistence=aof+snapshot,eviction=lru,fill=100,burst=0",
        "scheduled-backups@0+1000,kill:leader@300+2000,freeze:raft@1200+2000",
    ),
    case("copied-backups", "standalone,persistence=aof+snapshot,fill=10,burst=0", "copied-backups@0+1000"),
    case(
        "undo-flush",
        "sharded,factor=3,persistence=aof_only,memory=64,fill=10,burst=0",
        "undo-flush:other@500",
    ),
    case(
        "undo-drop",
        "sharded,factor=3,persistence=aof_only,memory=64,fill=10,burst=0",
        "undo-drop:other@500",
    ),
    case("waitaof", "unsharded,factor=3,persistence=aof+snapshot,fsync=periodic,fill=10", "waitaof:leader@0"),
    case("transaction-when-full", "sharded,factor=3,partitions=1,eviction=lru,fill=100", "snapshot@0+1000"),
    case(
        "failover-when-full",
        "unsharded,factor=3,eviction=lru,fill=100",
        "alter:leader@0,kill:leader@0+2000",
    ),
    case(
        "failed-snapshot",
        "standalone,persistence=aof_only,snapshots=300,fill=10",
        "disk-full:leader@0+2500,snapshot@250+1000",
    ),
    case(
        "return-during-script",
        "unsharded,factor=3,persistence=aof_only,fill=10,orders=0,burst=0",
        "restart:leader@0+200,slow-script:replica@600+12000",
    ),
    case("bulk-failover", "unsharded,factor=3,fill=10", "bulk:other@0+2000,kill:leader@700+200"),
    case("own-invalidation", "unsharded,factor=3,fill=10", "tracking:replica@0+2000"),
    case(
        "source-fails-over",
        "unsharded,factor=3,persistence=aof+snapshot,fill=10",
        "redis-failover:replica@0+3000,restart:leader@1000+200",
    ),
    case(
        "source-returns-empty",
        "sharded,factor=2,persistence=aof+snapshot,fill=10",
        "redis-empty:other@0+1000,kill-all:leader@4000+200",
    ),
    case(
        "restart-while-following",
        "standalone,persistence=aof_only,fill=10",
        "redis-empty:leader@0+2000,kill:leader@600+200",
    ),
    case(
        "compressed-when-full",
        "unsharded,factor=3,persistence=aof+snapshot,eviction=none,fill=100,burst=0,values=compressible",
        "wipe:replica@0+200,kill:leader@2000+200",
    ),
    case(
        "compression-changes",
        "sharded,factor=2,persistence=aof_only,eviction=lru,fill=100,burst=0,values=compressible",
        "compression@0+1000,kill:leader@1200+200",
    ),
    case(
        "index-failover",
        "unsharded,factor=3,persistence=aof+snapshot,fill=10,burst=0",
        "indexes:leader@0+4000,wipe:leader@1000+200",
    ),
    case(
        "index-migration",
        "unsharded,factor=3,partitions=4,fill=10,burst=0",
        "indexes:leader@0+3000,migrate:leader@1000+0",
    ),
    case("index-restore", "sharded,factor=2,fill=10,burst=0", "indexes:leader@0+3000,restore:other@1000+0"),
    case(
        "readers-in-failover",
        "unsharded,factor=3,persistence=aof+snapshot,fill=10,burst=0",
        "scans:other@0+3000,invalidation:replica@0+3000,kill:leader@1200+1000",
    ),
    case(
        "readers-in-migration",
        "sharded,factor=2,fill=10,burst=0",
        "scans:other@0+3000,invalidation:replica@0+3000,migrate:leader@1000+0",
    ),
    case(
        "history-of-crashes",
        "sharded,factor=2,persistence=aof+snapshot,fsync=periodic,snapshots=2,fill=10,burst=0,history=1",
        "kill:raft@0+2500,freeze:other@4500+2500,kill-all:leader@9000+500",
    ),
    case(
        "budget-beside-caches",
        "sharded,factor=2,persistence=aof+snapshot,eviction=lru,fill=100,databases=2,burst=5,budget=1",
        "kill:leader@0+2000,rolling-restart:other@4000+500",
    ),
    case(
        "budget-beside-refusals",
        "unsharded,factor=3,persistence=aof+snapshot,eviction=none,fill=100,burst=0,budget=1",
        "kill:leader@0+2000,rolling-restart:other@4000+500",
    ),
    case(
        "history-without-replicas",
        "sharded,factor=1,persistence=aof+snapshot,fsync=always,snapshots=2,fill=10,burst=0,history=1",
        "kill:leader@0+1000,power-loss:other@3000+1000,join@5000",
    ),
    case(
        "history-of-cuts",
        "sharded,factor=3,persistence=aof+snapshot,fsync=never,snapshots=2,fill=10,burst=0,history=1",
        "isolate:leader@0+3000,mute:replica@4500+3000,deafen:other@9000+3000",
    ),
    case(
        "history-of-bad-links",
        "sharded,factor=2,persistence=aof+snapshot,fsync=periodic,snapshots=2,fill=10,burst=0,history=1",
        "slow-network:leader@0+2000,lossy-network:other@2000+2000,cut-pair:replica@4000+3000,cut-all@8500+2500",
    ),
    case(
        "history-of-a-split",
        "unsharded,factor=5,persistence=aof+snapshot,fsync=periodic,fill=10,burst=0,history=1",
        "split:leader@0+2000",
    ),
    case(
        "history-of-power-losses",
        "sharded,factor=3,persistence=aof+snapshot,fsync=always,snapshots=2,fill=10,burst=0,history=1",
        "fill-disk:other@0+2500,power-loss:leader@4000+1000,power-loss-all:raft@7500+500",
    ),
    case(
        "history-of-unsynced-writes",
        "sharded,factor=3,persistence=aof+snapshot,fsync=never,fill=10,burst=0,history=1",
        "power-loss:leader@1000+500",
    ),
    case(
        "history-of-maintenance",
        "sharded,factor=2,persistence=aof+snapshot,fsync=periodic,snapshots=2,fill=30,burst=0,history=1",
        "drain:other@0,kill:other@300+1000,rolling-restart:leader@6000+500",
    ),
];

/// These cases run only if they are selected by name.
pub const LONG_CASES: &[Case] = &[case(
    "soak",
    "sharded,factor=2,partitions=16,persistence=aof+snapshot,fsync=periodic,snapshots=5,eviction=none,fill=1,orders=0,spool=4096,burst=0,memory=512,limit=1024",
    "soak@0+600000",
)];

/// These always run at the large size.
pub const LARGE_CASES: &[Case] = &[
    case(
        "full-of-records",
        "standalone,limit=512,persistence=aof_only,fsync=periodic,eviction=none,fill=100,value=800,ratio=5,burst=0",
        "idle@0+0",
    ),
    case(
        "replayed-transaction",
        "standalone,limit=256,persistence=aof_only,fsync=periodic,eviction=none,fill=60,value=28000,ratio=10,compression=yes,burst=0",
        "cold-transaction:leader@8000+0",
    ),
    case(
        "many-databases",
        "standalone,limit=128,persistence=disabled,eviction=lru,fill=100,value=400,values=random,databases=16,rate=1600,burst=0",
        "idle@0+3000",
    ),
    case(
        "refusal-ends",
        "standalone,limit=128,memory=128,persistence=disabled,eviction=none,fill=100,value=800,values=random,burst=0",
        "expiring-burst:leader@0+3000",
    ),
    case(
        "swap-then-uncompress",
        "standalone,limit=128,persistence=disabled,eviction=lru,fill=90,value=800,databases=2,burst=0",
        "swap-uncompressed:leader@0+2000",
    ),
    case(
        "load-and-full-sync",
        "unsharded,factor=3,limit=256,persistence=aof+snapshot,fsync=periodic,snapshots=300,eviction=none,fill=90,value=800,burst=0",
        "wipe:replica@0+200",
    ),
    case(
        "replicated-script",
        "unsharded,factor=3,limit=256,persistence=aof_only,fsync=periodic,eviction=lru,fill=90,value=28000,ratio=5,burst=0",
        "cold-script:leader@0+0",
    ),
    case(
        "stop-during-script",
        "standalone,limit=256,persistence=aof_only,fsync=periodic,eviction=lru,fill=90,value=28000,ratio=5,burst=0",
        "cold-script:leader@0+0,restart:leader@50+0",
    ),
    case(
        "compressed-restore",
        "standalone,limit=128,persistence=aof+snapshot,fsync=periodic,snapshots=300,eviction=lru,fill=90,value=800,burst=0",
        "restore:leader@0+0",
    ),
    case(
        "expanding-transaction",
        "standalone,limit=128,persistence=aof_only,fsync=periodic,eviction=none,fill=100,value=28000,ratio=5,burst=0",
        "cold-expand:leader@0+0",
    ),
    case(
        "many-dictionaries",
        "standalone,limit=128,persistence=aof+snapshot,fsync=always,snapshots=300,eviction=volatile-lfu,fill=100,value=400,ratio=5,databases=16,burst=0",
        "cold-expand:leader@0+0",
    ),
    case(
        "large-records",
        "standalone,limit=512,persistence=aof_only,fsync=periodic,eviction=none,fill=60,value=28000,values=random,burst=0",
        "large-values:leader@0+0",
    ),
    case(
        "lowered-limit-evicts",
        "standalone,limit=256,lowered=96,persistence=aof_only,fsync=periodic,eviction=lru,fill=90,value=28000,ratio=2,burst=0",
        "cold-transaction:leader@0+0",
    ),
    case(
        "lowered-limit-exits",
        "standalone,limit=256,lowered=96,persistence=aof_only,fsync=periodic,eviction=none,fill=90,value=28000,ratio=2,burst=0",
        "idle@0+0",
    ),
];
