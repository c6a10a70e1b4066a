//! Parses the clauses that name a field: tags, numeric ranges, circles, `ismissing` and text scopes.

use hypercache_resp::number;

use crate::definition::field::Kind;
use crate::error::{Error, excerpt, invalid};
use crate::pattern::Pattern;
use crate::query::parser::Parser;
use crate::query::scanner::Scanner;
use crate::query::{Clause, Scope, Tag, between};
use crate::{geo, text};

/// A field that the query names, and where.
#[derive(Clone, Copy)]
pub(super) struct Named<'a> {
    pub field: usize,
    pub place: Scanner<'a>,
}

impl<'a> Parser<'a> {
    /// Parses from `@`. Returns a whole filter, or as `Err` the scope of the text operand that follows.
    pub fn field_clause(&mut self) -> Result<Result<Clause, Scope>, Error> {
        let mut named = self.field("@")?;
        if let Some(comparison) = self.comparison(named)? {
            return Ok(Ok(comparison));
        }
        if self.scanner.accept_pair(":", "{") {
            return self.tags(named).map(Ok);
        }
        if self.scanner.accept_pair(":", "[") {
            let is_vector = self.scanner.accept_keyword("VECTOR_RANGE");
            return if is_vector { self.vector_range(named) } else { self.range(named) }.map(Ok);
        }
        let mut scope = Vec::new();
        loop {
            self.count_node()?;
            let field = self.require_type(named, "TEXT")?;
            if self.settings.scope.contains(&field) && !scope.contains(&field) {
                scope.push(field);
            }
            if !self.scanner.accept("|") {
                return self.scanner.expect(":").map(|()| Err(scope.into()));
            }
            self.scanner.accept("@");
            named = self.field("")?;
        }
    }

    pub fn field(&mut self, sigil: &str) -> Result<Named<'a>, Error> {
        self.scanner.skip_spaces();
        let place = self.scanner;
        let name = text::unescape(self.scanner.name(sigil).ok_or_else(|| place.syntax_error())?);
        let field = self.definition.field(&name);
        let field =
            field.ok_or_else(|| invalid!("Unknown field at offset {} near {}", place.at, excerpt(&name)))?;
        Ok(Named { field, place })
    }

    fn require_type(&self, named: Named<'_>, name: &str) -> Result<usize, Error> {
        if self.definition.fields[named.field].kind.name() == name {
            return Ok(named.field);
        }
        Err(named.place.error(&format!("Expected a {name} field")))
    }

    /// `ismissing(@field)`, if that is next.
    pub fn missing(&mut self) -> Result<Option<Clause>, Error> {
        let start = self.scanner;
        if !(self.scanner.accept_keyword("ismissing") && self.scanner.accept("(")) {
            self.scanner = start;
            return Ok(None);
        }
        self.require_dialect_2(start, "ismissing")?;
        let named = self.field("@")?;
        if !self.definition.fields[named.field].index_missing {
            return Err(named.place.error("'ismissing' requires a field to be defined with 'INDEXMISSING'"));
        }
        self.scanner.expect(")").map(|()| Some(Clause::Missing(named.field)))
    }

    fn comparison(&mut self, named: Named<'_>) -> Result<Option<Clause>, Error> {
        let operators = ["==", "!=", ">=", "<=", ">", "<"];
        let Some(operator) = operators.into_iter().find(|operator| self.scanner.accept(operator)) else {
            return Ok(None);
        };
        self.require_dialect_2(named.place, "A comparison")?;
        let field = self.require_type(named, "NUMERIC")?;
        let bound = (self.number()?, operator.len() == 1);
        let range = match operator {
            ">" | ">=" => between(bound, (f64::INFINITY, false)),
            "<" | "<=" => between((f64::NEG_INFINITY, false), bound),
            _ => between(bound, bound),
        };
        let clause = Clause::Range(field, range);
        Ok(Some(if operator == "!=" { Clause::Not(Box::new(clause)) } else { clause }))
    }

    fn range(&mut self, named: Named<'_>) -> Result<Clause, Error> {
        if matches!(self.definition.fields[named.field].kind, Kind::Geo) {
            let numbers = [self.number()?, self.number()?, self.number()?];
            self.scanner.skip_spaces();
            let circle = geo::circle(numbers, self.term()?)?;
            return self.scanner.expect("]").map(|()| Clause::Near(named.field, circle));
        }
        let inside = self.scanner.rest().split(|byte| *byte == b']').next().unwrap_or_default();
        let words: Vec<_> =
            inside.split(|byte| *byte == b' ').filter(|word| !word.is_empty()).take(5).collect();
        let is_any =
            |word: &[u8], names: &[&str]| names.iter().any(|name| word.eq_ignore_ascii_case(name.as_bytes()));
        match words[..] {
            [_, _, _, unit] if is_any(unit, &["m", "km", "mi", "ft"]) => {
                return Err(named.place.error("Expected a GEO field"));
            }
            [relation, _] if is_any(relation, &["WITHIN", "CONTAINS", "INTERSECTS", "DISJOINT"]) => {
                return Err(Error::Unsupported("A GEOSHAPE filter".to_owned()));
            }
            _ => {}
        }
        let field = self.require_type(named, "NUMERIC")?;
        let min = self.bound()?;
        if !min.1 && self.has_dialect_2() && self.scanner.accept("]") {
            return Ok(Clause::Range(field, between(min, min)));
        }
        self.scanner.accept(",");
        let max = self.bound()?;
        self.scanner.expect("]").map(|()| Clause::Range(field, between(min, max)))
    }

    /// A number, and whether it is exclusive.
    fn bound(&mut self) -> Result<(f64, bool), Error> {
        let is_exclusive = self.scanner.accept("(");
        Ok((self.number()?, is_exclusive))
    }

    pub fn number(&mut self) -> Result<f64, Error> {
        let is_negative = !self.scanner.accept("+") && self.scanner.accept("-");
        let start = self.scanner;
        let number = match self.parameter()? {
            Some(value) => number::float(value).ok_or_else(|| start.error("Invalid numeric value"))?,
            None => self.scanner.term().and_then(number::float).ok_or_else(|| start.syntax_error())?,
        };
        Ok(if is_negative { -number } else { number })
    }

    fn tags(&mut self, named: Named<'_>) -> Result<Clause, Error> {
        let field = self.require_type(named, "TAG")?;
        let mut tags = vec![self.tag(field)?];
        while self.scanner.accept("|") {
            tags.push(self.tag(field)?);
        }
        self.scanner.expect("}").map(|()| Clause::Tags(field, tags))
    }

    fn tag(&mut self, field: usize) -> Result<Tag, Error> {
        let keeps_case = matches!(self.definition.fields[field].kind, Kind::Tag { case_sensitive: true, .. });
        let fold = |tag: &[u8]| if keeps_case { tag.to_vec() } else { text::fold(tag).into_owned() };
        self.count_node()?;
        self.scanner.skip_spaces();
        if let Some(pattern) = self.wildcard()? {
            return Ok(Tag::Pattern(Pattern::wildcard(&fold(pattern))));
        }
        let any_before = self.scanner.accept_adjacent("*");
        let tag = match self.parameter()?.or_else(|| self.scanner.quoted()) {
            Some(raw) => fold(&text::unescape(raw)),
            None => fold(&self.bare_tag()?),
        };
        let any_after = self.scanner.accept_adjacent("*");
        if any_before || any_after {
            return Ok(Tag::Pattern(Pattern::affix(any_before, &tag, any_after)));
        }
        if tag.is_empty() {
            self.require_index_empty(&[field])?;
        }
        Ok(Tag::Exact(tag))
    }

    /// A tag without quotes. Each run of unescaped spaces inside it counts as one space.
    fn bare_tag(&mut self) -> Result<Vec<u8>, Error> {
        let mut tag = Vec::new();
        loop {
            let before_spaces = self.scanner.at;
            self.scanner.skip_spaces();
            if self.scanner.peek().is_none_or(|next| b"{}|*".contains(&next)) {
                self.scanner.at = before_spaces;
                return if tag.is_empty() { Err(self.scanner.syntax_error()) } else { Ok(tag) };
            }
            tag.extend((self.scanner.at > before_spaces).then_some(b' '));
            self.scanner.at += usize::from(text::starts_with_escape(self.scanner.rest()));
            tag.extend_from_slice(self.scanner.take(1));
        }
    }
}
