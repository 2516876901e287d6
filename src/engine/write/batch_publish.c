/*
 * Makes the changes of a batch, an atomic group of puts and deletes, visible in the index. batch.c
 * calls this after it has appended the batch's records to the log.
 *
 * Each change is a *member* of the batch, and a put usually brings its new *item*, the object's
 * entry in the index. The hash table's buckets for all keys are locked together, so a reader sees
 * all of the changes or none. Inserting a new key can fail, so the new keys go in first, and are
 * removed again after an error. The replacements and deletes that follow cannot fail.
 *
 * A store may use the *packed index*, which keeps every key in a compact tree, and only some of
 * them also as items in the hash table. A put may then have no item, and a key that the hash table
 * lacks may still exist. The gb_catalog functions work with either kind of index.
 */
#include "base/assert.h"
#include "engine/core/catalog/catalog_inline.h"
#include "engine/log/batch_deletes.h"
#include "engine/write/batch_internal.h"

/* Returns the item that the member's key has in the hash table, or NULL. */
static struct gb_item *find_item(const struct gb_batch *batch, struct gb_batch_member *member)
{
    return gb_catalog_find_item_locked(batch->store, &member->locked, member->change->key);
}

/* Returns the position of the member's item in the store's memory, as the hash table holds it. */
static uint64_t place_in_ram(const struct gb_batch *batch, const struct gb_batch_member *member)
{
    return gb_arena_place(&batch->store->arena, member->item);
}

/* Inserts the keys that are not in the hash table yet, and removes them again on an error. This
 * comes first because it is the only step of publishing that can fail. No reader sees the keys
 * before the buckets are unlocked. */
static int insert_new_keys(struct gb_batch *batch)
{
    int rc = 0;
    uint32_t i = 0;
    for (; rc == 0 && i < batch->count; i++) {
        struct gb_batch_member *member = &batch->members[i];
        member->inserted = false;
        if (member->item != NULL && find_item(batch, member) == NULL) {
            rc = gb_index_insert_locked(&member->locked, place_in_ram(batch, member));
            member->inserted = rc == 0;
        }
    }
    for (; rc < 0 && i > 0; i--) {
        struct gb_batch_member *member = &batch->members[i - 1];
        if (member->inserted &&
            gb_index_find_place_locked(&member->locked, place_in_ram(batch, member))) {
            gb_index_remove_locked(&member->locked);
        }
    }
    return rc;
}

/* Fills in the item from the member's record. The item's `place` is the value's position on
 * disk. */
static void init_item(const struct gb_batch *batch, const struct gb_batch_member *member,
                      struct gb_item *item)
{
    const struct gb_record *record = &member->record;
    atomic_init(&item->place, member->place);
    atomic_init(&item->sequence, record->sequence);
    atomic_init(&item->accesses, 0);
    gb_item_init_state(item, record);
    gb_store_note_expiry(batch->store, record->expires_ms);
}

/* Returns whether the key had no object before the batch. */
static bool is_new_key(const struct gb_batch *batch, struct gb_batch_member *member)
{
    struct goblin *store = batch->store;
    if (store->packed == NULL) {
        return member->inserted;
    }
    struct gb_unpacked unpacked;
    if (member->inserted) {
        return gb_packed_find(store->packed, member->change->key, &unpacked) == NULL;
    }
    return gb_catalog_find_locked(store, &member->locked, member->change->key, &unpacked) == NULL;
}

/* Makes the new item the key's object, and updates the statistics of the key's *lane*, its append
 * stream in the log. */
static void publish_put(struct gb_batch *batch, struct gb_batch_member *member)
{
    struct goblin *store = batch->store;
    struct gb_item *item = member->item;
    struct gb_counters *counters = &member->lane->counters;
    struct gb_unpacked unpacked;
    /* A put without an item keeps nothing in RAM but its entry in the packed index. Build a
     * temporary item, from which the index makes that entry. */
    if (item == NULL) {
        item = gb_stub_unpack(&(struct gb_stub){.size = member->record.size}, member->change->key,
                              &unpacked);
        init_item(batch, member, item);
    }
    /* The eviction policy may give a new key an initial access count, its heat. */
    const uint8_t heat = gb_evict_heat_of_new_key(store, member->change->key, member->locked.hash);
    if (heat != 0 && is_new_key(batch, member)) {
        atomic_store_explicit(&item->accesses, heat, memory_order_relaxed);
    }
    gb_evict_note_put(&store->evictions, member->locked.hash,
                      gb_batch_key_len(member) + gb_batch_payload_len(member));
    int replaced = 0;
    if (member->inserted) {
        replaced = gb_catalog_adopt_locked(store, item);
    } else {
        (void)find_item(batch, member); /* other members may have moved its slot */
        replaced = gb_catalog_set_locked(store, &member->locked, item);
        GB_ASSERT(replaced >= 0); /* it inserts nothing into the hash table */
    }
    if (replaced > 0) {
        gb_counters_add(counters, GB_COUNT_left_overwritten, 1);
    }
    member->change->version = member->record.version;
    gb_counters_add(counters, GB_COUNT_puts, 1);
    gb_counters_add(counters, GB_COUNT_put_bytes, gb_batch_payload_len(member));
    gb_counters_add(counters, GB_COUNT_put_key_bytes, gb_batch_key_len(member));
}

/* Removes the key's object, if it has one. The lane remembers the delete, so that garbage
 * collection does not make it permanent while a crash could still undo the rest of the batch. */
static void publish_delete(struct gb_batch *batch, struct gb_batch_member *member)
{
    struct gb_unpacked unpacked;
    const struct gb_item *old =
        gb_catalog_find_locked(batch->store, &member->locked, member->change->key, &unpacked);
    if (old != NULL) {
        gb_store_forget_locked(batch->store, &member->locked, old);
        gb_batch_deletes_add(member->lane,
                             (struct gb_batch_delete){member->locked.hash, member->record.link});
        gb_counters_add(&member->lane->counters, GB_COUNT_deletes, 1);
        gb_counters_add(&member->lane->counters, GB_COUNT_left_deleted, 1);
    } else {
        gb_key_sample_delete_absent(&batch->store->evictions.sample, member->locked.hash);
    }
}

int gb_batch_publish(struct gb_batch *batch)
{
    struct gb_index *index = batch->store->index;
    for (uint32_t i = 0; i < batch->count; i++) {
        struct gb_batch_member *member = &batch->members[i];
        GB_DEV_ASSERT(!member->change->remove || member->item == NULL);
        batch->locks[i] = &member->locked;
        gb_index_prefetch_item(index, member->locked.hash);
        if (member->item != NULL) {
            init_item(batch, member, member->item);
        }
    }
    gb_index_lock_many(index, batch->locks, batch->count);
    int rc = insert_new_keys(batch);
    for (uint32_t i = 0; rc == 0 && i < batch->count; i++) {
        struct gb_batch_member *member = &batch->members[i];
        if (member->change->remove) {
            publish_delete(batch, member);
        } else {
            publish_put(batch, member);
        }
    }
    gb_index_unlock_many(batch->locks, batch->count);
    return rc;
}
