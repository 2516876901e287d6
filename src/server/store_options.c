/* Chooses the engine options of a server's store: see store_options.h. */
#include "server/store_options.h"

/* Redis's sets and sorted sets have this mark. Frameworks keep their tags in them, and a page whose
 * tag is lost can never be invalidated. */
#define SET_MARK 0x08u

void gb_store_options_complete(struct goblin_options *options, uint32_t page_bytes)
{
    /* Only a cluster's node keeps expired objects. It has its journal instead of shadow blocks, its
     * quota instead of the reserve, and the cluster's time instead of the clock. */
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
