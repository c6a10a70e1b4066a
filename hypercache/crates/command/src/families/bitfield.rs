//! `BITFIELD`: integers of any width inside a string.

use hypercache_data::value::bits;
use hypercache_data::value::string::{BYTES_MAX, StrRef};
use hypercache_resp::{Args, Cursor, ReplyWriter};
use smallvec::SmallVec;

use crate::args::integer_in;
use crate::context::EventClass;
use crate::families::bit::{BAD_OFFSET, bit_offset, bytes_with, growth};
use crate::spec::{Access, Flags, Group, Spec, Usage, has_option};
use crate::{Context, Outcome, ReplyError, error};

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    Spec::write("BITFIELD", -2, Group::Bitmap, bitfield)
        .with(Flags::DENYOOM)
        .access(Access::READ_UPDATE.or_less(access))
        .usage(Usage::Count)
        .doc(
            "3.2.0",
            "Performs arbitrary bitfield integer operations on strings.",
            "key [<GET encoding offset | [OVERFLOW <WRAP | SAT | FAIL>] \
         <SET encoding offset value | INCRBY encoding offset increment>> \
         [<GET encoding offset | [OVERFLOW <WRAP | SAT | FAIL>] \
         <SET encoding offset value | INCRBY encoding offset increment>> ...]]",
            "O(1) for each subcommand",
        ),
    Spec::read("BITFIELD_RO", -2, Group::Bitmap, bitfield_ro).with(Flags::FAST).on_replicas().doc(
        "6.0.0",
        "Performs arbitrary read-only bitfield integer operations on strings.",
        "key [GET encoding offset [GET encoding offset ...]]",
        "O(1) for each subcommand",
    ),
];

fn access(args: Args<'_>) -> Access {
    if has_option(args.from(2), &["SET", "INCRBY"]) { Access::READ_UPDATE } else { Access::READ }
}

const BAD_ENCODING: ReplyError = ReplyError::err(
    "Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.",
);

/// An integer inside a string.
#[derive(Clone, Copy)]
struct Field {
    offset: u64,
    width: u32,
    signed: bool,
}

/// How to handle a value that does not fit its field.
#[derive(Clone, Copy)]
enum Overflow {
    Wrap,
    Saturate,
    Fail,
}

#[derive(Clone, Copy)]
enum Operation {
    Get,
    Set(i64, Overflow),
    Add(i64, Overflow),
}

impl Field {
    fn parse(encoding: &[u8], offset: &[u8]) -> Result<Self, ReplyError> {
        let (signed, width) = match encoding {
            [b'i', width @ ..] => (true, width),
            [b'u', width @ ..] => (false, width),
            _ => return Err(BAD_ENCODING),
        };
        let widest = if signed { 64 } else { 63 };
        let width = integer_in(width, 1_u32..=widest).ok_or(BAD_ENCODING)?;
        // `#3` is the field at index 3 in an array of fields of this width.
        let offset = match offset {
            [b'#', index @ ..] => {
                bit_offset(index)?.checked_mul(width.into()).filter(|offset| offset / 8 < BYTES_MAX as u64)
            }
            offset => Some(bit_offset(offset)?),
        };
        Ok(Self { offset: offset.ok_or(BAD_OFFSET)?, width, signed })
    }

    fn last_bit(self) -> u64 {
        self.offset + u64::from(self.width) - 1
    }

    fn read(self, bytes: &[u8]) -> i128 {
        self.interpret(bits::field(bytes, self.offset, self.width))
    }

    fn interpret(self, raw: u64) -> i128 {
        let unused = 64 - self.width;
        if self.signed { i128::from((raw << unused).cast_signed() >> unused) } else { i128::from(raw) }
    }

    /// Fits `number` into the field. Returns `None` on overflow with `FAIL`.
    fn fit(self, number: i128, overflow: Overflow) -> Option<i128> {
        let (least, most) = if self.signed {
            (-(1_i128 << (self.width - 1)), (1_i128 << (self.width - 1)) - 1)
        } else {
            (0, (1_i128 << self.width) - 1)
        };
        if (least..=most).contains(&number) {
            return Some(number);
        }
        match overflow {
            Overflow::Wrap => Some(self.interpret(number as u64 & (u64::MAX >> (64 - self.width)))),
            Overflow::Saturate => Some(number.clamp(least, most)),
            Overflow::Fail => None,
        }
    }

    /// Applies one operation to the value `old`. Returns the reply and the value to write, which is `None`
    /// for a read or a failed write.
    fn work_out(self, old: i128, operation: Operation) -> (Option<i128>, Option<i128>) {
        let (new, overflow) = match operation {
            Operation::Get => return (Some(old), None),
            Operation::Set(value, overflow) if self.signed => (i128::from(value), overflow),
            // For an unsigned field, Redis reinterprets a negative number as unsigned.
            Operation::Set(value, overflow) => (i128::from(value.cast_unsigned()), overflow),
            Operation::Add(amount, overflow) => (old + i128::from(amount), overflow),
        };
        let new = self.fit(new, overflow);
        let set = matches!(operation, Operation::Set(..));
        (if set { new.and(Some(old)) } else { new }, new)
    }

    /// Applies one operation to `bytes`, which must contain the field unless it is only read. Returns the
    /// reply, and whether the field changed.
    fn apply(self, bytes: &mut [u8], operation: Operation) -> (Option<i128>, bool) {
        let old = self.read(bytes);
        let (answer, written) = self.work_out(old, operation);
        if let Some(new) = written {
            bits::set_field(bytes, self.offset, self.width, new as u64);
        }
        (answer, written.is_some_and(|new| new != old))
    }
}

type Operations = SmallVec<(Field, Operation), 4>;

fn parse(args: Args<'_>, read_only: bool) -> Result<Operations, ReplyError> {
    let (mut operations, mut overflow) = (Operations::new(), Overflow::Wrap);
    let mut cursor = Cursor::at(args, 2);
    while cursor.remaining() > 0 {
        if cursor.remaining() > 2 && cursor.word("GET") {
            operations.push((Field::parse(cursor.required()?, cursor.required()?)?, Operation::Get));
        } else if cursor.remaining() > 3
            && let Some(is_set) = cursor.one_of([("SET", true), ("INCRBY", false)])
        {
            let field = Field::parse(cursor.required()?, cursor.required()?)?;
            if read_only {
                return Err(ReplyError::err("BITFIELD_RO only supports the GET subcommand"));
            }
            if field.last_bit() / 8 >= BYTES_MAX as u64 {
                return Err(BAD_OFFSET);
            }
            let operation = if is_set { Operation::Set } else { Operation::Add };
            operations.push((field, operation(cursor.integer()?, overflow)));
        } else if cursor.remaining() > 1 && cursor.word("OVERFLOW") {
            let words = [("WRAP", Overflow::Wrap), ("SAT", Overflow::Saturate), ("FAIL", Overflow::Fail)];
            overflow = cursor.one_of(words).ok_or(ReplyError::err("Invalid OVERFLOW type specified"))?;
        } else {
            return Err(error::SYNTAX);
        }
    }
    Ok(operations)
}

fn bitfield(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let operations = parse(args, false)?;
    let written = operations.iter().filter(|(_, operation)| !matches!(operation, Operation::Get));
    let Some(last) = written.map(|(field, _)| field.last_bit()).max() else {
        return read(cx, &args[1], &operations, reply);
    };
    if let Some(answers) = unchanged(cx, &args[1], &operations, last)? {
        // Nothing would change, so watchers of the key are not invalidated.
        answer(&answers, reply);
        return Ok(());
    }
    let growth = growth(cx.peek_string(&args[1])?, last);
    let growth = cx.bytes_to_patch(&args[1], (last / 8) as usize + 1, growth);
    let _reserved = cx.memory().data(&args[1], growth)?;
    let ranges =
        operations.iter().map(|(field, _)| (field.offset / 8) as usize..(field.last_bit() / 8) as usize + 1);
    let (grown, answers) = cx.patch_string(&args[1], ranges, |string| {
        let before = string.len();
        let bytes = bytes_with(string, last);
        let grown = bytes.len() > before;
        (
            grown,
            operations.iter().map(|(field, operation)| field.apply(bytes, *operation)).collect::<Vec<_>>(),
        )
    })?;
    // If the string grew, every write operation counts as a change. Otherwise only those that changed a value
    // do.
    let changes = operations
        .iter()
        .zip(&answers)
        .filter(|((_, operation), (_, changed))| *changed || grown && !matches!(operation, Operation::Get));
    let changes = changes.count();
    cx.changed(changes.saturating_sub(1));
    if changes > 0 {
        cx.notify(EventClass::String, "setbit", &args[1]);
    }
    answer(&answers.into_iter().map(|(answer, _)| answer).collect::<Vec<_>>(), reply);
    Ok(())
}

/// The replies, if the string already includes the bit `last` and no operation would change it.
fn unchanged(
    cx: &mut Context<'_>,
    key: &[u8],
    operations: &Operations,
    last: u64,
) -> Result<Option<Vec<Option<i128>>>, ReplyError> {
    let Some(bytes) = cx.peek_string(key)?.map(StrRef::bytes) else { return Ok(None) };
    if last / 8 >= bytes.len() as u64 {
        return Ok(None);
    }
    let outcomes = operations.iter().map(|(field, operation)| {
        let old = field.read(&bytes);
        let (answer, written) = field.work_out(old, *operation);
        written.is_none_or(|new| new == old).then_some(answer)
    });
    Ok(outcomes.collect())
}

fn answer(answers: &[Option<i128>], reply: &mut ReplyWriter) {
    reply.array(answers.len());
    for answer in answers {
        reply.optional(*answer, |reply, number| reply.integer(number as i64));
    }
}

fn bitfield_ro(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let operations = parse(args, true)?;
    read(cx, &args[1], &operations, reply)
}

fn read(cx: &mut Context<'_>, key: &[u8], operations: &Operations, reply: &mut ReplyWriter) -> Outcome {
    let bytes = cx.read_string(key)?.map(StrRef::bytes).unwrap_or_default();
    reply.array(operations.len());
    for (field, _) in operations {
        reply.integer(field.read(&bytes) as i64);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::test_bench::Bench;

    const BAD_ENCODING: &str =
        "-ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.";
    const BAD_OFFSET: &str = "-ERR bit offset is not an integer or out of range";

    #[test]
    fn fields_are_read_and_written() {
        let mut bench = Bench::new();
        bench.table(&[
            ("BITFIELD a", "*0"),
            ("BITFIELD a INCRBY i5 100 1 GET u4 0", "*2 :1 :0"),
            ("STRLEN a", ":14"),
            ("BITFIELD a SET i8 #1 -2 GET u8 #1 GET i8 8", "*3 :0 :254 :-2"),
            ("BITFIELD_RO a GET u8 8 GET u16 4000", "*2 :254 :0"),
            ("BITFIELD m SET i64 0 -1 INCRBY i64 0 -9223372036854775807", "*2 :0 :-9223372036854775808"),
            ("BITFIELD m GET u63 1", "*1 :0"),
            ("BITFIELD none GET u8 0", "*1 :0"),
            ("EXISTS none", ":0"),
        ]);
        bench.no_string("o");
        bench.table(&[
            ("BITFIELD o GET u8 0", Bench::WRONG_TYPE),
            ("BITFIELD o SET u8 0 1", Bench::WRONG_TYPE),
            ("BITFIELD_RO o GET u8 0", Bench::WRONG_TYPE),
        ]);
    }

    #[test]
    fn only_actual_changes_are_counted() {
        let mut bench = Bench::new();
        for (line, changes) in [
            ("BITFIELD a SET i5 0 0", 1),
            ("BITFIELD a SET i5 0 0 GET i5 0", 0),
            ("BITFIELD a SET i5 0 1 SET i5 0 1 SET i5 0 0", 2),
            ("BITFIELD a SET i5 90 0", 1),
            ("BITFIELD a SET i5 0 0 SET i5 200 0", 2),
            ("BITFIELD a OVERFLOW FAIL INCRBY u8 0 -1", 0),
        ] {
            assert_eq!(bench.effects(line).changes, changes, "{line}");
        }
    }

    #[test]
    fn overflow_wraps_saturates_or_fails() {
        Bench::new().table(&[
            ("BITFIELD a SET u8 0 255 INCRBY u8 0 2", "*2 :0 :1"),
            ("BITFIELD a OVERFLOW SAT INCRBY u8 0 1000 INCRBY u8 0 -1000", "*2 :255 :0"),
            ("BITFIELD a OVERFLOW FAIL INCRBY u8 0 -1 GET u8 0", "*2 $-1 :0"),
            ("BITFIELD a SET i8 0 200 GET i8 0", "*2 :0 :-56"),
            ("BITFIELD a OVERFLOW sat SET i8 0 -200 GET i8 0", "*2 :-56 :-128"),
            ("BITFIELD a SET u8 0 0 OVERFLOW SAT SET u8 0 -1 GET u8 0", "*3 :128 :0 :255"),
            ("BITFIELD a OVERFLOW FAIL SET i8 0 127 INCRBY i8 0 1", "*2 :-1 $-1"),
            ("BITFIELD a OVERFLOW WRAP INCRBY i8 0 1", "*1 :-128"),
        ]);
    }

    #[test]
    fn invalid_arguments_are_rejected() {
        let mut bench = Bench::new();
        for (line, error) in [
            ("BITFIELD a GET u64 0", BAD_ENCODING),
            ("BITFIELD a GET i65 0", BAD_ENCODING),
            ("BITFIELD a GET i0 0", BAD_ENCODING),
            ("BITFIELD a GET x8 0", BAD_ENCODING),
            ("BITFIELD a GET i 0", BAD_ENCODING),
            ("BITFIELD a GET i8 -1", BAD_OFFSET),
            ("BITFIELD a GET i8 #", BAD_OFFSET),
            ("BITFIELD a GET i8 #536870912", BAD_OFFSET),
            ("BITFIELD a SET i8 4294967289 1", BAD_OFFSET),
            ("BITFIELD a GET i8", "-ERR syntax error"),
            ("BITFIELD a SET i8 0", "-ERR syntax error"),
            ("BITFIELD a SET i8 0 x", "-ERR value is not an integer or out of range"),
            ("BITFIELD a OVERFLOW", "-ERR syntax error"),
            ("BITFIELD a OVERFLOW NONE", "-ERR Invalid OVERFLOW type specified"),
            ("BITFIELD_RO a SET i8 0 1", "-ERR BITFIELD_RO only supports the GET subcommand"),
        ] {
            bench.table(&[(line, error)]);
        }
        bench.table(&[("EXISTS a", ":0")]);
    }
}
