/* The check for Lua, and what replaces the files that call it in a build without Lua. */
#include "base/assert.h"
#include "server/redis/script/script.h"

#ifdef GOBLIN_LUA

bool gb_script_is_supported(void)
{
    return true;
}

#else

struct gb_script_states {
    _Atomic uint64_t *paid_bytes; /* stays 0 */
};

bool gb_script_is_supported(void)
{
    return false;
}

struct gb_script_states *gb_script_states_create(_Atomic uint64_t *paid_bytes)
{
    struct gb_script_states *states = malloc(sizeof(*states));
    if (states != NULL) {
        states->paid_bytes = paid_bytes;
    }
    return states;
}

void gb_script_states_clear(struct gb_script_states *states, struct gb_loop *loop)
{
    (void)states;
    (void)loop;
}

void gb_script_states_destroy(struct gb_script_states *states)
{
    free(states);
}

void gb_script_run(struct gb_script *script)
{
    (void)script;
    GB_ASSERT(gb_script_is_supported());
}

#endif
