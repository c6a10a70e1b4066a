//! A setting is applied and stored, or it is refused.

use hypercache_test_support::{Cluster, ClusterBuilder, Outcome};

use crate::support::databases::{expect, setting};
use crate::support::settings::{self, value};

fn node() -> ClusterBuilder {
    Cluster::builder().standalone().server_defaults()
}

fn restart(cluster: &mut Cluster) {
    cluster.restart(0);
    cluster.wait_until_settled();
}

#[test]
fn every_parameter_follows_the_latest_change() {
    settings::assert_every_parameter_follows_the_latest_change(&mut node().start());
}

#[test]
fn every_store_setting_follows_the_latest_change() {
    settings::assert_every_store_setting_follows_the_latest_change(&mut node().start());
}

#[test]
fn unset_returns_every_parameter_to_the_configuration_for_good() {
    let mut cluster = node().start();
    let cases = settings::cases(&cluster[0]);
    settings::set_all(&cluster[0], &cases);
    let names = Vec::from_iter(cases.iter().map(|case| case.name)).join(" ");
    assert_eq!(cluster[0].query(&format!("CONFIG UNSET {names}")), "OK");
    settings::assert_values(&cluster, &cases, "after CONFIG UNSET", |case, _| &case.initial);
    restart(&mut cluster);
    settings::assert_values(&cluster, &cases, "after a restart", |case, _| &case.initial);
}

#[cfg(target_os = "linux")]
#[test]
fn on_a_full_disk_a_change_is_refused_whole() {
    use hypercache_test_support::{Disk, text};

    for options in [node(), node().persistence("disabled")] {
        let cluster = options.faults().start();
        let (cases, mut client) = (settings::cases(&cluster[0]), cluster[0].client());
        cluster.set_disk(0, Disk::Full);
        for case in &cases {
            let reply = text(&client.command(&["CONFIG", "SET", case.name, case.argument()]));
            assert!(reply == "OK" || reply.contains("No space left"), "{}: {reply}", case.name);
            assert_eq!(value(&cluster[0], case.name), *if reply == "OK" { &case.set } else { &case.initial });
            assert!(
                reply != "OK" || ["stop-writes-on-bgsave-error", "save", "appendonly"].contains(&case.name)
            );
        }
        assert_eq!(value(&cluster[0], "stop-writes-on-bgsave-error"), "no");
        assert!(client.text("STORE ALTER default TTL 1h").starts_with("MISCONF"));
        assert_eq!(setting(&cluster[0], "0", "default-ttl-ms"), "0");
    }
}

#[test]
fn a_database_keeps_a_setting_that_it_was_given_although_the_default_store_had_it_too() {
    let mut cluster = node().start();
    let commands =
        ["SELECT 3", "STORE ALTER 3 EVICTION none", "CONFIG SET maxmemory-policy allkeys-lru", "SELECT 4"];
    expect(&mut cluster[0].client(), &commands.map(|command| (command, "OK")));
    for _ in 0..2 {
        assert_eq!(["0", "3", "4"].map(|it| setting(&cluster[0], it, "eviction")), ["lru", "none", "lru"]);
        restart(&mut cluster);
    }
}

#[test]
fn a_change_of_one_class_of_clients_keeps_the_others() {
    let mut cluster = node().start();
    for limits in ["normal 100000000 0 0", "pubsub 5 6 7"] {
        cluster[0].client().command(&["CONFIG", "SET", "client-output-buffer-limit", limits]);
    }
    restart(&mut cluster);
    let wanted = "normal 100000000 0 0 slave 268435456 67108864 60 pubsub 5 6 7";
    assert_eq!(value(&cluster[0], "client-output-buffer-limit"), wanted);
}

#[test]
fn the_settings_file_has_no_password_and_must_be_readable() {
    let mut cluster = node().start();
    assert_eq!(cluster[0].query("CONFIG SET masterauth of-the-primary"), "OK");
    cluster.stop(0);
    let path = cluster.data_dir(0).join("settings.json");
    let json = std::fs::read_to_string(&path).unwrap();
    assert!(json.contains("masterauth") && !json.contains("of-the-primary"), "{json}");
    std::fs::write(&path, &json[..json.len() / 2]).unwrap();
    let error = Outcome::of(&mut cluster.command(0)).failure();
    assert!(error.contains("settings.json to discard them"), "{error}");
}
