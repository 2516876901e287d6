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
 * Its bytes and its descriptor are charged to the limits, and taken only from their spare capacity.
 */
#include "server/http/object/http_hot.h"

#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"
#include "base/rng.h"
#include "server/util/metrics.h"

#define ADVICE_COLLAPSE 25 /* MADV_COLLAPSE, which older C libraries lack */

/* ---- copies -------------------------------------------------------------------------------- */

/* Moves a file's first `bytes` into huge pages, where the kernel can (Linux 6.1 and later).
 * sendfile then takes a quarter less time. The file must be mapped at a huge page boundary. */
static void use_huge_pages(int fd, size_t bytes)
{
    void *range = mmap(NULL, bytes + GB_HUGE_PAGE, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (range == MAP_FAILED) {
        return;
    }
    void *start = (void *)gb_align_up((uintptr_t)range, GB_HUGE_PAGE);
    if (ftruncate(fd, (off_t)bytes) == 0 &&
        mmap(start, bytes, PROT_READ, MAP_SHARED | MAP_FIXED, fd, 0) != MAP_FAILED) {
        (void)madvise(start, bytes, ADVICE_COLLAPSE);
    }
    (void)munmap(range, bytes + GB_HUGE_PAGE);
}

/* Returns the descriptor of a new memory file that begins with these bytes, or -1. It may take
 * `file_bytes`. */
static int make_file(const unsigned char *data, size_t size, size_t file_bytes)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_FSIZE, &limit) != 0 || limit.rlim_cur < file_bytes) {
        return -1; /* writing would raise SIGXFSZ */
    }
    int fd = memfd_create("goblin-hot", MFD_CLOEXEC);
    if (fd >= 0 && write(fd, data, size) != (ssize_t)size) {
        (void)close(fd);
        return -1;
    }
    if (fd >= 0 && file_bytes % GB_HUGE_PAGE == 0) {
        use_huge_pages(fd, file_bytes);
    }
    return fd;
}

struct copy_context {
    const struct gb_http_hot_value *value;
    size_t file_bytes;
    int fd;
};

/* The reader's callback: makes the file if this one chunk is the entire expected value. */
static int copy_if_whole(void *arg, const struct goblin_chunk *chunk)
{
    struct copy_context *copy_context = arg;
    if (chunk->info->version == copy_context->value->version &&
        chunk->len == copy_context->value->size) {
        copy_context->fd = make_file(chunk->data, chunk->len, copy_context->file_bytes);
    }
    return GOBLIN_CHUNK_DONE;
}

/* Returns the descriptor of a memory file with the value, or -1 unless the value is entirely in
 * RAM. */
static int copy_value(struct gb_loop *loop, const struct gb_http_hot_value *value,
                      size_t file_bytes)
{
    struct copy_context copy_context = {.value = value, .file_bytes = file_bytes, .fd = -1};
    struct goblin_request request = {
        .key = value->key,
        .flags = GOBLIN_GET_RESIDENT | GOBLIN_GET_QUIET,
        .on_chunk = copy_if_whole,
        .arg = &copy_context,
    };
    return goblin_submit(loop->reader, &request) < 0 ? -1 : copy_context.fd;
}

/* Reserves `size` bytes and a descriptor for a copy, and returns whether it could. A copy may take
 * at most half of the spare memory, because the buffers of other responses come from there too. */
static bool reserve_resources(struct gb_limits *limits, size_t size)
{
    if (size > gb_limits_spare(limits, GB_LIMITS_FOR_SPEED) / 2 ||
        !gb_limits_take_descriptor(limits)) {
        return false;
    }
    gb_limits_take_anyway(limits, size);
    return true;
}

static void release_resources(struct gb_loop *loop, size_t size)
{
    gb_limits_give_descriptor(loop->limits);
    gb_loop_give_bytes(loop, size);
}

static bool make_copy(struct gb_loop *loop, struct gb_http_hot_slot *slot,
                      const struct gb_http_hot_value *value)
{
    /* Round up to huge pages if that at most doubles the copy, and the memory is spare. */
    slot->file_bytes = gb_align_up(value->size, GB_HUGE_PAGE);
    if (slot->file_bytes > 2 * value->size || !reserve_resources(loop->limits, slot->file_bytes)) {
        slot->file_bytes = value->size;
        if (!reserve_resources(loop->limits, slot->file_bytes)) {
            return false;
        }
    }
    unsigned char *key = malloc(value->key.len);
    slot->fd = key != NULL ? copy_value(loop, value, slot->file_bytes) : -1;
    if (slot->fd < 0) {
        free(key);
        release_resources(loop, slot->file_bytes);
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
        release_resources(loop, slot->file_bytes);
    }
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
    struct gb_http_hot_slot *slot =
        value->size <= GB_HTTP_HOT_MAX_BYTES ? count_hit(hot, value) : NULL;
    if (slot == NULL || (slot->key == NULL && slot->hits < GB_HTTP_HOT_HITS)) {
        return NULL;
    }
    if (slot->key == NULL && !make_copy(hot->loop, slot, value)) {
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
        drop_copy(hot->loop, &hot->slots[i]);
    }
}
