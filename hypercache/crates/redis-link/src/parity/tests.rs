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
    config.extend(fields(&format!("port=8080;{changes}")));
    let acl = users.iter().map(|line| line.replace("HASH", HASH).into_bytes()).collect();
    let (hidden_commands, indexes) = (Some(Vec::new()), Some(Vec::new()));
    Replies { config, acl, hidden_commands, indexes, client: "redis-cli".to_owned(), ..Replies::default() }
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
        ("save=900 1 60 9", "dbfilename=a;save=3600 1 60 9", Some("durability"), "SET save '900 1 60 9'"),
        ("bind=* -::*;protected-mode=no", "bind=0.0.0.0", Some("anonymous-access"), "set a password on B"),
        ("bind=* -::*;protected-mode=no", "", None, "`--resp-addr 0.0.0.0:8080`"),
        ("bind=* -::*", "", None, ""),
        ("bind=* -::*", "bind=0.0.0.0;protected-mode=no", Some("access"), "SET protected-mode yes"),
        (
            "protected-mode=no",
            "bind=0.0.0.0;protected-mode=no",
            Some("access"),
            "`--resp-addr 127.0.0.1:8080`",
        ),
        ("tls-port=1;tls-auth-clients=yes", "", Some("encryption"), "--tls-key-file KEY`"),
        ("", "port=0;tls-port=1", None, "make the clients use TLS"),
        (
            "save=60 1",
            "hypercache.persistence.enabled=false",
            Some("durability"),
            "remove `persistence.enabled",
        ),
        ("maxmemory=1000", "", None, "add --carry-over eviction"),
        ("maxmemory=1000", "maxmemory=500", None, "fix: run: redis-cli CONFIG SET maxmemory 1000"),
        ("maxmemory-policy=allkeys-lru", "", None, "writes fail with OOM"),
        ("", "maxmemory-policy=allkeys-lru", None, "keys are evicted"),
        ("notify-keyspace-events=$E", "notify-keyspace-events=xK", None, "notify-keyspace-events '$ExK'"),
        ("notify-keyspace-events=xE", "notify-keyspace-events=AKE", None, ""),
        ("notify-keyspace-events=A", "", None, ""),
        ("databases=32", "", None, "fix: start B with `--databases 32`"),
        ("databases=100", "", None, "`--databases 64`"),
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
        ("user default on #xx ~* &* +@all", OPEN, true, "does not support"),
        (OPEN, "user default on #HASH ~* &* +@all", true, "fix: give the clients a password"),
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
fn no_fix_or_carry_over_removes_a_password_or_opens_the_target() {
    let login = Some(("operator".to_owned(), Vec::new()));
    let logins = ["on", "off", "on nopass", "off nopass", "on >own", "off >own", "on #HASH"];
    let rules = logins.map(|login| ["~* &* +@all", "~a &* +get"].map(|rules| format!("{login} {rules}")));
    let lines = |name| Vec::from_iter(rules.iter().flatten().map(|rules| format!("user {name} {rules}")));
    for (name, others) in [("default", &[][..]), ("app", &["user default on #HASH ~* &* +@all"])] {
        for (wanted, present) in
            lines(name).iter().flat_map(|it| lines(name).into_iter().map(move |to| (it, to)))
        {
            let [source, target] =
                [wanted.as_str(), &present].map(|it| replies("", &[others, &[it]].concat()));
            let [source, target] =
                [source, target].map(|it| Settings::reported("it", Replies { login: login.clone(), ..it }));
            let commands = compare(&source, &target).differences.into_iter().filter_map(|it| it.command);
            assert!(!commands.collect::<String>().contains("pass"), "{wanted}; {present}");
            let Some(after) = source.carried_account(name, &target) else { continue };
            let before = target.users.get(name).unwrap();
            assert!(before.hashes().all(|hash| after.hashes().any(|it| it == hash)), "{wanted}; {present}");
            if after.is_enabled() && after.needs_no_password() {
                assert!(present.contains("on nopass"), "{wanted}; {present}");
                assert!(before.is_unrestricted() || !after.is_unrestricted(), "{wanted}; {present}");
            }
        }
    }
}

#[test]
fn hidden_passwords_are_unchecked_and_left_alone() {
    let listed = ["default", "app", "new"].map(|name| format!("user {name} on allkeys +@all allchannels"));
    let login = Some(("default".to_owned(), b"managed".to_vec()));
    let source =
        Settings::reported("A", Replies { login, ..replies("", &listed.each_ref().map(String::as_str)) });
    let target = replies("", &["user default on #HASH ~* &* +@all", "user app on #HASH ~* &* +@all"]);
    let target = Settings::reported("B", target);
    let [(name, account)] = &source.users_missing_from(&target)[..] else { panic!("only one user changes") };
    assert!(name == "default" && account.opens_with(b"secret") && account.opens_with(b"managed"));
    let comparison = compare(&source, &target);
    assert_eq!(comparison.unchecked, ["passwords"]);
    assert!(
        comparison.differences.iter().any(|it| it.is_loss && it.text.contains("new") && it.group.is_none())
    );
    let unseen = Settings::reported("B", Replies::default());
    assert!(target.users_missing_from(&unseen).is_empty() && compare(&target, &unseen).lost() == ["access"]);
}

#[test]
fn a_module_command_that_clients_use_is_a_loss() {
    let info = fields("cmdstat_cl.throttle=calls;cmdstat_json.get=calls;cmdstat_object|freq=calls");
    let (comparison, text) = report(Replies { info, ..replies("", &[OPEN]) }, replies("", &[OPEN]));
    assert!(comparison.lost() == ["commands"] && text.contains("run CL.THROTTLE, which"), "{text}");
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
