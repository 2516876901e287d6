/* The memory that a store is used to, and the mark that it is open. */
#include "engine/recovery/tenancy.h"

#include "engine/disk/config.h"
#include "engine/disk/drive.h"

void gb_tenancy_adopt(struct goblin *store, struct goblin_options *options)
{
    gb_state_read(store->drives, store->drive_count, &store->state);
    uint64_t last = store->state.memory_bytes;
    if (options->memory_bytes == 0) {
        bool exactly = options->maintenance && last != 0;
        options->memory_bytes = exactly ? last : gb_max(last, GB_MEMORY_DEFAULT);
    }
    bool fresh = gb_drives_epoch(store->drives, store->drive_count) == 0;
    store->keeps_keys = options->maintenance && (last == 0 ? !fresh : options->memory_bytes < last);
}

/* Of a store that may have had more, memory that only just holds its keys is no measure. */
static uint64_t memory_to_record(struct goblin *store)
{
    uint64_t last = store->state.memory_bytes;
    bool doubtful = store->keeps_keys && (last != 0 || gb_residency_is_crowded(store));
    return doubtful ? last : store->options.memory_bytes;
}

void gb_tenancy_begin(struct goblin *store)
{
    if (store->state.copied) {
        gb_store_log(store, GOBLIN_LOG_WARN,
                     "%s: the store was copied while it was open, so objects may be missing or out "
                     "of date; copy it with goblin backup instead, or accept it as it is with "
                     "goblin check --repair",
                     store->drives[0].dir);
    }
    if (store->options.read_only) {
        return;
    }
    uint64_t memory_bytes = memory_to_record(store);
    bool news = memory_bytes != store->state.memory_bytes || store->state.copied;
    store->state.memory_bytes = memory_bytes;
    int rc = gb_state_write(store->drives, store->drive_count, &store->state, true, news);
    if (rc < 0) {
        gb_store_log(store, GOBLIN_LOG_WARN,
                     "the file STATE cannot be written (%s): the memory limit is not recorded, and "
                     "a copy of the open store will not be recognised",
                     goblin_strerror(rc));
    }
}

void gb_tenancy_succeed(struct goblin *store, const struct goblin *old)
{
    store->state = old->state;
    store->keeps_keys = old->keeps_keys;
    (void)gb_state_write(store->drives, store->drive_count, &store->state, true, true);
}

void gb_tenancy_end(struct goblin *store)
{
    /* A mark that stays looks like a crash. */
    (void)gb_state_write(store->drives, store->drive_count, &store->state, false, false);
}
