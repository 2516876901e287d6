/*
 * Admission (see admission.h): the decision at a put, and the later write of RAM-only objects that
 * have been read.
 */
#include "engine/write/admission.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/parts.h"
#include "engine/core/catalog/catalog_inline.h"
#include "engine/core/memory/budget.h"
#include "engine/log/lane_internal.h"
#include "engine/util/rcu.h"
#include "engine/write/put.h"
#include "engine/write/write_budget.h"

#define BLOCK_SHARE 8u /* a RAM-only value takes at most 1/8 of an arena block */

int gb_admission_init(struct goblin *store)
{
    struct gb_admission *admission = &store->admission;
    (void)pthread_mutex_init(&admission->lock, NULL);
    admission->day_bytes = store->options.write_budget_day_bytes;
    admission->on_second_use = store->options.admit == GOBLIN_ADMIT_SECOND;
    if (admission->day_bytes == 0 && !admission->on_second_use) {
        return 0;
    }
    admission->ram_max =
        (uint32_t)gb_min(store->arena.block_bytes / BLOCK_SHARE, gb_lane_inline_max(store));
    gb_write_budget_init(store);
    /* Gets fill one queue of keys while the cleaner empties the other. */
    size_t queue_bytes = store->budget.plan.admission_queue_bytes;
    admission->requested.bytes = malloc(queue_bytes);
    admission->taken.bytes = malloc(queue_bytes);
    gb_budget_charge(store, GB_ACCOUNT_OTHER, 2 * queue_bytes);
    return admission->requested.bytes != NULL && admission->taken.bytes != NULL ? 0 : -ENOMEM;
}

void gb_admission_fini(struct goblin *store)
{
    free(store->admission.requested.bytes);
    free(store->admission.taken.bytes);
    (void)pthread_mutex_destroy(&store->admission.lock);
}

static bool has_owner(struct goblin *store, struct goblin_slice part)
{
    unsigned char buffer[GB_PARTS_KEY_BYTES];
    struct goblin_info info;
    return goblin_stat(store, gb_parts_owner(part, buffer), &info) == GOBLIN_OK;
}

/* Returns whether the key has a collection that is too large to be in RAM only. It need not have
 * parts yet. */
static bool has_large_collection(struct goblin *store, struct goblin_slice key)
{
    struct goblin_info info;
    return goblin_stat(store, key, &info) == GOBLIN_OK && (info.marks & GB_PARTS_MARKS) != 0 &&
           info.size > store->admission.ram_max;
}

/* Returns whether the value is written whatever admission would say. A large collection
 * (base/parts.h) must be written even to get smaller, and is lost if any part is in RAM only. */
static bool is_exempt(struct goblin *store, struct goblin_slice key,
                      const struct goblin_put_options *options)
{
    if (gb_put_durability(store, options->durability) > GOBLIN_DURABILITY_NONE ||
        gb_order_is_wanted(options)) {
        return true;
    }
    if (gb_parts_slot_of(key) >= 0) {
        return !gb_write_budget_is_spent(store) || has_owner(store, key);
    }
    return (options->marks & store->options.admitted_marks) != 0 ||
           gb_parts_slots(options->marks, options->flags) != 0 ||
           ((options->marks & GB_PARTS_MARKS) != 0 && has_large_collection(store, key));
}

int gb_admission_allow(struct goblin *store, struct goblin_slice key,
                       const struct goblin_put_options *options)
{
    if (!gb_write_budget_is_spent(store) || is_exempt(store, key, options)) {
        return 0;
    }
    gb_counters_add_shared(&store->counters, GB_COUNT_admission_rejected, 1);
    gb_key_sample_refuse(&store->evictions.sample, gb_index_hash(store->index, key.data, key.len));
    return -EDQUOT;
}

/* ---- puts ---------------------------------------------------------------------------------- */

/* Returns whether the key is on disk, or is RAM-only and has been read. */
static bool is_known(struct goblin *store, uint64_t hash, const void *key, size_t len)
{
    gb_rcu_read_lock();
    struct gb_glimpse lookup;
    struct gb_unpacked unpacked;
    const struct gb_item *item =
        gb_catalog_find(store, hash, (struct goblin_slice){key, len}, &lookup, &unpacked);
    bool known =
        item != NULL && atomic_load_explicit(&item->place, memory_order_relaxed) != GB_PLACE_RAM;
    gb_rcu_read_unlock();
    return known;
}

int gb_admission_publish(struct goblin *store, struct gb_publication *publication)
{
    GB_ASSERT_LOCKED(&publication->lane->lock);
    GB_DEV_ASSERT(publication->form == GB_FORM_DIRECT && publication->source_sequence == 0);
    const struct gb_admission *admission = &store->admission;
    const struct gb_append *append = &publication->append;
    const struct goblin_slice key = {append->key, append->record.key_len};
    if (admission->ram_max == 0 || is_exempt(store, key, publication->options)) {
        return gb_publish(store, publication);
    }
    if (publication->object_size > admission->ram_max || gb_parts_slot_of(key) >= 0) {
        int rc = gb_admission_allow(store, key, publication->options);
        if (rc < 0) {
            return rc;
        }
        return gb_publish(store, publication);
    }
    publication->ram_only =
        gb_write_budget_is_spent(store) ||
        (admission->on_second_use &&
         !is_known(store, publication->hash, append->key, append->record.key_len));
    if (publication->ram_only) {
        publication->resident_min = (uint32_t)publication->object_size;
    }
    int result = gb_publish(store, publication);
    if (publication->ram_only && result == GOBLIN_OK) {
        gb_counters_add(&publication->lane->counters, GB_COUNT_admission_refused, 1);
    }
    return result;
}

/* ---- gets ---------------------------------------------------------------------------------- */

void gb_admission_queue_write(struct goblin *store, struct gb_item *item)
{
    struct gb_admission *admission = &store->admission;
    uint64_t unqueued = GB_PLACE_RAM;
    const uint32_t len = gb_item_key_len(item);
    if (atomic_load_explicit(&item->place, memory_order_relaxed) != GB_PLACE_RAM ||
        pthread_mutex_trylock(&admission->lock) != 0) {
        return; /* queued already, or the lock is taken and the next get will try again */
    }
    struct gb_key_queue *queue = &admission->requested;
    bool queued =
        queue->len + sizeof(len) + len <= store->budget.plan.admission_queue_bytes &&
        atomic_compare_exchange_strong_explicit(&item->place, &unqueued, GB_PLACE_RAM_READ,
                                                memory_order_relaxed, memory_order_relaxed);
    if (queued) {
        memcpy(queue->bytes + queue->len, &len, sizeof(len));
        memcpy(queue->bytes + queue->len + sizeof(len), gb_item_key(item), len);
        queue->len += sizeof(len) + len;
    }
    bool half_full = queue->len > store->budget.plan.admission_queue_bytes / 2;
    (void)pthread_mutex_unlock(&admission->lock);
    if (queued && half_full) {
        gb_store_wake(store, GB_CLEANER);
    }
}

/* ---- writing RAM-only objects --------------------------------------------------------------- */

/* A copy of a RAM-only object, to be written to the log. */
struct admission_copy {
    struct gb_record record;
    uint64_t sequence;
    unsigned char *payload;
};

/* Copies the key's object. Returns 1, and the caller frees copy->payload; 0 if the object is
 * absent, expired or already on disk; or -ENOMEM. */
static int copy_out(struct goblin *store, uint64_t hash, struct goblin_slice key,
                    struct admission_copy *copy)
{
    int rc = 0;
    gb_rcu_read_lock();
    struct gb_glimpse lookup;
    struct gb_unpacked unpacked;
    const struct gb_item *item = gb_catalog_find(store, hash, key, &lookup, &unpacked);
    if (item != NULL && gb_item_ram_only(item)) {
        uint64_t packed = gb_item_expiry_meta(item);
        uint64_t size = gb_item_size(item);
        copy->sequence = atomic_load_explicit(&item->sequence, memory_order_relaxed);
        copy->record = (struct gb_record){
            .type = GB_RECORD_PUT,
            .key_len = (uint16_t)key.len,
            .meta_len = (uint16_t)gb_meta_len_of(packed),
            .size = size,
        };
        /* One more byte, because malloc(0) may return NULL. */
        copy->payload = malloc(size + 1);
        rc = copy->payload != NULL ? 1 : -ENOMEM;
        if (rc == 1) {
            memcpy(copy->payload, gb_item_bytes(item), size);
        }
        if (rc == 1 && gb_store_expired(store, gb_expiry_of(packed))) {
            free(copy->payload);
            rc = 0;
        }
    }
    gb_rcu_read_unlock();
    return rc;
}

/* Writes the key's object to the log if it is still RAM-only. `priority` is the priority of the
 * append: how many of the last free segments it may use. Returns 0 or an error. */
static int write_object(struct goblin *store, struct goblin_slice key, enum gb_priority priority)
{
    static const struct goblin_put_options unconditional;
    uint64_t hash = gb_index_hash(store->index, key.data, key.len);
    struct admission_copy copy;
    int rc = copy_out(store, hash, key, &copy);
    if (rc <= 0) {
        return rc;
    }
    /* Publish as a relocation: that takes over the item's current metadata, and succeeds only if
     * the object has not been replaced. */
    struct gb_publication publication = {
        .lane = gb_store_lane(store, key.data, key.len),
        .hash = hash,
        .append = {.record = copy.record,
                   .key = key.data,
                   .parts = {copy.payload},
                   .part_len = {copy.record.size},
                   .priority = priority},
        .options = &unconditional,
        .form = GB_FORM_DIRECT,
        .object_size = copy.record.size,
        .resident_parts = {copy.payload},
        .resident_len = {copy.record.size},
        .resident_min = (uint32_t)copy.record.size,
        .source_sequence = copy.sequence,
    };
    gb_lane_lock(publication.lane);
    rc = gb_publish(store, &publication);
    gb_lane_unlock(publication.lane);
    free(copy.payload);
    if (rc == GOBLIN_OK) {
        gb_counters_add_shared(&store->counters, GB_COUNT_admission_written, 1);
    }
    return rc < 0 ? rc : 0;
}

int gb_admission_write(struct goblin *store, struct goblin_slice key)
{
    return write_object(store, key, GB_PRIORITY_PLAIN);
}

/* Marks an object that could not be written as not queued, so that the next get queues it again. */
static void mark_unqueued(struct goblin *store, struct goblin_slice key)
{
    struct gb_lookup lookup;
    struct gb_item *item = gb_catalog_lock(store, key.data, key.len, &lookup);
    if (item != NULL && gb_item_ram_only(item)) {
        atomic_store_explicit(&item->place, GB_PLACE_RAM, memory_order_relaxed);
    }
    gb_catalog_unlock(&lookup);
}

/* Swaps the queue that gets have filled with the cleaner's finished one. */
static void swap_queues(struct gb_admission *admission)
{
    GB_DEV_ASSERT(admission->taken_at == admission->taken.len);
    (void)pthread_mutex_lock(&admission->lock);
    struct gb_key_queue empty = {.bytes = admission->taken.bytes};
    admission->taken = admission->requested;
    admission->requested = empty;
    (void)pthread_mutex_unlock(&admission->lock);
    admission->taken_at = 0;
}

void gb_admission_tick(struct goblin *store)
{
    struct gb_admission *admission = &store->admission;
    if (admission->ram_max == 0) {
        return;
    }
    if (admission->taken_at == admission->taken.len) {
        swap_queues(admission);
    }
    uint32_t reserve = gb_lane_reserved_segments(store, GB_PRIORITY_PLAIN);
    while (admission->taken_at < admission->taken.len && !gb_write_budget_is_spent(store) &&
           gb_segments_free_count(&store->segments) > reserve) {
        const unsigned char *at = admission->taken.bytes + admission->taken_at;
        uint32_t len = 0;
        memcpy(&len, at, sizeof(len));
        const struct goblin_slice key = {at + sizeof(len), len};
        admission->taken_at += sizeof(len) + len;
        GB_DEV_ASSERT(admission->taken_at <= admission->taken.len);
        /* Append with the priority of a delete, which may use reserved segments. A plain append
         * would wait for space, which only the cleaner itself can free. */
        if (write_object(store, key, GB_PRIORITY_DELETE) < 0) {
            mark_unqueued(store, key);
            return;
        }
    }
}
