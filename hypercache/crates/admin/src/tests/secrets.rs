use hypercache_command::spec::Secrets;
use hypercache_command::table::table;
use hypercache_resp::OwnedArgs;

fn shown(line: &str) -> String {
    let args = OwnedArgs::new(line.split(' '));
    let parts: Vec<_> = table().resolve(args.view()).spec.secrets.redact(args.view()).collect();
    String::from_utf8(parts.join(&b' ')).unwrap().replace("(redacted)", "#")
}

#[test]
fn secrets_are_redacted_in_every_position() {
    for (line, expected) in [
        ("auth s3cret", "auth #"),
        ("HELLO 3 AUTH eve s3cret SETNAME x", "HELLO 3 AUTH # # SETNAME x"),
        ("HELLO 3 SETNAME auth AUTH eve s3cret", "HELLO 3 SETNAME auth # # #"),
        ("hello 3 auth", "hello 3 auth"),
        ("MIGRATE h 1 k 0 9 AUTH s3cret COPY", "MIGRATE h 1 k 0 9 AUTH # COPY"),
        ("MIGRATE h 1 k 0 9 AUTH2 eve s3cret", "MIGRATE h 1 k 0 9 AUTH2 # #"),
        ("CONFIG SET maxmemory 1 RequirePass s3cret hz 5", "CONFIG SET maxmemory 1 RequirePass # hz 5"),
        ("CONFIG SET primaryauth s3cret tls-key-file-pass x", "CONFIG SET primaryauth # tls-key-file-pass #"),
        ("CONFIG SET unknown s3cret lfu-log-factor 7", "CONFIG SET unknown # lfu-log-factor 7"),
        ("CONFIG SET requirepass not in quotes", "CONFIG SET requirepass # # #"),
        ("CONFIG SET requirepass", "CONFIG SET requirepass"),
        ("CONFIG SETT requirepass s3cret", "CONFIG SETT # #"),
        ("AUHT s3cret", "AUHT #"),
        ("ACL DRYRUN eve AUTH s3cret", "ACL DRYRUN eve AUTH #"),
        ("COMMAND GETKEYS COMMAND GETKEYS AUTH s3cret", "COMMAND GETKEYS COMMAND # # #"),
        ("ACL DRYRUN", "ACL DRYRUN"),
        ("SET AUTH value", "SET AUTH value"),
    ] {
        assert_eq!(shown(line), expected);
    }
}

#[test]
fn every_command_that_takes_a_password_or_another_command_declares_its_secrets() {
    for command in table().all() {
        let mut words = command.spec.syntax.split(|it: char| !it.is_ascii_alphabetic());
        let is_sensitive =
            words.any(|word| ["password", "token", "secret", "rule", "command"].contains(&word));
        let is_exempt =
            ["COMMAND|DOCS", "COMMAND|INFO", "LATENCY|HISTOGRAM", "REPLAPPLY"].contains(&&*command.name);
        assert!(!is_sensitive || is_exempt || !matches!(command.spec.secrets, Secrets::None), "{command:?}");
    }
}
