//! Our changes to Lua 5.1.5. `docs/design/scripting.md` lists the bugs, and `tests/node/scripts/` has the regression
//! tests.

/// Replaces one piece of text in one source file.
pub struct Edit {
    pub file: &'static str,
    /// The text to replace. It must occur exactly once.
    pub find: &'static str,
    pub replace: &'static str,
}

const fn edit(file: &'static str, find: &'static str, replace: &'static str) -> Edit {
    Edit { file, find, replace }
}

/// The edits, in the order in which they are applied.
pub const EDITS: &[Edit] = &[
    // `unpack`: check the size of the range before computing it as an `int`.
    edit("lbaselib.c", "n = e - i + 1;", "n = ((long long)e - i < LUAI_MAXCSTACK) ? e - i + 1 : 0;"),
    // Never load bytecode, whichever way a chunk arrives. The VM trusts its operands.
    edit("ldo.c", "((c == LUA_SIGNATURE[0]) ? luaU_undump : luaY_parser)", "((void)c, luaY_parser)"),
    // Results that do not fit the caller's stack must not stay on a finished coroutine. It would look like a new one,
    // and the next resume would start its last result, which may be a C function.
    edit(
        "lbaselib.c",
        r#"luaL_error(L, "too many results to resume");"#,
        r#"{ lua_settop(co, 0); luaL_error(L, "too many results to resume"); }"#,
    ),
    // These two messages are created outside any protected call, where a failed allocation exits the process. Allocate
    // them up front.
    edit(
        "lstate.c",
        "luaS_fix(luaS_newliteral(L, MEMERRMSG));",
        r#"luaS_fix(luaS_newliteral(L, MEMERRMSG));
  luaS_fix(luaS_newliteral(L, "error in error handling"));
  luaS_fix(luaS_newliteral(L, "C stack overflow"));"#,
    ),
    // A failed coroutine must not keep a second reference to its error: errors raised in Rust own memory outside Lua's
    // limit.
    edit(
        "ldo.c",
        "luaD_seterrorobj(L, status, L->top);",
        "if (status != LUA_ERRRUN) luaD_seterrorobj(L, status, L->top);",
    ),
    // Any allocation can run a finalizer, and calling one fails when a stack is full. That error must not unwind
    // through the Rust function that allocated. Only the bindings define finalizers, so dropping the error hides
    // nothing from a script.
    edit(
        "lgc.c",
        "static void GCTM (lua_State *L) {",
        "static void callfinalizer (lua_State *L, void *ud) {
  unsigned short depth = L->nCcalls;
  UNUSED(ud);
  L->nCcalls = 0;  /* finalizers do not recurse, so they may run at the depth limit */
  luaD_call(L, L->top - 2, 0);
  L->nCcalls = depth;
}

static void GCTM (lua_State *L) {",
    ),
    edit(
        "lgc.c",
        "luaD_call(L, L->top - 2, 0);\n    L->allowhook = oldah;",
        "if (luaD_pcall(L, callfinalizer, NULL, savestack(L, L->top - 2), 0) != 0) L->top--;
    L->allowhook = oldah;",
    ),
    // If the array part of a table has grown and the new hash part cannot be allocated, shrink the array again. Its
    // empty slots would hide the integer keys in the old hash part, and `next` would cycle forever.
    edit(
        "ltable.c",
        "static void resize (lua_State *L, Table *t, int nasize, int nhsize) {",
        "struct NewHash { Table *t; int size; };

static void newhash (lua_State *L, void *ud) {
  struct NewHash *hash = cast(struct NewHash *, ud);
  setnodevector(L, hash->t, hash->size);
}

static void newhashorundo (lua_State *L, Table *t, int size, int oldasize) {
  struct NewHash hash = {t, size};
  int status = luaD_rawrunprotected(L, newhash, &hash);
  if (status != 0) {
    setarrayvector(L, t, oldasize);
    luaD_throw(L, status);
  }
}

static void resize (lua_State *L, Table *t, int nasize, int nhsize) {",
    ),
    edit(
        "ltable.c",
        "setnodevector(L, t, nhsize);",
        "if (nhsize > 0 && nasize > oldasize && nold != dummynode) newhashorundo(L, t, nhsize, oldasize);
  else setnodevector(L, t, nhsize);",
    ),
    // A generic `for` with more than three expressions must release the extra registers, or its body uses the wrong
    // ones.
    edit(
        "lparser.c",
        "adjust_assign(ls, 3, explist1(ls, &e), &e);",
        "adjust_assign(ls, 3, explist1(ls, &e), &e);\n  fs->freereg = base + 3;",
    ),
    // `pcall` pushes its status after any number of results. The callee's slot is free by then, so the extra slot
    // exists.
    edit(
        "lapi.c",
        "L->top >= L->ci->top) L->ci->top = L->top; }",
        "L->top >= L->ci->top) L->ci->top = L->top + 1; }",
    ),
    // Count at most 10,000 tail calls per frame as stack levels. The traceback of the bindings doubles an `int` until
    // it exceeds the number of levels, and would never finish after 2^30 tail calls.
    edit(
        "ldebug.c",
        "level -= ci->tailcalls;",
        "level -= (cast(unsigned int, ci->tailcalls) < 10000) ? ci->tailcalls : 10000;",
    ),
    // `luaD_tick` counts a step of a library loop as a VM instruction. The count hook then runs, and can stop the
    // script.
    edit(
        "ldo.h",
        "#define incr_top(L)",
        "#define luaD_tick(L) { if (--(L)->hookcount == 0) luaD_counthook(L); }
LUAI_FUNC void luaD_counthook (lua_State *L);

#define incr_top(L)",
    ),
    edit(
        "ldo.c",
        "static StkId adjust_varargs (",
        "void luaD_counthook (lua_State *L) {
  resethookcount(L);
  if (L->hookmask & LUA_MASKCOUNT) luaD_callhook(L, LUA_HOOKCOUNT, -1);
}

static StkId adjust_varargs (",
    ),
    edit("lbaselib.c", "#include \"lualib.h\"", "#include \"lualib.h\"\n#include \"ldo.h\""),
    edit("lstrlib.c", "#include \"lualib.h\"", "#include \"lualib.h\"\n#include \"ldo.h\""),
    edit("ltablib.c", "#include \"lualib.h\"", "#include \"lualib.h\"\n#include \"ldo.h\""),
    // Run the hook after every large allocation. It adjusts the memory limit to what other requests have left free.
    edit("lmem.c", "  g->totalbytes = (g", "  if (nsize >= 262144) L->hookcount = 1;\n  g->totalbytes = (g"),
    // Before an allocation fails, let the host raise the memory limit.
    edit(
        "lmem.c",
        "void *luaM_toobig (lua_State *L) {",
        "static _Bool (*onlimit) (size_t);

LUA_API void lua_setonlimit (_Bool (*f) (size_t)) { onlimit = f; }

static void *reallocate (global_State *g, void *block, size_t osize, size_t nsize) {
  void *moved = (*g->frealloc)(g->ud, block, osize, nsize);
  if (moved == NULL && nsize > 0 && onlimit != NULL && onlimit(nsize))
    moved = (*g->frealloc)(g->ud, block, osize, nsize);
  return moved;
}

void *luaM_toobig (lua_State *L) {",
    ),
    edit("lmem.c", "block = (*g->frealloc)(g->ud, block,", "block = reallocate(g, block,"),
    // Coroutines share one instruction count. With a count each, a tree of short coroutines would never reach the hook.
    edit(
        "lbaselib.c",
        "status = lua_resume(co, narg);",
        "co->hookcount = L->hookcount;\n  status = lua_resume(co, narg);\n  L->hookcount = co->hookcount;",
    ),
    // Pattern matching: limit the recursion, and let the hook interrupt backtracking. `ms->depth` is the remaining
    // depth.
    edit("lstrlib.c", "  lua_State *L;\n  int level;", "  lua_State *L;\n  int depth;\n  int level;"),
    edit(
        "lstrlib.c",
        "static const char *match (MatchState *ms, const char *s, const char *p);",
        r#"#define MAXMATCHDEPTH 5000

static const char *matchhere (MatchState *ms, const char *s, const char *p);

static const char *match (MatchState *ms, const char *s, const char *p) {
  if (--ms->depth == 0) luaL_error(ms->L, "pattern too complex");
  luaD_tick(ms->L);
  s = matchhere(ms, s, p);
  ms->depth++;
  return s;
}"#,
    ),
    edit(
        "lstrlib.c",
        "match (MatchState *ms, const char *s, const char *p) {\n  init:",
        "matchhere (MatchState *ms, const char *s, const char *p) {\n  init:",
    ),
    edit("lstrlib.c", "ms.src_end = s+l1;", "ms.src_end = s+l1;\n    ms.depth = MAXMATCHDEPTH;"),
    edit("lstrlib.c", "ms.src_end = s+ls;", "ms.src_end = s+ls;\n  ms.depth = MAXMATCHDEPTH;"),
    edit("lstrlib.c", "ms.src_end = src+srcl;", "ms.src_end = src+srcl;\n  ms.depth = MAXMATCHDEPTH;"),
    // Other library loops whose running time is not bounded by the memory that they touch.
    edit("lstrlib.c", "while (++s < ms->src_end) {", "while (++s < ms->src_end) {\n      luaD_tick(ms->L);"),
    edit("lstrlib.c", "*lmemfind (const char *s1,", "*lmemfind (lua_State *L, const char *s1,"),
    edit("lstrlib.c", "lmemfind(s+init,", "lmemfind(L, s+init,"),
    edit("lstrlib.c", "l1 -= init-s1;", "luaD_tick(L);\n        l1 -= init-s1;"),
    edit("lstrlib.c", "while (n-- > 0)", "while (l > 0 && n-- > 0)"),
    edit("ltablib.c", "for (i=1; i <= n; i++) {", "for (i=1; i <= n; i++) {\n    luaD_tick(L);"),
    edit("ltablib.c", "for (i = e; i > pos; i--) {", "for (i = e; i > pos; i--) {\n        luaD_tick(L);"),
    edit("ltablib.c", "for ( ;pos<e; pos++) {", "for ( ;pos<e; pos++) {\n    luaD_tick(L);"),
    edit(
        "ltablib.c",
        "sort_comp (lua_State *L, int a, int b) {",
        "sort_comp (lua_State *L, int a, int b) {\n  luaD_tick(L);",
    ),
];
