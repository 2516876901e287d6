/*
 * Redis scripts (EVAL and its relatives) need Lua, which is optional at build time. This file is in
 * every build, and reports whether scripts are supported.
 *
 * A build without Lua leaves out the files that run scripts, so this file then supplies stubs for
 * their functions in script.h. With Lua, a struct gb_script_states keeps interpreters for reuse
 * between scripts. The stub keeps none, and exists so that the server starts and stops in the same
 * way in both builds.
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

/* Is never called, because the script commands first check gb_script_is_supported and reply with an
 * error. The assertion fails if a caller forgets that. */
void gb_script_run(struct gb_script *script)
{
    (void)script;
    GB_ASSERT(gb_script_is_supported());
}

#endif
