/*
 * Keeps copies of hot objects in memory files. See http_hot.h.
 *
 * Problem: Copying a large value into the socket dominates the cost of serving it. sendfile avoids
 * the copy, but the socket then refers to the pages for an unknown time, and the store reuses its
 * own memory.
 *
 * Method: A value's version selects one slot of a small table, which counts its requests. Values
 * that share a slot compete: a request for another value subtracts one hit, and takes the slot when
 * no hits remain. With GB_HTTP_HOT_HITS in one period the value is copied to a memory file, and
 * then keeps its slot. The copy is dropped after a period with fewer hits, once no response uses
 * it.
 *
 * Invariants: A copy is never written again. It is used only if key, version and size all match.
 */
#include "server/http/object/http_hot.h"

#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/macros.h"
#include "base/rng.h"
#include "server/util/metrics.h"

/* ---- copies -------------------------------------------------------------------------------- */

struct copy_context {
    struct gb_http_hot *hot;
    struct gb_http_hot_slot *slot;
};

/* The reader's callback: makes the copy if this one chunk is the slot's entire value. */
static int copy_if_whole(void *arg, const struct goblin_chunk *chunk)
{
    const struct copy_context *context = arg;
    struct gb_http_hot_slot *slot = context->slot;
    if (chunk->info->version == slot->version && chunk->len == slot->size) {
        slot->copy = gb_http_copies_add(&context->hot->copies, context->hot->loop,
                                        (struct goblin_slice){chunk->data, chunk->len});
    }
    return GOBLIN_CHUNK_DONE;
}

static void drop_copy(struct gb_http_hot *hot, struct gb_http_hot_slot *slot)
{
    GB_ASSERT(slot->users == 0);
    gb_http_copies_drop(&hot->copies, hot->loop, &slot->copy);
    free(slot->key);
    slot->key = NULL;
}

/* Returns false unless the value is entirely in RAM, and the resources for its copy are spare. */
static bool make_copy(struct gb_http_hot *hot, struct gb_http_hot_slot *slot,
                      struct goblin_slice key)
{
    struct copy_context context = {hot, slot};
    struct goblin_request request = {
        .key = key,
        .flags = GOBLIN_GET_RESIDENT | GOBLIN_GET_QUIET,
        .on_chunk = copy_if_whole,
        .arg = &context,
    };
    slot->key = malloc(key.len);
    if (slot->key == NULL || goblin_submit(hot->loop->reader, &request) < 0 ||
        slot->copy.file == NULL) {
        drop_copy(hot, slot);
        return false;
    }
    memcpy(slot->key, key.data, key.len);
    slot->key_len = key.len;
    return true;
}

/* ---- counting requests ---------------------------------------------------------------------- */

static void begin_period(struct gb_http_hot *hot);

/* Drops the unused copies that had too few hits, and resets all counts. The timer keeps running
 * only while copies remain. */
static void end_period(struct gb_deadline *deadline)
{
    struct gb_http_hot *hot = GB_CONTAINER_OF(deadline, struct gb_http_hot, period);
    for (unsigned i = 0; i < GB_HTTP_HOT_SLOTS; i++) {
        struct gb_http_hot_slot *slot = &hot->slots[i];
        if (slot->hits < GB_HTTP_HOT_HITS && slot->users == 0) {
            drop_copy(hot, slot);
        }
        slot->hits = 0;
        if (slot->key != NULL) {
            begin_period(hot);
        }
    }
}

static void begin_period(struct gb_http_hot *hot)
{
    if (!gb_wheel_is_armed(&hot->period)) {
        hot->period.fire = end_period;
        gb_loop_arm(hot->loop, &hot->period, hot->loop->now_ms + GB_HTTP_HOT_PERIOD_MS);
    }
}

/* Returns whether the slot belongs to this value. Values written by one transaction share a
 * version, so a slot with a copy also compares the key. */
static bool slot_matches(const struct gb_http_hot_slot *slot, const struct gb_http_hot_value *value)
{
    return slot->version == value->version && slot->size == value->size &&
           (slot->key == NULL || (slot->key_len == value->key.len &&
                                  memcmp(slot->key, value->key.data, slot->key_len) == 0));
}

/* Counts a request, and returns the value's slot, or NULL if another value occupies it. An occupant
 * without a copy loses one hit, and is replaced once it has none. */
static struct gb_http_hot_slot *count_hit(struct gb_http_hot *hot,
                                          const struct gb_http_hot_value *value)
{
    struct gb_http_hot_slot *slot = &hot->slots[gb_rng_mix(value->version) % GB_HTTP_HOT_SLOTS];
    begin_period(hot);
    if (!slot_matches(slot, value)) {
        if (slot->key != NULL) {
            return NULL;
        }
        if (slot->hits > 0) {
            slot->hits--;
            return NULL;
        }
        slot->version = value->version;
        slot->size = value->size;
    }
    slot->hits++;
    return slot;
}

/* ---- responses ----------------------------------------------------------------------------- */

struct gb_http_hot_slot *gb_http_hot_acquire(struct gb_http_hot *hot,
                                             const struct gb_http_hot_value *value)
{
    struct gb_http_hot_slot *slot = NULL;
    if (value->size <= GB_HTTP_HOT_MAX_BYTES) {
        slot = count_hit(hot, value);
    }
    if (slot == NULL || (slot->key == NULL && slot->hits < GB_HTTP_HOT_HITS)) {
        return NULL;
    }
    if (slot->key == NULL && !make_copy(hot, slot, value->key)) {
        slot->hits = 0; /* do not retry on every request */
        return NULL;
    }
    slot->users++;
    gb_metrics_add(hot->loop->metrics, GB_METRICS_hot_sends, 1);
    return slot;
}

void gb_http_hot_release(struct gb_http_hot_slot **slot)
{
    if (*slot != NULL) {
        (*slot)->users--;
        *slot = NULL;
    }
}

void gb_http_hot_clear(struct gb_http_hot *hot)
{
    gb_wheel_drop(&hot->loop->wheel, &hot->period);
    for (unsigned i = 0; i < GB_HTTP_HOT_SLOTS; i++) {
        drop_copy(hot, &hot->slots[i]);
    }
}
