use hypercache_config::{Fsync, PersistenceMode};

use crate::fixture::Fixture;

const NO_STORE: &str =
    "-NOSTORE The selected store has been dropped. SELECT another store; store 0 always exists.\r\n";

#[test]
fn stores_are_created_altered_and_described() {
    let mut fixture = Fixture::new();
    let is = |fixture: &mut Fixture, line: &str, expected: &str| {
        assert_eq!(fixture.raw(line), format!("{expected}\r\n"), "{line}");
    };
    is(&mut fixture, "STORE CREATE cache MAXMEMORY 100mb TTL 60 eviction NONE INDEX 2", ":2");
    is(&mut fixture, "STORE CREATE cache", "-ERR a store of this name exists already");
    is(&mut fixture, "STORE CREATE other TTL 1h30m MAXMEMORY 1g", ":16");
    is(&mut fixture, "SELECT cache", "+OK");
    is(&mut fixture, "SET k v", "+OK");
    is(&mut fixture, "TTL k", ":60");
    is(&mut fixture, "STORE ALTER 2 TTL 0", "+OK");
    is(&mut fixture, "SET k v", "+OK");
    is(&mut fixture, "TTL k", ":-1");
    is(&mut fixture, "CONFIG GET databases", "*2\r\n$9\r\ndatabases\r\n$2\r\n16");
    is(&mut fixture, "STORE ALTER cache history 256kb JOURNAL 500", "+OK");
    is(&mut fixture, "STORE ALTER cache persistence AOF+snapshot FSYNC always SNAPSHOTINTERVAL 1m", "+OK");
    is(&mut fixture, "STORE ALTER cache COMPRESSION LZ4", "+OK");
    let census = fixture.node.registry.get(2).unwrap().census();
    assert!(census.total_bytes() > census.bytes, "the tables use memory");
    let bytes = census.total_bytes().to_string();
    let reply = fixture.raw("STORE INFO cache");
    let (described, compression) = reply.split_once("\r\n$23\r\nvalue-compression-stats\r\n").unwrap();
    assert!(compression.starts_with("*34\r\n$6\r\nactive\r\n:0\r\n"), "{compression}");
    assert_eq!(
        described,
        "*62\r\n$4\r\nname\r\n$5\r\ncache\r\n$5\r\nindex\r\n:2\r\n$4\r\nkeys\r\n:1\r\n$13\r\nexpiring-keys\r\n:0\r\n\
         $12\r\nmemory-bytes\r\n:BYTES\r\n$10\r\nmax-memory\r\n:104857600\r\n$8\r\neviction\r\n$4\r\nnone\r\n\
         $14\r\ndefault-ttl-ms\r\n:0\r\n$11\r\nfilter-rate\r\n$-1\r\n\
         $18\r\nmiss-history-bytes\r\n:262144\r\n$11\r\nkey-journal\r\n:500\r\n\
         $11\r\npersistence\r\n$12\r\naof+snapshot\r\n$5\r\nfsync\r\n$6\r\nalways\r\n$17\r\nfsync-interval-ms\r\n:1000\r\n\
         $10\r\nbatch-size\r\n:10000\r\n$20\r\nsnapshot-interval-ms\r\n:60000\r\n$11\r\ncompression\r\n$3\r\nlz4\r\n\
         $18\r\nreplication-factor\r\n:1\r\n$8\r\nsessions\r\n$-1\r\n\
         $12\r\nexpired-keys\r\n:0\r\n$12\r\nevicted-keys\r\n:0\r\n$4\r\nhits\r\n:2\r\n$6\r\nmisses\r\n:0\r\n\
         $16\r\nmisses-by-reason\r\n*8\r\n$10\r\nnever_seen\r\n:0\r\n$7\r\ndeleted\r\n:0\r\n$7\r\nexpired\r\n:0\r\n\
         $7\r\nevicted\r\n:0\r\n$7\r\nsharded\r\n$3\r\nyes\r\n$17\r\nvalue-compression\r\n$4\r\nauto"
            .replace("BYTES", &bytes)
            .as_str(),
    );
}

#[test]
fn invalid_requests_are_rejected_and_change_nothing() {
    let mut fixture = Fixture::new();
    for (line, expected) in [
        ("STORE CREATE a MAXMEMORY", "-ERR syntax error"),
        ("STORE CREATE a SIZE 1", "-ERR syntax error"),
        ("STORE CREATE a TTL 1 ttl 2", "-ERR default_ttl is specified more than once"),
        ("STORE CREATE a INDEX 0", "-ERR index: must be 1 to 63"),
        ("STORE CREATE a INDEX 64", "-ERR index: must be 1 to 63"),
        ("STORE CREATE a INDEX 1", "-ERR another store has this index"),
        ("STORE CREATE a INDEX 2 INDEX 3", "-ERR syntax error"),
        ("STORE ALTER 1 INDEX 2", "-ERR syntax error"),
        ("STORE CREATE 7", "-ERR name: is \"7\", must be 1 to 64"),
        ("STORE CREATE a/b", "-ERR name: is"),
        ("STORE CREATE a MAXMEMORY 1kb", "-ERR max_memory: is 1KB, must be"),
        ("STORE CREATE a MAXMEMORY much", "-ERR max_memory: \"much\" is not a valid size"),
        ("STORE CREATE a HISTORY 1kb", "-ERR miss_history: is 1KB, must be"),
        ("STORE CREATE a JOURNAL many", "-ERR key_journal: \"many\" is not valid"),
        ("STORE CREATE a JOURNAL 1000000", "-ERR key_journal: is 1000000, must be"),
        ("STORE CREATE a TTL -5", "-ERR default_ttl: "),
        ("STORE CREATE a EVICTION fifo", "-ERR eviction: \"fifo\" is not valid"),
        ("STORE CREATE a FILTER 0.5", "-ERR cuckoo_filter.false_positive_rate: must be"),
        ("STORE CREATE a FILTER maybe", "-ERR cuckoo_filter: expected"),
        ("STORE CREATE a PERSISTENCE disk", "-ERR persistence: \"disk\" is not valid"),
        ("STORE CREATE a FSYNC always", "-ERR persistence.mode: is missing"),
        ("STORE ALTER 0 FSYNC always", "-ERR persistence.mode: is missing"),
        ("STORE CREATE a PERSISTENCE aof_only BATCHSIZE 0", "-ERR persistence.batch_size: is 0, must be"),
        (
            "STORE CREATE a FSYNCINTERVAL 1s fsyncinterval 2s",
            "-ERR persistence.fsync_interval is specified more than once",
        ),
        ("STORE ALTER nowhere TTL 1", "-NOSTORE There is no such store."),
        ("STORE ALTER 0 TTL", "-ERR wrong number of arguments"),
        ("STORE DROP nowhere", "-NOSTORE"),
        ("STORE DROP default", "-ERR the default store cannot be dropped"),
        ("STORE DROP 0", "-ERR the default store cannot be dropped"),
        ("STORE INFO 5", "-NOSTORE"),
        ("STORE FORGET", "-ERR unknown subcommand 'FORGET'. Try STORE HELP."),
    ] {
        let reply = fixture.raw(line);
        assert!(reply.starts_with(expected), "{line}: {reply}");
    }
    assert_eq!(fixture.node.registry.count(), 2);
    fixture.raw("SET k v");
    assert!(
        fixture
            .raw("STORE ALTER default EVICTION session TTL 5")
            .starts_with("-ERR a store can switch to or from session eviction")
    );
    assert_eq!(fixture.node.registry.get(0).unwrap().default_ttl(), None);
    fixture.raw("MULTI");
    assert_eq!(fixture.raw("STORE CREATE a"), "-ERR Command not allowed inside a transaction\r\n");
    assert!(fixture.raw("EXEC").starts_with("-EXECABORT"));
    let script = fixture.raw_parts(&["EVAL", "return redis.call('STORE', 'CREATE', 'a')", "0"]);
    assert!(
        script.contains("not allowed from script") || script.contains("Unknown Redis command"),
        "{script}"
    );
    for index in 16..64 {
        assert_eq!(fixture.raw(&format!("STORE CREATE s{index}")), format!(":{index}\r\n"));
    }
    assert!(
        fixture.raw("STORE CREATE more").starts_with("-ERR no index above the numbered databases is free")
    );
    assert_eq!(fixture.raw("CONFIG GET databases"), "*2\r\n$9\r\ndatabases\r\n$2\r\n16\r\n");
}

#[test]
fn a_client_of_a_dropped_store_gets_nostore() {
    let mut fixture = Fixture::new();
    let mut is = |line: &str, expected: &str| {
        let reply = fixture.raw(line);
        assert!(reply.starts_with(expected), "{line}: {reply}");
    };
    is("STORE CREATE a", ":16");
    is("SELECT a", "+OK");
    is("SET k v", "+OK");
    is("WATCH k absent", "+OK");
    is("STORE DROP a", "+OK");
    for line in
        ["GET k", "SET k w", "DBSIZE", "SCAN 0", "FLUSHDB", "KEYS *", "RANDOMKEY", "COPY k l", "WATCH k"]
    {
        is(line, NO_STORE);
    }
    let script = "EVAL return(redis.call('GET','k')) 1 k";
    is(script, NO_STORE.trim_end_matches("\r\n"));
    is("PING", "+PONG");
    is("STORE CREATE b", ":16");
    is("GET k", NO_STORE);
    is("MULTI", "+OK");
    is("SELECT b", "+QUEUED");
    is("DISCARD", "+OK");
    is("SELECT 16", "+OK");
    is("DBSIZE", ":0");
    is("SELECT 0", "+OK");
    is("SET k v", "+OK");
    is("COPY k k DB a", "-ERR value is not an integer");
    is("COPY k k DB b", ":1");
    is("SWAPDB 1 b", "+OK");
    is("SELECT 1", "+OK");
    is("GET k", "$1");
    is("STORE INFO 1", "*62\r\n$4\r\nname\r\n$8\r\nsessions");
    is("STORE DROP 1", "+OK");
    is("FLUSHALL", NO_STORE);
    is("SELECT 0", "+OK");
    is("FLUSHALL", "+OK");
    is("MOVE k 1", "-ERR DB index is out of range");
}

#[test]
fn dropping_a_store_aborts_transactions_that_watch_its_keys() {
    let mut fixture = Fixture::new();
    for line in
        ["STORE CREATE a", "SELECT a", "WATCH k", "STORE DROP a", "STORE CREATE a", "SELECT 0", "MULTI"]
    {
        assert!(!fixture.raw(line).starts_with('-'), "{line}");
    }
    assert_eq!(fixture.raw("PING"), "+QUEUED\r\n");
    assert_eq!(fixture.raw("EXEC"), "*-1\r\n");
}

#[test]
fn changes_are_audited_and_counted_and_a_dropped_store_has_no_metrics() {
    let (mut fixture, console) = Fixture::logging();
    let telemetry = fixture.node.telemetry.clone();
    let mut bytes = 0;
    telemetry.scope(|| {
        for line in [
            "STORE CREATE a TTL 5",
            "SELECT a",
            "SET k v",
            "GET k",
            "STORE ALTER a TTL 6s EVICTION none JOURNAL 9 VALUECOMPRESSION no",
        ] {
            assert!(!fixture.raw(line).starts_with('-'), "{line}");
        }
        hypercache_telemetry::catalogue::STORE_KEYS.of(&["a", "all"]).set(1.0);
        assert!(telemetry.render().contains("hypercache_store_keys{store=\"a\",kind=\"all\"} 1"));
        bytes = fixture.node.registry.find(b"a").unwrap().census().total_bytes();
        for line in ["STORE ALTER a TTL 6s", "STORE DROP a"] {
            assert_eq!(fixture.raw(line), "+OK\r\n", "{line}");
        }
        fixture.raw("STORE DROP a");
        let page = telemetry.render();
        assert!(!page.contains("store=\"a\""), "{page}");
        for (change, count) in [("created", 1), ("altered", 1), ("dropped", 1)] {
            let line = format!("hypercache_store_changes_total{{change=\"{change}\"}} {count}\n");
            assert!(page.contains(&line), "{line}{page}");
        }
    });
    drop(fixture);
    let text = console.text();
    let lines: Vec<serde_json::Value> =
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let of = |action: &str| lines.iter().filter(|line| line["event.action"] == action).collect::<Vec<_>>();
    let (created, altered) = (of("store-created"), of("store-altered"));
    assert_eq!((created.len(), altered.len()), (1, 1), "an unchanged setting is not logged: {text}");
    assert_eq!(
        created[0]["hypercache.config.new"],
        "max_memory: 0, eviction: none, default_ttl: 5s, cuckoo_filter: false, miss_history: 1MB, key_journal: 16384, persistence: disabled, replication_factor: 1"
    );
    assert_eq!(
        altered[0]["hypercache.config.old"],
        "default_ttl: 5s, key_journal: 16384, value_compression: auto"
    );
    assert_eq!(altered[0]["hypercache.config.new"], "default_ttl: 6s, key_journal: 9, value_compression: no");
    assert_eq!((&altered[0]["user.name"], &altered[0]["client.port"]), (&"default".into(), &1001.into()));
    let dropped = of("store-dropped");
    assert_eq!((dropped.len(), &dropped[0]["hypercache.keys"]), (1, &1.into()));
    assert_eq!(dropped[0]["hypercache.bytes"], bytes);
    let refused = of("store-change-refused");
    assert_eq!((refused.len(), &refused[0]["error.message"]), (1, &"There is no such store.".into()));
}

#[test]
fn new_stores_inherit_the_configured_persistence() {
    let mut fixture = Fixture::with(|config| {
        config.persistence.stores.mode = PersistenceMode::AofOnly;
        config.persistence.stores.fsync = Fsync::Always;
    });
    assert_eq!(fixture.raw("STORE CREATE a"), ":16\r\n");
    assert_eq!(fixture.raw("STORE CREATE b FSYNC never"), ":17\r\n");
    assert_eq!(fixture.raw("STORE CREATE c PERSISTENCE disabled"), ":18\r\n");
    let persistence_of = |index| fixture.node.registry.get(index).unwrap().rules().persistence.clone();
    assert_eq!(
        (persistence_of(16).mode, persistence_of(16).fsync),
        (PersistenceMode::AofOnly, Fsync::Always)
    );
    assert_eq!((persistence_of(17).mode, persistence_of(17).fsync), (PersistenceMode::AofOnly, Fsync::Never));
    assert_eq!(persistence_of(18).mode, PersistenceMode::Disabled);
}

#[test]
fn a_node_without_persistence_rejects_persistent_stores() {
    let mut fixture = Fixture::with(|config| config.persistence.enabled = false);
    for line in ["STORE CREATE a PERSISTENCE aof_only", "STORE ALTER 0 PERSISTENCE snapshot_only"] {
        assert!(
            fixture.raw(line).starts_with("-ERR persistence: persistence is disabled on this node"),
            "{line}"
        );
    }
    assert_eq!(fixture.raw("STORE CREATE a PERSISTENCE disabled"), ":16\r\n");
}
