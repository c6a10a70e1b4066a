//! What clients can grow without writing data is accounted, stays within the memory limit, and shrinks again.

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, TIMEOUT, TestNode, poll, text, wait_until, wire};

use crate::support::reservations::{MB, assert_within_limit, is_oom, limit};

/// How a table stays within its share.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Bound {
    Evicts,
    Refuses,
    /// The table refuses commands when it is full. A command that it accepts blocks, and so has no reply.
    RefusesToBlock,
}

pub struct Table {
    pub name: &'static str,
    pub area: &'static str,
    /// The table may take the memory limit divided by this.
    pub divisor: u64,
    pub bound: Bound,
    pub setup: &'static str,
    /// Builds the command with a given number. Each command adds about `step_kb`.
    pub grow: fn(u64) -> Vec<String>,
    pub step_kb: u64,
    pub has_client_per_command: bool,
    /// The command that releases the memory, or `None` if the clients disconnect instead.
    pub release: Option<&'static str>,
}

pub fn words(line: &str) -> Vec<String> {
    line.split(' ').map(str::to_owned).collect()
}

/// A command with 1,000 names of 100 bytes.
pub fn with_names(command: &str, number: u64) -> Vec<String> {
    words(command).into_iter().chain((0..1000).map(|at| format!("{number:050}{at:050}"))).collect()
}

pub fn with_long_name(command: &str, number: u64) -> Vec<String> {
    words(&format!("{command} {number}:{}", "n".repeat(200_000)))
}

pub fn script(number: u64) -> String {
    format!("return#'{number}{}'", "s".repeat(100_000))
}

pub const WATCHES: Table = Table {
    name: "watched keys",
    area: "clients",
    divisor: 8,
    bound: Bound::Refuses,
    setup: "PING",
    grow: |number| with_names("WATCH", number),
    step_kb: 250,
    has_client_per_command: false,
    release: Some("UNWATCH"),
};

pub const TABLES: [Table; 9] = [
    Table {
        name: "tracked keys",
        area: "tracking",
        divisor: 16,
        bound: Bound::Evicts,
        setup: "CLIENT TRACKING ON",
        grow: |number| with_names("EXISTS", number),
        step_kb: 160,
        release: Some("CLIENT TRACKING OFF"),
        ..WATCHES
    },
    Table {
        name: "broadcast prefixes",
        grow: |number| with_long_name("CLIENT TRACKING ON BCAST PREFIX", number),
        step_kb: 400,
        release: Some("CLIENT TRACKING OFF"),
        ..WATCHES
    },
    WATCHES,
    Table {
        name: "blocked commands",
        bound: Bound::RefusesToBlock,
        grow: |number| [with_names("BLPOP", number), words("0")].concat(),
        step_kb: 450,
        has_client_per_command: true,
        release: None,
        ..WATCHES
    },
    Table {
        name: "client names",
        grow: |number| {
            with_long_name(["CLIENT SETNAME", "CLIENT SETINFO LIB-NAME"][number as usize % 2], number)
        },
        step_kb: 200,
        has_client_per_command: true,
        release: None,
        ..WATCHES
    },
    Table {
        name: "channels",
        area: "pubsub",
        grow: |number| with_names("SUBSCRIBE", number),
        step_kb: 380,
        release: Some("UNSUBSCRIBE"),
        ..WATCHES
    },
    Table {
        name: "patterns",
        area: "pubsub",
        grow: |number| with_long_name("PSUBSCRIBE", number),
        step_kb: 400,
        release: Some("RESET"),
        ..WATCHES
    },
    Table {
        name: "scripts from EVAL",
        area: "scripts",
        divisor: 16,
        bound: Bound::Evicts,
        grow: |number| words(&format!("EVAL {} 0", script(number))),
        step_kb: 200,
        release: Some("SCRIPT FLUSH"),
        ..WATCHES
    },
    Table {
        name: "loaded scripts",
        area: "scripts",
        grow: |number| words(&format!("SCRIPT LOAD {}", script(number))),
        step_kb: 200,
        release: Some("SCRIPT FLUSH"),
        ..WATCHES
    },
];

/// Sends a command, reads its replies and any pushes, and returns whether it was refused for lack of memory.
pub fn is_refused(client: &mut Client, command: &[String]) -> bool {
    client.send([wire(command), wire(&["ECHO", "end"])].concat());
    let replies = std::iter::repeat_with(|| client.reply());
    let replies = replies.take_while(|reply| !matches!(reply, Frame::Bulk(bytes) if bytes[..] == *b"end"));
    let errors: Vec<Frame> = replies.filter(|reply| matches!(reply, Frame::Error(_))).collect();
    assert!(errors.iter().all(is_oom), "{}: {:.200}", command[0], text(&errors[0]));
    !errors.is_empty()
}

/// The size of an area, and the allocated bytes minus those of all areas.
pub fn measure(node: &TestNode, area: &str) -> (u64, i64) {
    let memory = &node.get("/stats").json()["memory"];
    let areas = memory["areas"].as_object().unwrap().iter().filter(|(name, _)| *name != "unexplained");
    let explained: i64 = areas.map(|(_, bytes)| bytes.as_i64().unwrap()).sum();
    (memory["areas"][area].as_u64().unwrap(), memory["allocated_bytes"].as_i64().unwrap() - explained)
}

pub fn refusals(node: &TestNode) -> u64 {
    let name = "hypercache_memory_reservations_refused_total{purpose=\"table\"} ";
    node.metrics().lines().find_map(|line| line.strip_prefix(name)?.parse().ok()).unwrap_or(0)
}

/// Grows a table by 1.5 times its share through the first of `nodes`, and releases the memory. If the nodes `are_full`,
/// the table grows too little for a comparison with the allocator's figures.
pub fn grow_and_release(table: &Table, nodes: &[&TestNode], are_full: bool) {
    let (name, share) = (table.name, limit() / table.divisor);
    let measure_all = || nodes.iter().map(|node| measure(node, table.area)).collect::<Vec<_>>();
    let all_refusals = || nodes.iter().copied().map(refusals).sum::<u64>();
    let (before, refused_before) = (measure_all(), all_refusals());
    // Waits until the largest growth of the area on any node is in a range, and the areas account for the allocated
    // memory.
    let expect = |what: &str, least: u64, most: u64| {
        let holds = |now: &[(u64, i64)]| {
            let pairs = || now.iter().zip(&before);
            let grown = pairs().map(|(now, before)| now.0.saturating_sub(before.0)).max().unwrap();
            let unexplained = pairs().map(|(now, before)| now.1.abs_diff(before.1)).max().unwrap();
            (least..=most).contains(&grown) && (are_full || unexplained < grown / 5 + 4 * MB as u64)
        };
        let held = poll(TIMEOUT, || holds(&measure_all()).then_some(()));
        assert!(
            held.is_some(),
            "{name} {what}: from {before:?} to {:?}, with a share of {share}",
            measure_all()
        );
    };
    let (mut clients, mut refused) = (Vec::new(), false);
    for number in 0..share * 3 / 2 / (table.step_kb << 10) {
        if clients.is_empty() || table.has_client_per_command {
            let mut client = nodes[0].client();
            assert!(["HELLO 3", table.setup].iter().all(|line| !is_refused(&mut client, &words(line))));
            clients.push(client);
        }
        let (client, command) = (clients.last_mut().unwrap(), (table.grow)(number));
        if table.bound == Bound::RefusesToBlock {
            // A full node may disconnect a client with a large request.
            assert!(client.try_send(&wire(&command)) || are_full);
        } else if is_refused(client, &command) {
            refused = true;
            break;
        }
    }
    match table.bound {
        // A full process may have no room for the arguments of a large script.
        Bound::Evicts => assert!(!refused || are_full && table.area == "scripts", "{name}"),
        Bound::Refuses => assert!(refused, "{name}"),
        Bound::RefusesToBlock => wait_until("a command is refused", || all_refusals() > refused_before),
    }
    expect("are bounded", if are_full { 0 } else { share / 2 }, share * 5 / 4);
    let other = &mut nodes[0].client();
    for line in ["HELLO 3", "CLIENT SETNAME a", "WATCH a", "BLPOP a 0.001", "EVAL return(1) 0", "SUBSCRIBE a"]
    {
        assert!(!is_refused(other, &words(line)), "{line} beside the {name}");
    }
    match table.release {
        Some(line) => assert!(!is_refused(&mut clients[0], &words(line)), "{line}"),
        None => clients.clear(),
    }
    expect("are released", 0, MB as u64);
    nodes.iter().for_each(|node| assert_within_limit(node, name));
}
