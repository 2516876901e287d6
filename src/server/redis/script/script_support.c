/*
 * Lua is optional at build time. This file is in every build, and tells whether scripts are
 * supported. In a build without Lua it also has stubs for the functions of script.h whose real
 * files are left out.
 */
#include "base/assert.h"
#include "server/redis/script/script.h"

#ifdef GOBLIN_LUA

bool gb_script_is_supported(void)
{
    return true;
}

#else

/* Stands in for the opaque struct gb_script_states. */
struct script_states_stub {
    _Atomic uint64_t *reserved_bytes; /* stays 0 */
};

bool gb_script_is_supported(void)
{
    return false;
}

struct gb_script_states *gb_script_states_create(_Atomic uint64_t *reserved_bytes)
{
    struct script_states_stub *states = malloc(sizeof(*states));
    if (states != NULL) {
        states->reserved_bytes = reserved_bytes;
    }
    return (struct gb_script_states *)states;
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
