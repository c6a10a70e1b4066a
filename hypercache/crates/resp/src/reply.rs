//! Encodes replies in the client's protocol version.
//!
//! Command handlers do not need to know the version. For a type that RESP2 lacks, the writer uses the same
//! fallback as Redis.

mod memory;

use hypercache_base::budget;
pub use memory::Cut;

use crate::Protocol;
use crate::string::StrRef;
use crate::written::Written;

/// The reply size at which further bulk strings are dropped. Without a limit, a short request could produce a
/// huge reply by selecting a long string a million times, by name or at random.
pub const BYTES_MAX: usize = 1 << 30;

/// A buffer that replies are encoded into.
#[derive(Debug)]
pub struct ReplyWriter {
    written: Written,
    protocol: Protocol,
    bytes_max: usize,
    cut: Option<Cut>,
    shares: bool,
    /// Whether output that does not fit the memory budget is dropped.
    guarded: bool,
    /// The length that the buffer may reach without a check.
    unchecked_until: usize,
    /// None for a small reply that goes straight to its client.
    allowance: Option<Box<memory::Allowance>>,
}

impl Default for ReplyWriter {
    fn default() -> Self {
        Self::new(Protocol::default())
    }
}

impl ReplyWriter {
    /// An empty reply for a client that speaks `protocol`.
    pub fn new(protocol: Protocol) -> Self {
        Self {
            written: Written::default(),
            protocol,
            bytes_max: BYTES_MAX,
            cut: None,
            shares: false,
            guarded: false,
            unchecked_until: budget::BYTES_MIN,
            allowance: None,
        }
    }

    /// As `new`, for a reply of about this many bytes. Growing a small buffer costs more than writing to it.
    pub fn with_capacity(protocol: Protocol, bytes: usize) -> Self {
        Self { written: Written::from(Vec::with_capacity(bytes)), ..Self::new(protocol) }
    }

    /// Creates a writer that shares long strings instead of copying them, for callers that can send them in
    /// place.
    pub fn sharing(protocol: Protocol) -> Self {
        Self { shares: true, ..Self::new(protocol) }
    }

    /// Sets the size limit, capped at `BYTES_MAX`.
    pub fn limit(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max.min(BYTES_MAX);
    }

    /// Whether the reply has reached its size limit.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.len() >= self.bytes_max
    }

    /// The current protocol version.
    pub fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// Sets the protocol version for subsequent output.
    pub fn set_protocol(&mut self, protocol: Protocol) {
        self.protocol = protocol;
    }

    /// Appends bytes that are already encoded for the same client.
    #[inline]
    pub fn raw(&mut self, bytes: &[u8]) {
        self.written.own.extend_from_slice(bytes);
    }

    /// Appends push messages that are already encoded. A writer that is `sharing` does not copy the long ones.
    pub fn messages(&mut self, messages: &Written) {
        if self.shares {
            self.written.append(messages);
        } else {
            bytes::BufMut::put(&mut self.written.own, messages.reader());
        }
    }

    /// The output so far. Panics if it contains shared strings.
    #[inline]
    pub fn bytes(&self) -> &[u8] {
        self.written.plain().expect("who lets long strings be shared asks for them, too")
    }

    /// The output so far, including shared strings.
    pub fn written(&self) -> &Written {
        &self.written
    }

    /// Bytes written so far; also a mark for `truncate`.
    #[inline]
    pub fn len(&self) -> usize {
        self.written.len()
    }

    /// Whether nothing is written.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.written.is_empty()
    }

    /// Discards the output after `mark`.
    #[inline]
    pub fn truncate(&mut self, mark: usize) {
        self.written.truncate(mark);
    }

    /// Empties the writer and frees any capacity above `kept_bytes`.
    #[inline]
    pub fn clear(&mut self, kept_bytes: usize) {
        self.written.clear(kept_bytes);
        if self.allowance.is_some() {
            self.release();
        }
    }

    /// Takes the output. The writer must not have been created with `sharing`.
    pub fn take(&mut self) -> Vec<u8> {
        debug_assert!(!self.shares, "who lets long strings be shared asks for them, too");
        std::mem::take(&mut self.written.own)
    }

    /// As `raw`, without a copy if nothing precedes the bytes.
    pub fn adopt(&mut self, bytes: Vec<u8>) {
        if self.written.is_empty() && bytes.len() > self.written.own.capacity() {
            self.written.own = bytes;
        } else {
            self.raw(&bytes);
        }
    }

    /// Removes the bulk strings that `keeps` rejects, and returns their number. The output must consist of unshared bulk
    /// strings.
    pub fn retain_bulks(&mut self, keeps: impl Fn(&[u8]) -> bool) -> usize {
        // Output that was cut is incomplete, and is never sent.
        let own = if self.cut.is_none() { &mut self.written.own } else { return 0 };
        let (mut read, mut kept, mut removed) = (0, 0, 0);
        while read < own.len() {
            let digits = own[read + 1..].iter().take_while(|byte| byte.is_ascii_digit());
            let (start, len) =
                digits.fold((read + 3, 0), |(at, len), it| (at + 1, 10 * len + usize::from(it - b'0')));
            let end = start + len + 2;
            if keeps(&own[start..start + len]) {
                own.copy_within(read..end, kept);
                kept += end - read;
            } else {
                removed += 1;
            }
            read = end;
        }
        own.truncate(kept);
        removed
    }

    /// Appends a reply that was built separately so that its length could be written first.
    pub fn append(&mut self, other: &Self) {
        debug_assert_eq!(self.protocol, other.protocol, "both are for the same client");
        self.cut = self.cut.or(other.cut);
        if self.cut.is_none() {
            self.written.append(&other.written);
        }
    }

    /// `OK`.
    #[inline]
    pub fn ok(&mut self) {
        self.written.own.extend_from_slice(b"+OK\r\n");
    }

    /// A simple string. The text must not contain line breaks, so never pass client input.
    pub fn simple(&mut self, text: &str) {
        debug_assert!(!text.contains(['\r', '\n']), "a simple string is one line");
        self.line(b'+', text.as_bytes());
    }

    /// A simple string of arbitrary bytes without line breaks.
    pub fn status(&mut self, line: &[u8]) {
        debug_assert!(memchr::memchr2(b'\r', b'\n', line).is_none(), "a simple string is one line");
        self.line(b'+', line);
    }

    /// An error, with an error code (`ERR`, `WRONGTYPE`, …) and a message. Line breaks would break the
    /// protocol and become spaces. `prefix` may be empty, because scripts supply their own error codes.
    pub fn error(&mut self, prefix: &str, text: &str) {
        let on_one_line = |byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { byte };
        self.written.own.push(b'-');
        self.written.own.extend(prefix.bytes().map(on_one_line));
        if !prefix.is_empty() && !text.is_empty() {
            self.written.own.push(b' ');
        }
        self.written.own.extend(text.bytes().map(on_one_line));
        self.written.own.extend_from_slice(b"\r\n");
    }

    pub fn integer(&mut self, number: i64) {
        self.header(b':', number);
    }

    /// A length, count or other number that is never negative.
    #[inline]
    pub fn count(&mut self, number: usize) {
        self.integer(i64::try_from(number).unwrap_or(i64::MAX));
    }

    /// A stored string value, as a bulk string.
    #[inline]
    pub fn string(&mut self, string: StrRef<'_>) {
        match string {
            StrRef::Int(number) => self.bulk_integer(number),
            StrRef::Fixed(bytes) | StrRef::Growing(bytes) => self.bulk(bytes),
            StrRef::Long(long) if self.may_share() && self.len() < self.bytes_max => {
                self.header(b'$', long.len() as i64);
                self.written.share(long.clone());
                self.written.own.extend(*b"\r\n");
            }
            StrRef::Long(long) => self.bulk(long.bytes()),
        }
    }

    /// A bulk string. Writes nothing if the reply has reached its size limit.
    pub fn bulk(&mut self, bytes: impl AsRef<[u8]>) {
        let bytes = bytes.as_ref();
        if self.is_full() {
            self.cut_at_size_limit();
            return;
        }
        if !self.admits(bytes.len()) {
            return;
        }
        self.written.own.reserve(bytes.len() + 16);
        self.header(b'$', bytes.len() as i64);
        self.written.own.extend_from_slice(bytes);
        self.written.own.extend(*b"\r\n");
    }

    /// An integer as a bulk string.
    pub fn bulk_integer(&mut self, number: i64) {
        // Up to eight digits are computed in one word, and appended without a call.
        let Ok(short @ 1..100_000_000) = u32::try_from(number) else {
            return self.bulk(itoa::Buffer::new().format(number));
        };
        let digits = decimal_digits(short);
        let len = 8 - digits.trailing_zeros() as usize / 8;
        if self.is_full() {
            return self.cut_at_size_limit();
        }
        if self.admits(len) {
            let (out, text) =
                (&mut self.written.own, (digits | u64::from_le_bytes([b'0'; 8])) >> (64 - 8 * len));
            let end = out.len() + 4 + len;
            out.extend_from_slice(
                &(u128::from(text) << 32
                    | u128::from(u32::from_le_bytes([b'$', b'0' + len as u8, b'\r', b'\n'])))
                .to_le_bytes(),
            );
            out[end..end + 2].copy_from_slice(b"\r\n");
            out.truncate(end + 2);
        }
    }

    /// Writes an integer, capped at the largest one that RESP has.
    #[inline]
    pub fn number(&mut self, number: impl TryInto<i64>) {
        self.integer(number.try_into().unwrap_or(i64::MAX));
    }

    /// Writes the key of a map entry. Its value must follow.
    pub fn field(&mut self, name: impl AsRef<[u8]>) -> &mut Self {
        self.bulk(name);
        self
    }

    /// An array of bulk strings.
    pub fn strings(&mut self, strings: impl IntoIterator<Item: AsRef<[u8]>, IntoIter: ExactSizeIterator>) {
        let strings = strings.into_iter();
        self.array(strings.len());
        strings.for_each(|string| self.bulk(string));
    }

    /// Writes a value with `write`, or null.
    #[inline]
    pub fn optional<T>(&mut self, value: Option<T>, write: impl FnOnce(&mut Self, T)) {
        match value {
            Some(value) => write(self, value),
            None => self.null(),
        }
    }

    /// A null; a null bulk string in RESP2.
    pub fn null(&mut self) {
        if !self.admits(0) {
            return;
        }
        self.written.own.extend_from_slice(match self.protocol {
            Protocol::Resp2 => b"$-1\r\n",
            Protocol::Resp3 => b"_\r\n",
        });
    }

    /// A null; a null array in RESP2.
    pub fn null_array(&mut self) {
        self.written.own.extend_from_slice(match self.protocol {
            Protocol::Resp2 => b"*-1\r\n",
            Protocol::Resp3 => b"_\r\n",
        });
    }

    /// Begins an array of `count` elements.
    pub fn array(&mut self, count: usize) {
        if self.admits(0) {
            self.header(b'*', count as i64);
        }
    }

    /// Begins a map of `count` pairs. Keys and values must follow alternately.
    pub fn map(&mut self, count: usize) {
        match self.protocol {
            Protocol::Resp2 => self.header(b'*', 2 * count as i64),
            Protocol::Resp3 => self.header(b'%', count as i64),
        }
    }

    /// Begins a set of `count` elements.
    pub fn set(&mut self, count: usize) {
        match self.protocol {
            Protocol::Resp2 => self.header(b'*', count as i64),
            Protocol::Resp3 => self.header(b'~', count as i64),
        }
    }

    /// Begins a push message of `count` elements.
    pub fn push(&mut self, count: usize) {
        match self.protocol {
            Protocol::Resp2 => self.header(b'*', count as i64),
            Protocol::Resp3 => self.header(b'>', count as i64),
        }
    }

    /// A boolean; 1 or 0 in RESP2.
    pub fn boolean(&mut self, truth: bool) {
        match self.protocol {
            Protocol::Resp2 => self.integer(truth.into()),
            Protocol::Resp3 => self.written.own.extend_from_slice(if truth { b"#t\r\n" } else { b"#f\r\n" }),
        }
    }

    /// A floating-point number; a bulk string in RESP2.
    pub fn double(&mut self, number: f64) {
        double_text(number, |text| match self.protocol {
            Protocol::Resp2 => self.bulk(text),
            Protocol::Resp3 => self.line(b',', text.as_bytes()),
        });
    }

    /// A floating-point number that is formatted already; a bulk string in RESP2.
    pub fn decimal(&mut self, text: &[u8]) {
        match self.protocol {
            Protocol::Resp2 => self.bulk(text),
            Protocol::Resp3 => self.line(b',', text),
        }
    }

    /// A big number, given as decimal digits; a bulk string in RESP2.
    pub fn big_number(&mut self, digits: &[u8]) {
        match self.protocol {
            Protocol::Resp2 => self.bulk(digits),
            Protocol::Resp3 => self.line(b'(', digits),
        }
    }

    /// A verbatim string with a three-letter format such as `txt`; a bulk string in RESP2.
    pub fn verbatim(&mut self, format: &str, text: &str) {
        let format = format.as_bytes().try_into().expect("the format of a verbatim string has three letters");
        self.verbatim_bytes(format, text.as_bytes());
    }

    /// Like `verbatim`, for arbitrary bytes.
    pub fn verbatim_bytes(&mut self, format: [u8; 3], text: &[u8]) {
        match self.protocol {
            Protocol::Resp2 => self.bulk(text),
            Protocol::Resp3 => {
                if !self.admits(text.len()) {
                    return;
                }
                self.header(b'=', text.len() as i64 + 4);
                self.written.own.extend_from_slice(&format);
                self.written.own.push(b':');
                self.written.own.extend_from_slice(text);
                self.written.own.extend_from_slice(b"\r\n");
            }
        }
    }

    fn line(&mut self, mark: u8, text: &[u8]) {
        if !self.admits(text.len()) {
            return;
        }
        self.written.own.push(mark);
        self.written.own.extend_from_slice(text);
        self.written.own.extend_from_slice(b"\r\n");
    }

    #[inline]
    fn header(&mut self, mark: u8, number: i64) {
        write_header(&mut self.written.own, mark, number);
    }
}

/// The eight decimal digits of a number below 10^8, one per byte, with the leading one in the lowest byte. Each step
/// halves all groups of digits at once, dividing by multiplication.
#[inline(always)]
fn decimal_digits(number: u32) -> u64 {
    let fours = u64::from(number / 10_000) | u64::from(number % 10_000) << 32;
    let hundreds = (fours * 10_486) >> 20 & 0x0000_007f_0000_007f;
    let twos = hundreds | (fours - 100 * hundreds) << 16;
    let tens = (twos * 103) >> 10 & 0x000f_000f_000f_000f;
    tens | (twos - 10 * tens) << 8
}

/// Appends a header line: a type byte and a number, such as `$5` or `*2`.
#[inline(always)]
pub fn write_header(out: &mut Vec<u8>, mark: u8, number: i64) {
    // Fast path: every element of a request or reply has a length, usually of one or two digits.
    match number {
        0..10 => out.extend_from_slice(&[mark, b'0' + number as u8, b'\r', b'\n']),
        10..100 => {
            out.extend_from_slice(&[mark, b'0' + number as u8 / 10, b'0' + number as u8 % 10, b'\r', b'\n'])
        }
        _ => write_long_header(out, mark, number),
    }
}

#[inline(never)]
fn write_long_header(out: &mut Vec<u8>, mark: u8, number: i64) {
    out.push(mark);
    out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
    out.extend_from_slice(b"\r\n");
}

/// Calls `take` with the shortest text that round-trips to `number`, in Redis's format (`inf`, `nan`,
/// integers without a decimal point).
pub fn double_text<R>(number: f64, take: impl FnOnce(&str) -> R) -> R {
    if number.is_nan() {
        return take("nan");
    }
    if number.is_infinite() {
        return take(if number > 0.0 { "inf" } else { "-inf" });
    }
    if number.fract() == 0.0 && number.abs() <= (1_u64 << 62) as f64 {
        let is_negative_zero = number == 0.0 && number.is_sign_negative();
        let mut digits = itoa::Buffer::new();
        return take(if is_negative_zero { "-0" } else { digits.format(number as i64) });
    }
    let mut buffer = ryu::Buffer::new();
    let shortest = buffer.format_finite(number);
    match shortest.split_once('e') {
        None => take(shortest),
        Some((mantissa, exponent)) => {
            let mantissa = mantissa.strip_suffix(".0").unwrap_or(mantissa);
            let sign = if exponent.starts_with('-') { "" } else { "+" };
            take(&format!("{mantissa}e{sign}{exponent}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(protocol: Protocol, write: impl Fn(&mut ReplyWriter)) -> String {
        let mut reply = ReplyWriter::new(protocol);
        write(&mut reply);
        String::from_utf8(reply.take()).unwrap()
    }

    #[test]
    fn encodes_each_type_in_resp2_and_resp3() {
        type Write = fn(&mut ReplyWriter);
        let cases: [(Write, &str, &str); 11] = [
            (|r| r.null(), "$-1\r\n", "_\r\n"),
            (|r| r.null_array(), "*-1\r\n", "_\r\n"),
            (|r| r.map(2), "*4\r\n", "%2\r\n"),
            (|r| r.set(2), "*2\r\n", "~2\r\n"),
            (|r| r.push(3), "*3\r\n", ">3\r\n"),
            (|r| r.boolean(true), ":1\r\n", "#t\r\n"),
            (|r| r.double(1.5), "$3\r\n1.5\r\n", ",1.5\r\n"),
            (|r| r.decimal(b"-0.0000001"), "$10\r\n-0.0000001\r\n", ",-0.0000001\r\n"),
            (|r| r.verbatim("txt", "hi"), "$2\r\nhi\r\n", "=6\r\ntxt:hi\r\n"),
            (|r| r.bulk_integer(-12), "$3\r\n-12\r\n", "$3\r\n-12\r\n"),
            (|r| r.array(1), "*1\r\n", "*1\r\n"),
        ];
        for (write, resp2, resp3) in cases {
            assert_eq!(written(Protocol::Resp2, write), resp2);
            assert_eq!(written(Protocol::Resp3, write), resp3);
        }
    }

    #[test]
    fn an_error_stays_on_one_line() {
        assert_eq!(written(Protocol::Resp2, |r| r.error("ERR", "a\r\nb")), "-ERR a  b\r\n");
    }

    #[test]
    fn an_oversized_reply_is_truncated_and_reported_once() {
        let mut reply = ReplyWriter::new(Protocol::Resp2);
        reply.limit(10);
        reply.array(3);
        reply.bulk("longer than ten bytes");
        assert!(!reply.is_cut());
        let written = reply.len();
        let mut apart = ReplyWriter::new(Protocol::Resp2);
        apart.limit(0);
        apart.bulk("x");
        reply.bulk("y");
        assert_eq!(reply.len(), written);
        assert_eq!(
            [reply.end_guard(written), reply.end_guard(written)].map(|end| end.is_err()),
            [true, false]
        );
        reply.append(&apart);
        assert!(reply.is_cut());
    }

    #[test]
    fn formats_doubles_like_redis() {
        for (number, text) in [
            (0.0, "0"),
            (-0.0, "-0"),
            (-99_999_999_999_999_984.0, "-99999999999999984"),
            (1.7e18, "1700000000000000000"),
            (5e18, "5e+18"),
            (3.0, "3"),
            (-1.25, "-1.25"),
            (f64::INFINITY, "inf"),
            (1e20, "1e+20"),
            (0.1, "0.1"),
            (1e-7, "1e-7"),
        ] {
            assert_eq!(double_text(number, str::to_owned), text);
        }
    }
}
