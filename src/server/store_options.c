/*
 * Sets the options of the storage engine that a server chooses itself, and that its user cannot
 * set. Some differ between a standalone server and a node of a cluster. <goblin/options.h>
 * describes each in full; in short:
 * - catch_sigbus lets the engine install a SIGBUS handler, so that it can memory-map the files in
 *   which it records buffered changes.
 * - defer_listing makes non-blocking writes leave that recording to a later call, because it can
 *   block an event loop.
 * - lose_writes_on_kill saves the copy that lets buffered writes survive a kill of the process.
 * - shrink_reserve keeps space in a full store for changes that add no data, such as new expiries.
 * - record_bytes is the usual size of large values, which the write buffers should hold in one
 *   piece.
 * - admitted_marks selects the values that a cache always writes to the drive.
 * - steady_expiry lets objects keep their remaining lifetime when the wall clock is stepped.
 */
#include "server/store_options.h"

/* The mark, a bit stored with an object, that Redis's sets and sorted sets have. A cache must not
 * decline to store these: web frameworks keep in them the list of the pages that have a tag, and a
 * page that is missing from its list can never be invalidated. */
#define SET_MARK 0x08u

void gb_store_options_complete(struct goblin_options *options, uint32_t page_bytes)
{
    /* Only a cluster's node keeps expired objects. Its journal makes writes survive a kill, its
     * quota leaves space free, and its expiries follow the cluster's time instead of the clock. */
    const bool is_standalone = !options->keep_expired;
    options->catch_sigbus = true;
    options->defer_listing = true;
    options->lose_writes_on_kill = !is_standalone;
    options->shrink_reserve = is_standalone;
    options->record_bytes = page_bytes;
    options->admitted_marks = SET_MARK;
    /* A test that supplies a clock moves it to make objects expire, which must not be undone. */
    options->steady_expiry = is_standalone && options->clock == NULL;
}
