//! `INFO`.

pub(crate) mod census;
mod commands;
pub(crate) mod keyspace;
mod measurements;
mod node;
mod persistence;
mod replication;

use std::cell::LazyCell;
use std::fmt::Write;

pub use census::CensusResponder;
use hypercache_command::Flow;
use hypercache_command::spec::{Flags, Spec, Tip};
use hypercache_resp::info::{number_line, text_line};
use hypercache_resp::{Args, ReplyWriter};
use hypercache_session::Session;
pub use measurements::{Memory, client_bytes};

use crate::info::census::Counted;
use crate::info::keyspace::WriteStore;
use crate::statistics::Counts;
use crate::{Context, Handler, NodeState, Outcome, source_sentinel};

pub const COMMANDS: &[Spec] = &[Spec::node("INFO", -1, &Handler::new(info))
    .with(Flags::HTTP.and(Flags::DIAGNOSTIC))
    .dangerous()
    .tips(&[Tip::Nondeterministic, Tip::AllShards, Tip::SpecialResponse])
    .with(Flags::PROBE.and(Flags::SENTINEL).and(Flags::PERMISSION_ONLY))
    .doc("1.0.0", "Returns information and statistics about the server.", "[section [section ...]]", "O(1)")];

/// The initial capacity, enough for the default sections.
const PAGE_BYTES: usize = 8 << 10;

/// Builds the reply: sections of `key:value` lines.
struct Page {
    text: String,
}

impl Page {
    fn section(&mut self, title: &str) {
        let gap = if self.text.is_empty() { "" } else { "\r\n" };
        self.text.extend([gap, "# ", title, "\r\n"]);
    }

    fn line(&mut self, key: &str, value: impl FieldValue) {
        value.append_to(&mut self.text, key);
    }
}

/// The value of a line. `Display` takes several times as long for a number.
trait FieldValue {
    fn append_to(self, text: &mut String, key: &str);
}

macro_rules! field_value {
    ($($kind:ty),* => |$text:ident, $key:ident, $value:ident| $append:expr) => {
        $(impl FieldValue for $kind {
            fn append_to(self, $text: &mut String, $key: &str) {
                let $value = self;
                $append;
            }
        })*
    };
}

field_value!(u8, u16, u32, u64, usize => |text, key, number| number_line(text, key, number as u64));
field_value!(u128, i32, i64 => |text, key, number| text_line(text, key, itoa::Buffer::new().format(number)));
field_value!(&str, String, &String => |text, key, words| text_line(text, key, AsRef::<str>::as_ref(&words)));
field_value!(std::fmt::Arguments<'_> => |text, key, parts| write!(text, "{key}:{parts}\r\n").expect("writing to a string does not fail"));

/// Computed when a section first needs it.
type Lazy<'a, T> = LazyCell<T, Box<dyn FnOnce() -> T + 'a>>;

/// The inputs of the sections. Counters are read once, so that the sections are consistent.
struct Facts<'a> {
    node: &'a NodeState,
    session: &'a Session,
    /// Whether the client uses the cluster port.
    in_cluster: bool,
    counts: Lazy<'a, Counts>,
}

/// A section of the reply. Clients select it by its title.
struct Section {
    title: &'static str,
    default: bool,
    content: Content,
}

enum Content {
    /// Lines about this node.
    Node(fn(&Facts<'_>, &mut Page)),
    /// Lines for each store, which may need the counts of other nodes.
    Keys(WriteStore),
}

/// The reply without the lines of `Content::Keys`.
struct Draft {
    text: String,
    /// The offsets at which those lines belong, in ascending order.
    gaps: Vec<(usize, WriteStore)>,
}

impl Draft {
    fn complete(mut self, stores: &[Counted<'_>]) -> String {
        for (offset, write) in self.gaps.into_iter().rev() {
            let mut page = Page { text: String::with_capacity(512) };
            stores.iter().for_each(|(store, count)| write(&mut page, store, count));
            self.text.insert_str(offset, &page.text);
        }
        self.text
    }
}

const fn section(title: &'static str, default: bool, write: fn(&Facts<'_>, &mut Page)) -> Section {
    Section { title, default, content: Content::Node(write) }
}

/// All sections, in reply order. `Stores` is a HyperCache extension: the `Keyspace` counts by store name, with limits.
const SECTIONS: [Section; 15] = [
    section("Server", true, node::server),
    section("Clients", true, node::clients),
    section("Memory", true, measurements::memory),
    section("Persistence", true, persistence::persistence),
    section("Stats", true, measurements::stats),
    section("Replication", true, replication::replication),
    section("CPU", true, measurements::cpu),
    section("Modules", true, node::modules),
    section("Commandstats", false, commands::command_stats),
    section("Errorstats", true, commands::error_stats),
    section("Latencystats", false, commands::latency_stats),
    section("Cluster", true, node::cluster),
    Section { title: "Keyspace", default: true, content: Content::Keys(keyspace::keyspace) },
    Section { title: "Keysizes", default: true, content: Content::Keys(keyspace::key_sizes) },
    Section { title: "Stores", default: true, content: Content::Keys(node::store) },
];

/// The sections on the Sentinel port.
const SENTINEL_SECTIONS: [Section; 5] = [
    section("Server", true, node::server),
    section("Clients", true, node::clients),
    section("Stats", true, measurements::stats),
    section("CPU", true, measurements::cpu),
    section("Sentinel", true, node::sentinel),
];

/// `INFO`. Returns the named sections, or the default ones. Names are case-insensitive, and unknown names are ignored.
/// A node reports cluster mode only on the cluster port, and looks standalone on the ordinary port.
fn info(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    if source_sentinel::withholds_info(cx.session, cx.node) {
        reply.null();
        return Ok(Flow::Continue);
    }
    let draft = render(cx.session, cx.node, args);
    if draft.gaps.is_empty() {
        reply.verbatim("txt", &draft.text);
        return Ok(Flow::Continue);
    }
    let stores = cx.node.visible_stores(cx.session);
    census::reply_with(cx, &stores, reply, move |counts, reply| {
        reply.verbatim("txt", &draft.complete(counts))
    })
}

fn render(session: &Session, node: &NodeState, args: Args<'_>) -> Draft {
    let named = args.from(1);
    let asked = |name: &str| named.iter().any(|word| word.eq_ignore_ascii_case(name.as_bytes()));
    let all = asked("all") || asked("everything");
    let default = named.is_empty() || asked("default");
    let by_command = all || asked("commandstats") || asked("latencystats");
    let counts = move || {
        let counts = node.counts();
        node.statistics.counts(if by_command { counts.with_commands(&node.telemetry) } else { counts })
    };
    let facts =
        Facts { node, session, in_cluster: session.redirected(), counts: LazyCell::new(Box::new(counts)) };
    let mut page = Page { text: String::with_capacity(PAGE_BYTES) };
    let mut gaps = Vec::new();
    for section in if session.on_sentinel_port() { &SENTINEL_SECTIONS[..] } else { &SECTIONS[..] } {
        if all || (default && section.default) || asked(section.title) {
            page.section(section.title);
            match section.content {
                Content::Node(write) => write(&facts, &mut page),
                Content::Keys(write) => gaps.push((page.text.len(), write)),
            }
        }
    }
    Draft { text: page.text, gaps }
}

#[cfg(test)]
mod agent_tests;
#[cfg(test)]
mod tests;
