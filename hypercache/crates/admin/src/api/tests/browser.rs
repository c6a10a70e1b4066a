//! Web pages cannot use a node that has no password; programs and the console can.

use super::*;

// The headers that these clients send with a same-origin GET over plain HTTP.
const CHROMIUM: &str = "connection: keep-alive|accept-language: en-US,en;q=0.9|user-agent: Mozilla/5.0 (X11; \
                        Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/156.0.0.0 Safari/537.36";
const FIREFOX_AS_NODE: &str = "connection: keep-alive|accept-language: *|user-agent: node";
const FIREFOX_BLANKED: &str = "connection: keep-alive|accept-language: |user-agent: ";
const NODE_FETCH: &str = "connection: keep-alive|accept-language: *|sec-fetch-mode: cors|user-agent: node";

/// Sends a request with headers separated by `|`. Returns the status and the problem's code.
async fn send(fixture: &Fixture, method: &str, path: &str, headers: &str) -> (u16, String) {
    let mut request = Request::builder().method(method).uri(path).header("content-type", "application/json");
    for (name, value) in headers.split('|').map(|header| header.split_once(": ").unwrap()) {
        request = request.header(name, value);
    }
    let response = fixture.send(request.body(Body::from(r#"["FLUSHALL"]"#)).unwrap()).await;
    let status = response.status().as_u16();
    let problem: Value = serde_json::from_slice(&bytes(response).await).unwrap_or_default();
    if status == 403 && method != "HEAD" {
        assert!(problem["detail"].as_str().unwrap().contains("security.allowed_hosts"), "{problem}");
    }
    (status, problem["code"].as_str().unwrap_or_default().to_owned())
}

async fn status(fixture: &Fixture, path: &str, headers: &str) -> u16 {
    send(fixture, "GET", path, headers).await.0
}

#[tokio::test]
async fn dns_rebinding_reaches_no_route_except_the_probes() {
    let fixture = Fixture::new();
    fixture.command(&["SET", "k", "v"]);
    for browser in [CHROMIUM, FIREFOX_AS_NODE, FIREFOX_BLANKED, "origin: http://page.test:9080"] {
        let headers = format!("host: page.test:9080|{browser}");
        for (path, methods, _) in routes::all() {
            let expected = if path.starts_with("/health/") { (200, "") } else { (403, "HOST_NOT_ALLOWED") };
            for method in methods {
                let (status, code) = send(&fixture, method, &description::filled(path), &headers).await;
                assert_eq!(status, expected.0, "{method} {path} {browser}");
                assert!(code == expected.1 || *method == "HEAD", "{method} {path}: {code}");
            }
        }
    }
    assert_eq!(fixture.get("k").await.1["value"], json!("v"));
}

#[tokio::test]
async fn a_browser_may_use_only_addresses_localhost_and_listed_names() {
    let allowed_hosts = &["Cache.Example", "*.corp.test", "https://proxy.test:8443/"];
    let fixture = Fixture::with(Setup { allowed_hosts, ..Setup::default() });
    for (expected, hosts) in [
        (200, "localhost localhost:9080 LOCALHOST.:1 a.localhost 127.0.0.1:9080 10.1.2.3 [::1] [::1]:9080"),
        (200, "cache.example:9080 a.b.corp.test proxy.test"),
        (403, "localhost.page.test 127.0.0.1.page.test xlocalhost node-1 [page.test] ."),
        (403, "a.cache.example cache.example.page.test xcorp.test corp.test"),
    ] {
        for host in hosts.split(' ') {
            assert_eq!(
                status(&fixture, "/stats", &format!("host: {host}|{CHROMIUM}")).await,
                expected,
                "{host}"
            );
        }
    }
    let any = Fixture::with(Setup { allowed_hosts: &["*"], ..Setup::default() });
    assert_eq!(status(&any, "/stats", &format!("host: page.test|{CHROMIUM}")).await, 200);
    assert_eq!(status(&any, "/stats", "host: localhost|origin: http://page.test").await, 403);
}

#[tokio::test]
async fn programs_may_use_any_host_name() {
    let fixture = Fixture::new();
    for program in [
        NODE_FETCH,
        "user-agent: curl/7.88.1",
        "user-agent: Prometheus/2.42.0|accept-encoding: gzip",
        "user-agent: kube-probe/1.31|connection: close",
        "user-agent: python-requests/2.32|connection: keep-alive|accept-encoding: gzip, deflate",
        "user-agent: Deno/2.1|accept-language: *",
        "user-agent: Mozilla/5.0 (Windows NT; Windows NT 10.0; en-US) WindowsPowerShell/5.1|connection: Keep-Alive",
        "user-agent: Mozilla/5.0 (Linux; Debian; en-US) PowerShell/7.4.6",
    ] {
        let headers = format!("host: cache.prod.svc:9080|{program}");
        assert_eq!(status(&fixture, "/metrics", &headers).await, 200, "{program}");
        assert_eq!(send(&fixture, "POST", "/api/command", &headers).await.0, 200, "{program}");
    }
}

#[tokio::test]
async fn cross_origin_requests_are_rejected() {
    let fixture = Fixture::with(Setup { allowed_hosts: &["proxy.test"], ..Setup::default() });
    fixture.command(&["SET", "k", "v"]);
    for page in [
        "origin: http://page.test",
        "origin: null",
        "origin: http://localhost:3000|sec-fetch-site: same-site",
        "sec-fetch-site: cross-site|sec-fetch-dest: image",
        "sec-fetch-site: same-site|sec-fetch-dest: iframe",
    ] {
        for (method, path) in [("POST", "/api/command"), ("DELETE", "/api/cache/k"), ("GET", "/")] {
            let answer = send(&fixture, method, path, &format!("host: localhost:9080|{page}")).await;
            assert_eq!(answer, (403, "CROSS_SITE".to_owned()), "{method} {path} {page}");
        }
    }
    assert_eq!(fixture.get("k").await.1["value"], json!("v"));
    for console in ["origin: http://localhost:9080", "origin: https://proxy.test", "sec-fetch-site: none"] {
        let headers = format!("host: localhost:9080|{console}");
        assert_eq!(send(&fixture, "POST", "/api/command", &headers).await.0, 200, "{console}");
    }
    let link = "host: localhost:9080|sec-fetch-site: cross-site|sec-fetch-dest: document";
    for (path, expected) in [("/", 200), ("/metrics", 200), ("/api/cache/k", 403)] {
        assert_eq!(status(&fixture, path, link).await, expected, "{path}");
    }
}

#[tokio::test]
async fn a_password_replaces_the_host_check() {
    let fixture = Fixture::with(Setup { password: Some("secret"), ..Setup::default() });
    let browser = format!("host: page.test|{CHROMIUM}");
    assert_eq!(status(&fixture, "/", &browser).await, 200);
    assert_eq!(status(&fixture, "/stats", &browser).await, 401);
    assert_eq!(status(&fixture, "/stats", &format!("{browser}|authorization: Bearer secret")).await, 200);
    // A browser attaches saved credentials to a form that another site submits.
    let form = Request::post("/api/command")
        .header("authorization", "Bearer secret")
        .header("origin", "http://page.test")
        .header("content-type", "application/x-www-form-urlencoded");
    let response = fixture.send(form.body(Body::from(r#"["FLUSHALL"]"#)).unwrap()).await;
    assert_eq!(response.status(), StatusCode::UNSUPPORTED_MEDIA_TYPE);
    fixture.state.authenticator.users.change("default", &[b"nopass"]).unwrap();
    assert_eq!(status(&fixture, "/stats", &browser).await, 403);
}
