/*
 * Keeps the keys that need repair in a packed byte array, which is searched linearly: see
 * repair_queue.h.
 */
#include "cluster/store/repair_queue.h"

#include <errno.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/codec.h"
#include "proto/kv/kv.h"

#define HEADER_BYTES 4u
#define ERRNO_MAX    255

/* ---- items, identified by their offset; the offset queue->len means "none" ------------------ */

static struct goblin_slice key_at(const struct gb_repair_queue *queue, size_t at)
{
    return (struct goblin_slice){queue->bytes + at + HEADER_BYTES,
                                 gb_load_le16(queue->bytes + at + 2)};
}

static size_t next_at(const struct gb_repair_queue *queue, size_t at)
{
    return at + HEADER_BYTES + key_at(queue, at).len;
}

static size_t find_key_locked(const struct gb_repair_queue *queue, struct goblin_slice key)
{
    GB_ASSERT_LOCKED(&queue->lock);
    size_t at = 0;
    while (at < queue->len && !gb_codec_equal(key_at(queue, at), key)) {
        at = next_at(queue, at);
    }
    return at;
}

static size_t find_oldest_locked(const struct gb_repair_queue *queue, unsigned states)
{
    GB_ASSERT_LOCKED(&queue->lock);
    size_t at = 0;
    while (at < queue->len && (states >> queue->bytes[at] & 1) == 0) {
        at = next_at(queue, at);
    }
    return at;
}

static bool is_waiting(unsigned state)
{
    return state == GB_REPAIR_UNREADABLE || state == GB_REPAIR_FAILED;
}

/* Removes the item at offset `at`. Returns false if there is none. */
static bool remove_locked(struct gb_repair_queue *queue, size_t at)
{
    GB_ASSERT_LOCKED(&queue->lock);
    GB_DEV_ASSERT(at <= queue->len);
    if (at == queue->len) {
        return false;
    }
    size_t next = next_at(queue, at);
    if (queue->bytes[at] != GB_REPAIR_UNREADABLE) {
        queue->damaged--;
    }
    if (is_waiting(queue->bytes[at])) {
        queue->waiting--;
    }
    if (queue->bytes[at] == GB_REPAIR_NEW) {
        queue->fresh--;
    }
    memmove(queue->bytes + at, queue->bytes + next, queue->len - next);
    queue->len -= next - at;
    GB_DEV_ASSERT(queue->fresh <= queue->damaged);
    GB_DEV_ASSERT(queue->len > 0 || (queue->damaged == 0 && queue->waiting == 0));
    return true;
}

/* Appends an item. If the queue is full, a GB_REPAIR_NEW item evicts the oldest items in other
 * states. An item that still does not fit is dropped. */
static void append_locked(struct gb_repair_queue *queue, struct goblin_slice key,
                          enum gb_repair_state state, uint8_t failures)
{
    GB_ASSERT_LOCKED(&queue->lock);
    while (queue->len + HEADER_BYTES + key.len > sizeof(queue->bytes)) {
        if (state != GB_REPAIR_NEW ||
            !remove_locked(queue, find_oldest_locked(queue, ~(1u << GB_REPAIR_NEW)))) {
            return;
        }
    }
    unsigned char *item = queue->bytes + queue->len;
    item[0] = (unsigned char)state;
    item[1] = failures;
    gb_store_le16(item + 2, (uint16_t)key.len);
    memcpy(item + HEADER_BYTES, key.data, key.len);
    queue->len += HEADER_BYTES + key.len;
    if (state != GB_REPAIR_UNREADABLE) {
        queue->damaged++;
    }
    if (is_waiting(state)) {
        queue->waiting++;
    }
    if (state == GB_REPAIR_NEW) {
        queue->fresh++;
    }
}

/* ---- called by readers ---------------------------------------------------------------------- */

/* Adds the key in `state`, unless it is queued in that state or a higher one. Returns the higher of
 * the two states. */
static enum gb_repair_state raise_state(struct gb_repair_queue *queue, struct goblin_slice key,
                                        enum gb_repair_state state)
{
    (void)pthread_mutex_lock(&queue->lock);
    size_t at = find_key_locked(queue, key);
    if (at < queue->len && queue->bytes[at] >= state) {
        state = (enum gb_repair_state)queue->bytes[at];
    } else {
        (void)remove_locked(queue, at);
        append_locked(queue, key, state, 0);
    }
    (void)pthread_mutex_unlock(&queue->lock);
    return state;
}

void gb_repair_queue_add_damaged(void *arg, const void *key, size_t key_len)
{
    (void)raise_state(arg, (struct goblin_slice){key, key_len}, GB_REPAIR_NEW);
}

/* A device's errno must not reach the client, which would take -ENOSPC for an exhausted quota. */
int gb_repair_queue_report(struct gb_repair_queue *queue, struct goblin_slice key, int result)
{
    if (result == GOBLIN_ECORRUPT) {
        return raise_state(queue, key, GB_REPAIR_NEW) == GB_REPAIR_LOST ? result
                                                                        : GB_KV_EUNAVAILABLE;
    }
    if (result == -EIO && raise_state(queue, key, GB_REPAIR_UNREADABLE) == GB_REPAIR_LOST) {
        return GOBLIN_ECORRUPT;
    }
    bool is_device_error = result < 0 && result >= -ERRNO_MAX && result != -ECANCELED;
    return is_device_error ? GB_KV_EREAD : result;
}

/* ---- called by the node --------------------------------------------------------------------- */

bool gb_repair_queue_peek(struct gb_repair_queue *queue, unsigned states,
                          struct gb_repair_item *item)
{
    (void)pthread_mutex_lock(&queue->lock);
    size_t at = find_oldest_locked(queue, states);
    bool found = at < queue->len;
    if (found) {
        const struct goblin_slice key = key_at(queue, at);
        item->state = (enum gb_repair_state)queue->bytes[at];
        item->failures = queue->bytes[at + 1];
        item->key_len = key.len;
        memcpy(item->key, key.data, key.len);
    }
    (void)pthread_mutex_unlock(&queue->lock);
    return found;
}

void gb_repair_queue_requeue(struct gb_repair_queue *queue, const struct gb_repair_item *item)
{
    const struct goblin_slice key = {item->key, item->key_len};
    (void)pthread_mutex_lock(&queue->lock);
    (void)remove_locked(queue, find_key_locked(queue, key));
    append_locked(queue, key, item->state, item->failures);
    (void)pthread_mutex_unlock(&queue->lock);
}

void gb_repair_queue_remove(struct gb_repair_queue *queue, struct goblin_slice key)
{
    if (queue->len > 0) {
        (void)pthread_mutex_lock(&queue->lock);
        (void)remove_locked(queue, find_key_locked(queue, key));
        (void)pthread_mutex_unlock(&queue->lock);
    }
}

void gb_repair_queue_clear(struct gb_repair_queue *queue)
{
    (void)pthread_mutex_lock(&queue->lock);
    queue->len = 0;
    queue->damaged = 0;
    queue->waiting = 0;
    queue->fresh = 0;
    (void)pthread_mutex_unlock(&queue->lock);
}
