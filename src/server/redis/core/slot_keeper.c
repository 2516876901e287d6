/* Applies slot maps to a cache: see slot_keeper.h. */
#include "server/redis/core/slot_keeper.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/explain.h"
#include "base/macros.h"
#include "server/backend/backend_local.h"
#include "server/redis/core/slot_record.h"

#define STEP_KEYS 20000u
#define RETRY_MS  5000 /* after an error of the drive */

/* Each step is a job, so that other walks and scripts get their turns. */
struct cleaning {
    struct gb_job job;
    struct gb_slot_record before;
    struct gb_slot_record after;
    uint64_t cursor;
    int result; /* GB_PENDING: more steps follow */
};

struct gb_slot_keeper {
    const char *path;
    const char *const *addresses;
    struct gb_loop *loop;
    struct gb_served_slots served;
    pthread_mutex_t lock; /* guards the next two members, which only the loop changes */
    struct gb_slot_map *map;
    unsigned own;
    _Atomic enum { CLEAN, CHECKING, CLEANING, STOPPED } state; /* CHECKING expects no stale key */
    struct cleaning cleaning;
    struct gb_deadline retry;
};

static int load_map(struct gb_slot_map **out, const char *path, struct goblin_error *error)
{
    struct gb_slot_map *map = calloc(1, sizeof(*map));
    const int rc = map != NULL ? gb_slots_load(map, path, error)
                               : gb_explain_fail(error, -ENOMEM, "%s: %s", path, strerror(ENOMEM));
    if (rc < 0) {
        free(map);
        return rc;
    }
    *out = map;
    return GOBLIN_OK;
}

/* Returns the record of a store that has the keys of all its slots. */
static struct gb_slot_record describe_map(const struct gb_slot_keeper *keeper)
{
    struct gb_slot_record record = {keeper->map->generation, gb_slots_hash(keeper->map), {0}};
    for (unsigned slot = 0; slot < GB_SLOTS; slot++) {
        record.kept[slot / 64] |= (uint64_t)(keeper->map->owners[slot] == keeper->own) << slot % 64;
    }
    return record;
}

static struct gb_slot_record describe_served(const struct gb_slot_keeper *keeper)
{
    struct gb_slot_record record = describe_map(keeper);
    for (unsigned i = 0; i < GB_SLOTS_WORDS; i++) {
        GB_ASSERT((keeper->served.words[i] & ~record.kept[i]) == 0);
        record.kept[i] = keeper->served.words[i];
    }
    return record;
}

static unsigned count_slots(const struct gb_slot_record *record)
{
    unsigned count = 0;
    for (unsigned i = 0; i < GB_SLOTS_WORDS; i++) {
        count += (unsigned)__builtin_popcountll(record->kept[i]);
    }
    return count;
}

/* ---- cleaning ------------------------------------------------------------------------------- */

static int remove_foreign(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    (void)info;
    struct gb_slot_keeper *keeper = arg;
    if (gb_served_slots_has(&keeper->served, key)) {
        return 0;
    }
    const struct goblin_put_options options = {.durability = GOBLIN_DURABILITY_NONE};
    const int rc = goblin_delete(keeper->loop->store, key, &options);
    return rc < 0 ? rc : 0;
}

static int remove_keys(struct gb_slot_keeper *keeper)
{
    struct cleaning *cleaning = &keeper->cleaning;
    struct goblin *store = keeper->loop->store;
    if (count_slots(&cleaning->before) == 0) {
        return gb_local_clear(gb_local_of(keeper->loop->backend), 0);
    }
    int rc = goblin_iterate(store, &cleaning->cursor, STEP_KEYS, remove_foreign, keeper);
    if (rc >= 0 && cleaning->cursor != 0) {
        return GB_PENDING;
    }
    rc = rc < 0 ? rc : goblin_sync(store);
    /* The walk misses evicted keys, and a recovery from an older checkpoint could find them. */
    const bool gains = count_slots(&cleaning->after) > count_slots(&cleaning->before);
    return rc >= 0 && gains ? goblin_checkpoint(store) : rc;
}

static void run_cleaning(struct gb_job *job)
{
    struct gb_slot_keeper *keeper = GB_CONTAINER_OF(job, struct gb_slot_keeper, cleaning.job);
    struct cleaning *cleaning = &keeper->cleaning;
    const struct gb_context *context = keeper->loop->context;
    int rc = cleaning->cursor == 0 ? gb_slot_record_write(context, &cleaning->before) : 0;
    rc = rc < 0 ? rc : remove_keys(keeper);
    cleaning->result =
        rc < 0 || rc == GB_PENDING ? rc : gb_slot_record_write(context, &cleaning->after);
}

static void end_cleaning(struct gb_job *job);

static void begin_cleaning(struct gb_slot_keeper *keeper)
{
    keeper->cleaning =
        (struct cleaning){.job = {.kind = GB_JOB_WALK, .run = run_cleaning, .done = end_cleaning},
                          .before = describe_served(keeper),
                          .after = describe_map(keeper)};
    gb_work_submit(keeper->loop->work, keeper->loop, &keeper->cleaning.job);
}

static void on_retry(struct gb_deadline *retry)
{
    begin_cleaning(GB_CONTAINER_OF(retry, struct gb_slot_keeper, retry));
}

static void end_cleaning(struct gb_job *job)
{
    struct gb_slot_keeper *keeper = GB_CONTAINER_OF(job, struct gb_slot_keeper, cleaning.job);
    const struct cleaning *cleaning = &keeper->cleaning;
    struct gb_loop *loop = keeper->loop;
    if (keeper->state == STOPPED) {
        return;
    }
    if (cleaning->result < 0) {
        const struct gb_log_field error[] = {
            GB_LOG_TEXT("error", goblin_strerror(cleaning->result))};
        gb_log_event(loop->log, GOBLIN_LOG_ERROR, "slots_not_cleaned", error, 1);
        gb_loop_arm(loop, &keeper->retry, loop->now_ms + RETRY_MS);
    } else if (cleaning->after.generation != keeper->map->generation) {
        begin_cleaning(keeper);
    } else if (cleaning->result == GB_PENDING) {
        gb_work_submit(loop->work, loop, job);
    } else {
        for (unsigned i = 0; i < GB_SLOTS_WORDS; i++) {
            keeper->served.words[i] = cleaning->after.kept[i];
        }
        keeper->state = CLEAN;
        const struct gb_log_field fields[] = {
            GB_LOG_NUMBER("generation", cleaning->after.generation),
            GB_LOG_NUMBER("slots", count_slots(&cleaning->after)),
            GB_LOG_NUMBER("kept", count_slots(&cleaning->before))};
        gb_log_event(loop->log, GOBLIN_LOG_INFO, "slots_served", fields, GB_ARRAY_LEN(fields));
    }
}

/* ---- maps ----------------------------------------------------------------------------------- */

static int check_order(const struct gb_slot_keeper *keeper, const struct gb_slot_map *map,
                       const struct gb_slot_record *last, struct goblin_error *error)
{
    if (map->generation > last->generation ||
        (map->generation == last->generation && gb_slots_hash(map) == last->hash)) {
        return GOBLIN_OK;
    }
    return gb_explain_option(error,
                             "%s: generation %" PRIu64 " %s the server's last map; a new one needs "
                             "generation %" PRIu64,
                             keeper->path, map->generation,
                             map->generation < last->generation ? "is older than" : "differs from",
                             last->generation + 1);
}

static unsigned find_own(const struct gb_slot_keeper *keeper, const struct gb_slot_map *map)
{
    unsigned own = 0;
    for (const char *const *address = keeper->addresses; own == 0 && *address != NULL; address++) {
        own = gb_slots_find_server(map, *address);
    }
    return own;
}

/* Serves the slots of the current map whose keys `last` vouches for. */
static void keep_slots(struct gb_slot_keeper *keeper, const struct gb_slot_record *last)
{
    const struct gb_slot_record owned = describe_map(keeper);
    const bool has_skipped = owned.generation > last->generation + 1;
    for (unsigned i = 0; i < GB_SLOTS_WORDS; i++) {
        keeper->served.words[i] = has_skipped ? 0 : last->kept[i] & owned.kept[i];
    }
    keeper->served.generation = owned.generation;
    const struct gb_log_field fields[] = {GB_LOG_TEXT("file", keeper->path),
                                          GB_LOG_TEXT("address", keeper->addresses[0])};
    if (keeper->own == 0) {
        gb_log_event(keeper->loop->log, GOBLIN_LOG_WARN, "not_in_slot_map", fields, 2);
    } else if (has_skipped) {
        gb_log_event(keeper->loop->log, GOBLIN_LOG_WARN, "slot_map_skipped", fields, 1);
    }
}

/* Unless the map has changed, a server that is not in it was probably given a wrong address. */
static int check_listed(const struct gb_slot_keeper *keeper, const struct gb_slot_record *last,
                        bool has_objects, struct goblin_error *error)
{
    const bool had_slots = last->generation == 0 ? has_objects
                                                 : last->generation == keeper->map->generation &&
                                                       count_slots(last) > 0;
    return keeper->own != 0 || !had_slots
               ? GOBLIN_OK
               : gb_explain_option(error,
                                   "%s has no line for %s, so the cache would lose all its keys; "
                                   "check --redis-announce",
                                   keeper->path, keeper->addresses[0]);
}

int gb_slot_keeper_check(struct gb_slot_keeper *keeper, const struct gb_context *context,
                         const char *const *addresses, bool has_objects, struct goblin_error *error)
{
    if (context->mode != GOBLIN_MODE_CACHE) {
        return gb_explain_option(error, "--redis-slots deletes keys, so it needs a cache; this "
                                        "store is in store mode");
    }
    keeper->addresses = addresses;
    keeper->own = find_own(keeper, keeper->map);
    const struct gb_slot_record last = gb_slot_record_read(context, &(bool){false});
    const int rc = check_order(keeper, keeper->map, &last, error);
    return rc < 0 ? rc : check_listed(keeper, &last, has_objects, error);
}

int gb_slot_keeper_start(struct gb_slot_keeper *keeper, struct gb_loop *loop,
                         const char *const *addresses, struct goblin_error *error)
{
    struct goblin_stats stats;
    goblin_stats(loop->store, &stats);
    int rc = gb_slot_keeper_check(keeper, loop->context, addresses, stats.objects > 0, error);
    if (rc < 0) {
        return rc;
    }
    keeper->loop = loop;
    bool is_found = false;
    struct gb_slot_record last = gb_slot_record_read(loop->context, &is_found);
    last = is_found ? last : describe_map(keeper);
    keep_slots(keeper, &last);
    const struct gb_slot_record served = describe_served(keeper);
    rc = gb_slot_record_write(loop->context, &served);
    if (rc < 0) {
        return gb_explain_fail(error, rc, "%s/SLOTS: %s", loop->context->dirs[0], strerror(-rc));
    }
    loop->backend->slots = &keeper->served;
    keeper->state = is_found && last.generation == served.generation ? CHECKING : CLEANING;
    gb_loop_arm(loop, &keeper->retry, 0);
    return GOBLIN_OK;
}

void gb_slot_keeper_reload(struct gb_slot_keeper *keeper)
{
    struct goblin_error error = {{0}};
    struct gb_slot_map *map = NULL;
    const struct gb_slot_record last = describe_served(keeper);
    int rc = load_map(&map, keeper->path, &error);
    rc = rc < 0 ? rc : check_order(keeper, map, &last, &error);
    if (rc < 0) {
        const struct gb_log_field fields[] = {GB_LOG_TEXT("error", error.text)};
        gb_log_event(keeper->loop->log, GOBLIN_LOG_ERROR, "slot_map_refused", fields, 1);
    } else if (map->generation > last.generation && keeper->state != STOPPED) {
        struct gb_slot_map *old = keeper->map;
        const bool is_idle = atomic_exchange(&keeper->state, CLEANING) == CLEAN;
        (void)pthread_mutex_lock(&keeper->lock);
        keeper->map = map;
        keeper->own = find_own(keeper, map);
        keep_slots(keeper, &last);
        (void)pthread_mutex_unlock(&keeper->lock);
        map = old;
        if (is_idle) {
            begin_cleaning(keeper);
        }
    }
    free(map);
}

/* ---- lifecycle ------------------------------------------------------------------------------ */

int gb_slot_keeper_create(struct gb_slot_keeper **out, const char *path, struct goblin_error *error)
{
    struct gb_slot_keeper *keeper = calloc(1, sizeof(*keeper));
    const int rc = keeper != NULL ? load_map(&keeper->map, path, error)
                                  : gb_explain_fail(error, -ENOMEM, "%s", strerror(ENOMEM));
    if (keeper == NULL || rc < 0) {
        free(keeper);
        return rc;
    }
    keeper->path = path;
    keeper->retry.fire = on_retry;
    (void)pthread_mutex_init(&keeper->lock, NULL);
    *out = keeper;
    return GOBLIN_OK;
}

void gb_slot_keeper_stop(struct gb_slot_keeper *keeper)
{
    keeper->state = STOPPED;
    if (keeper->loop != NULL) {
        gb_wheel_drop(&keeper->loop->wheel, &keeper->retry);
    }
}

void gb_slot_keeper_destroy(struct gb_slot_keeper *keeper)
{
    if (keeper != NULL) {
        (void)pthread_mutex_destroy(&keeper->lock);
        free(keeper->map);
        free(keeper);
    }
}

const struct gb_slot_map *gb_slot_keeper_lock(struct gb_slot_keeper *keeper, unsigned *own)
{
    (void)pthread_mutex_lock(&keeper->lock);
    *own = keeper->own;
    return keeper->map;
}

void gb_slot_keeper_unlock(struct gb_slot_keeper *keeper)
{
    (void)pthread_mutex_unlock(&keeper->lock);
}

bool gb_slot_keeper_is_cleaning(const struct gb_slot_keeper *keeper)
{
    return keeper->state == CLEANING;
}
