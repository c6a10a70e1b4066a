use std::collections::VecDeque;

use proptest::prelude::*;

use super::*;
use crate::value::element::tests::text;

const SIZES: [i32; 4] = [-2, -1, 3, 0];

fn limits(size: i32) -> Limits {
    Limits { list_listpack_size: size, ..Limits::DEFAULT }
}

fn list(elements: &[&[u8]], limits: &Limits) -> List {
    let mut list = List::new();
    elements.iter().for_each(|element| list.push(End::Right, element, limits));
    list
}

#[test]
fn encodings_change_at_the_limits() {
    let limits = limits(-2);
    let mut list = List::new();
    // 7 bytes of framing, plus 103 per entry.
    let element = [b'x'; 100];
    for _ in 0..79 {
        list.push(End::Left, &element, &limits);
    }
    assert_eq!(list.encoding(), "listpack");
    list.push(End::Left, &element, &limits);
    assert_eq!(list.encoding(), "quicklist");
    list.cut(End::Right, 40);
    list.settle(&limits);
    assert_eq!((list.len(), list.encoding()), (40, "quicklist"));
    list.pop(End::Left);
    list.settle(&limits);
    assert_eq!((list.len(), list.encoding()), (39, "listpack"));
    list.expect([&[b'y'; 5000][..]].into_iter(), &limits);
    assert_eq!(list.encoding(), "quicklist");
}

#[test]
fn a_positive_size_limits_the_element_count() {
    let limits = limits(3);
    let mut list = list(&[b"a", b"b", b"c"], &limits);
    assert_eq!(list.encoding(), "listpack");
    list.push(End::Right, b"d", &limits);
    assert_eq!(list.encoding(), "quicklist");
    list.cut(End::Left, 3);
    list.settle(&limits);
    assert_eq!(list.encoding(), "listpack");
}

#[test]
fn small_elements_take_little_memory() {
    let limits = limits(-2);
    let mut list = List::new();
    for number in 0..100_000 {
        list.push(End::Right, number.to_string().as_bytes(), &limits);
    }
    assert!(list.heap_bytes() < 350_000, "{}", list.heap_bytes());
    assert_eq!(list.get(50_000), Some(Element::Int(50_000)));
    list.cut(End::Left, 99_999);
    assert!(list.heap_bytes() < 9000, "{}", list.heap_bytes());
    assert_eq!(size_of::<List>(), 16, "fits in an entry's wide slot");
}

/// What clients and files show of a list's structure.
fn layout(list: &List) -> (&'static str, Vec<usize>) {
    (list.encoding(), list.pieces_from(0).map(|(bytes, _)| bytes).collect())
}

#[test]
fn integers_need_no_headers_unless_their_widths_differ_much() {
    let limits = limits(-2);
    assert_eq!(list(&[&b"9999999"[..]; 20], &limits).heap_bytes(), 64);
    let mut digits = list(&[&b"7"[..]; 100], &limits);
    digits.push(End::Left, b"1790000000000", &limits);
    assert_eq!(digits.heap_bytes(), 112);
}

#[test]
fn integers_are_divided_at_the_same_sizes_as_other_elements() {
    for limits in [-1, -5, 100].map(limits) {
        let mut lists = [List::new(), List(Form::Small(Small::default()))];
        for integer in i64::MAX - 6600..=i64::MAX {
            lists.iter_mut().for_each(|list| list.push(End::Right, integer.to_string().as_bytes(), &limits));
            assert_eq!(lists[0].encoding(), lists[1].encoding());
        }
        assert_eq!((lists[0].encoding(), &lists[0]), ("quicklist", &lists[1]));
        assert_eq!(layout(&lists[0]), layout(&lists[1]));
    }
}

#[derive(Debug, Clone)]
enum Step {
    Push(bool, Vec<u8>),
    Pop(bool),
    Set(usize, Vec<u8>),
    Insert(usize, Vec<u8>),
    Cut(bool, usize),
    RemoveEqual(bool, usize, Vec<u8>),
    Clone,
}

fn any_element() -> BoxedStrategy<Vec<u8>> {
    prop_oneof![
        3 => "[a-c]{0,2}".prop_map(String::into_bytes),
        3 => (-300..300_i64).prop_map(|number| number.to_string().into_bytes()),
        4 => text().prop_map(String::into_bytes),
        1 => (0..3000_usize).prop_map(|len| vec![b'x'; len]),
        1 => prop_oneof![9 => 4000..9000_usize, 1 => 65_520..65_540_usize].prop_map(|len| vec![b'y'; len]),
    ]
    .boxed()
}

/// Mostly of one width, with duplicates.
fn integer_element() -> BoxedStrategy<Vec<u8>> {
    let integer = prop_oneof![
        30 => 254..258_i64,
        5 => 0..2_i64,
        2 => (0..63).prop_map(|shift| i64::MAX >> shift),
    ];
    prop_oneof![50 => integer.prop_map(|integer| integer.to_string().into_bytes()), 1 => any_element()]
        .boxed()
}

fn step(element: fn() -> BoxedStrategy<Vec<u8>>) -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => (any::<bool>(), element()).prop_map(|(left, element)| Step::Push(left, element)),
        2 => any::<bool>().prop_map(Step::Pop),
        2 => (any::<usize>(), element()).prop_map(|(at, element)| Step::Set(at, element)),
        3 => (any::<usize>(), element()).prop_map(|(at, element)| Step::Insert(at, element)),
        1 => (any::<bool>(), 0..12_usize).prop_map(|(left, count)| Step::Cut(left, count)),
        1 => (any::<bool>(), 1..4_usize, element()).prop_map(|(l, n, element)| Step::RemoveEqual(l, n, element)),
        1 => Just(Step::Clone),
    ]
}

fn end(left: bool) -> End {
    if left { End::Left } else { End::Right }
}

fn remove_equal(model: &mut VecDeque<Vec<u8>>, left: bool, count: usize, element: &[u8]) -> usize {
    let mut removed = 0;
    while removed < count {
        let mut elements = model.iter();
        let found =
            if left { elements.position(|e| e == element) } else { elements.rposition(|e| e == element) };
        let Some(at) = found else { break };
        model.remove(at);
        removed += 1;
    }
    removed
}

fn apply(list: &mut List, model: &mut VecDeque<Vec<u8>>, step: Step, limits: &Limits) {
    let len = model.len();
    match step {
        Step::Push(left, element) => {
            list.push(end(left), &element, limits);
            if left { model.push_front(element) } else { model.push_back(element) }
        }
        Step::Pop(left) => {
            let expected = if left { model.pop_front() } else { model.pop_back() };
            let peeked = list.peek(end(left)).map(|element| element.to_vec());
            assert_eq!(peeked, expected);
            assert_eq!(list.pop(end(left)), expected.is_some());
        }
        Step::Set(at, element) if len > 0 => {
            list.set(at % len, &element, limits);
            model[at % len] = element;
        }
        Step::Insert(at, element) if len > 0 => {
            list.insert(at % len, &element, limits);
            model.insert(at % len, element);
        }
        Step::Set(..) | Step::Insert(..) => {}
        Step::Cut(left, count) => {
            list.cut(end(left), count);
            model.drain(end(left).outer(count.min(len), len));
        }
        Step::RemoveEqual(left, count, element) => {
            let removed = list.remove_equal(&element, count, end(left), limits);
            assert_eq!(removed, remove_equal(model, left, count, &element));
        }
        Step::Clone => {
            let copy = list.clone();
            assert_eq!(&copy, list);
            *list = copy;
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(150))]

    /// Checks access from both ends and by index, the memory accounting, and that building equals pushing.
    #[test]
    fn a_list_behaves_as_a_deque(
        steps in prop_oneof![
            prop::collection::vec(step(any_element), 0..80),
            prop::collection::vec(step(integer_element), 0..80),
        ],
        size in prop::sample::select(&SIZES[..]),
    ) {
        let (mut list, mut model, limits) = (List::new(), VecDeque::new(), limits(size));
        let mut general = List(Form::Small(Small::default()));
        for step in steps {
            apply(&mut general, &mut model.clone(), step.clone(), &limits);
            general.settle(&limits);
            apply(&mut list, &mut model, step, &limits);
            list.settle(&limits);
            prop_assert_eq!(list.len(), model.len());
            prop_assert_eq!(layout(&list), layout(&general));
            for (bytes, elements) in list.pieces_from(0) {
                prop_assert_eq!(bytes, 7 + elements.map(Element::listpack_bytes).sum::<usize>());
            }
            prop_assert_eq!(list.heap_bytes(), list.counted_heap_bytes());
        }
        let bytes = |element: Element<'_>| element.to_vec();
        prop_assert!(list.iter().map(bytes).eq(model.iter().cloned()));
        prop_assert!(list.iter().rev().map(bytes).eq(model.iter().rev().cloned()));
        for (number, element) in model.iter().enumerate() {
            prop_assert_eq!(list.get(number).map(bytes), Some(element.clone()));
            prop_assert!(list.iter_from(number).map(bytes).eq(model.iter().skip(number).cloned()));
        }
        prop_assert_eq!(list.get(model.len()), None);
        prop_assert_eq!(list.iter_from(model.len()).count(), 0);
        let (mut builder, mut pushed) = (Builder::new(&limits), List::new());
        list.iter().for_each(|element| builder.push(element));
        model.iter().for_each(|element| pushed.push(End::Right, element, &limits));
        let built = builder.finish(false);
        prop_assert!(built == list && built.iter().rev().eq(list.iter().rev()));
        prop_assert!(model.len() == 1 || layout(&built) == layout(&pushed) && built.heap_bytes() <= pushed.heap_bytes());
    }
}
