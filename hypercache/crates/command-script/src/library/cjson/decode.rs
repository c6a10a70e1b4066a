//! Decodes JSON into Lua values.

use std::borrow::Cow;

use mlua::{Result, Value};

use crate::arguments::Arguments;
use crate::library::NESTING_MAX;
use crate::library::cjson::{Settings, number};

enum Token<'a> {
    ObjectBegin,
    ObjectEnd,
    ArrayBegin,
    ArrayEnd,
    String(Cow<'a, [u8]>),
    Number(f64),
    Boolean(bool),
    Null,
    Colon,
    Comma,
    End,
    Bad(&'static str),
}

impl Token<'_> {
    fn name(&self) -> &'static str {
        match self {
            Self::ObjectBegin => "T_OBJ_BEGIN",
            Self::ObjectEnd => "T_OBJ_END",
            Self::ArrayBegin => "T_ARR_BEGIN",
            Self::ArrayEnd => "T_ARR_END",
            Self::String(_) => "T_STRING",
            Self::Number(_) => "T_NUMBER",
            Self::Boolean(_) => "T_BOOLEAN",
            Self::Null => "T_NULL",
            Self::Colon => "T_COLON",
            Self::Comma => "T_COMMA",
            Self::End => "T_END",
            Self::Bad(why) => why,
        }
    }
}

struct Decoder<'a, 's, 'lua> {
    args: &'a mut Arguments<'s, 'lua>,
    settings: &'a Settings,
    data: &'a [u8],
    at: usize,
    depth: usize,
    /// The offset of the last token, or of the error in it.
    token_at: usize,
}

/// Decodes the first argument and pushes the result.
pub fn decode(args: &mut Arguments<'_, '_>, settings: &Settings) -> Result<()> {
    let data = args.string(0)?;
    if data.len() >= 2 && data[..2].contains(&0) {
        return Err(args.fail("JSON parser does not support UTF-16 or UTF-32"));
    }
    let mut decoder = Decoder { args, settings, data, at: 0, depth: 0, token_at: 0 };
    let first = decoder.next();
    decoder.value(first)?;
    match decoder.next() {
        Token::End => Ok(()),
        other => Err(decoder.expected("the end", &other)),
    }
}

impl<'a> Decoder<'a, '_, '_> {
    /// The byte at `at`, or zero past the end. A zero byte in the input also ends the text.
    fn byte(&self, at: usize) -> u8 {
        self.data.get(at).copied().unwrap_or(0)
    }

    fn expected(&self, what: &str, found: &Token<'_>) -> mlua::Error {
        self.args.fail(format!(
            "Expected {what} but found {} at character {}",
            found.name(),
            self.token_at + 1
        ))
    }

    /// Pushes the value that begins with this token.
    fn value(&mut self, token: Token<'_>) -> Result<()> {
        match token {
            Token::String(text) => self.args.stack.push_string(text),
            Token::Number(number) => self.args.stack.push_number(number),
            Token::Boolean(truth) => self.args.stack.push(truth),
            Token::Null => self.args.stack.push(Value::NULL),
            Token::ObjectBegin => self.object(),
            Token::ArrayBegin => {
                self.array()?;
                self.settings.array_mark.map_or(Ok(()), |mark| self.args.stack.mark(mark))
            }
            other => Err(self.expected("value", &other)),
        }
    }

    fn descend(&mut self) -> Result<()> {
        self.depth += 1;
        if self.depth > NESTING_MAX
            || self.depth as u64 > self.settings.decode_max_depth.unsigned_abs().into()
        {
            return Err(self.args.fail(format!(
                "Found too many nested data structures ({}) at character {}",
                self.depth, self.at
            )));
        }
        Ok(())
    }

    fn object(&mut self) -> Result<()> {
        self.descend()?;
        self.args.stack.push_table(0, 0)?;
        let mut token = self.next();
        if matches!(token, Token::ObjectEnd) {
            self.depth -= 1;
            return Ok(());
        }
        loop {
            let Token::String(key) = token else { return Err(self.expected("object key string", &token)) };
            match self.next() {
                Token::Colon => {}
                other => return Err(self.expected("colon", &other)),
            }
            self.args.stack.push_string(key)?;
            let next = self.next();
            self.value(next)?;
            self.args.stack.set_field()?;
            match self.next() {
                Token::ObjectEnd => break,
                Token::Comma => token = self.next(),
                other => return Err(self.expected("comma or object end", &other)),
            }
        }
        self.depth -= 1;
        Ok(())
    }

    fn array(&mut self) -> Result<()> {
        self.descend()?;
        let mut token = self.next();
        if matches!(token, Token::ArrayEnd) {
            self.depth -= 1;
            return self.args.stack.push_table(0, 0);
        }
        // Preallocated, because an empty table would grow three times to hold four elements.
        self.args.stack.push_table(4, 0)?;
        for index in 1.. {
            self.value(token)?;
            self.args.stack.set_element(index)?;
            match self.next() {
                Token::ArrayEnd => break,
                Token::Comma => token = self.next(),
                other => return Err(self.expected("comma or array end", &other)),
            }
        }
        self.depth -= 1;
        Ok(())
    }

    fn next(&mut self) -> Token<'a> {
        while matches!(self.byte(self.at), b' ' | b'\t' | b'\n' | b'\r') {
            self.at += 1;
        }
        self.token_at = self.at;
        let single = match self.byte(self.at) {
            0 => return Token::End,
            b'"' => return self.string(),
            b'{' => Token::ObjectBegin,
            b'}' => Token::ObjectEnd,
            b'[' => Token::ArrayBegin,
            b']' => Token::ArrayEnd,
            b':' => Token::Colon,
            b',' => Token::Comma,
            b'-' | b'0'..=b'9' => {
                let refused = !self.settings.decode_invalid && self.is_invalid_number();
                return if refused { Token::Bad("invalid number") } else { self.number() };
            }
            b'f' | b'i' | b'I' | b'n' | b'N' | b't' | b'+' => return self.word(),
            _ => return Token::Bad("invalid token"),
        };
        self.at += 1;
        single
    }

    fn word(&mut self) -> Token<'a> {
        let rest = &self.data[self.at..];
        let words = [("true", Token::Boolean(true)), ("false", Token::Boolean(false)), ("null", Token::Null)];
        for (word, token) in words {
            if rest.starts_with(word.as_bytes()) {
                self.at += word.len();
                return token;
            }
        }
        if self.settings.decode_invalid && self.is_invalid_number() {
            return self.number();
        }
        Token::Bad("invalid token")
    }

    /// Whether the next token may be a number that C accepts but JSON does not.
    fn is_invalid_number(&self) -> bool {
        let mut at = self.at;
        match self.byte(at) {
            b'+' => return true,
            b'-' => at += 1,
            _ => {}
        }
        match self.byte(at) {
            b'0' => matches!(self.byte(at + 1), b'x' | b'X' | b'0'..=b'9'),
            byte if byte <= b'9' => false,
            _ => {
                let rest = self.data.get(at..at + 3).unwrap_or_default();
                rest.eq_ignore_ascii_case(b"inf") || rest.eq_ignore_ascii_case(b"nan")
            }
        }
    }

    fn number(&mut self) -> Token<'a> {
        let Some((number, length)) = number::leading(&self.data[self.at..]) else {
            return Token::Bad("invalid number");
        };
        self.at += length;
        Token::Number(number)
    }

    fn bad(&mut self, why: &'static str) -> Token<'a> {
        self.token_at = self.at;
        Token::Bad(why)
    }

    fn string(&mut self) -> Token<'a> {
        self.at += 1;
        let rest = &self.data[self.at..];
        let plain = &rest[..memchr::memchr3(b'"', b'\\', 0, rest).unwrap_or(rest.len())];
        self.at += plain.len();
        let mut text = Cow::Borrowed(plain);
        loop {
            match self.byte(self.at) {
                b'"' => break,
                0 => return self.bad("unexpected end of string"),
                b'\\' => {
                    let escaped = match self.byte(self.at + 1) {
                        b'u' => {
                            let Some((character, length)) = self.unicode_escape() else {
                                return self.bad("invalid unicode escape code");
                            };
                            text.to_mut().extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
                            self.at += length;
                            continue;
                        }
                        byte @ (b'"' | b'\\' | b'/') => byte,
                        b'b' => 0x08,
                        b't' => b'\t',
                        b'n' => b'\n',
                        b'f' => 0x0c,
                        b'r' => b'\r',
                        _ => return self.bad("invalid escape code"),
                    };
                    text.to_mut().push(escaped);
                    self.at += 2;
                }
                byte => {
                    text.to_mut().push(byte);
                    self.at += 1;
                }
            }
        }
        self.at += 1;
        Token::String(text)
    }

    /// Decodes the `\u` escape at the current offset. Returns the code point and the bytes consumed, which
    /// cover two escapes for a surrogate pair.
    fn unicode_escape(&self) -> Option<(char, usize)> {
        let unit = self.hex4(self.at + 2)?;
        if unit & 0xf800 != 0xd800 {
            return Some((char::from_u32(unit)?, 6));
        }
        if unit & 0x400 != 0 || self.byte(self.at + 6) != b'\\' || self.byte(self.at + 7) != b'u' {
            return None;
        }
        let low = self.hex4(self.at + 8).filter(|low| low & 0xfc00 == 0xdc00)?;
        Some((char::from_u32(0x1_0000 + ((unit & 0x3ff) << 10 | low & 0x3ff))?, 12))
    }

    fn hex4(&self, at: usize) -> Option<u32> {
        let digits = self.data.get(at..at + 4)?;
        digits.iter().try_fold(0, |number, digit| Some(number << 4 | char::from(*digit).to_digit(16)?))
    }
}
