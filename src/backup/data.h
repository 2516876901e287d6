/*
 * Accesses a store in terms of effects (effect.h), for a cluster node or a restore. It applies
 * effects, reads objects as effects, and maintains the totals of the store's objects.
 *
 * Threads: one at a time.
 * Blocks: on the device.
 */
#ifndef GB_BACKUP_DATA_H
#define GB_BACKUP_DATA_H

#include <goblin/reader.h>
#include <goblin/writer.h>

#include "backup/effect.h"

/* A long value of which some PARTs or PIECEs have been applied. It is streamed into the store, and
 * becomes visible with its last bytes. */
struct gb_data_partial {
    struct goblin_writer *writer; /* NULL: no value is in progress */
    uint64_t len;                 /* bytes written so far */
    uint64_t size;                /* of the whole value */
};

struct gb_data {
    struct goblin *store;
    struct goblin_reader *reader;
    struct gb_totals totals;
    struct gb_totals internal; /* the part of `totals` for the keys that a cluster reserves */
    struct gb_outbuf buffer;   /* holds the object that was read last */
    struct gb_data_partial parts;
    struct gb_data_partial pieces;
    /* Called before each change of an object. May be NULL. */
    void (*on_change)(void *arg, const struct gb_effect *effect);
    void *arg;
};

/* Borrows the store and iterates over all of it to compute the totals. Returns 0 or an error. Call
 * gb_data_fini even after a failure. */
int gb_data_init(struct gb_data *data, struct goblin *store);
void gb_data_fini(struct gb_data *data);

/* Applies one effect without syncing, and updates the totals. A delete or metadata update of an
 * absent key does nothing. This works without gb_data_init if `store` is set and the other fields
 * are zero. Returns 0 or an error. */
int gb_data_apply_one(struct gb_data *data, const struct gb_effect *effect);
/* Applies all encoded effects. Returns 0, GOBLIN_EFORMAT if they are malformed, or the store's
 * error. */
int gb_data_apply(struct gb_data *data, struct gb_inbuf *effects);
/* Removes all objects and unfinished values, and zeroes the totals. */
int gb_data_clear(struct gb_data *data);
/* Discards the unfinished value, if there is one. */
void gb_data_abort(struct gb_data_partial *partial);
/* Updates the totals as gb_effect_update_totals does, for a change that the caller makes to the
 * store directly. */
void gb_data_update_totals(struct gb_data *data, struct goblin_slice key,
                           const struct goblin_info *before, const struct goblin_info *after);

/* Reads an object as a PUT, whose bytes stay valid until the next read. Returns GOBLIN_OK,
 * GOBLIN_MISS or an error. */
int gb_data_read(struct gb_data *data, struct goblin_slice key, bool with_value,
                 struct gb_effect *object);
/* Like gb_data_read, but with the caller's reader and buffer. */
int gb_data_read_into(struct goblin_reader *reader, struct gb_outbuf *buffer,
                      struct goblin_slice key, bool with_value, struct gb_effect *object);

/* Like gb_data_read, but for a value longer than `max_bytes`, returns a PIECE of at most that
 * length from `offset` on. A value that does not extend beyond `offset` is read from its start. */
int gb_data_read_piece(struct gb_data *data, struct goblin_slice key, uint64_t offset,
                       size_t max_bytes, struct gb_effect *piece);

#endif
