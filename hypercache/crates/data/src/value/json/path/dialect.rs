//! Translates RedisJSON's path syntax to the grammar of RFC 9535, and bounds the cost of parsing the result.
//!
//! | RedisJSON | Translation |
//! | --- | --- |
//! | `a-b.[0]` | `$["a-b"][0]` |
//! | `left =~ right` | `search(left,right)` |
//! | A query in a comparison | `value(query)`, because the RFC allows only singular queries there |
//! | A literal in a filter | Its index in a table, because the RFC's integers have only 53 bits |

use crate::value::json::{Error, Node, parse};

/// The most filters, parentheses and function calls inside one another.
const NESTING_MAX: usize = 32;
/// How often the backtracking parser may read the arguments of a function call.
const CALL_PASSES: usize = 4;
/// The most bytes that the parser may read, counting every pass.
const COST_MAX: usize = 128 << 10;
const INDEX_MAX: i64 = (1 << 53) - 1;
const COMPARISONS: [&str; 7] = ["==", "!=", "<=", ">=", "<", ">", "=~"];
const FUNCTIONS: [&str; 5] = ["length(", "count(", "value(", "match(", "search("];

/// Translates the segments that begin at byte `start` of `path`. Returns the query, its literals and its
/// parsing cost.
pub(super) fn translate(path: &str, start: usize) -> Result<(String, Vec<Node>, usize), Error> {
    let mut translator =
        Translator { len: path.len(), rest: &path[start..], literals: Vec::new(), nesting: 0, reread: 0 };
    let query = translator.query("$")?;
    if translator.rest.is_empty() {
        Ok((query, translator.literals, path.len() + translator.reread))
    } else {
        Err(translator.expected("'.' or '['"))
    }
}

/// Splits an unquoted member name from the start of `text`.
pub(super) fn split_name(text: &str) -> Option<(&str, &str)> {
    let in_name =
        |byte: &u8| byte.is_ascii_alphanumeric() || !byte.is_ascii() || b"_-#$%+/:^`~".contains(byte);
    let len = text.bytes().take_while(in_name).count();
    (len > 0).then(|| text.split_at(len))
}

struct Translator<'a> {
    len: usize,
    rest: &'a str,
    literals: Vec<Node>,
    nesting: usize,
    /// The bytes that the parser may read again.
    reread: usize,
}

type Translated = Result<String, Error>;

impl Translator<'_> {
    fn query(&mut self, root: &str) -> Translated {
        let mut out = root.to_owned();
        out.extend(self.shorthand());
        loop {
            let dots = self.take(&["..", "."]);
            out.extend(dots.filter(|dots| *dots == ".."));
            if self.take(&["["]).is_some() {
                out += &self.selectors()?;
            } else if dots.is_some() {
                out += &self.shorthand().ok_or_else(|| self.expected("a name, '*' or '['"))?;
            } else {
                return Ok(out);
            }
        }
    }

    fn shorthand(&mut self) -> Option<String> {
        if self.take(&["*"]).is_some() {
            return Some("[*]".to_owned());
        }
        let (name, rest) = split_name(self.rest)?;
        self.rest = rest;
        Some(format!("[\"{name}\"]"))
    }

    /// Translates what follows an opening bracket. The parser checks the order of the tokens.
    fn selectors(&mut self) -> Translated {
        let mut out = "[".to_owned();
        loop {
            match self.take(&["]", "?", ",", ":", "*"]) {
                Some("]") => return Ok(out + "]"),
                Some("?") => out += &format!("?({})", self.nested(Self::expression)?),
                Some(token) => out += token,
                None if !out.ends_with(['[', ',', ':']) => return Err(self.expected("',' or ']'")),
                None => match self.literal("a selector")? {
                    Node::Integer(index) => out += &index.clamp(-INDEX_MAX, INDEX_MAX).to_string(),
                    Node::Unsigned(_) => out += &INDEX_MAX.to_string(),
                    other => out += &String::from_utf8_lossy(&other.to_json()),
                },
            }
        }
    }

    fn expression(&mut self) -> Translated {
        let mut out = String::new();
        loop {
            out.extend(self.take(&["!"]));
            if self.take(&["("]).is_some() {
                out += &format!("({}{}", self.nested(Self::expression)?, self.close()?);
            } else {
                out += &self.condition()?;
            }
            let Some(operator) = self.take(&["&&", "||"]) else { return Ok(out) };
            out += operator;
        }
    }

    fn condition(&mut self) -> Translated {
        let is_literal = |operand: &str| operand.starts_with(|first: char| first.is_ascii_digit());
        let wrap = |operand: String| if is_literal(&operand) { operand } else { format!("value({operand})") };
        let start = self.cost();
        let left = self.operand()?;
        let Some(operator) = self.take(&COMPARISONS) else {
            // A lone operand tests for existence, and a literal always exists.
            return Ok(if is_literal(&left) { "@".to_owned() } else { left });
        };
        let right = self.operand()?;
        self.charge_call(start)?;
        Ok(if operator == "=~" {
            format!("search({left},{right})")
        } else {
            wrap(left) + operator + &wrap(right)
        })
    }

    fn operand(&mut self) -> Translated {
        if let Some(root) = self.take(&["@", "$"]) {
            return self.query(root);
        }
        let start = self.cost();
        let Some(function) = self.take(&FUNCTIONS) else {
            let literal = self.literal("a path, a literal or a function")?;
            self.literals.push(literal);
            return Ok((self.literals.len() - 1).to_string());
        };
        let mut out = function.to_owned() + &self.nested(Self::operand)?;
        if let Some(comma) = self.take(&[","]) {
            out = out + comma + &self.nested(Self::operand)?;
        }
        self.charge_call(start)?;
        Ok(out + self.close()?)
    }

    fn literal(&mut self, wanted: &str) -> Result<Node, Error> {
        if let Some(quote) = self.take(&["\"", "'"]) {
            return self.string(quote.as_bytes()[0]);
        }
        let len = self
            .rest
            .bytes()
            .take_while(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(byte))
            .count();
        let (word, rest) = self.rest.split_at(len);
        let literal = if word == "-0" {
            Node::Integer(0)
        } else {
            parse(word.as_bytes(), None).map_err(|_| self.expected(wanted))?
        };
        self.rest = rest;
        Ok(literal)
    }

    /// Reads what follows an opening quote, by converting it to a JSON string.
    fn string(&mut self, quote: u8) -> Result<Node, Error> {
        let mut json = vec![b'"'];
        let mut bytes = self.rest.bytes();
        loop {
            match bytes.next().ok_or_else(|| self.expected("a string with a closing quote"))? {
                byte if byte == quote => break,
                b'\\' => match bytes.next() {
                    Some(b'\'') => json.push(b'\''),
                    escaped => json.extend(std::iter::once(b'\\').chain(escaped)),
                },
                byte @ (..b' ' | b'"') => json.extend(format!("\\u{byte:04x}").bytes()),
                byte => json.push(byte),
            }
        }
        json.push(b'"');
        let string = parse(&json, None).map_err(|_| self.expected("a string with valid escapes"))?;
        self.rest = &self.rest[self.rest.len() - bytes.len()..];
        Ok(string)
    }

    /// Skips whitespace, and consumes the first of `tokens` that follows.
    fn take(&mut self, tokens: &[&'static str]) -> Option<&'static str> {
        self.rest = self.rest.trim_ascii_start();
        let token = *tokens.iter().find(|token| self.rest.starts_with(**token))?;
        self.rest = &self.rest[token.len()..];
        Some(token)
    }

    fn close(&mut self) -> Result<&'static str, Error> {
        self.take(&[")"]).ok_or_else(|| self.expected("')'"))
    }

    fn nested(&mut self, translate: fn(&mut Self) -> Translated) -> Translated {
        if self.nesting == NESTING_MAX {
            return Err(Error::TooComplex);
        }
        self.nesting += 1;
        let out = translate(self);
        self.nesting -= 1;
        out
    }

    fn position(&self) -> usize {
        self.len - self.rest.len()
    }

    fn cost(&self) -> usize {
        self.position() + self.reread
    }

    /// Accounts for a function call that began when the cost was `start`.
    fn charge_call(&mut self, start: usize) -> Result<(), Error> {
        self.reread += (CALL_PASSES - 1) * (self.cost() - start);
        if self.cost() > COST_MAX { Err(Error::TooComplex) } else { Ok(()) }
    }

    fn expected(&self, wanted: &str) -> Error {
        Error::Path(format!("expected {wanted} at position {}", self.position() + 1))
    }
}
