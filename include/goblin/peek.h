/*
 * Reads from RAM, and pins, for threads that have no reader. Since 0.6.
 *
 * A call names a value by the version that goblin_stat has returned, so several see the same one.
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
 * GOBLIN_GET_QUIET or GOBLIN_GET_AUXILIARY, and decides how a hit or a miss is counted.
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
