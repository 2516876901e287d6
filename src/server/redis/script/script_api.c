/* The table `redis`, through which a script runs commands. */
#include <lauxlib.h>
#include <lua.h>

#include "server/redis/script/script.h"

enum { LOG_DEBUG, LOG_VERBOSE, LOG_NOTICE, LOG_WARNING };

static int push_error(lua_State *lua, const char *text)
{
    lua_pushstring(lua, text);
    gb_script_wrap(lua, "err");
    return 1;
}

static int raise_error(lua_State *lua, const char *text)
{
    push_error(lua, text);
    return lua_error(lua);
}

/* Makes the arguments a matched command. Returns NULL, or the text of an error. */
static const char *prepare_call(lua_State *lua, struct gb_script *script)
{
    struct gb_redis_call *call = &script->inner;
    const int count = lua_gettop(lua);
    call->argc = (size_t)count;
    call->argv = gb_txn_alloc(call->txn, &call->heap, call->argc * sizeof(*call->argv));
    gb_script_check(lua);
    if (count == 0) {
        return "ERR Please specify at least one argument for this call";
    }
    for (int i = 1; i <= count; i++) {
        char number[GB_RESP_NUMBER_MAX];
        size_t len = 0;
        if (lua_type(lua, i) == LUA_TNUMBER) {
            lua_pushlstring(lua, number, gb_resp_format_score(number, lua_tonumber(lua, i) + 0.0));
            lua_replace(lua, i);
        }
        const char *text = lua_tolstring(lua, i, &len);
        if (text == NULL) {
            return "ERR Command arguments must be strings or integers";
        }
        call->argv[i - 1] = (struct gb_bytes){.kind = GB_BYTES_TEMPORARY, .data = text, .len = len};
    }
    enum gb_redis_match match = gb_redis_table_match(call);
    if (match != GB_REDIS_MATCHED) {
        return match == GB_REDIS_WRONG_ARITY
                   ? "ERR Wrong number of args calling command from script"
                   : "ERR Unknown command called from script";
    }
    if ((call->command->flags & GB_REDIS_NO_SCRIPT) != 0) {
        return "ERR This Redis command is not allowed from script";
    }
    bool writes = (call->command->flags & GB_REDIS_WRITES) != 0;
    return writes && script->purpose != GB_SCRIPT_WRITES
               ? "ERR Write commands are not allowed from read-only scripts."
               : NULL;
}

/* Pushes the reply of the command in the arguments. Returns false if that is an error. */
static bool run_command(lua_State *lua)
{
    struct gb_script *script = gb_script_of(lua);
    struct gb_redis_call *call = &script->inner;
    struct gb_spoolbuf *text = &script->reply.text;
    gb_txn_free_heap(call->txn, &call->heap);
    gb_spoolbuf_truncate(text, 0);
    const char *error = prepare_call(lua, script);
    if (error != NULL) {
        push_error(lua, error);
        return false;
    }
    if (gb_txn_trim(call->txn)) {
        gb_redis_table_run(call);
    }
    gb_txn_free_heap(call->txn, &call->heap);
    struct goblin_slice reply = {gb_spoolbuf_peek(text, 0), gb_spoolbuf_len(text)};
    gb_script_reserve(lua, reply.len);
    if (reply.data == NULL) {
        void *copy = gb_txn_alloc(call->txn, &call->heap, reply.len);
        gb_txn_copy(call->txn, &(struct gb_bytes){.kind = GB_BYTES_SPOOLED, .buffer = text}, 0,
                    copy, reply.len);
        gb_script_check(lua);
        reply.data = copy;
    }
    bool succeeded = *(const char *)reply.data != '-';
    gb_script_push_reply(lua, &reply);
    return succeeded;
}

static int api_call(lua_State *lua)
{
    if (!run_command(lua)) {
        return lua_error(lua);
    }
    return 1;
}

static int api_pcall(lua_State *lua)
{
    run_command(lua);
    return 1;
}

/* Lua's pcall, but the error of a command becomes a string. */
static int protected_call(lua_State *lua)
{
    luaL_checkany(lua, 1);
    bool succeeded = lua_pcall(lua, lua_gettop(lua) - 1, LUA_MULTRET, 0) == 0;
    luaL_checkstack(lua, 2, "too many results");
    if (!succeeded && lua_istable(lua, 1)) {
        lua_getfield(lua, 1, "err");
        lua_remove(lua, lua_isstring(lua, 2) ? 1 : 2);
    }
    lua_pushboolean(lua, succeeded);
    lua_insert(lua, 1);
    return lua_gettop(lua);
}

static int api_status_reply(lua_State *lua)
{
    if (lua_gettop(lua) != 1 || lua_type(lua, 1) != LUA_TSTRING) {
        return push_error(lua, "ERR wrong number or type of arguments");
    }
    gb_script_wrap(lua, "ok");
    return 1;
}

/* The first word is the error's code, unless it is the only one. */
static int api_error_reply(lua_State *lua)
{
    if (lua_gettop(lua) != 1 || lua_type(lua, 1) != LUA_TSTRING) {
        return api_status_reply(lua);
    }
    const char *text = lua_tostring(lua, 1);
    if (text[0] == '-') {
        text++;
    }
    size_t len = strlen(text);
    while (len > 0 && (text[len - 1] == '\r' || text[len - 1] == '\n')) {
        len--;
    }
    lua_pushlstring(lua, text, len);
    text = lua_tostring(lua, -1);
    return push_error(lua, strchr(text, ' ') != NULL ? text : lua_pushfstring(lua, "ERR %s", text));
}

static int api_sha1hex(lua_State *lua)
{
    char sha[GB_SCRIPT_SHA_BYTES];
    size_t len = 0;
    if (lua_gettop(lua) != 1) {
        return raise_error(lua, "ERR wrong number of arguments");
    }
    const char *text = lua_tolstring(lua, 1, &len);
    gb_script_hash((struct goblin_slice){text != NULL ? text : "", len}, sha);
    lua_pushstring(lua, sha);
    return 1;
}

static int api_setresp(lua_State *lua)
{
    if (lua_gettop(lua) != 1) {
        return raise_error(lua, "ERR server.setresp() requires one argument.");
    }
    lua_Integer version = lua_tointeger(lua, 1);
    if (version != 2 && version != 3) {
        return raise_error(lua, "ERR RESP version must be 2 or 3.");
    }
    gb_script_of(lua)->client.protocol = (uint8_t)version;
    return 0;
}

static int api_log(lua_State *lua)
{
    const struct gb_script *script = gb_script_of(lua);
    if (lua_gettop(lua) < 2) {
        return raise_error(lua, "ERR server.log() requires two arguments or more.");
    }
    lua_Integer level = lua_tointeger(lua, 1);
    if (!lua_isnumber(lua, 1) || level < LOG_DEBUG || level > LOG_WARNING) {
        return raise_error(lua, lua_isnumber(lua, 1)
                                    ? "ERR Invalid log level."
                                    : "ERR First argument must be a number (log level).");
    }
    char text[1024] = "";
    for (int i = 2, len = 0; i <= lua_gettop(lua) && (size_t)len < sizeof(text); i++) {
        if (lua_isstring(lua, i)) {
            len += snprintf(text + len, sizeof(text) - (size_t)len, "%s%.1000s", i > 2 ? " " : "",
                            lua_tostring(lua, i));
        }
    }
    const struct gb_log_field fields[] = {GB_LOG_TEXT("sha", script->sha),
                                          GB_LOG_TEXT("text", text)};
    if (level >= LOG_NOTICE) {
        gb_script_leave_loop(lua); /* or a long script would log twice */
        gb_log_event(script->call->txn->loop->log,
                     level == LOG_NOTICE ? GOBLIN_LOG_INFO : GOBLIN_LOG_WARN, "script", fields, 2);
    }
    return 0;
}

/* Older scripts call it before they read the clock. */
static int api_replicate_commands(lua_State *lua)
{
    lua_pushboolean(lua, true);
    return 1;
}

void gb_script_api_open(lua_State *lua)
{
    static const luaL_Reg functions[] = {{"call", api_call},
                                         {"pcall", api_pcall},
                                         {"error_reply", api_error_reply},
                                         {"status_reply", api_status_reply},
                                         {"sha1hex", api_sha1hex},
                                         {"setresp", api_setresp},
                                         {"log", api_log},
                                         {"replicate_commands", api_replicate_commands},
                                         {NULL, NULL}};
    static const char *const levels[] = {"LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING"};
    lua_createtable(lua, 0, 16);
    luaL_register(lua, NULL, functions);
    for (int level = LOG_DEBUG; level <= LOG_WARNING; level++) {
        lua_pushinteger(lua, level);
        lua_setfield(lua, -2, levels[level]);
    }
    lua_pushliteral(lua, GB_REDIS_VERSION);
    lua_setfield(lua, -2, "REDIS_VERSION");
    lua_pushinteger(lua, GB_REDIS_VERSION_NUMBER);
    lua_setfield(lua, -2, "REDIS_VERSION_NUM");
    lua_pushvalue(lua, -1);
    lua_setglobal(lua, "server");
    lua_setglobal(lua, "redis");
    lua_register(lua, "pcall", protected_call);
}
