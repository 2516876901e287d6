/*
 * Reads many objects of a store at once, into buffers of their own. The reads count as no accesses.
 *
 * Threads: one at a time; any may read `ended`.
 * Blocks: on the device.
 */
#ifndef GB_CLUSTER_BULK_H
#define GB_CLUSTER_BULK_H

#include <stdatomic.h>

#include <goblin/reader.h>

#include "backup/effect.h"

#define GB_BULK_ITEMS_MAX 128u

/* Zero it, and set `store` and `threads`. It takes memory only from its first read on. */
struct gb_bulk {
    struct goblin *store;
    unsigned threads; /* that wait for the device where io_uring is unavailable */
    struct goblin_reader *reader;
    _Atomic uint64_t ended; /* counts reads, which shows that the device responds */
};

/* One read. Zero it, and set the first three fields as in a goblin_request. */
struct gb_bulk_item {
    struct goblin_slice key;
    uint64_t offset;
    uint64_t length; /* not 0 */

    int result; /* as of goblin_get */
    struct goblin_info info;
    struct gb_outbuf bytes; /* the metadata and then the range; the caller frees it */
    struct gb_bulk *bulk;
};

/* Reads up to GB_BULK_ITEMS_MAX items, and sets the result of each. */
void gb_bulk_read(struct gb_bulk *bulk, struct gb_bulk_item *items, size_t count);
/* Frees the reader. A later read creates another. */
void gb_bulk_fini(struct gb_bulk *bulk);

/* Describes an object whose metadata and value are in `bytes` as a PUT. */
static inline struct gb_effect gb_bulk_effect(struct goblin_slice key,
                                              const struct goblin_info *info,
                                              const struct gb_outbuf *bytes)
{
    return (struct gb_effect){.kind = GB_EFFECT_PUT,
                              .key = key,
                              .meta = {bytes->data, info->meta_len},
                              .value = {bytes->data + info->meta_len, bytes->len - info->meta_len},
                              .info = *info};
}

#endif
