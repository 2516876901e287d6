/* Allocates, recycles and fills the windows of fills. See origin_window.h. */
#include "server/origin/origin_window.h"

#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"
#include "server/origin/origin_internal.h"

#define PERIOD_MS 100

/* ---- kept windows --------------------------------------------------------------------------- */

static void free_kept(struct gb_origin_windows *windows, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        free(windows->kept[--windows->count]);
    }
    gb_origin_share_give(windows->share, windows->loop, GB_ORIGIN_MEMORY_BUFFERS,
                         (uint64_t)count * windows->size);
}

static void begin_period(struct gb_origin_windows *windows)
{
    windows->unneeded = windows->count;
    gb_loop_arm(windows->loop, &windows->period, windows->loop->now_ms + PERIOD_MS);
}

static void end_period(struct gb_deadline *period)
{
    struct gb_origin_windows *windows = GB_CONTAINER_OF(period, struct gb_origin_windows, period);
    const bool is_awaited = gb_origin_share_is_awaited(windows->share, windows->loop);
    free_kept(windows, is_awaited ? windows->count : windows->unneeded);
    if (windows->count > 0) {
        begin_period(windows);
    }
}

void gb_origin_windows_init(struct gb_origin_windows *windows, struct gb_origin_share *share,
                            struct gb_loop *loop, size_t size)
{
    *windows = (struct gb_origin_windows){
        .share = share, .loop = loop, .size = size, .period.fire = end_period};
}

void gb_origin_windows_fini(struct gb_origin_windows *windows)
{
    gb_wheel_drop(&windows->loop->wheel, &windows->period);
    free_kept(windows, windows->count);
    windows->size = 0;
}

/* Returns a kept window of `size` bytes together with its charge, or NULL. */
static unsigned char *take_kept(struct gb_origin_windows *windows, size_t size)
{
    if (size != windows->size || windows->count == 0) {
        return NULL;
    }
    windows->count--;
    windows->unneeded = (unsigned)gb_min(windows->unneeded, windows->count);
    return windows->kept[windows->count];
}

/* Keeps a window together with its charge. Returns false if the caller must free it. */
static bool keep(struct gb_origin_windows *windows, unsigned char *bytes, size_t charge)
{
    if (charge == 0 || charge != windows->size || windows->count == GB_ORIGIN_WINDOWS_MAX ||
        gb_origin_share_is_awaited(windows->share, windows->loop)) {
        return false;
    }
    windows->kept[windows->count++] = bytes;
    if (!gb_wheel_is_armed(&windows->period)) {
        begin_period(windows);
    }
    return true;
}

/* ---- a fill's window ------------------------------------------------------------------------ */

/* Makes `bytes` the window's memory, and frees the previous. */
static void exchange(struct gb_origin_fill *fill, struct gb_loop *loop, unsigned char *bytes,
                     size_t size)
{
    struct gb_origin_window *window = &fill->window;
    (void)pthread_mutex_lock(&fill->lock);
    unsigned char *old = window->bytes;
    const size_t charge = window->charge;
    window->bytes = bytes;
    window->size = size;
    window->charge = size > GB_ORIGIN_WINDOW_MIN ? size : 0;
    window->start = window->received;
    (void)pthread_mutex_unlock(&fill->lock);
    struct gb_origin_loop *here = fill->origin->loops[loop->number];
    if (here == NULL || !keep(&here->windows, old, charge)) {
        free(old);
        gb_origin_share_give(&fill->origin->share, loop, GB_ORIGIN_MEMORY_BUFFERS, charge);
    }
}

void gb_origin_window_free(struct gb_origin_fill *fill, struct gb_loop *loop)
{
    exchange(fill, loop, NULL, 0);
}

bool gb_origin_window_replace(struct gb_origin_fill *fill, size_t size)
{
    struct gb_origin_share *share = &fill->origin->share;
    const size_t charge = size > GB_ORIGIN_WINDOW_MIN ? size : 0;
    unsigned char *bytes = take_kept(&fill->home->windows, charge);
    if (bytes == NULL) {
        if (charge > 0 && !gb_origin_share_take_buffer(share, fill->loop, charge)) {
            return false;
        }
        bytes = malloc(size);
    }
    if (bytes == NULL) {
        gb_origin_share_give(share, fill->loop, GB_ORIGIN_MEMORY_BUFFERS, charge);
        return false;
    }
    exchange(fill, fill->loop, bytes, size);
    return true;
}

bool gb_origin_window_create(struct gb_origin_fill *fill, uint64_t length)
{
    size_t size = (size_t)gb_max(1, gb_min(length, GB_ORIGIN_WINDOW_BYTES));
    /* A body that is only passed on keeps its window for as long as its client pauses. */
    if (length > size && fill->paging.role != GB_ORIGIN_ROLE_PAGE_FILL &&
        !gb_origin_store_may_keep(fill)) {
        const uint64_t most = gb_origin_share_relay_bytes(&fill->origin->share, fill->loop);
        while (size > gb_max(most, GB_ORIGIN_WINDOW_MIN)) {
            size /= 2;
        }
    }
    if (gb_origin_window_replace(fill, size)) {
        return true;
    }
    gb_metrics_add(fill->loop->metrics, GB_METRICS_waits_bytes, 1);
    return gb_origin_window_replace(fill, gb_min(size, GB_ORIGIN_WINDOW_MIN));
}

uint64_t gb_origin_window_start(const struct gb_origin_window *window)
{
    return gb_max(window->start, window->received - gb_min(window->received, window->size));
}

void gb_origin_window_append_locked(struct gb_origin_fill *fill, const char *bytes, size_t len)
{
    struct gb_origin_window *window = &fill->window;
    GB_ASSERT_LOCKED(&fill->lock);
    const size_t offset = (size_t)(window->received % window->size);
    const size_t first = gb_min(len, window->size - offset);
    memcpy(window->bytes + offset, bytes, first);
    memcpy(window->bytes, bytes + first, len - first);
    window->received += len;
    gb_origin_wake_followers_locked(fill);
}
