use std::collections::BTreeSet;

use hypercache_command::spec::{Flags, Keys};
use hypercache_command::syntax;
use hypercache_command::table::{Recent, table};
use hypercache_resp::OwnedArgs;

fn resolved(parts: &[&str]) -> &'static str {
    &table().resolve(OwnedArgs::new(parts).view()).name
}

#[test]
fn finds_commands_and_subcommands_in_any_case() {
    assert_eq!(resolved(&["gEt", "a"]), "GET");
    assert_eq!(resolved(&["client", "list"]), "CLIENT|LIST");
    assert_eq!(resolved(&["client", "nonsense"]), "CLIENT");
    assert_eq!(resolved(&["client"]), "CLIENT");
    assert_eq!(resolved(&["sentinel", "get-master-addr-by-name"]), "SENTINEL|GET-MASTER-ADDR-BY-NAME");
    assert_eq!(resolved(&["sentinel", "get-master-addr-by-nome"]), "SENTINEL");
    for unknown in ["", "nonsense", "GET\0", "_OTHER", "CLIENT|LIST", &"x".repeat(500)] {
        assert_eq!(resolved(&[unknown]), "_OTHER", "{unknown}");
    }
}

#[test]
fn has_one_key_agrees_with_the_key_positions() {
    let mut found = 0;
    for command in table().all() {
        for count in (1..9).filter(|count| command.spec.takes(*count)) {
            let request = OwnedArgs::new(vec!["1"; count]);
            let args = request.view();
            if command.has_one_key(args) {
                let keys: Vec<usize> = command.spec.keys.positions(args).collect();
                assert_eq!(keys, [1], "{} with {count} arguments", command.name);
                found += 1;
            }
        }
    }
    assert!(found > 100);
    let has_one_key = |parts: &[&str]| {
        let request = OwnedArgs::new(parts);
        table().resolve(request.view()).has_one_key(request.view())
    };
    assert!(has_one_key(&["DEL", "a"]) && has_one_key(&["MSET", "a", "1"]) && has_one_key(&["GET", "a"]));
    assert!(!has_one_key(&["DEL", "a", "b"]) && !has_one_key(&["MSET", "a", "1", "b", "2"]));
    let place = |parts: &[&str]| {
        let request = OwnedArgs::new(parts);
        table().resolve(request.view()).places_of_few_keys(request.view())
    };
    let found = [place(&["GET", "a"]), place(&["EVAL", "return 1", "1", "a"]), place(&["PING"])];
    assert_eq!(found, [Some(1..=1), Some(3..=3), None]);
    assert_eq!([place(&["RENAME", "a", "b"]), place(&["MGET", "a", "b"])], [Some(1..=2), None]);
}

#[test]
fn accepts_agrees_with_the_arity() {
    for (command, count) in table().all().iter().flat_map(|it| (1..12).map(move |count| (it, count))) {
        let is_runnable = command.id != 0 && (command.spec.subcommands.is_empty() || count == 1);
        let accepts = command.accepts(OwnedArgs::new(vec!["1"; count]).view());
        assert_eq!(accepts, is_runnable && command.spec.takes(count), "{command:?} with {count}");
    }
}

#[test]
fn the_recent_name_cache_agrees_with_the_table() {
    let mut recent = Recent::default();
    let requests: [&[&str]; 9] = [
        &["get", "a"],
        &["GET", "a"],
        &["get", "a"],
        &["ge"],
        &["client", "list"],
        &["client", "id"],
        &[""],
        &["a-name-that-is-no-command-at-all"],
        &["get", "a"],
    ];
    for request in requests {
        let args = OwnedArgs::new(request);
        assert_eq!(recent.resolve(args.view()).id, table().resolve(args.view()).id, "{request:?}");
    }
}

#[test]
fn every_entry_is_complete_and_consistent() {
    for command in table().all().iter().skip(1) {
        let (spec, name) = (command.spec, &command.name);
        assert!(
            spec.summary.ends_with('.') && spec.summary.len() > 10,
            "{name}: the summary is not a sentence"
        );
        assert!(
            spec.complexity.starts_with("O(") || spec.complexity.starts_with("Depends"),
            "{name}: {}",
            spec.complexity
        );
        assert!(syntax::parse(spec.syntax).is_ok(), "{name}: {:?}", syntax::parse(spec.syntax));
        assert!(
            !(spec.flags.has(Flags::READONLY) && spec.flags.has(Flags::WRITE)),
            "{name}: both READONLY and WRITE"
        );
        assert!(
            !spec.flags.has(Flags::DENYOOM) || spec.flags.has(Flags::WRITE),
            "{name}: DENYOOM without WRITE"
        );
        if let Keys::Range { first, last, .. } = spec.keys {
            assert!(
                first < usize::from(spec.arity.unsigned_abs()),
                "{name}: its first key is beyond its arity"
            );
            assert!(last < 0 || last as usize >= first, "{name}: its keys end before they begin");
        }
        assert_eq!(
            spec.flags.has(Flags::MOVABLEKEYS),
            spec.keys.are_movable(),
            "{name}: MOVABLEKEYS does not match its key positions"
        );
    }
}

#[test]
fn internal_flags_select_their_commands() {
    let check = |flag, expected: &str| {
        let flagged = table().all().iter().filter(|command| command.spec.flags.has(flag));
        let names: BTreeSet<_> = flagged.map(|command| command.name.as_str()).collect();
        assert_eq!(names, expected.split(' ').collect());
    };
    let diagnostic = "CLIENT|GETNAME CLIENT|ID CLIENT|SETINFO CLIENT|SETNAME CLUSTER|INFO CLUSTER|MYID \
        CLUSTER|NODES CLUSTER|SHARDS CLUSTER|SLOTS COMMAND ECHO HELLO INFO PING QUIT ROLE SENTINEL TIME";
    check(Flags::DIAGNOSTIC, diagnostic);
    check(Flags::DIAGNOSTIC_IF_BARE, "DIAGNOSE");
    let sentinel = "ACL AUTH CLIENT COMMAND HELLO INFO PING PSUBSCRIBE PUNSUBSCRIBE QUIT ROLE SENTINEL \
        SUBSCRIBE UNSUBSCRIBE";
    check(Flags::SENTINEL, sentinel);
    check(Flags::PERMISSION_ONLY, "INFO SHUTDOWN");
    check(Flags::RANKS_KEYS, "HOTKEYS|TOP");
    check(Flags::SORTED, "HKEYS HVALS KEYS SMEMBERS SDIFF SINTER SUNION");
    check(Flags::RECORDS_TIME, "XIDMPRECORD XCLAIM XAUTOCLAIM XGROUP|CREATECONSUMER XREADGROUP");
    check(Flags::LINK_ONLY, "REPLAPPLY");
    check(Flags::LEGACY_APPLY, "BITOP GEOSEARCHSTORE ZINTERSTORE ZUNIONSTORE");
    check(Flags::ACL_ANY_ARGUMENT, "DEBUG");
    check(Flags::EMPTIES_JSON, "JSON.DEL JSON.FORGET");
    check(Flags::BUILDS_VALUE, "RESTORE SORT");
    check(Flags::NEW_TARGET, "COPY RENAMENX");
}
