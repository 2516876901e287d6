/*
 * Admission: decides which new values of a cache are written to disk (ADR 9).
 *
 * Problem: Writes wear a drive out, and many of the values that a cache is given are never read.
 *
 * Method: A new value that is small enough can be kept in RAM only: its item has no place on disk,
 * and is served like any other. A get that finds it queues its key, and the cleaner writes the
 * object to the log. If the clock hand would shorten the item before that, it evicts the object
 * instead.
 *
 * Two things keep a value in RAM only: the option `admit` (a key is written once it is read after
 * its put), and a spent daily write budget. The budget is a token bucket of bytes, which the
 * store's clock refills continuously and which holds at most ten minutes' worth. Every device write
 * is charged to it, including the store's own housekeeping. Writes that cannot be refused (durable
 * puts, streams in progress, garbage collection) overdraw it, and the debt is repaid before
 * anything else is admitted. So do the values with `admitted_marks`, and changes of values with
 * parts.
 *
 * Invariants: A RAM-only item has all its bytes resident. No older value of its key returns after a
 * crash: if the log may hold one, the put has written a tombstone.
 *
 * Lock order: bucket -> admission, a leaf.
 */
#ifndef GB_ENGINE_ADMISSION_H
#define GB_ENGINE_ADMISSION_H

#include <pthread.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

#include <goblin/goblin.h>

#include "engine/core/admission_state.h"
#include "engine/index/item.h"

struct goblin;
struct gb_publication;

/* Sets up admission from the store's resolved options. Returns 0 or -ENOMEM. gb_admission_fini may
 * also be called if this failed or never ran. */
int gb_admission_init(struct goblin *store);
void gb_admission_fini(struct goblin *store);

/* Checks whether a value that is too large to be RAM-only may be written. Returns -EDQUOT if the
 * budget is spent and admission applies to the value, otherwise 0. */
int gb_admission_allow(struct goblin *store, struct goblin_slice key,
                       const struct goblin_put_options *options);

/* Calls gb_publish for a user's put, after deciding whether the value goes to the log or to RAM
 * only. The value must be in one piece and completely in `resident_parts`, and the lane locked.
 * Returns the result of gb_publish, or -EDQUOT if the value can go to neither. */
int gb_admission_publish(struct goblin *store, struct gb_publication *publication);

/* Queues the key of a RAM-only item that a get has found, for the cleaner to write. Call inside the
 * RCU read-side section, or with its bucket locked; never waits. */
void gb_admission_queue_write(struct goblin *store, struct gb_item *item);

/* Writes the queued objects to the log, as far as the budget and the free segments allow.
 * Threads: the cleaner. */
void gb_admission_tick(struct goblin *store);

/* Writes the object to the log if it is RAM-only, waiting for space as a put does. Returns 0 or an
 * error. */
int gb_admission_write(struct goblin *store, struct goblin_slice key);

#endif
