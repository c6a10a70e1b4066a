//! `MEMORY USAGE`, the one `MEMORY` subcommand that works on data.

use hypercache_resp::{Args, Cursor, ReplyWriter};

use crate::spec::{Access, Group, Keys, Spec};
use crate::{Context, Outcome, error};

/// The entry, which `admin::memory` lists among its subcommands.
pub const USAGE: Spec =
    Spec::read("USAGE", -3, Group::Server, usage).keys(Keys::SECOND).access(Access::METADATA).doc(
        "4.0.0",
        "Estimates the memory usage of a key. SAMPLES has no effect, because sizes are tracked.",
        "key [SAMPLES count]",
        "O(1)",
    );

/// The hash table's bytes per entry: a pointer, and the entry's share of the segment's directory.
const TABLE_SHARE: usize = 2 * size_of::<usize>();

fn usage(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let mut cursor = Cursor::at(args, 3);
    while cursor.remaining() > 0 {
        if !cursor.word("SAMPLES") || cursor.integer()? < 0 {
            return Err(error::SYNTAX);
        }
    }
    reply.optional(cx.peek(&args[2]), |reply, entry| reply.count(entry.footprint() + TABLE_SHARE));
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::test_bench::Bench;

    fn usage(bench: &mut Bench, key: &str) -> usize {
        let reply = bench.run_line(&format!("MEMORY USAGE {key}"));
        reply.trim_start_matches(':').trim_end().parse().unwrap_or_else(|_| panic!("{reply}"))
    }

    #[test]
    fn usage_grows_with_the_value_and_needs_no_samples() {
        let mut bench = Bench::new();
        bench.table(&[
            ("SET a 1", "+OK"),
            ("MEMORY USAGE none", "$-1"),
            ("MEMORY USAGE a SAMPLES -1", "-ERR syntax error"),
            ("MEMORY USAGE a SAMPLES", "-ERR syntax error"),
            ("MEMORY USAGE a SAMPLES x", "-ERR value is not an integer or out of range"),
            ("MEMORY USAGE a MORE 1", "-ERR syntax error"),
            ("SETRANGE b 99999 x", ":100000"),
        ]);
        let small = usage(&mut bench, "a");
        assert!((40..200).contains(&small), "{small}");
        assert!((100_000..200_000).contains(&usage(&mut bench, "b SAMPLES 0")));
    }
}
