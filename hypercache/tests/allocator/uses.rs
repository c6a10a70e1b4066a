//! Derives the uses of a command from its syntax, and the data that they apply to from its group.

use hypercache_command::spec::{Flags, Group, Run};
use hypercache_command::syntax::{Argument, Kind};
use hypercache_command::table::table;
use hypercache_command::{Command, syntax};

/// Commands that no generated use fits, by the start of their names.
const LEFT_OUT: [&str; 5] = [
    // It connects to another server.
    "MIGRATE",
    // Only the link to a Redis primary sends it, around another command of the table.
    "REPLAPPLY",
    // They stop or reload the node.
    "DEBUG",
    // They only read, and need the threads that build an index.
    "FT.",
    // It is slow, and has no keys.
    "PFSELFTEST",
];

/// The words of a command. `KEY` and `OTHER` stand for keys with data. `NEW` stands for an unused key, and `NAME` for
/// an unused name. `PAYLOAD` stands for the result of `DUMP`, and `CHUNK` for the first chunk from `SCANDUMP`.
pub type Use = Vec<String>;

/// The data commands of the table.
pub fn commands() -> impl Iterator<Item = &'static Command> {
    table().all().iter().filter(|command| {
        matches!(command.spec.run, Run::Data(_)) && !LEFT_OUT.iter().any(|it| command.name.starts_with(it))
    })
}

/// Each combination of a command's required arguments, alone and with each of its options. Many are invalid.
pub fn uses(command: &Command) -> Vec<Use> {
    let mut uses = sequences(&syntax::parse(command.spec.syntax).unwrap());
    for words in &mut uses {
        words.iter_mut().filter(|word| *word == "KEY").skip(1).for_each(|word| *word = "OTHER".to_owned());
        words.splice(0..0, command.name.split('|').map(str::to_owned));
    }
    uses
}

/// Whether the engine admits a command before it runs, so that its options do not matter to a full node.
pub fn is_admitted_first(command: &Command) -> bool {
    command.spec.flags.has(Flags::DENYOOM)
}

fn sequences(arguments: &[Argument]) -> Vec<Use> {
    let options = (0..arguments.len()).filter(|at| arguments[*at].optional).map(Some);
    let with = |option: Option<usize>| {
        let present = arguments.iter().enumerate().filter(|(at, it)| !it.optional || Some(*at) == option);
        present.fold(vec![Use::new()], |starts, (_, argument)| {
            let ends = forms(argument);
            starts.iter().flat_map(|start| ends.iter().map(move |end| [&start[..], end].concat())).collect()
        })
    };
    [None].into_iter().chain(options).flat_map(with).collect()
}

fn forms(argument: &Argument) -> Vec<Use> {
    let forms = match &argument.kind {
        Kind::OneOf(parts) => parts.iter().flat_map(forms).collect(),
        Kind::Block(parts) => sequences(parts),
        Kind::PureToken => vec![Use::new()],
        _ => values(argument).iter().map(|value| vec![(*value).to_owned()]).collect(),
    };
    forms.into_iter().map(|form| argument.token.iter().cloned().chain(form).collect()).collect()
}

fn values(argument: &Argument) -> &'static [&'static str] {
    match (&argument.kind, argument.name.as_str()) {
        (Kind::Key, _) | (_, "sourcekey") => &["KEY", "NEW"],
        (_, "field" | "member" | "member1" | "member2" | "element" | "pivot" | "item") => &["m0", "NAME"],
        (_, "consumer") => &["c", "NAME"],
        (_, "group") => &["g", "NAME"],
        (_, "id") => &["1-1", "3-1", ">"],
        (_, "last-id") => &["9999-1"],
        (_, "seconds" | "milliseconds") => &["86400", "0"],
        (_, "unix-time-seconds") => &["2500000000"],
        (_, "unix-time-milliseconds") => &["2500000000000"],
        (_, "path") => &["$", "$.*"],
        (_, "min") => &["0", "-"],
        (_, "max") => &["1", "+"],
        (_, "start" | "cursor" | "ttl" | "min-idle-time" | "index1" | "rank") => &["0"],
        (_, "iterator") => &["0", "1"],
        (_, "error" | "error_rate" | "probability" | "decay" | "low-quantile") => &["0.1"],
        (_, "capacity" | "compression") => &["100"],
        (_, "encoding") => &["u8"],
        (_, "subcommand") => &["TODENSE"],
        (_, "serialized-value") => &["PAYLOAD"],
        (_, "data") => &["CHUNK"],
        (_, "index") => &["1", "index"],
        (_, "query") | (Kind::Pattern, _) => &["*"],
        _ => &["1"],
    }
}

/// The commands that create `KEY`, for each kind of data that the commands of a group apply to.
pub fn seeds(group: Group) -> Vec<String> {
    let repeated = |count: usize, part: &dyn Fn(usize) -> String| (0..count).map(part).collect::<String>();
    let small_and_large = |command: &str, part: &dyn Fn(usize) -> String| {
        [4, 140].map(|count| format!("{command} KEY{}", repeated(count, part))).to_vec()
    };
    let one = |commands: &str| vec![commands.to_owned()];
    match group {
        Group::Hash => {
            let mut seeds = small_and_large("HSET", &|it| format!(" m{it} {it:020}"));
            seeds.push(format!("{}; HEXPIRE KEY 9999 FIELDS 1 m0", seeds[0]));
            seeds
        }
        Group::List => small_and_large("RPUSH", &|it| format!(" m{it} {it:060}")),
        Group::Set => small_and_large("SADD", &|it| format!(" m{it}")),
        Group::SortedSet => small_and_large("ZADD", &|it| format!(" {it} m{it}")),
        Group::Stream => {
            let entries = repeated(40, &|it| format!("XADD KEY {}-1 f v; ", it + 1));
            let unread = format!("{entries}XGROUP CREATE KEY g 0");
            vec![format!("{unread}; XREADGROUP GROUP g c COUNT 2 STREAMS KEY >"), unread]
        }
        Group::Geo => one("GEOADD KEY 1 1 m0 1.001 1 m1"),
        Group::HyperLogLog => one("PFADD KEY a b"),
        Group::Bloom => one("BF.ADD KEY m0"),
        Group::Cuckoo => one("CF.ADD KEY m0"),
        Group::Cms => one("CMS.INITBYDIM KEY 100 2"),
        Group::TopK => one("TOPK.RESERVE KEY 5"),
        Group::TDigest => one("TDIGEST.CREATE KEY; TDIGEST.ADD KEY 1 2"),
        Group::Json => one(r#"JSON.SET KEY $ {"list":[1,2,3],"number":5,"flag":true,"text":"abc"}"#),
        Group::Generic => ["SET KEY 1", "SET KEY 1 EX 9999", "RPUSH KEY 1 2"].map(str::to_owned).to_vec(),
        _ => one("SET KEY 1"),
    }
}
