//! Compares the parameters of `CONFIG GET`, and the stores that receive a database.

use std::net::IpAddr;
use std::time::Duration;

use hypercache_config::redis_conf::values::Kind;
use hypercache_config::{
    Eviction, Fsync, Persistence, PersistenceMode, STORES_MAX, SavePoints, Word as _, database, setting,
};
use hypercache_store::events::Selection;

use crate::parity::settings::{CLIENTS_CEILING, Fields, Settings, store_parameters};
use crate::parity::{Area, Comparison, Difference, Group, shell_line};

/// The parameters of one server, at one time.
#[derive(Clone, Copy)]
struct Side<'a> {
    settings: &'a Settings,
    parameters: &'a Fields,
}

impl<'a> Side<'a> {
    fn text(self, name: &str) -> Option<&'a str> {
        self.parameters.get(name).map(String::as_str)
    }

    fn number(self, name: &str) -> Option<u64> {
        self.text(name)?.parse().ok()
    }

    fn has_aof(self) -> Option<bool> {
        Some(self.text("appendonly")? == "yes")
    }

    fn save_points(self) -> Option<SavePoints> {
        self.text("save")?.parse().ok()
    }

    fn listens_remotely(self) -> Option<bool> {
        let is_remote = |address: &str| {
            address != "localhost" && !address.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
        };
        let bind = self.text("bind")?;
        // Before Redis 7, an empty list means all addresses.
        let is_all = bind.is_empty() && self.number("port") > Some(0);
        Some(is_all || bind.split_whitespace().any(|address| is_remote(address.trim_start_matches('-'))))
    }

    /// Whether protected mode rejects remote clients.
    fn is_protected(self) -> Option<bool> {
        Some(self.text("protected-mode")? == "yes" && self.settings.users.is_open().unwrap_or(false))
    }

    fn accepts_remote_clients(self) -> Option<bool> {
        Some(self.listens_remotely()? && !self.is_protected()?)
    }

    fn has_plaintext(self) -> Option<bool> {
        Some(self.number("port")? > 0)
    }

    /// A server that was built without TLS lacks `tls-port`.
    fn has_tls(self) -> Option<bool> {
        self.text("port").map(|_| self.number("tls-port") > Some(0))
    }

    fn requires_certificates(self) -> Option<bool> {
        Some(!self.has_plaintext()? && self.text("tls-auth-clients")? == "yes")
    }

    fn has_persistence_off(self) -> bool {
        self.text("hypercache.persistence.enabled") == Some("false")
    }
}

/// The consequence of a parameter's values.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    Harmless,
    Warning(&'static str),
    Loss(&'static str),
}

use Effect::{Harmless, Loss, Warning};

impl Effect {
    fn only_if(self, holds: bool) -> Self {
        if holds { self } else { Harmless }
    }
}

/// Takes the parameter's name, the source and the target. Returns none if a value is unknown.
type Check = fn(&str, Side<'_>, Side<'_>) -> Option<Effect>;

const RULES: [(&str, Area, Option<Group>, Check); 17] = [
    ("bind", Area::Access, None, bind),
    ("protected-mode", Area::Access, None, |name, from, to| {
        Some(EXPOSED.only_if(from.text(name)? == "yes" && is_exposed(from, to)?))
    }),
    ("protected-mode", Area::AnonymousAccess, None, protected_mode),
    ("tls-auth-clients", Area::Access, None, |_, from, to| {
        let is_lost = from.requires_certificates()? && !to.requires_certificates()?;
        Some(Loss("clients need no certificate").only_if(is_lost))
    }),
    ("port", Area::Encryption, None, plaintext),
    ("tls-port", Area::Encryption, None, |_, from, to| {
        let is_cut_off = from.has_tls()? && from.has_plaintext()? && !to.has_tls()?;
        Some(Loss("clients that use TLS cannot connect").only_if(is_cut_off))
    }),
    ("appendonly", Area::Durability, Some(Group::Persistence), append_only),
    ("appendfsync", Area::Durability, Some(Group::Persistence), fsync),
    ("save", Area::Durability, Some(Group::Persistence), save),
    ("maxmemory", Area::Memory, Some(Group::Eviction), max_memory),
    ("maxmemory-policy", Area::Memory, Some(Group::Eviction), eviction),
    ("notify-keyspace-events", Area::Behaviour, Some(Group::Notifications), notifications),
    ("databases", Area::Behaviour, None, |name, from, to| {
        lower(name, from, to, "SELECT of a higher database fails")
    }),
    ("maxclients", Area::Behaviour, None, |name, from, to| {
        lower(name, from, to, "fewer clients can connect")
    }),
    ("proto-max-bulk-len", Area::Behaviour, None, |name, from, to| {
        lower(name, from, to, "large values are refused")
    }),
    ("client-query-buffer-limit", Area::Behaviour, None, |name, from, to| {
        lower(name, from, to, "large requests are refused")
    }),
    ("timeout", Area::Behaviour, None, idle_timeout),
];

const EXPOSED: Effect = Loss("clients on other machines have full access");

/// If a side has a password, the comparison of the users covers the access.
fn are_open(from: Side<'_>, to: Side<'_>) -> bool {
    [from, to].iter().all(|side| side.settings.users.is_open() == Some(true))
}

/// Whether the source relies on rejecting other machines, and the target admits them.
fn is_exposed(from: Side<'_>, to: Side<'_>) -> Option<bool> {
    let is_guarded = !are_open(from, to) || to.requires_certificates() == Some(true);
    Some(!is_guarded && to.accepts_remote_clients()? && !from.accepts_remote_clients()?)
}

fn bind(_: &str, from: Side<'_>, to: Side<'_>) -> Option<Effect> {
    if is_exposed(from, to)? {
        return Some(EXPOSED.only_if(from.text("protected-mode") != Some("yes")));
    }
    let is_cut_off = !to.listens_remotely()? && from.accepts_remote_clients()?;
    Some(Warning("clients on other machines cannot connect").only_if(is_cut_off))
}

fn protected_mode(_: &str, from: Side<'_>, to: Side<'_>) -> Option<Effect> {
    let is_rejected = are_open(from, to)
        && to.listens_remotely()?
        && to.is_protected()?
        && from.accepts_remote_clients()?;
    Some(Loss("clients on other machines are rejected").only_if(is_rejected))
}

fn plaintext(_: &str, from: Side<'_>, to: Side<'_>) -> Option<Effect> {
    Some(match (from.has_plaintext()?, to.has_plaintext()?) {
        (false, true) => Loss("TLS is not required"),
        (true, false) => Warning("clients without TLS cannot connect"),
        _ => Harmless,
    })
}

fn append_only(_: &str, from: Side<'_>, to: Side<'_>) -> Option<Effect> {
    Some(Loss("a crash loses acknowledged writes").only_if(!to.has_aof()? && from.has_aof()?))
}

fn fsync(name: &str, from: Side<'_>, to: Side<'_>) -> Option<Effect> {
    let strength =
        |side: Side<'_>| ["no", "everysec", "always"].iter().position(|word| side.text(name) == Some(*word));
    Some(Loss("a power loss loses more writes").only_if(from.has_aof()? && strength(to)? < strength(from)?))
}

fn save(_: &str, from: Side<'_>, to: Side<'_>) -> Option<Effect> {
    if to.has_aof()? {
        return Some(Harmless);
    }
    let (wanted, present) = (from.save_points()?.0, to.save_points()?);
    // A busy node can take more snapshots than its `save` parameter shows.
    let mut node = Persistence::default();
    node.set_save(&present);
    let is_met = |[seconds, changes]: &[u64; 2]| {
        let (age, changes) = (Duration::from_secs(*seconds), (*changes).max(1));
        present.is_met(age, changes) || !to.settings.takes_directives && node.is_snapshot_due(age, changes)
    };
    Some(match wanted.iter().max() {
        None => Harmless,
        Some(_) if present.0.is_empty() => Loss("a restart loses the data"),
        Some(longest) if !is_met(longest) => Loss("a crash loses more writes"),
        Some(_) => Warning("a crash under load loses more writes").only_if(!wanted.iter().all(is_met)),
    })
}

const UNLIMITED: Effect = Warning("the data can grow until the memory is exhausted");

fn max_memory(name: &str, from: Side<'_>, to: Side<'_>) -> Option<Effect> {
    Some(match (from.number(name)?, to.number(name)?) {
        (0, _) => Harmless,
        (_, 0) => UNLIMITED,
        // The limit of a cluster applies to each node.
        (wanted, present) => Warning("keys are evicted or writes refused sooner")
            .only_if(present < wanted && !to.settings.is_clustered()),
    })
}

fn eviction(name: &str, from: Side<'_>, to: Side<'_>) -> Option<Effect> {
    Some(match (from.text(name)?, to.text(name)?) {
        // A session store receives no keys.
        (wanted, present) if wanted == present || present == "session" => Harmless,
        (_, "noeviction") => Warning("writes fail with OOM once the memory is full"),
        ("noeviction", _) => Warning("keys are evicted once the memory is full"),
        _ => Warning("other keys are evicted"),
    })
}

fn notifications(name: &str, from: Side<'_>, to: Side<'_>) -> Option<Effect> {
    let (wanted, present) = (from.text(name)?, to.text(name)?);
    // `CONFIG GET` omits some classes after `A`, so both values are compared in the form that `CONFIG GET` reports.
    let reported =
        |letters: &str| Selection::parse(letters.as_bytes()).map(|selection| selection.to_string());
    let is_published = wanted.contains(['K', 'E', 'S', 'T', 'I', 'V']);
    let is_missing = reported(&format!("{wanted}{present}"))? != reported(present)?;
    Some(Warning("subscribers miss keyspace notifications").only_if(is_published && is_missing))
}

fn lower(name: &str, from: Side<'_>, to: Side<'_>, consequence: &'static str) -> Option<Effect> {
    Some(Warning(consequence).only_if(to.number(name)? < from.number(name)?))
}

fn idle_timeout(name: &str, from: Side<'_>, to: Side<'_>) -> Option<Effect> {
    let present = to.number(name)?;
    let is_sooner = present > 0 && !(1..=present).contains(&from.number(name)?);
    Some(Warning("idle connections are closed sooner").only_if(is_sooner))
}

/// The highest value of a limit that a node accepts.
fn ceiling(name: &str, to: Side<'_>) -> Option<u64> {
    match name {
        "databases" => Some(STORES_MAX as u64),
        "maxclients" => to.number(CLIENTS_CEILING),
        _ => match setting::all().iter().find(|it| it.setting.redis_names.contains(&name))?.setting.kind() {
            Kind::Integer(_, most) | Kind::Memory(_, most) => most.try_into().ok(),
            _ => None,
        },
    }
}

/// The value that the target needs, or the nearest one that it accepts.
fn wanted_value(name: &str, from: Side<'_>, to: Side<'_>) -> String {
    let wanted = from.text(name).unwrap_or_default();
    match name {
        // A store's options and a node's flags have only an interval, which must meet every save point.
        "save" => {
            format!("{} 1", from.save_points().and_then(|it| it.0.into_iter().min()).map_or(1, |[it, _]| it))
        }
        "bind" => if to.listens_remotely() == Some(true) { "127.0.0.1" } else { "0.0.0.0" }.to_owned(),
        "maxmemory-policy" => {
            let nearest = wanted.replace("-lrm", "-lru");
            let is_known =
                Eviction::ALL.iter().any(|it| *it != Eviction::Session && it.redis_name() == nearest);
            if is_known { nearest } else { to.text(name).unwrap_or_default().to_owned() }
        }
        "notify-keyspace-events" => {
            let others = to.text(name).unwrap_or_default().chars().filter(|letter| !wanted.contains(*letter));
            wanted.chars().chain(others).collect()
        }
        _ => match from.number(name).zip(ceiling(name, to)) {
            Some((number, most)) => number.min(most).to_string(),
            None => wanted.to_owned(),
        },
    }
}

/// The flags that give the target the source's use of TLS.
fn tls_flags(from: Side<'_>, to: Side<'_>) -> String {
    let takes_directives = to.settings.takes_directives;
    let clients = match from.requires_certificates() {
        Some(true) => " --tls-ca-cert-file CA --tls-auth-clients yes",
        _ if takes_directives && to.has_tls() == Some(false) => " --tls-auth-clients no",
        _ => "",
    };
    let port = to.number("tls-port").filter(|port| *port > 0).or(to.number("port")).unwrap_or(0);
    let ports = match from.has_plaintext() {
        Some(false) if takes_directives => format!(" --tls-port {port} --port 0"),
        Some(false) => " --tls-require resp".to_owned(),
        _ => String::new(),
    };
    format!("--tls-cert-file CERT --tls-key-file KEY{clients}{ports}")
}

/// The fix for a difference that the source's value would not remove, or only by opening the target.
fn special_instruction(name: &str, area: Area, value: &str, from: Side<'_>, to: Side<'_>) -> Option<String> {
    let (target, subject) = (to.settings, to.settings.subject());
    let at_startup = || startup_instruction(name, value, from, to);
    Some(match name {
        _ if area == Area::AnonymousAccess => {
            format!("set a password on {}, and give it to the clients", target.name)
        }
        "bind" if value == "0.0.0.0" && target.users.is_open() != Some(false) => {
            format!("set a password, and then {}", at_startup())
        }
        "port" if from.has_plaintext()? => "make the clients use TLS".to_owned(),
        "port" | "tls-port" | "tls-auth-clients" => format!("start {subject} with `{}`", tls_flags(from, to)),
        "maxclients" if to.text(name)? == value => {
            format!("restart {subject} with a higher limit on open files")
        }
        _ if area == Area::Durability && to.has_persistence_off() => {
            format!("remove `persistence.enabled: false`, and {}", at_startup())
        }
        _ => return None,
    })
}

/// The persistence mode of a node that is as durable as the source.
fn wanted_mode(from: Side<'_>) -> &'static str {
    PersistenceMode::of(from.has_aof() == Some(true), true).word()
}

/// How the target gets a value at its start.
fn startup_instruction(name: &str, value: &str, from: Side<'_>, to: Side<'_>) -> String {
    let target = to.settings;
    let subject = target.subject();
    let flag = |flag: &str, value: &str| format!("start {subject} with `{}`", shell_line([flag, value]));
    let key = |section: &str, key: &str, value: &str| {
        format!("add `{section}: {{{key}: {value}}}` to the configuration file of {subject}")
    };
    let seconds = format!("{}s", value.split(' ').next().unwrap_or_default());
    match name {
        _ if target.takes_directives => flag(&format!("--{name}"), value),
        "bind" => flag("--resp-addr", &format!("{value}:{}", to.text("port").unwrap_or("8080"))),
        "appendonly" => flag("--persistence", wanted_mode(from)),
        "appendfsync" => flag("--fsync", value),
        "save" if from.has_aof() == Some(true) => flag("--persistence", wanted_mode(from)),
        "save" => format!(
            "{} and `HYPERCACHE_SNAPSHOT_INTERVAL={seconds}`",
            flag("--persistence", wanted_mode(from))
        ),
        "maxmemory" => flag("--max-memory", value),
        "maxmemory-policy" => format!("start {subject} with `HYPERCACHE_EVICTION_POLICY={value}`"),
        "notify-keyspace-events" => key("cache", "keyspace_events", value),
        "maxclients" => flag("--max-connections", value),
        "proto-max-bulk-len" => key("network", "max_bulk_bytes", value),
        "client-query-buffer-limit" => key("network", "max_query_buffer", value),
        "timeout" => key("network", "idle_timeout", &seconds),
        _ => flag(&format!("--{name}"), value),
    }
}

/// Describes a difference, without its fixes. `place` names the target in the text.
fn describe(
    name: &str,
    area: Area,
    effect: Effect,
    (from, to): (Side<'_>, Side<'_>),
    place: &str,
) -> Option<Difference> {
    let (Warning(consequence) | Loss(consequence)) = effect else { return None };
    let [wanted, present] = [from, to].map(|side| shell_line(side.text(name).or(Some(""))));
    let text =
        format!("{name} is {wanted} on {} but {present} on {place}, so {consequence}", from.settings.name);
    Some(Difference::new(area, matches!(effect, Loss(_)), text))
}

pub(crate) fn compare(source: &Settings, target: &Settings, comparison: &mut Comparison) {
    let [from, now] = [source, target].map(|settings| Side { settings, parameters: &settings.parameters });
    for (name, area, group, check) in RULES {
        let Some(effect) = check(name, from, now) else {
            comparison.unchecked.push(name);
            continue;
        };
        // One store has its own values of these, and its clients select no other database.
        if target.only.is_some() && (matches!(area, Area::Durability | Area::Memory) || name == "databases") {
            continue;
        }
        let Some(mut difference) = describe(name, area, effect, (from, now), target.name) else { continue };
        let value = match from.text(name) {
            Some(points) if name == "save" && target.takes_directives => points.to_owned(),
            _ => wanted_value(name, from, now),
        };
        if let Some(instruction) = special_instruction(name, area, &value, from, now) {
            difference.instruction = Some(instruction);
        } else if now.text(name) == Some(&value) {
            // The target is as near to the source as it can be.
        } else if !target.accepts_config || ["bind", "databases"].contains(&name) {
            difference.instruction = Some(startup_instruction(name, &value, from, now));
        } else {
            difference.command = target.command(["CONFIG", "SET", name, &value]);
            // Do not carry over `maxmemory` if the target has a limit: that limit may be all that its machine allows.
            difference.group =
                group.filter(|_| target.only.is_none() && (name != "maxmemory" || effect == UNLIMITED));
            difference.parameter = Some((name, value));
        }
        comparison.differences.push(difference);
    }
    comparison
        .differences
        .extend(target.stores.iter().filter_map(|store| compare_store(from, now, store)).flatten());
}

/// The differences of a store that receives a database, other than those that it shares with database 0.
fn compare_store(from: Side<'_>, to: Side<'_>, store: &Fields) -> Option<Vec<Difference>> {
    let (target, name, index) = (to.settings, store.get("name")?, store.get("index")?);
    let is_used = index == "0" || from.settings.used_databases.contains(index);
    if !target.only.as_ref().map_or(is_used, |(only, _)| only == name) {
        return None;
    }
    let place = format!("the store {name} of {}", target.name);
    let with_fix = |difference: Difference, options: &[&str]| Difference {
        command: target.command(["STORE", "ALTER", name].iter().chain(options).copied()),
        ..difference
    };
    let mut differences = Vec::new();
    let has_ttl = |store: &Fields| store.get("default-ttl-ms").is_some_and(|ttl| ttl != "0");
    if has_ttl(store) && !from.settings.stores.iter().any(|it| it.get("index") == Some(index) && has_ttl(it))
    {
        let text = format!("{place} has a default TTL, so keys that are written without a TTL expire");
        differences.push(with_fix(Difference::new(Area::Behaviour, false, text), &["TTL", "0s"]));
    }
    let mut persistence = Persistence {
        mode: PersistenceMode::from_word(store.get("persistence")?)?,
        fsync: Fsync::from_word(store.get("fsync")?)?,
        snapshot_interval: Duration::from_millis(store.get("snapshot-interval-ms")?.parse().ok()?),
        ..Persistence::default()
    };
    // `STORE LIST` omits the save points. A store with the interval of database 0 shares them.
    if target.stores.first()?.get("snapshot-interval-ms") == store.get("snapshot-interval-ms") {
        persistence.save_points =
            to.save_points().filter(|it| !matches!(it.0[..], [[_, 1]])).unwrap_or_default();
    }
    let mut parameters = store_parameters(&persistence, Eviction::from_word(store.get("eviction")?)?);
    if target.only.is_some() {
        parameters.insert("maxmemory".to_owned(), store.get("max-memory")?.clone());
    }
    let own = Side { parameters: &parameters, ..to };
    let is_numbered = target.only.is_none() && database::is_numbered(index.parse().ok()?, name);
    for (name, area, _, check) in RULES.into_iter().filter(|(name, ..)| parameters.contains_key(*name)) {
        let effect =
            check(name, from, own).filter(|effect| !is_numbered || Some(*effect) != check(name, from, to));
        let Some(difference) = describe(name, area, effect.unwrap_or(Harmless), (from, own), &place) else {
            continue;
        };
        let value = wanted_value(name, from, own);
        let seconds = format!("{}s", value.split(' ').next().unwrap_or_default());
        differences.push(match name {
            _ if own.text(name) == Some(&value) => difference,
            _ if area == Area::Durability && to.has_persistence_off() => {
                difference.with_instruction("remove `persistence.enabled: false`".to_owned())
            }
            "maxmemory" => with_fix(difference, &["MAXMEMORY", &value]),
            "maxmemory-policy" => with_fix(difference, &["EVICTION", &value]),
            "appendfsync" => with_fix(difference, &["PERSISTENCE", wanted_mode(from), "FSYNC", &value]),
            "save" => with_fix(difference, &["PERSISTENCE", wanted_mode(from), "SNAPSHOTINTERVAL", &seconds]),
            _ => with_fix(difference, &["PERSISTENCE", wanted_mode(from)]),
        });
    }
    Some(differences)
}
