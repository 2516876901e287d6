/* Copies of hot objects: see http_hot.h. */
#include "server/http/object/http_hot.h"

#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/rng.h"
#include "server/util/metrics.h"

/* ---- copies -------------------------------------------------------------------------------- */

/* A memory file with these bytes, or -1. */
static int make_file(const unsigned char *data, size_t size)
{
    struct rlimit most;
    if (getrlimit(RLIMIT_FSIZE, &most) != 0 || most.rlim_cur < size) {
        return -1; /* writing would raise SIGXFSZ */
    }
    int fd = memfd_create("goblin-hot", MFD_CLOEXEC);
    if (fd >= 0 && write(fd, data, size) != (ssize_t)size) {
        (void)close(fd);
        return -1;
    }
    return fd;
}

struct copying {
    const struct gb_http_hot_value *value;
    int fd;
};

static int copy_if_whole(void *arg, const struct goblin_chunk *chunk)
{
    struct copying *copying = arg;
    if (chunk->info->version == copying->value->version && chunk->len == copying->value->size) {
        copying->fd = make_file(chunk->data, chunk->len);
    }
    return GOBLIN_CHUNK_DONE;
}

/* A memory file with the value if all of it is in RAM, or -1. */
static int copy_value(struct gb_loop *loop, const struct gb_http_hot_value *value)
{
    struct copying copying = {.value = value, .fd = -1};
    struct goblin_request request = {
        .key = value->key,
        .flags = GOBLIN_GET_RESIDENT | GOBLIN_GET_QUIET,
        .on_chunk = copy_if_whole,
        .arg = &copying,
    };
    return goblin_submit(loop->reader, &request) < 0 ? -1 : copying.fd;
}

/* A copy takes at most half of what is spare, which also pays for other responses' blocks. */
static bool take_room(struct gb_limits *limits, size_t size)
{
    if (size > gb_limits_spare(limits, GB_LIMITS_FOR_SPEED) / 2 ||
        !gb_limits_take_descriptor(limits)) {
        return false;
    }
    gb_limits_take_anyway(limits, size);
    return true;
}

static void give_room(struct gb_loop *loop, size_t size)
{
    gb_limits_give_descriptor(loop->limits);
    gb_loop_give_bytes(loop, size);
}

static bool make_copy(struct gb_loop *loop, struct gb_http_hot_slot *slot,
                      const struct gb_http_hot_value *value)
{
    if (!take_room(loop->limits, value->size)) {
        return false;
    }
    unsigned char *key = malloc(value->key.len);
    slot->fd = key != NULL ? copy_value(loop, value) : -1;
    if (slot->fd < 0) {
        free(key);
        give_room(loop, value->size);
        return false;
    }
    memcpy(key, value->key.data, value->key.len);
    slot->key = key;
    slot->key_len = value->key.len;
    return true;
}

static void drop_copy(struct gb_loop *loop, struct gb_http_hot_slot *slot)
{
    GB_ASSERT(slot->users == 0);
    if (slot->key != NULL) {
        (void)close(slot->fd);
        free(slot->key);
        slot->key = NULL;
        give_room(loop, slot->size);
    }
}

/* ---- what is hot --------------------------------------------------------------------------- */

static void begin_period(struct gb_http_hot *hot);

static void end_period(struct gb_deadline *deadline)
{
    struct gb_http_hot *hot = (void *)((char *)deadline - offsetof(struct gb_http_hot, period));
    for (unsigned i = 0; i < GB_HTTP_HOT_SLOTS; i++) {
        struct gb_http_hot_slot *slot = &hot->slots[i];
        if (slot->hits < GB_HTTP_HOT_HITS && slot->users == 0) {
            drop_copy(hot->loop, slot);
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

/* Values that one transaction wrote share their version, so a copy is also known by its key. */
static bool is_of(const struct gb_http_hot_slot *slot, const struct gb_http_hot_value *value)
{
    return slot->version == value->version && slot->size == value->size &&
           (slot->key == NULL || (slot->key_len == value->key.len &&
                                  memcmp(slot->key, value->key.data, slot->key_len) == 0));
}

/* The slot, if the value holds it. Another value's request costs a candidate one hit. */
static struct gb_http_hot_slot *count_hit(struct gb_http_hot *hot,
                                          const struct gb_http_hot_value *value)
{
    struct gb_http_hot_slot *slot = &hot->slots[gb_rng_mix(value->version) % GB_HTTP_HOT_SLOTS];
    begin_period(hot);
    if (!is_of(slot, value)) {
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
    struct gb_http_hot_slot *slot =
        value->size <= GB_HTTP_HOT_MOST_BYTES ? count_hit(hot, value) : NULL;
    if (slot == NULL || (slot->key == NULL && slot->hits < GB_HTTP_HOT_HITS)) {
        return NULL;
    }
    if (slot->key == NULL && !make_copy(hot->loop, slot, value)) {
        slot->hits = 0; /* not again with every request */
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
        drop_copy(hot->loop, &hot->slots[i]);
    }
}
