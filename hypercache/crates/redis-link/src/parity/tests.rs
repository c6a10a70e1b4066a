use hypercache_config::Config;

use super::*;

const OPEN: &str = "user default on nopass ~* &* +@all";
/// The hash of `secret`.
const HASH: &str = "2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b";

fn fields(text: &str) -> Fields {
    let pairs = text.split(';').filter_map(|pair| pair.split_once('='));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// A running standalone node with the default settings, apart from `changes`.
fn replies(changes: &str, users: &[&str]) -> Replies {
    let mut config = configured_parameters(&Config::without_persistence());
    config.extend(fields(changes));
    let acl = users.iter().map(|line| line.replace("HASH", HASH).into_bytes()).collect();
    Replies { config, acl, client: "redis-cli".to_owned(), ..Replies::default() }
}

fn report(source: Replies, target: Replies) -> (Comparison, String) {
    let comparison = compare(&Settings::reported("A", source), &Settings::reported("B", target));
    let text = Vec::from_iter(comparison.differences.iter().map(ToString::to_string)).join("\n");
    assert!(!text.contains(HASH) && !text.contains("secret"), "{text}");
    (comparison, text)
}

#[test]
fn each_parameter_that_matters_is_reported_with_its_fix() {
    for (source, target, loss, expected) in [
        ("", "", None, ""),
        (
            "",
            "appendonly=yes;appendfsync=always;maxclients=99999;maxmemory=5;notify-keyspace-events=KA",
            None,
            "",
        ),
        ("appendonly=yes", "save=1 1", Some("durability"), "redis-cli CONFIG SET appendonly yes"),
        (
            "appendonly=yes;appendfsync=always",
            "appendonly=yes",
            Some("durability"),
            "CONFIG SET appendfsync always",
        ),
        ("appendfsync=always", "", None, ""),
        ("save=3600 1 60 10000", "", Some("durability"), "CONFIG SET save '60 1'"),
        ("save=3600 1 60 10000", "save=600 1", None, "under load"),
        ("save=3600 1 300 100 60 10000", "save=300 1", None, ""),
        ("save=3600 1 60 100", "save=300 1", None, "under load"),
        ("save=60 1", "save=300 1", Some("durability"), "CONFIG SET save '60 1'"),
        ("save=60 1", "appendonly=yes", None, ""),
        ("bind=* -::*;protected-mode=no", "bind=0.0.0.0", Some("access"), "CONFIG SET protected-mode no"),
        ("bind=* -::*;protected-mode=no", "", None, "`--resp-addr 0.0.0.0:8080`"),
        ("bind=* -::*", "", None, ""),
        ("bind=* -::*", "bind=0.0.0.0;protected-mode=no", None, "full access"),
        ("maxmemory=1000", "", None, "add --carry-over eviction"),
        ("maxmemory=1000", "maxmemory=500", None, "fix: run: redis-cli CONFIG SET maxmemory 1000"),
        ("maxmemory-policy=allkeys-lru", "", None, "writes fail with OOM"),
        ("", "maxmemory-policy=allkeys-lru", None, "keys are evicted"),
        ("notify-keyspace-events=$E", "notify-keyspace-events=xK", None, "notify-keyspace-events '$ExK'"),
        ("notify-keyspace-events=xE", "notify-keyspace-events=AKE", None, ""),
        ("notify-keyspace-events=A", "", None, ""),
        ("databases=32", "", None, "fix: start B with `--databases 32`"),
        ("databases=100", "", None, "only the first 64"),
        ("", "timeout=30", None, "CONFIG SET timeout 0"),
        ("timeout=10", "timeout=30", None, ""),
        ("", "proto-max-bulk-len=1024", None, "large values"),
    ] {
        let (comparison, text) = report(replies(source, &[OPEN]), replies(target, &[OPEN]));
        assert!(
            text.contains(expected) && text.is_empty() == expected.is_empty(),
            "{source} {target}: {text}"
        );
        assert_eq!(
            (comparison.losses().as_deref(), comparison.unchecked),
            (loss, vec![]),
            "{source} {target}"
        );
    }
}

#[test]
fn a_target_that_is_not_running_is_given_flags() {
    for (source, takes_directives, expected) in [
        ("appendonly=yes", false, "`--persistence aof+snapshot`"),
        ("appendonly=yes", true, "`--appendonly yes`"),
        ("save=60 1", false, "HYPERCACHE_SNAPSHOT_INTERVAL=60s"),
    ] {
        let target = Settings::configured("B", &Config::without_persistence(), takes_directives);
        let differences = compare(&Settings::reported("A", replies(source, &[OPEN])), &target).differences;
        assert!(differences.iter().any(|it| it.to_string().contains(expected)), "{source}");
    }
}

#[test]
fn users_are_compared_by_what_they_can_do() {
    let app = "user app on #HASH ~a:* ~b:* resetchannels -@all +get +set";
    for (source, target, is_loss, expected) in [
        (app, OPEN, true, "can log in to A, but not to B\n  fix: add --carry-over users"),
        (app, "user app on #HASH >more ~b:* ~a:* resetchannels -@all +set +get", false, ""),
        (app, "user app on >other ~* &* +@all", true, "does not accept"),
        (app, "user app on nopass ~* &* +@all", true, "but none on B"),
        (app, "user app on #HASH ~* &* +@all", false, "more permissions"),
        (
            app,
            "user app on #HASH ~a:* resetchannels +@all",
            true,
            "clearselectors '~a:*' '~b:*' resetchannels -@all +get",
        ),
        ("user app on #HASH ~* &* -@all +get|1", "user app on #HASH ~* &* -@all +get|2", true, "'+get|1'"),
        ("user app on #HASH ~* +@all", "user app on #HASH ~* resetchannels +@all", true, "'&*'"),
        ("user app on #HASH ~* &* +@all -module.only", "user app on #HASH ~* &* +@all", false, ""),
        (
            "user app on #HASH &* (~a -@all +get +module.only)",
            "user app on #HASH &* (~a -@all +get)",
            false,
            "",
        ),
        ("user app on #HASH future-rule", OPEN, true, "does not support"),
        ("user app off #HASH ~* &* +@all", OPEN, false, ""),
        ("user default off ~* &* +@all", OPEN, true, "ACL SETUSER default off"),
        (OPEN, "user default on #HASH ~* &* +@all", true, "fix: run: redis-cli ACL SETUSER default nopass"),
    ] {
        let (comparison, text) = report(replies("", &[source]), replies("", &[target]));
        assert!(
            text.contains(expected) && text.is_empty() == expected.is_empty(),
            "{source} {target}: {text}"
        );
        assert_eq!(comparison.losses().is_some(), is_loss, "{source} {target}");
    }
    let target = replies(&format!("{UNSAVED_USERS}=app;aclfile=users.acl"), &[app]);
    let (comparison, text) = report(replies("", &[app]), target);
    assert!(comparison.losses().is_some() && text.contains("redis-cli ACL SAVE"), "{text}");
}

#[test]
fn info_and_the_login_stand_in_for_refused_commands() {
    let info =
        fields("redis_version=7.0.0;aof_enabled=1;maxmemory=0;maxmemory_policy=volatile-lru;maxclients=10");
    let source =
        Replies { info, login: Some(("default".to_owned(), b"secret".to_vec())), ..Replies::default() };
    let (comparison, text) = report(source, replies("", &[OPEN]));
    assert_eq!(comparison.losses().as_deref(), Some("access and durability"));
    assert!(text.contains("maxmemory-policy is volatile-lru"), "{text}");
    for name in ["ACL users and their rules", "appendfsync", "save", "notify-keyspace-events", "databases"] {
        assert!(comparison.unchecked.contains(&name), "{name}");
    }
}

#[test]
fn a_store_that_receives_a_database_is_compared_too() {
    let store = "name=pages;index=1;persistence=disabled;fsync=periodic;snapshot-interval-ms=1000;eviction=none;default-ttl-ms=5";
    for (keyspace, count) in [("db1=keys", 2), ("db2=keys", 0)] {
        let source = Replies { info: fields(keyspace), ..replies("appendonly=yes", &[OPEN]) };
        let (comparison, text) =
            report(source, Replies { stores: vec![fields(store)], ..replies("appendonly=yes", &[OPEN]) });
        assert_eq!(comparison.differences.len(), count, "{text}");
        assert_eq!(text.contains("STORE ALTER pages PERSISTENCE aof+snapshot"), count > 0, "{text}");
    }
}

#[test]
fn a_shell_line_quotes_what_a_shell_would_interpret() {
    assert_eq!(shell_line(["a-1", "", "~x*", "it's"]), r"a-1 '' '~x*' 'it'\''s'");
}
