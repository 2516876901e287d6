/*
 * Estimates how many objects fit in a store's memory. Since 0.7.
 *
 * A store keeps every key in RAM, so with small values the memory is full long before the disk is.
 * A program describes its objects in a struct goblin_workload, and goblin_capacity returns how many
 * of them an open store can index.
 *
 * Threads: any.
 * Blocks:  never.
 */
#ifndef GOBLIN_CAPACITY_H
#define GOBLIN_CAPACITY_H

#include <goblin/goblin.h>

#ifdef __cplusplus
extern "C" {
#endif

/* Describes the objects that the program puts, and the readers that it keeps open meanwhile. */
struct goblin_workload {
    uint64_t value_bytes; /* with the packed index, somewhat fewer objects fit if this is small */
    uint32_t key_bytes;
    /* The mean prefix that a key shares with the one before it in sort order. The packed index and
     * the ordered set do not store it. */
    uint32_t shared_key_bytes;
    unsigned readers;
    unsigned reader_buffers; /* of each reader, as in struct goblin_reader_options */
    unsigned reader_requests;
    bool expires; /* every object has an expiry */
    uint8_t reserved[3];
};

/* Sets *objects to the number at which the memory is full: store mode then refuses new keys, and a
 * cache evicts. The number depends neither on the present objects, nor on whether the disk holds
 * so many. It is off by about 5 % at most, but fewer objects fit if their values are streamed. The
 * packed index also holds up to a fifth fewer if more than 50 bytes of a key are not shared.
 * Returns: GOBLIN_OK.
 * Errors:  GOBLIN_EKEY for an impossible key_bytes; -EINVAL unless shared_key_bytes < key_bytes. */
GOBLIN_SIZED GOBLIN_NODISCARD int goblin_capacity(struct goblin *store,
                                                  const struct goblin_workload *workload,
                                                  uint64_t *objects);

/* ---- with the sizes of structs: see <goblin/version.h> --------------------------------------- */

GOBLIN_NODISCARD int goblin_capacity_sized(struct goblin *store,
                                           const struct goblin_workload *workload,
                                           uint64_t *objects, size_t workload_size);

#ifndef GOBLIN_NO_INLINE
static inline int goblin_capacity(struct goblin *store, const struct goblin_workload *workload,
                                  uint64_t *objects)
{
    return goblin_capacity_sized(store, workload, objects, sizeof(struct goblin_workload));
}
#endif

#ifdef __cplusplus
}
#endif

#endif
