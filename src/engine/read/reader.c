/*
 * Readers: their creation, their chunk buffers, and the public calls that submit, poll and wait for
 * requests. Each request in progress occupies a *get* (struct gb_get), which has two *windows*,
 * buffers for the checksums of the value. reader_internal.h introduces the other terms.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "engine/core/memory/budget.h"
#include "engine/io/iomem.h"
#include "engine/read/limit.h"
#include "engine/read/pin.h"
#include "engine/read/reader.h"
#include "engine/read/reader_internal.h"
#include "engine/util/memory_shares.h"

#define DEFAULT_REQUESTS 64u
#define FEW_REQUESTS     8u
#define REQUESTS_MAX     65536u
#define EVENT_BATCH      32u

/* ---- creation and buffers ------------------------------------------------------------------- */

/* Creates the reader's I/O queue, deep enough for its buffers, two windows per get and the shared
 * reads. If submitting to that queue would block and `threads` is not 0, replaces it by a queue
 * that reads on that many threads. */
static int make_queue(struct goblin_reader *reader, unsigned threads)
{
    struct gb_io *io = reader->store->io;
    unsigned depth = reader->buffer_count + 2 * reader->get_count + GB_SHARED_READS_DEPTH;
    int rc = io->ops->queue_create(io, depth, &reader->queue);
    if (rc < 0 || threads == 0 || !reader->queue->io->ops->submit_waits) {
        return rc;
    }
    struct gb_queue *queue = NULL;
    rc = gb_io_threads_queue_create(depth, (unsigned)gb_min(threads, GB_IO_THREADS_MAX), &queue);
    if (rc == 0) {
        reader->queue->io->ops->queue_destroy(reader->queue);
        reader->queue = queue;
    }
    return rc;
}

/* Returns the size of the mapping for `bytes` of buffers, if other readers hold `read_bytes`.
 * Rounding up to huge pages can double a reader's memory, so only the first readers get them. The
 * others pass a budget of 0, which allows gb_iomem_size no waste. */
static size_t mapping_bytes(const struct goblin *store, uint64_t read_bytes, size_t bytes)
{
    bool within_share = read_bytes < gb_memory_share(GB_MEMORY_HUGE_READERS, store->budget.total);
    return gb_iomem_size(bytes, within_share ? store->budget.total : 0);
}

/* Allocates the chunk buffers and the gets. On -ENOMEM the caller frees the partial result. */
static int make_buffers(struct goblin_reader *reader)
{
    reader->buffers = calloc(reader->buffer_count, sizeof(*reader->buffers));
    reader->gets = calloc(reader->get_count, sizeof(*reader->gets));
    if (reader->buffers == NULL || reader->gets == NULL) {
        return -ENOMEM;
    }
    reader->memory = gb_iomem_map(reader->memory_bytes);
    if (reader->memory == NULL) {
        return -ENOMEM;
    }
    for (unsigned i = 0; i < reader->buffer_count; i++) {
        reader->buffers[i].data = reader->memory + i * (size_t)reader->buffer_bytes;
    }
    for (unsigned i = reader->get_count; i > 0; i--) {
        struct gb_get *get = &reader->gets[i - 1];
        get->number = i - 1;
        get->reader = reader;
        get->free = true;
        get->next = reader->free_gets;
        reader->free_gets = get;
    }
    reader->buffers_free = reader->buffer_count;
    reader->slice_buffer = GB_NO_BUFFER;
    return 0;
}

static void free_reader(struct goblin_reader *reader)
{
    struct goblin *store = reader->store;
    if (reader->queue != NULL) {
        reader->queue->io->ops->queue_destroy(reader->queue);
    }
    gb_value_scan_free(reader);
    gb_arena_pins_close(&store->arena, reader->pin_slots);
    gb_iomem_unmap(reader->memory, reader->memory_bytes);
    for (unsigned i = 0; reader->gets != NULL && i < reader->get_count; i++) {
        free(reader->gets[i].windows[0].data);
        free(reader->gets[i].windows[1].data);
    }
    free(reader->buffers);
    free(reader->gets);
    gb_budget_refund(store, GB_ACCOUNT_READ, reader->budget_bytes);
    atomic_store(&store->budget.has_last_reader, false);
    gb_store_rebudget(store);
    free(reader);
}

/* Sets the reader's numbers of buffers and gets, and the memory that they take without being
 * rounded up to huge pages. */
static void set_sizes(struct goblin_reader *reader, unsigned buffers, unsigned requests)
{
    const struct goblin_options *settings = &reader->store->options;
    reader->depth = settings->depth;
    reader->buffer_count = buffers == 0 ? settings->depth : buffers;
    reader->get_count = (unsigned)gb_min(requests == 0 ? DEFAULT_REQUESTS : requests, REQUESTS_MAX);
    uint32_t largest = (uint32_t)gb_max(settings->chunk_bytes, settings->first_chunk_bytes);
    reader->buffer_bytes = largest + GB_UNIT + 2 * GB_BLOCK;
    reader->memory_bytes = gb_iomem_size(reader->buffer_count * (size_t)reader->buffer_bytes, 0);
    reader->budget_bytes =
        reader->memory_bytes + reader->get_count * (uint64_t)sizeof(struct gb_get);
}

/* Charges the reader's memory, with huge pages if the store grants those too. */
static bool take_memory(struct goblin_reader *reader)
{
    struct goblin *store = reader->store;
    const bool is_small = reader->buffer_count == 1 && reader->get_count <= FEW_REQUESTS;
    uint64_t max_bytes = gb_memory_share(is_small ? GB_MEMORY_SMALL_READERS : GB_MEMORY_READERS,
                                         store->budget.total);
    size_t rounded = mapping_bytes(store, atomic_load(&store->budget.read), reader->memory_bytes);
    size_t more = rounded - reader->memory_bytes;
    if (more > 0 &&
        gb_budget_take(store, GB_ACCOUNT_READ, reader->budget_bytes + more, max_bytes)) {
        reader->memory_bytes += more;
        reader->budget_bytes += more;
        return true;
    }
    return gb_budget_take(store, GB_ACCOUNT_READ, reader->budget_bytes, max_bytes);
}

uint64_t gb_reader_default_bytes(struct goblin *store)
{
    struct goblin_reader reader = {.store = store};
    set_sizes(&reader, 0, 0);
    return reader.budget_bytes;
}

uint64_t gb_reader_planned_bytes(struct goblin *store, const struct goblin_reader_options *options,
                                 unsigned count)
{
    struct goblin_reader reader = {.store = store};
    set_sizes(&reader, options->buffers, options->requests);
    uint64_t bytes = 0;
    for (unsigned i = 0; i < count && bytes < store->budget.total; i++) {
        size_t padding = mapping_bytes(store, bytes, reader.memory_bytes) - reader.memory_bytes;
        bytes += reader.budget_bytes + padding;
    }
    return bytes;
}

int gb_reader_try_create(struct goblin_reader **out, struct goblin *store,
                         const struct goblin_reader_options *options)
{
    struct goblin_reader *reader = calloc(1, sizeof(*reader));
    if (reader == NULL) {
        return -ENOMEM;
    }
    reader->store = store;
    set_sizes(reader, options->buffers, options->requests);
    if (!take_memory(reader)) {
        free(reader);
        return -ENOMEM;
    }
    int rc = make_buffers(reader);
    if (rc == 0) {
        rc = make_queue(reader, options->threads);
    }
    if (rc < 0) {
        free_reader(reader);
        return rc;
    }
    reader->pin_slots = gb_arena_pins_open(&store->arena);
    (void)pthread_mutex_lock(&store->readers_lock);
    reader->next = store->readers;
    store->readers = reader;
    (void)pthread_mutex_unlock(&store->readers_lock);
    *out = reader;
    return GOBLIN_OK;
}

int goblin_reader_create(struct goblin_reader **out, struct goblin *store,
                         const struct goblin_reader_options *options)
{
    if (gb_store_is_inherited(store)) {
        return GOBLIN_EFORKED;
    }
    struct goblin_reader_options wanted = {.buffers = 0};
    wanted = options != NULL ? *options : wanted;
    bool warming = atomic_load(&store->warming);
    int rc = gb_reader_try_create(out, store, &wanted);
    if (rc == -ENOMEM && warming) {
        (void)gb_budget_stop_warmer(store);
        rc = gb_reader_try_create(out, store, &wanted);
    }
    /* A store with barely enough memory for its keys must still be readable, and a program may have
     * many threads. So a reader that does not fit gets smaller defaults. */
    if (rc == -ENOMEM && (wanted.buffers == 0 || wanted.requests == 0)) {
        wanted.buffers = wanted.buffers != 0 ? wanted.buffers : 1;
        wanted.requests = wanted.requests != 0 ? wanted.requests : FEW_REQUESTS;
        rc = gb_reader_try_create(out, store, &wanted);
    }
    return rc;
}

bool gb_reader_is_any_open(struct goblin *store)
{
    (void)pthread_mutex_lock(&store->readers_lock);
    const bool is_any = store->readers != NULL;
    (void)pthread_mutex_unlock(&store->readers_lock);
    return is_any;
}

void goblin_reader_destroy(struct goblin_reader *reader)
{
    if (reader == NULL || gb_store_is_inherited(reader->store)) {
        return;
    }
    struct goblin *store = reader->store;
    for (struct gb_get *get = reader->active; get != NULL; get = get->next) {
        gb_get_end(get, GOBLIN_ECANCELED);
    }
    /* Wait for the reads in flight, which write into the reader's buffers. */
    while (reader->active != NULL) {
        struct gb_get *next = NULL;
        for (struct gb_get *get = reader->active; get != NULL; get = next) {
            next = get->next;
            gb_get_recycle(get);
        }
        if (reader->active != NULL && goblin_poll(reader, -1) < 0) {
            break;
        }
    }
    (void)pthread_mutex_lock(&store->readers_lock);
    struct goblin_reader **at = &store->readers;
    while (*at != reader) {
        at = &(*at)->next;
    }
    *at = reader->next;
    /* Move the reader's counters to the store, so that the statistics keep them. */
    uint64_t hits = atomic_load(&reader->small_hits);
    uint64_t bytes = atomic_load(&reader->small_bytes);
    gb_counters_add(&reader->counters, GB_COUNT_gets, hits);
    gb_counters_add(&reader->counters, GB_COUNT_hits, hits);
    gb_counters_add(&reader->counters, GB_COUNT_hits_resident, hits);
    gb_counters_add(&reader->counters, GB_COUNT_get_bytes, bytes);
    gb_counters_add(&reader->counters, GB_COUNT_get_resident_bytes, bytes);
    for (unsigned i = 0; i < GB_COUNTERS; i++) {
        gb_counters_add_shared(&store->counters, i, gb_counters_get(&reader->counters, i));
    }
    (void)pthread_mutex_unlock(&store->readers_lock);
    free_reader(reader);
}

unsigned char *gb_reader_alloc_buffer(struct goblin_reader *reader, uint32_t *number)
{
    for (unsigned i = 0; reader->buffers_free > 0 && i < reader->buffer_count; i++) {
        if (!reader->buffers[i].used) {
            GB_DEV_ASSERT(reader->buffers[i].slices == 0);
            reader->buffers[i].used = true;
            reader->buffers_free--;
            *number = i;
            return reader->buffers[i].data;
        }
    }
    return NULL;
}

unsigned char *gb_reader_alloc_slice(struct goblin_reader *reader, uint32_t bytes, uint32_t *number)
{
    bytes = (uint32_t)gb_align_up(bytes, GB_BLOCK);
    GB_DEV_ASSERT(bytes <= reader->buffer_bytes);
    if (reader->slice_buffer == GB_NO_BUFFER || reader->slice_fill + bytes > reader->buffer_bytes) {
        if (gb_reader_alloc_buffer(reader, &reader->slice_buffer) == NULL) {
            return NULL;
        }
        reader->slice_fill = 0;
    }
    struct gb_chunk_buffer *buffer = &reader->buffers[reader->slice_buffer];
    unsigned char *data = buffer->data + reader->slice_fill;
    buffer->slices++;
    reader->slice_fill += bytes;
    *number = reader->slice_buffer;
    return data;
}

void gb_reader_free_buffer(struct goblin_reader *reader, unsigned number)
{
    struct gb_chunk_buffer *buffer = &reader->buffers[number];
    GB_ASSERT(number < reader->buffer_count && buffer->used);
    if (buffer->slices > 0) {
        buffer->slices--;
    }
    if (buffer->slices > 0) {
        return;
    }
    if (reader->slice_buffer == number) {
        reader->slice_buffer = GB_NO_BUFFER;
    }
    if (buffer->holder != NULL) {
        GB_DEV_ASSERT(buffer->holder->held_buffers > 0);
        buffer->holder->held_buffers--;
        buffer->holder = NULL;
    }
    buffer->used = false;
    GB_DEV_ASSERT(reader->buffers_free < reader->buffer_count);
    reader->buffers_free++;
}

/* ---- requests ------------------------------------------------------------------------------ */

/* Returns 0 if the request can start now, -EAGAIN if no get is free, or the error that makes the
 * request invalid. */
static int check_request(const struct goblin_reader *reader, const struct goblin_request *request)
{
    if (gb_store_is_inherited(reader->store)) {
        return GOBLIN_EFORKED;
    }
    int rc = gb_check_key(request->key);
    if (rc < 0) {
        return rc;
    }
    if (request->on_chunk == NULL) {
        return -EINVAL;
    }
    return reader->free_gets == NULL ? -EAGAIN : 0;
}

int goblin_submit(struct goblin_reader *reader, struct goblin_request *request)
{
    int rc = check_request(reader, request);
    if (rc < 0) {
        return rc;
    }
    uint64_t hash = gb_index_hash(reader->store->index, request->key.data, request->key.len);
    if (gb_get_small(reader, request, hash) == GB_GET_NOT_SMALL) {
        gb_get_start(reader, request, hash, NULL, NULL);
    }
    return GOBLIN_OK;
}

int goblin_submit_pinned(struct goblin_reader *reader, struct goblin_request *request,
                         const struct goblin_pin *pin)
{
    int rc = check_request(reader, request);
    if (rc < 0) {
        return rc;
    }
    if (request->key.len != gb_item_key_len(pin->item) ||
        memcmp(request->key.data, gb_item_key(pin->item), request->key.len) != 0) {
        return -EINVAL;
    }
    gb_get_start_pinned(reader, request, pin);
    return GOBLIN_OK;
}

/* Advances every active get once, except dormant ones, which wait for one of their own reads to
 * complete. Callbacks can change the list. If the next get has been recycled, the loop restarts at
 * the head and uses `pass` to skip the gets that it has visited. */
static void advance_each(struct goblin_reader *reader)
{
    uint32_t pass = ++reader->pass;
    struct gb_get *next = NULL;
    for (struct gb_get *get = reader->active; get != NULL; get = next) {
        next = get->next;
        if (get->dormant || get->pass == pass) {
            continue;
        }
        get->pass = pass;
        (void)gb_get_advance(get);
        if (next != NULL && next->free) {
            next = reader->active;
        }
    }
}

/* Free buffers go to the newest gets, so that a short read need not wait. The oldest has the first
 * choice, or a steady supply of new ones would starve it. */
static void advance_oldest(struct goblin_reader *reader)
{
    struct gb_get *get = reader->active;
    while (get != NULL && get->next != NULL) {
        get = get->next;
    }
    if (get != NULL && !get->dormant) {
        (void)gb_get_advance(get);
    }
}

/* Advances all gets, and repeats while one of them lacks a buffer although another has freed one.
 * Such a get may have no read in flight, so no completion event would wake it. */
static void advance_until_stable(struct goblin_reader *reader)
{
    do {
        if (reader->starved && reader->buffers_free > 0) {
            advance_oldest(reader);
        }
        reader->starved = false;
        advance_each(reader);
    } while (reader->starved && reader->buffers_free > 0);
}

int goblin_poll(struct goblin_reader *reader, int timeout_ms)
{
    if (gb_store_is_inherited(reader->store)) {
        return GOBLIN_EFORKED;
    }
    const struct gb_io_ops *ops = reader->queue->io->ops;
    struct gb_event events[EVENT_BATCH];
    /* This delivers pieces that were copied from write blocks, plans the reads of deferred gets
     * (GOBLIN_GET_LATER), and uses buffers that the caller has released. */
    advance_until_stable(reader);
    /* Submit the reads of those gets before promoting their objects, so that the work overlaps the
     * I/O. */
    if (reader->has_deferred) {
        (void)ops->queue_submit(reader->queue); /* on failure, queue_reap submits again */
        gb_get_promote_deferred(reader);
    }
    /* Process completions in batches until a batch is not full. Only the first batch may wait, and
     * only if a read is in flight. */
    for (;;) {
        bool idle = ops->queue_in_flight(reader->queue) == 0;
        int n = ops->queue_reap(reader->queue, events, EVENT_BATCH, idle ? 0 : timeout_ms);
        if (n < 0) {
            return n;
        }
        for (int i = 0; i < n; i++) {
            gb_tail_complete(events[i].tag, events[i].result);
        }
        if (n > 0) {
            advance_until_stable(reader);
            (void)ops->queue_submit(reader->queue);
        }
        if (n < (int)EVENT_BATCH) {
            return (int)reader->active_count;
        }
        timeout_ms = 0;
    }
}

int gb_reader_wait(struct goblin_reader *reader)
{
    const struct gb_io_ops *ops = reader->queue->io->ops;
    bool was_idle = ops->queue_in_flight(reader->queue) == 0;
    int rc = goblin_poll(reader, -1);
    if (rc < 0) {
        return rc;
    }
    return was_idle && ops->queue_in_flight(reader->queue) == 0 ? -EAGAIN : 0;
}

int goblin_reader_eventfd(struct goblin_reader *reader)
{
    if (gb_store_is_inherited(reader->store)) {
        return GOBLIN_EFORKED;
    }
    return reader->queue->io->ops->queue_eventfd(reader->queue);
}

void goblin_cancel(struct goblin_reader *reader, struct goblin_request *request)
{
    if (gb_store_is_inherited(reader->store)) {
        return;
    }
    for (struct gb_get *get = reader->active; get != NULL; get = get->next) {
        if (get->request == request) {
            gb_get_end(get, GOBLIN_ECANCELED);
            gb_get_recycle(get);
            return;
        }
    }
}

void goblin_release(struct goblin_reader *reader, uint64_t hold)
{
    if (gb_store_is_inherited(reader->store)) {
        return;
    }
    gb_get_release_hold(reader, hold);
}

/* Starts a request and polls until it has ended. `load` is goblin_load's buffer, or NULL. Returns
 * the request's result, or an error of gb_reader_wait. */
static int run_blocking(struct goblin_reader *reader, struct goblin_request *request, uint64_t hash,
                        struct goblin_buffer *load)
{
    /* INT32_MAX means that the request has not ended. */
    int result = INT32_MAX;
    int rc = 0;
    gb_get_start(reader, request, hash, &result, load);
    while (rc >= 0 && result == INT32_MAX) {
        rc = gb_reader_wait(reader);
        rc = rc == -EAGAIN && result != INT32_MAX ? 0 : rc;
    }
    if (rc < 0) {
        goblin_cancel(reader, request); /* the get must keep no pointer to this stack frame */
    }
    /* A request that failed may still have reads in flight into the caller's buffer. Wait for them
     * before the caller gets the buffer back. */
    struct gb_get *get = load != NULL ? request->internal : NULL;
    while (get != NULL && get->load == load && get->in_flight > 0) {
        if (rc >= 0) {
            rc = goblin_poll(reader, -1);
            continue;
        }
        /* The ring cannot be waited for, so the get keeps the memory and the caller has none. */
        get->abandoned = load->data;
        get->load = NULL;
        *load = (struct goblin_buffer){};
    }
    return rc < 0 ? rc : result;
}

/* Like check_request, but waits for a free get if an ended request occupies one only until its
 * reads complete. A blocking call is thus not refused because the previous call failed. */
static int check_blocking(struct goblin_reader *reader, const struct goblin_request *request)
{
    int rc = check_request(reader, request);
    while (rc == -EAGAIN) {
        const struct gb_get *get = reader->active;
        while (get != NULL && (gb_limit_has_consumer(get) || get->in_flight == 0)) {
            get = get->next;
        }
        if (get == NULL) {
            break;
        }
        rc = goblin_poll(reader, -1);
        if (rc >= 0) {
            rc = check_request(reader, request);
        }
    }
    return rc;
}

int goblin_get(struct goblin_reader *reader, struct goblin_request *request)
{
    int rc = check_blocking(reader, request);
    if (rc < 0) {
        return rc;
    }
    uint64_t hash = gb_index_hash(reader->store->index, request->key.data, request->key.len);
    rc = gb_get_small(reader, request, hash);
    return rc == GB_GET_NOT_SMALL ? run_blocking(reader, request, hash, NULL) : rc;
}

/* ---- goblin_load ---------------------------------------------------------------------------- */

void goblin_buffer_free(struct goblin_buffer *buffer)
{
    if (buffer != NULL) {
        free(buffer->data);
        *buffer = (struct goblin_buffer){};
    }
}

int gb_buffer_reserve(struct goblin_buffer *buffer, uint64_t bytes)
{
    /* The last read is rounded up to the alignment, and may include the checksums. */
    size_t capacity =
        gb_align_up(bytes + gb_units(bytes) * GB_SUM_SIZE + 2 * (uint64_t)GB_BLOCK, GB_BLOCK);
    if (capacity <= buffer->capacity) {
        return 0;
    }
    void *data = NULL;
    if (posix_memalign(&data, GB_BLOCK, capacity) != 0) {
        return -ENOMEM;
    }
    free(buffer->data);
    *buffer = (struct goblin_buffer){.data = data, .capacity = capacity};
    return 0;
}

/* The state of one goblin_load. */
struct reader_load {
    struct goblin_buffer *buffer;
    struct goblin_buffer *meta;
    struct goblin_info info;
    int error;
};

/* Stores a chunk of goblin_load in the caller's buffer. The first chunk sizes the buffers and
 * supplies the metadata. */
static int load_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct reader_load *load = arg;
    if (chunk->offset == 0) {
        load->info = *chunk->info;
        load->error = gb_buffer_reserve(load->buffer, chunk->info->size);
        if (load->error == 0 && load->meta != NULL) {
            load->error = gb_buffer_reserve(load->meta, chunk->meta.len);
            if (load->error == 0 && chunk->meta.len > 0) {
                memcpy(load->meta->data, chunk->meta.data, chunk->meta.len);
            }
            load->meta->len = chunk->meta.len;
        }
        if (load->error < 0) {
            return GOBLIN_CHUNK_STOP;
        }
        load->buffer->len = chunk->info->size;
    }
    unsigned char *to = load->buffer->data + chunk->offset;
    /* An aligned tail read has put its bytes at their final offset already. */
    if (chunk->data != to) {
        memcpy(to, chunk->data, chunk->len);
    }
    return GOBLIN_CHUNK_DONE;
}

int goblin_load(struct goblin_reader *reader, struct goblin_slice key, struct goblin_buffer *buffer,
                struct goblin_info *info, struct goblin_buffer *meta)
{
    if (buffer == NULL) {
        return -EINVAL;
    }
    struct reader_load load = {.buffer = buffer, .meta = meta};
    struct goblin_request request = {
        .key = key,
        .flags = meta != NULL ? GOBLIN_GET_META : 0,
        .on_chunk = load_chunk,
        .arg = &load,
    };
    int rc = check_blocking(reader, &request);
    if (rc < 0) {
        return rc;
    }
    uint64_t hash = gb_index_hash(reader->store->index, key.data, key.len);
    if (gb_get_small_load(reader, key, hash, (struct goblin_buffer *[]){buffer, meta}, info)) {
        return GOBLIN_OK;
    }
    /* The device cannot write to a buffer that the caller has taken from malloc. */
    const bool is_aligned = (uintptr_t)buffer->data % GB_BLOCK == 0;
    rc = run_blocking(reader, &request, hash, is_aligned ? buffer : NULL);
    if (load.error < 0) {
        return load.error;
    }
    if (rc != GOBLIN_OK) {
        buffer->len = 0; /* do not return a head without its tail */
    } else if (info != NULL) {
        *info = load.info;
    }
    return rc;
}
