use std::panic::{AssertUnwindSafe, catch_unwind};

use hypercache_command::error::REPLY_TOO_LONG;
use hypercache_command::spec::ScriptCommand as C;
use hypercache_resp::{OwnedArgs, Protocol, ReplyWriter};

use crate::Scripting;
use crate::test_bench::{Echo, answer, scripting};

fn run(scripting: &Scripting, command: C, parts: &[&str]) -> String {
    let parts: Vec<&[u8]> = parts.iter().map(|part| part.as_bytes()).collect();
    answer(scripting, command, Protocol::Resp2, &parts)
}

fn eval3(script: &str) -> String {
    answer(&scripting(), C::Eval, Protocol::Resp3, &[b"EVAL", script.as_bytes(), b"0"])
}

fn load(scripting: &Scripting, code: &str) -> String {
    run(scripting, C::FunctionLoad, &["FUNCTION", "LOAD", &format!("#!lua name=lib\n{code}")])
}

const DIGEST_OF_ONE: &str = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";

#[test]
fn scripts_are_cached_by_digest() {
    let scripting = scripting();
    let by_digest = ["EVALSHA", DIGEST_OF_ONE, "0"];
    assert_eq!(run(&scripting, C::EvalSha, &by_digest), "-NOSCRIPT No matching script. Please use EVAL.");
    assert_eq!(
        run(&scripting, C::ScriptLoad, &["SCRIPT", "LOAD", "return 1"]),
        format!("$40\r\n{DIGEST_OF_ONE}\r\n")
    );
    assert_eq!(run(&scripting, C::EvalSha, &by_digest), ":1\r\n");
    assert_eq!(run(&scripting, C::EvalSha, &["EVALSHA", &DIGEST_OF_ONE.to_uppercase(), "0"]), ":1\r\n");
    assert_eq!(
        run(&scripting, C::ScriptExists, &["SCRIPT", "EXISTS", DIGEST_OF_ONE, "x"]),
        "*2\r\n:1\r\n:0\r\n"
    );
    assert_eq!(scripting.census().scripts, 1);
    assert_eq!(run(&scripting, C::ScriptFlush, &["SCRIPT", "FLUSH"]), "+OK\r\n");
    assert_eq!(run(&scripting, C::EvalSha, &by_digest), "-NOSCRIPT No matching script. Please use EVAL.");
    assert_eq!(
        run(&scripting, C::ScriptFlush, &["SCRIPT", "FLUSH", "NOW"]),
        "-ERR SCRIPT FLUSH only support SYNC|ASYNC option"
    );
    assert_eq!(scripting.census().scripts, 0);
}

#[test]
fn each_script_sees_its_own_keys_and_arguments_however_it_accesses_them() {
    let scripting = scripting();
    for (number, (script, expected)) in [
        ("return KEYS[1]", "$2\r\nk0\r\n"),
        ("return 7", ":7\r\n"),
        ("return ARGV[1]", "$2\r\na2\r\n"),
        ("return _G['AR' .. 'GV'][1]", "$2\r\na3\r\n"),
        ("return loadstring('return KE' .. 'YS[1]')()", "$2\r\nk4\r\n"),
        ("return getfenv(1)['KEY' .. 'S'][1]", "$2\r\nk5\r\n"),
        ("return {#KEYS, #ARGV}", "*2\r\n:1\r\n:1\r\n"),
    ]
    .into_iter()
    .enumerate()
    {
        let given = [format!("k{number}"), format!("a{number}")];
        assert_eq!(
            run(&scripting, C::Eval, &["EVAL", script, "1", &given[0], &given[1]]),
            expected,
            "{script}"
        );
    }
}

#[test]
fn only_scripts_from_eval_are_evicted() {
    let scripting = scripting();
    let by_digest =
        |source: &str| run(&scripting, C::EvalSha, &["EVALSHA", &crate::api::sha1(source.as_bytes()), "0"]);
    run(&scripting, C::Eval, &["EVAL", "return -1", "0"]);
    run(&scripting, C::ScriptLoad, &["SCRIPT", "LOAD", "return -1"]);
    for number in 0..600 {
        run(&scripting, C::Eval, &["EVAL", &format!("return {number}"), "0"]);
    }
    assert_eq!((scripting.census().scripts, scripting.census().evicted_scripts), (501, 100));
    assert!(by_digest("return 99").starts_with("-NOSCRIPT"));
    for number in (100..600).chain([-1]) {
        assert_eq!(by_digest(&format!("return {number}")), format!(":{number}\r\n"));
    }
}

#[test]
fn numkeys_is_validated() {
    let scripting = scripting();
    for (count, error) in [
        ("x", "-ERR value is not an integer or out of range"),
        ("-1", "-ERR Number of keys can't be negative"),
        ("2", "-ERR Number of keys can't be greater than number of args"),
        ("9223372036854775807", "-ERR Number of keys can't be greater than number of args"),
    ] {
        assert_eq!(run(&scripting, C::Eval, &["EVAL", "return 1", count, "k"]), error, "{count}");
    }
}

#[test]
fn return_values_use_resp3_types() {
    for (script, reply) in [
        ("return {double=1.5}", ",1.5\r\n"),
        ("return {map={a=1}}", "%1\r\n$1\r\na\r\n:1\r\n"),
        ("return {set={a=true}}", "~1\r\n$1\r\na\r\n"),
        ("return {big_number='12\\r3'}", "(12 3\r\n"),
        ("return {verbatim_string={format='txtx', string='hi'}}", "=6\r\ntxt:hi\r\n"),
        ("return true", ":1\r\n"),
        ("return false", "_\r\n"),
        ("redis.setresp(3) return {true, false}", "*2\r\n#t\r\n#f\r\n"),
        ("return {}", "*0\r\n"),
        ("return {1, {2, {}}, 'x'}", "*3\r\n:1\r\n*2\r\n:2\r\n*0\r\n$1\r\nx\r\n"),
        ("return {err='MINE own'}", "-MINE own"),
        ("return redis.call('RAW', '%1\\r\\n$1\\r\\na\\r\\n,2.5\\r\\n').map.a", ",2.5\r\n"),
        ("return redis.call('RAW', '~1\\r\\n$1\\r\\na\\r\\n').set.a", ":1\r\n"),
        ("return redis.call('RAW', '=6\\r\\ntxt:hi\\r\\n')", "=6\r\ntxt:hi\r\n"),
        ("return redis.call('RAW', '(123\\r\\n')", "(123\r\n"),
        ("return redis.call('RAW', '*-1\\r\\n') == false", ":1\r\n"),
        ("return redis.call('RAW', '_\\r\\n') == nil", ":1\r\n"),
    ] {
        assert_eq!(eval3(script), reply, "{script}");
    }
}

#[test]
fn a_cyclic_return_value_stops_at_the_nesting_limit() {
    let reply = eval3("local a = {} a[1] = a return a");
    assert!(reply.starts_with("*1\r\n*1\r\n") && reply.ends_with("-ERR reached lua stack limit\r\n"));
    assert!(reply.len() < 64 * 1024);
}

#[test]
fn an_unbounded_return_value_is_an_error() {
    let (scripting, mut reply) = (scripting(), ReplyWriter::new(Protocol::Resp2));
    reply.limit(200);
    let args = OwnedArgs::new([&b"EVAL"[..], b"local t = {'x'} t[2], t[3] = t, t return t", b"0"]);
    let outcome = scripting.run(&mut scripting.enter().unwrap(), C::Eval, args.view(), &mut Echo, &mut reply);
    assert_eq!((outcome, reply.is_cut()), (Err(REPLY_TOO_LONG), false));
}

#[test]
fn memory_is_freed_after_a_script_exhausts_it() {
    let scripting = scripting();
    for keep in ["t[i] = i .. s", "rawset(t, i, redis.status_reply(i .. s))"] {
        let hoard = format!("local s, t = string.rep('x', 1e6), {{}} for i = 1, 1e4 do {keep} end");
        let refusal = run(&scripting, C::Eval, &["EVAL", &hoard, "0"]);
        assert!(refusal.contains("not enough memory"), "{refusal}");
        assert_eq!(run(&scripting, C::Eval, &["EVAL", "return #string.rep('y', 1e7)", "0"]), ":10000000\r\n");
    }
}

#[test]
fn a_panic_propagates_through_the_script_to_the_caller() {
    let scripting = scripting();
    for script in [
        "redis.call('PANIC')",
        "pcall(redis.call, 'PANIC')",
        "coroutine.wrap(function() redis.call('PANIC') end)()",
    ] {
        let call = AssertUnwindSafe(|| run(&scripting, C::Eval, &["EVAL", script, "0"]));
        assert!(catch_unwind(call).is_err(), "{script}");
        assert_eq!(run(&scripting, C::Eval, &["EVAL", "return redis.call('ECHO', 1)", "0"]), "$1\r\n1\r\n");
    }
}

#[test]
fn libraries_register_functions() {
    let scripting = scripting();
    assert_eq!(
        load(&scripting, "redis.register_function('f', function(k, a) return {#k, #a} end)"),
        "$3\r\nlib\r\n"
    );
    assert_eq!(run(&scripting, C::FCall, &["FCALL", "f", "1", "a", "b", "c"]), "*2\r\n:1\r\n:2\r\n");
    assert_eq!(run(&scripting, C::FCall, &["FCALL", "g", "0"]), "-ERR Function not found");
    assert_eq!(run(&scripting, C::FCall, &["FCALL", "f", "x"]), "-ERR Bad number of keys provided");
    assert_eq!(load(&scripting, "x"), "-ERR Library 'lib' already exists");
    let other = "#!lua name=other\nredis.register_function('f', function() end)";
    assert_eq!(
        run(&scripting, C::FunctionLoad, &["FUNCTION", "LOAD", other]),
        "-ERR Function f already exists"
    );
    assert_eq!(
        run(&scripting, C::FunctionLoad, &["FUNCTION", "LOAD", "AGAIN", other]),
        "-ERR Unknown option given: AGAIN"
    );
    let list = run(&scripting, C::FunctionList, &["FUNCTION", "LIST", "LIBRARYNAME", "L*"]);
    assert!(list.starts_with("*1\r\n*6\r\n$12\r\nlibrary_name\r\n$3\r\nlib\r\n"), "{list}");
    assert_eq!(run(&scripting, C::FunctionDelete, &["FUNCTION", "DELETE", "lib"]), "+OK\r\n");
    assert_eq!(run(&scripting, C::FunctionDelete, &["FUNCTION", "DELETE", "lib"]), "-ERR Library not found");
}

#[test]
fn a_failed_library_load_leaves_no_state() {
    let scripting = scripting();
    for (code, error) in [
        ("return 1", "No functions registered"),
        ("x y", "Error compiling function: user_function:2: '=' expected near 'y'"),
        (
            "local x = nil + 1",
            "Error registering functions: ERR user_function:2: attempt to perform arithmetic on a nil value",
        ),
        (
            "redis.call('ECHO', 'x')",
            "Error registering functions: ERR user_function:2: Script attempted to access nonexistent global variable 'call'",
        ),
        (
            "local x = tostring(1)",
            "Error registering functions: ERR user_function:2: Script attempted to access nonexistent global variable 'tostring'",
        ),
        (
            "redis.x = 1",
            "Error registering functions: ERR user_function:2: Attempt to modify a readonly table",
        ),
        (
            "redis.register_function()",
            "Error registering functions: ERR wrong number of arguments to redis.register_function",
        ),
        (
            "redis.register_function('a b', function() end)",
            "Error registering functions: ERR Library names can only contain letters, numbers, or underscores(_) and must be at least one character long",
        ),
        (
            "redis.register_function{function_name='f'}",
            "Error registering functions: ERR redis.register_function must get a callback argument",
        ),
        (
            "redis.register_function{function_name='f', callback=function() end, flags={'fast'}}",
            "Error registering functions: ERR unknown flag given",
        ),
        (
            "redis.register_function('f', function() end) redis.register_function('f', function() end)",
            "Error registering functions: ERR Function already exists in the library",
        ),
        ("while true do end", "Error registering functions: ERR FUNCTION LOAD timeout"),
    ] {
        assert_eq!(load(&scripting, code), format!("-ERR {error}"), "{code}");
    }
    assert_eq!(scripting.census().libraries, 0);
    let script = "return redis.register_function == nil";
    assert_eq!(run(&scripting, C::Eval, &["EVAL", script, "0"]), ":1\r\n");
}

#[test]
fn a_failed_restore_keeps_the_existing_libraries() {
    let scripting = scripting();
    load(&scripting, "redis.register_function('f', function() return 1 end)");
    let dump = answer(&scripting, C::FunctionDump, Protocol::Resp2, &[b"FUNCTION", b"DUMP"]);
    assert!(dump.contains("#!lua name=lib"), "{dump}");
    assert_eq!(
        run(&scripting, C::FunctionRestore, &["FUNCTION", "RESTORE", "x"]),
        "-ERR DUMP payload version or checksum are wrong"
    );
    assert_eq!(
        run(&scripting, C::FunctionRestore, &["FUNCTION", "RESTORE", "x", "MAYBE"]),
        "-ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE."
    );
    assert_eq!(run(&scripting, C::FCall, &["FCALL", "f", "0"]), ":1\r\n");
}

#[test]
fn a_script_leaves_no_state_for_the_next() {
    let scripting = scripting();
    for (script, reply) in [
        ("table.insert(redis, 'left') return 1", ":1\r\n"),
        ("return redis[1] == nil", ":1\r\n"),
        ("table.insert(redis, 5, 'left') return 1", ":1\r\n"),
        ("return redis[5] == nil", ":1\r\n"),
        ("_G['ta' .. 'ble'].insert(redis, 'left') return 1", ":1\r\n"),
        ("return redis[1] == nil", ":1\r\n"),
        ("setfenv(0, {}) return 1", ":1\r\n"),
        ("return type(redis.call)", "$8\r\nfunction\r\n"),
        ("collectgarbage('stop') return 1", ":1\r\n"),
        ("local keys = {} for key in pairs(redis) do keys[#keys + 1] = key end return #keys > 15", ":1\r\n"),
        ("local _, shown = pairs(redis) return pcall(function() shown.call = 1 end)", "$-1\r\n"),
        ("local _, shown = pairs(string) return pcall(rawset, shown, 'upper', 1)", "$-1\r\n"),
        ("return type(redis.call)", "$8\r\nfunction\r\n"),
        ("return pcall(rawset, getmetatable('').__index, 'upper', 1)", "$-1\r\n"),
        ("return ('x'):upper()", "$1\r\nX\r\n"),
    ] {
        assert_eq!(run(&scripting, C::Eval, &["EVAL", script, "0"]), reply, "{script}");
    }
}

#[test]
fn bytecode_is_not_loaded() {
    let scripting = scripting();
    for script in [
        "return loadstring(string.dump(function() return 1 end)) == nil",
        "local d = string.dump(function() return 1 end) local n = 0 \
         return load(function() n = n + 1 return d:sub(n, n) end) == nil",
    ] {
        assert_eq!(run(&scripting, C::Eval, &["EVAL", script, "0"]), ":1\r\n", "{script}");
    }
    assert!(run(&scripting, C::Eval, &["EVAL", "\u{1b}Lua", "0"]).starts_with("-ERR Error compiling script"));
}

/// Recovery and import load libraries from threads with ordinary stacks.
#[test]
fn loading_a_library_does_not_depend_on_the_callers_stack() {
    let scripting = scripting();
    let library = b"#!lua name=deep\nlocal function f() ('x'):gsub('x', f) end f()";
    let load = || scripting.load_library(library).unwrap_err().to_string();
    let error = std::thread::scope(|scope| {
        std::thread::Builder::new().stack_size(256 << 10).spawn_scoped(scope, load).unwrap().join().unwrap()
    });
    assert!(error.contains("C stack overflow"), "{error}");
}
