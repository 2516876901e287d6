/* Converts the storage options of `goblin serve` to the options for opening its store. */
#include "cli/serve/serve_store.h"

#include <errno.h>

#include <goblin/resize.h>

#include "cli/serve/serve_dir.h"
#include "cli/util/mounts.h"

void gb_serve_store_fill(struct gb_server_options *out, const struct gb_session *session,
                         const struct gb_serve_store_settings *settings)
{
    struct goblin_options *store = &out->store;
    bool is_new = true;
    for (size_t i = 0; i < session->dir_count; i++) {
        if (!gb_mounts_is_unused(session->dirs[i])) {
            is_new = false;
        }
    }
    /* In a directory that already has files, a store is created only if --store-size is given. */
    store->create = !settings->no_create && (is_new || settings->store_bytes != 0);
    out->no_create_flag = settings->no_create ? "--no-create" : NULL;
    store->size_bytes = settings->store_bytes;
    store->segment_bytes = settings->segment_bytes;
    store->lanes = (unsigned)settings->lanes;
    store->mode = settings->store_mode == GB_SERVE_NOT_GIVEN
                      ? GOBLIN_MODE_CACHE
                      : (enum goblin_mode)settings->store_mode;
    out->requested_mode = settings->store_mode == GB_SERVE_NOT_GIVEN ? NULL : &store->mode;
    store->durability = settings->durability == GB_SERVE_NOT_GIVEN
                            ? GOBLIN_DURABILITY_NONE
                            : (enum goblin_durability)(settings->durability + 1);
    store->flush_ms = (uint32_t)settings->flush_ms;
    store->checkpoint_s = (uint32_t)(settings->checkpoint_ms / 1000);
    /* --max-downtime 0 means "always start empty". The library uses a negative value for that, and
     * 0 for "no limit". */
    if (settings->max_downtime_ms != GB_SERVE_NOT_GIVEN) {
        store->max_downtime_ms = settings->max_downtime_ms > 0 ? settings->max_downtime_ms : -1;
    }
    if (is_new && store->size_bytes == 0) {
        store->size_bytes = gb_serve_dir_default_size(session->dirs[0]);
    }
    store->log = NULL; /* the server installs its own log */
    store->log_arg = NULL;
}

/* Returns whether the start creates the store, or finds an empty cache whose mode nothing chose. */
static bool is_undecided(const struct goblin_options *store)
{
    const struct goblin_resize_options check = {.store = store, .check_only = true};
    return goblin_resize(&check, nullptr) == -ENOENT ||
           (gb_creator_read(store) == GB_CREATOR_SERVE &&
            gb_server_store_mode(store) == GOBLIN_MODE_CACHE && gb_server_store_is_empty(store));
}

void gb_serve_store_choose_mode(struct gb_server_options *server, bool serves_redis, bool has_slots)
{
    struct goblin_options *store = &server->store;
    const bool has_cache_option = has_slots || store->max_downtime_ms != 0 ||
                                  store->admit != GOBLIN_ADMIT_ALL ||
                                  store->write_budget_day_bytes != 0;
    if (server->requested_mode != nullptr || has_cache_option) {
        return;
    }
    if (!serves_redis) {
        server->creator = GB_CREATOR_SERVE;
    } else if (is_undecided(store)) {
        store->mode = GOBLIN_MODE_VOLATILE;
    }
}

/* Returns whether a start would neither create the store nor resize it. */
static bool stays_as_it_is(const struct goblin_options *store)
{
    const struct goblin_resize_options check = {
        .store = store, .check_only = true, .caches_only = true};
    const int result = goblin_resize(&check, &(struct goblin_error){});
    return result != GOBLIN_OK && result != -ENOENT;
}

int gb_serve_store_check_drives(struct goblin_options *store, struct goblin_error *error)
{
    for (size_t i = 0; i < store->dir_count; i++) {
        const int result = gb_mounts_check_service(store->dirs[i], error);
        if (result < 0 && !(store->degraded && stays_as_it_is(store))) {
            return result;
        }
        store->create = store->create && result >= 0;
    }
    int result = GOBLIN_OK;
    if (store->heads_dir != NULL) {
        result = gb_mounts_check_service(store->heads_dir, error);
    }
    if (result < 0 && store->degraded) {
        store->heads_dir = NULL;
        return GOBLIN_OK;
    }
    return result;
}
