//! Applies JSON writes with RedisJSON's results.
//!
//! RedisJSON resolves a path once, and then changes one match after another. This module does the same: it runs
//! HyperCache's own command for each match, with a path that names only that match.

use hypercache_data::value::json;
use hypercache_data::value::json::{Json, Location, Node, Operation, Path, Step};
use hypercache_resp::Args;

use crate::args::integer;
use crate::families::json::{document, errors};
use crate::translate::{Dialect, step};
use crate::{Context, Outcome, ReplyError, error};

/// A write to one key.
struct Write<'a> {
    /// In upper case.
    name: &'a [u8],
    key: &'a [u8],
    path: Path<'a>,
    /// The arguments after the path.
    tail: Vec<&'a [u8]>,
    dialect: Dialect,
}

/// One place that a write changes.
enum Target {
    /// The root, which need not exist.
    Root,
    /// A value, with its path and its location when the command began.
    Value(Vec<u8>, Location),
    /// The path of a member to add.
    NewMember(Vec<u8>),
}

pub(super) fn apply(cx: &mut Context<'_>, args: Args<'_>, dialect: Dialect) -> Outcome {
    let name = args[0].to_ascii_uppercase();
    let writes = if name != b"JSON.MSET" {
        vec![Write::parse(&name, args, dialect)?]
    } else if (args.len() - 1).is_multiple_of(3) {
        let starts = (0..args.len() - 1).step_by(3);
        starts
            .map(|at| Write::parse(b"JSON.SET", args.from(at).first(4), dialect))
            .collect::<Result<_, _>>()?
    } else {
        return Err(error::SYNTAX);
    };
    // In RedisJSON, `JSON.MSET` resolves all its paths before its first write.
    for writes in writes.chunks(if dialect == Dialect::Valkey { 1 } else { writes.len() }) {
        let targets = writes.iter().map(|write| write.resolve(cx)).collect::<Result<Vec<_>, _>>()?;
        for (write, targets) in writes.iter().zip(targets) {
            targets.iter().try_for_each(|target| write.change(cx, target))?;
        }
    }
    Ok(())
}

impl<'a> Write<'a> {
    /// Drops the arguments that RedisJSON ignores, and the `NX` and `XX` conditions, which were met on the source.
    fn parse(name: &'a [u8], args: Args<'a>, dialect: Dialect) -> Result<Self, ReplyError> {
        let has_format = name == b"JSON.ARRPOP" && args.len() > 3 && args[2].eq_ignore_ascii_case(b"FORMAT");
        let mut rest = args.iter().skip(if has_format { 4 } else { 2 });
        let path = if name == b"JSON.STRAPPEND" && args.len() == 3 { None } else { rest.next() };
        let is_condition = |word: &[u8]| word.eq_ignore_ascii_case(b"NX") || word.eq_ignore_ascii_case(b"XX");
        let tail = match name {
            b"JSON.DEL" | b"JSON.FORGET" | b"JSON.CLEAR" | b"JSON.TOGGLE" => Vec::new(),
            b"JSON.SET" | b"JSON.MERGE" => rest.filter(|word| !is_condition(word)).collect(),
            b"JSON.ARRAPPEND" | b"JSON.ARRINSERT" => rest.collect(),
            b"JSON.ARRPOP" => rest.take(1).filter(|index| integer(index).is_ok()).collect(),
            b"JSON.ARRTRIM" => rest.take(2).collect(),
            _ => rest.take(1).collect(),
        };
        let path = Path::parse(path.unwrap_or(b"."))?;
        let path = if dialect == Dialect::Valkey { path } else { path.clamping() };
        Ok(Self { name, key: args.get(1).ok_or(error::SYNTAX)?, path, tail, dialect })
    }

    fn sets(&self) -> bool {
        matches!(self.name, b"JSON.SET" | b"JSON.MERGE")
    }

    fn deletes(&self) -> bool {
        matches!(self.name, b"JSON.DEL" | b"JSON.FORGET")
    }

    /// The places to change, in order.
    fn resolve(&self, cx: &mut Context<'_>) -> Result<Vec<Target>, ReplyError> {
        if self.path.is_root() && (self.sets() || self.deletes()) {
            return Ok(vec![Target::Root]);
        }
        if document::for_write(cx, self.key)?.is_none() {
            if self.deletes() {
                return Ok(Vec::new());
            }
            self.restore_emptied(cx)?;
        }
        let memory = cx.memory();
        let document = document::for_write(cx, self.key)?.ok_or(errors::NO_KEY)?;
        let mut matches =
            self.path.select(document, &mut document::budget(memory, None).without_step_limit())?;
        if matches.is_empty() && self.sets() {
            return Ok(self.path.new_member(document).map(Target::NewMember).into_iter().collect());
        }
        // Children and later elements come first, so that no change moves a later target.
        if self.name != b"JSON.MERGE" {
            matches.sort_by(|left, right| right.location.cmp(&left.location));
        }
        if self.dialect == Dialect::Valkey {
            matches.dedup_by(|left, right| left.location == right.location);
        }
        let target =
            |found: json::Match<'_>| Target::Value(document.path_to(&found.location), found.location);
        Ok(matches.into_iter().map(target).collect())
    }

    /// Recreates an empty document for a missing key. The source server still had the key, so it retains emptied
    /// documents, although its version implies that it deletes them.
    fn restore_emptied(&self, cx: &mut Context<'_>) -> Outcome {
        let empty: &[u8] = match self.path.steps() {
            Some([Step::Name(_), ..]) if self.sets() => b"{}",
            Some([]) if self.name.starts_with(b"JSON.ARR") => b"[]",
            _ => return Err(errors::NO_KEY),
        };
        step(cx, [b"JSON.SET", self.key, b"$", empty])
    }

    fn change(&self, cx: &mut Context<'_>, target: &Target) -> Outcome {
        let path = match target {
            Target::Root => return self.run(cx, b"$"),
            Target::Value(path, _) | Target::NewMember(path) => path,
        };
        let Some(document) = document::for_write(cx, self.key)? else { return Ok(()) };
        // An earlier write of the command may have removed the value, or added the member.
        let found = Path::parse(path)?.steps().and_then(|steps| document.follow(steps));
        let (location, old) = match (target, found) {
            (Target::Value(_, location), Some(found)) => (location, found.node),
            (Target::NewMember(_), None) => return self.run(cx, path),
            _ => return Ok(()),
        };
        let is_last_child = location.len() == 1 && document.root().child_count() == Some(1);
        if self.deletes() && is_last_child && self.dialect != Dialect::Redis8 {
            return step(cx, [b"JSON.CLEAR", self.key, b"$"]);
        }
        match self.overflow(document, location, old) {
            Some(number) => step(cx, [b"JSON.SET", self.key, path, &number.to_json()]),
            None => self.run(cx, path),
        }
    }

    fn run(&self, cx: &mut Context<'_>, path: &[u8]) -> Outcome {
        let head = [self.name, self.key, path];
        let has_more = |text: &&[u8]| json::parse(text, None).is_err() && json::parse_first(text).is_some();
        match step(cx, head.into_iter().chain(self.tail.iter().copied())) {
            // Most versions of RedisJSON ignore what follows a value.
            Err(_) if self.tail.iter().any(has_more) => {
                let first =
                    |text: &&[u8]| json::parse_first(text).map_or_else(|| text.to_vec(), |it| it.to_json());
                let tail: Vec<_> = self.tail.iter().map(first).collect();
                step(cx, head.into_iter().chain(tail.iter().map(Vec::as_slice)))
            }
            // Redis 8 skips a write that nests too deeply. Earlier versions store a document that HyperCache cannot
            // hold.
            Err(error) if self.dialect == Dialect::Redis8 && error.is(error::Cause::TooDeep) => Ok(()),
            outcome => outcome,
        }
    }

    /// The source's result of integer arithmetic that leaves the range of `i64`.
    fn overflow(&self, document: &Json, location: &[u32], old: &Node) -> Option<Node> {
        let operation = match self.name {
            b"JSON.NUMINCRBY" => Operation::Add,
            b"JSON.NUMMULTBY" => Operation::Multiply,
            b"JSON.NUMPOWBY" => Operation::Power,
            _ => return None,
        };
        let operand = json::parse(self.tail.first()?, None).ok()?;
        let signed = match (old, &operand) {
            (&Node::Integer(left), &Node::Integer(right)) => Some((left, right)),
            _ => None,
        };
        let exact = operation.exact(old, &operand);
        if signed.is_some() && matches!(exact, Some(Node::Integer(_))) {
            return None;
        }
        // Redis 8 packs an array of integers, and has unsigned arithmetic there.
        let is_packed = || {
            let parent = location.split_last().and_then(|(_, parent)| document.at(parent)?.as_array());
            parent.is_some_and(|array| {
                array.iter().all(|it| matches!(it, Node::Integer(0..) | Node::Unsigned(_)))
            })
        };
        match (self.dialect, signed) {
            (Dialect::Redis8, _) if exact.is_some() && is_packed() => exact,
            (Dialect::Valkey, Some((left, _))) => operation.apply(&Node::Float(left as f64), &operand).ok(),
            _ => signed.map(|(left, right)| Node::Integer(operation.wrapping(left, right))),
        }
    }
}
