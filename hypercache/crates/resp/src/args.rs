//! The arguments of one command, borrowed from the buffer they arrived in.

use std::ops::Index;

/// The byte range of one argument in its buffer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Span {
    start: u32,
    len: u32,
}

impl Span {
    /// A span of `len` bytes from `start`. Buffers of 4 GiB and more do not occur: the query buffer limit is
    /// lower.
    #[inline]
    pub fn new(start: usize, len: usize) -> Self {
        let narrow = |n: usize| u32::try_from(n).expect("the query buffer limit keeps commands under 4 GiB");
        Self { start: narrow(start), len: narrow(len) }
    }

    #[inline]
    fn of(self, data: &[u8]) -> &[u8] {
        &data[self.start as usize..self.start as usize + self.len as usize]
    }
}

/// A command's arguments, its name first.
#[derive(Clone, Copy)]
pub struct Args<'a> {
    data: &'a [u8],
    spans: &'a [Span],
}

impl<'a> Args<'a> {
    /// Creates a view of the arguments at `spans` in `data`.
    pub fn new(data: &'a [u8], spans: &'a [Span]) -> Self {
        Self { data, spans }
    }

    /// The number of arguments, including the command name.
    pub fn len(&self) -> usize {
        self.spans.len()
    }

    /// Whether there are no arguments, not even a command name.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.spans.is_empty()
    }

    /// The argument at `index`, or `None` if out of range.
    #[inline]
    pub fn get(&self, index: usize) -> Option<&'a [u8]> {
        self.spans.get(index).map(|span| span.of(self.data))
    }

    /// The arguments from `index` on.
    #[inline]
    pub fn from(&self, index: usize) -> Args<'a> {
        Args { data: self.data, spans: self.spans.get(index..).unwrap_or_default() }
    }

    /// The first `count` arguments, or all of them if there are fewer.
    #[inline]
    pub fn first(&self, count: usize) -> Args<'a> {
        Args { data: self.data, spans: &self.spans[..count.min(self.spans.len())] }
    }

    #[inline]
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &'a [u8]> + ExactSizeIterator + Clone + use<'a> {
        let data = self.data;
        self.spans.iter().map(move |span| span.of(data))
    }

    /// Sum of the arguments' lengths, in bytes.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.spans.iter().map(|span| span.len as usize).sum()
    }

    /// The number of bytes from the start of the first argument to the end of the last, including protocol
    /// framing. Runs in constant time.
    #[inline]
    pub fn extent(&self) -> usize {
        match (self.spans.first(), self.spans.last()) {
            (Some(first), Some(last)) => {
                (last.start as usize + last.len as usize).saturating_sub(first.start as usize)
            }
            _ => 0,
        }
    }

    pub fn to_owned(&self) -> OwnedArgs {
        let (data, spans) = (Vec::with_capacity(self.bytes()), Vec::with_capacity(self.len()));
        let mut owned = OwnedArgs { data, spans };
        owned.extend(*self);
        owned
    }
}

impl Index<usize> for Args<'_> {
    type Output = [u8];

    #[inline]
    fn index(&self, index: usize) -> &[u8] {
        self.spans[index].of(self.data)
    }
}

impl std::fmt::Debug for Args<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.iter().map(String::from_utf8_lossy)).finish()
    }
}

/// Arguments that own their bytes: for requests that do not come out of a read buffer.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct OwnedArgs {
    data: Vec<u8>,
    spans: Vec<Span>,
}

impl OwnedArgs {
    /// Copies `parts`.
    pub fn new<I, B>(parts: I) -> Self
    where
        I: IntoIterator<Item = B>,
        B: AsRef<[u8]>,
    {
        let mut args = Self::default();
        for part in parts {
            args.push(part.as_ref());
        }
        args
    }

    /// Appends one argument.
    pub fn push(&mut self, part: &[u8]) {
        self.spans.push(Span::new(self.data.len(), part.len()));
        self.data.extend_from_slice(part);
    }

    /// Appends all of `args`.
    #[inline]
    pub fn extend(&mut self, args: Args<'_>) {
        args.iter().for_each(|part| self.push(part));
    }

    /// Removes all arguments and retains the capacity.
    #[inline]
    pub fn clear(&mut self) {
        self.data.clear();
        self.spans.clear();
    }

    /// A borrowed view.
    #[inline]
    pub fn view(&self) -> Args<'_> {
        Args::new(&self.data, &self.spans)
    }
}
