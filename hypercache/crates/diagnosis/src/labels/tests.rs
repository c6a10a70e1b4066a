//! The keys of real frameworks, as the default settings show them.

use hypercache_config::KeyRedaction;

use super::*;
use crate::tests::telemetry;

/// Keys and their patterns.
const READABLE: &[(&str, &str)] = &[
    ("orders:1042", "orders:*"),
    ("session:9f8c2d1e4b7a4c3d8e6f0a1b2c3d4e5f:data", "session:*:data"),
    ("user:17:profile", "user:*:profile"),
    ("user:profile:17", "user:profile:*"),
    ("user_recommendations:17", "user_recommendations:*"),
    ("api:v2:products:88", "api:v2:products:*"),
    ("radiology:worklist:88", "radiology:worklist:*"),
    ("getUserById:7", "getUserById:*"),
    ("cart:{550e8400-e29b-41d4-a716-446655440000}:items", "cart:{*}:items"),
    ("ratelimit:203.0.113.9:1799999940", "ratelimit:*:*"),
    ("otp:grace.hopper@example.com", "otp:*"),
    ("apikey:sk_live_4eC39HqLyjWDarjtT1zdp7dc", "apikey:sk_live_*"),
    (
        "jwt:blacklist:eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiIxMjM0NTY3ODkwIn0.dBjftJeZ4CVPmB92K27uhbUJU1p1r",
        "jwt:blacklist:*",
    ),
    // Django
    (":1:django.contrib.sessions.cache5k2x8w1m9q3z7v4b6n0c2j8h5g1f3d7s", ":*:django.contrib.sessions.*"),
    (":1:product:88", ":*:product:*"),
    // Rails
    (
        "views/products/show:3f2a9c1d7e5b4a6c8d0e1f2a3b4c5d6e/products/88-20270109101500",
        "views/products/show:*/products/*",
    ),
    ("rack::attack:29999999:logins/ip:203.0.113.9", "rack::attack:*:logins/ip:*"),
    // Laravel
    ("laravel_database_laravel_cache_:users:17", "laravel_database_laravel_cache_:users:*"),
    // Spring
    ("spring:session:sessions:550e8400-e29b-41d4-a716-446655440000", "spring:session:sessions:*"),
    (
        "spring:session:sessions:expires:550e8400-e29b-41d4-a716-446655440000",
        "spring:session:sessions:expires:*",
    ),
    ("products::88", "products::*"),
    // Sidekiq, BullMQ and Celery
    ("stat:processed:2027-01-09", "stat:processed:*"),
    ("queue:emails", "queue:emails"),
    ("bull:mail:4711", "bull:mail:*"),
    ("bull:mail:wait", "bull:mail:wait"),
    ("celery-task-meta-550e8400-e29b-41d4-a716-446655440000", "celery-task-meta-*"),
    ("celery", "celery"),
];

/// Keys and the text that must not appear.
const PRIVATE: &[(&str, &str)] = &[
    ("zbigniew", "zbigniew"),
    ("profile:zbigniew", "zbigniew"),
    ("leaderboard:zbigniew", "zbigniew"),
    (":1:zbigniew", "zbigniew"),
    ("users::zbigniew", "zbigniew"),
    ("user:zbigniew:orders:17", "zbigniew"),
    ("user_zbigniew_17", "zbigniew"),
    ("userZbigniew:17", "Zbigniew"),
    ("cart:zbigniew84:17", "zbigniew"),
    ("tenant:7:member:zbigniew", "zbigniew"),
    ("login:failures:zbigniew:1799999940", "zbigniew"),
    ("views/users/zbigniew/posts/17", "zbigniew"),
    ("report:zbigniew.nowak:17", "nowak"),
    ("zbigniew.nowak:17", "nowak"),
    ("report:alice:17", "alice"),
    ("alice:17", "alice"),
    ("export:17:JohnSmith", "Smith"),
    ("queue:alice", "alice"),
    ("queue:user:zbigniew", "zbigniew"),
    ("queue:zbigniew@example.com", "zbigniew"),
    ("mail_to_zbigniew@localhost:17", "zbigniew"),
    ("sent:zbigniew%40example:17", "zbigniew"),
    ("spring:session:index:PRINCIPAL_NAME_INDEX_NAME:zbigniew", "zbigniew"),
    ("token:opensesame:17", "opensesame"),
    ("hook:xkqzvtrwp:17", "xkqzvtrwp"),
    ("hook:aXbQzRkWt:17", "aXbQzRkWt"),
    ("hook:ahoviwupenaqojekixurobaz:17", "ahoviwupen"),
    ("quota:ghp_16C7e42F292c6912E7710c838347Ae178B4a", "16C7e42F"),
    ("quota:AKIAIOSFODNN7EXAMPLE:17", "IOSFODNN"),
    ("auth:eyJhbGciOiJub25lIn0.eyJzdWIiOiJhZGEifQ.:17", "eyJ"),
    ("order:550e8400-e29b-41d4-a716-446655440000", "550e8400"),
];

#[test]
fn patterns_are_readable_by_default() {
    let (telemetry, _guard) = telemetry(KeyRedaction::Hashed);
    let label =
        |key: &str| pattern(telemetry.redaction(), &without_identifiers(key.as_bytes()), false).unwrap();
    let wrong = READABLE.iter().filter(|(key, expected)| label(key) != *expected);
    let wrong = Vec::from_iter(wrong.map(|(key, _)| (without_identifiers(key.as_bytes()), label(key))));
    assert_eq!(wrong, []);
}

#[test]
fn no_name_address_or_token_appears_in_a_pattern_a_queue_or_an_outline() {
    for mode in [KeyRedaction::Hashed, KeyRedaction::Off] {
        let (telemetry, _guard) = telemetry(mode);
        let redaction = telemetry.redaction();
        let shown = PRIVATE.iter().flat_map(|(key, secret)| {
            let text = without_identifiers(key.as_bytes());
            // A queue's name is shown without a `*`, so only keys that are named like a queue are tried as one.
            let as_queue = key.starts_with("queue:").then(|| queue(redaction, key.as_bytes())).flatten();
            let all = [pattern(redaction, &text, false), as_queue, redaction.outline(key.as_bytes())];
            all.into_iter().flatten().filter(move |it| it.contains(secret) || mode == KeyRedaction::Off)
        });
        assert_eq!(Vec::from_iter(shown), [""; 0]);
    }
}

#[test]
fn a_queue_keeps_its_name_and_gets_a_hash_for_its_identifiers() {
    let (telemetry, _guard) = telemetry(KeyRedaction::Hashed);
    let label = |key: &str| queue(telemetry.redaction(), key.as_bytes()).unwrap();
    for name in
        ["queue:emails", "bull:mail:wait", "celery", "rq:queue:default", "queues:default", "orders.created"]
    {
        assert_eq!(label(name), name);
    }
    for (one, other, name) in [
        ("jobs:tenant:17", "jobs:tenant:18", "jobs:tenant:*:"),
        ("celery\x06\x163", "celery\x06\x166", "celery:"),
    ] {
        assert!(label(one).starts_with(name) && label(one).len() == name.len() + 16, "{}", label(one));
        assert_ne!(label(one), label(other));
    }
}

#[test]
fn an_outline_says_what_kind_of_key_it_is() {
    let (telemetry, _guard) = telemetry(KeyRedaction::Hashed);
    for (key, expected) in [
        ("orders:1042", Some("orders:*")),
        ("user:zbigniew:17:cart", Some("user:*:cart")),
        ("config:flags", Some("config:*")),
        (":1:products", None),
        ("queue:emails", Some("queue:emails")),
        ("leaderboard", None),
        ("", None),
    ] {
        assert_eq!(telemetry.redaction().outline(key.as_bytes()).as_deref(), expected, "{key}");
    }
}
