/*
 * Opens Lua's libraries for a script, without the functions that reach outside it.
 *
 * No hook runs within a C function, and cjson allocates outside Lua's limit. A function that could
 * run for long, allocate much or crash therefore gets a *guard*, which checks its arguments first.
 * So does one whose effect could outlast the run (script_state.c).
 */
#include <lauxlib.h>
#include <lua.h>
#include <lualib.h>

#include "proto/redis/pattern_cost.h"
#include "server/redis/script/script.h"

/* The modules are optional, and have no headers. */
#ifdef GOBLIN_LUA_BIT
int luaopen_bit(lua_State *lua);
#define OPEN_BIT luaopen_bit
#else
#define OPEN_BIT NULL
#endif
#ifdef GOBLIN_LUA_CJSON
int luaopen_cjson(lua_State *lua);
#define OPEN_CJSON luaopen_cjson
#else
#define OPEN_CJSON NULL
#endif

#define PATTERN_STEPS_MAX 200000000 /* about a second */
#define LOOP_STEPS_MAX    50000     /* of one function on the loop */
#define JSON_DEPTH_MAX    1000      /* as in cjson */
#define INDEX_MAX         (1 << 26)

/* Runs in the guard's frame, so that errors name the right function. */
static int call_original(lua_State *lua)
{
    return lua_tocfunction(lua, lua_upvalueindex(2))(lua);
}

static bool is_on_loop(lua_State *lua)
{
    return gb_script_of(lua)->call->txn->place == GB_TXN_ON_LOOP;
}

static void stop_script(lua_State *lua, int error)
{
    gb_txn_fail(gb_script_of(lua)->call->txn, error);
    gb_script_check(lua);
}

/* ---- strings -------------------------------------------------------------------------------- */

static int search_within_limits(lua_State *lua, bool may_anchor, lua_Integer start,
                                int64_t matches_max)
{
    struct gb_pattern_search search = {.matches_max = matches_max,
                                       .steps_max =
                                           is_on_loop(lua) ? LOOP_STEPS_MAX : PATTERN_STEPS_MAX};
    search.subject.data = luaL_checklstring(lua, 1, &search.subject.len);
    search.pattern = luaL_checkstring(lua, 2);
    search.is_anchored = may_anchor && search.pattern[0] == '^';
    if (search.is_anchored) {
        search.pattern++;
    }
    start += start < 0 ? (lua_Integer)search.subject.len : -1;
    search.start = start < 0 ? 0 : gb_min((uint64_t)start, search.subject.len);
    int64_t matches = gb_pattern_cost_try(&search);
    size_t replacement_len = lua_type(lua, 3) == LUA_TSTRING ? lua_objlen(lua, 3) : 0;
    if (matches < 0 || (uint64_t)matches * replacement_len > (uint64_t)search.steps_max) {
        gb_script_leave_loop(lua);
        stop_script(lua, GB_REDIS_EPATTERN);
    }
    return call_original(lua);
}

static int guard_match(lua_State *lua)
{
    return search_within_limits(lua, true, luaL_optinteger(lua, 3, 1), 1);
}

static int guard_gmatch(lua_State *lua)
{
    return search_within_limits(lua, false, 1, INT64_MAX);
}

static int guard_gsub(lua_State *lua)
{
    return search_within_limits(lua, true, 1, luaL_optint(lua, 4, INT32_MAX));
}

/* Lua's plain search is quadratic, so start it where the text is, or at the end. */
static int guard_find(lua_State *lua)
{
    size_t len = 0;
    size_t wanted_len = 0;
    const char *subject = luaL_checklstring(lua, 1, &len);
    const char *wanted = luaL_checklstring(lua, 2, &wanted_len);
    if (!lua_toboolean(lua, 4) && strpbrk(wanted, "^$*+?.([%-") != NULL) {
        return guard_match(lua);
    }
    lua_Integer index = luaL_optinteger(lua, 3, 1);
    index += index < 0 ? (lua_Integer)len : -1;
    size_t start = index < 0 ? 0 : gb_min((uint64_t)index, len);
    const char *found = memmem(subject + start, len - start, wanted, wanted_len);
    lua_settop(lua, 2);
    lua_pushinteger(lua, 1 + (found != NULL ? found - subject : (lua_Integer)len));
    lua_pushboolean(lua, true);
    return call_original(lua);
}

static int guard_rep(lua_State *lua)
{
    size_t len = 0;
    (void)luaL_checklstring(lua, 1, &len);
    int count = luaL_checkint(lua, 2);
    if (len == 0 || count <= 0) {
        lua_pushliteral(lua, "");
        return 1;
    }
    gb_script_reserve(lua, len * (size_t)count);
    return call_original(lua);
}

static int guard_loadstring(lua_State *lua)
{
    size_t len = 0;
    const char *text = luaL_checklstring(lua, 1, &len);
    const char *name = luaL_optstring(lua, 2, text);
    lua_settop(lua, 2);
    lua_pushstring(lua, name); /* as the parser will see it, to keep that from being collected */
    if (text[0] == LUA_SIGNATURE[0]) {
        lua_pushliteral(lua, "bytecode cannot be loaded");
    } else if (gb_script_load(lua, (struct goblin_slice){text, len}, name) == 0) {
        return 1;
    }
    lua_pushnil(lua);
    lua_insert(lua, -2);
    return 2;
}

/* ---- tables and numbers --------------------------------------------------------------------- */

/* For rawset and setmetatable. */
static int guard_globals(lua_State *lua)
{
    if (lua_rawequal(lua, 1, LUA_GLOBALSINDEX)) {
        lua_pushliteral(lua, "Attempt to modify a readonly table");
        return lua_error(lua);
    }
    return call_original(lua);
}

/* The globals that a script sees are an empty table in front of the real ones. */
static int guard_rawget(lua_State *lua)
{
    if (lua_rawequal(lua, 1, LUA_GLOBALSINDEX) && luaL_getmetafield(lua, 1, "__index")) {
        lua_replace(lua, 1);
        gb_script_state_reach(lua, 2);
    }
    return call_original(lua);
}

static int guard_getmetatable(lua_State *lua)
{
    if (lua_type(lua, 1) == LUA_TSTRING) {
        gb_script_state_reach_strings(lua);
    }
    return call_original(lua);
}

/* The collector has settings, and its count would show the memory of earlier runs. */
static int guard_collector(lua_State *lua)
{
    struct gb_script *script = gb_script_of(lua);
    script->state->history = GB_SCRIPT_SPOILED;
    if (script->memory.inherited > 0) {
        script->memory.inherited = 0;
        lua_pushnil(lua);
        lua_rawseti(lua, LUA_REGISTRYINDEX, GB_SCRIPT_SLOT_COMPILED);
        (void)lua_gc(lua, LUA_GCCOLLECT, 0);
    }
    return call_original(lua);
}

/* Lua's own generator is shared by all threads. A seed gives the same numbers as in Redis. */
static int draw_random(lua_State *lua)
{
    const int count = lua_gettop(lua);
    long bits = 0;
    (void)lrand48_r(&gb_script_of(lua)->random, &bits);
    double number = (double)(bits % INT32_MAX) / INT32_MAX;
    if (count > 2) {
        return luaL_error(lua, "wrong number of arguments");
    }
    if (count > 0) {
        double low = count == 2 ? luaL_checkint(lua, 1) : 1;
        double high = luaL_checkint(lua, count);
        luaL_argcheck(lua, low <= high, count, "interval is empty");
        number = low + (double)(int64_t)(number * (high - low + 1));
    }
    lua_pushnumber(lua, number);
    return 1;
}

static int seed_random(lua_State *lua)
{
    (void)srand48_r(luaL_checkint(lua, 1), &gb_script_of(lua)->random);
    return 0;
}

static int is_less(lua_State *lua)
{
    lua_pushboolean(lua, lua_lessthan(lua, 1, 2));
    return 1;
}

/* Each call of the comparison runs the hook. */
static int guard_sort(lua_State *lua)
{
    if (lua_istable(lua, 1) && lua_isnoneornil(lua, 2)) {
        lua_settop(lua, 1);
        lua_pushcfunction(lua, is_less);
    }
    return call_original(lua);
}

/* For insert and remove. A table with a few scattered keys can have a huge length. */
static int guard_shift(lua_State *lua)
{
    const int steps_max = is_on_loop(lua) ? LOOP_STEPS_MAX : INDEX_MAX;
    bool is_far = lua_gettop(lua) == 3 && luaL_checkint(lua, 2) < -steps_max;
    if (lua_istable(lua, 1) && (is_far || lua_objlen(lua, 1) > (size_t)steps_max)) {
        gb_script_leave_loop(lua);
        stop_script(lua, GB_TXN_ETIME);
    }
    return guard_globals(lua);
}

/* The number of results can overflow. */
static int guard_unpack(lua_State *lua)
{
    luaL_checktype(lua, 1, LUA_TTABLE);
    int64_t last = luaL_optint(lua, 3, (int)lua_objlen(lua, 1));
    if (last - luaL_optint(lua, 2, 1) < INDEX_MAX) {
        return call_original(lua);
    }
    return luaL_error(lua, "too many results to unpack");
}

/* The lowest integer as a width crashes it, and no result has more than eight digits. */
static int guard_tohex(lua_State *lua)
{
    if (lua_isnumber(lua, 2) && !(lua_tonumber(lua, 2) >= -8 && lua_tonumber(lua, 2) <= 8)) {
        lua_pushinteger(lua, lua_tonumber(lua, 2) < 0 ? -8 : 8);
        lua_replace(lua, 2);
    }
    return call_original(lua);
}

/* ---- JSON; cjson would leak its buffer if Lua ran out of memory meanwhile ------------------- */

/* Adds a bound of the top value's length as JSON. Returns false where cjson fails for its depth. */
static bool measure_json(lua_State *lua, uint64_t *bytes, int depth)
{
    size_t len = 0;
    const char *text = lua_type(lua, -1) == LUA_TSTRING ? lua_tolstring(lua, -1, &len) : NULL;
    *bytes += text != NULL ? len + 3 : 24;
    for (size_t i = 0; text != NULL && i < len; i++) {
        unsigned char byte = (unsigned char)text[i];
        *bytes += byte < ' ' || byte == 127 ? 5 : byte == '"' || byte == '\\' || byte == '/';
    }
    gb_script_check(lua);
    if (*bytes > gb_script_of(lua)->memory.limit) {
        stop_script(lua, GB_SCRIPT_EMEMORY);
    }
    if (!lua_istable(lua, -1)) {
        return true;
    }
    if (depth > JSON_DEPTH_MAX) {
        return false;
    }
    luaL_checkstack(lua, 4, "nesting");
    for (lua_pushnil(lua); lua_next(lua, -2) != 0;) {
        if (!measure_json(lua, bytes, depth + 1)) {
            return false;
        }
        lua_pop(lua, 1);
        if (!lua_istable(lua, -1)) {
            measure_json(lua, bytes, depth); /* the key, or the nulls before an element */
        }
    }
    return true;
}

static int guard_encode(lua_State *lua)
{
    uint64_t bytes = 0;
    if (lua_gettop(lua) == 1 && !measure_json(lua, &bytes, 1)) {
        return luaL_error(lua, "Cannot serialise, excessive nesting (%d)", JSON_DEPTH_MAX + 1);
    }
    gb_script_reserve(lua, 2 * bytes + 4 * GB_KIB);
    /* cjson keeps its buffer, in which it reserves six bytes for each of a string. */
    if (6 * bytes >= GB_SCRIPT_JSON_BYTES) {
        gb_script_of(lua)->state->history = GB_SCRIPT_SPOILED;
    }
    return call_original(lua);
}

static int guard_decode(lua_State *lua)
{
    size_t len = 0;
    const char *text = lua_tolstring(lua, 1, &len);
    uint64_t bytes = 2 * len + 128 * GB_KIB; /* with Lua's stack */
    for (size_t i = 0; i < len; i++) {
        bytes += text[i] == '{' || text[i] == '[' ? 112 : 0;
        bytes += text[i] == ':' ? 88 : 0;
        bytes += text[i] == ',' ? 32 : 0;
        if (text[i] == '"') {
            bytes += 64;
            for (i++; i < len && text[i] != '"'; i++) {
                if (text[i] == '\\') {
                    i++;
                }
            }
        }
    }
    gb_script_reserve(lua, bytes);
    return call_original(lua);
}

static int guard_setting(lua_State *lua)
{
    gb_script_of(lua)->state->history = GB_SCRIPT_SPOILED;
    return call_original(lua);
}

/* The further arguments could make a short table an array of any length. */
static int guard_sparse(lua_State *lua)
{
    luaL_argcheck(lua, lua_gettop(lua) <= 1, 2, "not supported by Goblin");
    return guard_setting(lua);
}

static int guard_depth(lua_State *lua)
{
    luaL_argcheck(lua, lua_tonumber(lua, 1) <= JSON_DEPTH_MAX, 1, "the limit is 1000");
    return guard_setting(lua);
}

/* ---- opening -------------------------------------------------------------------------------- */

/* Sets the guards in the table on top. A function without a guard is removed. */
static void set_guards(lua_State *lua, const luaL_Reg *guards)
{
    for (; guards->name != NULL; guards++) {
        if (guards->func == NULL) {
            lua_pushnil(lua);
        } else {
            lua_getfield(lua, -1, guards->name);
            if (lua_getupvalue(lua, -1, 1) == NULL) {
                lua_pushnil(lua);
            }
            lua_insert(lua, -2); /* the original finds its upvalue in the guard's frame */
            lua_pushcclosure(lua, guards->func, 2);
        }
        lua_setfield(lua, -2, guards->name);
    }
}

/* The versions of cjson differ in their settings, so any further function counts as one. */
static lua_CFunction json_guard_of(const char *name)
{
    static const luaL_Reg guards[] = {{"decode", guard_decode},
                                      {"decode_max_depth", guard_depth},
                                      {"encode", guard_encode},
                                      {"encode_max_depth", guard_depth},
                                      {"encode_sparse_array", guard_sparse}};
    for (size_t i = 0; i < GB_ARRAY_LEN(guards); i++) {
        if (strcmp(name, guards[i].name) == 0) {
            return guards[i].func;
        }
    }
    return guard_setting;
}

static int refuse_module(lua_State *lua)
{
    return luaL_error(lua, "this build has no module %s: install it for Lua 5.1 and build again",
                      lua_tostring(lua, lua_upvalueindex(1)));
}

/* Pushes the module's table. Without `open`, each use of the table is an error. */
static bool open_module(lua_State *lua, const char *name, lua_CFunction open)
{
    if (open != NULL) {
        (void)open(lua);
        return true;
    }
    lua_newtable(lua);
    lua_newtable(lua);
    lua_pushstring(lua, name);
    lua_pushcclosure(lua, refuse_module, 1);
    lua_setfield(lua, -2, "__index");
    lua_pushboolean(lua, false);
    lua_setfield(lua, -2, "__metatable");
    (void)lua_setmetatable(lua, -2);
    return false;
}

static int open_bit(lua_State *lua)
{
    if (open_module(lua, "bit", OPEN_BIT)) {
        set_guards(lua, (const luaL_Reg[]){{"tohex", guard_tohex}, {NULL, NULL}});
    }
    return 1;
}

static int open_cjson(lua_State *lua)
{
    (void)open_module(lua, "cjson", OPEN_CJSON);
    for (lua_pushnil(lua); lua_next(lua, -2) != 0; lua_pop(lua, 1)) {
        const char *name = lua_tostring(lua, -2);
        if (lua_isfunction(lua, -1)) {
            lua_pushvalue(lua, -3);
            set_guards(lua, (const luaL_Reg[]){{name, json_guard_of(name)}, {NULL, NULL}});
            lua_pop(lua, 1);
        }
    }
    return 1;
}

void gb_script_guards_open(lua_State *lua)
{
    static const struct {
        const char *name;
        lua_CFunction open;
        luaL_Reg guards[16];
    } libraries[] = {
        {"_G",
         luaopen_base,
         {{"collectgarbage", guard_collector},
          {"gcinfo", guard_collector},
          {"getmetatable", guard_getmetatable},
          {"loadstring", guard_loadstring},
          {"rawget", guard_rawget},
          {"rawset", guard_globals},
          {"setmetatable", guard_globals},
          {"unpack", guard_unpack},
          {"dofile", NULL},
          {"getfenv", NULL},
          {"load", NULL},
          {"loadfile", NULL},
          {"newproxy", NULL},
          {"print", NULL},
          {"setfenv", NULL}}},
        {"string",
         luaopen_string,
         {{"find", guard_find},
          {"gfind", guard_gmatch},
          {"gmatch", guard_gmatch},
          {"gsub", guard_gsub},
          {"match", guard_match},
          {"rep", guard_rep}}},
        {"table",
         luaopen_table,
         {{"insert", guard_shift}, {"remove", guard_shift}, {"sort", guard_sort}}},
        {"math", luaopen_math, {{"random", draw_random}, {"randomseed", seed_random}}},
        {"bit", open_bit, {{NULL, NULL}}},
        {"cjson", open_cjson, {{"new", NULL}}},
    };
    for (size_t i = 0; i < GB_ARRAY_LEN(libraries); i++) {
        lua_pushcfunction(lua, libraries[i].open);
        lua_call(lua, 0, 1);
        set_guards(lua, libraries[i].guards);
        lua_setglobal(lua, libraries[i].name);
    }
}
