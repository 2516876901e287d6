/*
 * Estimates how many objects fit in a store's memory.
 *
 * A store keeps every key in RAM, so with small values the memory is full long before the disk is.
 * A program describes its objects in a struct goblin_workload, and goblin_capacity returns how many
 * of them an open store can index. The result depends on the store's option `index`: the *hashed*
 * index keeps each key whole, and the *packed* index keeps the keys sorted and compressed.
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

/* Describes the objects that the program puts, and the *readers* that it keeps open meanwhile. A
 * reader is a thread's handle for reads, and its buffers take memory too. */
struct goblin_workload {
    uint64_t value_bytes; /* with the packed index, somewhat fewer objects fit if this is small */
    uint32_t key_bytes;
    /* The mean length of the prefix that a key shares with the one before it in sort order:
     * "user:1042" shares 8 bytes with "user:1041". The packed index does not store that prefix, nor
     * does the sorted copy of the keys that the option `ordered` keeps. */
    uint32_t shared_key_bytes;
    unsigned readers;
    unsigned reader_buffers; /* of each reader, as in struct goblin_reader_options */
    unsigned reader_requests;
    bool expires; /* every object has an expiry */
    uint8_t reserved[3];
};

/* Sets *objects to the number at which the memory is full: store mode then refuses new keys, and a
 * cache evicts. The number depends neither on the present objects, nor on whether the disk holds
 * so many. It is off by about 5 % at most, but fewer objects fit if their values are streamed, that
 * is, written in pieces. The packed index also holds up to a fifth fewer if more than 50 bytes of a
 * key are not shared.
 * Returns: GOBLIN_OK.
 * Errors:  GOBLIN_EKEY for an impossible key_bytes; -EINVAL unless shared_key_bytes < key_bytes. */
GOBLIN_NODISCARD int goblin_capacity(struct goblin *store, const struct goblin_workload *workload,
                                     uint64_t *objects);

/* ---- for bindings that are written by hand: see <goblin/version.h> -------------------------- */

/* Programs call goblin_capacity, which passes the size of the struct as they were compiled with it.
 * A later library can thus add fields. */
GOBLIN_NODISCARD int goblin_capacity_sized(struct goblin *store,
                                           const struct goblin_workload *workload,
                                           uint64_t *objects, size_t workload_size);

#ifdef __cplusplus
}
#endif

#endif
