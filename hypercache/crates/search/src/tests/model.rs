//! A brute-force model of documents and queries. It shares only the stemmer with the engine.

use std::ops::{Bound, RangeBounds};

use frostem::{Algorithm, Stemmer};
use hypercache_data::value::{glob, split_mix};

use super::*;

const WORDS: [&str; 12] =
    ["run", "runs", "Running", "runner", "cat", "cats", "Dog", "the", "of", "x_1", "a-b", "été"];
const STOP_WORDS: [&str; 2] = ["the", "of"];
const TAGS: [&str; 6] = ["red", "Red", "dark red", "re", "a-b", "the"];
/// The name, weight and stemming of each text field.
const TEXT_FIELDS: [(&str, f64, bool); 2] = [("t", 1.0, true), ("u", 2.5, false)];

pub fn definition(is_json: bool) -> String {
    let fields = [
        ("t", "TEXT SORTABLE"),
        ("u", "TEXT WEIGHT 2.5 NOSTEM"),
        ("g", "TAG"),
        ("n", "NUMERIC INDEXMISSING"),
        ("v", "VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2"),
    ];
    let fields = fields.map(|(name, kind)| match (is_json, name) {
        (false, _) => format!("{name} {kind}"),
        (true, "g" | "v") => format!("$.{name}[*] AS {name} {kind}"),
        (true, _) => format!("$.{name} AS {name} {kind}"),
    });
    format!("i ON {} SCHEMA {}", if is_json { "JSON" } else { "HASH" }, fields.join(" "))
}

pub struct Random(pub u64);

impl Random {
    pub fn below(&mut self, limit: usize) -> usize {
        (split_mix::next(&mut self.0) % limit as u64) as usize
    }

    pub fn pick<T: Copy>(&mut self, of: &[T]) -> T {
        of[self.below(of.len())]
    }

    fn list<T>(&mut self, min: usize, max: usize, mut make: impl FnMut(&mut Self) -> T) -> Vec<T> {
        (0..min + self.below(max - min + 1)).map(|_| make(self)).collect()
    }

    fn number(&mut self) -> f64 {
        (self.below(9) as f64 - 4.0) / 2.0
    }

    /// Small integers, so that distances are exact and often tied.
    pub fn point(&mut self) -> [f32; 2] {
        [self.below(5) as f32, self.below(5) as f32]
    }

    fn bound(&mut self) -> Bound<f64> {
        let number = self.number();
        self.pick(&[Bound::Unbounded, Bound::Included(number), Bound::Excluded(number)])
    }
}

#[derive(Debug, Clone)]
pub struct Record {
    /// For each text field, its values, each a list of words.
    texts: [Vec<Vec<&'static str>>; 2],
    tags: Vec<&'static str>,
    pub numbers: Vec<f64>,
    points: Vec<[f32; 2]>,
    /// Whether its number is not a number.
    pub is_broken: bool,
    is_json: bool,
}

impl Record {
    pub fn random(random: &mut Random, is_json: bool) -> Self {
        let values = if is_json { 2 } else { 1 };
        Self {
            texts: [(); 2]
                .map(|()| random.list(0, values, |random| random.list(1, 6, |random| random.pick(&WORDS)))),
            tags: random.list(0, 2, |random| random.pick(&TAGS)),
            numbers: random.list(0, values, Random::number),
            points: random.list(0, values, Random::point),
            is_broken: random.below(15) == 0,
            is_json,
        }
    }

    fn strings(&self, field: &str) -> Vec<String> {
        match field {
            "g" if self.is_json || self.tags.is_empty() => {
                self.tags.iter().map(|tag| (*tag).to_owned()).collect()
            }
            "g" => vec![self.tags.join(" , ")],
            _ => self.texts[usize::from(field == "u")]
                .iter()
                .map(|words| escape(&words.join("\t")).replace('\t', ", "))
                .collect(),
        }
    }

    pub fn sort_text(&self, field: &str) -> Option<String> {
        self.strings(field)
            .into_iter()
            .next()
            .map(|text| if field == "t" && !self.is_json { text.to_lowercase() } else { text })
    }

    pub fn value(&self) -> Value {
        let number =
            if self.is_broken { Some("x".to_owned()) } else { self.numbers.first().map(f64::to_string) };
        if self.is_json {
            let [t, u, g] = ["t", "u", "g"].map(|field| self.strings(field));
            let numbers = if self.is_broken { "\"x\"".to_owned() } else { format!("{:?}", self.numbers) };
            let n = number.map_or(String::new(), |_| format!(r#","n":{numbers}"#));
            return json_value(&format!(r#"{{"t":{t:?},"u":{u:?},"g":{g:?},"v":{:?}{n}}}"#, self.points));
        }
        let mut fields =
            ["t", "u", "g"].map(|field| (field, self.strings(field).pop().map(String::into_bytes))).to_vec();
        fields.extend([
            ("n", number.map(String::into_bytes)),
            ("v", self.points.first().map(|point| blob(point))),
        ]);
        hash(fields.iter().filter_map(|(name, value)| Some((*name, value.as_deref()?))))
    }

    pub fn distance(&self, to: [f32; 2]) -> Option<f64> {
        self.points
            .iter()
            .map(|[x, y]| (x - to[0]).powi(2) + (y - to[1]).powi(2))
            .min_by(f32::total_cmp)
            .map(f64::from)
    }

    /// The weighted number of words in `fields` that are one of `words`.
    fn frequency(&self, fields: &[usize], words: &[&str]) -> f64 {
        let count = |at: usize| self.texts[at].iter().flatten().filter(|word| words.contains(word)).count();
        fields.iter().map(|at| TEXT_FIELDS[*at].1 * count(*at) as f64).sum()
    }
}

fn escape(text: &str) -> String {
    text.replace('-', r"\-").replace(' ', r"\ ")
}

fn indexed_words() -> impl Iterator<Item = &'static str> {
    WORDS.into_iter().filter(|word| !STOP_WORDS.contains(word))
}

fn stem(word: &str) -> String {
    Stemmer::new(Algorithm::English).stem(&word.to_lowercase()).into_owned()
}

fn edits(left: &[char], right: &[char]) -> usize {
    let ([a, left_rest @ ..], [b, right_rest @ ..]) = (left, right) else { return left.len() + right.len() };
    if a == b {
        return edits(left_rest, right_rest);
    }
    1 + edits(left_rest, right_rest).min(edits(left, right_rest)).min(edits(left_rest, right))
}

/// The words that count as one term, and the fields in which they do.
type Term = (Vec<&'static str>, &'static [usize]);

#[derive(Debug)]
pub enum Node {
    All,
    And(Vec<Node>),
    Or(Vec<Node>),
    Not(Box<Node>),
    Optional(Box<Node>),
    Doubled(Box<Node>),
    /// The fields, the syntax, the terms, and whether those must be consecutive.
    Text(&'static [usize], String, Vec<Term>, bool),
    Tags(Vec<&'static str>),
    Range(Bound<f64>, Bound<f64>),
    Missing,
    /// The radius around `CENTER`.
    Near(f32),
}

pub const CENTER: [f32; 2] = [2.0, 1.0];

impl Node {
    pub fn random(random: &mut Random, depth: usize, dialect: usize) -> Self {
        let child = |random: &mut Random| Self::random(random, depth - 1, dialect);
        match random.below(if depth == 0 { 7 } else { 16 }) {
            0 => {
                Self::Tags(random.list(1, 2, |random| {
                    random.pick(&["RED", "dark red", "a-b", "the", "re*", "*ed", "*k r*"])
                }))
            }
            1 => Self::Range(random.bound(), random.bound()),
            2 if dialect == 2 => Self::Missing,
            3 if dialect == 2 => Self::Near(random.below(6) as f32),
            7..=9 => Self::And(random.list(2, 3, child)),
            10..=12 => Self::Or(random.list(2, 3, child)),
            13 => match child(random) {
                Self::Not(inner) => *inner,
                other => Self::Not(Box::new(other)),
            },
            14 => Self::Optional(Box::new(child(random))),
            15 => Self::Doubled(Box::new(Self::And(random.list(2, 2, child)))),
            _ => Self::random_text(random, dialect),
        }
    }

    fn random_text(random: &mut Random, dialect: usize) -> Self {
        let scope = random.pick(&[&[0, 1][..], &[0, 1], &[0], &[1]]);
        let words: Vec<_> = indexed_words().collect();
        let each = |matches: &dyn Fn(&str) -> bool| -> Vec<Term> {
            indexed_words()
                .filter(|word| matches(&word.to_lowercase()))
                .map(|word| (vec![word], &[0, 1][..]))
                .collect()
        };
        let (word, other) = (random.pick(&words), random.pick(&words));
        let (syntax, terms) = match random.below(6) {
            0 => {
                let terms = vec![(vec![word], &[0, 1][..]), (vec![other], &[0, 1][..])];
                return Self::Text(scope, format!("\"{} of {}\"", escape(word), escape(other)), terms, true);
            }
            1 => {
                let pattern =
                    random.pick(&["ru*", "c*", "*s", "*un*", "*é", "a-*", "r?n*", "*n*r"][..4 + 2 * dialect]);
                let is_wildcard = pattern.contains('?') || pattern == "*n*r";
                let syntax = if is_wildcard { format!("w'{pattern}'") } else { escape(pattern) };
                (syntax, each(&|word| glob::matches(pattern.as_bytes(), word.as_bytes())))
            }
            2 => {
                let (wanted, distance) = (random.pick(&["rum", "ct", "ete"]), 1 + random.below(2));
                let characters = |word: &str| word.chars().collect::<Vec<_>>();
                let marks = "%".repeat(distance);
                (
                    format!("{marks}{wanted}{marks}"),
                    each(&|word| edits(&characters(word), &characters(wanted)) <= distance),
                )
            }
            _ => {
                let root = stem(word);
                let inflections =
                    indexed_words().filter(|other| stem(other) == root && other.to_lowercase() != root);
                let roots = indexed_words().filter(|other| other.to_lowercase() == root && *other != word);
                (
                    escape(word),
                    vec![(vec![word], &[0, 1][..]), (inflections.collect(), &[0]), (roots.collect(), &[0])],
                )
            }
        };
        Self::Text(scope, syntax, terms, false)
    }

    /// The query text. In dialect 2, it has only the parentheses that precedence requires.
    pub fn print(&self, dialect: usize) -> String {
        let group = |node: &Self| match node {
            Self::And(_) | Self::Or(_) => format!("({})", node.print(dialect)),
            _ if dialect == 1 => format!("({})", node.print(dialect)),
            _ => node.print(dialect),
        };
        let bound = |bound: &Bound<f64>, infinite: &str| match bound {
            Bound::Included(number) => number.to_string(),
            Bound::Excluded(number) => format!("({number}"),
            Bound::Unbounded => infinite.to_owned(),
        };
        match self {
            Self::All => "*".to_owned(),
            Self::And(children) => children.iter().map(group).collect::<Vec<_>>().join(" "),
            Self::Or(children) if dialect == 1 => children.iter().map(group).collect::<Vec<_>>().join("|"),
            Self::Or(children) => children.iter().map(|child| child.print(2)).collect::<Vec<_>>().join(" | "),
            Self::Not(child) => format!("-{}", group(child)),
            Self::Optional(child) => format!("~{}", group(child)),
            Self::Doubled(child) => format!("({}=>{{$weight: 2}})", group(child)),
            Self::Text([at], syntax, ..) => format!("@{}:{syntax}", TEXT_FIELDS[*at].0),
            Self::Text(_, syntax, ..) => syntax.clone(),
            Self::Tags(tags) => {
                format!("@g:{{{}}}", tags.iter().map(|tag| escape(tag)).collect::<Vec<_>>().join(" | "))
            }
            Self::Range(min, max) => format!("@n:[{} {}]", bound(min, "-inf"), bound(max, "+inf")),
            Self::Missing => "ismissing(@n)".to_owned(),
            Self::Near(radius) => format!("@v:[VECTOR_RANGE {radius} $center]"),
        }
    }

    /// The score of a record among `all`, if it matches.
    pub fn score(&self, record: &Record, all: &[&Record]) -> Option<f64> {
        match self {
            Self::All => Some(1.0),
            Self::And(children) => children.iter().map(|child| child.score(record, all)).sum(),
            Self::Or(children) => {
                children.iter().filter_map(|child| child.score(record, all)).reduce(|a, b| a + b)
            }
            Self::Not(child) => child.score(record, all).is_none().then_some(0.0),
            Self::Optional(child) => child.score(record, all).or(Some(0.0)),
            Self::Doubled(child) => child.score(record, all).map(|score| 2.0 * score),
            Self::Text(scope, _, terms, is_phrase) => {
                let has_phrase = |value: &Vec<&str>| {
                    let words: Vec<_> = value.iter().filter(|word| !STOP_WORDS.contains(word)).collect();
                    words.windows(2).any(|pair| *pair[0] == terms[0].0[0] && *pair[1] == terms[1].0[0])
                };
                if *is_phrase && !scope.iter().any(|at| record.texts[*at].iter().any(has_phrase)) {
                    return None;
                }
                let occurs = |(words, fields): &&Term| {
                    fields.iter().any(|at| scope.contains(at) && record.frequency(&[*at], words) > 0.0)
                };
                terms.iter().filter(occurs).map(|term| bm25(term, record, all)).reduce(|a, b| a + b)
            }
            Self::Tags(patterns) => {
                let matches = |tag: &&str| {
                    let tag = tag.to_lowercase();
                    patterns
                        .iter()
                        .any(|pattern| glob::matches(pattern.to_lowercase().as_bytes(), tag.as_bytes()))
                };
                record.tags.iter().any(matches).then_some(0.0)
            }
            Self::Range(min, max) => {
                record.numbers.iter().any(|number| (*min, *max).contains(number)).then_some(0.0)
            }
            Self::Missing => record.numbers.is_empty().then_some(0.0),
            Self::Near(radius) => {
                record.distance(CENTER).filter(|distance| *distance <= f64::from(*radius)).map(|_| 0.0)
            }
        }
    }
}

fn bm25((words, fields): &Term, record: &Record, all: &[&Record]) -> f64 {
    let indexed: Vec<_> = indexed_words().collect();
    let length = |record: &Record| record.frequency(&[0, 1], &indexed);
    let documents = all.len() as f64;
    let average = all.iter().map(|other| length(other)).sum::<f64>() / documents;
    let containing = all.iter().filter(|other| other.frequency(fields, words) > 0.0).count() as f64;
    let frequency = record.frequency(fields, words);
    let idf = ((documents + 1.0) / (containing + 0.5)).ln();
    idf * frequency * 2.2 / (frequency + 1.2 * (0.25 + 0.75 * length(record) / average))
}
