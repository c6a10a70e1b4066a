use super::*;

fn with(body: impl Fn(&mut Stack<'_>) -> Result<()> + 'static) -> Lua {
    let lua = Lua::new();
    lua.globals().raw_set("f", Stack::function(&lua, body).unwrap()).unwrap();
    lua
}

/// A script can retain values from native functions without allocating anything itself.
#[test]
fn retained_results_cannot_exceed_the_memory_limit() {
    let lua = with(|stack| stack.push_table(1000, 0));
    lua.load("kept = {} for i = 1, 1000 do kept[i] = false end").exec().unwrap();
    let fill = lua.load("for i = 1, 1000 do kept[i] = f() count = i end").into_function().unwrap();
    lua.set_memory_limit(1 << 20).unwrap();
    assert!(fill.call::<()>(()).is_err());
    assert_eq!(lua.set_memory_limit(0).unwrap(), 1 << 20);
    assert!((10..100).contains(&lua.globals().raw_get::<usize>("count").unwrap()));
}

#[test]
fn one_call_exceeds_the_memory_limit_only_slightly() {
    let lua = with(|stack| {
        assert!(stack.push_table(usize::MAX, usize::MAX).is_err());
        stack.push_table(0, 0)?;
        for index in 1.. {
            stack.push_number(1.0)?;
            stack.set_element(index)?;
            assert!(stack.lua().used_memory() < 3 << 20);
        }
        Ok(())
    });
    lua.set_memory_limit(1 << 20).unwrap();
    let error = lua.globals().raw_get::<Function>("f").unwrap().call::<()>(()).unwrap_err();
    assert!(error.to_string().contains("not enough memory"), "{error}");
}

#[test]
fn stack_overflow_and_invalid_keys_are_rejected() {
    let lua = Lua::new();
    let mut stack = Stack::outside(&lua);
    stack.push_table(0, 0).unwrap();
    for (key, is_key) in [(Value::Nil, false), (Value::Number(f64::NAN), false), (Value::Number(0.5), true)] {
        stack.push(key).unwrap();
        stack.push(true).unwrap();
        assert_eq!((stack.set_field().unwrap(), stack.pushed()), (is_key, 1));
    }
    while stack.push_number(1.0).is_ok() {}
    assert!((7900..=8000).contains(&stack.pushed()), "{}", stack.pushed());
    drop(stack);
    assert_eq!(Stack::outside(&lua).floor, 0);
}

#[test]
fn arguments_work_in_coroutines_after_errors_and_across_garbage_collection() {
    let lua = with(|stack| {
        let text = stack.text(1)?.ok_or_else(|| Error::runtime("no text"))?;
        stack.push_number(stack.given() as f64)?;
        stack.lua().gc_collect()?;
        stack.push_string(text)
    });
    let script = "assert(not pcall(f)) local count, text = coroutine.wrap(function() return f(nil, 12.5, {}) end)() \
                  return count .. ' ' .. text .. ' ' .. select('#', f(1, 'x'))";
    assert_eq!(lua.load(script).eval::<String>().unwrap(), "3 12.5 2");
}
