/*
 * Allocates and counts the memory of an nghttp2 session; see grpc_heap.h.
 *
 * Most of a new session is a buffer for one outgoing frame of 16 KiB. Payloads bypass that buffer
 * (grpc_output.c), and all other frames are short. So it gets a mapping of its own, of which only
 * the first page becomes resident.
 */
#include "server/grpc/grpc_heap.h"

#include <malloc.h>
#include <stdckdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "base/page_size.h"

#define FRAME_BYTES       (16 * GB_KIB)
#define STEP_BYTES        512u
#define USUAL_EXTRA_BYTES (2 * GB_KIB) /* a larger excess cannot use the listeners' reserves */

static size_t needed_extra(const struct gb_grpc_heap *heap, size_t used_bytes)
{
    return gb_align_up(used_bytes - gb_min(used_bytes, heap->reserved_bytes), STEP_BYTES);
}

static bool charge(struct gb_grpc_heap *heap, size_t bytes)
{
    size_t extra = needed_extra(heap, heap->used_bytes + bytes);
    if (extra > heap->extra_bytes) {
        enum gb_limits_level level =
            extra <= USUAL_EXTRA_BYTES ? GB_LIMITS_LEVEL_RUNNING : GB_LIMITS_LEVEL_SESSION;
        if (!gb_loop_take_reservation(heap->loop, extra - heap->extra_bytes, level)) {
            gb_loop_report_limit(heap->loop, GB_LIMITS_MEMORY);
            return false;
        }
        heap->loop->limits->connection_bytes += extra - heap->extra_bytes;
        heap->extra_bytes = extra;
    }
    heap->used_bytes += bytes;
    return true;
}

/* Keeps a step, so that a steady load does not contend for the pool's counters. */
static void refund(struct gb_grpc_heap *heap, size_t bytes)
{
    heap->used_bytes -= bytes;
    size_t extra = needed_extra(heap, heap->used_bytes + STEP_BYTES);
    if (extra < heap->extra_bytes) {
        heap->loop->limits->connection_bytes -= heap->extra_bytes - extra;
        gb_loop_give_fixed(heap->loop, heap->extra_bytes - extra);
        heap->extra_bytes = extra;
    }
}

static size_t cost_of(void *memory)
{
    return malloc_usable_size(memory) + sizeof(size_t);
}

static void *allocate(size_t bytes, void *arg)
{
    void *memory = malloc(bytes);
    if (memory != NULL && !charge(arg, cost_of(memory))) {
        free(memory);
        return NULL;
    }
    return memory;
}

static void *allocate_zeroed(size_t count, size_t item_bytes, void *arg)
{
    size_t bytes = 0;
    void *memory = NULL;
    if (!ckd_mul(&bytes, count, item_bytes)) {
        memory = allocate(bytes, arg);
    }
    if (memory != NULL) {
        return memset(memory, 0, bytes);
    }
    return NULL;
}

/* Returns NULL if a mapping would save nothing, or if it fails. */
static void *map_frame_buffer(struct gb_grpc_heap *heap, size_t bytes)
{
    if (gb_page_bytes() >= FRAME_BYTES || !charge(heap, gb_page_bytes())) {
        return NULL;
    }
    void *memory = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (memory == MAP_FAILED) {
        refund(heap, gb_page_bytes());
        return NULL;
    }
    (void)madvise(memory, bytes, MADV_NOHUGEPAGE); /* adjacent mappings merge */
    heap->frame_buffer = memory;
    heap->frame_bytes = bytes;
    return memory;
}

static void release(void *memory, void *arg)
{
    struct gb_grpc_heap *heap = arg;
    if (memory != NULL && memory == heap->frame_buffer) {
        (void)munmap(memory, heap->frame_bytes);
        heap->frame_buffer = NULL;
        refund(heap, gb_page_bytes());
    } else if (memory != NULL) {
        refund(heap, cost_of(memory));
        free(memory);
    }
}

/* nghttp2 creates its frame buffer by reallocating NULL, before it reads any input. */
static void *reallocate(void *old, size_t bytes, void *arg)
{
    struct gb_grpc_heap *heap = arg;
    bool is_frame_buffer = old == NULL && bytes >= FRAME_BYTES && heap->used_bytes < FRAME_BYTES &&
                           heap->frame_buffer == NULL;
    void *memory = is_frame_buffer ? map_frame_buffer(heap, bytes) : NULL;
    if (memory == NULL) {
        memory = allocate(bytes, heap);
    }
    if (memory != NULL && old != NULL) {
        size_t old_bytes = old == heap->frame_buffer ? heap->frame_bytes : malloc_usable_size(old);
        memcpy(memory, old, gb_min(bytes, old_bytes));
        release(old, heap);
    }
    return memory;
}

nghttp2_mem gb_grpc_heap_init(struct gb_grpc_heap *heap, struct gb_loop *loop)
{
    *heap = (struct gb_grpc_heap){.loop = loop, .reserved_bytes = GB_GRPC_HEAP_BYTES};
    return (nghttp2_mem){heap, allocate, release, allocate_zeroed, reallocate};
}
