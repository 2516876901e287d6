/* Links ordered changes to their predecessors: see order.h. batches_recover.c checks the links. */
#include "engine/log/order.h"

#include <errno.h>

#include "base/assert.h"
#include "base/pause.h"
#include "engine/log/batches.h"
#include "engine/log/pending.h"
#include "engine/log/write_through.h"

#define LOCK_TRIES 200u /* a few microseconds, about the time of an append */

/* Returns the predecessor of the next ordered change; 0 if it needs none. */
static uint64_t find_predecessor(const struct gb_batches *batches)
{
    const uint64_t last = atomic_load(&batches->last_ordered);
    return last > atomic_load(&batches->settled) ? last : 0;
}

int gb_order_prepare(struct goblin *store, bool nowait)
{
    const uint64_t predecessor = find_predecessor(&store->batches);
    const bool is_too_old =
        predecessor != 0 && atomic_load(&store->sequence) - predecessor > GB_DISTANCE_MAX / 2;
    if (!is_too_old && !gb_batches_overdue(store)) {
        return 0;
    }
    if (nowait) {
        return -EAGAIN;
    }
    return gb_batches_settle(store);
}

bool gb_order_lock(struct goblin *store, bool nowait)
{
    if (!nowait) {
        (void)pthread_mutex_lock(&store->batches.order_lock);
        return true;
    }
    for (unsigned i = 0; i < LOCK_TRIES; i++) {
        if (pthread_mutex_trylock(&store->batches.order_lock) == 0) {
            return true;
        }
        gb_pause();
    }
    return false;
}

void gb_order_unlock(struct goblin *store)
{
    (void)pthread_mutex_unlock(&store->batches.order_lock);
}

void gb_order_mark(struct goblin *store, struct gb_record *record, uint32_t members)
{
    GB_ASSERT_LOCKED(&store->batches.order_lock);
    const uint64_t predecessor = find_predecessor(&store->batches);
    GB_ASSERT(predecessor < record->link);
    struct gb_membership membership = {.members = members, .is_ordered = true};
    if (predecessor != 0) {
        /* The limit applies only if the predecessor could not be settled. A crash then undoes this
         * change, unless it has been settled by then. */
        membership.distance = (uint32_t)gb_min(record->link - predecessor, GB_DISTANCE_MAX);
    }
    gb_record_set_membership(record, membership);
}

void gb_order_advance(struct goblin *store, uint64_t batch)
{
    GB_ASSERT_LOCKED(&store->batches.order_lock);
    atomic_store(&store->batches.last_ordered, batch);
}

uint64_t gb_order_commit(struct gb_lane *lane, struct gb_append *append, uint64_t sequence,
                         enum goblin_durability durability)
{
    struct goblin *store = lane->store;
    append->record.link = sequence;
    gb_order_mark(store, &append->record, 1);
    const uint64_t serial = gb_lane_commit(lane, append, sequence);
    if (append->record.extent_count > 0) {
        atomic_store(&store->batches.last_stream, sequence);
    }
    gb_batches_appended(store, sequence, 1);
    gb_order_advance(store, sequence);
    if (gb_pending_is_required(store, gb_order_protection(store, durability))) {
        gb_pending_add(lane, append->key, append->record.key_len, sequence, append->nowait);
        if (gb_write_through_is_on(lane)) {
            gb_write_through_note_unprotected(lane);
        }
    }
    return serial;
}

int gb_order_finish(struct goblin *store, enum goblin_durability durability, bool nowait)
{
    if (gb_put_durability(store, durability) > GOBLIN_DURABILITY_NONE) {
        return gb_batches_make_durable(store, durability);
    }
    if (nowait && store->options.defer_listing) {
        return 0;
    }
    return goblin_list_changes(store, false);
}
