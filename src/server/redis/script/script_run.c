/*
 * Runs one script within its limits of time and memory.
 *
 * Problem: A script can catch any error with pcall, and the handler of an xpcall runs without hooks
 * if the error came from a hook.
 *
 * Method: To stop a script, end its attempt. The allocator then refuses all memory, and a hook asks
 * for some at every instruction. Lua calls no handler for that error.
 */
#include <stdlib.h>

#include <lauxlib.h>
#include <lua.h>

#include "base/clock.h"
#include "base/mapping.h"
#include "server/redis/script/script.h"

#define TIME_LIMIT_MS     5000
#define HOOK_INSTRUCTIONS 200
#define MEMORY_SHARE      16u
#define MEMORY_MIN_BYTES  (2 * GB_MIB)
#define BLOCK_BYTES       16u /* the allocator's own, for each block */
#define TRIM_BYTES        GB_MIB
#define PART_BYTES        256u
#define CHUNK_NAME        "@user_script"

struct gb_script *gb_script_of(lua_State *lua)
{
    void *script = NULL;
    (void)lua_getallocf(lua, &script);
    return script;
}

static bool charge_up_to(struct gb_script *script, uint64_t total)
{
    struct gb_script_memory *memory = &script->memory;
    struct gb_txn *txn = script->call->txn;
    if (total > memory->charged && gb_txn_charge(txn, total - memory->charged)) {
        memory->charged = total;
    }
    return gb_txn_is_running(txn);
}

static void *reallocate(void *arg, void *block, size_t old_size, size_t size)
{
    struct gb_script *script = arg;
    struct gb_script_memory *memory = &script->memory;
    uint64_t used = memory->used - (block != NULL ? old_size + BLOCK_BYTES : 0);
    if (size == 0) {
        free(block);
        memory->used = used;
        return NULL;
    }
    used += size + BLOCK_BYTES;
    if (size > old_size && used > memory->limit) {
        gb_txn_fail(script->call->txn, GB_SCRIPT_EMEMORY);
    }
    void *moved = size <= old_size || charge_up_to(script, used) ? realloc(block, size) : NULL;
    if (moved == NULL) {
        gb_txn_fail(script->call->txn, -ENOMEM);
    } else {
        memory->used = used;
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

void gb_script_reserve(lua_State *lua, uint64_t bytes)
{
    struct gb_script *script = gb_script_of(lua);
    struct gb_script_memory *memory = &script->memory;
    if (memory->used + bytes > memory->limit) {
        (void)lua_gc(lua, LUA_GCCOLLECT, 0);
    }
    if (memory->used + bytes > memory->limit) {
        gb_txn_fail(script->call->txn, GB_SCRIPT_EMEMORY);
    }
    charge_up_to(script, memory->used + bytes);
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

/* ---- globals -------------------------------------------------------------------------------- */

static int refuse_read(lua_State *lua)
{
    return luaL_error(lua, "Script attempted to access nonexistent global variable '%s'",
                      luaL_checkstring(lua, 2));
}

static int refuse_write(lua_State *lua)
{
    return luaL_error(lua, "Attempt to modify a readonly table");
}

static void set_arguments(lua_State *lua, const char *name, size_t first, size_t end)
{
    const struct gb_redis_call *call = gb_script_of(lua)->call;
    lua_createtable(lua, (int)(end - first), 0);
    for (size_t i = first; i < end; i++) {
        lua_pushlstring(lua, call->argv[i].data, call->argv[i].len);
        lua_rawseti(lua, -2, (int)(i - first + 1));
    }
    lua_setglobal(lua, name);
}

/* Makes the globals an empty table that reads from the real ones, and pushes it. */
static void protect_globals(lua_State *lua)
{
    lua_newtable(lua);
    lua_pushvalue(lua, -1);
    lua_setglobal(lua, "_G");
    lua_newtable(lua);
    lua_pushvalue(lua, LUA_GLOBALSINDEX);
    lua_setfield(lua, -2, "__index");
    lua_pushcfunction(lua, refuse_write);
    lua_setfield(lua, -2, "__newindex");
    lua_pushvalue(lua, -2);
    lua_setfield(lua, -2, "__metatable");
    (void)lua_setmetatable(lua, -2);

    lua_newtable(lua);
    lua_pushcfunction(lua, refuse_read);
    lua_setfield(lua, -2, "__index");
    (void)lua_setmetatable(lua, LUA_GLOBALSINDEX);
    lua_pushvalue(lua, -1);
    lua_replace(lua, LUA_GLOBALSINDEX);
}

/* ---- the run -------------------------------------------------------------------------------- */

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

static int run_protected(lua_State *lua)
{
    struct gb_script *script = gb_script_of(lua);
    struct gb_redis_call *call = script->call;
    lua_pushcfunction(lua, describe_error);
    const int handler = lua_gettop(lua);
    (void)lua_gc(lua, LUA_GCSTOP, 0);
    script->is_valid = compile(lua, script);
    if (script->is_valid && script->purpose == GB_SCRIPT_COMPILES) {
        gb_reply_text(call, script->sha);
    }
    if (!script->is_valid || script->purpose == GB_SCRIPT_COMPILES) {
        return 0;
    }
    gb_script_guards_open(lua);
    gb_script_api_open(lua);
    set_arguments(lua, "KEYS", 3, gb_redis_table_keys_end(call));
    set_arguments(lua, "ARGV", gb_redis_table_keys_end(call), call->argc);
    protect_globals(lua);
    (void)lua_setfenv(lua, -2);
    /* Garbage counts against the limit, so collect it early. */
    (void)lua_gc(lua, LUA_GCSETPAUSE, 130);
    (void)lua_gc(lua, LUA_GCSETSTEPMUL, 1000);
    (void)lua_gc(lua, LUA_GCRESTART, 0);
    (void)lua_sethook(lua, on_hook, LUA_MASKCALL | LUA_MASKCOUNT, HOOK_INSTRUCTIONS);
    int rc = lua_pcall(lua, 0, 1, handler);
    if (rc == 0) {
        gb_script_write_reply(lua, 0);
    } else {
        const char *text = rc == LUA_ERRRUN ? lua_tostring(lua, -1) : "ERR error in error handling";
        gb_reply_line(call, '-', (struct goblin_slice){text, strlen(text)});
    }
    return 0;
}

void gb_script_run(struct gb_script *script)
{
    struct gb_redis_call *call = script->call;
    struct gb_txn *txn = call->txn;
    (void)srand48_r((long)gb_clock_ns(), &script->random);
    (void)gb_txn_now_ms(txn); /* its TTLs count from here */
    txn->limit_ms = gb_clock_read_ms(CLOCK_MONOTONIC_COARSE) + TIME_LIMIT_MS;
    script->memory.limit =
        gb_max(txn->loop->context->memory_bytes / MEMORY_SHARE, MEMORY_MIN_BYTES);
    script->client = (struct gb_redis_client){.database = call->client->database, .protocol = 2};
    script->reply.text.loop = txn->loop;
    script->inner = (struct gb_redis_call){.redis = call->redis,
                                           .peer = call->peer,
                                           .client = &script->client,
                                           .txn = txn,
                                           .reply = &script->reply,
                                           .origin = GB_REDIS_FROM_SCRIPT};
    lua_State *lua = lua_newstate(reallocate, script);
    if (lua != NULL) {
        if (lua_cpcall(lua, run_protected, NULL) != 0) {
            gb_txn_fail(txn, GB_SCRIPT_EMEMORY);
        }
        lua_close(lua);
    }
    txn->limit_ms = 0;
    /* The heap would keep Lua's small blocks, while the next user of this memory maps new pages. */
    if (script->memory.charged > TRIM_BYTES) {
        gb_mapping_trim_heaps();
    }
    gb_txn_refund(txn, script->memory.charged);
    gb_txn_free_heap(txn, &script->inner.heap);
    gb_reply_clear(&script->reply);
}
