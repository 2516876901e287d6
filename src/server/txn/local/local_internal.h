/*
 * Declares the functions that the files of this folder share. Together they commit the Redis
 * transactions of a standalone server (local.h). The comments use these terms:
 * - An *attempt* is one execution of a transaction's commands, its *body*. It runs on the event
 *   *loop*, which must not block, or on a *worker* thread. Its writes are *pending*, in memory,
 *   until the commit. An attempt that *ends* early is discarded, and usually repeated.
 * - Writes that exceed one atomic batch are committed in several *pieces*.
 * - A *part* is a hidden object that holds some of a large collection. The object under the user's
 *   key lists its parts (txn_parts.h).
 * - A *flush* makes all earlier writes durable (txn_flush.c). *Saving* only makes them survive a
 *   kill of the process (txn_unsaved.c).
 * - The *sources* of an attempt are the writes of other transactions that it may have read. A crash
 *   must not keep the attempt's writes and lose its sources.
 *
 * A function that can end the attempt returns false if it has done so.
 */
#ifndef GB_SERVER_TXN_LOCAL_INTERNAL_H
#define GB_SERVER_TXN_LOCAL_INTERNAL_H

#include "server/txn/txn_internal.h"

/* These are members of struct gb_txn_ops. */
bool gb_local_txn_trim(struct gb_txn *txn);
bool gb_local_txn_publish(struct gb_txn *txn);
bool gb_local_txn_write_through(struct gb_txn *txn);
int gb_local_txn_flush(struct gb_txns *txns, const struct gb_loop *loop);
enum goblin_durability gb_local_txn_upload_durability(const struct gb_txn *txn);
int gb_local_parts_write(struct gb_txn *txn, struct gb_txn_key *owner,
                         const struct gb_txn_new_part *part, struct gb_txn_part *out);
int gb_local_parts_delete(struct gb_txn *txn, struct goblin_slice name);
void gb_local_parts_sweep(struct gb_txn *txn, struct gb_txn_key *const *keys, size_t count);

/* Returns whether writes that depend on each other use GOBLIN_IN_ORDER, with which no crash keeps a
 * write and loses an earlier one. Two cases do without it: a cache, which may lose values in a
 * power failure, and the durability `synced`, with which a sync separates the writes. */
bool gb_txn_uses_order(const struct gb_txn *txn);

/* Makes the pending writes. Returns gb_txn_is_running. */
bool gb_txn_commit(struct gb_txn *txn);
/* Hands an attempt on the loop to a worker, which commits it without repeating the body. Returns
 * false, and changes nothing, if the pool has no memory for that. */
bool gb_txn_move_commit(struct gb_txn *txn);

/* Call after a key's write. A put resets an object's count of accesses, by which a cache chooses
 * what to evict. A set that lists other keys, such as those with one tag, is put often and read
 * rarely, and would be evicted before those keys. So this counts one access for a set that has
 * changed, and for its new parts. */
void gb_txn_use_changed(struct gb_txn *txn, const struct gb_txn_key *key);
/* Call the first before the pending writes are made: it makes sure that no crash keeps them without
 * their new parts, and returns false if it has ended the attempt. Call the second after the writes
 * of `keys` have succeeded: it deletes the parts that these keys no longer list. */
bool gb_txn_prepare_parts(struct gb_txn *txn);
void gb_txn_drop_parts(struct gb_txn *txn, struct gb_txn_key *const *keys, size_t count);
/* In pieces, gives a stored object the later expiry of its pending write at once. Otherwise the
 * object, or the parts that a put keeps, could expire before that write. */
void gb_txn_extend_expiry(struct gb_txn *txn, struct gb_txn_key *key);
/* These enclose the use of a streaming writer (goblin_writer). Only a few transactions may have one
 * at a time, so the first call may block. */
void gb_txn_enter_writers(struct gb_txn *txn);
void gb_txn_leave_writers(struct gb_txn *txn);

/* A long attempt frees the keys that it has only read (gb_txn_forget_reads). Call this first, to
 * keep their versions for gb_txn_validate. */
void gb_txn_save_reads(struct gb_txn *txn);
/* Ends the attempt and returns false if a key that it has read has changed. The same happens if its
 * reply refers to a stored value, instead of a copy, that the attempt itself replaces. */
bool gb_txn_validate(struct gb_txn *txn);

/* Returns whether the pending writes leave their durability to a flush. */
bool gb_txn_defers(const struct gb_txn *txn);
/* Call before any write. Makes durable the writes of others that the attempt may have read, or ends
 * the attempt. */
bool gb_txn_flush_sources(struct gb_txn *txn);
/* Call after a write or a batch has been made. If that write is not durable yet, this notes it on
 * the key's lock, so that the next holders of the lock know. */
void gb_txn_note_write(struct gb_txn *txn);
/* Call at the end of an attempt, before its locks are released. Flushes after pieces, and otherwise
 * decides whether the reply must wait for a flush. */
void gb_txn_settle(struct gb_txn *txn);

/* Call after a batch has been made on the loop. */
void gb_txn_note_unsaved_batch(struct gb_txn *txn);
/* Returns whether the attempt may have read a batch that a kill could still undo. */
bool gb_txn_rests_on_unsaved_batch(const struct gb_txn *txn);
/* Call before any write, on a worker if gb_txn_commit_blocks has returned true. Saves any such
 * batch, or ends the attempt. */
bool gb_txn_save_sources(struct gb_txn *txn);

/* Returns the size of the largest batch that a transaction commits. */
uint64_t gb_txn_batch_bytes(const struct gb_txn *txn);
/* Returns whether the pending writes fit one batch of at most `bytes`, with values that are short
 * enough for a batch of any store. */
bool gb_txn_fits(const struct gb_txn *txn, uint64_t bytes);
/* Returns whether the pending writes are known to need a worker. */
bool gb_txn_commit_blocks(const struct gb_txn *txn);
/* Returns the options of a key's write, with the condition that the transaction's mode needs. */
struct goblin_put_options gb_txn_options(const struct gb_txn *txn, const struct gb_txn_key *key);
/* Makes one key's write. Returns the result of the store. */
int gb_txn_write_key(struct gb_txn *txn, struct gb_txn_key *key);

#endif
