/*
 * Runs one script within its limits of time and memory.
 *
 * Problem: A script can catch any error with pcall, and the handler of an xpcall runs without hooks
 * if the error came from a hook.
 *
 * Method: To stop a script, end its attempt. The allocator then refuses all memory, and a hook asks
 * for some at every instruction. Lua calls no handler for that error. A run that must leave
 * the loop is stopped in the same way.
 *
 * Invariant: The memory of a running state is reserved by the state or charged to the transaction.
 */
#include <stdlib.h>

#include <lauxlib.h>
#include <lua.h>

#include "base/assert.h"
#include "base/clock.h"
#include "base/mapping.h"
#include "server/redis/script/script.h"

#define TIME_LIMIT_MS     5000
#define HOOK_INSTRUCTIONS 200
#define LOOP_INSTRUCTIONS 16 /* fewer, because one can compare two long strings */
#define MEMORY_SHARE      16u
#define MEMORY_MIN_BYTES  (2 * GB_MIB)
#define BLOCK_BYTES       16u /* the allocator's own, for each block */
#define TRIM_BYTES        GB_MIB
#define PART_BYTES        256u
#define CHUNK_NAME        "@user_script"

struct gb_script *gb_script_of(lua_State *lua)
{
    void *state = NULL;
    (void)lua_getallocf(lua, &state);
    return ((struct gb_script_state *)state)->script;
}

static bool charge_up_to(struct gb_script *script, uint64_t total)
{
    struct gb_txn *txn = script->call->txn;
    uint64_t covered = script->memory.charged;
    if (script->state != NULL && script->state->reserved_bytes > 0) {
        covered += script->state->reserved_bytes - GB_SCRIPT_JSON_BYTES;
    }
    if (total > script->memory.limit) {
        gb_txn_fail(txn, GB_SCRIPT_EMEMORY);
    } else if (total > covered && gb_txn_charge(txn, total - covered)) {
        script->memory.charged += total - covered;
    }
    return gb_txn_is_running(txn);
}

void *gb_script_reallocate(void *arg, void *block, size_t old_size, size_t size)
{
    struct gb_script_state *state = arg;
    struct gb_script *script = state->script;
    uint64_t used = state->used_bytes - (block != NULL ? old_size + BLOCK_BYTES : 0);
    if (size == 0) {
        free(block);
        state->used_bytes = used;
        return NULL;
    }
    used += size + BLOCK_BYTES;
    if (script != NULL && size > old_size && !charge_up_to(script, used)) {
        return NULL;
    }
    void *moved = realloc(block, size);
    if (moved != NULL) {
        state->used_bytes = used;
    } else if (script != NULL) {
        gb_txn_fail(script->call->txn, -ENOMEM);
    }
    return moved;
}

static void on_hook(lua_State *lua, lua_Debug *event)
{
    (void)event;
    gb_script_check(lua);
}

void gb_script_check(lua_State *lua)
{
    if (!gb_txn_check(gb_script_of(lua)->call->txn)) {
        (void)lua_sethook(lua, on_hook, LUA_MASKCALL | LUA_MASKCOUNT, 1);
        lua_newtable(lua);
    }
}

void gb_script_leave_loop(lua_State *lua)
{
    if (!gb_txn_require(gb_script_of(lua)->call->txn, GB_TXN_ON_LONG_WORKER)) {
        gb_script_check(lua);
    }
}

void gb_script_reserve(lua_State *lua, uint64_t bytes)
{
    struct gb_script *script = gb_script_of(lua);
    if (script->state->used_bytes + bytes > script->memory.limit) {
        (void)lua_gc(lua, LUA_GCCOLLECT, 0);
    }
    charge_up_to(script, script->state->used_bytes + bytes);
    gb_script_check(lua);
}

/* No hook runs in the parser, whose time can be quadratic, so it gets the text in parts. */
static const char *read_part(lua_State *lua, void *arg, size_t *len)
{
    struct goblin_slice *rest = arg;
    const char *part = rest->data;
    *len = gb_txn_check(gb_script_of(lua)->call->txn) ? gb_min(rest->len, PART_BYTES) : 0;
    *rest = (struct goblin_slice){part + *len, rest->len - *len};
    return part;
}

int gb_script_load(lua_State *lua, struct goblin_slice text, const char *name)
{
    int rc = lua_load(lua, read_part, &text, name);
    gb_script_check(lua);
    return rc;
}

/* ---- the run -------------------------------------------------------------------------------- */

/* Sets a field of the table on top. Lua can need quadratic time for similar strings. */
static void set_arguments(lua_State *lua, const char *name, size_t first, size_t end)
{
    const struct gb_redis_call *call = gb_script_of(lua)->call;
    lua_createtable(lua, (int)(end - first), 0);
    for (size_t i = first; i < end; i++) {
        gb_script_check(lua);
        lua_pushlstring(lua, call->argv[i].data, call->argv[i].len);
        lua_rawseti(lua, -2, (int)(i - first + 1));
    }
    lua_setfield(lua, -2, name);
}

/* Turns an uncaught error into the text of its reply. */
static int describe_error(lua_State *lua)
{
    if (lua_istable(lua, 1)) {
        lua_getfield(lua, 1, "err");
    } else if (lua_isboolean(lua, 1)) {
        lua_pushstring(lua, lua_toboolean(lua, 1) ? "ERR true" : "ERR false");
    } else {
        lua_pushfstring(lua, "ERR %s",
                        lua_isstring(lua, 1) ? lua_tostring(lua, 1) : luaL_typename(lua, 1));
    }
    lua_Debug frame = {.source = CHUNK_NAME};
    for (int level = 1; level <= 3 && frame.currentline <= 0 && lua_getstack(lua, level, &frame);
         level++) {
        (void)lua_getinfo(lua, "Sl", &frame);
    }
    lua_pushfstring(lua, "%s script: on %s:%d.",
                    lua_isstring(lua, -1) ? lua_tostring(lua, -1) : "ERR unknown error",
                    frame.source, frame.currentline);
    return 1;
}

static bool compile(lua_State *lua, const struct gb_script *script)
{
    const char *text = script->source.data;
    /* Lua 5.1 does not keep the name from being collected while it parses. */
    lua_pushliteral(lua, CHUNK_NAME);
    if (script->source.len > 0 && text[0] == LUA_SIGNATURE[0]) {
        lua_pushliteral(lua, "user_script:1: unexpected symbol near 'char(27)'");
    } else if (gb_script_load(lua, script->source, CHUNK_NAME) == 0) {
        return true;
    }
    return gb_reply_error(script->call, "ERR Error compiling script (new function): %s",
                          lua_tostring(lua, -1));
}

/* Pushes the script's function. That has no upvalues, and each run sets its environment, so
 * runs can share it. */
static bool push_function(lua_State *lua, const struct gb_script *script)
{
    lua_rawgeti(lua, LUA_REGISTRYINDEX, GB_SCRIPT_SLOT_COMPILED);
    const int compiled = lua_gettop(lua);
    lua_getfield(lua, compiled, script->sha);
    if (lua_isnil(lua, -1)) {
        if (!compile(lua, script)) {
            return false;
        }
        lua_pushvalue(lua, -1);
        lua_setfield(lua, compiled, script->sha);
    }
    lua_replace(lua, compiled);
    lua_settop(lua, compiled);
    return true;
}

static int run_protected(lua_State *lua)
{
    struct gb_script *script = gb_script_of(lua);
    struct gb_redis_call *call = script->call;
    lua_pushcfunction(lua, describe_error);
    const int handler = lua_gettop(lua);
    script->is_valid = push_function(lua, script);
    if (script->is_valid && script->purpose == GB_SCRIPT_COMPILES) {
        gb_reply_text(call, script->sha);
    }
    if (!script->is_valid || script->purpose == GB_SCRIPT_COMPILES) {
        return 0;
    }
    gb_script_state_renew_globals(lua);
    lua_rawgeti(lua, LUA_REGISTRYINDEX, GB_SCRIPT_SLOT_GLOBALS);
    set_arguments(lua, "KEYS", 3, gb_redis_table_keys_end(call));
    set_arguments(lua, "ARGV", gb_redis_table_keys_end(call), call->argc);
    lua_pop(lua, 1);
    (void)lua_sethook(lua, on_hook, LUA_MASKCALL | LUA_MASKCOUNT,
                      call->txn->place == GB_TXN_ON_LOOP ? LOOP_INSTRUCTIONS : HOOK_INSTRUCTIONS);
    int rc = lua_pcall(lua, 0, 1, handler);
    if (rc == 0) {
        gb_script_write_reply(lua, 0);
    } else {
        const char *text = rc == LUA_ERRRUN ? lua_tostring(lua, -1) : "ERR error in error handling";
        gb_reply_line(call, '-', (struct goblin_slice){text, strlen(text)});
    }
    return 0;
}

static void run_in_state(struct gb_script *script)
{
    struct gb_txn *txn = script->call->txn;
    struct gb_script_states *states = script->call->redis->states;
    struct gb_script_state *state = gb_script_state_acquire(states, txn->loop);
    if (state == NULL && charge_up_to(script, GB_SCRIPT_STATE_BYTES)) {
        state = gb_script_state_open(states, txn->loop);
    }
    if (state == NULL) {
        gb_txn_fail(txn, -ENOMEM);
        return;
    }
    /* The garbage and the functions of earlier runs must not make this one fail. */
    if (state->history == GB_SCRIPT_REUSED) {
        script->memory.inherited = state->used_bytes;
        script->memory.limit += state->used_bytes;
    }
    script->state = state;
    state->script = script;
    if (lua_cpcall(state->lua, run_protected, NULL) != 0) {
        gb_txn_fail(txn, GB_SCRIPT_EMEMORY);
    }
    GB_DEV_ASSERT(state->used_bytes <= state->reserved_bytes + script->memory.charged);
    (void)lua_sethook(state->lua, NULL, 0, 0);
    lua_settop(state->lua, 0);
    state->script = NULL;
    script->state = NULL;
    /* After a large run, the collector would start too late for the next one's limit. */
    if (txn->status == GB_TXN_FAILED || script->memory.charged > TRIM_BYTES) {
        state->history = GB_SCRIPT_SPOILED;
    }
    gb_script_state_release(states, state, txn);
}

void gb_script_run(struct gb_script *script)
{
    struct gb_redis_call *call = script->call;
    struct gb_txn *txn = call->txn;
    (void)srand48_r((long)gb_clock_ns(), &script->random);
    (void)gb_txn_now_ms(txn); /* its TTLs count from here */
    const bool is_on_loop = txn->place == GB_TXN_ON_LOOP;
    gb_txn_begin_limit(txn, TIME_LIMIT_MS);
    script->memory.limit =
        gb_max(txn->loop->context->memory_bytes / MEMORY_SHARE, MEMORY_MIN_BYTES);
    script->client = (struct gb_redis_client){.database = call->client->database, .protocol = 2};
    script->reply.text.loop = txn->loop;
    script->inner = (struct gb_redis_call){.redis = call->redis,
                                           .peer = call->peer,
                                           .client = &script->client,
                                           .txn = txn,
                                           .reply = &script->reply,
                                           .outer_reply = call->reply,
                                           .origin = GB_REDIS_FROM_SCRIPT};
    run_in_state(script);
    gb_txn_end_limit(txn);
    /* The heap would keep Lua's small blocks, while the next user of this memory maps new pages. */
    if (script->memory.charged > TRIM_BYTES && !is_on_loop) {
        gb_mapping_trim_heaps();
    }
    gb_txn_refund(txn, script->memory.charged);
    gb_txn_free_heap(txn, &script->inner.heap);
    gb_reply_clear(&script->reply);
}
