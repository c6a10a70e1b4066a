//! Fuzzes the request parser.

use hypercache_resp::request::{Limits, Parser};

use crate::source::Source;

const LIMITS: Limits = Limits { bulk_bytes: 4096, arguments: 1000, inline_bytes: 1024, authenticated: true };

/// Feeds `input` to a parser in chunks. Returns the commands, and the error that stopped it.
fn parsed(
    input: &[u8],
    limits: &Limits,
    mut chunk_size: impl FnMut() -> usize,
) -> (Vec<Vec<Vec<u8>>>, Option<String>) {
    let (mut parser, mut buffer, mut commands) = (Parser::default(), Vec::new(), Vec::new());
    let mut rest = input;
    loop {
        match parser.advance(&buffer, limits) {
            Ok(true) => {
                let args = parser.args(&buffer);
                assert!(!args.is_empty(), "a command has a name");
                assert!(
                    args.len() <= limits.arguments.max(limits.inline_bytes),
                    "more arguments than allowed"
                );
                commands.push(args.iter().map(<[u8]>::to_vec).collect());
                continue;
            }
            Ok(false) => {}
            Err(error) => return (commands, Some(error.to_string())),
        }
        let used = parser.take_consumed();
        buffer.drain(..used);
        let wanted = parser.partial_argument(&buffer).map_or(0, |argument| argument.end);
        assert!(
            wanted <= buffer.len() + limits.bulk_bytes + 64 * 1024,
            "the parser waits for more than the argument size limit"
        );
        if rest.is_empty() {
            return (commands, None);
        }
        let (now, later) = rest.split_at(chunk_size().clamp(1, rest.len()));
        buffer.extend_from_slice(now);
        rest = later;
    }
}

/// Checks that chunk boundaries do not affect the commands, and that their arguments are no larger than the input.
pub fn run(data: &[u8]) {
    let mut source = Source::new(data);
    let limits = Limits { authenticated: !source.byte().is_multiple_of(4), ..LIMITS };
    let sizes = source.bytes(4);
    let input = source.bytes(usize::MAX);
    let unchunked = parsed(input, &limits, || usize::MAX);
    let total: usize = unchunked.0.iter().flatten().map(Vec::len).sum();
    assert!(total <= input.len(), "{total} bytes of arguments from {} bytes", input.len());
    let mut turn = sizes.iter().cycle();
    let chunked = parsed(input, &limits, || turn.next().map_or(1, |size| usize::from(*size)));
    assert_eq!(unchunked, chunked, "the result depends on the chunk boundaries");
}
