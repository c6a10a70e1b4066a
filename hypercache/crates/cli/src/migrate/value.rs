//! Compares values by meaning, whatever their encoding and the order of their members.

use bytes::Bytes;
use hypercache_data::keyspace::digest;
use hypercache_data::keyspace::digest::Digest;
use hypercache_data::rdb::payload;
use hypercache_data::value::hyperloglog::Registers;
use hypercache_data::value::json::Node;
use hypercache_data::value::limits::Limits;
use hypercache_data::value::stream::Stream;
use hypercache_data::value::view::ValueRef;

use crate::migrate::QUIET_TIME;
use crate::process::now;

/// How far two expiration times may be apart if they are derived from `PTTL`.
const TOLERANCE_MS: u64 = 2000;

/// A key that exists.
#[derive(Debug)]
pub(super) struct Dumped {
    pub payload: Bytes,
    /// Milliseconds since the Unix epoch.
    pub deadline: Option<u64>,
}

/// Whether something with this expiration time is gone before a cut-over can follow, so that one side may lack it.
fn expires_soon(deadline: Option<u64>) -> bool {
    deadline.is_some_and(|at| at < now() + QUIET_TIME.as_millis() as u64)
}

/// How closely the two sides can agree.
#[derive(Debug, Clone, Copy)]
pub(super) struct Precision {
    /// Expiration times are absolute, and not derived from `PTTL`.
    pub has_exact_ttls: bool,
    /// The target gets whole values, including the stream details that Redis does not replicate in every version.
    pub is_copy: bool,
}

/// Whether two servers have the same value and expiration time.
pub(super) fn are_equal(left: Option<&Dumped>, right: Option<&Dumped>, precision: Precision) -> bool {
    let (left, right) = match (left, right) {
        (Some(left), Some(right)) => (left, right),
        (Some(only), None) | (None, Some(only)) => {
            return expires_soon(only.deadline) || has_no_live_field(only);
        }
        (None, None) => return true,
    };
    let expire_together = match (left.deadline, right.deadline) {
        (Some(left), Some(right)) if !precision.has_exact_ttls => left.abs_diff(right) <= TOLERANCE_MS,
        (left, right) => left == right,
    };
    let (contents, now) = ([left, right].map(|side| payload::opened(&side.payload)), now());
    let is_identical = contents[0].is_some() && contents[0] == contents[1];
    expire_together
        && (is_identical
            || digest_of(left, now, precision).is_some_and(|it| Some(it) == digest_of(right, now, precision)))
}

/// A server deletes such a hash some time after its last field has expired.
fn has_no_live_field(dumped: &Dumped) -> bool {
    let now = now();
    payload::value_of(&dumped.payload, &Limits::DEFAULT).is_ok_and(|value| match value.view() {
        ValueRef::Hash(hash) => hash.iter().all(|pair| pair.deadline.is_some_and(|at| at <= now)),
        _ => false,
    })
}

/// None if the payload cannot be read.
fn digest_of(dumped: &Dumped, now: u64, precision: Precision) -> Option<Digest> {
    let value = payload::value_of(&dumped.payload, &Limits::DEFAULT).ok()?;
    let mut all = Digest::default();
    all.mix(value.view().type_name().as_bytes());
    match value.view() {
        // A HyperLogLog has two encodings, and caches its cardinality.
        ValueRef::Str(text) if let Ok(registers) = Registers::of(&text.bytes()) => {
            all.mix(&registers.all().collect::<Vec<u8>>());
        }
        ValueRef::Json(json) => all.join(digest_of_json(json.root())),
        // Redis's compact encoding has no negative zero.
        ValueRef::ZSet(zset) => {
            for pair in zset.iter() {
                all.mix(&pair.member.bytes());
                all.mix(&(pair.score + 0.0).to_le_bytes());
            }
        }
        ValueRef::Hash(hash) => {
            all = digest::of_content(value.view(), now);
            for pair in hash.iter().filter(|pair| pair.deadline > Some(now)) {
                let mut one = Digest::default();
                one.mix(&pair.field.bytes());
                one.mix(&pair.deadline.unwrap_or(0).to_le_bytes());
                all.join(one);
            }
        }
        ValueRef::Stream(stream) => {
            all = digest::of_content(value.view(), now);
            mix_groups(&mut all, stream);
            if precision.is_copy {
                mix_details(&mut all, stream);
            }
        }
        other => all = digest::of_content(other, now),
    }
    Some(all)
}

fn mix_groups(all: &mut Digest, stream: &Stream) {
    all.mix(&stream.log().last_id().text());
    for (name, group) in stream.groups() {
        all.mix(name);
        all.mix(&group.last_id().text());
        // Claiming a deleted entry keeps it pending in Redis 6.2, and drops it in later versions.
        for (id, pending) in group.pending().iter().filter(|(id, _)| stream.log().contains(**id)) {
            all.mix(&id.text());
            all.mix(group.consumer(pending.consumer).name());
        }
    }
}

fn mix_details(all: &mut Digest, stream: &Stream) {
    all.mix(&stream.log().greatest_deleted_id.text());
    all.mix(&stream.log().added.to_le_bytes());
    for (_, group) in stream.groups() {
        all.mix(&group.entries_read().unwrap_or(-1).to_le_bytes());
        group.consumers().for_each(|consumer| all.mix(consumer.name()));
        for (id, pending) in group.pending() {
            all.mix(&id.text());
            all.mix(&pending.delivered.to_le_bytes());
            all.mix(&pending.deliveries.to_le_bytes());
        }
    }
}

fn digest_of_json(node: &Node) -> Digest {
    let mut all = Digest::default();
    match node {
        Node::Object(object) => {
            all.mix(b"{");
            for (name, value) in object.iter() {
                let mut member = digest_of_json(value);
                member.mix(name.bytes());
                all.join(member);
            }
        }
        Node::Array(array) => {
            all.mix(b"[");
            for element in array.iter() {
                all.join(digest_of_json(element));
                all.mix(b",");
            }
        }
        // 1.0 equals 1. Parsers differ in the last digit of other numbers.
        Node::Float(number) if number.fract() == 0.0 && number.abs() <= u64::MAX as f64 => {
            all.mix((*number as i128).to_string().as_bytes());
        }
        Node::Float(number) => all.mix(format!("{number:.14e}").as_bytes()),
        scalar => all.mix(&scalar.to_json()),
    }
    all
}

#[cfg(test)]
mod tests {
    use hypercache_data::value::string::Str;
    use hypercache_data::value::{Value, hyperloglog, json};
    use proptest::prelude::*;

    use super::*;

    fn same(left: Value, right: Value) -> bool {
        let dump = |value: Value| Dumped { payload: payload::of_value(value.view()).into(), deadline: None };
        are_equal(Some(&dump(left)), Some(&dump(right)), Precision { has_exact_ttls: true, is_copy: false })
    }

    fn document(text: &str) -> Value {
        json::Json::new(json::parse(text.as_bytes(), None).unwrap()).unwrap().into()
    }

    #[test]
    fn documents_are_compared_by_meaning() {
        for (left, right, expected) in [
            (r#"{"a":1,"b":{"c":[1,2],"d":null}}"#, r#"{"b":{"d":null,"c":[1,2]},"a":1}"#, true),
            ("[1.0,1e2,-0.0,0.30000000000000004]", "[1,100,0,0.3]", true),
            ("[1,2]", "[2,1]", false),
            ("[[1],2]", "[[1,2]]", false),
            (r#"{"a":1,"b":2}"#, r#"{"a":2,"b":1}"#, false),
            ("9007199254740993", "9007199254740992", false),
            ("1", r#""1""#, false),
            ("{}", "[]", false),
        ] {
            assert_eq!(same(document(left), document(right)), expected, "{left} {right}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(16))]
        #[test]
        fn a_hyperloglog_is_compared_by_its_registers(elements in prop::collection::vec(any::<[u8; 4]>(), 1..50)) {
            let build = |sparse_bytes_max| {
                let mut bytes = hyperloglog::empty();
                elements.iter().for_each(|element| _ = hyperloglog::add(&mut bytes, element, sparse_bytes_max));
                Value::from(Str::Growing(bytes))
            };
            prop_assert!(same(build(3000), build(0)));
            prop_assert!(!same(build(3000), Str::Growing(hyperloglog::empty()).into()));
        }
    }
}
