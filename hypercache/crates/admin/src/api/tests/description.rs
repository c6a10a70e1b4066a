//! The OpenAPI description matches the routes and their responses.

use std::collections::BTreeSet;

use axum::http::Method;

use super::*;

/// Substitutes sample values for the parameters of a path.
pub(super) fn filled(path: &str) -> String {
    [
        ("{store}", "default"),
        ("{key}", "k"),
        ("{field}", "f"),
        ("{member}", "m"),
        ("{item}", "i"),
        ("{file}", "icon.svg"),
    ]
    .iter()
    .fold(path.to_owned(), |path, (location, name)| path.replace(location, name))
}

#[test]
fn the_description_has_each_route_and_nothing_else() {
    let described: BTreeSet<(String, String)> = openapi::description()["paths"]
        .as_object()
        .unwrap()
        .iter()
        .flat_map(|(path, item)| {
            item.as_object().unwrap().keys().map(|method| (path.clone(), method.to_uppercase()))
        })
        .filter(|(_, method)| method != "PARAMETERS")
        .collect();
    let served: BTreeSet<(String, String)> = routes::all()
        .iter()
        .flat_map(|(path, methods, _)| {
            methods.iter().map(|method| ((*path).to_owned(), (*method).to_owned()))
        })
        .collect();
    assert_eq!(described, served);
}

#[tokio::test]
async fn each_route_takes_the_methods_it_lists_and_no_other() {
    let fixture = Fixture::new();
    for (path, methods, _) in routes::all() {
        for method in ["GET", "HEAD", "PUT", "POST", "DELETE", "PATCH"] {
            let request =
                Request::builder().method(Method::from_bytes(method.as_bytes()).unwrap()).uri(filled(path));
            let status = fixture.send(request.body(Body::empty()).unwrap()).await.status();
            // Every GET route also accepts HEAD.
            let taken = methods.contains(&method) || (method == "HEAD" && methods.contains(&"GET"));
            assert_eq!(status != StatusCode::METHOD_NOT_ALLOWED, taken, "{method} {path}: {status}");
        }
    }
}

/// Asserts, recursively, that `value` has the required members of `schema` and no undescribed ones.
fn assert_matches_schema(value: &Value, schema: &Value, location: &str) {
    if let Some(name) = schema["$ref"].as_str() {
        let name = name.strip_prefix("#/components/schemas/").unwrap();
        return assert_matches_schema(
            value,
            &openapi::description()["components"]["schemas"][name],
            &format!("{location}:{name}"),
        );
    }
    if let Some(choices) = schema["oneOf"].as_array().filter(|_| value.is_object()) {
        let has_members = |choice: &&Value| {
            let required = choice["required"].as_array();
            required.is_some_and(|names| names.iter().all(|name| value.get(name.as_str().unwrap()).is_some()))
        };
        let choice =
            choices.iter().find(has_members).unwrap_or_else(|| panic!("{location}: {value} fits no choice"));
        return assert_matches_schema(value, choice, location);
    }
    let may_be_null = schema["type"].as_array().is_some_and(|kinds| kinds.contains(&json!("null")));
    if value.is_null() && may_be_null {
        return;
    }
    if let Some(properties) = schema["properties"].as_object() {
        let members = value.as_object().unwrap_or_else(|| panic!("{location}: {value} is not an object"));
        for name in schema["required"].as_array().into_iter().flatten() {
            assert!(members.contains_key(name.as_str().unwrap()), "{location}: {value} has no {name}");
        }
        for (name, member) in members {
            let described =
                properties.get(name).unwrap_or_else(|| panic!("{location}: {name} is not described"));
            assert_matches_schema(member, described, &format!("{location}.{name}"));
        }
    }
    for item in value.as_array().filter(|_| schema["items"].is_object()).into_iter().flatten() {
        assert_matches_schema(item, &schema["items"], &format!("{location}[]"));
    }
    let kinds = match &schema["type"] {
        Value::String(kind) => vec![kind.as_str()],
        Value::Array(kinds) => kinds.iter().filter_map(Value::as_str).collect(),
        _ => return,
    };
    let kind = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_f64() => "number",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    let is_allowed = kinds.contains(&kind) || (kind == "integer" && kinds.contains(&"number"));
    assert!(is_allowed, "{location}: {value} is {kind}, not {kinds:?}");
}

#[tokio::test]
async fn responses_match_their_schemas() {
    let fixture = Fixture::with(Setup { key_filter: Some(0.01), ..Setup::default() });
    let items = json!({"items": [{"key": "b", "value": [1], "ttl": "1h"}, {"key": "c", "value": "x"}]});
    let raw = Request::put("/api/cache/%FF").body(Body::from(vec![0xfe])).unwrap();
    let raw: Value = serde_json::from_slice(&bytes(fixture.send(raw).await).await).unwrap();
    let responses = [
        ("Written", fixture.put("a", json!({"value": 1})).await.1),
        ("Written", raw),
        ("Value", fixture.get("a").await.1),
        ("Value", fixture.get("%FF").await.1),
        ("BatchWritten", fixture.call("POST", "/api/cache/batch/put", items.to_string()).await.1),
        ("BatchFound", fixture.call("POST", "/api/cache/batch/get", r#"{"keys":["a","b","c","d"]}"#).await.1),
        ("Problem", fixture.get("nothing").await.1),
    ];
    let others = store_responses(&fixture).await.into_iter().chain(node_responses(&fixture).await);
    let others = others.chain(admin::responses().await).chain(recent::responses().await);
    for (name, answer) in responses.into_iter().chain(others) {
        assert_matches_schema(&answer, &json!({"$ref": format!("#/components/schemas/{name}")}), "answer");
    }
}

async fn store_responses(fixture: &Fixture) -> Vec<(&'static str, Value)> {
    let field =
        json!({"items": [{"field": "f", "value": 1}, {"field_base64": "/w==", "value_base64": "/w=="}]});
    let values = json!({"side": "left", "items": [{"value": null}, {"value_base64": "/w=="}]});
    let members = json!({"items": [{"member": "m"}, {"member_base64": "/w=="}]});
    let scored = json!({"items": [{"member": "m", "score": 1}, {"member": "n", "score": "inf"}]});
    fixture.command(&["JSON.SET", "j", "$", r#"{"a":1}"#]);
    let mut responses = Vec::new();
    for (name, method, path, body) in [
        ("Counter", "POST", "/counters/n", json!({"by": 1.5})),
        ("Counter", "GET", "/counters/n", Value::Null),
        ("JsonDocument", "GET", "/json/j", Value::Null),
        ("JsonDocument", "GET", "/json/j?path=$.a", Value::Null),
        ("Added", "PATCH", "/hashes/h", field),
        ("Hash", "GET", "/hashes/h", Value::Null),
        ("FieldAdded", "PUT", "/hashes/h/fields/%FF", json!({"value": 1})),
        ("FieldValue", "GET", "/hashes/h/fields/f", Value::Null),
        ("Pushed", "POST", "/lists/l", values),
        ("List", "GET", "/lists/l", Value::Null),
        ("Popped", "POST", "/lists/l/pop", json!({"side": "right"})),
        ("Added", "POST", "/sets/s", members),
        ("Set", "GET", "/sets/s", Value::Null),
        ("Member", "GET", "/sets/s/members/m", Value::Null),
        ("MemberAdded", "PUT", "/sets/s/members/%FE", Value::Null),
        ("Added", "POST", "/zsets/z", scored),
        ("SortedSet", "GET", "/zsets/z", Value::Null),
        ("Ranked", "GET", "/zsets/z/members/n", Value::Null),
        ("MemberAdded", "PUT", "/zsets/z/members/o", json!({"score": 2})),
        ("Scored", "POST", "/zsets/z/members/o", json!({"by": -1})),
        ("KeyTtl", "PUT", "/keys/z/ttl", json!({"ttl": "1h"})),
        ("Key", "GET", "/keys/z", Value::Null),
        ("KeyPage", "GET", "/keys?count=2", Value::Null),
        ("MissRatios", "GET", "/mrc", Value::Null),
        ("Life", "GET", "/keys/z/why", Value::Null),
        ("Life", "GET", "/keys/unknown/why", Value::Null),
        ("FilterAdded", "POST", "/filters/f", json!({"items": [{"item": "i"}]})),
        ("FilterItemAdded", "PUT", "/filters/g/items/%FF?kind=bloom", Value::Null),
        ("MayContain", "GET", "/filters/f/items/i", Value::Null),
        ("Filter", "GET", "/filters/f", Value::Null),
        ("Filter", "GET", "/filters/g", Value::Null),
    ] {
        let (status, answer) = fixture.call_store(method, path, body).await;
        assert_eq!(status, StatusCode::OK, "{method} {path}: {answer}");
        responses.push((name, answer));
    }
    responses
}

async fn node_responses(fixture: &Fixture) -> Vec<(&'static str, Value)> {
    fixture.put("big", json!({"value": "x".repeat(5000)})).await;
    let mut responses = Vec::new();
    for (name, method, path, body) in [
        ("HotKeys", "GET", "/api/hotkeys", String::new()),
        ("HotKeys", "GET", "/api/hotkeys?by=size&store=default&count=3", String::new()),
        ("Store", "GET", "/api/stores/default", String::new()),
        ("StoreFilter", "GET", "/api/filter/default", String::new()),
        ("Stores", "GET", "/api/stores", String::new()),
        ("Stats", "GET", "/stats", String::new()),
        ("Stats", "GET", "/stats?node=node-1", String::new()),
        ("CacheStats", "GET", "/api/cache/stats", String::new()),
        ("Health", "GET", "/health", String::new()),
        ("Probe", "GET", "/health/ready", String::new()),
        ("ClusterReport", "GET", "/api/cluster", String::new()),
        ("EntryPoint", "GET", "/api/cache", String::new()),
        ("CommandAnswer", "POST", "/api/command", r#"[["GET","big"],["NOSUCH"]]"#.to_owned()),
        ("Comparison", "GET", "/api/diagnose/compare", String::new()),
        ("BulkJobs", "GET", "/api/bulk", String::new()),
        ("Rules", "GET", "/api/rules", String::new()),
        ("Prefixes", "GET", "/api/prefixes", String::new()),
        ("Usage", "GET", "/api/usage", String::new()),
        ("Queues", "GET", "/api/queues", String::new()),
        ("Clients", "GET", "/api/clients", String::new()),
        ("Diagnosis", "GET", "/api/diagnose", String::new()),
        ("Diagnosis", "GET", "/api/diagnose?since=1h", String::new()),
        ("History", "GET", "/api/history?points=2", String::new()),
    ] {
        let (status, answer) = fixture.call(method, path, body).await;
        assert_eq!(status, StatusCode::OK, "{method} {path}: {answer}");
        responses.push((name, answer));
    }
    responses
}

#[test]
fn every_component_is_defined_and_used() {
    fn walk(value: &Value, found: &mut BTreeSet<String>) {
        if let Some(name) = value.get("$ref").and_then(Value::as_str) {
            found.insert(name.to_owned());
        }
        let members = value.as_object().into_iter().flat_map(|members| members.values());
        members.chain(value.as_array().into_iter().flatten()).for_each(|member| walk(member, found));
    }
    let description = openapi::description();
    let mut found = BTreeSet::new();
    walk(&description, &mut found);
    let defined = |kind: &'static str| {
        let names = description["components"][kind].as_object().unwrap().keys();
        names.map(move |name| format!("#/components/{kind}/{name}"))
    };
    assert_eq!(found, defined("schemas").chain(defined("responses")).collect(), "used and defined");
}

/// The attributes that state the limit cannot refer to the constant.
#[test]
fn the_item_limit_is_the_real_one() {
    let schemas = &openapi::description()["components"]["schemas"];
    for path in [
        "/BatchGet/properties/keys",
        "/BatchPut/properties/items",
        "/FilterKeys/properties/keys",
        "/Push/properties/items",
    ] {
        assert_eq!(
            schemas.pointer(path).unwrap()["maxItems"],
            hypercache_server_http::item::ITEMS_MAX,
            "{path}"
        );
    }
    assert_eq!(schemas["Pop"]["properties"]["count"]["maximum"], hypercache_server_http::item::ITEMS_MAX);
}

#[tokio::test]
async fn exactly_the_protected_routes_document_status_401() {
    let fixture = Fixture::with(Setup { password: Some("secret"), ..Setup::default() });
    let description = openapi::description();
    for (path, item) in description["paths"].as_object().unwrap() {
        for (method, operation) in item.as_object().unwrap().iter().filter(|(name, _)| *name != "parameters")
        {
            let request = Request::builder()
                .method(method.to_uppercase().as_str())
                .uri(filled(path))
                .body(Body::empty())
                .unwrap();
            let refused = fixture.send(request).await.status() == StatusCode::UNAUTHORIZED;
            assert_eq!(refused, operation["responses"].get("401").is_some(), "{method} {path}");
        }
    }
}
