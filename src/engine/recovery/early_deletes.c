/* Applies deletes ahead of the replay. early_deletes.h describes the method. */
#include "engine/recovery/early_deletes.h"

#include "engine/core/catalog/catalog.h"
#include "engine/log/batches.h"
#include "engine/recovery/recover.h"
#include "engine/util/memory_shares.h"

#define TARGET_SHARE 8u  /* reading stops once 1/8 of the objects is gone */
#define OBJECT_BYTES 64u /* the estimated memory of an object, without its key */

struct early_delete_pass {
    struct goblin *store;
    unsigned lane; /* of the segment that is being read */
    struct gb_clears clears;
    uint64_t freed_bytes;
};

static int apply_if_delete(void *arg, const struct gb_entry *entry)
{
    struct early_delete_pass *pass = arg;
    struct goblin *store = pass->store;
    const struct gb_record *record = &entry->record;
    uint64_t before = gb_catalog_count(store);
    if (record->type == GB_RECORD_DELETE && gb_batches_verdict(store, record) != GB_VERDICT_VOID) {
        gb_recover_delete(store, entry);
        pass->freed_bytes += gb_catalog_count(store) < before ? record->key_len + OBJECT_BYTES : 0;
    } else if (record->type == GB_RECORD_CLEAR) {
        gb_clears_note(&pass->clears, store, pass->lane, record);
    }
    return 0;
}

int gb_remaining_log_read(struct goblin *store, const struct gb_segment *segment,
                          gb_segment_reader_fn visit, void *arg)
{
    struct gb_segment_reader reader;
    int rc = gb_segment_reader_open_narrow(&reader, &store->segments, segment);
    if (rc < 0) {
        return rc;
    }
    /* As in the replay, only records that are on the device count. */
    (void)store->io->ops->file_advise_away(segment->file);
    uint64_t used = 0;
    bool sealed = false;
    rc = gb_segment_reader_records(&reader, visit, arg, &used, &sealed);
    /* The replay decides whether the store may open with a bad block. */
    rc = reader.bad_block ? 0 : rc;
    gb_segment_reader_close(&reader);
    return rc;
}

static int read_segment(struct early_delete_pass *pass, const struct gb_segment *segment)
{
    struct goblin *store = pass->store;
    pass->lane = segment->lane;
    int rc = gb_remaining_log_read(store, segment, apply_if_delete, pass);
    uint64_t before = gb_catalog_count(store);
    (void)gb_clears_apply(&pass->clears, store);
    pass->freed_bytes += gb_catalog_count(store) < before ? store->budget.total : 0;
    return rc;
}

/* Returns the oldest segment of the remaining log, or NULL if it has none. */
static const struct gb_segment *find_oldest(const struct gb_segments *segments,
                                            struct gb_remaining_log log)
{
    const struct gb_segment *oldest = NULL;
    for (uint32_t i = 0; i < segments->count; i++) {
        const struct gb_segment *segment = &segments->table[i];
        if (segment->status == GB_SEGMENT_SEALED && !log.covered[i] &&
            segment->generation >= log.generation &&
            (oldest == NULL || segment->generation < oldest->generation)) {
            oldest = segment;
        }
    }
    return oldest;
}

int gb_early_deletes_apply(struct goblin *store, struct gb_remaining_log log)
{
    struct early_delete_pass pass = {.store = store};
    uint64_t count = gb_catalog_count(store);
    while (gb_catalog_count(store) >= count - count / TARGET_SHARE) {
        const struct gb_segment *segment = find_oldest(&store->segments, log);
        if (segment == NULL) {
            /* Without a minimum gain, an open that must fail could read the log once for every few
             * keys. The deleted keys may also have enlarged the hash table. */
            bool gained =
                pass.freed_bytes >= gb_memory_share(GB_MEMORY_DELETES_GAIN, store->budget.total) ||
                gb_index_shrink(store->index);
            gb_store_rebudget(store);
            return gained ? 0 : GB_RECOVER_KEYS_DO_NOT_FIT;
        }
        int rc = read_segment(&pass, segment);
        if (rc < 0) {
            return rc;
        }
        log.generation = segment->generation + 1;
    }
    return 0;
}
