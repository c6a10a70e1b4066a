//! The console, as far as it can be tested without a browser.

use axum::http::HeaderMap;

use super::*;

/// The `Accept` header of a browser.
const BROWSER: &str = "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8";

/// Returns the headers and the body of a response, which must have status 200.
async fn read(fixture: &Fixture, path: &str) -> (HeaderMap, String) {
    let request = Request::get(path).header("accept", BROWSER).body(Body::empty()).unwrap();
    let response = fixture.send(request).await;
    assert_eq!(response.status(), StatusCode::OK, "{path}");
    (response.headers().clone(), String::from_utf8(bytes(response).await).unwrap())
}

/// Every substring between `before` and `after`.
fn between<'a>(text: &'a str, before: &str, after: &str) -> Vec<&'a str> {
    text.split(before).skip(1).filter_map(|rest| rest.split(after).next()).collect()
}

#[tokio::test]
async fn browsers_get_the_page_and_programs_get_links() {
    let fixture = Fixture::with(Setup { password: Some("secret"), ..Setup::default() });
    let (headers, page) = read(&fixture, "/").await;
    assert_eq!(headers["content-type"], "text/html; charset=utf-8");
    assert_eq!(headers["vary"], "accept");
    assert!(page.starts_with("<!doctype html>") && page.contains("lang=\"en\""));
    for accepted in [None, Some("*/*"), Some("application/json")] {
        let mut request = Request::get("/");
        if let Some(accepted) = accepted {
            request = request.header("accept", accepted);
        }
        let response = fixture.send(request.body(Body::empty()).unwrap()).await;
        assert_eq!(response.status(), StatusCode::OK);
        assert_eq!(response.headers()["vary"], "accept");
        let links: Value = serde_json::from_slice(&bytes(response).await).unwrap();
        assert_eq!(links["links"]["statistics"], json!("/stats"), "{accepted:?}");
    }
}

/// Fetches the page and every file that it references, directly or indirectly.
async fn files(fixture: &Fixture) -> Vec<(String, HeaderMap, String)> {
    let mut pending = vec!["/".to_owned()];
    let mut found: Vec<(String, HeaderMap, String)> = Vec::new();
    while let Some(path) = pending.pop() {
        if found.iter().any(|(known, ..)| *known == path) {
            continue;
        }
        let (headers, text) = read(fixture, &path).await;
        pending
            .extend(between(&text, "=\"/console/", "\"").into_iter().map(|name| format!("/console/{name}")));
        pending.extend(between(&text, " from './", "'").into_iter().map(|name| format!("/console/{name}")));
        found.push((path, headers, text));
    }
    found
}

#[tokio::test]
async fn every_file_is_served_and_revalidated_by_etag() {
    let fixture = Fixture::with(Setup { password: Some("secret"), ..Setup::default() });
    let files = files(&fixture).await;
    assert!(files.len() > 10, "too few file references were found: {}", files.len());
    for (path, headers, _) in &files {
        let kind = match path.rsplit('.').next() {
            Some("js") => "text/javascript; charset=utf-8",
            Some("css") => "text/css; charset=utf-8",
            Some("svg") => "image/svg+xml",
            _ => "text/html; charset=utf-8",
        };
        assert_eq!(headers["content-type"], kind, "{path}");
        assert_eq!(headers["cache-control"], "no-cache", "{path}");
        let tag = headers["etag"].to_str().unwrap();
        for (tag, status) in [(tag, 304), (&format!("\"other\", W/{tag}"), 304), ("\"other\"", 200)] {
            let request = Request::get(path).header("accept", BROWSER).header("if-none-match", tag);
            let response = fixture.send(request.body(Body::empty()).unwrap()).await;
            assert_eq!(response.status().as_u16(), status, "{path} {tag}");
            assert_eq!(bytes(response).await.is_empty(), status == 304, "{path} {tag}");
        }
    }
    assert_eq!(fixture.call("GET", "/console/index.html", "").await.0, StatusCode::NOT_FOUND);
    assert_eq!(fixture.call("GET", "/console/", "").await.0, StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn the_console_uses_no_external_or_inline_code() {
    for (path, headers, text) in files(&Fixture::new()).await {
        let policy = headers["content-security-policy"].to_str().unwrap();
        assert!(policy.starts_with("default-src 'self';") && !policy.contains("unsafe"), "{path}: {policy}");
        assert_eq!(headers["x-content-type-options"], "nosniff", "{path}");
        assert_eq!(headers["referrer-policy"], "no-referrer", "{path}");
        let addresses = text.replace("http://www.w3.org/2000/svg", "");
        assert!(!addresses.contains("://"), "{path} refers to another origin");
        for inline in [" style=\"", " onclick=", "<style", "<script>", "innerHTML", "eval("] {
            assert!(!text.contains(inline), "{path}: {inline}");
        }
    }
}

#[tokio::test]
async fn api_responses_forbid_caching_and_cross_origin_use() {
    let fixture = Fixture::new();
    for path in ["/stats", "/metrics", "/nothing"] {
        let request = Request::get(path).header("origin", "http://elsewhere").body(Body::empty()).unwrap();
        let response = fixture.send(request).await;
        let headers = response.headers();
        assert_eq!(headers["cache-control"], "no-store", "{path}");
        assert_eq!(
            headers["content-security-policy"], "default-src 'none'; frame-ancestors 'none'",
            "{path}"
        );
        assert_eq!(headers["x-frame-options"], "DENY", "{path}");
        assert_eq!(headers["referrer-policy"], "no-referrer", "{path}");
        assert_eq!(headers["cross-origin-resource-policy"], "same-origin", "{path}");
        assert!(!headers.keys().any(|name| name.as_str().starts_with("access-control-")), "{path}");
    }
}
