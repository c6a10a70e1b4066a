//! Sends a blocked command to a partition's next leader.

use std::time::Duration;

use hypercache_command::context::wait;
use hypercache_command::error::NotRun;
use hypercache_command::spec::{Flags, Timeout};
use hypercache_command::{Call, Command, ReplyError};
use hypercache_resp::{Args, Cursor, OwnedArgs};

/// Whether a command that ended its wait with this error has had no effect, and can be sent to the leader again.
pub fn can_resend(call: &Call<'_>, error: &ReplyError) -> bool {
    matches!(error.not_run(), Some(NotRun::LeaderChanging | NotRun::Unblocked))
        && !reads_from_stream_end(call.command, call.args)
}

/// Whether a command is a blocking `XREAD` with the ID `$` or `+`. If it were sent again, it would silently skip the
/// entries added meanwhile.
pub fn reads_from_stream_end(command: &Command, args: Args<'_>) -> bool {
    command.spec.timeout == Some(Timeout::BlockOption)
        && command.spec.flags.has(Flags::READONLY)
        && Timeout::BlockOption.position(args).is_some()
        && command.spec.keys.positions(args).last().is_some_and(|last| {
            let ids = args.from(last + 1);
            ids.iter().any(|id| id == b"$" || id == b"+")
        })
}

/// The command with `waited` taken off its timeout. None if it has no timeout.
pub fn with_remaining_timeout(command: &Command, args: Args<'_>, waited: Duration) -> Option<OwnedArgs> {
    let at = command.spec.timeout?.position(args)?;
    let in_millis = command.spec.timeout == Some(Timeout::BlockOption);
    let mut cursor = Cursor::at(args, at);
    let timeout = if in_millis { wait::milliseconds(&mut cursor) } else { wait::seconds(&mut cursor) };
    // Zero would mean no timeout.
    let left = timeout.ok()??.saturating_sub(waited).as_millis().max(1);
    let text = if in_millis { left.to_string() } else { format!("{}.{:03}", left / 1000, left % 1000) };
    let mut shortened = args.first(at).to_owned();
    shortened.push(text.as_bytes());
    shortened.extend(args.from(at + 1));
    Some(shortened)
}

#[cfg(test)]
mod tests {
    use hypercache_command::table::table;

    use super::*;

    #[test]
    fn every_blocking_command_is_resent_with_the_rest_of_its_timeout() {
        let cases = [
            ("BLPOP a b 5", Some("BLPOP a b 3.500")),
            ("BLPOP a 0", None),
            ("BLPOP a x", None),
            ("BRPOP a 1", Some("BRPOP a 0.001")),
            ("BLMOVE a b LEFT LEFT 2", Some("BLMOVE a b LEFT LEFT 0.500")),
            ("BRPOPLPUSH a b 2", Some("BRPOPLPUSH a b 0.500")),
            ("BLMPOP 2 1 a LEFT", Some("BLMPOP 0.500 1 a LEFT")),
            ("BZPOPMIN a 2", Some("BZPOPMIN a 0.500")),
            ("BZPOPMAX a 2", Some("BZPOPMAX a 0.500")),
            ("BZMPOP 2 1 a MIN", Some("BZMPOP 0.500 1 a MIN")),
            ("XREAD COUNT 1 block 2000 STREAMS a 0", Some("XREAD COUNT 1 block 500 STREAMS a 0")),
            ("XREAD STREAMS BLOCK 2000", None),
            (
                "XREADGROUP GROUP BLOCK 9 CLAIM 7 NOACK BLOCK 2000 STREAMS a >",
                Some("XREADGROUP GROUP BLOCK 9 CLAIM 7 NOACK BLOCK 500 STREAMS a >"),
            ),
        ];
        for (line, expected) in cases {
            let args = OwnedArgs::new(line.split(' '));
            let resent = with_remaining_timeout(
                table().resolve(args.view()),
                args.view(),
                Duration::from_millis(1500),
            );
            assert_eq!(resent, expected.map(|line| OwnedArgs::new(line.split(' '))), "{line}");
        }
        for command in table().all().iter().filter(|command| command.spec.flags.has(Flags::BLOCKING)) {
            let prefix = format!("{} ", command.name);
            assert!(cases.iter().any(|(line, _)| line.starts_with(&prefix)), "{prefix}has no case");
        }
    }

    #[test]
    fn only_a_blocked_read_from_the_end_of_a_stream_is_not_resent() {
        for (line, expected) in [
            ("XREAD BLOCK 0 STREAMS a b 0 $", true),
            ("XREAD BLOCK 0 STREAMS a +", true),
            ("XREAD BLOCK 0 STREAMS $ 0", false),
            ("XREAD STREAMS a $", false),
            ("BLPOP $ 0", false),
        ] {
            let args = OwnedArgs::new(line.split(' '));
            assert_eq!(reads_from_stream_end(table().resolve(args.view()), args.view()), expected, "{line}");
        }
    }
}
