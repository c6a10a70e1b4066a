//! The availability zone that a node reports.

use hypercache_test_support::Client;

/// What Valkey does when it is started in the zone `eu-1a`.
pub fn check_replies(mut client: Client) {
    assert_eq!(client.query("CONFIG GET availability-zone"), "availability-zone\neu-1a");
    assert!(client.query("INFO server").contains("\r\navailability_zone:eu-1a\r\n"));
    assert!(client.query("HELLO").ends_with("\navailability_zone\neu-1a"));
    assert!(client.query("CONFIG SET availability-zone b; HELLO").ends_with("\navailability_zone\nb"));
    client.command(&["CONFIG", "SET", "availability-zone", ""]);
    assert!(client.query("INFO server").contains("\r\navailability_zone:\r\n"));
    assert!(!client.query("HELLO").contains("availability"));
}
