//! JSONPath and RedisJSON's legacy paths.
//!
//! A path of plain names and indexes is parsed here, without allocation. Any other path is translated to RFC
//! 9535 (`dialect`) and parsed by `jsonpath_rust`. That library's evaluator has no work limit and identifies
//! matches by path strings, so `select` and `filter` evaluate its syntax tree instead.

mod budget;
mod dialect;
mod filter;
mod pattern;
mod select;

use std::borrow::Cow;

pub use budget::Budget;
use jsonpath_rust::parser::model::{Segment, Selector};
use jsonpath_rust::parser::parse_json_path;
use smallvec::SmallVec;

use crate::value::json::path::select::Evaluator;
use crate::value::json::{Error, Json, Node};

/// The longest path.
const BYTES_MAX: usize = 64 << 10;
/// The steps for each byte that the library parses.
const PARSE_STEPS: usize = 8;

/// The slots that lead from the root to a node.
pub type Location = SmallVec<u32, 4>;
/// The nodes that a path selects, in the order of RFC 9535.
pub type Matches<'d> = SmallVec<Match<'d>, 1>;
type Steps<'a> = SmallVec<Step<'a>, 4>;

/// A selected node.
#[derive(Debug, Clone)]
pub struct Match<'d> {
    pub node: &'d Node,
    /// Its place in the document.
    pub location: Location,
}

/// One part of a path that can match only one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step<'a> {
    /// A member of an object.
    Name(Cow<'a, str>),
    /// An element of an array. A negative index counts from the end.
    Index(i64),
}

/// A parsed path.
#[derive(Debug)]
pub struct Path<'a> {
    text: &'a str,
    is_legacy: bool,
    clamps: bool,
    form: Form<'a>,
}

#[derive(Debug)]
enum Form<'a> {
    Singular(Steps<'a>),
    Query { segments: Vec<Segment>, literals: Vec<Node> },
}

impl<'a> Path<'a> {
    /// Parses a path. It is a legacy path unless it is `$` or starts with `$.` or `$[`.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, Error> {
        Self::parse_one_of_many(bytes, &mut Budget::new(|_| true))
    }

    /// Like `parse`, for a command with any number of paths. Their work and memory count against `budget`.
    pub fn parse_one_of_many(bytes: &'a [u8], budget: &mut Budget<'_>) -> Result<Self, Error> {
        if bytes.len() > BYTES_MAX {
            return Err(Error::TooComplex);
        }
        let text = str::from_utf8(bytes).map_err(|_| Error::Path("not valid UTF-8".to_owned()))?;
        let is_legacy = !matches!(bytes, [b'$'] | [b'$', b'.' | b'[', ..]);
        let start = match text {
            _ if text.trim_ascii().is_empty() => return Err(Error::Path("the path is empty".to_owned())),
            "." => 1,
            _ => usize::from(!is_legacy),
        };
        let form = match plain_steps(&text[start..]) {
            Some(steps) => Form::Singular(steps),
            None => parse_query(text, start, budget)?,
        };
        budget.hold(size_of::<Self>() + bytes.len() * size_of::<Step<'_>>())?;
        Ok(Self { text, is_legacy, clamps: false, form })
    }

    /// Makes a negative index before the start of an array select its first element, as in RedisJSON.
    #[must_use]
    pub fn clamping(self) -> Self {
        Self { clamps: true, ..self }
    }

    /// If the last step names a member of an object, the path of that member as in `Json::path_to`.
    pub fn new_member(&self, document: &Json) -> Option<Vec<u8>> {
        let [parent @ .., Step::Name(name)] = self.steps()? else { return None };
        let parent = document.walk(parent, self.clamps).filter(|found| found.node.as_object().is_some())?;
        let name = Node::String((&**name).into()).to_json();
        Some([&document.path_to(&parent.location)[..], b"[", &name, b"]"].concat())
    }

    /// The path as it was written.
    pub fn text(&self) -> &'a str {
        self.text
    }

    /// Whether the path has the legacy syntax, for which commands return one result instead of an array.
    pub fn is_legacy(&self) -> bool {
        self.is_legacy
    }

    /// Whether the path names the whole document.
    pub fn is_root(&self) -> bool {
        self.steps().is_some_and(<[Step<'_>]>::is_empty)
    }

    /// The steps, if the path consists of single names and indexes.
    pub fn steps(&self) -> Option<&[Step<'a>]> {
        if let Form::Singular(steps) = &self.form { Some(steps) } else { None }
    }

    /// Finds the matching nodes.
    pub fn select<'d>(&self, document: &'d Json, budget: &mut Budget<'_>) -> Result<Matches<'d>, Error> {
        match &self.form {
            Form::Singular(steps) => Ok(document.walk(steps, self.clamps).into_iter().collect()),
            Form::Query { segments, literals } => {
                Evaluator { root: document.root(), literals, budget, recursion: 0, clamps: self.clamps }
                    .select(document.root(), segments)
            }
        }
    }
}

impl Json {
    /// The node that `steps` lead to.
    pub fn follow(&self, steps: &[Step<'_>]) -> Option<Match<'_>> {
        self.walk(steps, false)
    }

    /// The node at the location of a match.
    pub fn at(&self, location: &[u32]) -> Option<&Node> {
        location.iter().try_fold(self.root(), |node, slot| match node {
            Node::Array(array) => array.get(*slot as usize),
            _ => node.as_object()?.get(*slot as usize),
        })
    }

    /// A path that selects only the location of a match.
    pub fn path_to(&self, location: &[u32]) -> Vec<u8> {
        let mut path = b"$".to_vec();
        for (depth, slot) in location.iter().enumerate() {
            let name =
                self.at(&location[..depth]).and_then(|parent| parent.as_object()?.name(*slot as usize));
            let selector = name.map_or(Node::Integer((*slot).into()), |name| Node::String(name.clone()));
            path.push(b'[');
            path.extend(selector.to_json());
            path.push(b']');
        }
        path
    }

    fn walk(&self, steps: &[Step<'_>], clamps: bool) -> Option<Match<'_>> {
        let mut found = Match { node: self.root(), location: Location::new() };
        for step in steps {
            let (slot, child) = match step {
                Step::Name(name) => select::member(found.node, name)?,
                Step::Index(index) => select::element(found.node, *index, clamps)?,
            };
            found.location.push(slot as u32);
            found.node = child;
        }
        Some(found)
    }
}

/// Parses a sequence of `.name`, `[index]` and `["name"]` without escapes. The first name needs no dot.
fn plain_steps(mut rest: &str) -> Option<Steps<'_>> {
    let mut steps = Steps::new();
    while !rest.is_empty() {
        let part;
        if let Some(inside) = rest.strip_prefix('[') {
            (part, rest) = inside.split_once(']')?;
            steps.push(match part.as_bytes() {
                [open @ (b'"' | b'\''), name @ .., close]
                    if open == close && !name.contains(open) && !name.contains(&b'\\') =>
                {
                    Step::Name(part[1..part.len() - 1].into())
                }
                digits => Step::Index(crate::value::number::decimal(digits)?),
            });
        } else {
            (part, rest) = dialect::split_name(rest.strip_prefix('.').or(steps.is_empty().then_some(rest))?)?;
            steps.push(Step::Name(part.into()));
        }
    }
    Some(steps)
}

fn parse_query<'a>(text: &str, start: usize, budget: &mut Budget<'_>) -> Result<Form<'a>, Error> {
    let (standard, literals, cost) = dialect::translate(text, start)?;
    budget.spend(PARSE_STEPS * cost)?;
    // The library's message would quote the translated text, which the client has never seen.
    let query =
        parse_json_path(&standard).map_err(|_| Error::Path("malformed selector or filter".to_owned()))?;
    let steps = query.segments.iter().map(|segment| match segment {
        Segment::Selector(Selector::Name(name)) => Some(Step::Name(name.clone().into())),
        Segment::Selector(Selector::Index(index)) => Some(Step::Index(*index)),
        _ => None,
    });
    Ok(steps
        .collect::<Option<_>>()
        .map_or(Form::Query { segments: query.segments, literals }, Form::Singular))
}
