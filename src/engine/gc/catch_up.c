/* Subtracts the downtime from the TTLs that were set before the open: see catch_up.h. */
#include "engine/gc/catch_up.h"

#include <string.h>

#include "engine/index/item_make.h"
#include "engine/write/put.h"

#define TICK_STEPS 20000u /* per tick; a step passes a few objects or updates one object */

static void make_even(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    (void)locked;
    struct goblin *store = arg;
    struct gb_record record = {};
    gb_item_fill_record(item, &record);
    if (record.expires_ms % 2 != 0) {
        record.expires_ms = gb_steady_shift(record.expires_ms, -1);
        gb_item_amend(item, &record);
        gb_catalog_update_locked(store, item);
    }
}

void gb_catch_up_prepare(struct goblin *store)
{
    if (atomic_load(&store->uptime.steady.phase) != GB_STEADY_BEHIND) {
        return;
    }
    gb_catalog_walk(store, make_even, store);
}

struct found_key {
    struct goblin *store;
    size_t len; /* 0: no key was found */
    unsigned char bytes[GOBLIN_KEY_MAX];
};

/* Index visitor: copies the first key whose object is unexpired and got its expiry before the
 * open. */
static void find_old_expiry(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    (void)locked;
    struct found_key *key = arg;
    int64_t expires_ms = gb_item_expiry(item);
    if (key->len == 0 && gb_steady_predates_open(expires_ms) &&
        !gb_store_expired(key->store, expires_ms)) {
        key->len = gb_item_key_len(item);
        memcpy(key->bytes, gb_item_key(item), key->len);
    }
}

/* Shortens old expiries for up to `steps` steps. The cursor moves on only when its objects have no
 * old expiry left, so after an error the next call resumes with the same object. */
static void shorten_old_expiries(struct goblin *store, uint64_t steps, bool nowait)
{
    struct gb_steady *steady = &store->uptime.steady;
    int rc = 0;
    for (; rc >= 0 && steps > 0 && atomic_load(&steady->phase) == GB_STEADY_OWING; steps--) {
        struct found_key key;
        struct gb_catalog_cursor next;
        gb_catalog_cursor_copy(&next, &steady->cursor);
        key.store = store;
        key.len = 0;
        bool more = gb_catalog_step(store, &next, find_old_expiry, &key);
        if (key.len > 0) {
            rc = gb_amend_shorten(store, (struct goblin_slice){key.bytes, key.len}, steady->owed_ms,
                                  nowait);
            continue;
        }
        gb_catalog_cursor_copy(&steady->cursor, &next);
        if (!more) {
            atomic_store(&steady->phase, GB_STEADY_SETTLED);
        }
    }
}

void gb_catch_up_tick(struct goblin *store)
{
    if (store->options.steady_expiry) {
        (void)gb_store_now_ms(store); /* reading the time detects a correction of the clock */
        shorten_old_expiries(store, TICK_STEPS, true);
    }
}

void gb_catch_up_finish(struct goblin *store)
{
    gb_catch_up_tick(store);
    shorten_old_expiries(store, UINT64_MAX, false);
}
