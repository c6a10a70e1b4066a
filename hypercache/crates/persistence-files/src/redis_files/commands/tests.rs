use proptest::prelude::*;

use super::*;

fn commands(bytes: &[u8]) -> Commands<&[u8]> {
    Commands::new(Window::new(bytes))
}

/// Encodes space-separated words as a RESP request.
fn wire(line: &str) -> String {
    let words = line.split(' ');
    let head = format!("*{}\r\n", words.clone().count());
    head + &words.map(|word| format!("${}\r\n{word}\r\n", word.len())).collect::<String>()
}

fn command(database: u32, written: Option<u64>, line: &str) -> Command {
    Command { database, written, args: OwnedArgs::new(line.split(' ')) }
}

/// An AOF as Redis 7.0 writes it with `aof-timestamp-enabled yes`. One transaction spans two databases.
fn file() -> (Vec<u8>, Vec<Step>) {
    let lines =
        ["SELECT 2", "SET a 1", "MULTI", "SET b 2", "SELECT 1", "INCR c", "EXEC", "multi", "exec", "DEL d"];
    let mut bytes = b"#TS:1797523242\r\n".to_vec();
    lines.iter().for_each(|line| bytes.extend_from_slice(wire(line).as_bytes()));
    bytes.extend_from_slice(b"#TS:1797523244\r\n#other\r\n");
    bytes.extend_from_slice(wire("FLUSHALL").as_bytes());
    let (early, late) = (Some(1_797_523_242), Some(1_797_523_244));
    let steps = vec![
        Step::Command(command(2, early, "SET a 1")),
        Step::Transaction(vec![command(2, early, "SET b 2"), command(1, early, "INCR c")]),
        Step::Command(command(1, early, "DEL d")),
        Step::Command(command(1, late, "FLUSHALL")),
    ];
    (bytes, steps)
}

#[test]
fn commands_carry_their_database_and_transactions_are_grouped() {
    let (bytes, steps) = file();
    let mut commands = commands(&bytes);
    for step in steps {
        assert_eq!(commands.next_step().unwrap(), Some(step));
    }
    assert!(commands.next_step().unwrap().is_none());
    assert_eq!(commands.valid_bytes(), bytes.len() as u64);
}

#[test]
fn truncation_is_not_reported_as_corruption() {
    let (bytes, steps) = file();
    for cut in 0..bytes.len() {
        let mut commands = commands(&bytes[..cut]);
        let mut steps = steps.iter();
        loop {
            match commands.next_step() {
                Ok(Some(step)) => assert_eq!(Some(&step), steps.next(), "{cut}"),
                Ok(None) => break assert_eq!(commands.valid_bytes(), cut as u64),
                Err(Fault::CutOff { end }) => {
                    assert_eq!(end, cut as u64);
                    assert!(commands.valid_bytes() < end);
                    let valid_bytes = &bytes[..commands.valid_bytes() as usize];
                    assert!(valid_bytes.is_empty() || valid_bytes.ends_with(b"\r\n"), "{cut}");
                    break;
                }
                Err(fault) => panic!("cut at {cut}: {fault:?}"),
            }
        }
    }
    // No command of an unfinished transaction is returned.
    let open = [wire("SET a 1"), wire("MULTI"), wire("SET b 2")].concat();
    let mut commands = commands(open.as_bytes());
    assert!(matches!(commands.next_step(), Ok(Some(Step::Command(_)))));
    assert!(matches!(commands.next_step(), Err(Fault::CutOff { .. })));
    assert_eq!(commands.valid_bytes(), wire("SET a 1").len() as u64);
}

#[test]
fn corruption_is_reported() {
    let good = wire("SET a 1");
    let long = format!("*1\r\n$1{}", "0".repeat(2000));
    for (bad, expected) in [
        ("PING\r\n", NO_COMMAND),
        ("\0\0\0\0", NO_COMMAND),
        ("*0\r\n", NO_COMMAND),
        ("*-1\r\n", NO_COMMAND),
        ("*x\r\n", NO_COMMAND),
        ("*1\r\n:4\r\n", NO_ARGUMENT),
        ("*1\r\n$-1\r\n", NO_ARGUMENT),
        ("*1\r\n$4\r\nPINGxx", NO_ARGUMENT),
        ("*1\r\n$536870913\r\n", TOO_LONG),
        ("*1\n", "invalid line terminator"),
        (&long, "unterminated line"),
        ("#TS:x\r\n", "malformed timestamp"),
        (&wire("SELECT x"), "SELECT has no valid database number"),
        (&wire("SELECT"), "SELECT has no valid database number"),
        (&wire("EXEC"), "EXEC without MULTI"),
        (&[wire("MULTI"), wire("MULTI")].concat(), "nested MULTI"),
    ] {
        let bytes = [&good, bad].concat();
        let mut commands = commands(bytes.as_bytes());
        assert!(matches!(commands.next_step(), Ok(Some(_))));
        let fault = commands.next_step();
        assert!(matches!(fault, Err(Fault::Damaged(reason)) if reason == expected), "{bad:?}: {fault:?}");
        assert_eq!(commands.valid_bytes(), good.len() as u64, "{bad:?}");
    }
}

proptest! {
    #[test]
    fn arbitrary_arguments_round_trip(
        lines in prop::collection::vec(prop::collection::vec(prop::collection::vec(any::<u8>(), 0..30), 0..6), 0..20),
    ) {
        let mut bytes = Vec::new();
        for words in &lines {
            bytes.extend_from_slice(format!("*{}\r\n$1\r\nx\r\n", words.len() + 1).as_bytes());
            for word in words {
                bytes.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
                bytes.extend_from_slice(word);
                bytes.extend_from_slice(b"\r\n");
            }
        }
        let mut commands = commands(&bytes);
        for words in lines {
            let Some(Step::Command(command)) = commands.next_step().unwrap() else { panic!("a command is missing") };
            prop_assert!(command.args.view().from(1).iter().eq(words.iter().map(Vec::as_slice)));
        }
        prop_assert!(commands.next_step().unwrap().is_none());
    }
}
