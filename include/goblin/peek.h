/*
 * Access to values for threads that have no *reader*, the handle with which one thread reads from
 * the disk (<goblin/reader.h>). Since 0.6.
 *
 * Such a thread can copy the bytes of a value that are in RAM. It can also *pin* a value, which
 * keeps the value readable after its key has changed, and hand the pin to a thread that has a
 * reader.
 *
 * The caller names a value by its key and by the version that goblin_stat has returned. Several
 * calls therefore see the same value, or learn that it has changed.
 *
 * Threads: any.
 * Blocks:  never.
 */
#ifndef GOBLIN_PEEK_H
#define GOBLIN_PEEK_H

#include <sys/uio.h>

#include <goblin/reader.h>

#ifdef __cplusplus
extern "C" {
#endif

/* Fills `to`, which may be empty, with the bytes from `offset` of the value. `flags` is 0,
 * GOBLIN_GET_QUIET or GOBLIN_GET_AUXILIARY, and decides how the call is counted: as a get, not at
 * all, or only as an access of the object.
 * Returns: GOBLIN_OK; GOBLIN_MISS; GOBLIN_CHANGED for another version, or a shorter value.
 * Errors:  -EAGAIN if some of the bytes are not in RAM; GOBLIN_EKEY. */
GOBLIN_NODISCARD int goblin_peek(struct goblin *store, struct goblin_slice key, uint64_t version,
                                 uint64_t offset, struct iovec to, unsigned flags);

/* Pins a value as goblin_pin does. Any one reader of the store may then use and free the pin.
 * Returns: GOBLIN_OK; GOBLIN_MISS; GOBLIN_CHANGED for another version or size.
 * Errors:  -ENOMEM; GOBLIN_EKEY. */
GOBLIN_NODISCARD int goblin_pin_version(struct goblin *store, struct goblin_slice key,
                                        uint64_t version, uint64_t size, struct goblin_pin **out);

/* Adds an owner to a pin, which may be NULL, and returns it. Each owner may use the pin with
 * another reader of the store, and calls goblin_unpin once. */
GOBLIN_NODISCARD struct goblin_pin *goblin_pin_share(struct goblin_pin *pin);

#ifdef __cplusplus
}
#endif

#endif
