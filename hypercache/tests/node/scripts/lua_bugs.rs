//! Regression tests for the bugs in `docs/design/scripting.md`. Each checks the script's reply, and that the node still
//! runs scripts.

use hypercache_test_support::{TestNode, text};

use super::{stuck, with_one_thread};
use crate::support::scripts::eval;
use crate::support::scripts::lua_bugs::{assert_healthy, check};

/// Defines `nest(depth, f)`, which calls `f` inside `depth` nested C calls.
const NEST: &str = "
    local one = {1}
    local levels, innermost
    local function descend()
        if levels == 0 then return innermost() end
        levels = levels - 1
        return table.foreach(one, descend)
    end
    local function nest(depth, f) levels, innermost = depth, f return descend() end";

/// Defines `fill(size)`, which allocates until no string of `size` bytes fits. `fill(0)` leaves no room for any string.
const FILL: &str = "
    collectgarbage('stop')
    local source, ballast, used, length = ('x'):rep(2^22), {}, 0, 2^22
    for i = 1, 2^13 do ballast[i] = false end
    local function take()
        while length > 0 do
            ballast[used + 1] = source:sub(1, length)
            used, length = used + 1, length - 1
        end
    end
    local function fill(size)
        repeat
            pcall(take)
            length = math.floor(length / 2)
        until length <= size / 2
    end";

#[test]
fn unpack_rejects_ranges_that_overflow() {
    let too_many = "too many results to unpack";
    check(&[
        ("return unpack({}, 0, 2^31-1)", too_many),
        ("return unpack({}, -2^31, 2^31-1)", too_many),
        ("return unpack({}, -2^31, 0)", too_many),
        ("return unpack({}, -1, 2^31-1)", too_many),
        ("return unpack({[2^31-1] = 'last'}, 2^31-1, 2^31-1)", "last"),
        ("return unpack({[-2^31] = 'first'}, -2^31, -2^31)", "first"),
        ("return 'count ' .. select('#', unpack({}, 1, 7000))", "count 7000"),
    ]);
}

#[test]
fn extreme_integers_in_the_standard_library_are_handled() {
    check(&[
        ("return table.concat({[2^31-1] = 'last'}, ',', 2^31-1, 2^31-1)", "last"),
        ("return table.concat({}, ',', -2^31, 2^31-1)", "invalid value"),
        ("return 'count ' .. select('#', table.remove({1}, -2^31))", "count 0"),
        ("return 'count ' .. select('#', ipairs({})({}, 2^31-1))", "count 0"),
        ("return select(-2^31, 1)", "index out of range"),
        ("return ('abc'):sub(-2^53, 2^53)", "abc"),
        ("return ('x'):rep(9000):byte(-2^53, 2^53)", "string slice too long"),
        ("for i = 1, 1000 do (''):rep(2^31-1) end return 'done'", "done"),
        ("return 'length ' .. #('%99.99f'):format(-1e308)", "length 410"),
        ("return ('%100d'):format(1)", "invalid format"),
        ("error('raised', 2^31-1)", "raised"),
        ("collectgarbage('step', -1) collectgarbage('step', 2^31-1) return 'done'", "done"),
    ]);
}

#[test]
fn extreme_sizes_in_the_bundled_libraries_are_handled() {
    check(&[
        ("return bit.tohex(65535, -2^31)", "0000FFFF"),
        ("return struct.pack('>I2147483648', 1)", "integral size overflow"),
        ("return struct.unpack('b', 'x', 2^63)", "data string too short"),
        ("return struct.unpack('b', 'x', -1)", "offset must be 1 or greater"),
        ("return struct.unpack(('b'):rep(9000), ('x'):rep(9000))", "too many results"),
        ("return cmsgpack.unpack('\\221\\255\\255\\255\\255')", "Missing bytes"),
        ("return cmsgpack.unpack('\\219\\255\\255\\255\\255')", "Missing bytes"),
        ("return cmsgpack.unpack(('\\1'):rep(9000))", "too many return values"),
        ("return cmsgpack.unpack(('\\145'):rep(1e5))", "stack overflow"),
        (
            "local c = cjson.new() c.decode_max_depth(2^31-1) return c.decode(('['):rep(1e5))",
            "too many nested",
        ),
        (
            "local c, t = cjson.new(), {} t[1] = t c.encode_max_depth(2^31-1) return c.encode(t)",
            "excessive nesting",
        ),
    ]);
}

#[test]
fn every_library_function_survives_unusual_arguments() {
    // These would only use up time or memory, or change the test's own environment.
    let script = "
        local skipped = {rep = true, insert = true, collectgarbage = true, setfenv = true, load = true, log = true}
        local calls = 0
        for _, library in ipairs{_G, string, table, math, coroutine, bit, struct, cmsgpack, cjson.new(), redis} do
            for name, f in pairs(library) do
                if type(f) == 'function' and not skipped[name] then
                    local values = {0, -1, 2^31-1, -2^31, 2^63, 0/0, '', '%', {1, 'a'}, type, cjson.null}
                    for _, a in ipairs(values) do
                        pcall(f, a)
                        for _, b in ipairs(values) do
                            pcall(f, a, b)
                            for c = 3, 5 do pcall(f, a, b, values[c]) calls = calls + 1 end
                        end
                    end
                end
            end
        end
        return calls > 30000 and 'done'";
    check(&[(script, "done")]);
}

#[test]
fn pattern_recursion_is_limited() {
    let too_complex = "pattern too complex";
    check(&[
        ("return ('a'):rep(1e6):find(('a?'):rep(1e6))", too_complex),
        ("return (''):match(('a*'):rep(1e6))", too_complex),
        ("return (''):gmatch(('a-'):rep(1e6))()", too_complex),
        ("return (''):gsub(('a*'):rep(1e6), '')", too_complex),
        ("return 'length ' .. #('a'):rep(4000):match(('a?'):rep(4000))", "length 4000"),
    ]);
}

#[test]
fn other_recursion_is_limited() {
    check(&[
        ("local function f() return 1 + f() end f()", "stack overflow"),
        ("local function f() ('x'):gsub('x', f) end f()", "C stack overflow"),
        ("local function f() coroutine.wrap(f)() end f()", "C stack overflow"),
        ("local function f() return 1 + f() end return select(2, xpcall(f, f))", "error in error handling"),
        ("return select(2, loadstring('return ' .. ('('):rep(1e5)))", "too many syntax levels"),
        ("return select(2, loadstring(('a,'):rep(1e5) .. 'a = 1'))", "variables in assignment"),
    ]);
}

#[test]
fn the_deepest_data_fits_on_top_of_the_deepest_calls() {
    let script = "
        local json = cjson.new()
        json.decode_max_depth(2000)
        json.encode_max_depth(2000)
        local function f(n)
            if n > 0 then return (('x'):gsub('x', function() return f(n - 1) end)) end
            return 'length ' .. #json.encode(json.decode(('['):rep(2000) .. (']'):rep(2000)))
        end
        return f(190)";
    check(&[(script, "length 4000")]);
}

#[test]
fn many_arguments_and_results_fit_the_stack() {
    let spread = "local function spread(n, f, ...) if n == 0 then return f(...) end return spread(n - 1, f, 1, ...) end";
    let parameters = (1..=190).map(|number| format!("p{number}")).collect::<Vec<_>>().join(", ");
    check(&[
        ("return 'count ' .. select('#', pcall(unpack, {}, 1, 100))", "count 101"),
        (
            "return 'count ' .. select('#', xpcall(function() return unpack({}, 1, 100) end, type))",
            "count 101",
        ),
        (&format!("{spread} return spread(2500, redis.call, unpack({{}}, 1, 7900))"), "too many arguments"),
        (
            &format!("{spread} return spread(2500, cmsgpack.pack, unpack({{}}, 1, 7900))"),
            "too many arguments",
        ),
        (&format!("return coroutine.wrap(function({parameters}, ...) return type(p190) end)()"), "nil"),
    ]);
}

#[test]
fn tail_calls_add_a_limited_number_of_stack_levels() {
    // Level 1 is `f`, the next 10,000 are tail calls, and then comes line 2.
    let script = "local function f(n) if n > 0 then return f(n - 1) end error('raised', 10002) end\nf(20000)";
    check(&[(script, "user_script:2: raised")]);
}

#[test]
fn a_coroutine_is_dead_after_returning_too_many_results() {
    let script = "
        local function results(...) return 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, ... end
        local co = coroutine.create(function() return results(unpack({}, 1, 7995)) end)
        return select(2, pcall(coroutine.resume, co)) .. '; ' .. coroutine.status(co)";
    check(&[(script, "too many results to resume; dead")]);
}

#[test]
fn a_for_loop_ignores_extra_expressions() {
    let script = "for _, value in next, {'found'}, nil, 'extra' do local copy = value return copy end";
    check(&[(script, "found")]);
}

#[test]
fn the_compiler_handles_collections_long_delimiters_and_bytecode() {
    let collecting_reader = "
        local parts = {'error(', '\"raised\")'}
        load(function() collectgarbage() return table.remove(parts, 1) end, '=chunk' .. 1)()";
    check(&[
        (collecting_reader, "chunk1:1: raised"),
        ("local s = ('='):rep(1e6) return loadstring('return [' .. s .. '[text]' .. s .. ']')()", "text"),
        ("return select(2, loadstring(string.dump(function() end)))", "loading bytecode is disabled"),
    ]);
}

#[test]
fn scripts_cannot_define_finalizers_or_change_the_metatables_of_basic_types() {
    check(&[
        ("return newproxy(true)", "nonexistent global variable 'newproxy'"),
        ("return debug.setmetatable(1, {})", "nonexistent global variable 'debug'"),
        ("setmetatable(1, {})", "table expected"),
        ("setmetatable(cjson.null, {})", "table expected"),
        ("getmetatable('').__index = {}", "readonly table"),
        ("getfenv(0).redis = {}", "readonly table"),
    ]);
}

#[test]
fn a_finalizer_at_the_call_depth_limit_does_not_interrupt_a_library_function() {
    let script = format!(
        "{NEST}
        collectgarbage('setstepmul', 0)
        for depth = 190, 200 do
            collectgarbage('stop')
            pcall(cjson.decode, '?')
            pcall(nest, depth, function() collectgarbage('restart') cjson.decode('[]') end)
        end
        return 'done'"
    );
    check(&[(&script, "done")]);
}

#[test]
fn a_table_keeps_its_entries_when_it_cannot_grow() {
    let script = format!(
        "{FILL}
        local t = {{}}
        for i = 1, 2^14 - 4 do t[i + 0.5] = true end
        for i = 1, 4 do t[i] = 'kept' end
        fill(2^16)
        local grown = pcall(function() t.more = true end)
        return grown and 'grown' or t[1]"
    );
    check(&[(&script, "kept")]);
}

#[test]
fn resuming_at_the_call_depth_limit_needs_no_memory() {
    let script = format!(
        "{NEST} {FILL}
        local function grow_stack(n) if n > 0 then grow_stack(n - 1) end end
        local resumers = {{}}
        for depth = 190, 200 do
            local inner = coroutine.wrap(function() end)
            resumers[depth] = coroutine.wrap(function() inner() end)
        end
        grow_stack(2000)
        fill(0)
        for depth = 190, 200 do pcall(nest, depth, resumers[depth]) end
        ballast = nil
        return 'done'"
    );
    check(&[(&script, "done")]);
}

#[test]
fn flushing_is_safe_in_the_middle_of_a_collection() {
    let node = TestNode::start();
    let mut client = node.client();
    let script = "
        collectgarbage()
        for i = 1, 100 do pcall(cjson.decode, '?') end
        collectgarbage('setstepmul', 1)
        for i = 1, tonumber(ARGV[1]) do collectgarbage('step') end
        return 'done'";
    for steps in (0..1000).step_by(20) {
        assert_eq!(eval(&mut client, script, &[], &[&steps.to_string()]), "done");
        assert_eq!(client.text("SCRIPT FLUSH"), "OK");
    }
    assert_healthy(&mut client);
}

#[test]
fn overflowing_the_c_stack_in_a_coroutine_needs_no_memory() {
    let script = format!(
        "{NEST} {FILL}
        local function grow_stack(n) if n > 0 then grow_stack(n - 1) end end
        local function overflow() grow_stack(2000) coroutine.yield() nest(100, gcinfo) end
        local resumers = {{}}
        for depth = 190, 200 do
            resumers[depth] = coroutine.wrap(overflow)
            resumers[depth]()
        end
        grow_stack(2000)
        fill(0)
        for depth = 190, 200 do pcall(nest, depth, resumers[depth]) end
        ballast = nil
        return 'done'"
    );
    check(&[(&script, "done")]);
}

#[test]
fn iterators_over_read_only_tables_do_not_exhaust_handles() {
    let script = "local kept = {} for i = 1, 10000 do kept[i] = pairs(redis) end return 'done'";
    check(&[(script, "done")]);
}

#[test]
#[cfg(target_os = "linux")]
fn one_string_is_not_copied_thousands_of_times() {
    let setup = "local s, t = ('x'):rep(2^18), {} for i = 1, 5000 do t[i] = s end";
    let node = check(&[
        (&format!("{setup} return redis.call('EXISTS', unpack(t))"), "exceed 1 GiB"),
        (&format!("{setup} redis.log(redis.LOG_DEBUG, unpack(t)) return 'done'"), "done"),
    ]);
    assert!(node.resident_bytes_max() < 400 << 20, "{}", node.resident_bytes_max());

    let library = "#!lua name=large\nlocal s = ('x'):rep(2^20) for i = 1, 100 do \
        redis.register_function{function_name = 'f' .. i, callback = function() end, description = s} end";
    let reply = text(&node.client().command(&["FUNCTION", "LOAD", library]));
    assert!(reply.contains("exceed 64 MiB"), "{reply}");
}

#[test]
fn script_kill_interrupts_library_loops_coroutines_and_error_handlers() {
    let node = with_one_thread();
    let mut other = node.client();
    // A table of 30 entries whose length is 2^29.
    let entries: String = (0..=29).map(|power| format!("[2^{power}] = 1, ")).collect();
    for script in [
        "return ('a'):rep(60):find(('a?'):rep(60) .. 'b')",
        "return ('('):rep(1e7):find('%b()')",
        "return ('a'):rep(4e6):find(('a'):rep(1e5) .. 'b', 1, true)",
        "table.insert({}, -2^31, 1)",
        &format!("table.remove({{{entries}}}, 1)"),
        &format!("table.sort({{{entries}}}, redis.debug)"),
        &format!("table.foreachi({{{entries}}}, redis.debug)"),
        "local function f(n) if n > 0 then for i = 1, 10 do coroutine.wrap(f)(n - 1) end end end f(50)",
        "local function spin() while true do end end xpcall(spin, spin)",
    ] {
        let mut client = stuck(&node, &mut other, script, &[]);
        assert_eq!(other.text("SCRIPT KILL"), "OK", "{script}");
        let reply = text(&client.reply());
        assert!(reply.starts_with("ERR Script killed by user"), "{script}: {reply}");
        assert_healthy(&mut other);
    }
}
