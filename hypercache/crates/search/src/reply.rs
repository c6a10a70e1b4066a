//! The reply of `FT.SEARCH`.

use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::value::element::{Element, write_element};
use hypercache_data::value::json;
use hypercache_data::value::json::Node;
use hypercache_data::value::view::ValueRef;
use hypercache_resp::{Protocol, ReplyWriter};
use smallvec::SmallVec;

use crate::index::ranking::Hit;
use crate::request::{Request, Returned, Source};

/// What surrounds the hits. A node that merges the parts of a sharded search needs only this.
#[derive(Debug, Clone, Copy)]
pub struct Layout {
    /// The array elements that each hit takes in RESP2.
    pub elements_per_hit: usize,
}

impl Layout {
    /// Writes what precedes `hits` results.
    pub fn write_head(self, total: u64, hits: usize, reply: &mut ReplyWriter) {
        if reply.protocol() == Protocol::Resp2 {
            reply.array(1 + hits * self.elements_per_hit);
            return reply.count(total as usize);
        }
        reply.map(5);
        reply.simple("attributes");
        reply.array(0);
        reply.simple("format");
        reply.simple("STRING");
        reply.simple("total_results");
        reply.count(total as usize);
        reply.simple("results");
        reply.array(hits);
    }

    /// Writes what follows the results.
    pub fn write_tail(self, reply: &mut ReplyWriter) {
        if reply.protocol() == Protocol::Resp3 {
            reply.simple("warning");
            reply.array(0);
        }
    }
}

/// The value of a returned field.
pub enum Shown<'a> {
    Bytes(Element<'a>),
    Distance(f64),
    Node(&'a Node),
    Nodes(SmallVec<&'a Node, 1>),
    Failed(json::Error),
}

impl Request {
    /// The shape of this request's reply.
    pub fn layout(&self) -> Layout {
        Layout { elements_per_hit: 1 + usize::from(self.with_scores) + usize::from(self.has_content()) }
    }

    /// Writes one result, with the fields that `value` has at `now`.
    pub fn write_hit(&self, hit: &Hit, value: ValueRef<'_>, now: UnixMillis, reply: &mut ReplyWriter) {
        if let Some(columns) = &self.columns {
            return self.write_row(columns, (hit, value, now), reply);
        }
        let is_map = reply.protocol() == Protocol::Resp3;
        let label = |name, reply: &mut ReplyWriter| {
            if is_map {
                reply.simple(name);
            }
        };
        if is_map {
            reply.map(self.layout().elements_per_hit + 1);
        }
        label("id", reply);
        reply.bulk(&hit.key);
        if self.with_scores {
            label("score", reply);
            reply.double(hit.score);
        }
        if self.has_content() {
            label("extra_attributes", reply);
            let fields = self.fields(hit, value, now);
            reply.map(fields.len());
            for (name, shown) in fields {
                write_element(reply, name);
                shown.write(reply);
            }
        }
        if is_map {
            reply.simple("values");
            reply.array(0);
        }
    }

    /// Whether the results have fields.
    pub fn has_content(&self) -> bool {
        self.returned.as_ref().is_none_or(|returned| !returned.is_empty())
    }

    fn fields<'a>(
        &'a self,
        hit: &Hit,
        value: ValueRef<'a>,
        now: UnixMillis,
    ) -> Vec<(Element<'a>, Shown<'a>)> {
        if let Some(returned) = &self.returned {
            let fields = returned
                .iter()
                .map(|field| Some((Element::Bytes(&field.name), self.show(&field.source, hit, value, now)?)));
            return fields.flatten().collect();
        }
        let distances = self.query.vectors.iter().zip(&hit.distances);
        let distances = distances.map(|(query, distance)| {
            Some((Element::Bytes(query.alias.as_deref()?), Shown::Distance((*distance)?)))
        });
        let mut fields: Vec<_> = distances.flatten().collect();
        fields.extend(self.sort_field.as_ref().and_then(|Returned { name, source }| {
            // The alias of a field must not hide a hash field of that name.
            let own = value.as_hash().and_then(|hash| hash.pair(name)).filter(|pair| pair.is_live(now));
            let shown =
                own.map(|pair| Shown::Bytes(pair.value)).or_else(|| self.show(source, hit, value, now))?;
            (!matches!(shown, Shown::Node(Node::Null))).then_some((Element::Bytes(name), shown))
        }));
        let leading = fields.len();
        for pair in value.as_hash().into_iter().flat_map(|hash| hash.iter()) {
            if pair.is_live(now) && fields[..leading].iter().all(|(name, _)| *name != pair.field) {
                fields.push((pair.field, Shown::Bytes(pair.value)));
            }
        }
        if let Some(root) = value.as_json().map(|json| json.root()) {
            fields.push((
                Element::Bytes(b"$"),
                if self.returns_arrays() { Shown::Nodes([root].into()) } else { Shown::Node(root) },
            ));
        }
        fields
    }

    pub(crate) fn show<'a>(
        &self,
        source: &'a Source,
        hit: &Hit,
        value: ValueRef<'a>,
        now: UnixMillis,
    ) -> Option<Shown<'a>> {
        match source {
            Source::Distance(at) => hit.distances[*at].map(Shown::Distance),
            Source::HashField(name) => value
                .as_hash()?
                .pair(name)
                .filter(|pair| pair.is_live(now))
                .map(|pair| Shown::Bytes(pair.value)),
            Source::Path(selector) => match selector.select(value.as_json()?) {
                Ok(nodes) if self.returns_arrays() && !nodes.is_empty() => Some(Shown::Nodes(nodes)),
                Ok(nodes) => nodes.first().map(|node| Shown::Node(node)),
                Err(error) => Some(Shown::Failed(error)),
            },
            Source::Absent => None,
        }
    }
}

impl Shown<'_> {
    fn write(self, reply: &mut ReplyWriter) {
        match self {
            Self::Bytes(bytes) => write_element(reply, bytes),
            Self::Distance(distance) => reply.bulk(number_text(distance)),
            Self::Node(Node::Null) => reply.null(),
            Self::Node(Node::Bool(truth)) => reply.bulk_integer(i64::from(*truth)),
            Self::Node(Node::String(text)) => reply.bulk(text.bytes()),
            // The writer drops the rest of a full reply, so nothing is serialized for it.
            Self::Node(_) | Self::Nodes(_) if reply.is_full() => reply.bulk(""),
            Self::Node(node) => reply.bulk(node.to_json()),
            Self::Nodes(nodes)
                if nodes.iter().map(|node| node.text_bytes()).sum::<usize>() > json::TEXT_BYTES_MAX =>
            {
                Self::Failed(json::Error::TooLarge).write(reply);
            }
            Self::Nodes(nodes) => {
                reply.bulk(Node::from(nodes.into_iter().cloned().collect::<Vec<_>>()).to_json())
            }
            Self::Failed(error) => reply.error("ERR", &error.to_string()),
        }
    }
}

/// Formats like C's `%.12g`, as Redis does.
pub fn number_text(number: f64) -> String {
    let number = number + 0.0;
    let scientific = format!("{number:.11e}");
    let Some((digits, exponent)) = scientific.split_once('e') else { return scientific.to_lowercase() };
    fn trim(digits: &str) -> &str {
        if digits.contains('.') { digits.trim_end_matches('0').trim_end_matches('.') } else { digits }
    }
    match exponent.parse::<i32>().unwrap_or(0) {
        exponent @ -4..12 => trim(&format!("{number:.*}", (11 - exponent) as usize)).to_owned(),
        exponent => format!("{}e{exponent:+03}", trim(digits)),
    }
}
