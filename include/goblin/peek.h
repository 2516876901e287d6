/*
 * Access to values for threads that have no *reader*, the handle with which one thread reads from
 * the disk (<goblin/reader.h>).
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

/* Copies `to.iov_len` bytes of the value, starting at `offset`, to `to.iov_base`. It copies all of
 * them or none. With a length of 0, it only checks that the key still has this version, and that
 * `offset` is not beyond the value's end.
 *
 * `flags` decides how the call is counted. With 0, it counts as a get in the store's statistics,
 * and as an access of the object, which helps to keep the object cached. With GOBLIN_GET_AUXILIARY
 * it counts only as an access, and with GOBLIN_GET_QUIET as neither.
 * Returns: GOBLIN_OK; GOBLIN_MISS if the key is absent or has expired; GOBLIN_CHANGED if it has
 *          another version, or if the value ends before the requested bytes do.
 * Errors:  -EAGAIN if some of the bytes are not in RAM, so that a reader must get them;
 *          GOBLIN_EKEY if the key is empty or too long. */
GOBLIN_NODISCARD int goblin_peek(struct goblin *store, struct goblin_slice key, uint64_t version,
                                 uint64_t offset, struct iovec to, unsigned flags);

/* Pins the key's value if it has this `version` and is `size` bytes long, and stores the pin in
 * *out. The pin is like one from goblin_pin (<goblin/reader.h>), but needs no get. The caller hands
 * it to one reader of the store, whichever it likes, which reads through it and then frees it with
 * goblin_unpin.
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
