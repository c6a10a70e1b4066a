use std::collections::BTreeMap;
use std::ptr;

use super::*;

fn change(document: &mut Json, path: &str, edit: &Edit) -> Result<Option<Json>, Error> {
    let plan = Plan::new(document, select(document, path)?.into_iter().map(|found| (found, edit.clone())))?;
    Ok(document.apply(plan))
}

type Members = Vec<(Text, Node)>;

fn members(node: &Node) -> Members {
    node.as_object().into_iter().flat_map(Object::iter).cloned().collect()
}

fn object(members: Members) -> Node {
    members.into_iter().collect::<Object>().into()
}

fn merged(target: &Node, patch: &Node) -> Node {
    let Node::Object(patch) = patch else { return patch.clone() };
    let mut result = members(target);
    for (name, value) in patch.iter() {
        match result.iter().position(|(known, _)| known == name) {
            _ if *value == Node::Null => result.retain(|(known, _)| known != name),
            Some(at) => result[at].1 = merged(&result[at].1, value),
            None => result.push((name.clone(), merged(&Node::Null, value))),
        }
    }
    object(result)
}

/// The reference for `Json::apply`: builds a new tree, and finds the edited nodes by address.
fn rebuilt(old: &Node, edits: &BTreeMap<*const Node, Edit>) -> Option<Node> {
    let new = match old {
        Node::Array(array) => {
            array.iter().filter_map(|child| rebuilt(child, edits)).collect::<Vec<_>>().into()
        }
        Node::Object(old) => object(
            old.iter().filter_map(|(name, child)| Some((name.clone(), rebuilt(child, edits)?))).collect(),
        ),
        scalar => scalar.clone(),
    };
    let all: Vec<_> = new.children().map(|(_, child)| child.clone()).collect();
    Some(match edits.get(&ptr::from_ref(old)) {
        None => new,
        Some(Edit::Remove) => return None,
        Some(Edit::Replace(value)) => value.clone(),
        Some(Edit::Merge(patch)) => merged(&new, patch),
        Some(Edit::Add(name, value)) => object([members(&new), vec![(name.clone(), value.clone())]].concat()),
        Some(Edit::Append(suffix)) => {
            Node::String(str::from_utf8(&[new.as_text()?.bytes(), suffix.bytes()].concat()).unwrap().into())
        }
        Some(Edit::Insert(at, values)) => [&all[..*at], values, &all[*at..]].concat().into(),
        Some(Edit::Pop(at)) => [&all[..*at], &all[at + 1..]].concat().into(),
        Some(Edit::Trim(kept)) => all[kept.clone()].to_vec().into(),
    })
}

#[test]
fn random_edits_agree_with_rebuilding_and_leave_snapshots_alone() {
    let mut random = Random(5);
    for _ in 0..200 {
        let mut document = document(&random.value(3));
        for _ in 0..8 {
            let (kind, number, value) = (random.below(8), random.below(100), node(&random.value(1)));
            let edit = |target: &Node| match (kind, target.as_array().map(Array::len)) {
                (0, _) => Some(Edit::Remove),
                (1, _) => Some(Edit::Replace(value.clone())),
                (2, _) => Some(Edit::Merge(value.clone())),
                (3, _) => target.as_object().map(|_| Edit::Add("A long member name".into(), value.clone())),
                (4, _) => target.as_text().map(|_| Edit::Append("a \"suffix\"".into())),
                (5, Some(len)) => Some(Edit::Insert(number % (len + 1), [value.clone(), Node::Null].into())),
                (6, Some(len @ 1..)) => Some(Edit::Pop(number % len)),
                (7, Some(len)) => Some(Edit::Trim(len / 3..len / 2)),
                _ => None,
            };
            let matches = select(&document, &random.path()).unwrap();
            let edits: Vec<_> =
                matches.into_iter().filter_map(|found| edit(found.node).map(|edit| (found, edit))).collect();
            let by_address =
                edits.iter().map(|(found, edit)| (ptr::from_ref(found.node), edit.clone())).collect();
            let expected = rebuilt(document.root(), &by_address).unwrap();
            let plan = Plan::new(&document, edits).unwrap();
            let bound = document.root().text_bytes() + plan.text_bytes();
            let snapshot = number.is_multiple_of(2).then(|| (document.share(), document.clone()));
            document.apply(plan);
            assert_eq!(document.root(), &expected);
            assert_eq!(document.root().text_bytes(), expected.to_json().len());
            assert!(document.root().text_bytes() <= bound);
            assert!(snapshot.is_none_or(|(shared, copy)| shared == copy));
        }
        // An accounting error would remain when the content is gone.
        change(&mut document, "$.*", &Edit::Remove).unwrap();
        assert!(document.root().child_count().is_none() || (64..=112).contains(&document.heap_bytes()));
    }
}

#[test]
fn updates_to_wide_containers_move_no_other_node() {
    let wide: Object = (0..1000_u64).map(|at| (format!("k{at}").as_str().into(), at.into())).collect();
    let mut document = Json::new(vec![wide.into(), vec![Node::Null; 1000].into()].into()).unwrap();
    let addresses = |document: &Json| {
        ["$[0].k500", "$[1][-500]"].map(|path| ptr::from_ref(select(document, path).unwrap()[0].node))
    };
    let before = addresses(&document);
    for (path, edit) in [
        ("$[0].k7", Edit::Replace(node("[1]"))),
        ("$[0].k0", Edit::Remove),
        ("$[0]", Edit::Merge(node(r#"{"k1":null,"k2":0}"#))),
        ("$[1][300]", Edit::Replace(node("1"))),
        ("$[1]", Edit::Pop(0)),
        ("$[1]", Edit::Insert(0, [Node::Null].into())),
    ] {
        assert_eq!(change(&mut document, path, &edit), Ok(None));
        assert_eq!(addresses(&document), before, "{edit:?}");
    }
    assert!(change(&mut document, "$[0]", &Edit::Remove).unwrap().unwrap().heap_bytes() > 32_000);
}

#[test]
fn an_object_used_as_a_queue_keeps_its_order_and_stays_small() {
    let mut document = document("{}");
    for at in 0..1000_u64 {
        change(&mut document, "$", &Edit::Add(format!("k{at}").as_str().into(), at.into())).unwrap();
        change(&mut document, &format!("$.k{}", at.wrapping_sub(40)), &Edit::Remove).unwrap();
        let values = document.root().children().map(|(_, value)| value.clone());
        assert!(values.eq((at.saturating_sub(39)..=at).map(Node::from)));
        assert!(document.heap_bytes() < 8 << 10);
    }
}

#[test]
fn edits_beyond_the_limits_are_refused() {
    let mut document = Json::new(vec![node("[]"); 2000].into()).unwrap();
    let nested = |depth: usize| node(&("[".repeat(depth) + &"]".repeat(depth)));
    let long = Node::String("x".repeat(100_000).as_str().into());
    assert_eq!(change(&mut document, "$[*]", &Edit::Replace(long)), Err(Error::TooLarge));
    assert_eq!(change(&mut document, "$[0]", &Edit::Merge(nested(NESTING_MAX))), Err(Error::TooDeep));
    assert_eq!(
        change(&mut document, "$[0]", &Edit::Insert(0, [nested(NESTING_MAX - 1)].into())),
        Err(Error::TooDeep)
    );
    assert_eq!(change(&mut document, "$[0]", &Edit::Replace(nested(NESTING_MAX - 1))), Ok(None));
}
