/*
 * Keeps Lua interpreters, or *states*, with the scripts that they have compiled, for later EVAL
 * commands. A *run* is one execution of a script.
 *
 * Problem: A new state costs ten times as much as a short script. But a script may change the
 * libraries, as with `math.sqrt = nil`, and no later script may see that.
 *
 * Method: Besides its own values, a script can change only _G (Lua's table of globals), the library
 * tables of `shared_names`, the metatable of strings and some settings. Undoing a change is not
 * enough, because a table keeps the slots of removed names, which `next` reveals. So each run gets
 * a new _G, and a library is missing from the globals until the run first *reaches* for it by
 * reading its name. read_missing then adds a copy, which is dropped after the run. A function that
 * changes a setting *spoils* the state, which is then closed. A global name is looked up like this:
 *
 *   _G, always empty  --__index-->  the real globals  --__index-->  read_missing
 *
 * Most scripts only call commands. If its text proves that a script never has _G or `redis` as a
 * value, it cannot change or list them. It then runs in the *shared environment*, one table of
 * globals for all such scripts, and copies neither. For example, `return redis.call('GET',
 * KEYS[1])` qualifies, but `local r = redis` does not.
 *
 * Invariants: One run at a time has a state. No table that a script has had is used again. A kept
 * state holds a reservation for all its memory in the network pool, the server's memory for
 * connections. A run charges only the excess to its transaction.
 */
#include <ctype.h>

#include <lauxlib.h>
#include <lua.h>

#include "base/assert.h"
#include "server/redis/script/script.h"

#define KEPT_MAX_BYTES (256 * GB_KIB) /* also bounds a garbage collection on an event loop */
#define STEP_BYTES     (16 * GB_KIB)  /* reservations are multiples of this */

/* The list of the states that are kept between runs. */
struct gb_script_states {
    pthread_mutex_t lock; /* guards the list; no other lock is taken while it is held */
    struct gb_script_state *first;
    _Atomic uint64_t *reserved_bytes; /* by all states, also those that are running */
};

/* The libraries that a run gets copies of. `redis` and `server` name the same table, library 0. */
static const char *const shared_names[] = {"redis", "server", "math",      "table",
                                           "cjson", "bit",    "coroutine", "string"};
#define NAMED_COUNT ((int)GB_ARRAY_LEN(shared_names))
#define STRING      (NAMED_COUNT - 1)

/* Further slots of the registry: the metatables of _G and of strings, the shared environment, and
 * for each library a list of its keys and values, with its metatable at 0. */
enum { SLOT_GLOBALS_META = GB_SCRIPT_SLOT_FREE, SLOT_STRINGS_META, SLOT_SHARED, SLOT_CONTENTS };

/* ---- shared tables -------------------------------------------------------------------------- */

/* Pops a table, and records it as library `i`. */
static void record_table(lua_State *lua, int i)
{
    GB_ASSERT(lua_istable(lua, -1));
    lua_newtable(lua);
    lua_pushnil(lua);
    for (int at = 1; lua_next(lua, -3) != 0; at += 2) {
        lua_rawseti(lua, -3, at + 1);
        lua_pushvalue(lua, -1);
        lua_rawseti(lua, -3, at);
    }
    /* Only the stand-in for a module that is not installed has a metatable. Scripts cannot get at
     * it, so the copies can share it. */
    if (lua_getmetatable(lua, -2)) {
        lua_rawseti(lua, -2, 0);
    }
    lua_rawseti(lua, LUA_REGISTRYINDEX, SLOT_CONTENTS + i);
    lua_pop(lua, 1);
}

/* Pushes a new table with the recorded contents of library `i`. */
static void push_copy(lua_State *lua, int i)
{
    lua_rawgeti(lua, LUA_REGISTRYINDEX, SLOT_CONTENTS + i);
    const int len = (int)lua_objlen(lua, -1);
    lua_createtable(lua, 0, len / 2);
    for (int at = 1; at < len; at += 2) {
        lua_rawgeti(lua, -2, at);
        lua_rawgeti(lua, -3, at + 1);
        /* Some versions of cjson have tables within theirs, which are not copied. */
        if (lua_istable(lua, -1)) {
            gb_script_of(lua)->state->history = GB_SCRIPT_SPOILED;
        }
        lua_rawset(lua, -3);
    }
    lua_rawgeti(lua, -2, 0);
    (void)lua_setmetatable(lua, -2);
    lua_replace(lua, -2);
}

/* Pops a table, and makes it the metatable of strings. */
static void set_strings_metatable(lua_State *lua)
{
    lua_pushliteral(lua, "");
    lua_insert(lua, -2);
    (void)lua_setmetatable(lua, -2);
    lua_pop(lua, 1);
}

/* Pops a value, and stores it in the real globals under the names of library `i`. */
static void set_library(lua_State *lua, int i)
{
    lua_rawgeti(lua, LUA_REGISTRYINDEX, GB_SCRIPT_SLOT_GLOBALS);
    for (int name = i; name <= (i == 0 ? 1 : i); name++) {
        lua_pushvalue(lua, -2);
        lua_setfield(lua, -2, shared_names[name]);
    }
    lua_pop(lua, 2);
}

/* Gives the run its copy of library `i`, unless it has one. The methods of strings, as in s:len(),
 * come from their metatable, so the copy of `string` needs a new metatable too. */
static void reach_library(lua_State *lua, int i)
{
    struct gb_script_state *state = gb_script_of(lua)->state;
    if ((state->reached >> i & 1) != 0) {
        return;
    }
    push_copy(lua, i);
    if (i == STRING) {
        lua_createtable(lua, 0, 1);
        lua_pushvalue(lua, -2);
        lua_setfield(lua, -2, "__index");
        set_strings_metatable(lua);
    }
    state->reached |= 1u << i;
    set_library(lua, i);
}

bool gb_script_state_reach(lua_State *lua, int name)
{
    const char *text = lua_type(lua, name) == LUA_TSTRING ? lua_tostring(lua, name) : "";
    for (int i = 0; i < NAMED_COUNT; i++) {
        if (strcmp(text, shared_names[i]) == 0 && strlen(text) == lua_objlen(lua, name)) {
            reach_library(lua, i == 1 ? 0 : i);
            return true;
        }
    }
    return false;
}

void gb_script_state_reach_strings(lua_State *lua)
{
    reach_library(lua, STRING);
}

/* Removes the run's copies from the globals. */
static int drop_copies(lua_State *lua)
{
    struct gb_script_state *state = lua_touserdata(lua, 1);
    for (; state->reached != 0; state->reached &= state->reached - 1) {
        const int i = __builtin_ctz(state->reached);
        lua_pushnil(lua);
        set_library(lua, i);
        if (i == STRING) {
            lua_rawgeti(lua, LUA_REGISTRYINDEX, SLOT_STRINGS_META);
            set_strings_metatable(lua);
        }
    }
    return 0;
}

/* ---- environments --------------------------------------------------------------------------- */

/* Matches `.name('` and `.name("`. Without the quote, it could be `function redis.name(`. */
static bool is_field_call(const char *at, const char *end)
{
    if (at == end || *at != '.') {
        return false;
    }
    do {
        at++;
    } while (at < end && (isalnum((unsigned char)*at) || *at == '_'));
    return end - at >= 2 && at[0] == '(' && (at[1] == '\'' || at[1] == '"');
}

/* Returns whether the script's text allows the shared environment. Lua has no escapes in names, so
 * a script can get _G or `redis` only by spelling one of these words. A match in a string, a
 * comment or a longer name is harmless: the script then just gets its own copies. */
static bool can_share_environment(struct goblin_slice source)
{
    static const char *const words[] = {"_G", "loadstring", "server"};
    static const char name[] = "redis";
    const char *at = source.data;
    const char *end = at + source.len;
    while ((at = memmem(at, (size_t)(end - at), name, strlen(name))) != NULL) {
        at += strlen(name);
        if (!is_field_call(at, end)) {
            return false;
        }
    }
    for (size_t i = 0; i < GB_ARRAY_LEN(words); i++) {
        if (memmem(source.data, source.len, words[i], strlen(words[i])) != NULL) {
            return false;
        }
    }
    return true;
}

/* Gives the function on top the shared environment, if its script allows that. */
static bool share_environment(lua_State *lua)
{
    lua_rawgeti(lua, LUA_REGISTRYINDEX, SLOT_SHARED);
    GB_ASSERT(!lua_rawequal(lua, -1, LUA_GLOBALSINDEX)); /* a new function would inherit it */
    lua_getfenv(lua, -2);
    const bool shares =
        lua_rawequal(lua, -1, -2) || can_share_environment(gb_script_of(lua)->source);
    lua_pop(lua, shares ? 1 : 2);
    if (shares) {
        (void)lua_setfenv(lua, -2);
    }
    return shares;
}

/* Sets the environment of the function on top of the stack: the shared one, or else a new, empty _G
 * that reads from the real globals. */
void gb_script_state_renew_globals(lua_State *lua)
{
    if (share_environment(lua)) {
        return;
    }
    lua_newtable(lua);
    lua_rawgeti(lua, LUA_REGISTRYINDEX, GB_SCRIPT_SLOT_GLOBALS);
    lua_pushvalue(lua, -2);
    lua_setfield(lua, -2, "_G");
    lua_pop(lua, 1);
    lua_rawgeti(lua, LUA_REGISTRYINDEX, SLOT_GLOBALS_META);
    lua_pushvalue(lua, -2);
    lua_setfield(lua, -2, "__metatable");
    (void)lua_setmetatable(lua, -2);
    lua_pushvalue(lua, -1);
    lua_replace(lua, LUA_GLOBALSINDEX);
    (void)lua_setfenv(lua, -2);
}

/* ---- new states ----------------------------------------------------------------------------- */

/* The __index function of the real globals. Its arguments are the table and the missing name. */
static int read_missing(lua_State *lua)
{
    if (!gb_script_state_reach(lua, 2)) {
        return luaL_error(lua, "Script attempted to access nonexistent global variable '%s'",
                          luaL_checkstring(lua, 2));
    }
    lua_rawget(lua, 1);
    return 1;
}

static int refuse_write(lua_State *lua)
{
    return luaL_error(lua, "Attempt to modify a readonly table");
}

/* Makes the metatables through which a run's _G reads from the real globals. */
static void protect_globals(lua_State *lua)
{
    lua_newtable(lua);
    lua_pushvalue(lua, LUA_GLOBALSINDEX);
    lua_setfield(lua, -2, "__index");
    lua_pushcfunction(lua, refuse_write);
    lua_setfield(lua, -2, "__newindex");
    lua_rawseti(lua, LUA_REGISTRYINDEX, SLOT_GLOBALS_META);

    lua_newtable(lua);
    lua_pushcfunction(lua, read_missing);
    lua_setfield(lua, -2, "__index");
    (void)lua_setmetatable(lua, LUA_GLOBALSINDEX);
}

static void create_shared_environment(lua_State *lua)
{
    lua_createtable(lua, 0, 1);
    push_copy(lua, 0);
    lua_setfield(lua, -2, shared_names[0]);
    lua_rawgeti(lua, LUA_REGISTRYINDEX, SLOT_GLOBALS_META);
    (void)lua_setmetatable(lua, -2);
    lua_rawseti(lua, LUA_REGISTRYINDEX, SLOT_SHARED);
}

/* Sets up a new state: opens the libraries, records their contents, and removes them from the
 * globals. */
static int open_libraries(lua_State *lua)
{
    (void)lua_gc(lua, LUA_GCSTOP, 0);
    gb_script_guards_open(lua);
    gb_script_api_open(lua);
    lua_pushvalue(lua, LUA_GLOBALSINDEX);
    lua_rawseti(lua, LUA_REGISTRYINDEX, GB_SCRIPT_SLOT_GLOBALS);
    lua_newtable(lua);
    lua_rawseti(lua, LUA_REGISTRYINDEX, GB_SCRIPT_SLOT_COMPILED);
    for (int i = 0; i < NAMED_COUNT; i++) {
        lua_getglobal(lua, shared_names[i]);
        record_table(lua, i);
        lua_pushnil(lua);
        lua_setglobal(lua, shared_names[i]);
    }
    lua_pushliteral(lua, "");
    (void)lua_getmetatable(lua, -1);
    lua_rawseti(lua, LUA_REGISTRYINDEX, SLOT_STRINGS_META);
    /* A library that is missing from shared_names would carry changes to the next run. */
    for (lua_pushnil(lua); lua_next(lua, LUA_GLOBALSINDEX) != 0; lua_pop(lua, 1)) {
        GB_ASSERT(!lua_istable(lua, -1) || lua_rawequal(lua, -1, LUA_GLOBALSINDEX));
    }
    protect_globals(lua);
    create_shared_environment(lua);
    /* Garbage counts against a script's memory limit, so collect it early, when the memory has
     * grown by 30%, and in large steps. */
    (void)lua_gc(lua, LUA_GCSETPAUSE, 130);
    (void)lua_gc(lua, LUA_GCSETSTEPMUL, 1000);
    (void)lua_gc(lua, LUA_GCRESTART, 0);
    return 0;
}

static void close_state(struct gb_script_states *states, struct gb_script_state *state,
                        struct gb_loop *loop)
{
    GB_ASSERT(state->script == NULL);
    if (state->lua != NULL) {
        lua_close(state->lua);
    }
    GB_ASSERT(state->used_bytes == 0);
    atomic_fetch_sub(states->reserved_bytes, state->reserved_bytes);
    gb_loop_give_bytes(loop, state->reserved_bytes);
    free(state);
}

struct gb_script_state *gb_script_state_open(struct gb_script_states *states, struct gb_loop *loop)
{
    struct gb_script_state *state = calloc(1, sizeof(*state));
    if (state == NULL) {
        return NULL;
    }
    state->lua = lua_newstate(gb_script_reallocate, state);
    if (state->lua == NULL || lua_cpcall(state->lua, open_libraries, NULL) != 0) {
        close_state(states, state, loop);
        return NULL;
    }
    GB_DEV_ASSERT(state->used_bytes <= GB_SCRIPT_STATE_BYTES);
    return state;
}

/* ---- kept states ---------------------------------------------------------------------------- */

struct gb_script_states *gb_script_states_create(_Atomic uint64_t *reserved_bytes)
{
    struct gb_script_states *states = calloc(1, sizeof(*states));
    if (states != NULL) {
        states->reserved_bytes = reserved_bytes;
        (void)pthread_mutex_init(&states->lock, NULL);
    }
    return states;
}

void gb_script_states_clear(struct gb_script_states *states, struct gb_loop *loop)
{
    for (struct gb_script_state *state = NULL;
         (state = gb_script_state_acquire(states, loop)) != NULL;) {
        close_state(states, state, loop);
    }
}

void gb_script_states_destroy(struct gb_script_states *states)
{
    if (states != NULL) {
        GB_ASSERT(states->first == NULL && atomic_load(states->reserved_bytes) == 0);
        (void)pthread_mutex_destroy(&states->lock);
        free(states);
    }
}

/* Prefers the state that this loop used last, which is in its processor's cache. */
struct gb_script_state *gb_script_state_acquire(struct gb_script_states *states,
                                                const struct gb_loop *loop)
{
    (void)pthread_mutex_lock(&states->lock);
    struct gb_script_state **link = &states->first;
    while (*link != NULL && (*link)->loop != loop && (*link)->next != NULL) {
        link = &(*link)->next;
    }
    struct gb_script_state *state = *link;
    if (state != NULL) {
        *link = state->next;
        GB_ASSERT(state->script == NULL && state->reached == 0);
        GB_ASSERT(state->used_bytes <= state->reserved_bytes);
    }
    (void)pthread_mutex_unlock(&states->lock);
    return state;
}

/* Returns false if the state is too large to keep, or the pool cannot spare its memory. */
static bool reserve_memory(struct gb_script_states *states, struct gb_script_state *state,
                           struct gb_limits *limits)
{
    const uint64_t bytes = gb_align_up(state->used_bytes + GB_SCRIPT_JSON_BYTES, STEP_BYTES);
    if (bytes <= state->reserved_bytes) {
        return true;
    }
    const uint64_t more = bytes - state->reserved_bytes;
    if (atomic_fetch_add(states->reserved_bytes, more) + more >
            gb_limits_share(limits, GB_SHARE_LUA_STATES) ||
        bytes > KEPT_MAX_BYTES || !gb_limits_take_spare(limits, more, GB_LIMITS_FOR_SPEED)) {
        atomic_fetch_sub(states->reserved_bytes, more);
        return false;
    }
    state->reserved_bytes = bytes;
    return true;
}

void gb_script_state_release(struct gb_script_states *states, struct gb_script_state *state,
                             const struct gb_txn *txn)
{
    GB_ASSERT(state->script == NULL && lua_gettop(state->lua) == 0);
    bool keeps = state->history != GB_SCRIPT_SPOILED &&
                 lua_cpcall(state->lua, drop_copies, state) == 0 &&
                 reserve_memory(states, state, txn->loop->limits);
    (void)pthread_mutex_lock(&states->lock);
    /* During a shutdown, gb_script_states_clear may have run already, and would miss this state. */
    keeps = keeps && !atomic_load(&txn->txns->is_cancelled);
    if (keeps) {
        state->history = GB_SCRIPT_REUSED;
        state->loop = txn->loop;
        state->next = states->first;
        states->first = state;
    }
    (void)pthread_mutex_unlock(&states->lock);
    if (!keeps) {
        close_state(states, state, txn->loop);
    }
}
