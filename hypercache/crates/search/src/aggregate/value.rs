//! The value of a property in a row.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::sync::Arc;

use hypercache_resp::{ReplyWriter, number};

use crate::reply::number_text;

/// The properties of a row by their slot. `None` is one that its document lacks.
pub type Row = Box<[Option<Value>]>;

/// Values of different types sort in the order of these variants.
#[derive(Debug, Clone)]
pub enum Value {
    Null,
    Number(f64),
    Text(Arc<[u8]>),
    /// Never contains a list.
    List(Arc<[Value]>),
}

impl Value {
    pub fn text(bytes: impl AsRef<[u8]>) -> Self {
        Self::Text(bytes.as_ref().into())
    }

    pub fn truth(is_true: bool) -> Self {
        Self::Number(f64::from(u8::from(is_true)))
    }

    pub fn is_true(&self) -> bool {
        match self {
            Self::Null => false,
            Self::Number(number) => *number != 0.0,
            Self::Text(text) => !text.is_empty(),
            Self::List(list) => !list.is_empty(),
        }
    }

    /// A number, or a text that is one.
    pub fn to_number(&self) -> Option<f64> {
        match self {
            Self::Number(number) => Some(*number),
            Self::Text(text) => number::float(text),
            Self::Null | Self::List(_) => None,
        }
    }

    /// A text, or a number as a reply shows it.
    pub fn to_text(&self) -> Option<Cow<'_, [u8]>> {
        Some(match self {
            Self::Text(text) => Cow::Borrowed(&**text),
            Self::Number(number) if (*number as i64) as f64 == *number => {
                (*number as i64).to_string().into_bytes().into()
            }
            Self::Number(number) => number_text(*number).into_bytes().into(),
            Self::Null | Self::List(_) => return None,
        })
    }

    /// The elements of a list, or else the value itself.
    pub fn elements(&self) -> &[Self] {
        if let Self::List(list) = self { list } else { std::slice::from_ref(self) }
    }

    /// Its memory, including what it shares with other values.
    pub fn bytes(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::Text(text) => size_of::<Arc<[u8]>>() + text.len(),
                Self::List(list) => list.iter().map(Self::bytes).sum(),
                Self::Null | Self::Number(_) => 0,
            }
    }

    pub fn write(&self, reply: &mut ReplyWriter) {
        match (self, self.to_text()) {
            (_, Some(text)) => reply.bulk(text),
            (Self::List(list), None) => {
                reply.array(list.len());
                list.iter().for_each(|element| element.write(reply));
            }
            (_, None) => reply.null(),
        }
    }

    fn rank(&self) -> u8 {
        match self {
            Self::Null => 0,
            Self::Number(_) => 1,
            Self::Text(_) => 2,
            Self::List(_) => 3,
        }
    }
}

impl Ord for Value {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Number(left), Self::Number(right)) => {
                left.partial_cmp(right).unwrap_or_else(|| left.is_nan().cmp(&right.is_nan()))
            }
            (Self::Text(left), Self::Text(right)) => left.cmp(right),
            (Self::List(left), Self::List(right)) => left.cmp(right),
            _ => self.rank().cmp(&other.rank()),
        }
    }
}

impl PartialOrd for Value {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Value {}
