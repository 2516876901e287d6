/*
 * Storing a value as a stream: begin, write any number of times, then commit or abort.
 *
 * Bytes go to disk as they arrive, through two aligned blocks that count against the store's memory
 * budget, so a value may be far larger than RAM. Nothing is visible before goblin_writer_commit,
 * which publishes the whole value atomically: a reader sees the old object or the new one. The
 * commit evaluates the conditions, assigns the version and fixes the order among other writes. An
 * abort, or a crash before the commit, leaves the store unchanged.
 *
 * Threads: one thread at a time for each writer.
 * Blocks:  on the device, when both blocks are being written.
 */
#ifndef GOBLIN_WRITER_H
#define GOBLIN_WRITER_H

#include <goblin/goblin.h>

#ifdef __cplusplus
extern "C" {
#endif

struct goblin_writer;

#define GOBLIN_SIZE_UNKNOWN UINT64_MAX

/* Starts a value for `key`. `size` is its length, or GOBLIN_SIZE_UNKNOWN. `options` is as for
 * goblin_put. The key, the metadata and the options are copied.
 * Returns: GOBLIN_OK.
 * Owns:    the caller owns *out until goblin_writer_commit or goblin_writer_abort.
 * Blocks:  never on the device or on another call. It frees the RAM that it needs itself, or
 *          returns -ENOMEM at once.
 * Errors:  those of goblin_put, except that space is first taken by goblin_writer_write;
 *          -ENOMEM if the memory budget has no block left for another writer;
 *          -EINVAL for `nowait`, because the later calls block. */
GOBLIN_NODISCARD int goblin_writer_begin(struct goblin_writer **out, struct goblin *store,
                                         struct goblin_slice key, uint64_t size,
                                         const struct goblin_put_options *options);

/* Starts a value whose bytes are all at hand, as in a local file, with the default options. Like a
 * large goblin_put, it needs no block that other writers hold. The thread must end this writer
 * before it stores any other value or waits for another thread.
 * Returns: GOBLIN_OK.
 * Blocks:  if memory is short, until other such writers and large puts have ended.
 * Errors:  those of goblin_put, except that space is first taken by goblin_writer_write. */
GOBLIN_NODISCARD int goblin_writer_begin_copy(struct goblin_writer **out, struct goblin *store,
                                              struct goblin_slice key, uint64_t size);

/* Appends `len` bytes to the value. A failed device write is not an error if the bytes can be
 * written elsewhere. After an error, only goblin_writer_read and goblin_writer_abort are valid.
 * Returns: GOBLIN_OK.
 * Errors:  GOBLIN_ESIZE for more bytes than the declared size;
 *          -EINVAL if `data` is NULL and `len` is not 0;
 *          -ENOSPC if the store has no free space, or uncommitted values would take more than half
 *          of it (seven eighths with `maintenance`); a declared size counts from the first block;
 *          -EIO if no drive accepts writes, or earlier bytes cannot be read from a failed one. */
GOBLIN_NODISCARD int goblin_writer_write(struct goblin_writer *writer, const void *data,
                                         size_t len);

/* Copies `len` bytes that have already been written, starting at `offset` of the value, into
 * `data`. They are verified as in any read. The writer stays usable whatever the result.
 * This also works after a write has failed, for the bytes of the earlier writes.
 * Returns: GOBLIN_OK.
 * Blocks:  on the device.
 * Errors:  -EINVAL for bytes that have not been written; GOBLIN_ECORRUPT; an error of the
 * device. */
GOBLIN_NODISCARD int goblin_writer_read(struct goblin_writer *writer, uint64_t offset, void *data,
                                        size_t len);

/* Replaces these four of the options given to goblin_writer_begin, for callers that learn them only
 * at the end of the value.
 * Returns: GOBLIN_OK.
 * Errors:  -EINVAL if `marks` has a bit outside GOBLIN_MARKS; the writer is unchanged. */
GOBLIN_NODISCARD int goblin_writer_amend(struct goblin_writer *writer, uint64_t version,
                                         int64_t expires_ms, uint32_t flags, uint8_t marks);

/* Replaces the condition given to goblin_writer_begin.
 * Returns: GOBLIN_OK.
 * Errors:  -EINVAL for an unknown condition; the writer is unchanged. */
GOBLIN_NODISCARD int goblin_writer_set_condition(struct goblin_writer *writer,
                                                 enum goblin_condition condition,
                                                 uint64_t if_version);

/* For a writer from goblin_writer_begin_copy whose value replaces other objects, which the caller
 * then deletes: a full store treats it as a change that adds no data.
 * Returns: GOBLIN_OK.
 * Errors:  -EINVAL for any other writer. */
GOBLIN_NODISCARD int goblin_writer_use_reserve(struct goblin_writer *writer);

/* For a replica of an object that is damaged at its source: the bytes of this writer, its metadata
 * included, will fail every read as damaged ones do.
 * Returns: GOBLIN_OK.
 * Errors:  -EINVAL in a cache, without a declared size, or after the first write; -ENOMEM, which
 *          also fails the commit. */
GOBLIN_NODISCARD int goblin_writer_mark_damaged(struct goblin_writer *writer);

/* Publishes the value. `version` is as for goblin_put.
 * Returns: as goblin_put.
 * Owns:    frees the writer, whatever the result.
 * Errors:  those of goblin_put and goblin_writer_write;
 *          GOBLIN_ESIZE for fewer bytes than the declared size; nothing is stored. */
GOBLIN_NODISCARD int goblin_writer_commit(struct goblin_writer *writer, uint64_t *version);

/* Like goblin_writer_commit, but frees the writer only if it returns GOBLIN_OK. Otherwise the value
 * can still be read with goblin_writer_read, and the caller must abort the writer. */
GOBLIN_NODISCARD int goblin_writer_try_commit(struct goblin_writer *writer, uint64_t *version);

/* Discards the value and frees the writer. `writer` may be NULL. */
void goblin_writer_abort(struct goblin_writer *writer);

/* ---- for bindings that are written by hand: see <goblin/version.h> -------------------------- */

GOBLIN_NODISCARD int goblin_writer_begin_sized(struct goblin_writer **out, struct goblin *store,
                                               struct goblin_slice key, uint64_t size,
                                               const struct goblin_put_options *options,
                                               size_t options_size);

#ifdef __cplusplus
}
#endif

#endif
