/*
 * Lua scripts. A run starts on the loop. If it lasts or must block, it is repeated on a worker.
 *
 *   script_commands.c  EVAL and SCRIPT          script_api.c     the table `redis`
 *   script_cache.c     scripts by their SHA-1   script_values.c  replies to Lua values, and back
 *   script_run.c       one run and its limits   script_guards.c  bounds on the libraries' functions
 *   script_state.c     Lua states, and their reuse
 *   script_support.c   builds without Lua
 *
 * Lua reports errors by longjmp. Commands therefore never call Lua, and whatever must be freed is
 * in struct gb_script.
 */
#ifndef GB_SERVER_SCRIPT_H
#define GB_SERVER_SCRIPT_H

#include <stdlib.h>

#include "server/redis/core/redis_reply.h"

#define GB_SCRIPT_SHA_BYTES 41u /* in hexadecimal, with a NUL */
#define GB_SCRIPT_MAX_BYTES (512 * GB_KIB)

#define GB_SCRIPT_STATE_BYTES (48 * GB_KIB) /* bounds a new state */
#define GB_SCRIPT_JSON_BYTES  (16 * GB_KIB) /* bounds the buffer that cjson has in a kept one */

struct lua_State;

/* Slots of Lua's registry: the real globals, and compiled scripts by their SHA-1. */
enum { GB_SCRIPT_SLOT_GLOBALS = 1, GB_SCRIPT_SLOT_COMPILED, GB_SCRIPT_SLOT_FREE };

/* Owned by its run, and between runs by gb_script_states. */
struct gb_script_state {
    struct lua_State *lua;
    struct gb_script *script; /* NULL: between runs */
    enum { GB_SCRIPT_NEW, GB_SCRIPT_REUSED, GB_SCRIPT_SPOILED } history;
    unsigned reached; /* a bit for each library of which the run has a copy */
    uint64_t used_bytes;
    uint64_t reserved_bytes;    /* in the network pool */
    const struct gb_loop *loop; /* of its last run */
    struct gb_script_state *next;
};

struct gb_script {
    struct gb_redis_call *call;
    struct goblin_slice source;
    char sha[GB_SCRIPT_SHA_BYTES];
    enum { GB_SCRIPT_COMPILES, GB_SCRIPT_READS, GB_SCRIPT_WRITES } purpose;
    bool is_valid; /* out: it compiles */

    struct gb_script_state *state;
    struct drand48_data random;
    struct gb_script_memory {
        uint64_t charged; /* to the transaction */
        uint64_t limit;
        uint64_t inherited; /* from earlier runs; part of the limit */
    } memory;
    /* The call of the script's current command, with a client and a reply of its own. */
    struct gb_redis_call inner;
    struct gb_redis_client client;
    struct gb_redis_reply reply;
};

extern const struct gb_redis_command gb_redis_script_commands[];

bool gb_script_is_supported(void); /* false: this build has no Lua */

/* The cache holds the most recently used scripts. Threads: any. */
struct gb_redis_scripts *gb_script_cache_create(void); /* NULL: no memory */
void gb_script_cache_destroy(struct gb_redis_scripts *cache);
void gb_script_cache_clear(struct gb_redis_scripts *cache);
bool gb_script_cache_add(struct gb_redis_scripts *cache, const char *sha,
                         struct goblin_slice source);
/* Returns the length of a script, or -1. Copies it unless `to` is NULL or the length exceeds
 * `len`. */
int64_t gb_script_cache_find(struct gb_redis_scripts *cache, const char *sha, void *to, size_t len);
void gb_script_hash(struct goblin_slice bytes, char sha[GB_SCRIPT_SHA_BYTES]);

/* The kept states. Threads: any. */
struct gb_script_states *gb_script_states_create(
    _Atomic uint64_t *reserved_bytes); /* NULL: no memory */
/* Closes those that are not running. Call it after gb_txns_cancel, before the loop ends. */
void gb_script_states_clear(struct gb_script_states *states, struct gb_loop *loop);
void gb_script_states_destroy(struct gb_script_states *states);
/* These return a kept state and a new one, or NULL. */
struct gb_script_state *gb_script_state_acquire(struct gb_script_states *states,
                                                const struct gb_loop *loop);
struct gb_script_state *gb_script_state_open(struct gb_script_states *states, struct gb_loop *loop);
/* Keeps or closes a state after its run. */
void gb_script_state_release(struct gb_script_states *states, struct gb_script_state *state,
                             const struct gb_txn *txn);
/* Sets the environment of the function on top: a new _G, or one that scripts can share. */
void gb_script_state_renew_globals(struct lua_State *lua);
/* If the value at the positive index `name` names a library, adds a copy to the real globals. */
bool gb_script_state_reach(struct lua_State *lua, int name);
/* Call before a script gets the metatable of strings. */
void gb_script_state_reach_strings(struct lua_State *lua);

/* The lua_Alloc of the struct gb_script_state in `arg`. */
void *gb_script_reallocate(void *arg, void *block, size_t old_size, size_t size);
/* Compiles a script and, unless that is all its purpose, runs it. Writes its result or its
 * error. */
void gb_script_run(struct gb_script *script);
struct gb_script *gb_script_of(struct lua_State *lua);
/* Raises an error that the script cannot outlast, if its time is over or its attempt has ended. */
void gb_script_check(struct lua_State *lua);
/* Returns only on a worker. On the loop it ends the attempt, and the next one has a worker. */
void gb_script_leave_loop(struct lua_State *lua);
/* Ensures that `bytes` more can be allocated, by Lua or outside it, or else stops the script. */
void gb_script_reserve(struct lua_State *lua, uint64_t bytes);

/* As luaL_loadbuffer, within the time limit. */
int gb_script_load(struct lua_State *lua, struct goblin_slice text, const char *name);

/* These set up the globals of a new state. */
void gb_script_guards_open(struct lua_State *lua);
void gb_script_api_open(struct lua_State *lua);

/* Pushes the first value of an encoded reply, and removes it from *reply. */
void gb_script_push_reply(struct lua_State *lua, struct goblin_slice *reply);
/* Replaces the top value with a table that has it under `name`. */
void gb_script_wrap(struct lua_State *lua, const char *name);
/* Writes the top value as the script's reply, and pops it. */
void gb_script_write_reply(struct lua_State *lua, unsigned depth);

#endif
