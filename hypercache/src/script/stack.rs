//! Lua's stack: values go into a script and come out of it without a handle for each, which would take longer than the value itself.
//!
//! Lua's functions check nothing, and leave by `longjmp` where they fail, past whatever would have been dropped. So before each step this checks that there is room,
//! and that what is to be a table or a key is one. What is left to fail is Lua's limit for memory: that is lifted before the first step that allocates, and is kept to here instead.

#![expect(unsafe_code, reason = "the bindings have no safe way to a value but a handle")]

use std::cell::Cell;
use std::ffi::c_int;

use mlua::Error;
use mlua::FromLuaMulti;
use mlua::Function;
use mlua::IntoLua;
use mlua::IntoLuaMulti;
use mlua::Lua;
use mlua::MultiValue;
use mlua::Result;
use mlua::Table;
use mlua::Value;
use mlua::ffi;
use mlua::state::RawLua;

/// Slots that the bindings may use beside one that they fill.
const SPARE_SLOTS: c_int = 3;
/// The limit where none is set, in bytes: below it no table has the 2²⁶ fields from which on Lua refuses to let it grow.
const BYTES_MAX: usize = 2 << 30;
/// What is reckoned for a string beside its bytes, for a table, and for each of its entries, until the memory is looked at again.
const VALUE_BYTES: usize = 128;

/// The part of the stack that one call has: its arguments, and above them what it pushes. What reads takes `&self` and leaves the stack as it found it;
/// what takes values off takes `&mut self`. So an `Item` stays where it is for as long as it is borrowed.
///
/// A limit for memory may be passed by one growth of a table.
pub struct Stack<'lua> {
    lua: &'lua Lua,
    state: *mut ffi::lua_State,
    /// How many arguments there are.
    given: c_int,
    /// The slot of the last of them; nothing up to it is ever taken off.
    floor: c_int,
    top: Cell<c_int>,
    /// The last slot that is known to exist.
    room: Cell<c_int>,
    /// The limit for memory in bytes, 0 for none, once it has been lifted.
    lifted: Cell<Option<usize>>,
    /// Bytes that may be taken before the memory is looked at again.
    budget: Cell<usize>,
}

/// A value on the stack.
#[derive(Clone, Copy)]
pub enum Item<'a> {
    /// `nil`.
    Nil,
    /// `true` or `false`.
    Boolean(bool),
    /// A number.
    Number(f64),
    /// A string.
    String(&'a [u8]),
    /// A table.
    Table(Entries<'a>),
    /// `cjson.null`.
    Null,
    /// Anything else, by the name of its type.
    Other(&'static str),
}

/// A table on the stack. Its metatable is never asked.
#[derive(Clone, Copy)]
pub struct Entries<'a> {
    stack: &'a Stack<'a>,
    slot: c_int,
}

impl Item<'_> {
    /// Lua's name of its type.
    pub fn type_name(self) -> &'static str {
        match self {
            Self::Nil => "nil",
            Self::Boolean(_) => "boolean",
            Self::Number(_) => "number",
            Self::String(_) => "string",
            Self::Table(_) => "table",
            Self::Null => "userdata",
            Self::Other(name) => name,
        }
    }
}

/// So many values that stay on the stack as the bindings call a function of ours, and as it returns.
struct InPlace(c_int);

fn not_in_place() -> Error {
    Error::runtime("internal error: the Lua bindings moved values off the stack")
}

impl FromLuaMulti for InPlace {
    fn from_lua_multi(_: MultiValue, _: &Lua) -> Result<Self> {
        Err(not_in_place())
    }

    unsafe fn from_stack_multi(count: c_int, _: &RawLua) -> Result<Self> {
        Ok(Self(count))
    }
}

impl IntoLuaMulti for InPlace {
    fn into_lua_multi(self, _: &Lua) -> Result<MultiValue> {
        Err(not_in_place())
    }

    unsafe fn push_into_stack_multi(self, _: &RawLua) -> Result<c_int> {
        Ok(self.0)
    }
}

impl<'lua> Stack<'lua> {
    /// A function that returns whatever `body` has pushed.
    pub fn function(lua: &Lua, body: impl Fn(&mut Stack<'_>) -> Result<()> + 'static) -> Result<Function> {
        lua.create_function(move |lua, InPlace(given)| {
            // One of the slots that Lua promises may be the bindings'.
            let mut stack = Stack::new(lua, given, ffi::LUA_MINSTACK - 1);
            body(&mut stack)?;
            Ok(InPlace(stack.top.replace(stack.floor) - stack.floor))
        })
    }

    /// An empty one, for whoever calls into Lua. No function of the state may be running.
    pub fn outside(lua: &'lua Lua) -> Self {
        Self::new(lua, 0, 0)
    }

    fn new(lua: &'lua Lua, given: c_int, free: c_int) -> Self {
        let state = lua.state();
        // SAFETY: the state lives as long as `lua`.
        let floor = unsafe { ffi::lua_gettop(state) };
        let (top, room) = (floor.into(), (floor + free).into());
        Self { lua, state, given, floor, top, room, lifted: None.into(), budget: 0.into() }
    }

    /// The state.
    pub fn lua(&self) -> &'lua Lua {
        self.lua
    }

    /// How many arguments there are.
    pub fn given(&self) -> usize {
        self.given as usize
    }

    /// How many values were pushed and are still there.
    pub fn pushed(&self) -> usize {
        (self.top.get() - self.floor) as usize
    }

    fn slot_of(&self, argument: usize) -> Option<c_int> {
        (argument < self.given()).then(|| self.floor - self.given + 1 + argument as c_int)
    }

    /// An argument, from 0; nil where there are not so many.
    pub fn argument(&self, index: usize) -> Item<'_> {
        self.slot_of(index).map_or(Item::Nil, |slot| self.item(slot))
    }

    /// The same, for whoever keeps it or hands it on. The panic of a function of ours goes on from here.
    pub fn handle(&self, index: usize) -> Result<Value> {
        self.slot_of(index).map_or(Ok(Value::Nil), |slot| self.handle_at(slot))
    }

    /// An argument that is a string, or a number, which is one from here on.
    pub fn text(&self, index: usize) -> Result<Option<&'lua [u8]>> {
        let Some(slot) = self.slot_of(index) else { return Ok(None) };
        match self.item(slot) {
            Item::String(_) => {}
            Item::Number(_) => self.spend(VALUE_BYTES)?,
            _ => return Ok(None),
        }
        // SAFETY: it is one of the two, and an argument stays until its function has returned.
        Ok(Some(unsafe { self.bytes(slot) }))
    }

    /// An argument that is a number, or a string that reads as one.
    pub fn number(&self, index: usize) -> Option<f64> {
        self.slot_of(index).and_then(|slot| self.number_at(slot))
    }

    /// What was pushed last; nil where nothing was.
    pub fn last(&self) -> Item<'_> {
        if self.pushed() == 0 { Item::Nil } else { self.item(self.top.get()) }
    }

    /// Pushes nil, a truth, a number, or what there is a handle for.
    #[inline]
    pub fn push(&mut self, value: impl IntoLua) -> Result<()> {
        self.reserve(1 + SPARE_SLOTS)?;
        // SAFETY: there is room, and the bindings guard against the limit for memory themselves.
        self.lua.exec_raw_lua(|raw| unsafe { raw.push(value) })?;
        self.grown(1);
        Ok(())
    }

    /// Pushes a number, a little sooner.
    #[inline]
    pub fn push_number(&mut self, number: f64) -> Result<()> {
        self.reserve(1)?;
        // SAFETY: there is room.
        unsafe { ffi::lua_pushnumber(self.state, number) };
        self.grown(1);
        Ok(())
    }

    /// Pushes a string.
    pub fn push_string(&mut self, bytes: impl AsRef<[u8]>) -> Result<()> {
        self.put_string(bytes.as_ref())
    }

    /// Pushes an empty table with room for so many elements of a list and so many other entries.
    pub fn push_table(&mut self, elements: usize, fields: usize) -> Result<()> {
        self.reserve(1)?;
        self.spend(
            elements.saturating_mul(16).saturating_add(fields.saturating_add(1).saturating_mul(VALUE_BYTES)),
        )?;
        // SAFETY: there is room, the limit is lifted, and what was spent bounds both numbers.
        unsafe { ffi::lua_createtable(self.state, elements as c_int, fields as c_int) };
        self.grown(1);
        Ok(())
    }

    /// Pushes what a table has under a number.
    pub fn push_element(&mut self, table: &Table, number: u64) -> Result<()> {
        self.push(table)?;
        self.push_number(number as f64)?;
        // SAFETY: these two are a table and a key.
        unsafe {
            ffi::lua_rawget(self.state, -2);
            ffi::lua_replace(self.state, -2);
        }
        self.grown(-1);
        Ok(())
    }

    /// Takes the last value off and puts it into the table below it, at `index`, from 1.
    ///
    /// # Panics
    /// No table was pushed before the value.
    pub fn set_element(&mut self, index: usize) -> Result<()> {
        let table = self.table_below(1);
        let index = c_int::try_from(index).map_err(|_| out_of_memory())?;
        self.spend(VALUE_BYTES)?;
        // SAFETY: it is a table, and the limit is lifted.
        unsafe { ffi::lua_rawseti(self.state, table, index.into()) };
        self.grown(-1);
        Ok(())
    }

    /// Takes a key and a value off and puts them into the table below them. False where the key can be none: nil, or not a number.
    ///
    /// # Panics
    /// No table was pushed before the two.
    pub fn set_field(&mut self) -> Result<bool> {
        let table = self.table_below(2);
        // SAFETY: the slot was pushed.
        let is_key = match unsafe { ffi::lua_type(self.state, table + 1) } {
            ffi::LUA_TNIL => false,
            ffi::LUA_TNUMBER => self.number_at(table + 1).is_some_and(|number| !number.is_nan()),
            _ => true,
        };
        if !is_key {
            self.cut(table);
            return Ok(false);
        }
        self.spend(VALUE_BYTES)?;
        // SAFETY: they are a table and a key, and the limit is lifted.
        unsafe { ffi::lua_rawset(self.state, table) };
        self.grown(-2);
        Ok(true)
    }

    /// Gives the last value a new metatable in which `name` is true.
    ///
    /// # Panics
    /// The last value is not a table.
    pub fn mark(&mut self, name: &str) -> Result<()> {
        let table = self.table_below(0);
        self.push_table(0, 1)?;
        self.push_string(name)?;
        self.push(true)?;
        self.set_field()?;
        // SAFETY: both are tables, and setting a metatable allocates nothing.
        unsafe { ffi::lua_setmetatable(self.state, table) };
        self.grown(-1);
        Ok(())
    }

    /// Takes the last value off, if there is one; the number that it is or reads as.
    pub fn pop_number(&mut self) -> Option<f64> {
        let last = Some(self.top.get()).filter(|last| *last > self.floor)?;
        let number = self.number_at(last);
        self.cut(last - 1);
        number
    }

    /// Takes all values off that were pushed.
    pub fn clear(&mut self) {
        self.cut(self.floor);
    }

    /// Makes the last value the first of those that were pushed.
    pub fn rotate(&mut self) {
        if self.pushed() > 0 {
            // SAFETY: the slot was pushed.
            unsafe { ffi::lua_insert(self.state, self.floor + 1) };
        }
    }

    /// Calls the second of the values that were pushed with those after it, under a limit for memory in bytes. What it returns first is the last
    /// value then. Where it fails, what the first value, a function, has made of the error.
    ///
    /// # Panics
    /// Fewer than two were pushed.
    pub fn call(&mut self, limit: usize) -> Result<Option<Value>> {
        let arguments = self.pushed().checked_sub(2).expect("a handler and a function were pushed");
        self.budget.set(0);
        let before = self.lua.set_memory_limit(limit)?;
        self.lifted.set(self.lifted.get().or(Some(before)));
        // SAFETY: all are there, and whatever fails in the call ends in it.
        let status = unsafe { ffi::lua_pcall(self.state, arguments as c_int, 1, self.floor + 1) };
        self.top.set(self.floor + 2);
        self.lua.set_memory_limit(0)?;
        (status != ffi::LUA_OK).then(|| self.handle_at(self.floor + 2)).transpose()
    }

    /// Lifts the limit for memory for what is done by handles, until this is dropped; what it was.
    pub fn lift_limit(&self) -> Result<usize> {
        let limit = self.lifted.get().map_or_else(|| self.lua.set_memory_limit(0), Ok)?;
        self.lifted.set(Some(limit));
        Ok(limit)
    }

    /// To be called before a step that takes about so many bytes, at least one. After it no step fails for want of memory.
    #[inline]
    fn spend(&self, bytes: usize) -> Result<()> {
        let left = self.budget.get().checked_sub(bytes).map_or_else(|| self.left_after(bytes), Ok)?;
        self.budget.set(left);
        Ok(())
    }

    fn left_after(&self, bytes: usize) -> Result<usize> {
        let limit = match self.lift_limit()? {
            0 => BYTES_MAX,
            limit => limit.min(BYTES_MAX),
        };
        limit.checked_sub(self.lua.used_memory().saturating_add(bytes)).ok_or_else(out_of_memory)
    }

    /// Makes sure of so many free slots.
    #[inline]
    fn reserve(&self, slots: c_int) -> Result<()> {
        if self.top.get() + slots <= self.room.get() { Ok(()) } else { self.make_room() }
    }

    fn make_room(&self) -> Result<()> {
        self.spend(VALUE_BYTES)?;
        // SAFETY: the limit is lifted.
        if unsafe { ffi::lua_checkstack(self.state, ffi::LUA_MINSTACK) } == 0 {
            return Err(Error::runtime("stack overflow"));
        }
        self.room.set(self.top.get() + ffi::LUA_MINSTACK);
        Ok(())
    }

    fn grown(&self, slots: c_int) {
        self.top.set(self.top.get() + slots);
    }

    /// Takes off what is above a slot, which nobody has borrowed.
    fn cut(&self, top: c_int) {
        // SAFETY: callers name a slot that is filled.
        unsafe { ffi::lua_settop(self.state, top) };
        self.top.set(top);
    }

    fn put_string(&self, bytes: &[u8]) -> Result<()> {
        self.reserve(1)?;
        self.spend(bytes.len() + VALUE_BYTES)?;
        // SAFETY: there is room, and the limit is lifted. Lua copies the bytes.
        unsafe { ffi::lua_pushlstring_(self.state, bytes.as_ptr().cast(), bytes.len()) };
        self.grown(1);
        Ok(())
    }

    /// The slot of the table that has so many values above it.
    fn table_below(&self, values: c_int) -> c_int {
        let slot = self.top.get() - values;
        // SAFETY: the slot was pushed.
        assert!(slot > self.floor && unsafe { ffi::lua_type(self.state, slot) } == ffi::LUA_TTABLE);
        slot
    }

    /// What is in a slot that is filled, and stays so while that is borrowed.
    #[inline]
    fn item(&self, slot: c_int) -> Item<'_> {
        // SAFETY: it is read as what it is, which allocates nothing.
        unsafe {
            match ffi::lua_type(self.state, slot) {
                ffi::LUA_TNIL => Item::Nil,
                ffi::LUA_TBOOLEAN => Item::Boolean(ffi::lua_toboolean(self.state, slot) != 0),
                ffi::LUA_TNUMBER => Item::Number(ffi::lua_tonumber(self.state, slot)),
                ffi::LUA_TSTRING => Item::String(self.bytes(slot)),
                ffi::LUA_TTABLE => Item::Table(Entries { stack: self, slot }),
                ffi::LUA_TLIGHTUSERDATA if ffi::lua_touserdata(self.state, slot).is_null() => Item::Null,
                ffi::LUA_TFUNCTION => Item::Other("function"),
                ffi::LUA_TTHREAD => Item::Other("thread"),
                _ => Item::Other("userdata"),
            }
        }
    }

    /// # Safety
    /// The slot has a string, or a number while the limit is lifted, and keeps it for `'a`.
    unsafe fn bytes<'a>(&self, slot: c_int) -> &'a [u8] {
        let mut len = 0;
        // SAFETY: Lua neither moves nor frees a string that is on a stack.
        unsafe { std::slice::from_raw_parts(ffi::lua_tolstring(self.state, slot, &raw mut len).cast(), len) }
    }

    fn number_at(&self, slot: c_int) -> Option<f64> {
        // SAFETY: callers name a slot that is filled, and to read a number allocates nothing.
        unsafe { (ffi::lua_isnumber(self.state, slot) != 0).then(|| ffi::lua_tonumber(self.state, slot)) }
    }

    fn handle_at(&self, slot: c_int) -> Result<Value> {
        self.reserve(1 + SPARE_SLOTS)?;
        let _copy = Scope::of(self);
        // SAFETY: callers name a slot that is filled, and there is room.
        self.lua.exec_raw_lua(|raw| unsafe {
            ffi::lua_pushvalue(self.state, slot);
            raw.pop()
        })
    }
}

impl Drop for Stack<'_> {
    fn drop(&mut self) {
        if self.pushed() > 0 {
            self.clear();
        }
        if let Some(limit @ 1..) = self.lifted.get() {
            self.lua.set_memory_limit(limit).expect("it could be lifted");
        }
    }
}

/// Takes off, when it is dropped, what has been pushed since it was made.
struct Scope<'a>(&'a Stack<'a>, c_int);

impl<'a> Scope<'a> {
    fn of(stack: &'a Stack<'a>) -> Self {
        Self(stack, stack.top.get())
    }
}

impl Drop for Scope<'_> {
    fn drop(&mut self) {
        self.0.cut(self.1);
    }
}

impl Entries<'_> {
    /// What `#` tells of it.
    pub fn border(self) -> usize {
        // SAFETY: the slot is filled.
        unsafe { ffi::lua_objlen(self.stack.state, self.slot) }
    }

    /// Shows the element at `index`, from 1.
    #[inline]
    pub fn element<R>(self, index: usize, see: impl FnOnce(Item<'_>) -> Result<R>) -> Result<R> {
        let Ok(index) = c_int::try_from(index) else { return see(Item::Nil) };
        self.stack.reserve(1)?;
        let Scope(stack, top) = &Scope::of(self.stack);
        // SAFETY: it is a table, and there is room.
        unsafe { ffi::lua_rawgeti_(stack.state, self.slot, index) };
        stack.grown(1);
        see(stack.item(top + 1))
    }

    /// Shows what it has under a name.
    pub fn field<R>(self, name: &str, see: impl FnOnce(Item<'_>) -> Result<R>) -> Result<R> {
        let Scope(stack, top) = &Scope::of(self.stack);
        stack.put_string(name.as_bytes())?;
        // SAFETY: they are a table and a key.
        unsafe { ffi::lua_rawget(stack.state, self.slot) };
        see(stack.item(top + 1))
    }

    /// Whether it has a metatable in which `name` is true.
    pub fn is_marked(self, name: &str) -> Result<bool> {
        self.stack.reserve(1)?;
        // SAFETY: the slot is filled, and there is room. Nothing is pushed if there is no metatable.
        if unsafe { ffi::lua_getmetatable(self.stack.state, self.slot) } == 0 {
            return Ok(false);
        }
        let Scope(stack, top) = &Scope::of(self.stack);
        stack.grown(1);
        Entries { stack, slot: top + 1 }.field(name, |value| Ok(matches!(value, Item::Boolean(true))))
    }

    /// Shows keys with their values for as long as `see` says so; whether it has to the end.
    pub fn all(self, mut see: impl FnMut(Item<'_>, Item<'_>) -> Result<bool>) -> Result<bool> {
        self.stack.reserve(2)?;
        let Scope(stack, top) = &Scope::of(self.stack);
        // SAFETY: there is room.
        unsafe { ffi::lua_pushnil(stack.state) };
        // SAFETY: it is a table, there is room, and the key is one of its own: who reads it does not change it.
        while unsafe { ffi::lua_next(stack.state, self.slot) } != 0 {
            stack.top.set(top + 2);
            if !see(stack.item(top + 1), stack.item(top + 2))? {
                return Ok(false);
            }
            stack.cut(top + 1);
        }
        Ok(true)
    }

    /// How many entries it has.
    pub fn count(self) -> Result<usize> {
        let mut count = 0;
        self.all(|_, _| {
            count += 1;
            Ok(true)
        })?;
        Ok(count)
    }

    /// Whether it has the elements from 1 to `count` and nothing else.
    pub fn is_list_of(self, count: usize) -> Result<bool> {
        let mut found = 0;
        let all_within = self.all(|key, _| {
            found += 1;
            Ok(matches!(key, Item::Number(key) if (1..=count).contains(&(key as usize)) && key as usize as f64 == key))
        })?;
        Ok(all_within && found == count)
    }
}

/// The error that Lua raises at its memory limit.
pub fn out_of_memory() -> Error {
    Error::MemoryError("not enough memory".to_owned())
}

#[cfg(test)]
mod tests;
