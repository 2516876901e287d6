/*
 * The data store as a node uses it: effects in, objects out, and the totals of what it holds.
 *
 * Threads: the node's. Blocks: on the device.
 */
#ifndef GB_CLUSTER_DATA_H
#define GB_CLUSTER_DATA_H

#include <goblin/reader.h>

#include "cluster/effect.h"

struct gb_data {
    struct goblin *store;
    struct goblin_reader *reader;
    struct gb_totals totals;
    struct gb_outbuf buffer;
    /* Told of a put or delete before it is made; `removed` is the deleted version. May be NULL. */
    void (*on_change)(void *arg, const struct gb_effect *effect, uint64_t removed);
    void *arg;
};

/* Walks the whole store for its totals. Borrows the store. Fini also after a failure. */
int gb_data_init(struct gb_data *data, struct goblin *store);
void gb_data_fini(struct gb_data *data);

/* Applies all effects of the input. 0 or an error. */
int gb_data_apply(struct gb_data *data, struct gb_inbuf *effects);
/* Applies an entry, and moves `at` on to it. */
int gb_data_apply_entry(struct gb_data *data, enum gb_entry_type type, uint64_t term,
                        struct goblin_slice payload, struct gb_floor *at);
int gb_data_clear(struct gb_data *data);

/* An object as a PUT; it lives until the next read. GOBLIN_OK, GOBLIN_MISS or an error. */
int gb_data_read(struct gb_data *data, struct goblin_slice key, bool with_value,
                 struct gb_effect *object);
/* The same with any reader and buffer. */
int gb_data_read_into(struct goblin_reader *reader, struct gb_outbuf *buffer,
                      struct goblin_slice key, bool with_value, struct gb_effect *object);

/* A walk that meets every object that stays in the store meanwhile. Zero it; free `keys`. */
struct gb_walk {
    uint64_t cursor;
    struct gb_outbuf keys; /* found and not read, from keys_at on */
    size_t keys_at;
    bool has_last_keys;
    bool ended;
};

/* Adds the next objects to `out` as PUTs, until it has `until_len` bytes or the walk has ended. */
int gb_data_walk(struct gb_data *data, struct gb_walk *walk, struct gb_outbuf *out,
                 size_t until_len);

#endif
