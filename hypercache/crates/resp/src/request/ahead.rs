//! Lookahead over pipelined requests that are buffered but not yet executed.

use crate::args::{Args, Span};
use crate::request::{Limits, Parser, UNAUTHENTICATED_BULK_BYTES_MAX, short_header};

/// Lookahead costs more than it saves for requests with more arguments.
const ARGUMENTS_MAX: usize = 8;
/// An argument whose length has more digits would not be fully buffered.
const DIGITS_MAX: usize = 9;

/// Commands that are parsed before their turn.
#[derive(Debug, Default)]
pub(super) struct Queue {
    /// The length and the number of arguments of each.
    commands: Vec<(u32, u32)>,
    /// The index of the first that has not been returned.
    next: usize,
}

impl Queue {
    #[inline]
    pub(super) fn clear(&mut self) {
        self.commands.clear();
        self.next = 0;
    }
}

impl Parser {
    /// Parses up to `count` commands after the one that `advance` has just returned, and returns whether there are any.
    /// `advance_ahead` returns them. Any other method that takes `&mut self` forgets them, so that they are parsed again.
    ///
    /// It stops at a command that is incomplete, invalid or large. An unauthenticated client may send all others, so it
    /// does not matter if an earlier command changes the user.
    pub fn parse_ahead(&mut self, buffer: &[u8], limits: &Limits, count: usize) -> bool {
        let Some(finished) = self.finished.filter(|_| !self.from_inline && self.queue.commands.is_empty())
        else {
            return false;
        };
        let bulk_bytes = limits.bulk_bytes.min(UNAUTHENTICATED_BULK_BYTES_MAX as usize);
        let arguments_max = limits.arguments.min(ARGUMENTS_MAX);
        let mut rest = &buffer[self.start + finished..];
        self.spans.truncate(self.current.end);
        for _ in 0..count {
            let Some((length, arguments)) = small_command(rest, (arguments_max, bulk_bytes), &mut self.spans)
            else {
                break;
            };
            self.queue.commands.push((length as u32, arguments as u32));
            rest = &rest[length..];
        }
        !self.queue.commands.is_empty()
    }

    /// Like `advance`, for the next command that `parse_ahead` has found. Returns `false` if there is none.
    #[inline(always)]
    pub fn advance_ahead(&mut self) -> bool {
        let Some(&(length, arguments)) = self.queue.commands.get(self.queue.next) else { return false };
        self.queue.next += 1;
        self.start += self.finished.replace(length as usize).unwrap_or(0);
        self.current = self.current.end..self.current.end + arguments as usize;
        true
    }

    /// Passes the current command to `visit`, and then those that `advance_ahead` will return.
    #[inline(always)]
    pub fn visit_ahead<'a>(&'a self, buffer: &'a [u8], mut visit: impl FnMut(Args<'a>)) {
        let mut later = self.queue.commands[self.queue.next..].iter();
        let (mut args, mut spans) = (self.args(buffer), &self.spans[self.current.end..]);
        let mut rest = &buffer[self.start + self.finished.unwrap_or(0)..];
        loop {
            visit(args);
            let Some(&(length, arguments)) = later.next() else { return };
            args = Args::new(rest, &spans[..arguments as usize]);
            (rest, spans) = (&rest[length as usize..], &spans[arguments as usize..]);
        }
    }
}

/// Appends the spans of the command at the start of `data`, and returns its length and the number of its arguments.
/// After a failure, some spans may have been appended.
#[inline(always)]
fn small_command(
    data: &[u8],
    (arguments_max, bulk_bytes): (usize, usize),
    spans: &mut Vec<Span>,
) -> Option<(usize, usize)> {
    let (arguments, used) =
        short_header(data, b'*').filter(|(count, _)| (1..=arguments_max).contains(count))?;
    let mut rest = &data[used..];
    for _ in 0..arguments {
        let (length, used) = match short_header(rest, b'$') {
            Some(short) => short,
            None => long_header(rest, b'$').filter(|(length, _)| *length <= bulk_bytes)?,
        };
        let from = data.len() - rest.len() + used;
        rest = rest.get(used + length + 2..)?;
        // The limits keep both far below 4 GiB.
        spans.push(Span::new(from as u32 as usize, length as u32 as usize));
    }
    Some((data.len() - rest.len(), arguments))
}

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
    let line = data.strip_prefix(&[mark]).filter(|line| !line.starts_with(b"0"))?;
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
