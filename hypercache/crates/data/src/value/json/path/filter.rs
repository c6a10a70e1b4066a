//! Evaluates filter expressions.
//!
//! As in RedisJSON, an operand is a list of values, and a comparison holds if it holds for any pair.

use std::borrow::Cow;
use std::cmp::Ordering;

use jsonpath_rust::parser::model::{
    Comparable, Comparison, Filter, FilterAtom, FnArg, Literal, Test, TestFunction,
};
use smallvec::SmallVec;

use crate::value::json::path::select::Evaluator;
use crate::value::json::{Budget, Error, Node};

type Values<'v> = SmallVec<Cow<'v, Node>, 1>;

/// The error for syntax that `dialect` never produces.
fn unsupported() -> Error {
    Error::Path("unsupported filter expression".to_owned())
}

impl<'e, 'd: 'e> Evaluator<'e, 'd, '_> {
    /// Whether `filter` holds for `current`.
    pub fn accepts(&mut self, filter: &Filter, current: &'d Node) -> Result<bool, Error> {
        self.budget.spend(1)?;
        let held_bytes = self.budget.held_bytes;
        let accepted = match filter {
            Filter::Or(terms) => self.any_is(true, terms, current)?,
            Filter::And(terms) => !self.any_is(false, terms, current)?,
            Filter::Atom(FilterAtom::Filter { expr, not }) => self.accepts(expr, current)? != *not,
            Filter::Atom(FilterAtom::Test { expr, not }) => self.values(expr, current)?.is_empty() == *not,
            Filter::Atom(FilterAtom::Comparison(comparison)) => self.compare(comparison, current)?,
        };
        self.budget.held_bytes = held_bytes;
        Ok(accepted)
    }

    fn any_is(&mut self, wanted: bool, terms: &[Filter], current: &'d Node) -> Result<bool, Error> {
        for term in terms {
            self.budget.terms += 1;
            if self.accepts(term, current)? == wanted {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn compare(&mut self, comparison: &Comparison, current: &'d Node) -> Result<bool, Error> {
        let (left, right) = comparison.vals();
        let (left, right) = (self.operand(left, current)?, self.operand(right, current)?);
        let holds = self.any_pair(&left, &right, |budget, left, right| {
            match (left, right) {
                (Node::String(left), Node::String(right)) => {
                    budget.spend_on_bytes(left.bytes().len().min(right.bytes().len()))?
                }
                (Node::Array(_), Node::Array(_)) | (Node::Object(_), Node::Object(_)) => {
                    budget.spend(left.text_bytes())?
                }
                _ => {}
            }
            Ok(match comparison {
                Comparison::Eq(..) | Comparison::Ne(..) => {
                    left.is_equivalent(right, |a, b| a.order(b) == Some(Ordering::Equal))
                }
                Comparison::Gt(..) => left.order(right).is_some_and(Ordering::is_gt),
                Comparison::Gte(..) => left.order(right).is_some_and(Ordering::is_ge),
                Comparison::Lt(..) => left.order(right).is_some_and(Ordering::is_lt),
                Comparison::Lte(..) => left.order(right).is_some_and(Ordering::is_le),
            })
        })?;
        Ok(holds != matches!(comparison, Comparison::Ne(..)))
    }

    fn any_pair(
        &mut self,
        lefts: &Values<'_>,
        rights: &Values<'_>,
        holds: impl Fn(&mut Budget<'_>, &Node, &Node) -> Result<bool, Error>,
    ) -> Result<bool, Error> {
        for left in lefts {
            for right in rights {
                self.budget.spend(1)?;
                if holds(self.budget, left, right)? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    fn operand(&mut self, operand: &Comparable, current: &'d Node) -> Result<Values<'e>, Error> {
        match operand {
            Comparable::Literal(literal) => self.literal(literal),
            // `dialect` wraps every other operand in `value()`.
            Comparable::Function(TestFunction::Value(inner)) => self.argument(inner, current),
            _ => Err(unsupported()),
        }
    }

    fn argument(&mut self, argument: &FnArg, current: &'d Node) -> Result<Values<'e>, Error> {
        match argument {
            FnArg::Literal(literal) => self.literal(literal),
            FnArg::Test(test) => self.values(test, current),
            FnArg::Filter(_) => Err(unsupported()),
        }
    }

    fn literal(&self, literal: &Literal) -> Result<Values<'e>, Error> {
        let Literal::Int(index) = literal else { return Err(unsupported()) };
        Ok(SmallVec::from([Cow::Borrowed(self.literals.get(*index as usize).ok_or_else(unsupported)?)]))
    }

    fn values(&mut self, test: &Test, current: &'d Node) -> Result<Values<'e>, Error> {
        let matches = match test {
            Test::RelQuery(segments) => self.select(current, segments)?,
            Test::AbsQuery(query) => self.select(self.root, &query.segments)?,
            Test::Function(function) => {
                return Ok(self.call(function, current)?.map(Cow::Owned).into_iter().collect());
            }
        };
        Ok(matches.iter().map(|found| Cow::Borrowed(found.node)).collect())
    }

    /// The result of a function. A pattern that does not match has none.
    fn call(&mut self, function: &TestFunction, current: &'d Node) -> Result<Option<Node>, Error> {
        let count = |count: usize| Node::from(count as u64);
        match function {
            TestFunction::Count(list) => Ok(Some(count(self.argument(list, current)?.len()))),
            TestFunction::Value(list) => self.single(list, current),
            TestFunction::Length(value) => match self.single(value, current)? {
                Some(Node::String(text)) => {
                    self.budget.spend_on_bytes(text.bytes().len())?;
                    Ok(Some(count(String::from_utf8_lossy(text.bytes()).chars().count())))
                }
                other => Ok(other.and_then(|node| node.child_count()).map(count)),
            },
            TestFunction::Search(subject, pattern) | TestFunction::Match(subject, pattern) => {
                let is_anchored = matches!(function, TestFunction::Match(..));
                let (subjects, patterns) =
                    (self.argument(subject, current)?, self.argument(pattern, current)?);
                let found = self.any_pair(&subjects, &patterns, |budget, subject, pattern| {
                    let (Node::String(subject), Node::String(pattern)) = (subject, pattern) else {
                        return Ok(false);
                    };
                    budget.search(subject.bytes(), pattern.bytes(), is_anchored)
                })?;
                Ok(found.then_some(Node::Bool(true)))
            }
            TestFunction::Custom(..) => Err(unsupported()),
        }
    }

    fn single(&mut self, argument: &FnArg, current: &'d Node) -> Result<Option<Node>, Error> {
        let mut values = self.argument(argument, current)?;
        Ok(values.pop().filter(|_| values.is_empty()).map(Cow::into_owned))
    }
}
