//! The `EVAL` script cache, keyed by the SHA-1 digest of the source.

use std::sync::Arc;

use hypercache_base::budget::BYTES_MIN;
use hypercache_command::script_cache::{Cached, ScriptCache};
use hypercache_command::{Outcome, ReplyError};
use hypercache_resp::{Args, ReplyWriter};
use mlua::{Table, Value};

use crate::api::Host;
use crate::machine::Machine;
use crate::running::Running;
use crate::sandbox::Callee;
use crate::shebang::Flags;
use crate::track_record::TrackRecord;
use crate::{api, heap, sandbox, shebang};

/// A cached script.
pub type Script = Cached<Compiled>;

/// What the interpreter knows about a cached script.
pub struct Compiled {
    /// The flags of its shebang line. `None` without that line, as for scripts written before Redis 7.
    pub flags: Option<Flags>,
    /// The script has no loops or function definitions, so it always terminates.
    pub is_straight: bool,
    /// The history of the script's runs, which decides the thread that the script runs on.
    pub record: TrackRecord,
    may_leave_traces: bool,
    /// Whether the script could read `KEYS`.
    reads_keys: bool,
    /// Whether the script could read `ARGV`.
    reads_arguments: bool,
    /// The index of its function in `Scripts::functions`.
    function: u64,
}

/// The cached scripts, and the Lua state that they are compiled in.
pub struct Scripts {
    running: Arc<Running>,
    machine: Machine,
    /// The compiled functions. They are stored in a Lua list because a state has only a few thousand handles.
    functions: Table,
    /// The unused indexes in `functions`.
    vacant: Vec<u64>,
    cache: ScriptCache<Compiled>,
    /// The memory of the functions that were removed since the last forced collection.
    garbage_bytes: usize,
    /// The number of scripts that were added since startup.
    pub added: usize,
    /// The number of scripts that were evicted since startup.
    pub evicted: usize,
    /// False if no script may be evicted or refused.
    pub is_bounded: bool,
}

/// The reply for an unknown digest.
pub const NO_SCRIPT: ReplyError = ReplyError::new("NOSCRIPT", "No matching script. Please use EVAL.");

/// Whether a source has none of the words that Lua needs to run any code more than once.
fn is_straight(source: &[u8]) -> bool {
    const AGAIN: [&[u8]; 6] = [b"while", b"repeat", b"for", b"function", b"load", b"loadstring"];
    !sandbox::words(source).any(|word| AGAIN.contains(&word))
}

impl Scripts {
    /// Starts with an empty cache.
    pub fn new(running: Arc<Running>) -> mlua::Result<Self> {
        let machine = Machine::new(&running, api::debugging)?;
        let functions = machine.sandbox.lua().create_table()?;
        Ok(Self {
            functions,
            machine,
            running,
            vacant: Vec::new(),
            cache: ScriptCache::default(),
            garbage_bytes: 0,
            added: 0,
            evicted: 0,
            is_bounded: true,
        })
    }

    /// Empties the cache and starts a new Lua state.
    pub fn flush(&mut self) -> Outcome {
        let empty = Self::new(Arc::clone(&self.running)).map_err(sandbox::to_reply)?;
        *self = Self { added: self.added, evicted: self.evicted, is_bounded: self.is_bounded, ..empty };
        Ok(())
    }

    /// Returns the cached script with this source, compiling it first if necessary. Later scripts can evict it.
    pub fn load(&mut self, source: &[u8]) -> Result<Arc<Script>, ReplyError> {
        if let Some(script) = self.cache.with_source(source) {
            return Ok(Arc::clone(script));
        }
        let script = self.compile(source)?;
        self.added += 1;
        let evicted = if self.is_bounded { self.cache.evict() } else { Vec::new() };
        self.evicted += evicted.len();
        evicted.iter().for_each(|script| self.forget(script));
        Ok(script)
    }

    /// As `load`, but the script stays until the cache is flushed. Changes nothing if there is no memory to pin the
    /// script.
    pub fn pin(&mut self, source: &[u8]) -> Result<Arc<Script>, ReplyError> {
        if !self.is_bounded {
            return self.load(source);
        }
        if let Some(script) = self.cache.with_source(source).cloned() {
            self.cache.pin(&script)?;
            return Ok(script);
        }
        let script = self.compile(source)?;
        if let Err(refused) = self.cache.pin(&script) {
            self.cache.remove(&script);
            self.forget(&script);
            return Err(refused.into());
        }
        self.added += 1;
        Ok(script)
    }

    fn compile(&mut self, source: &[u8]) -> Result<Arc<Script>, ReplyError> {
        let (flags, code) = shebang::of_script(source)?;
        let function = self.vacant.last().copied().unwrap_or(self.cache.count() as u64 + 1);
        let (sandbox, before) = (&self.machine.sandbox, self.used_bytes());
        let compiled = sandbox.compile(code, "@user_script", self.is_bounded);
        compiled.and_then(|compiled| self.functions.raw_set(function, compiled)).map_err(|error| {
            let text = format!("Error compiling script (new function): {}", sandbox::message(&error));
            heap::explain(sandbox.lua(), ReplyError::text(text))
        })?;
        self.vacant.pop();
        let compiled = Compiled {
            flags,
            is_straight: is_straight(code),
            record: TrackRecord::default(),
            may_leave_traces: sandbox::may_leave_traces(code),
            reads_keys: sandbox::may_read(code, b"KEYS"),
            reads_arguments: sandbox::may_read(code, b"ARGV"),
            function,
        };
        // A collection during the compilation can hide the growth.
        let bytes = self.used_bytes().saturating_sub(before).max(code.len());
        Ok(self.cache.insert(&api::sha1(source), source, compiled, bytes))
    }

    /// Frees the function of a script that has left the cache.
    fn forget(&mut self, script: &Script) {
        // If removal fails for lack of memory, the next script overwrites the function.
        self.functions.raw_set(script.value.function, Value::Nil).ok();
        self.vacant.push(script.value.function);
        self.garbage_bytes += script.value_bytes;
        // Lua itself collects only when its memory has doubled.
        if self.garbage_bytes > BYTES_MIN + self.used_bytes() / 8 {
            self.garbage_bytes = 0;
            self.machine.sandbox.lua().gc_collect().ok();
        }
    }

    /// Finds a script by digest, ignoring case.
    pub fn find(&self, digest: &[u8]) -> Option<Arc<Script>> {
        let digest = std::str::from_utf8(digest).ok()?;
        let in_lower_case = || self.cache.with_digest(&digest.to_ascii_lowercase());
        self.cache.with_digest(digest).or_else(in_lower_case).cloned()
    }

    /// Runs a script.
    pub fn run(
        &self,
        script: &Script,
        (keys, arguments): (Args<'_>, Args<'_>),
        host: &mut dyn Host,
        reply: &mut ReplyWriter,
    ) -> Outcome {
        let compiled = &script.value;
        // A list that the script cannot read is not built.
        let callee = Callee {
            function: (&self.functions, compiled.function),
            lists: [compiled.reads_keys.then_some(keys), compiled.reads_arguments.then_some(arguments)],
            are_globals: true,
            may_leave_traces: compiled.may_leave_traces,
        };
        self.machine.run(&script.digest, callee, host, reply)
    }

    /// The number of cached scripts.
    pub fn count(&self) -> usize {
        self.cache.count()
    }

    /// Bytes of the scripts' sources, digests and cache entries.
    pub fn source_bytes(&self) -> usize {
        self.cache.own_bytes()
    }

    /// Bytes used by the Lua state.
    pub fn used_bytes(&self) -> usize {
        self.machine.used_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_that_may_not_terminate_are_detected() {
        let straight =
            "local before = redis.call('INCR', KEYS[1]) if before > 3 then return format end return before";
        assert!(is_straight(straight.as_bytes()));
        for endless in [
            "while true do end",
            "repeat until false",
            "for i = 1, math.huge do end",
            "local function again() return again() end again()",
            "return(function()end)()",
            "loadstring('wh' .. 'ile true do end')()",
            "load(x)()",
        ] {
            assert!(!is_straight(endless.as_bytes()), "{endless}");
        }
    }
}
