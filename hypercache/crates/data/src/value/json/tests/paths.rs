use jsonpath_rust::JsonPath;

use super::*;

#[test]
fn standard_paths_select_what_the_library_selects() {
    let mut random = Random(3);
    for _ in 0..600 {
        let (document, path) = (document(&random.value(3)), random.path());
        let mut ours: Vec<_> =
            select(&document, &path).unwrap().iter().map(|found| model(found.node).to_string()).collect();
        let mut expected: Vec<_> =
            model(document.root()).query(&path).unwrap().iter().map(ToString::to_string).collect();
        ours.sort();
        expected.sort();
        assert_eq!(ours, expected, "{path} in {}", shown(document.root()));
    }
}

#[test]
fn the_dialect_of_redisjson_is_understood() {
    let document = document(
        r#"{"a-b":[1,2,3],"$x":4,"7":5,"q\"']":6,"é":7,"max":2,"rows":[
            {"n":1,"id":9007199254740993,"s":"Ada","t":["x","y"]},{"n":2,"id":9007199254740992,"s":"bob","o-k":true}]}"#,
    );
    for (path, expected) in [
        ("a-b[-1]", "[3]"),
        (".a-b.[0]", "[1]"),
        ("$[ 'a-b' ][ 2 , 0 ]", "[3,1]"),
        ("$.a-b[1:9223372036854775807]", "[2,3]"),
        ("$.a-b[::-1]", "[3,2,1]"),
        ("$.a-b[::0]", "[]"),
        ("$.a-b[-9223372036854775808]", "[]"),
        ("$x", "[4]"),
        ("$.7", "[5]"),
        (r#"$['q"\']',"q\"']"]"#, "[6,6]"),
        ("$['é','max']", "[7,2]"),
        ("..n", "[1,2]"),
        ("$.a-b[?(@ >= $.max)]", "[2,3]"),
        ("$.a-b[?@==1.0||@>1&&@>2]", "[1,3]"),
        ("$.a-b[?!(@==1)]", "[2,3]"),
        ("$.rows[?(@.id==9007199254740993)].n", "[1]"),
        ("$.rows[?(@.s =~ '(?i)^a')].n", "[1]"),
        ("$.rows[?(@.s =~ '(')].n", "[]"),
        ("$.rows[?(@.t[*]=='y')].n", "[1]"),
        ("$.rows[?(@.o-k!=true)].n", "[1]"),
        ("$.rows[?(@.no==@.no)].n", "[]"),
        ("$.rows[?@==$.rows[1]].n", "[2]"),
        ("$.rows[?!@.t].n", "[2]"),
        ("$.rows[?length(@.s)==3 && count(@.t.*)==2].n", "[1]"),
        ("$.rows[?match(@.s,'A|b.b')].n", "[2]"),
        ("$.rows[?value(@.t.*)=='x'].n", "[]"),
    ] {
        let found: Vec<_> =
            select(&document, path).expect(path).iter().map(|found| found.node.clone()).collect();
        assert_eq!(shown(&found.into()), expected, "{path}");
    }
}

#[test]
fn malformed_paths_are_refused() {
    for path in [
        "", " ", "\n", "$.", "$..", "$...a", "$[", "$[]", "$[1 2]", "$[1.5]", "$[0]a", "a b", "$['a]",
        "$[?(@>)]", "$[?(@]", r"$['\q']",
    ] {
        assert!(matches!(Path::parse(path.as_bytes()), Err(Error::Path(_))), "{path}");
    }
}

#[test]
fn damaged_paths_fail_only_with_a_syntax_error() {
    let (mut random, document) = (Random(4), document(r#"{"a":[1,{"a":"x"}],"b":2}"#));
    for _ in 0..2000 {
        let mut path = random.path();
        let junk =
            ["é", "'", "\\", "[", "]", "(", "?", "@", "$", "=~", "!", "-", ",", ":", " ", "count(", "\0"];
        path.insert_str(random.below(path.len() + 1), random.pick(&junk));
        assert!(matches!(select(&document, &path), Ok(_) | Err(Error::Path(_))), "{path}");
    }
}

#[test]
fn work_and_memory_are_bounded() {
    let deep = document(&format!("{}\"x\"{}", "[".repeat(NESTING_MAX), "]".repeat(NESTING_MAX)));
    assert_eq!(select(&deep, "$..[?@..*]").unwrap().len(), NESTING_MAX - 1);
    let doubling = format!("${}", "[0,0]".repeat(100));
    for path in [
        doubling.clone(),
        format!("${}", "..*".repeat(100)),
        format!("$[?{}@{}]", "(".repeat(1000), ")".repeat(1000)),
        format!("$[?{}@{}]", "length(".repeat(20), ")".repeat(20)),
        format!("${}{}", format!("{}[?$", "[0]".repeat(100)).repeat(30), "]".repeat(30)),
        "$..[?@=~'((x{999}){999}){999}']".to_owned(),
        format!("$..[?@=~'(?i){}']", "[ -\u{10ffff}]".repeat(200)),
    ] {
        assert_eq!(select(&deep, &path).unwrap_err(), Error::TooComplex, "{path}");
    }
    let refused = Path::parse(doubling.as_bytes()).unwrap().select(&deep, &mut Budget::new(|_| false));
    assert_eq!(refused.unwrap_err(), Error::NoMemory);
}
