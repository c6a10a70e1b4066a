//! A look at requests that have arrived and whose turn is yet to come.

use crate::resp::request::short_header;

/// Arguments of a request that is looked at; beyond that it would take longer than it is worth.
const ARGUMENTS_MAX: usize = 8;
/// Digits of a length that is looked at; what is longer is not here as a whole.
const DIGITS_MAX: usize = 9;

/// The argument that is likely the key of each request at the front of a buffer; none of one that has no such argument. It ends at the first request that is not whole, has
/// many arguments, or is written in another way; the parser tells what is wrong with it when its turn comes.
#[derive(Debug, Clone)]
pub struct KeysAhead<'a> {
    rest: &'a [u8],
    /// Which argument that is, the name being 0.
    place: usize,
}

impl<'a> KeysAhead<'a> {
    /// Those of the requests in `buffer`, where keys have this place among the arguments.
    pub fn new(buffer: &'a [u8], place: usize) -> Self {
        Self { rest: buffer, place }
    }

    /// The key of the only request, if there is one and nothing behind it.
    pub fn only(mut self) -> Option<&'a [u8]> {
        self.next().flatten().filter(|_| self.rest.is_empty())
    }

    /// The number in the header line at the front, which is taken.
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

/// The number in a header line of any length, and that length.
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
