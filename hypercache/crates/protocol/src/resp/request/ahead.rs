//! Lookahead over pipelined requests that are buffered but not yet executed.

use crate::resp::request::short_header;

/// Lookahead costs more than it saves for requests with more arguments.
const ARGUMENTS_MAX: usize = 8;
/// An argument whose length has more digits would not be fully buffered.
const DIGITS_MAX: usize = 9;

/// Iterates over the probable key of each buffered request, yielding `None` if a request has too few
/// arguments. Stops at the first request that is incomplete, has too many arguments or is not a valid RESP
/// array. The parser reports any error when it reaches that request.
#[derive(Debug, Clone)]
pub struct KeysAhead<'a> {
    rest: &'a [u8],
    /// The argument index of the key; the command name is at 0.
    place: usize,
}

impl<'a> KeysAhead<'a> {
    /// Scans the requests in `buffer`, treating the argument at index `place` as the key.
    pub fn new(buffer: &'a [u8], place: usize) -> Self {
        Self { rest: buffer, place }
    }

    /// Returns the key if the buffer contains exactly one request.
    pub fn only(mut self) -> Option<&'a [u8]> {
        self.next().flatten().filter(|_| self.rest.is_empty())
    }

    /// Consumes the next header line and returns its number.
    #[inline(always)]
    fn number(&mut self, mark: u8) -> Option<usize> {
        let (number, used) = short_header(self.rest, mark).or_else(|| long_header(self.rest, mark))?;
        self.rest = self.rest.get(used..)?;
        Some(number)
    }

    #[inline(always)]
    fn argument(&mut self) -> Option<&'a [u8]> {
        let length = self.number(b'$')?;
        let argument = self.rest.get(..length)?;
        self.rest = self.rest.get(length + 2..)?;
        Some(argument)
    }
}

/// Returns the number in a header line and the length of the line.
#[inline(never)]
fn long_header(data: &[u8], mark: u8) -> Option<(usize, usize)> {
    let line = data.strip_prefix(&[mark])?;
    let digits = line.iter().take(DIGITS_MAX).take_while(|byte| byte.is_ascii_digit());
    let (length, number) =
        digits.fold((0, 0), |(length, number), digit| (length + 1, 10 * number + usize::from(digit - b'0')));
    (length > 0 && line[length..].starts_with(b"\r\n")).then_some((number, length + 3))
}

impl<'a> Iterator for KeysAhead<'a> {
    type Item = Option<&'a [u8]>;

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        let arguments = self.number(b'*').filter(|arguments| (1..=ARGUMENTS_MAX).contains(arguments))?;
        let mut key = None;
        for at in 0..arguments {
            let argument = self.argument()?;
            key = if at == self.place { Some(argument) } else { key };
        }
        Some(key)
    }
}
