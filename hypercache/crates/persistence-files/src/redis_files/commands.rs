//! Parses the commands of an AOF: RESP requests, annotations, and a `SELECT` wherever the database changes.

use std::io;
use std::io::Read;

use hypercache_data::rdb::file::window::Window;
use hypercache_data::value::number::decimal;
use hypercache_data::value::string;
use hypercache_resp::OwnedArgs;
use memchr::memchr;

use crate::redis_files::check_memory;

/// The limit on a length line or an annotation.
const LINE_BYTES_MAX: usize = 1024;
/// The limit on a command's arguments, which is Redis's limit for clients.
const COMMAND_BYTES_MAX: usize = 1 << 30;
/// The prefix of a timestamp annotation.
const TIME: &[u8] = b"#TS:";

const NO_COMMAND: &str = "expected a command";
const NO_ARGUMENT: &str = "malformed argument";
const TOO_LONG: &str = "the command is too long";

/// A write command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Command {
    pub database: u32,
    /// When it was written in Unix seconds, if the file has timestamps.
    pub written: Option<u64>,
    pub args: OwnedArgs,
}

/// A unit to replay atomically.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    Command(Command),
    /// The commands between `MULTI` and `EXEC`.
    Transaction(Vec<Command>),
}

#[derive(Debug, derive_more::From)]
pub enum Fault {
    /// The file ends inside a command or a transaction.
    CutOff {
        /// The file's length.
        end: u64,
    },
    /// The file is malformed.
    Damaged(&'static str),
    #[from]
    Source(io::Error),
}

/// Reads commands from a window's current position.
#[derive(Debug)]
pub struct Commands<R> {
    window: Window<R>,
    database: u32,
    written: Option<u64>,
    valid_bytes: u64,
}

impl<R: Read> Commands<R> {
    /// Starts in database 0.
    pub fn new(window: Window<R>) -> Self {
        let valid_bytes = window.position();
        Self { window, database: 0, written: None, valid_bytes }
    }

    /// The length of the file's valid part so far: the end of the last step, or of any no-ops after it.
    pub fn valid_bytes(&self) -> u64 {
        self.valid_bytes
    }

    /// The next command or transaction, or `None` at the end of the file.
    pub fn next_step(&mut self) -> Result<Option<Step>, Fault> {
        loop {
            self.valid_bytes = self.window.position();
            let Some(command) = self.command()? else {
                self.valid_bytes = self.window.position();
                return Ok(None);
            };
            let step = match name(&command) {
                Name::Select => continue,
                Name::Multi => Step::Transaction(self.transaction()?),
                Name::Exec => return Err(Fault::Damaged("EXEC without MULTI")),
                Name::Other => Step::Command(command),
            };
            if !matches!(&step, Step::Transaction(commands) if commands.is_empty()) {
                self.valid_bytes = self.window.position();
                return Ok(Some(step));
            }
        }
    }

    fn transaction(&mut self) -> Result<Vec<Command>, Fault> {
        let mut commands = Vec::new();
        loop {
            let Some(command) = self.command()? else { return Err(self.cut_off()) };
            match name(&command) {
                Name::Select => {}
                Name::Multi => return Err(Fault::Damaged("nested MULTI")),
                Name::Exec => return Ok(commands),
                Name::Other => commands.push(command),
            }
        }
    }

    fn cut_off(&mut self) -> Fault {
        match self.window.ahead(0) {
            Ok(rest) => {
                let rest = rest.len() as u64;
                Fault::CutOff { end: self.window.position() + rest }
            }
            Err(error) => error.into(),
        }
    }

    /// The next command of any kind. A `SELECT` also changes the current database.
    fn command(&mut self) -> Result<Option<Command>, Fault> {
        while self.window.ahead(1)?.first() == Some(&b'#') {
            let line = self.line()?;
            if let Some(time) = line.strip_prefix(TIME) {
                let time = decimal(time).and_then(|time| u64::try_from(time).ok());
                self.written = Some(time.ok_or(Fault::Damaged("malformed timestamp"))?);
            }
        }
        if self.window.ahead(1)?.is_empty() {
            return Ok(None);
        }
        let count = self.number(b'*', NO_COMMAND)?;
        if count == 0 {
            return Err(Fault::Damaged(NO_COMMAND));
        }
        let (mut args, mut bytes) = (OwnedArgs::default(), 0);
        for _ in 0..count {
            let length = self.number(b'$', NO_ARGUMENT)?;
            bytes += length;
            if length > string::BYTES_MAX || bytes > COMMAND_BYTES_MAX {
                return Err(Fault::Damaged(TOO_LONG));
            }
            let Some(argument) = self.window.ahead(length + 2)?.get(..length + 2) else {
                return Err(self.cut_off());
            };
            // The argument is copied into the command, and later into the keyspace.
            check_memory(2 * length)?;
            args.push(argument.strip_suffix(b"\r\n").ok_or(Fault::Damaged(NO_ARGUMENT))?);
            self.window.take(length + 2);
        }
        let command = Command { database: self.database, written: self.written, args };
        if matches!(name(&command), Name::Select) {
            let number = command.args.view().get(1).and_then(decimal);
            let number = number.and_then(|number| u32::try_from(number).ok());
            self.database = number.ok_or(Fault::Damaged("SELECT has no valid database number"))?;
        }
        Ok(Some(command))
    }

    /// The number on a line that begins with `mark`.
    fn number(&mut self, mark: u8, or: &'static str) -> Result<usize, Fault> {
        if self.window.ahead(1)?.first().is_some_and(|first| *first != mark) {
            return Err(Fault::Damaged(or));
        }
        let digits = self.line()?.strip_prefix(&[mark]);
        digits.and_then(decimal).and_then(|number| usize::try_from(number).ok()).ok_or(Fault::Damaged(or))
    }

    /// The next line, without its CRLF.
    fn line(&mut self) -> Result<&[u8], Fault> {
        let ahead = self.window.ahead(LINE_BYTES_MAX)?;
        let Some(end) = memchr(b'\n', &ahead[..ahead.len().min(LINE_BYTES_MAX)]) else {
            let ends = ahead.len() < LINE_BYTES_MAX;
            return Err(if ends { self.cut_off() } else { Fault::Damaged("unterminated line") });
        };
        let line = self.window.take(end + 1);
        line.strip_suffix(b"\r\n").ok_or(Fault::Damaged("invalid line terminator"))
    }
}

/// The commands that the reader handles itself.
enum Name {
    Select,
    Multi,
    Exec,
    Other,
}

fn name(command: &Command) -> Name {
    let name = &command.args.view()[0];
    match name.len() {
        4 if name.eq_ignore_ascii_case(b"EXEC") => Name::Exec,
        5 if name.eq_ignore_ascii_case(b"MULTI") => Name::Multi,
        6 if name.eq_ignore_ascii_case(b"SELECT") => Name::Select,
        _ => Name::Other,
    }
}

#[cfg(test)]
mod tests;
