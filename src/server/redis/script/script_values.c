/* Converts the replies of commands to Lua values, and a script's result to a reply. */
#include <math.h>

#include <lauxlib.h>
#include <lua.h>

#include "server/redis/script/script.h"

#define DEPTH_MAX   200u
#define STACK_SLOTS 6 /* for one level of nesting */

void gb_script_wrap(lua_State *lua, const char *name)
{
    lua_createtable(lua, 0, 1);
    lua_insert(lua, -2);
    lua_setfield(lua, -2, name);
}

/* ---- from replies, which this server has written -------------------------------------------- */

/* Removes `len` bytes and a CRLF. */
static const char *take(struct goblin_slice *reply, size_t len)
{
    const char *text = reply->data;
    *reply = (struct goblin_slice){text + len + 2, reply->len - len - 2};
    return text;
}

static void push_elements(lua_State *lua, struct goblin_slice *reply, char type, int count)
{
    lua_createtable(lua, type == '*' ? count : 0, 0);
    for (int i = 1; i <= count; i++) {
        gb_script_check(lua); /* Lua can need quadratic time for similar strings */
        if (type == '*') {
            lua_pushinteger(lua, i);
        } else {
            gb_script_push_reply(lua, reply);
        }
        if (type == '~') {
            lua_pushboolean(lua, true);
        } else {
            gb_script_push_reply(lua, reply);
        }
        lua_rawset(lua, -3);
    }
    if (type != '*') {
        gb_script_wrap(lua, type == '~' ? "set" : "map");
    }
}

void gb_script_push_reply(lua_State *lua, struct goblin_slice *reply)
{
    size_t len =
        (size_t)((const char *)memchr(reply->data, '\r', reply->len) - (const char *)reply->data);
    const char *line = take(reply, len);
    const struct goblin_slice text = {line + 1, len - 1};
    int64_t number = 0;
    double score = 0;
    (void)gb_resp_parse_integer(text, &number);
    luaL_checkstack(lua, STACK_SLOTS, "reply");
    if (line[0] == '+' || line[0] == '-') {
        lua_pushlstring(lua, text.data, text.len);
        gb_script_wrap(lua, line[0] == '+' ? "ok" : "err");
    } else if (line[0] == ':') {
        lua_pushnumber(lua, (lua_Number)number);
    } else if (line[0] == ',') {
        (void)gb_resp_parse_bound(text, &score);
        lua_pushnumber(lua, score);
        gb_script_wrap(lua, "double");
    } else if (line[0] == '_') {
        lua_pushnil(lua);
    } else if (number < 0) {
        lua_pushboolean(lua, false);
    } else if (line[0] == '$') {
        lua_pushlstring(lua, take(reply, (size_t)number), (size_t)number);
    } else if (line[0] == '=') {
        const char *bytes = take(reply, (size_t)number);
        lua_pushlstring(lua, bytes + 4, (size_t)number - 4);
        gb_script_wrap(lua, "string");
        lua_pushlstring(lua, bytes, 3);
        lua_setfield(lua, -2, "format");
        gb_script_wrap(lua, "verbatim_string");
    } else {
        push_elements(lua, reply, line[0], (int)number);
    }
}

/* ---- to a reply, without metamethods -------------------------------------------------------- */

/* Pushes a field of a table if it has that type. */
static bool push_field(lua_State *lua, int table, const char *name, int type)
{
    lua_pushstring(lua, name);
    lua_rawget(lua, table);
    bool has_type = lua_type(lua, -1) == type;
    lua_pop(lua, has_type ? 0 : 1);
    return has_type;
}

static struct goblin_slice top_string(lua_State *lua)
{
    size_t len = 0;
    const char *text = lua_tolstring(lua, -1, &len);
    return (struct goblin_slice){text, len};
}

/* A collection could empty a weak table between the count of its elements and their output. */
static void keep_elements(lua_State *lua, int table)
{
    if (lua_getmetatable(lua, table)) {
        lua_pop(lua, 1);
        (void)lua_gc(lua, LUA_GCSTOP, 0);
        gb_script_of(lua)->state->history = GB_SCRIPT_SPOILED;
    }
}

static void write_entries(lua_State *lua, struct gb_redis_call *call, bool with_values,
                          unsigned depth)
{
    uint64_t count = 0;
    keep_elements(lua, -1);
    for (lua_pushnil(lua); lua_next(lua, -2) != 0; lua_pop(lua, 1)) {
        count++;
    }
    if (with_values) {
        gb_reply_map(call, count);
    } else {
        gb_reply_set(call, count);
    }
    for (lua_pushnil(lua); lua_next(lua, -2) != 0;) {
        lua_pushvalue(lua, -2);
        gb_script_write_reply(lua, depth + 1);
        if (with_values) {
            gb_script_write_reply(lua, depth + 1);
        } else {
            lua_pop(lua, 1);
        }
    }
}

/* An array ends at its first nil. */
static void write_array(lua_State *lua, struct gb_redis_call *call, int table, unsigned depth)
{
    int count = 0;
    keep_elements(lua, table);
    for (lua_rawgeti(lua, table, 1); !lua_isnil(lua, -1); lua_rawgeti(lua, table, count + 1)) {
        lua_pop(lua, 1);
        count++;
    }
    gb_reply_array(call, (uint64_t)count);
    for (int i = 1; i <= count; i++) {
        lua_rawgeti(lua, table, i);
        gb_script_write_reply(lua, depth + 1);
    }
}

static void write_table(lua_State *lua, struct gb_redis_call *call, int table, unsigned depth)
{
    if (push_field(lua, table, "err", LUA_TSTRING)) {
        const char *text = lua_tostring(lua, -1);
        gb_reply_line(call, '-', (struct goblin_slice){text, strlen(text)});
    } else if (push_field(lua, table, "ok", LUA_TSTRING)) {
        gb_reply_status(call, lua_tostring(lua, -1));
    } else if (push_field(lua, table, "double", LUA_TNUMBER)) {
        gb_reply_score(call, lua_tonumber(lua, -1));
    } else if (push_field(lua, table, "big_number", LUA_TSTRING)) {
        if (call->client->protocol == 3) {
            gb_reply_line(call, '(', top_string(lua));
        } else {
            (void)luaL_gsub(lua, luaL_gsub(lua, lua_tostring(lua, -1), "\r", " "), "\n", " ");
            gb_reply_bulk(call, top_string(lua));
        }
    } else if (push_field(lua, table, "verbatim_string", LUA_TTABLE) &&
               push_field(lua, table + 1, "format", LUA_TSTRING) &&
               push_field(lua, table + 1, "string", LUA_TSTRING)) {
        gb_reply_verbatim(call, lua_tostring(lua, -2), top_string(lua));
    } else if (push_field(lua, table, "map", LUA_TTABLE)) {
        write_entries(lua, call, true, depth);
    } else if (push_field(lua, table, "set", LUA_TTABLE)) {
        write_entries(lua, call, false, depth);
    } else {
        write_array(lua, call, table, depth);
    }
}

static void write_boolean(const struct gb_script *script, bool value)
{
    if (script->client.protocol == 3 && script->call->client->protocol == 3) {
        gb_reply_line(script->call, '#', value ? GOBLIN_LITERAL("t") : GOBLIN_LITERAL("f"));
    } else if (script->client.protocol == 3 || value) {
        gb_reply_integer(script->call, value);
    } else {
        gb_reply_null(script->call);
    }
}

void gb_script_write_reply(lua_State *lua, unsigned depth)
{
    struct gb_redis_call *call = gb_script_of(lua)->call;
    const int top = lua_gettop(lua);
    luaL_checkstack(lua, STACK_SLOTS + 1, "result");
    gb_script_check(lua);
    if (depth > DEPTH_MAX) {
        gb_reply_error(call, "ERR reached lua stack limit");
    } else if (lua_type(lua, top) == LUA_TSTRING) {
        gb_reply_bulk(call, top_string(lua));
    } else if (lua_type(lua, top) == LUA_TNUMBER) {
        double number = lua_tonumber(lua, top);
        gb_reply_integer(call, fabs(number) < 0x1p63 ? (int64_t)number : INT64_MIN);
    } else if (lua_isboolean(lua, top)) {
        write_boolean(gb_script_of(lua), lua_toboolean(lua, top));
    } else if (lua_istable(lua, top)) {
        write_table(lua, call, top, depth);
    } else {
        gb_reply_null(call);
    }
    lua_settop(lua, top - 1);
}
