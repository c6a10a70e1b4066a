//! Scripts and functions, over real connections.

pub mod lua_bugs;
pub mod shutdown;

use hypercache_test_support::{Client, text};

pub fn eval(client: &mut Client, script: &str, keys: &[&str], arguments: &[&str]) -> String {
    text(&client.command(&call(script, keys, arguments)))
}

pub fn call<'a>(script: &'a str, keys: &[&'a str], arguments: &[&'a str]) -> Vec<&'a str> {
    let counts = ["0", "1", "2", "3", "4"];
    let mut parts = vec!["EVAL", script, counts[keys.len()]];
    parts.extend(keys);
    parts.extend(arguments);
    parts
}
