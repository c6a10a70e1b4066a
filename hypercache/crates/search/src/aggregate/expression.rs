//! The expressions of `APPLY` and `FILTER`: their parser, by precedence climbing, and their operators.

use std::cmp::Ordering;

use hypercache_resp::number;

use crate::aggregate::functions::Function;
use crate::aggregate::value::Value;
use crate::error::{Error, excerpt, invalid};
use crate::meter::Meter;
use crate::query::scanner::Scanner;
use crate::text;

const BYTES_MAX: usize = 64 << 10;
/// The most operands. A chain of operators is as deep as it is long, so this also bounds the stack.
const OPERANDS_MAX: usize = 512;
const DEPTH_MAX: usize = 64;

/// Returns the slot of a property.
pub type Resolve<'a> = &'a mut dyn FnMut(&[u8]) -> Result<usize, Error>;

#[derive(Debug)]
pub enum Expression {
    Literal(Value),
    /// A slot, and its name.
    Property(usize, Box<[u8]>),
    Exists(usize),
    Not(Box<Self>),
    Binary(Operator, Box<[Self; 2]>),
    Case(Box<[Self; 3]>),
    Call(&'static Function, Vec<Self>),
}

#[derive(Debug, Clone, Copy)]
pub enum Operator {
    Or,
    And,
    /// With the result for equal operands.
    Equality(bool),
    Comparison(fn(Ordering) -> bool),
    Arithmetic(fn(f64, f64) -> f64),
}

/// How tightly `!` and a sign bind.
const NOT: u8 = 3;
const SIGN: u8 = 6;
/// Each operator with how tightly it binds. One that begins another follows it.
const OPERATORS: [(&str, u8, Operator); 14] = [
    ("||", 1, Operator::Or),
    ("&&", 2, Operator::And),
    ("==", 4, Operator::Equality(true)),
    ("!=", 4, Operator::Equality(false)),
    ("<=", 4, Operator::Comparison(Ordering::is_le)),
    (">=", 4, Operator::Comparison(Ordering::is_ge)),
    ("<", 4, Operator::Comparison(Ordering::is_lt)),
    (">", 4, Operator::Comparison(Ordering::is_gt)),
    ("+", 5, Operator::Arithmetic(|left, right| left + right)),
    ("-", 5, Operator::Arithmetic(|left, right| left - right)),
    ("*", 6, Operator::Arithmetic(|left, right| left * right)),
    ("/", 6, Operator::Arithmetic(|left, right| left / right)),
    ("%", 6, Operator::Arithmetic(|left, right| left % right)),
    ("^", 7, Operator::Arithmetic(f64::powf)),
];

struct Parser<'a, 'r> {
    scanner: Scanner<'a>,
    resolve: Resolve<'r>,
    operands: usize,
}

impl Expression {
    pub fn parse(text: &[u8], resolve: Resolve<'_>) -> Result<Self, Error> {
        Error::check_limit("The length of an expression", text.len(), BYTES_MAX)?;
        let mut parser = Parser { scanner: Scanner::new(text), resolve, operands: 0 };
        let expression = parser.expression(0, 0)?;
        parser.scanner.skip_spaces();
        if parser.scanner.peek().is_some() { Err(parser.scanner.syntax_error()) } else { Ok(expression) }
    }

    pub fn evaluate(&self, row: &[Option<Value>], meter: &Meter<'_>) -> Result<Value, Error> {
        let value = match self {
            Self::Literal(value) => value.clone(),
            Self::Property(slot, name) => row[*slot].clone().ok_or_else(|| missing(name))?,
            Self::Exists(slot) => {
                Value::truth(row[*slot].as_ref().is_some_and(|value| *value != Value::Null))
            }
            Self::Not(operand) => Value::truth(!operand.evaluate(row, meter)?.is_true()),
            Self::Binary(operator, operands) => {
                operator.apply(&operands[0].evaluate(row, meter)?, || operands[1].evaluate(row, meter))?
            }
            Self::Case(parts) => {
                parts[if parts[0].evaluate(row, meter)?.is_true() { 1 } else { 2 }].evaluate(row, meter)?
            }
            Self::Call(function, args) => {
                let args = args.iter().map(|argument| argument.evaluate(row, meter));
                function.call(&args.collect::<Result<Vec<_>, _>>()?, meter)?
            }
        };
        meter.scan(value.bytes()).map(|()| value)
    }
}

fn missing(name: &[u8]) -> Error {
    invalid!(
        "Could not find the value for a parameter name, consider using EXISTS if applicable for {}",
        excerpt(name)
    )
}

impl Operator {
    fn apply(self, left: &Value, right: impl FnOnce() -> Result<Value, Error>) -> Result<Value, Error> {
        let not_numeric = || invalid!("Could not convert value to a number");
        Ok(match self {
            Self::Or => Value::truth(left.is_true() || right()?.is_true()),
            Self::And => Value::truth(left.is_true() && right()?.is_true()),
            Self::Equality(wanted) => {
                Value::truth(compare(left, &right()?).is_some_and(Ordering::is_eq) == wanted)
            }
            Self::Comparison(holds) => Value::truth(holds(compare(left, &right()?).ok_or_else(not_numeric)?)),
            Self::Arithmetic(compute) => {
                let (left, right) = left.to_number().zip(right()?.to_number()).ok_or_else(not_numeric)?;
                Value::Number(compute(left, right))
            }
        })
    }
}

/// A text is compared with a number as a number. Returns none if it is not one.
fn compare(left: &Value, right: &Value) -> Option<Ordering> {
    match (left, right) {
        (Value::Number(_), Value::Text(_)) | (Value::Text(_), Value::Number(_)) => {
            Some(Value::Number(left.to_number()?).cmp(&Value::Number(right.to_number()?)))
        }
        _ => Some(left.cmp(right)),
    }
}

impl Parser<'_, '_> {
    /// Parses operands and the operators that bind more tightly than `floor`.
    fn expression(&mut self, floor: u8, depth: usize) -> Result<Expression, Error> {
        let depth = Error::check_limit("The nesting depth of an expression", depth + 1, DEPTH_MAX)?;
        let mut left = self.operand(depth)?;
        while let Some((token, binding, operator)) =
            OPERATORS.into_iter().find(|(token, binding, _)| *binding > floor && self.scanner.accept(token))
        {
            // Only the power groups from the right.
            let right = self.expression(binding - u8::from(token == "^"), depth)?;
            left = Expression::Binary(operator, Box::new([left, right]));
        }
        Ok(left)
    }

    fn operand(&mut self, depth: usize) -> Result<Expression, Error> {
        self.operands =
            Error::check_limit("The number of operands in an expression", self.operands + 1, OPERANDS_MAX)?;
        if self.scanner.accept("(") {
            let inner = self.expression(0, depth)?;
            return self.scanner.expect(")").map(|()| inner);
        }
        if self.scanner.accept("!") {
            return Ok(Expression::Not(Box::new(self.expression(NOT, depth)?)));
        }
        if let Some(name) = self.scanner.name("@").map(text::unescape) {
            return Ok(Expression::Property((self.resolve)(&name)?, name.into()));
        }
        if let Some(quoted) = self.scanner.quoted() {
            return Ok(Expression::Literal(Value::text(text::unescape(quoted))));
        }
        if let Some(number) = self.scanner.attempt(|ahead| number::float(ahead.term()?)) {
            return Ok(Expression::Literal(Value::Number(number)));
        }
        if let Some((_, _, sign)) =
            OPERATORS.iter().find(|(token, ..)| ["+", "-"].contains(token) && self.scanner.accept(token))
        {
            let zero = Expression::Literal(Value::Number(0.0));
            return Ok(Expression::Binary(*sign, Box::new([zero, self.expression(SIGN, depth)?])));
        }
        let start = self.scanner;
        match self.scanner.word() {
            Some(name) if self.scanner.accept("(") => self.call(&excerpt(name).to_ascii_lowercase(), depth),
            Some(b"NULL") => Ok(Expression::Literal(Value::Null)),
            _ => Err(start.syntax_error()),
        }
    }

    /// Parses what follows the opening parenthesis.
    fn call(&mut self, name: &str, depth: usize) -> Result<Expression, Error> {
        let mut args = Vec::new();
        while !self.scanner.accept(")") {
            if !args.is_empty() {
                self.scanner.expect(",")?;
            }
            args.push(self.expression(0, depth)?);
        }
        let bad_arguments = || invalid!("Invalid arguments for function '{name}'");
        match (name, &args[..]) {
            ("exists", [Expression::Property(slot, _)]) => Ok(Expression::Exists(*slot)),
            ("exists", _) => Err(bad_arguments()),
            ("case", _) => args.try_into().map(Expression::Case).map_err(|_| bad_arguments()),
            _ => match Function::named(name) {
                Some(function) if function.arity.contains(&args.len()) => {
                    Ok(Expression::Call(function, args))
                }
                Some(_) => Err(bad_arguments()),
                None => Err(Error::Unsupported(format!("The function '{name}'"))),
            },
        }
    }
}
