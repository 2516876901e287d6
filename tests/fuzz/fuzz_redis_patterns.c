/* Fuzz: a pattern, a NUL and a text. As a glob it matches like fnmatch, where their rules agree. As
 * a Lua pattern, its trial finds as many matches as Lua does. */
#include <fnmatch.h>

#include <lauxlib.h>
#include <lualib.h>

#include "fuzz/fuzz.h"
#include "proto/redis/glob.h"
#include "proto/redis/pattern_cost.h"

static void check_glob(struct goblin_slice pattern, struct goblin_slice text)
{
    char copy[256] = "";
    bool matches = gb_glob_match(pattern, text, &(int64_t){INT64_MAX});
    size_t prefix_len = gb_glob_prefix_len(pattern);
    GB_ASSERT(!matches ||
              (text.len >= prefix_len && memcmp(text.data, pattern.data, prefix_len) == 0));
    memcpy(copy, text.data, gb_min(text.len, sizeof(copy) - 1));
    if (text.len > 0 && strlen(copy) == text.len && strpbrk(pattern.data, "[\\") == NULL) {
        GB_ASSERT(matches == (fnmatch(pattern.data, copy, 0) == 0));
    }
}

static void check_trial(const char *pattern, struct goblin_slice text)
{
    const bool is_anchored = pattern[0] == '^';
    const struct gb_pattern_search search = {.pattern = is_anchored ? pattern + 1 : pattern,
                                             .subject = text,
                                             .is_anchored = is_anchored,
                                             .matches_max = INT64_MAX,
                                             .steps_max = 100000};
    int64_t matches = gb_pattern_cost_try(&search);
    if (matches < 0) {
        return;
    }
    lua_State *lua = luaL_newstate();
    lua_pushcfunction(lua, luaopen_string);
    lua_call(lua, 0, 1);
    lua_getfield(lua, -1, "gsub");
    lua_pushlstring(lua, text.data, text.len);
    lua_pushstring(lua, pattern);
    lua_pushliteral(lua, "");
    GB_ASSERT(lua_pcall(lua, 3, 2, 0) != 0 || lua_tointeger(lua, -1) == matches);
    lua_close(lua);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    size_t len = size > 0 ? strnlen((const char *)data, size) : 0;
    if (len < size) {
        const struct goblin_slice text = {data + len + 1, size - len - 1};
        check_glob((struct goblin_slice){data, len}, text);
        check_trial((const char *)data, text);
    }
    return 0;
}
