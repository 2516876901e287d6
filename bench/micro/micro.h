/*
 * goblin-bench micro: measures the cost of single libgoblin calls when the device is not the
 * bottleneck, and the RAM that an object takes. It uses only the public API.
 *
 *     micro.c             the command, its cases and its output
 *     micro_store.c       creates, loads and measures a temporary store
 *     micro_open.c        the time from opening a store to its first result
 *     micro_checkpoint.c  the separate command `goblin-bench checkpoint`
 *     micro_density.c     the separate command `goblin-bench density`
 */
#ifndef GB_BENCH_MICRO_H
#define GB_BENCH_MICRO_H

#include <limits.h>
#include <stddef.h>
#include <stdint.h>

#include "goblin/error.h"
#include "goblin/options.h"
#include "goblin/stats.h"

struct gb_micro_options {
    const char *dir;
    const char *out; /* path of the JSON output; NULL: none */
    double scale;    /* multiplies the numbers of objects and operations */
};

enum {
    GB_MICRO_VALUE_BYTES = 400,
    GB_MICRO_LARGE_BYTES = 8000, /* value size in the case that measures opening */
    GB_MICRO_KEY_BYTES = 20,
    GB_MICRO_THREADS_MAX = 8,
    GB_MICRO_BATCH_MAX = 8,
};

/* A temporary store for `objects` values. The key of object i is i in 20 decimal digits. */
struct gb_micro_store {
    struct goblin *goblin;
    char dir[PATH_MAX];
    uint64_t objects;
    uint64_t memory_bytes;
    uint64_t size_bytes; /* disk size; 0: large enough for all puts */
    uint32_t checkpoint_s;
    size_t value_bytes; /* 0: GB_MICRO_VALUE_BYTES; at most GB_MICRO_LARGE_BYTES */
    enum goblin_mode mode;
    enum goblin_index index;
    enum goblin_ordered ordered;
};

/*
 * Creates an empty store, sized for store->objects values and `puts` overwrites. The caller sets
 * `objects` and `memory_bytes` first.
 *
 * Owns: call gb_micro_store_close, which also removes the store's directory.
 */
int gb_micro_store_open(struct gb_micro_store *store, const struct gb_micro_options *options,
                        uint64_t puts, struct goblin_error *error);
void gb_micro_store_close(struct gb_micro_store *store);

/* Fills `out` with options that open the store in store->dir, or create it. `dirs` is an array of
 * one element, to which `out` will point. */
void gb_micro_store_options(const struct gb_micro_store *store, const char **dirs,
                            struct goblin_options *out);

/* Writes the key of object `number`, with a terminating NUL. */
void gb_micro_store_key(uint64_t number, char key[GB_MICRO_KEY_BYTES + 1]);

/* Puts object `number`. `value` is a buffer of the store's value size, whose first bytes are
 * overwritten with the number. */
int gb_micro_store_put(struct gb_micro_store *store, uint64_t number, unsigned char *value);

/* Puts objects [first, end) once each, in order. */
int gb_micro_store_load(struct gb_micro_store *store, uint64_t first, uint64_t end,
                        struct goblin_error *error);

/* Overwrites `count` random objects from one thread, with durability `none`. Stores the elapsed
 * time in *seconds. */
int gb_micro_store_overwrite(struct gb_micro_store *store, uint64_t count, double *seconds,
                             struct goblin_error *error);

/* The parameters of a measurement of gets. */
struct gb_micro_gets {
    uint64_t count;   /* total over all threads */
    unsigned threads; /* each has its own reader */
    /* Keys drawn at a time, 1 to GB_MICRO_BATCH_MAX; more than 1 uses goblin_hint. */
    unsigned batch;
    bool load; /* use goblin_load instead of goblin_get with a callback */
};

/* Gets random keys, copies their values out, and stores the elapsed time in *seconds. A miss
 * (-ENOENT) and a value with the wrong size or number (GOBLIN_ECORRUPT) are errors. */
int gb_micro_store_get(struct gb_micro_store *store, const struct gb_micro_gets *gets,
                       double *seconds, struct goblin_error *error);

/* Closes the store, reopens it and gets one object. Stores the time from the call of goblin_open to
 * the result of the get in *seconds. Unless `checkpoint` is set, removes the checkpoint file before
 * reopening. */
int gb_micro_store_reopen(struct gb_micro_store *store, bool checkpoint, double *seconds,
                          struct goblin_error *error);

/* Returns the average RAM per object for header, key and index, without resident value bytes. Also
 * fills `stats`. */
double gb_micro_store_object_bytes(struct gb_micro_store *store, struct goblin_stats *stats);

/* Runs `goblin-bench micro`; argv[0] is "micro". Returns the exit code. */
int gb_cmd_micro(int argc, char **argv);

/* Runs `goblin-bench checkpoint`; argv[0] is "checkpoint". Returns the exit code. */
int gb_cmd_checkpoint(int argc, char **argv);

/* Runs `goblin-bench density`; argv[0] is "density". Returns the exit code. */
int gb_cmd_density(int argc, char **argv);

#endif
