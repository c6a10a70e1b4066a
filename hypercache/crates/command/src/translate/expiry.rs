//! Translates the commands that set TTLs. Every time becomes absolute and later than the replay's clock, so
//! that no handler takes it for a deletion.

use hypercache_data::keyspace::entry::{TICKS_PERIOD_MS, UnixMillis};
use hypercache_data::rdb::Loss;
use hypercache_resp::{Args, Cursor, OwnedArgs};

use crate::args::integer;
use crate::spec::Ttl;
use crate::translate::{Action, Translation, command, counted};
use crate::{ReplyError, error};

/// The latest expiration time that the hash commands accept. Valkey accepts later ones.
const FIELD_DEADLINE_MAX: UnixMillis = (1 << 46) - 1;

/// The two times of a replay in which nothing expires.
#[derive(Debug, Clone, Copy)]
pub struct Clock {
    /// The real time, from which relative TTLs count.
    pub now: UnixMillis,
    /// The time that handlers see. It is before every expiration time.
    pub frozen: UnixMillis,
}

impl Clock {
    /// Sets the handlers' time back to the 1970s or 1980s, by whole periods of the access clock: the keys
    /// that they write then have the right idle time.
    pub fn at(now: UnixMillis) -> Self {
        Self { now, frozen: now.min(now % TICKS_PERIOD_MS + TICKS_PERIOD_MS) }
    }

    /// The real time of something that happened at `time` on either clock, less than a period ago.
    pub fn thaw(self, time: UnixMillis) -> UnixMillis {
        time + self.now.saturating_sub(time) / TICKS_PERIOD_MS * TICKS_PERIOD_MS
    }

    /// The expiration time to store during the replay.
    pub fn deadline(self, deadline: UnixMillis) -> UnixMillis {
        deadline.max(self.frozen + 1)
    }

    fn resolve(self, amount: &[u8], unit: Ttl) -> Result<UnixMillis, ReplyError> {
        let deadline = unit.deadline(integer(amount)?, self.now);
        Ok(self.deadline(deadline.ok_or(error::NOT_AN_INTEGER)?.max(0).unsigned_abs()))
    }

    /// Reads `EX`, `PX`, `EXAT` or `PXAT` with its value, if one comes next.
    fn option(self, cursor: &mut Cursor<'_>) -> Result<Option<UnixMillis>, ReplyError> {
        cursor.one_of(Ttl::OPTIONS).map(|unit| self.resolve(cursor.required()?, unit)).transpose()
    }
}

/// The unit of an upper-case command name, such as `SETEX` or `EXPIREAT`.
fn unit_of(name: &[u8]) -> Ttl {
    Ttl { unit_ms: if name.starts_with(b"P") { 1 } else { 1000 }, is_absolute: name.ends_with(b"AT") }
}

fn push_deadline(out: &mut OwnedArgs, deadline: UnixMillis) {
    out.push(b"PXAT");
    out.push(itoa::Buffer::new().format(deadline).as_bytes());
}

/// Appends the remaining options of a string command to `out`.
fn string_options(mut out: OwnedArgs, mut cursor: Cursor<'_>, clock: Clock) -> Result<OwnedArgs, ReplyError> {
    while cursor.remaining() > 0 {
        if let Some(deadline) = clock.option(&mut cursor)? {
            push_deadline(&mut out, deadline);
        } else if cursor.word("IFEQ") {
            out.push(b"IFEQ");
            out.push(cursor.required()?);
        } else if ["IFNE", "IFDEQ", "IFDNE"].into_iter().any(|word| cursor.word(word)) {
            // The condition held, or the command would not have been propagated.
            cursor.required()?;
        } else {
            out.push(cursor.required()?);
        }
    }
    Ok(out)
}

pub(super) fn set(args: Args<'_>, clock: Clock) -> Translation {
    Ok(vec![Action::Command(string_options(args.first(3).to_owned(), Cursor::at(args, 3), clock)?)])
}

pub(super) fn getex(args: Args<'_>, clock: Clock) -> Translation {
    let head = OwnedArgs::new(args.iter().take(2));
    Ok(vec![Action::Command(string_options(head, Cursor::at(args, 2), clock)?)])
}

pub(super) fn setex(name: &[u8], args: Args<'_>, clock: Clock) -> Translation {
    if args.len() != 4 {
        return Err(error::SYNTAX);
    }
    let mut out = OwnedArgs::new([b"SET", &args[1], &args[3]]);
    push_deadline(&mut out, clock.resolve(&args[2], unit_of(name))?);
    Ok(vec![Action::Command(out)])
}

/// Becomes one `SET` for each key. The condition held, or the command would not have been propagated.
pub(super) fn msetex(args: Args<'_>, clock: Clock) -> Translation {
    let mut cursor = Cursor::at(args, 1);
    let pairs = counted(args, &mut cursor, 2)?;
    let options = string_options(OwnedArgs::default(), cursor, clock)?;
    let is_condition = |word: &[u8]| word.eq_ignore_ascii_case(b"NX") || word.eq_ignore_ascii_case(b"XX");
    let options = options.view().iter().filter(|word| !is_condition(word));
    let set = |at: usize| command([b"SET", &pairs[at], &pairs[at + 1]].into_iter().chain(options.clone()));
    Ok((0..pairs.len()).step_by(2).map(set).collect())
}

pub(super) fn expire(name: &[u8], args: Args<'_>, clock: Clock) -> Translation {
    let deadline = clock.resolve(args.get(2).ok_or(error::SYNTAX)?, unit_of(name))?.to_string();
    let head = [b"PEXPIREAT", &args[1], deadline.as_bytes()];
    Ok(vec![command(head.into_iter().chain(args.iter().skip(3)))])
}

pub(super) fn restore_deadline(
    ttl: &[u8],
    is_absolute: bool,
    clock: Clock,
) -> Result<Option<String>, ReplyError> {
    if integer(ttl)? == 0 {
        return Ok(None);
    }
    Ok(Some(clock.resolve(ttl, Ttl { is_absolute, ..Ttl::PX })?.to_string()))
}

/// The arguments of a hash command. Redis accepts options after the fields too.
struct HashOptions<'a> {
    deadline: Option<UnixMillis>,
    words: Vec<&'a [u8]>,
    fields: Args<'a>,
    width: usize,
}

impl<'a> HashOptions<'a> {
    /// Each field takes `width` arguments.
    fn parse(args: Args<'a>, from: usize, width: usize, clock: Clock) -> Result<Self, ReplyError> {
        let (mut cursor, mut deadline, mut words, mut fields) =
            (Cursor::at(args, from), None, Vec::new(), None);
        while cursor.remaining() > 0 {
            if let Some(time) = clock.option(&mut cursor)? {
                deadline = Some(time);
            } else if cursor.word("FIELDS") {
                fields = Some(counted(args, &mut cursor, width)?);
            } else {
                words.push(cursor.required()?);
            }
        }
        Ok(Self { deadline, words, fields: fields.ok_or(error::SYNTAX)?, width })
    }

    /// Appends the expiration time, the options and the fields to `out`. `time_word` goes before the time.
    fn finish(self, mut out: OwnedArgs, time_word: Option<&[u8]>) -> Vec<Action> {
        if let Some(deadline) = self.deadline {
            time_word.into_iter().for_each(|word| out.push(word));
            out.push(itoa::Buffer::new().format(deadline.min(FIELD_DEADLINE_MAX)).as_bytes());
        }
        self.words.iter().for_each(|word| out.push(word));
        out.push(b"FIELDS");
        out.push(itoa::Buffer::new().format(self.fields.len() / self.width).as_bytes());
        self.fields.iter().for_each(|field| out.push(field));
        let loss = (self.deadline > Some(FIELD_DEADLINE_MAX)).then_some(Action::Loss(Loss::FieldTtl));
        std::iter::once(Action::Command(out)).chain(loss).collect()
    }
}

pub(super) fn hexpire(name: &[u8], args: Args<'_>, clock: Clock) -> Translation {
    let mut options = HashOptions::parse(args, 3, 1, clock)?;
    options.deadline = Some(clock.resolve(&args[2], unit_of(&name[1..]))?);
    Ok(options.finish(OwnedArgs::new([b"HPEXPIREAT", &args[1]]), None))
}

/// Also translates `HGETEX`.
pub(super) fn hsetex(name: &[u8], args: Args<'_>, clock: Clock) -> Translation {
    let mut options = HashOptions::parse(args, 2, if name == b"HSETEX" { 2 } else { 1 }, clock)?;
    // Valkey's conditions on the key held, or the command would not have been propagated.
    options.words.retain(|word| !word.eq_ignore_ascii_case(b"NX") && !word.eq_ignore_ascii_case(b"XX"));
    Ok(options.finish(OwnedArgs::new([name, &args[1]]), Some(b"PXAT")))
}
