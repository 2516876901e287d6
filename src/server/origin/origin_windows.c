/* Keeps the windows of finished fills for the next ones. See origin_windows.h. */
#include "server/origin/origin_windows.h"

#include <stdlib.h>

#include "base/bits.h"
#include "base/macros.h"

static void free_windows(struct gb_origin_windows *windows, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        free(windows->kept[--windows->count]);
    }
    gb_loop_give_bytes(windows->loop, (uint64_t)count * windows->size);
}

static bool is_memory_awaited(const struct gb_origin_windows *windows)
{
    return atomic_load_explicit(&windows->loop->limits->waiters, memory_order_relaxed) > 0;
}

static void begin_period(struct gb_origin_windows *windows)
{
    windows->unneeded = windows->count;
    gb_loop_arm(windows->loop, &windows->period,
                windows->loop->now_ms + GB_ORIGIN_WINDOWS_PERIOD_MS);
}

static void end_period(struct gb_deadline *period)
{
    struct gb_origin_windows *windows = GB_CONTAINER_OF(period, struct gb_origin_windows, period);
    free_windows(windows, is_memory_awaited(windows) ? windows->count : windows->unneeded);
    if (windows->count > 0) {
        begin_period(windows);
    }
}

void gb_origin_windows_init(struct gb_origin_windows *windows, struct gb_loop *loop, size_t size)
{
    *windows = (struct gb_origin_windows){.loop = loop, .size = size, .period.fire = end_period};
}

void gb_origin_windows_fini(struct gb_origin_windows *windows)
{
    gb_wheel_drop(&windows->loop->wheel, &windows->period);
    free_windows(windows, windows->count);
    windows->size = 0;
}

unsigned char *gb_origin_windows_take(struct gb_origin_windows *windows, size_t size)
{
    if (size != windows->size || windows->count == 0) {
        return NULL;
    }
    windows->count--;
    windows->unneeded = (unsigned)gb_min(windows->unneeded, windows->count);
    return windows->kept[windows->count];
}

bool gb_origin_windows_keep(struct gb_origin_windows *windows, unsigned char *window, size_t size)
{
    if (window == NULL || size != windows->size || windows->count == GB_ORIGIN_WINDOWS_MAX ||
        is_memory_awaited(windows)) {
        return false;
    }
    windows->kept[windows->count++] = window;
    if (!gb_wheel_is_armed(&windows->period)) {
        begin_period(windows);
    }
    return true;
}
