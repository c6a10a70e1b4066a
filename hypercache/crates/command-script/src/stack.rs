//! Direct access to the Lua stack. It avoids creating a handle for each value, which costs more than passing
//! the value.
//!
//! Lua's C API validates nothing, and reports errors with `longjmp`, which skips destructors. So before each
//! operation, this module checks that the stack has space and that tables and keys have the right types. The
//! only remaining failure is Lua's memory limit. That limit is lifted before the first operation that
//! allocates, and enforced here instead.

#![expect(unsafe_code, reason = "the bindings have no safe way to a value but a handle")]

use std::cell::Cell;
use std::ffi::c_int;

use mlua::state::RawLua;
use mlua::{
    Error, FromLuaMulti, Function, IntoLua, IntoLuaMulti, Lua, MultiValue, Result, Table, Value, ffi,
};

use crate::heap;

unsafe extern "C" {
    /// Sets the function that Lua calls before an allocation fails. `hypercache-lua` adds it.
    fn lua_setonlimit(function: extern "C" fn(usize) -> bool);
}

/// Lets all states ask for more memory.
pub fn install_growth() {
    static ONCE: std::sync::Once = std::sync::Once::new();
    // SAFETY: it is set once, before any state exists. The function neither uses a Lua stack nor raises a Lua error.
    ONCE.call_once(|| unsafe { lua_setonlimit(heap::on_limit) });
}

/// Extra slots that the bindings may use while they push one value.
const SPARE_SLOTS: c_int = 3;
/// The memory limit in bytes if none is set. Below it, no table reaches the 2²⁶ fields at which Lua refuses
/// to grow it.
const BYTES_MAX: usize = 2 << 30;
/// The estimated overhead of a string, a table or a table entry. It is charged until memory is measured
/// again.
const VALUE_BYTES: usize = 128;

/// One call's part of the stack: its arguments, and above them the values that it pushes.
///
/// Methods that read take `&self` and leave the stack unchanged. Methods that pop take `&mut self`. An `Item`
/// therefore stays in its slot while it is borrowed.
///
/// The memory limit can be exceeded by one table resize.
pub struct Stack<'lua> {
    lua: &'lua Lua,
    state: *mut ffi::lua_State,
    /// The number of arguments.
    given: c_int,
    /// The slot of the last argument. Slots up to this one are never popped.
    floor: c_int,
    top: Cell<c_int>,
    /// The last slot that is known to exist.
    capacity: Cell<c_int>,
    /// The original memory limit in bytes, once it has been lifted; 0 means unlimited.
    lifted: Cell<Option<usize>>,
    /// Bytes that may be allocated before memory is measured again.
    budget: Cell<usize>,
}

/// A value on the stack.
#[derive(Clone, Copy)]
pub enum Item<'a> {
    Nil,
    Boolean(bool),
    Number(f64),
    String(&'a [u8]),
    Table(Entries<'a>),
    /// `cjson.null`.
    Null,
    /// Any other value, with the name of its type.
    Other(&'static str),
}

/// A table on the stack. Access to it is raw: metamethods are never called.
#[derive(Clone, Copy)]
pub struct Entries<'a> {
    stack: &'a Stack<'a>,
    slot: c_int,
}

impl Item<'_> {
    /// The Lua name of its type.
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

/// A count of arguments or results that the bindings leave on the stack when they call a native function.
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
    /// Creates a Lua function that returns the values that `body` pushes.
    pub fn function(lua: &Lua, body: impl Fn(&mut Stack<'_>) -> Result<()> + 'static) -> Result<Function> {
        lua.create_function(move |lua, InPlace(given)| {
            // The bindings may use one of the slots that Lua guarantees.
            let mut stack = Stack::new(lua, given, ffi::LUA_MINSTACK - 1);
            body(&mut stack)?;
            Ok(InPlace(stack.top.replace(stack.floor) - stack.floor))
        })
    }

    /// An empty stack for calling into Lua. No function may be running in the state.
    pub fn outside(lua: &'lua Lua) -> Self {
        Self::new(lua, 0, 0)
    }

    fn new(lua: &'lua Lua, given: c_int, free: c_int) -> Self {
        let state = lua.state();
        // SAFETY: the state lives as long as `lua`.
        let floor = unsafe { ffi::lua_gettop(state) };
        let (top, capacity) = (floor.into(), (floor + free).into());
        Self { lua, state, given, floor, top, capacity, lifted: None.into(), budget: 0.into() }
    }

    pub fn lua(&self) -> &'lua Lua {
        self.lua
    }

    /// The number of arguments.
    pub fn given(&self) -> usize {
        self.given as usize
    }

    /// The number of values above the arguments.
    pub fn pushed(&self) -> usize {
        (self.top.get() - self.floor) as usize
    }

    fn slot_of(&self, argument: usize) -> Option<c_int> {
        (argument < self.given()).then(|| self.floor - self.given + 1 + argument as c_int)
    }

    /// The argument at the zero-based `index`, or nil if it is missing.
    pub fn argument(&self, index: usize) -> Item<'_> {
        self.slot_of(index).map_or(Item::Nil, |slot| self.item(slot))
    }

    /// Like `argument`, but returns a handle that can be stored or passed on. If the value is a native
    /// function's panic, the panic resumes here.
    pub fn handle(&self, index: usize) -> Result<Value> {
        self.slot_of(index).map_or(Ok(Value::Nil), |slot| self.handle_at(slot))
    }

    /// A string argument. A number is converted to a string in place.
    pub fn text(&self, index: usize) -> Result<Option<&'lua [u8]>> {
        let Some(slot) = self.slot_of(index) else { return Ok(None) };
        match self.item(slot) {
            Item::String(_) => {}
            Item::Number(_) => self.spend(VALUE_BYTES)?,
            _ => return Ok(None),
        }
        // SAFETY: the slot holds a string, or a number and the limit is lifted. An argument stays on the
        // stack until its function returns.
        Ok(Some(unsafe { self.bytes(slot) }))
    }

    /// A number argument. A numeric string is converted.
    pub fn number(&self, index: usize) -> Option<f64> {
        self.slot_of(index).and_then(|slot| self.number_at(slot))
    }

    /// The last pushed value, or nil if there is none.
    pub fn last(&self) -> Item<'_> {
        if self.pushed() == 0 { Item::Nil } else { self.item(self.top.get()) }
    }

    /// Pushes nil, a boolean, a number or the value of a handle.
    #[inline]
    pub fn push(&mut self, value: impl IntoLua) -> Result<()> {
        self.reserve(1 + SPARE_SLOTS)?;
        // SAFETY: the slots are reserved, and the bindings handle the memory limit themselves.
        self.lua.exec_raw_lua(|raw| unsafe { raw.push(value) })?;
        self.grown(1);
        Ok(())
    }

    /// Pushes a number, slightly faster than `push`.
    #[inline]
    pub fn push_number(&mut self, number: f64) -> Result<()> {
        self.reserve(1)?;
        // SAFETY: the slot is reserved.
        unsafe { ffi::lua_pushnumber(self.state, number) };
        self.grown(1);
        Ok(())
    }

    pub fn push_string(&mut self, bytes: impl AsRef<[u8]>) -> Result<()> {
        self.put_string(bytes.as_ref())
    }

    /// Pushes an empty table with capacity for `elements` list elements and `fields` other entries.
    pub fn push_table(&mut self, elements: usize, fields: usize) -> Result<()> {
        self.reserve(1)?;
        self.spend(
            elements.saturating_mul(16).saturating_add(fields.saturating_add(1).saturating_mul(VALUE_BYTES)),
        )?;
        // SAFETY: the slot is reserved, the limit is lifted, and `spend` has bounded both sizes.
        unsafe { ffi::lua_createtable(self.state, elements as c_int, fields as c_int) };
        self.grown(1);
        Ok(())
    }

    /// Pushes `table[number]`.
    pub fn push_element(&mut self, table: &Table, number: u64) -> Result<()> {
        self.push(table)?;
        self.push_number(number as f64)?;
        // SAFETY: the top two values are a table and a key.
        unsafe {
            ffi::lua_rawget(self.state, -2);
            ffi::lua_replace(self.state, -2);
        }
        self.grown(-1);
        Ok(())
    }

    /// Pops a value and stores it in the table below it, at the one-based `index`.
    ///
    /// # Panics
    /// The value below it is not a pushed table.
    pub fn set_element(&mut self, index: usize) -> Result<()> {
        let table = self.table_below(1);
        let index = c_int::try_from(index).map_err(|_| out_of_memory())?;
        self.spend(VALUE_BYTES)?;
        // SAFETY: the slot holds a table, and the limit is lifted.
        unsafe { ffi::lua_rawseti(self.state, table, index.into()) };
        self.grown(-1);
        Ok(())
    }

    /// Pops a key and a value and stores them in the table below them. Returns false if the key is nil or
    /// NaN.
    ///
    /// # Panics
    /// The value below them is not a pushed table.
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
        // SAFETY: the slots hold a table and a valid key, and the limit is lifted.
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

    /// Pops the last value, if there is one, and returns it if it is a number or a numeric string.
    pub fn pop_number(&mut self) -> Option<f64> {
        let last = Some(self.top.get()).filter(|last| *last > self.floor)?;
        let number = self.number_at(last);
        self.cut(last - 1);
        number
    }

    /// Pops all pushed values.
    pub fn clear(&mut self) {
        self.cut(self.floor);
    }

    /// Moves the last value below the other pushed values.
    pub fn rotate(&mut self) {
        if self.pushed() > 0 {
            // SAFETY: the slot was pushed.
            unsafe { ffi::lua_insert(self.state, self.floor + 1) };
        }
    }

    /// Calls the second pushed value, with those above it as arguments and a memory limit of `limit` bytes.
    /// The first pushed value is the message handler. On success, the call's first result is the last value
    /// on the stack. On failure, returns the handler's result.
    ///
    /// # Panics
    /// Fewer than two values were pushed.
    pub fn call(&mut self, limit: usize) -> Result<Option<Value>> {
        let arguments = self.pushed().checked_sub(2).expect("a handler and a function were pushed");
        self.budget.set(0);
        let before = self.lua.set_memory_limit(limit)?;
        self.lifted.set(self.lifted.get().or(Some(before)));
        let status = heap::while_growing(self.lua, || {
            // SAFETY: the handler, the function and its arguments are on the stack, and the call is protected.
            unsafe { ffi::lua_pcall(self.state, arguments as c_int, 1, self.floor + 1) }
        });
        self.top.set(self.floor + 2);
        self.lua.set_memory_limit(0)?;
        (status != ffi::LUA_OK).then(|| self.handle_at(self.floor + 2)).transpose()
    }

    /// Lifts the memory limit until this stack is dropped, for operations on handles. Returns the original
    /// limit.
    pub fn lift_limit(&self) -> Result<usize> {
        let limit = self.lifted.get().map_or_else(|| self.lua.set_memory_limit(0), Ok)?;
        self.lifted.set(Some(limit));
        Ok(limit)
    }

    /// Charges for an operation that allocates about `bytes`, which must be at least 1. Call it first:
    /// afterwards the limit is lifted, so the operation cannot fail for lack of memory.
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
        let wanted = self.lua.used_memory().saturating_add(bytes);
        let grown = || {
            heap::grow(self.lua, bytes).inspect(|limit| self.lifted.set(Some(*limit)))?.checked_sub(wanted)
        };
        limit.checked_sub(wanted).or_else(grown).ok_or_else(out_of_memory)
    }

    /// Ensures that the stack has this many free slots.
    #[inline]
    fn reserve(&self, slots: c_int) -> Result<()> {
        if self.top.get() + slots <= self.capacity.get() { Ok(()) } else { self.grow() }
    }

    fn grow(&self) -> Result<()> {
        self.spend(VALUE_BYTES)?;
        // SAFETY: the limit is lifted.
        if unsafe { ffi::lua_checkstack(self.state, ffi::LUA_MINSTACK) } == 0 {
            return Err(Error::runtime("stack overflow"));
        }
        self.capacity.set(self.top.get() + ffi::LUA_MINSTACK);
        Ok(())
    }

    fn grown(&self, slots: c_int) {
        self.top.set(self.top.get() + slots);
    }

    /// Pops everything above the slot `top`. Those values must not be borrowed.
    fn cut(&self, top: c_int) {
        // SAFETY: callers pass an occupied slot.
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

    /// The slot of the table below the top `values` values.
    fn table_below(&self, values: c_int) -> c_int {
        let slot = self.top.get() - values;
        // SAFETY: the slot was pushed.
        assert!(slot > self.floor && unsafe { ffi::lua_type(self.state, slot) } == ffi::LUA_TTABLE);
        slot
    }

    /// The value in an occupied slot, which must stay occupied while the result is borrowed.
    #[inline]
    fn item(&self, slot: c_int) -> Item<'_> {
        // SAFETY: each value is read as its own type, which allocates nothing.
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
    /// The slot must hold a string, or a number while the limit is lifted, and must keep it for `'a`.
    unsafe fn bytes<'a>(&self, slot: c_int) -> &'a [u8] {
        let mut len = 0;
        // SAFETY: Lua neither moves nor frees a string that is on a stack.
        unsafe { std::slice::from_raw_parts(ffi::lua_tolstring(self.state, slot, &raw mut len).cast(), len) }
    }

    fn number_at(&self, slot: c_int) -> Option<f64> {
        // SAFETY: callers pass an occupied slot, and reading a number allocates nothing.
        unsafe { (ffi::lua_isnumber(self.state, slot) != 0).then(|| ffi::lua_tonumber(self.state, slot)) }
    }

    fn handle_at(&self, slot: c_int) -> Result<Value> {
        self.reserve(1 + SPARE_SLOTS)?;
        let _copy = Scope::of(self);
        // SAFETY: callers pass an occupied slot, and the slots for the copy are reserved.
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

/// When dropped, pops everything that was pushed since its creation.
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
    /// The result of Lua's `#` operator.
    pub fn border(self) -> usize {
        // SAFETY: the slot is occupied.
        unsafe { ffi::lua_objlen(self.stack.state, self.slot) }
    }

    /// Calls `see` with the element at the one-based `index`.
    #[inline]
    pub fn element<R>(self, index: usize, see: impl FnOnce(Item<'_>) -> Result<R>) -> Result<R> {
        let Ok(index) = c_int::try_from(index) else { return see(Item::Nil) };
        self.stack.reserve(1)?;
        let Scope(stack, top) = &Scope::of(self.stack);
        // SAFETY: the slot holds a table, and a slot for the element is reserved.
        unsafe { ffi::lua_rawgeti_(stack.state, self.slot, index) };
        stack.grown(1);
        see(stack.item(top + 1))
    }

    /// Calls `see` with the value of the field `name`.
    pub fn field<R>(self, name: &str, see: impl FnOnce(Item<'_>) -> Result<R>) -> Result<R> {
        let Scope(stack, top) = &Scope::of(self.stack);
        stack.put_string(name.as_bytes())?;
        // SAFETY: the slot holds a table, and the key is on top of the stack.
        unsafe { ffi::lua_rawget(stack.state, self.slot) };
        see(stack.item(top + 1))
    }

    /// Whether it has a metatable in which `name` is true.
    pub fn is_marked(self, name: &str) -> Result<bool> {
        self.stack.reserve(1)?;
        // SAFETY: the slot is occupied, and another is reserved. Nothing is pushed if there is no metatable.
        if unsafe { ffi::lua_getmetatable(self.stack.state, self.slot) } == 0 {
            return Ok(false);
        }
        let Scope(stack, top) = &Scope::of(self.stack);
        stack.grown(1);
        Entries { stack, slot: top + 1 }.field(name, |value| Ok(matches!(value, Item::Boolean(true))))
    }

    /// Calls `see` with each key and value until it returns false. Returns whether it never did.
    pub fn all(self, mut see: impl FnMut(Item<'_>, Item<'_>) -> Result<bool>) -> Result<bool> {
        self.stack.reserve(2)?;
        let Scope(stack, top) = &Scope::of(self.stack);
        // SAFETY: the slot is reserved.
        unsafe { ffi::lua_pushnil(stack.state) };
        // SAFETY: the slot holds a table, two slots are reserved, and the key is nil or one of the table's
        // own, because reading an `Item` does not convert it.
        while unsafe { ffi::lua_next(stack.state, self.slot) } != 0 {
            stack.top.set(top + 2);
            if !see(stack.item(top + 1), stack.item(top + 2))? {
                return Ok(false);
            }
            stack.cut(top + 1);
        }
        Ok(true)
    }

    /// The number of entries.
    pub fn count(self) -> Result<usize> {
        let mut count = 0;
        self.all(|_, _| {
            count += 1;
            Ok(true)
        })?;
        Ok(count)
    }

    /// Whether its keys are exactly 1 to `count`.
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
