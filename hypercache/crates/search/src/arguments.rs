//! Reads the options of a command, with the errors of Redis's search.

use hypercache_resp::{Args, Cursor, number};

use crate::error::{Error, excerpt, invalid};

/// Each method takes the name of the option that it reads, for its errors.
pub trait OptionValues<'a> {
    fn value(&mut self, option: &str) -> Result<&'a [u8], Error>;

    fn count_of(&mut self, option: &'static str, min: usize, max: usize) -> Result<usize, Error> {
        count(option, self.value(option)?, min, max)
    }

    fn number(&mut self, option: &str) -> Result<f64, Error> {
        number::float(self.value(option)?)
            .ok_or_else(|| invalid!("Bad arguments for {option}: expected a number"))
    }

    /// A count and that many arguments.
    fn list(&mut self, option: &'static str, max: usize) -> Result<Args<'a>, Error>;
}

impl<'a> OptionValues<'a> for Cursor<'a> {
    fn value(&mut self, option: &str) -> Result<&'a [u8], Error> {
        self.next().ok_or_else(|| missing(option))
    }

    fn list(&mut self, option: &'static str, max: usize) -> Result<Args<'a>, Error> {
        let count = self.count_of(option, 0, max)?;
        self.several(count).ok_or_else(|| missing(option))
    }
}

/// An argument in upper case, to match it against keywords and to name it in errors.
pub fn keyword(argument: &[u8]) -> String {
    excerpt(argument).to_ascii_uppercase()
}

pub fn count(option: &'static str, text: &[u8], min: usize, max: usize) -> Result<usize, Error> {
    let count = str::from_utf8(text).ok().and_then(|text| text.parse().ok()).filter(|count| *count >= min);
    let count =
        count.ok_or_else(|| invalid!("Bad arguments for {option}: expected an integer of at least {min}"))?;
    Error::check_limit(option, count, max)
}

/// A number from zero to `max`.
pub fn amount(option: &str, text: &[u8], max: f64) -> Result<f64, Error> {
    number::float(text)
        .filter(|amount| (0.0..=max).contains(amount))
        .ok_or_else(|| invalid!("Bad arguments for {option}: expected a number from 0 to {max}"))
}

/// The error for an option that is not handled. `in_redis` lists those that Redis has, with spaces between.
pub fn refuse(option: &[u8], in_redis: &str) -> Error {
    let name = keyword(option);
    if in_redis.split(' ').any(|known| known == name) {
        Error::Unsupported(name)
    } else {
        invalid!("Unknown argument `{}`", excerpt(option))
    }
}

fn missing(option: &str) -> Error {
    invalid!("Bad arguments for {option}: Expected an argument, but none provided")
}
