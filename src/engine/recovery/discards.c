/* Collects the records that recovery discards, and reports those that expose an older value. */
#include "engine/recovery/discards.h"

#include <stdlib.h>
#include <string.h>

#include "engine/gc/relocate.h"

#define LINES_MAX 10u /* log lines of each kind for one open */

struct gb_discards {
    struct gb_discards *next;
    uint32_t slot;
    struct gb_discard discard;
    unsigned char key[];
};

int gb_discards_add(struct gb_discards **list, const struct gb_segment *segment,
                    const struct gb_discard *discard)
{
    size_t key_len = discard->entry.record.key_len;
    struct gb_discards *added = malloc(sizeof(*added) + key_len);
    if (added == NULL) {
        return -ENOMEM;
    }
    added->next = *list;
    added->slot = segment->slot;
    added->discard = *discard;
    memcpy(added->key, discard->entry.key, key_len);
    added->discard.entry.key = added->key;
    *list = added;
    return 0;
}

bool gb_discards_reverts_value(struct goblin *store, const struct gb_discard *discard)
{
    const struct gb_record *record = &discard->entry.record;
    if (record->type == GB_RECORD_SUMMARY || record->type == GB_RECORD_EXTENT) {
        return false;
    }
    struct gb_lookup lookup;
    const struct gb_item *item =
        gb_catalog_lock(store, discard->entry.key, record->key_len, &lookup);
    /* If the key is absent, the record matters only if damage may have changed its key. If the key
     * has an older object, the record matters unless it is a copy of that object made by the
     * cleaner, which has the version of its original. */
    bool reverts = item == NULL ? !discard->verified && !discard->torn
                                : atomic_load(&item->sequence) < record->sequence &&
                                      (record->type != GB_RECORD_PUT ||
                                       atomic_load(&item->version) != record->version);
    gb_catalog_unlock(&lookup);
    return reverts;
}

/* Returns whether store mode may have lost a key: the value is damaged rather than torn, and its
 * key is now absent. */
static bool may_be_lost(struct goblin *store, const struct gb_discard *discard)
{
    const struct gb_record *record = &discard->entry.record;
    struct goblin_info info;
    return store->options.mode != GOBLIN_MODE_CACHE && record->type == GB_RECORD_PUT &&
           discard->verified && !discard->torn &&
           goblin_stat(store, (struct goblin_slice){discard->entry.key, record->key_len}, &info) ==
               GOBLIN_MISS;
}

void gb_discards_report(struct goblin *store, const struct gb_discards *list)
{
    uint64_t count = 0;
    uint64_t lost = 0;
    for (; list != NULL; list = list->next) {
        const struct gb_discard *discard = &list->discard;
        bool reverts = gb_discards_reverts_value(store, discard);
        const struct gb_segment *segment = &store->segments.table[list->slot];
        bool torn = gb_discard_may_be_torn(discard, gb_store_drive(store, segment));
        const char *kind = torn ? "torn or damaged" : "damaged";
        /* A torn record is not damage: a crash can tear a write that was never acknowledged. */
        if (reverts && !torn) {
            gb_counters_add_shared(&store->counters, GB_COUNT_damage_at_open, 1);
        }
        if (reverts) {
            count++;
            if (count <= LINES_MAX) {
                gb_store_log(
                    store, GOBLIN_LOG_WARN,
                    "segment %u, offset %llu: a %s record is discarded, so an older value of "
                    "its key %s served; goblin check lists such keys",
                    list->slot, (unsigned long long)discard->entry.place, kind,
                    discard->verified ? "is" : "may be");
            }
        } else if (may_be_lost(store, discard)) {
            lost++;
            if (lost <= LINES_MAX) {
                gb_store_log(store, GOBLIN_LOG_WARN,
                             "segment %u, offset %llu: a %s value is discarded: its key is "
                             "lost, unless it had been deleted or was never synced",
                             list->slot, (unsigned long long)discard->entry.place, kind);
            }
        }
    }
    if (count > LINES_MAX) {
        gb_store_log(store, GOBLIN_LOG_WARN, "%llu times in all, a record is discarded",
                     (unsigned long long)count);
    }
    gb_counters_add_shared(&store->counters, GB_COUNT_values_reverted, count);
}

/* Appends the key's object again if it is older than `entry`. Returns whether it did. */
static bool supersede(struct goblin *store, const struct gb_entry *entry)
{
    const struct goblin_slice key = {entry->key, entry->record.key_len};
    unsigned char buffer[GB_PACKED_MAX];
    struct gb_mover mover = {.store = store, .purpose = GB_MOVE_PAST_WATERMARK, .buffer = buffer};
    struct gb_lookup lookup;
    const struct gb_item *item = gb_catalog_lock(store, key.data, key.len, &lookup);
    if (item != NULL && atomic_load(&item->sequence) < entry->record.sequence) {
        mover.sequence = atomic_load(&item->sequence);
        mover.segment = gb_segment_at(&store->segments, atomic_load(&item->place));
    }
    gb_catalog_unlock(&lookup);
    if (mover.segment != NULL &&
        gb_segment_reader_open_narrow(&mover.payloads, &store->segments, mover.segment) == 0) {
        (void)gb_relocate_object(&mover, key);
        gb_segment_reader_close(&mover.payloads);
    }
    return mover.moved_bytes > 0;
}

void gb_discards_persist(struct goblin *store, const struct gb_discards *list)
{
    bool appended = false;
    for (; list != NULL && store->options.mode == GOBLIN_MODE_CACHE; list = list->next) {
        const struct gb_entry *entry = &list->discard.entry;
        if (list->discard.verified && entry->record.extent_count > 0 &&
            entry->record.expires_ms != 0) {
            if (supersede(store, entry)) {
                appended = true;
            }
        }
    }
    int rc = appended ? goblin_sync(store) : 0;
    if (rc < 0) {
        gb_store_log(store, GOBLIN_LOG_WARN,
                     "recording that values have reverted failed (%s): another crash may drop them",
                     goblin_strerror(rc));
    }
}

void gb_discards_free(struct gb_discards *list)
{
    while (list != NULL) {
        struct gb_discards *next = list->next;
        free(list);
        list = next;
    }
}
