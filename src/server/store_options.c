/*
 * Sets the options of the storage engine that a server chooses itself (store_options.h). Some
 * differ between a standalone server and a node of a cluster. <goblin/options.h> describes each
 * option.
 */
#include "server/store_options.h"

/* The mark, a bit stored with an object, that Redis's sets and sorted sets have. A cache must not
 * decline to store these: web frameworks keep in them the list of the pages that have a tag, and a
 * page that is missing from its list can never be invalidated. */
#define SET_MARK 0x08u

void gb_store_options_complete(struct goblin_options *options, uint32_t page_bytes)
{
    /* Only a cluster's node keeps expired objects. It needs none of the three options for a
     * standalone store: its journal makes writes survive a kill, its quota leaves space free, and
     * its expiries follow the cluster's time instead of the clock. */
    const bool is_standalone = !options->keep_expired;
    options->catch_sigbus = true;
    options->defer_listing = true;
    options->kill_safe = is_standalone;
    options->shrink_reserve = is_standalone;
    options->record_bytes = page_bytes;
    options->admitted_marks = SET_MARK;
    /* A test that supplies a clock moves it to make objects expire, which must not be undone. */
    options->steady_expiry = is_standalone && options->clock == NULL;
}
