/*
 * A store as a node or a restore uses it: effects in, objects out, and the totals of what it holds.
 *
 * Threads: one at a time. Blocks: on the device.
 */
#ifndef GB_BACKUP_DATA_H
#define GB_BACKUP_DATA_H

#include <goblin/reader.h>
#include <goblin/writer.h>

#include "backup/effect.h"

/* A value of which some PARTs or PIECEs have been applied. */
struct gb_data_run {
    struct goblin_writer *writer; /* NULL: none */
    uint64_t len;
    uint64_t size;
};

struct gb_data {
    struct goblin *store;
    struct goblin_reader *reader;
    struct gb_totals totals;
    struct gb_totals internal; /* of them, the keys that a cluster reserves */
    struct gb_outbuf buffer;
    struct gb_data_run parts;
    struct gb_data_run pieces;
    /* Told of each change of an object before it is made. May be NULL. */
    void (*on_change)(void *arg, const struct gb_effect *effect);
    /* Ends a gb_data_walk early. May be NULL. */
    bool (*is_late)(void *arg);
    void *arg;
};

/* Walks the whole store for its totals. Borrows the store. Fini also after a failure. */
int gb_data_init(struct gb_data *data, struct goblin *store);
void gb_data_fini(struct gb_data *data);

/* 0 or an error. It needs only `store` to be set. */
int gb_data_apply_one(struct gb_data *data, const struct gb_effect *effect);
/* Applies all effects of the input. 0 or an error. */
int gb_data_apply(struct gb_data *data, struct gb_inbuf *effects);
int gb_data_clear(struct gb_data *data);
void gb_data_abort(struct gb_data_run *run);
/* As gb_effect_count, for a change that the caller makes to the store. */
void gb_data_count(struct gb_data *data, struct goblin_slice key, const struct goblin_info *before,
                   const struct goblin_info *after);

/* An object as a PUT; it lives until the next read. GOBLIN_OK, GOBLIN_MISS or an error. */
int gb_data_read(struct gb_data *data, struct goblin_slice key, bool with_value,
                 struct gb_effect *object);
/* The same with any reader and buffer. */
int gb_data_read_into(struct goblin_reader *reader, struct gb_outbuf *buffer,
                      struct goblin_slice key, bool with_value, struct gb_effect *object);

/* As gb_data_read, but of a value longer than `most` bytes it gives the PIECE from `offset` on.
 * A value that does not reach beyond `offset` is read from its start. */
int gb_data_read_piece(struct gb_data *data, struct goblin_slice key, uint64_t offset, size_t most,
                       struct gb_effect *piece);

/* A walk that meets every object that stays in the store meanwhile. Zero it; free `keys`. */
struct gb_walk {
    uint64_t cursor;
    struct gb_outbuf keys; /* found and not read, from keys_at on */
    size_t keys_at;
    uint64_t offset;  /* in the value of that key, */
    uint64_t version; /* and its version while the offset is not 0 */
    bool has_last_keys;
    bool ended;
};

/* Adds about `bytes` more to `out`, or what is left of the walk: PUTs, and PIECEs of values that
 * are longer than that. If `is_late` says so, it adds less, but something. After the error of a
 * read, the walk stays at that object. */
int gb_data_walk(struct gb_data *data, struct gb_walk *walk, struct gb_outbuf *out, size_t bytes);
/* The key of that object, and a way to go on without it. */
struct goblin_slice gb_data_walk_key(const struct gb_walk *walk);
void gb_data_walk_skip(struct gb_walk *walk);

#endif
