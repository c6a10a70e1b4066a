//! Converts JSON log lines to readable ones, on the thread that writes standard output.

use std::collections::BTreeMap;
use std::fmt;
use std::io::IsTerminal as _;
use std::time::{Duration, Instant, SystemTime};

use hypercache_config::{Log, LogFormat};
use serde::Deserializer as _;
use serde::de::{MapAccess, Visitor};
use serde_json::Value;

/// A terminal shows this many lines of one kind per window, apart from debug lines.
const LINES_MAX: u64 = 10;
const WINDOW: Duration = Duration::from_secs(30);
/// A longer message or value is truncated.
const TEXT_BYTES_MAX: usize = 1000;

/// Fields that start the line, are the same in every line, or serve only to index it.
const OMITTED: &str = "@timestamp log.level message ecs.version service.name service.version service.node.name \
                       process.pid event.dataset event.kind event.category event.type event.action event.outcome \
                       event.sequence trace.id span.id";

/// Whether standard output is a terminal that gets text.
pub fn is_for_people(log: &Log) -> bool {
    log.format != LogFormat::Json && std::io::stdout().is_terminal()
}

pub(super) struct TextFormat {
    on_terminal: bool,
    /// By level and `event.action`, when the window began and how many lines it has had.
    windows: BTreeMap<(String, String), (Instant, u64)>,
}

impl TextFormat {
    pub(super) fn new(on_terminal: bool) -> Self {
        Self { on_terminal, windows: BTreeMap::new() }
    }

    /// Converts whole lines.
    pub(super) fn convert(&mut self, json: &[u8], now: Instant) -> String {
        let mut text = self.summaries(now);
        for line in json.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
            let Ok(fields) = serde_json::Deserializer::from_slice(line).deserialize_map(Fields::default())
            else {
                text += &format!("{}\n", escaped(&String::from_utf8_lossy(line)));
                continue;
            };
            if fields.text("event.action") == "node-stopped" {
                text += &self.summaries(now + WINDOW);
            }
            if self.shows(&fields, now) {
                text += &format!("{fields}\n");
            }
        }
        text
    }

    fn shows(&mut self, fields: &Fields, now: Instant) -> bool {
        if !self.on_terminal || matches!(fields.text("log.level"), "DEBUG" | "TRACE") {
            return true;
        }
        let kind = match fields.text("event.action") {
            // The process ends by printing the same error.
            "node-start-failed" => return false,
            "operation-failed" if fields.text("hypercache.operation") == "node.start" => return false,
            "library-logged" => fields.text("log.logger"),
            action => action,
        };
        let key = (fields.text("log.level").to_owned(), kind.to_owned());
        let (_, lines) = self.windows.entry(key).or_insert((now, 0));
        *lines += 1;
        *lines <= LINES_MAX
    }

    /// Ends the windows that are over. Returns a line for each that has left lines out.
    pub(super) fn summaries(&mut self, now: Instant) -> String {
        let ended = self.windows.extract_if(.., |_, (began, _)| now.duration_since(*began) >= WINDOW);
        let summary = |((level, kind), (_, lines)): ((String, String), (Instant, u64))| {
            let (time, more) = (humantime::format_rfc3339_millis(SystemTime::now()), lines - LINES_MAX);
            let noun = if more == 1 { "line" } else { "lines" };
            format!("{time} INFO  The terminal omitted {more} more {level} {noun} of {}\n", escaped(&kind))
        };
        ended.filter(|(_, (_, lines))| *lines > LINES_MAX).map(summary).collect()
    }
}

/// The fields of a line, in their order.
#[derive(Default)]
struct Fields(Vec<(String, Value)>);

impl<'de> Visitor<'de> for Fields {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a log line")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(field) = map.next_entry()? {
            self.0.push(field);
        }
        Ok(self)
    }
}

impl Fields {
    fn get(&self, name: &str) -> Option<&Value> {
        self.0.iter().find(|(known, _)| known == name).map(|(_, value)| value)
    }

    fn text(&self, name: &str) -> &str {
        self.get(name).and_then(Value::as_str).unwrap_or_default()
    }

    /// A field's name and value for people. None if it is omitted, or is the port of an address.
    fn readable<'a>(&self, name: &'a str, value: &Value) -> Option<(&'a str, String)> {
        let has_address = |side| self.get(&format!("{side}.address")).is_some();
        if OMITTED.split(' ').any(|it| it == name) || name.strip_suffix(".port").is_some_and(has_address) {
            return None;
        }
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        if let Some(side) = name.strip_suffix(".address")
            && let Some(port) = self.get(&format!("{side}.port"))
        {
            let host = if text.contains(':') { format!("[{text}]") } else { text };
            return Some((side, format!("{host}:{port}")));
        }
        let timed = if name == "event.duration" { Some("duration") } else { name.strip_suffix("_ns") };
        Some(match timed.zip(value.as_u64()) {
            Some((name, nanoseconds)) => (name, format!("{:.1?}", Duration::from_nanos(nanoseconds))),
            None => (name, text),
        })
    }
}

impl fmt::Display for Fields {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = self.text("@timestamp").trim_end_matches('Z');
        write!(f, "{time:.23}Z {:5} {}", self.text("log.level"), escaped(self.text("message")))?;
        for (name, text) in self.0.iter().filter_map(|(name, value)| self.readable(name, value)) {
            let (name, shown) = (name.strip_prefix("hypercache.").unwrap_or(name), escaped(&text));
            let quote = if text.is_empty() || shown.contains([' ', '=', '\\']) { "\"" } else { "" };
            write!(f, " {}={quote}{shown}{quote}", escaped(name))?;
        }
        Ok(())
    }
}

/// Escapes quotes and everything that is not printable, so that a client can neither forge a line nor control the
/// terminal.
fn escaped(text: &str) -> String {
    let end = text.floor_char_boundary(TEXT_BYTES_MAX);
    let quoted = format!("{:?}", &text[..end]);
    format!("{}{}", &quoted[1..quoted.len() - 1], if end < text.len() { "..." } else { "" })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(level: &str, message: &str, more: &str) -> String {
        let start = format!(r#""@timestamp":"2026-01-02T03:04:05.678901Z","log.level":"{level}""#);
        format!(r#"{{{start},"message":"{message}",{more},"process.pid":7}}"#) + "\n"
    }

    #[test]
    fn a_line_has_its_own_fields_in_their_order() {
        let fields = r#""hypercache.store":"a b","client.address":"::1","client.port":5,"event.duration":1250000000,
            "hypercache.queue_ns":1500,"hypercache.keys":3,"error.message":"""#;
        let json = line("WARN", "node's event", &fields.replace('\n', ""));
        assert_eq!(
            TextFormat::new(true).convert(json.as_bytes(), Instant::now()),
            "2026-01-02T03:04:05.678Z WARN  node's event store=\"a b\" client=[::1]:5 duration=1.2s queue=1.5µs \
             keys=3 error.message=\"\"\n"
        );
    }

    #[test]
    fn nothing_unprintable_reaches_the_terminal() {
        let hostile = r#"\u001b[2J\r\n\u0007\u007f\u009b\u202e\u2028\""#;
        let json = line("INFO", hostile, &format!(r#""{hostile}":"{hostile}","list":["{hostile}"]"#));
        let text = TextFormat::new(true).convert((json + "not JSON \x1b\n").as_bytes(), Instant::now());
        assert_eq!(text.lines().count(), 2, "{text}");
        assert!(text.bytes().all(|byte| byte == b'\n' || (b' '..=b'~').contains(&byte)), "{text:?}");
        assert_eq!(escaped(&"é".repeat(TEXT_BYTES_MAX)).len(), TEXT_BYTES_MAX + 3);
    }

    #[test]
    fn only_a_terminal_summarizes_repeated_lines() {
        let login = |user| line("INFO", &format!("User {user} logged in"), r#""event.action":"login""#);
        let flood =
            (0..100).map(login).collect::<String>() + &line("INFO", "Other", r#""event.action":"other""#);
        let (mut terminal, now) = (TextFormat::new(true), Instant::now());
        assert_eq!(terminal.convert(flood.as_bytes(), now).lines().count() as u64, LINES_MAX + 1);
        assert_eq!(terminal.summaries(now + WINDOW / 2), "");
        assert!(
            terminal
                .summaries(now + WINDOW)
                .ends_with("Z INFO  The terminal omitted 90 more INFO lines of login\n")
        );
        assert_eq!(terminal.convert(flood.as_bytes(), now + WINDOW).lines().count() as u64, LINES_MAX + 1);
        assert_eq!(
            terminal.convert(flood.replace("INFO", "DEBUG").as_bytes(), now + WINDOW).lines().count(),
            101
        );
        assert_eq!(TextFormat::new(false).convert(flood.as_bytes(), now).lines().count(), 101);
    }
}
