//! Describes a shift, in sentences and as a document.

use hypercache_client::activity::Measure;
use hypercache_config::human::{bytes, count, duration, percent};

use crate::comparison::rows::Row;
use crate::comparison::shift::{Contribution, Shift, Split};
use crate::document::Field;
use crate::history::totals::{Bounds, Dimension, Labels};
use crate::{Document, Viewer};

/// A summary names at most this many subjects.
const NAMED_MAX: usize = 4;
/// A subject with this share of a difference explains it alone.
const MAIN_SHARE: f64 = 0.7;

/// A measure's name in a sentence, the text after its numbers in a sentence, and its unit in a document.
fn words(measure: Measure) -> (&'static str, &'static str, &'static str) {
    match measure {
        Measure::Cpu => ("CPU time", " of a core", "cores"),
        Measure::Waited => ("time waited", " per second", "seconds_per_second"),
        Measure::Paused => ("time paused", " per second", "seconds_per_second"),
        Measure::Bytes => ("network traffic", " per second", "bytes_per_second"),
        Measure::Memory => ("memory", "", "bytes"),
        Measure::Aborts => ("aborted transactions", " per second", "per_second"),
        Measure::Connections => ("new connections", " per second", "per_second"),
        _ => (measure.name(), " per second", "per_second"),
    }
}

fn number(measure: Measure, rate: f64) -> String {
    match measure {
        _ if rate == 0.0 => "0".to_owned(),
        Measure::Cpu => percent(rate),
        Measure::Waited | Measure::Paused => duration(rate),
        Measure::Bytes | Measure::Memory => bytes(rate),
        _ => count(rate),
    }
}

/// A host, and its command if the command is known.
pub(crate) fn sender(Labels { host, command, .. }: Labels<'_>) -> String {
    if command.is_empty() { host.to_owned() } else { format!("{command} from {host}") }
}

impl Contribution {
    fn is_visible(&self, viewer: &Viewer) -> bool {
        match self.labels() {
            Labels { store: "", .. } => true,
            Labels { store, pattern: "", .. } => viewer.sees_store(store),
            Labels { store, pattern, .. } => viewer.sees_pattern(store, pattern),
        }
    }

    fn describe(&self, measure: Measure) -> String {
        let rate = |Bounds { least, most }| {
            if most > least * 1.25 {
                format!("at most {}", number(measure, most))
            } else {
                number(measure, least)
            }
        };
        let (dimension, name) = (self.dimension.name(), self.label());
        format!("{dimension} {name} ({} to {})", rate(self.before), rate(self.after))
    }

    fn document(&self) -> Document {
        let (labels, text) =
            (self.labels(), |text: &str| Field::text(Some(text).filter(|it| !it.is_empty())));
        let mut fields = match self.dimension {
            Dimension::Flow => vec![
                ("host", text(labels.host)),
                ("command", text(labels.command)),
                ("pattern", text(labels.pattern)),
            ],
            dimension => vec![("dimension", text(dimension.name())), ("name", text(&self.label()))],
        };
        fields.extend([
            ("store", text(labels.store)),
            ("before", Field::decimal(self.before.least, 4)),
            ("before_max", Field::decimal(self.before.most, 4)),
            ("after", Field::decimal(self.after.least, 4)),
            ("after_max", Field::decimal(self.after.most, 4)),
            ("share", Field::decimal(self.share.min(1.0), 2)),
        ]);
        Document(fields)
    }
}

impl Shift {
    pub(crate) fn noun(&self) -> &'static str {
        words(self.measure).0
    }

    pub(crate) fn range(&self) -> String {
        let [before, after] = [self.before, self.after].map(|rate| number(self.measure, rate));
        format!("from {before} to {after}{}", words(self.measure).1)
    }

    pub(super) fn noun_phrase(&self) -> String {
        format!(
            "a {} in {} {}",
            if self.after > self.before { "rise" } else { "fall" },
            words(self.measure).0,
            self.range()
        )
    }

    /// A sentence about the total.
    pub(crate) fn headline(&self) -> String {
        let (initial, rest) = words(self.measure).0.split_at(1);
        format!(
            "{}{rest} {} {}.",
            initial.to_uppercase(),
            if self.after > self.before { "rose" } else { "fell" },
            self.range()
        )
    }

    /// The headline, the subjects that may be named, and the main part of the split.
    pub(crate) fn summary(&self, may_name: impl Fn(&Contribution) -> bool) -> String {
        let named = self.subjects.iter().filter(|it| may_name(it)).take(NAMED_MAX);
        let subjects = match named.map(|it| it.describe(self.measure)).collect::<Vec<_>>().join("; ") {
            _ if self.subjects.is_empty() => " No subject stands out.".to_owned(),
            named if named.is_empty() => named,
            named => format!(" Mostly: {named}."),
        };
        let reason = match self.split {
            Some(Split { volume, mix, within }) if volume >= mix.max(within) => {
                " It follows the amount of traffic."
            }
            Some(Split { mix, within, .. }) if mix >= within => " The mix of traffic changed.",
            Some(_) if self.measure == Measure::Misses => " The hit ratio changed within the same patterns.",
            Some(_) => " The amount per command changed within the same patterns.",
            None => "",
        };
        self.headline() + &subjects + reason
    }

    /// The rows, or none if they only show that the difference is spread like the traffic.
    fn telling_rows(&self) -> &[Row] {
        let is_telling =
            !self.subjects.is_empty() || self.rows.first().is_some_and(|it| it.share >= MAIN_SHARE);
        if is_telling { &self.rows } else { &[] }
    }

    /// Whether this shift and `other` show the same change in different measures.
    fn repeats(&self, other: &Self) -> bool {
        (self.after > self.before) == (other.after > other.before)
            && match (self.telling_rows().first(), other.telling_rows().first()) {
                (Some(own), Some(other)) => own.actor.overlaps(&other.actor),
                (own, other) => own.is_none() && other.is_none(),
            }
    }

    /// `earlier` holds the shifts that precede this one in the reply.
    pub(crate) fn document(&self, earlier: &[Self], viewer: &Viewer) -> Document {
        let node = self.subject(Dimension::Node).filter(|it| it.share >= MAIN_SHARE).map(|it| &*it.name);
        let rows = self.telling_rows().iter().map(|row| row.document(node, viewer)).collect();
        let repeated = earlier.iter().find(|other| self.repeats(other));
        let [subjects, flows] = [&self.subjects, &self.flows].map(|all| {
            all.iter().filter(|it| it.is_visible(viewer)).map(Contribution::document).collect::<Vec<_>>()
        });
        let hidden = self.subjects.len() + self.flows.len() - subjects.len() - flows.len();
        let split = |Split { volume, mix, within }| {
            Field::map(
                [("volume", volume), ("mix", mix), ("within", within)]
                    .map(|(name, it)| (name, Field::decimal(it, 2))),
            )
        };
        Document(vec![
            ("measure", Field::text(Some(self.measure.name()))),
            ("summary", Field::Text(self.summary(|it| it.is_visible(viewer)))),
            ("harmful", Field::Flag(self.is_harmful)),
            ("unit", Field::text(Some(words(self.measure).2))),
            ("before", Field::decimal(self.before, 4)),
            ("after", Field::decimal(self.after, 4)),
            ("noise", Field::decimal(self.noise, 4)),
            ("split", self.split.map_or(Field::Null, split)),
            ("subjects", Field::List(subjects)),
            ("flows", Field::List(flows)),
            ("hidden_subjects", Field::Count(hidden as u64)),
            ("rows", Field::List(rows)),
            ("repeats", Field::text(repeated.map(|it| it.measure.name()))),
        ])
    }
}

impl Row {
    fn document(&self, node: Option<&str>, viewer: &Viewer) -> Document {
        let actor = self.actor.visible(viewer);
        let mut fields = vec![("label", Field::Text(actor.label()))];
        fields.extend(actor.document().0);
        fields.extend([
            ("node", Field::text(node)),
            ("before", Field::decimal(self.before, 4)),
            ("after", Field::decimal(self.after, 4)),
            ("share", Field::decimal(self.share.min(1.0), 2)),
        ]);
        Document(fields)
    }
}

/// One sentence about the first shift that a client has caused. It also mentions `shifts[0]`, if that is a different
/// shift.
pub(crate) fn conclusion(shifts: &[Shift], viewer: &Viewer) -> Option<String> {
    // Clients that wait or miss are usually victims.
    let is_effect = |it: &Shift| matches!(it.measure, Measure::Waited | Measure::Misses | Measure::Errors);
    let has_sender = |it: &&Shift| it.telling_rows().first().is_some_and(|row| row.actor.has_sender());
    let first = shifts.first()?;
    let is_cause = |it: &&Shift| !is_effect(it) && (it.after > it.before || first.after < first.before);
    let main = shifts.iter().filter(has_sender).find(is_cause).unwrap_or(first);
    let source = match main.telling_rows().first() {
        Some(row) => {
            let label = row.actor.visible(viewer).label();
            format!(", {} {label}", if row.share >= 0.5 { "mostly" } else { "partly" })
        }
        None => ", spread as the traffic was".to_owned(),
    };
    let effect = if main.measure == first.measure {
        String::new()
    } else {
        format!(", along with {}", first.noun_phrase())
    };
    Some(format!("{}{source}{effect}.", main.headline().trim_end_matches('.')))
}
