use hypercache_config::Config;
use hypercache_data::keyspace::key::HashSeed;
use hypercache_resp::Protocol;
use hypercache_resp::frame::{Frame, FrameLimits, decode};

use super::*;
use crate::Registration;

struct World {
    tracking: Arc<Tracking>,
    clients: Arc<Clients>,
    registry: Arc<Registry>,
}

impl World {
    fn new() -> Self {
        let config = Config::default();
        let registry = Arc::new(Registry::new(&config.stores, &config.cache, HashSeed(3)));
        let clients = Arc::<Clients>::default();
        let tracking = Arc::new(Tracking::new(Arc::clone(&registry), Arc::clone(&clients)));
        Self { tracking, clients, registry }
    }

    fn set_keys_max(&self, keys: u64) {
        self.registry.settings.set(Slot::of("network.tracking_max_keys"), keys);
        self.tracking.enforce_keys_max();
    }

    fn client(&self, protocol: Protocol) -> Registration {
        let here = std::net::SocketAddr::from(([127, 0, 0, 1], 1));
        let registration = self.clients.register(here, here, 100).unwrap();
        registration.client().set_protocol(protocol);
        registration
    }

    fn track(&self, registration: &Registration, mode: Mode, prefixes: &[&str]) -> Tracked {
        let client = registration.client();
        let prefixes: Vec<&[u8]> = prefixes.iter().map(|prefix| prefix.as_bytes()).collect();
        self.tracking.start(client, mode, &prefixes);
        Tracked::new(Arc::clone(&self.tracking), Arc::clone(client))
    }

    fn read(&self, registration: &Registration, keys: &[&str]) {
        self.tracking.remember(registration.client(), keys.iter().map(|key| key.as_bytes()));
    }
}

/// A client's pending messages, each with its parts joined by spaces.
fn pending_messages(registration: &Registration) -> Vec<String> {
    let (mut bytes, mut messages) = (registration.client().mailbox.take().to_vec(), Vec::new());
    while let Some((frame, used)) = decode(&bytes, &FrameLimits::default()).unwrap() {
        messages.push(text(&frame));
        bytes.drain(..used);
    }
    messages
}

fn text(frame: &Frame) -> String {
    match frame {
        Frame::Array(parts) | Frame::Push(parts) => parts.iter().map(text).collect::<Vec<_>>().join(" "),
        Frame::Bulk(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Frame::Integer(number) => number.to_string(),
        Frame::Null => "-".to_owned(),
        other => panic!("{other:?}"),
    }
}

fn changes(keys: &[&str], by: u64) -> Vec<Change> {
    keys.iter().map(|key| (key.as_bytes().into(), by)).collect()
}

#[test]
fn each_reader_gets_one_invalidation_per_key() {
    let world = World::new();
    let [first, second] = [(); 2].map(|()| world.client(Protocol::Resp3));
    let tracks = [&first, &second].map(|client| world.track(client, Mode::default(), &[]));
    world.read(&first, &["a", "b"]);
    world.read(&second, &["a"]);
    world.read(&second, &["a"]);
    let totals = Totals { clients: 2, keys: 2, items: 3, prefixes: 0 };
    assert_eq!(world.tracking.totals(), totals);
    world.tracking.invalidate(b"a", first.client().id);
    world.tracking.invalidate(b"a", 0);
    assert_eq!(
        (pending_messages(&first), pending_messages(&second)),
        (vec!["invalidate a".to_owned()], vec!["invalidate a".to_owned()])
    );
    world.tracking.invalidate_all(0);
    assert_eq!(
        (pending_messages(&first).len(), pending_messages(&second)),
        (1, vec!["invalidate -".to_owned()])
    );
    assert!(world.registry.interests.now().tracks());
    world.read(&first, &["c"]);
    drop(tracks);
    assert_eq!(world.tracking.totals(), Totals::default());
    assert!(world.registry.interests.now().is_none());
}

#[test]
fn noloop_skips_the_clients_own_changes() {
    let world = World::new();
    let client = world.client(Protocol::Resp3);
    let id = client.client().id;
    let _tracked = world.track(&client, Mode { no_loop: true, ..Mode::default() }, &[]);
    world.read(&client, &["a", "b"]);
    world.tracking.invalidate(b"a", id);
    world.tracking.invalidate(b"b", id + 1);
    assert_eq!(pending_messages(&client), ["invalidate b"]);
}

#[test]
fn broadcast_sends_one_message_per_prefix() {
    let world = World::new();
    let [all, some, quiet] = [(); 3].map(|()| world.client(Protocol::Resp3));
    let mode = Mode { broadcast: true, ..Mode::default() };
    let _all = world.track(&all, mode, &[]);
    let _some = world.track(&some, mode, &["a:", "b:"]);
    let quiet_tracked = world.track(&quiet, Mode { no_loop: true, ..mode }, &["a:"]);
    assert!(world.tracking.broadcasts());
    let mut changed = changes(&["b:1", "a:2", "c:1", "a:1"], quiet.client().id);
    // One key then expired, which no client caused.
    changed.extend(changes(&["a:2"], 0));
    world.tracking.broadcast(&changed);
    assert_eq!(pending_messages(&all), ["invalidate a:1 a:2 b:1 c:1"]);
    assert_eq!(pending_messages(&some), ["invalidate a:1 a:2", "invalidate b:1"]);
    assert_eq!(pending_messages(&quiet), ["invalidate a:2"]);
    assert_eq!(world.tracking.prefixes_of(some.client().id), [Box::from(*b"a:"), Box::from(*b"b:")]);
    assert_eq!(world.tracking.totals().prefixes, 3);
    drop(quiet_tracked);
    assert_eq!(world.tracking.totals().prefixes, 3, "another client has the same prefix");
}

#[test]
fn redirected_invalidations_use_the_targets_protocol() {
    let world = World::new();
    let [reader, target] = [Protocol::Resp3, Protocol::Resp2].map(|protocol| world.client(protocol));
    let redirect = target.client().id;
    let _tracked = world.track(&reader, Mode { redirect, ..Mode::default() }, &[]);
    let change = || {
        world.read(&reader, &["a"]);
        world.tracking.invalidate(b"a", 0);
    };
    assert!(target.client().tracking.receives_invalidations());
    change();
    assert_eq!(pending_messages(&target), Vec::<String>::new(), "it has not subscribed");
    target.client().set_protocol(Protocol::Resp3);
    change();
    assert_eq!(pending_messages(&target), ["invalidate a"]);
    assert!(!reader.client().tracking.broken());
    drop(target);
    change();
    assert_eq!(pending_messages(&reader), [format!("tracking-redir-broken {redirect}")]);
    assert!(reader.client().tracking.broken());
}

#[test]
fn keys_over_the_limit_are_evicted_and_invalidated() {
    let world = World::new();
    let client = world.client(Protocol::Resp3);
    let _tracked = world.track(&client, Mode::default(), &[]);
    world.set_keys_max(3);
    world.read(&client, &["a", "b", "c", "d"]);
    assert_eq!((world.tracking.totals().keys, pending_messages(&client).len()), (3, 1));
    world.set_keys_max(1);
    assert_eq!((world.tracking.totals().keys, pending_messages(&client).len()), (1, 2));
    world.set_keys_max(0);
    let many: Vec<String> = (0..5000).map(|n| format!("k{n}")).collect();
    world.read(&client, &many.iter().map(String::as_str).collect::<Vec<_>>());
    assert!(pending_messages(&client).is_empty());
    world.set_keys_max(10);
    assert_eq!((world.tracking.totals().keys, pending_messages(&client).len()), (10, 4991));
}
