/* Restores a backup into a single store, by applying each effect that the parser delivers. */
#include "backup/restore.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <time.h>

#include <goblin/stats.h>

#include "base/bits.h"
#include "base/explain.h"

/* The margin between restored versions and new ones. The source kept running after its backup, and
 * clients may remember those later versions too. */
#define VERSION_MARGIN (UINT64_C(1) << 40)

bool gb_restore_is_internal_key(struct goblin_slice key)
{
    const size_t len = sizeof(GB_KV_INTERNAL_PREFIX) - 1;
    return key.len >= len && memcmp(key.data, GB_KV_INTERNAL_PREFIX, len) == 0;
}

/* Returns how many objects the store has evicted, dropped as unreadable or declined to write. */
static uint64_t count_dropped(struct goblin *store)
{
    struct goblin_stats stats;
    goblin_stats(store, &stats);
    return stats.left_disk + stats.left_ram + stats.left_bad + stats.admission_refused;
}

/* Makes the store number its later writes well above `version`. Ignores versions that are too high
 * for the store's own numbers to reach. */
static int skip_versions(struct gb_restore *restore, uint64_t version)
{
    if (version <= restore->skipped_version || version > UINT64_MAX - 2 * VERSION_MARGIN) {
        return 0;
    }
    int rc = goblin_skip_versions(restore->data.store, version + VERSION_MARGIN);
    restore->skipped_version = rc < 0 ? restore->skipped_version : version;
    return rc == -ERANGE ? 0 : rc;
}

/* Applies one effect of the backup, with its expiry converted to wall-clock time. Skips a cluster's
 * internal keys. */
static int on_effect(void *arg, const struct gb_effect *effect, struct goblin_error *error)
{
    struct gb_restore *restore = arg;
    const struct gb_backup_page *page = &restore->parser.page;
    if (!page->from_store && gb_restore_is_internal_key(effect->key)) {
        return 0;
    }
    if (restore->filter.takes != NULL && effect->key.len > 0 &&
        !restore->filter.takes(restore->filter.arg, effect->key)) {
        restore->filter.skipped++;
        return 0;
    }
    /* Durably mark the restore as unfinished before the first write. Later calls do no I/O. */
    int rc = restore->was_empty ? goblin_mark_restoring(restore->data.store, true) : 0;
    if (rc < 0) {
        return gb_explain_fail(error, rc, "marking the store: %s", goblin_strerror(rc));
    }
    rc = skip_versions(restore, page->state.version);
    if (rc >= 0) {
        rc = skip_versions(restore, effect->info.version);
    }
    struct gb_effect shifted = *effect;
    gb_effect_shift_expiry(&shifted.info, restore->parser.clock_offset_ms);
    if (rc >= 0) {
        rc = gb_data_apply_one(&restore->data, &shifted);
    }
    return rc >= 0 ? 0
                   : gb_explain_fail(error, rc, "storing an object of %" PRIu64 " bytes: %s",
                                     effect->info.size, goblin_strerror(rc));
}

/* Ends the iteration with -EEXIST at the first object that has not expired. */
static int stop_at_live_object(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    (void)key;
    return gb_effect_is_expired(info, *(const int64_t *)arg) ? 0 : -EEXIST;
}

int gb_restore_init(struct gb_restore *restore, struct goblin *store, bool overwrite,
                    struct goblin_error *error)
{
    *restore = (struct gb_restore){.data.store = store};
    if (store == NULL) {
        return 0;
    }
    restore->parser = (struct gb_backup_parser){.on_effect = on_effect, .arg = restore};
    restore->dropped_before = count_dropped(store);
    uint64_t cursor = 0;
    int64_t now_ms = (int64_t)time(NULL) * 1000;
    int rc = goblin_iterate(store, &cursor, 0, stop_at_live_object, &now_ms);
    restore->was_empty = rc >= 0;
    if (rc >= 0 || (rc == -EEXIST && overwrite)) {
        return 0;
    }
    return gb_explain_fail(error, rc, "%s",
                           rc == -EEXIST ? "the store is not empty" : goblin_strerror(rc));
}

int gb_restore_finish(struct gb_restore *restore, struct goblin_backup_result *result,
                      struct goblin_error *error)
{
    struct goblin *store = restore->data.store;
    int rc = gb_backup_parser_finish(&restore->parser, result, error);
    if (rc < 0 || store == NULL) {
        return rc;
    }
    rc = goblin_sync(store);
    if (rc < 0) {
        return gb_explain_fail(error, rc, "sync: %s", goblin_strerror(rc));
    }
    uint64_t dropped = count_dropped(store) - restore->dropped_before;
    if (dropped > 0) {
        struct goblin_stats stats;
        goblin_stats(store, &stats);
        const char *cause =
            stats.store_mode != 0 ? "the store evicted" : "the cache evicted or did not write";
        return gb_explain_fail(error, -ENOSPC, "%s %" PRIu64 " objects during the restore", cause,
                               dropped);
    }
    rc = goblin_mark_restoring(store, false);
    return rc < 0 ? gb_explain_fail(error, rc, "marking the store: %s", goblin_strerror(rc)) : 0;
}

void gb_restore_fini(struct gb_restore *restore)
{
    gb_data_fini(&restore->data);
    gb_backup_parser_fini(&restore->parser);
}
