//! A value that has changed in memory is reported, and is neither returned nor silently left out.

use hypercache_test_support::wait_until;

use crate::support::compression::configured;
use crate::support::databases::expect;

#[test]
fn commands_fail_until_the_key_is_deleted_or_overwritten() {
    let node = configured("");
    let mut client = node.client();
    client
        .query(r#"DEBUG COMPRESSION FORCE; SET s text; SET intact text; JSON.SET j $ {"a":[1]}; HSET h a 1"#);
    client.query(
        "DEBUG COMPRESSION DAMAGE s; DEBUG COMPRESSION DAMAGE j; DEBUG COMPRESSION DAMAGE h; RPUSH l h",
    );
    let commands = "GET s; GETRANGE s 0 1; GETEX s EX 100; GETDEL s; GETSET s new; SET s new GET; APPEND s more; \
        SETRANGE s 0 x; INCR s; SETBIT s 0 1; BITCOUNT s; BITOP OR to s intact; LCS s intact; PFADD s a; DUMP s; \
        COPY s to; SORT l BY nosort GET *->a; HGET h a; HGETALL h; HSET h b 2; HDEL h a; HINCRBY h a 1; HSCAN h 0; \
        HEXPIRE h 100 FIELDS 1 a; JSON.GET j; JSON.MGET j $; JSON.SET j $.b 1; JSON.DEL j $.a; \
        RENAME s to; MOVE s 1; MGET intact s; EVAL return(redis.call('GET','s')) 1 s";
    expect(&mut node.client(), &[("SELECT 1", "OK")]);
    let replies = commands.split(';').map(|command| (command, client.text(command)));
    let others: Vec<_> =
        replies.filter(|(_, reply)| !reply.contains("compressed value is damaged")).collect();
    assert!(others.is_empty(), "{others:?}");
    assert_eq!(node.get("/api/cache/s").status, 503);
    wait_until("the damage is logged", || {
        node.events().iter().any(|event| event == "compression-value-damaged")
    });

    expect(
        &mut client,
        &[("EXISTS s h j", "3"), ("EXISTS to", "0"), ("TYPE h", "hash"), ("GET intact", "text")],
    );
    expect(&mut client, &[("SET s new", "OK"), ("GET s", "new"), ("DEL h j", "2"), ("HSET h a 2", "1")]);
}

#[test]
fn a_search_fails_while_a_key_of_its_index_is_damaged() {
    let node = configured("");
    let mut client = node.client();
    let create = |name: &str| format!("FT.CREATE {name} PREFIX 1 doc: SCHEMA n NUMERIC");
    let add =
        |keys: &str| keys.split(' ').for_each(|key| assert_eq!(node.query(&format!("HSET {key} n 1")), "1"));
    client.query("DEBUG COMPRESSION FORCE");
    add("doc:1 doc:2 doc:3 other");
    client.query(&create("earlier"));
    let count = |name: &str| node.client().text(&format!("FT.SEARCH {name} * LIMIT 0 0"));
    let all = count("earlier");
    assert!(all.contains('3'), "{all}");
    client.query("DEBUG COMPRESSION DAMAGE doc:2; DEBUG COMPRESSION DAMAGE other");
    client.query(&create("later"));

    let error = "ERR key 'doc:2': the compressed value is damaged";
    for reply in [client.text("FT.SEARCH earlier *"), client.text("FT.SEARCH later *"), count("later")] {
        assert!(reply.starts_with(error), "{reply}");
    }
    client.query("DEL doc:2");
    add("doc:2");
    assert_eq!([count("earlier"), count("later")], [all.as_str(); 2]);

    // A change of the TTL makes the indexes read the key again. A swap replaces it.
    client.query("DEBUG COMPRESSION DAMAGE doc:2; EXPIRE doc:2 1000");
    assert!(count("earlier").starts_with(error));
    client.query("SWAPDB 0 1");
    add("doc:4 doc:5 doc:6");
    assert_eq!(count("earlier"), all);
}
