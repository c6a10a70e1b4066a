mod edits;
mod paths;

use super::*;
use crate::value::split_mix;

/// Generates values and paths from a seed.
pub struct Random(pub u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        split_mix::next(&mut self.0) as usize % bound
    }

    fn pick<'a>(&mut self, choices: &[&'a str]) -> &'a str {
        choices[self.below(choices.len())]
    }

    /// JSON text whose member names are sorted.
    pub fn value(&mut self, depth: usize) -> String {
        let width = if self.below(10) == 0 { 24 } else { self.below(4) };
        match self.below(if depth == 0 { 3 } else { 9 }) {
            0 => self.below(5).to_string(),
            1 => self.pick(&["null", "true", "false", "-7", "0.1", "1e300", "-2.5e-9"]).to_owned(),
            2 => format!("\"{}\"", self.pick(&["x", "é", r"\n", r"\u001f", r#"\"\\"#]).repeat(width)),
            3..6 => format!("[{}]", (0..width).map(|_| self.value(depth - 1)).collect::<Vec<_>>().join(",")),
            _ => {
                let members = ('a'..).take(width).map(|name| format!("\"{name}\":{}", self.value(depth - 1)));
                format!("{{{}}}", members.collect::<Vec<_>>().join(","))
            }
        }
    }

    fn path(&mut self) -> String {
        let segments = [
            ".a",
            ".b",
            "['t']",
            "[0]",
            "[-1]",
            ".*",
            "..a",
            "..*",
            "[1:]",
            "[::2]",
            "[-2::-3]",
            "[2,0,0]",
            "[?@.a]",
            "[?@>1&&@<4]",
        ];
        (0..=self.below(2)).fold("$".to_owned(), |path, _| path + self.pick(&segments))
    }
}

fn node(text: &str) -> Node {
    parse(text.as_bytes(), None).unwrap()
}

pub fn document(text: &str) -> Json {
    Json::new(node(text)).unwrap()
}

pub fn shown(node: &Node) -> String {
    String::from_utf8(node.to_json()).unwrap()
}

fn model(node: &Node) -> serde_json::Value {
    serde_json::from_slice(&node.to_json()).unwrap()
}

fn select<'d>(document: &'d Json, path: &str) -> Result<Matches<'d>, Error> {
    Path::parse(path.as_bytes())?.select(document, &mut Budget::new(|_| true))
}

#[test]
fn nodes_are_compact() {
    assert_eq!((size_of::<Node>(), size_of::<Option<(Text, Node)>>()), (16, 32));
    let bytes = ["1", r#""fourteen bytes""#, r#""fifteen bytes..""#, "[1,2]", r#"{"a":1}"#];
    assert_eq!(bytes.map(|text| node(text).heap_bytes()), [0, 0, 64, 96, 96]);
}

#[test]
fn text_round_trips_and_has_the_measured_length() {
    let mut random = Random(2);
    let layout = Layout { indent: b"  ", newline: b"\n", space: b" " };
    for _ in 0..300 {
        let text = random.value(3);
        let parsed = node(&text);
        assert_eq!((&shown(&parsed), parsed.text_bytes()), (&text, text.len()));
        assert!(parsed.heap_bytes() <= parse_bytes(text.as_bytes()), "{text}");
        let mut pretty = Vec::new();
        layout.print(&parsed, &mut |piece| pretty.extend_from_slice(piece));
        assert_eq!(layout.measure(&parsed), pretty.len());
        assert_eq!(parse(&pretty, None), Ok(parsed));
    }
}

#[test]
fn malformed_text_is_refused() {
    let too_deep = "[".repeat(NESTING_MAX + 1) + &"]".repeat(NESTING_MAX + 1);
    for text in [
        &b""[..],
        b"{",
        b"[1,]",
        b"1 2",
        b"{1:2}",
        b"NaN",
        b"1e999",
        b"\"\xff\"",
        br#""\ud800""#,
        too_deep.as_bytes(),
    ] {
        assert!(matches!(parse(text, None), Err(Error::Syntax(_))), "{}", text.escape_ascii());
    }
}

#[test]
fn arrays_are_rounded_to_a_precision() {
    let rounded =
        |text: &str, name: &[u8]| parse(text.as_bytes(), Precision::named(name)).map(|node| shown(&node));
    let text = "[0,0.3,-1.23456789012,1e-30]";
    assert_eq!(rounded(text, b"bf16").unwrap(), "[0.0,0.3,-1.234,1e-30]");
    assert_eq!(rounded(text, b"FP16").unwrap(), "[0.0,0.3,-1.234,0.0]");
    assert_eq!(rounded(text, b"FP32").unwrap(), "[0.0,0.3,-1.2345679,1e-30]");
    assert_eq!(rounded(text, b"FP64").unwrap(), "[0.0,0.3,-1.23456789012,1e-30]");
    assert_eq!(rounded("[65519]", b"FP16").unwrap(), "[65500.0]");
    assert!(rounded("[65520]", b"FP16").is_err());
}
