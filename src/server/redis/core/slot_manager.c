/*
 * Applies a *slot map*, at the start of the server and at each reload. Redis Cluster hashes each
 * key to one of 16,384 *slots*, and the map is a file that divides them among independent caches.
 * Its *generation* rises with each change.
 *
 * The server *owns* the slots that the map gives it, but *serves* only those whose stored keys are
 * known to be current. A slot that it gains may still have stale keys from an earlier time. So a
 * background job *cleans* the store in three stages:
 * - It writes the served slots to the *record*, the file SLOTS (slot_record.h).
 * - It deletes all keys outside those slots, and makes the deletions durable.
 * - It writes all owned slots to the record, and they are served from then on.
 *
 * For example, a server with slots A and B gets a map with B and C. It records B, deletes the keys
 * of A and C, and then records and serves B and C. If it is killed in between, the record has only
 * B, so the next start trusts only B and cleans again.
 *
 * Threads: the first event loop, and a worker thread for run_cleaning. slot_manager.h describes the
 * interface.
 */
#include "server/redis/core/slot_manager.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/explain.h"
#include "base/macros.h"
#include "base/modes.h"
#include "server/backend/backend_local.h"
#include "server/redis/core/slot_record.h"

#define STEP_KEYS 20000u /* visited by one step of a cleaning */
#define RETRY_MS  5000   /* after an error of the drive */

/* One cleaning, from the served slots `before` to the owned slots `after`. Each of its steps is a
 * job of its own, so that other walks and scripts can run in between. */
struct cleaning {
    struct gb_job job;
    struct gb_slot_record before;
    struct gb_slot_record after;
    uint64_t cursor; /* of goblin_iterate; 0 at the start */
    int result;      /* GB_PENDING: more steps follow */
};

struct gb_slot_manager {
    const char *path;
    const char *const *addresses;
    struct gb_loop *loop;
    struct gb_served_slots served;
    pthread_mutex_t lock; /* guards the next two members, which only the loop changes */
    struct gb_slot_map *map;
    unsigned own; /* this server's position in the map plus one; 0: it is not listed */
    /* CHECKING is a cleaning after a restart with an unchanged map, which expects no stale key. */
    _Atomic enum { CLEAN, CHECKING, CLEANING, STOPPED } state;
    struct cleaning cleaning;
    struct gb_deadline retry;
};

static int load_map(struct gb_slot_map **out, const char *path, struct goblin_error *error)
{
    struct gb_slot_map *map = calloc(1, sizeof(*map));
    if (map == NULL) {
        gb_explain_set(error, "%s: %s", path, strerror(ENOMEM));
        return -ENOMEM;
    }
    const int rc = gb_slots_load(map, path, error);
    if (rc < 0) {
        free(map);
        return rc;
    }
    *out = map;
    return GOBLIN_OK;
}

/* Returns the record that lists all owned slots. */
static struct gb_slot_record describe_map(const struct gb_slot_manager *manager)
{
    struct gb_slot_record record = {manager->map->generation, gb_slots_hash(manager->map), {}};
    for (unsigned slot = 0; slot < GB_SLOTS; slot++) {
        if (manager->map->owners[slot] == manager->own) {
            record.kept[slot / 64] |= UINT64_C(1) << slot % 64;
        }
    }
    return record;
}

/* Returns the record that lists the slots which are served now. */
static struct gb_slot_record describe_served(const struct gb_slot_manager *manager)
{
    struct gb_slot_record record = describe_map(manager);
    for (unsigned i = 0; i < GB_SLOTS_WORDS; i++) {
        GB_ASSERT((manager->served.words[i] & ~record.kept[i]) == 0);
        record.kept[i] = manager->served.words[i];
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
    struct gb_slot_manager *manager = arg;
    if (gb_served_slots_has(&manager->served, key)) {
        return 0;
    }
    const struct goblin_put_options options = {.durability = GOBLIN_DURABILITY_NONE};
    const int rc = goblin_delete(manager->loop->store, key, &options);
    return rc < 0 ? rc : 0;
}

/* Deletes the next keys outside the served slots, or clears the whole store if no slot is served.
 * Returns GB_PENDING if more steps are needed. */
static int remove_keys(struct gb_slot_manager *manager)
{
    struct cleaning *cleaning = &manager->cleaning;
    struct goblin *store = manager->loop->store;
    if (count_slots(&cleaning->before) == 0) {
        return gb_local_clear(gb_local_of(manager->loop->backend), 0);
    }
    int rc = goblin_iterate(store, &cleaning->cursor, STEP_KEYS, remove_foreign, manager);
    if (rc >= 0 && cleaning->cursor != 0) {
        return GB_PENDING;
    }
    if (rc >= 0) {
        rc = goblin_sync(store);
    }
    /* The walk misses keys that have been evicted, and a recovery from an older checkpoint (a saved
     * copy of the index) could bring them back. So a gained slot needs a new checkpoint. */
    const bool gains = count_slots(&cleaning->after) > count_slots(&cleaning->before);
    if (rc >= 0 && gains) {
        return goblin_checkpoint(store);
    }
    return rc;
}

static void run_cleaning(struct gb_job *job)
{
    struct gb_slot_manager *manager = GB_CONTAINER_OF(job, struct gb_slot_manager, cleaning.job);
    struct cleaning *cleaning = &manager->cleaning;
    const struct gb_context *context = manager->loop->context;
    int rc = 0;
    if (cleaning->cursor == 0) {
        rc = gb_slot_record_write(context, &cleaning->before);
    }
    if (rc >= 0) {
        rc = remove_keys(manager);
    }
    if (rc >= 0 && rc != GB_PENDING) {
        rc = gb_slot_record_write(context, &cleaning->after);
    }
    cleaning->result = rc;
}

static void end_cleaning(struct gb_job *job);

static void begin_cleaning(struct gb_slot_manager *manager)
{
    manager->cleaning =
        (struct cleaning){.job = {.kind = GB_JOB_WALK, .run = run_cleaning, .done = end_cleaning},
                          .before = describe_served(manager),
                          .after = describe_map(manager)};
    gb_work_submit(manager->loop->work, manager->loop, &manager->cleaning.job);
}

static void on_retry(struct gb_deadline *retry)
{
    begin_cleaning(GB_CONTAINER_OF(retry, struct gb_slot_manager, retry));
}

static void end_cleaning(struct gb_job *job)
{
    struct gb_slot_manager *manager = GB_CONTAINER_OF(job, struct gb_slot_manager, cleaning.job);
    const struct cleaning *cleaning = &manager->cleaning;
    struct gb_loop *loop = manager->loop;
    if (manager->state == STOPPED) {
        return;
    }
    if (cleaning->result < 0) {
        const struct gb_log_field error[] = {
            GB_LOG_TEXT("error", goblin_strerror(cleaning->result))};
        gb_log_event(loop->log, GOBLIN_LOG_ERROR, "slots_not_cleaned", error, 1);
        gb_loop_arm(loop, &manager->retry, loop->now_ms + RETRY_MS);
    } else if (cleaning->after.generation != manager->map->generation) {
        begin_cleaning(manager);
    } else if (cleaning->result == GB_PENDING) {
        gb_work_submit(loop->work, loop, job);
    } else {
        for (unsigned i = 0; i < GB_SLOTS_WORDS; i++) {
            manager->served.words[i] = cleaning->after.kept[i];
        }
        manager->state = CLEAN;
        const struct gb_log_field fields[] = {
            GB_LOG_NUMBER("generation", cleaning->after.generation),
            GB_LOG_NUMBER("slots", count_slots(&cleaning->after)),
            GB_LOG_NUMBER("kept", count_slots(&cleaning->before))};
        gb_log_event(loop->log, GOBLIN_LOG_INFO, "slots_served", fields, GB_ARRAY_LEN(fields));
    }
}

/* ---- maps ----------------------------------------------------------------------------------- */

/* Refuses a map that is older than the last one, or that has changed without a new generation. */
static int check_order(const struct gb_slot_manager *manager, const struct gb_slot_map *map,
                       const struct gb_slot_record *last, struct goblin_error *error)
{
    if (map->generation > last->generation ||
        (map->generation == last->generation && gb_slots_hash(map) == last->hash)) {
        return GOBLIN_OK;
    }
    return gb_explain_option(error,
                             "%s: generation %" PRIu64 " %s the server's last map; a new one needs "
                             "generation %" PRIu64,
                             manager->path, map->generation,
                             map->generation < last->generation ? "is older than" : "differs from",
                             last->generation + 1);
}

static unsigned find_own(const struct gb_slot_manager *manager, const struct gb_slot_map *map)
{
    unsigned own = 0;
    for (const char *const *address = manager->addresses; own == 0 && *address != NULL; address++) {
        own = gb_slots_find_server(map, *address);
    }
    return own;
}

/* Serves the owned slots whose keys are current according to `last`. After a skipped generation
 * there are none, because the missed map may have given any slot to another server. */
static void keep_slots(struct gb_slot_manager *manager, const struct gb_slot_record *last)
{
    const struct gb_slot_record owned = describe_map(manager);
    const bool has_skipped = owned.generation > last->generation + 1;
    for (unsigned i = 0; i < GB_SLOTS_WORDS; i++) {
        manager->served.words[i] = has_skipped ? 0 : last->kept[i] & owned.kept[i];
    }
    manager->served.generation = owned.generation;
    const struct gb_log_field fields[] = {GB_LOG_TEXT("file", manager->path),
                                          GB_LOG_TEXT("address", manager->addresses[0])};
    if (manager->own == 0) {
        gb_log_event(manager->loop->log, GOBLIN_LOG_WARN, "not_in_slot_map", fields, 2);
    } else if (has_skipped) {
        gb_log_event(manager->loop->log, GOBLIN_LOG_WARN, "slot_map_skipped", fields, 1);
    }
}

/* Refuses to start if the map lacks this server, and the cache would lose its keys. Unless the map
 * has changed, the server was then probably given a wrong address. */
static int check_listed(const struct gb_slot_manager *manager, const struct gb_slot_record *last,
                        bool has_objects, struct goblin_error *error)
{
    const bool had_slots = last->generation == 0 ? has_objects
                                                 : last->generation == manager->map->generation &&
                                                       count_slots(last) > 0;
    if (manager->own != 0 || !had_slots) {
        return GOBLIN_OK;
    }
    return gb_explain_option(error,
                             "%s has no line for %s, so the cache would lose all its keys; "
                             "check --redis-announce",
                             manager->path, manager->addresses[0]);
}

int gb_slot_manager_check(struct gb_slot_manager *manager, const struct gb_context *context,
                          const char *const *addresses, bool has_objects,
                          struct goblin_error *error)
{
    if (context->mode != GOBLIN_MODE_CACHE) {
        return gb_explain_option(error,
                                 "--redis-slots deletes keys, so it needs a cache; this store is "
                                 "in %s mode: run goblin resize --mode cache",
                                 gb_modes_name(context->mode));
    }
    manager->addresses = addresses;
    manager->own = find_own(manager, manager->map);
    const struct gb_slot_record last = gb_slot_record_read(context, &(bool){false});
    const int rc = check_order(manager, manager->map, &last, error);
    if (rc < 0) {
        return rc;
    }
    return check_listed(manager, &last, has_objects, error);
}

int gb_slot_manager_start(struct gb_slot_manager *manager, struct gb_loop *loop,
                          const char *const *addresses, struct goblin_error *error)
{
    struct goblin_stats stats;
    goblin_stats(loop->store, &stats);
    int rc = gb_slot_manager_check(manager, loop->context, addresses, stats.objects > 0, error);
    if (rc < 0) {
        return rc;
    }
    manager->loop = loop;
    bool is_found = false;
    struct gb_slot_record last = gb_slot_record_read(loop->context, &is_found);
    /* A store without a record has never run under a map, so the keys of its own slots count as
     * current. */
    last = is_found ? last : describe_map(manager);
    keep_slots(manager, &last);
    const struct gb_slot_record served = describe_served(manager);
    rc = gb_slot_record_write(loop->context, &served);
    if (rc < 0) {
        return gb_explain_fail(error, rc, "%s/SLOTS: %s", loop->context->dirs[0], strerror(-rc));
    }
    loop->backend->slots = &manager->served;
    manager->state = is_found && last.generation == served.generation ? CHECKING : CLEANING;
    gb_loop_arm(loop, &manager->retry, 0);
    return GOBLIN_OK;
}

void gb_slot_manager_reload(struct gb_slot_manager *manager)
{
    struct goblin_error error = {};
    struct gb_slot_map *map = NULL;
    const struct gb_slot_record last = describe_served(manager);
    int rc = load_map(&map, manager->path, &error);
    if (rc >= 0) {
        rc = check_order(manager, map, &last, &error);
    }
    if (rc < 0) {
        const struct gb_log_field fields[] = {GB_LOG_TEXT("error", error.text)};
        gb_log_event(manager->loop->log, GOBLIN_LOG_ERROR, "slot_map_refused", fields, 1);
    } else if (map->generation > last.generation && manager->state != STOPPED) {
        struct gb_slot_map *old = manager->map;
        const bool is_idle = atomic_exchange(&manager->state, CLEANING) == CLEAN;
        (void)pthread_mutex_lock(&manager->lock);
        manager->map = map;
        manager->own = find_own(manager, map);
        keep_slots(manager, &last);
        (void)pthread_mutex_unlock(&manager->lock);
        map = old;
        if (is_idle) {
            begin_cleaning(manager);
        }
    }
    free(map);
}

/* ---- lifecycle ------------------------------------------------------------------------------ */

int gb_slot_manager_create(struct gb_slot_manager **out, const char *path,
                           struct goblin_error *error)
{
    struct gb_slot_manager *manager = calloc(1, sizeof(*manager));
    if (manager == NULL) {
        return gb_explain_fail(error, -ENOMEM, "%s", strerror(ENOMEM));
    }
    const int rc = load_map(&manager->map, path, error);
    if (rc < 0) {
        free(manager);
        return rc;
    }
    manager->path = path;
    manager->retry.fire = on_retry;
    (void)pthread_mutex_init(&manager->lock, NULL);
    *out = manager;
    return GOBLIN_OK;
}

void gb_slot_manager_stop(struct gb_slot_manager *manager)
{
    manager->state = STOPPED;
    if (manager->loop != NULL) {
        gb_wheel_drop(&manager->loop->wheel, &manager->retry);
    }
}

void gb_slot_manager_destroy(struct gb_slot_manager *manager)
{
    if (manager != NULL) {
        (void)pthread_mutex_destroy(&manager->lock);
        free(manager->map);
        free(manager);
    }
}

const struct gb_slot_map *gb_slot_manager_lock(struct gb_slot_manager *manager, unsigned *own)
{
    (void)pthread_mutex_lock(&manager->lock);
    *own = manager->own;
    return manager->map;
}

void gb_slot_manager_unlock(struct gb_slot_manager *manager)
{
    (void)pthread_mutex_unlock(&manager->lock);
}

bool gb_slot_manager_is_cleaning(const struct gb_slot_manager *manager)
{
    return manager->state == CLEANING;
}
