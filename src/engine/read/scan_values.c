/*
 * goblin_scan_values: delivers the values of a key range in order, through a reader's requests.
 *
 * Problem: Reading one value after another would wait for the device once per key, and would read
 * neighbouring values separately (ADR 18).
 *
 * Method: The scan keeps two batches of keys, the one being delivered and the next. Each key has an
 * *entry*. A small resident value is delivered directly when its entry becomes current. Any other
 * entry makes the scan read ahead. It finds the following entries that need the device, merges
 * those that are neighbours on disk into shared reads (shared_read.h), and starts a paused request
 * for each. A paused request reads, but delivers nothing until its entry is current.
 *
 * Invariants: An entry must not wait for a buffer that a later entry has. A request is therefore
 * started ahead only when all reads of the earlier ones have been prepared. If the current entry
 * still finds no buffer or no get, the read-ahead is cancelled.
 */
#include <errno.h>
#include <stdlib.h>

#include <goblin/scan.h>

#include "base/assert.h"
#include "engine/core/catalog/catalog_inline.h"
#include "engine/core/memory/budget.h"
#include "engine/read/reader_internal.h"
#include "engine/read/scan_internal.h"
#include "engine/util/memory_shares.h"
#include "engine/util/rcu.h"

/* Maximum number of started requests. Each may pin an arena block, and puts need those blocks. */
#define REQUESTS_MAX     8u
#define AHEAD_FIRST      16u /* entries in the first read-ahead; doubles each time */
#define AHEAD_MAX        (UINT64_C(2) * GB_KEYBATCH_KEYS)
#define PREFETCH_ENTRIES 16u /* entries whose buckets and items are prefetched together */
/* The longest tail that may use a shared read. */
#define SHARED_TAIL_MAX  (GB_PACKED_MAX + GB_UNIT)

struct scan_value_entry {
    struct goblin_request request;
    struct gb_value_scan *scan;
    struct goblin_slice key;
    uint64_t hash;
    struct gb_shared_read *shared_read;
    int result;
    bool needs_read; /* a lookup during read-ahead found bytes that are not resident */
    bool started;
    bool ended;
    bool delivered; /* at least one chunk reached the callback */
};

/* A batch of keys with their entries. The four numbers are indexes of entries. */
struct scan_value_batch {
    struct gb_keybatch keys;
    struct scan_value_entry entries[GB_KEYBATCH_KEYS];
    uint32_t next;       /* the next to deliver */
    uint32_t prefetched; /* the first not prefetched */
    uint32_t inspected;  /* the first not inspected for read-ahead */
    uint32_t next_start; /* the first not yet considered for a paused request */
};

struct gb_value_scan {
    struct goblin_reader *reader;
    goblin_scan_fn visit;
    void *arg;
    unsigned flags;
    int visit_result; /* the last result of `visit`; nonzero stops the scan */
    int error;        /* of the first value that could not be delivered */
    size_t left;      /* objects still to deliver, within the range's limit */
    uint32_t ahead;   /* how many entries the read-ahead may inspect */
    uint32_t active;  /* started requests that have not ended */
    bool running;
    struct scan_value_entry *current;      /* being delivered by a request; NULL: none */
    struct scan_value_entry *last_started; /* the last entry started ahead; NULL: none */
    unsigned batch_index;                  /* index of the batch being delivered */
    struct gb_scan scan;
    struct gb_shared_reads shared_reads;
    struct scan_value_batch batches[2];
};

/* ---- memory -------------------------------------------------------------------------------- */

void gb_value_scan_free(struct goblin_reader *reader)
{
    if (reader->shared_reads != NULL) {
        gb_shared_reads_fini(reader->shared_reads);
    }
    free(reader->value_scan);
    reader->value_scan = NULL;
    reader->shared_reads = NULL;
}

/* Allocates the reader's scan state on first use. Returns 0, -ENOMEM, or -EBUSY if the reader is
 * already in a scan. */
static int alloc_scan(struct goblin_reader *reader)
{
    struct goblin *store = reader->store;
    struct gb_value_scan *scan = reader->value_scan;
    if (scan != NULL) {
        return scan->running ? -EBUSY : 0;
    }
    if (!gb_budget_take(store, GB_ACCOUNT_READ, sizeof(*scan),
                        gb_memory_share(GB_MEMORY_VALUE_SCANS, store->budget.total))) {
        return -ENOMEM;
    }
    scan = malloc(sizeof(*scan));
    if (scan == NULL) {
        gb_budget_refund(store, GB_ACCOUNT_READ, sizeof(*scan));
        gb_store_rebudget(store);
        return -ENOMEM;
    }
    scan->reader = reader;
    scan->running = false;
    gb_shared_reads_init(&scan->shared_reads);
    reader->value_scan = scan;
    reader->shared_reads = &scan->shared_reads;
    reader->budget_bytes += sizeof(*scan);
    return 0;
}

/* ---- batches of keys ------------------------------------------------------------------------ */

static int on_entry_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct scan_value_entry *entry = arg;
    struct gb_value_scan *scan = entry->scan;
    entry->delivered = true;
    scan->visit_result = scan->visit(scan->arg, entry->key, chunk);
    return scan->visit_result != 0 ? GOBLIN_CHUNK_STOP : GOBLIN_CHUNK_DONE;
}

static void on_entry_done(void *arg, int result, const struct goblin_info *info)
{
    struct scan_value_entry *entry = arg;
    (void)info;
    GB_DEV_ASSERT(!entry->ended && (!entry->started || entry->scan->active > 0));
    entry->result = result;
    entry->ended = true;
    if (entry->started) {
        entry->scan->active--;
    }
}

static uint32_t remaining(const struct scan_value_batch *batch)
{
    return batch->keys.count - batch->next;
}

/* Refills `batch` with the next keys, but no more than the limit needs in addition to those left in
 * the other batch. Returns their number, possibly 0, or a negative error. */
static int refill_batch(struct gb_value_scan *scan, struct scan_value_batch *batch)
{
    GB_DEV_ASSERT(remaining(batch) == 0);
    const struct scan_value_batch *other = &scan->batches[batch == &scan->batches[0]];
    size_t max_keys = scan->left - gb_min(scan->left, remaining(other));
    int count = gb_scan_next(&scan->scan, &batch->keys, max_keys);
    if (scan->last_started >= batch->entries &&
        scan->last_started < batch->entries + GB_KEYBATCH_KEYS) {
        scan->last_started = NULL; /* that entry has been delivered, and is overwritten now */
    }
    batch->next = 0;
    batch->prefetched = 0;
    batch->inspected = 0;
    batch->next_start = 0;
    for (int i = 0; i < count; i++) {
        struct scan_value_entry *entry = &batch->entries[i];
        *entry = (struct scan_value_entry){.scan = scan,
                                           .key = gb_keybatch_key(&batch->keys, (uint32_t)i)};
        entry->hash = gb_index_hash(scan->reader->store->index, entry->key.data, entry->key.len);
        entry->request = (struct goblin_request){
            .key = entry->key,
            .flags = scan->flags,
            .on_chunk = on_entry_chunk,
            .on_done = on_entry_done,
            .arg = entry,
        };
    }
    return count;
}

/* Prefetches the buckets and items of entry `i` and the following entries, unless `i` has been
 * prefetched. */
static void prefetch_entries(const struct gb_value_scan *scan, struct scan_value_batch *batch,
                             uint32_t i)
{
    const struct gb_index *index = scan->reader->store->index;
    if (i < batch->prefetched) {
        return;
    }
    uint32_t end = (uint32_t)gb_min(i + PREFETCH_ENTRIES, batch->keys.count);
    for (uint32_t j = i; j < end; j++) {
        gb_index_prefetch(index, batch->entries[j].hash);
    }
    for (uint32_t j = i; j < end; j++) {
        gb_index_prefetch_item(index, batch->entries[j].hash);
    }
    batch->prefetched = end;
}

/* ---- reading ahead ------------------------------------------------------------------------- */

/* Plans a shared read for the non-resident bytes and the checksums of the payload at `place`.
 * Returns NULL if the request must read for itself. Call it inside the read-side section. */
static struct gb_shared_read *plan_shared_read(struct goblin_reader *reader, uint64_t place,
                                               uint64_t size, uint32_t resident)
{
    struct goblin *store = reader->store;
    struct gb_segment *segment = gb_segment_at(&store->segments, place);
    uint32_t alignment = gb_store_drive(store, segment)->alignment.offset;
    uint64_t offset = gb_place_offset(place);
    uint64_t end = gb_table_offset(offset, size) + gb_units(size) * GB_SUM_SIZE;
    return gb_shared_read_plan(reader, segment, gb_align_down(offset + resident, alignment),
                               gb_align_up(end, alignment));
}

/* Looks the entry up to predict whether it needs the device, and plans a shared read for a short,
 * contiguous tail. The prediction may become outdated: the request does its own lookup. */
static void predict_read(struct gb_value_scan *scan, struct scan_value_entry *entry)
{
    struct goblin *store = scan->reader->store;
    struct gb_glimpse lookup;
    struct gb_unpacked unpacked;
    gb_rcu_read_lock();
    const struct gb_item *item =
        gb_catalog_find(store, entry->hash, entry->key, &lookup, &unpacked);
    if (item != NULL && !gb_item_ram_only(item)) {
        uint64_t place = atomic_load_explicit(&item->place, memory_order_relaxed);
        uint64_t size = gb_item_size(item);
        uint32_t resident = gb_item_resident(item);
        bool direct = gb_item_form(item) == GB_FORM_DIRECT;
        entry->needs_read = gb_index_unchanged(&lookup) && resident < size;
        if (entry->needs_read && direct && size - resident <= SHARED_TAIL_MAX) {
            entry->shared_read = plan_shared_read(scan->reader, place, size, resident);
        }
    }
    gb_rcu_read_unlock();
}

static void drop_plan(struct scan_value_entry *entry)
{
    if (entry->shared_read != NULL) {
        gb_shared_read_unplan(entry->shared_read);
        entry->shared_read = NULL;
    }
}

/* Returns whether the scan may start another request. It uses at most REQUESTS_MAX gets, and leaves
 * a quarter of the reader's gets to other requests, but may always use one. */
static bool can_start_request(const struct gb_value_scan *scan)
{
    const struct goblin_reader *reader = scan->reader;
    unsigned max_requests =
        (unsigned)gb_min(REQUESTS_MAX, reader->get_count - reader->get_count / 4);
    return reader->free_gets != NULL && (scan->active < max_requests || scan->active == 0);
}

/* Starts the entry's paused request, which replaces the entry's plan by an attached piece if it
 * can. */
static void start_request(struct gb_value_scan *scan, struct scan_value_entry *entry)
{
    GB_DEV_ASSERT(!entry->started);
    entry->started = true;
    scan->active++;
    gb_get_start_ahead(scan->reader, &entry->request, entry->hash, entry->shared_read);
    drop_plan(entry);
}

/* Returns whether the request last started ahead still has reads to prepare. */
static bool has_unplanned_reads(const struct gb_value_scan *scan)
{
    return scan->last_started != NULL && !scan->last_started->ended &&
           !gb_get_is_planned(&scan->last_started->request);
}

/* Predicts the reads of the batch's entries before `end` that have not been inspected yet. */
static void inspect_ahead(struct gb_value_scan *scan, struct scan_value_batch *batch, uint32_t end)
{
    batch->inspected = (uint32_t)gb_max(batch->inspected, batch->next);
    for (; batch->inspected < gb_min(end, batch->keys.count); batch->inspected++) {
        prefetch_entries(scan, batch, batch->inspected);
        predict_read(scan, &batch->entries[batch->inspected]);
    }
}

/* Starts requests, in order, for the inspected entries that need the device. Returns false if it
 * had to stop at an entry that cannot start yet. */
static bool start_ahead(struct gb_value_scan *scan, struct scan_value_batch *batch)
{
    batch->next_start = (uint32_t)gb_max(batch->next_start, batch->next);
    for (; batch->next_start < batch->inspected; batch->next_start++) {
        struct scan_value_entry *entry = &batch->entries[batch->next_start];
        /* The entry's shared read has not started. */
        bool late = entry->shared_read != NULL && entry->shared_read->data == NULL;
        if (entry->needs_read && (late || has_unplanned_reads(scan) || !can_start_request(scan))) {
            return false;
        }
        if (entry->needs_read) {
            start_request(scan, entry);
            scan->last_started = entry;
        }
    }
    return true;
}

/* Extends the read-ahead if it is running low, then starts and submits as many reads and requests
 * as possible. Returns 0 or an error of gb_scan_next. */
static int read_ahead(struct gb_value_scan *scan)
{
    struct goblin_reader *reader = scan->reader;
    struct scan_value_batch *batch = &scan->batches[scan->batch_index];
    struct scan_value_batch *other = &scan->batches[!scan->batch_index];
    /* Count the entries that have been inspected but not delivered. */
    uint32_t inspected = batch->inspected - (uint32_t)gb_min(batch->next, batch->inspected);
    inspected += remaining(other) > 0 ? other->inspected : 0;
    if ((scan->flags & GOBLIN_GET_RESIDENT) != 0) {
        return 0;
    }
    /* When they have shrunk to half the read-ahead distance, double the distance and inspect up to
     * it, continuing in the other batch if this one is too short. */
    if (inspected <= scan->ahead / 2) {
        scan->ahead = (uint32_t)gb_min(UINT64_C(2) * scan->ahead, AHEAD_MAX);
        inspect_ahead(scan, batch, batch->next + scan->ahead);
        uint32_t more = scan->ahead - (uint32_t)gb_min(scan->ahead, remaining(batch));
        if (more > 0) {
            int rc = remaining(other) == 0 ? refill_batch(scan, other) : 0;
            if (rc < 0) {
                return rc;
            }
            inspect_ahead(scan, other, more);
        }
    }
    gb_shared_reads_start(reader);
    if (start_ahead(scan, batch) && remaining(other) > 0) {
        (void)start_ahead(scan, other);
    }
    (void)reader->queue->io->ops->queue_submit(reader->queue);
    return 0;
}

/* Drops the plans of all undelivered entries and cancels their requests, except the current entry's
 * request. This frees their gets and buffers; the entries can be started again later. */
static void cancel_read_ahead(struct gb_value_scan *scan)
{
    for (unsigned i = 0; i < 2; i++) {
        struct scan_value_batch *batch = &scan->batches[i];
        for (uint32_t j = batch->next; j < batch->keys.count; j++) {
            struct scan_value_entry *entry = &batch->entries[j];
            drop_plan(entry);
            if (entry != scan->current && entry->started && !entry->ended) {
                goblin_cancel(scan->reader, &entry->request);
                entry->started = false;
                entry->ended = false;
            }
        }
    }
    scan->last_started = NULL;
}

/* ---- delivering values ---------------------------------------------------------------------- */

/* Waits until the scan may start a request. Returns 0, an error of the ring, or -EAGAIN if no get
 * is available and no read in flight could free one. */
static int wait_for_get(struct gb_value_scan *scan)
{
    struct goblin_reader *reader = scan->reader;
    while (!can_start_request(scan)) {
        /* Later entries may have all the gets, unless requests outside the scan do. */
        cancel_read_ahead(scan);
        bool idle = reader->queue->io->ops->queue_in_flight(reader->queue) == 0;
        int rc = goblin_poll(reader, -1);
        if (rc < 0) {
            return rc;
        }
        if (idle && !can_start_request(scan)) {
            return -EAGAIN;
        }
    }
    return 0;
}

/* Delivers a value that is not small or not resident: reads ahead, starts the entry's request if
 * necessary, and polls until it ends. Returns 0 or an error that ends the scan; the request's own
 * result is in entry->result. */
static int deliver_by_request(struct gb_value_scan *scan, struct scan_value_entry *entry)
{
    int rc = read_ahead(scan);
    if (rc == 0 && !entry->started) {
        rc = wait_for_get(scan);
    }
    if (rc < 0) {
        return rc;
    }
    if (!entry->started) {
        start_request(scan, entry);
    }
    if (!entry->ended) {
        gb_get_start_delivery(&entry->request);
    }
    while (rc >= 0 && !entry->ended) {
        if (gb_get_is_starved(&entry->request)) {
            cancel_read_ahead(scan); /* later entries have the buffers that it needs */
        }
        bool starved = gb_get_is_starved(&entry->request);
        rc = gb_reader_wait(scan->reader);
        /* An idle device is an error only if the request still lacks a buffer. */
        rc = rc == -EAGAIN && (!starved || entry->ended) ? 0 : rc;
    }
    return rc;
}

/* Delivers the batch's next entry. Returns 0 to continue, or the result that ends the scan: an
 * error or the callback's nonzero result. A value that cannot be read only sets scan->error. */
static int deliver_next(struct gb_value_scan *scan, struct scan_value_batch *batch)
{
    struct scan_value_entry *entry = &batch->entries[batch->next];
    prefetch_entries(scan, batch, batch->next);
    int rc = 0;
    if (entry->started || scan->reader->free_gets == NULL ||
        gb_get_small(scan->reader, &entry->request, entry->hash) == GB_GET_NOT_SMALL) {
        scan->current = entry;
        rc = deliver_by_request(scan, entry);
        scan->current = NULL;
    }
    if (rc < 0 || scan->visit_result != 0) {
        return rc < 0 ? rc : scan->visit_result;
    }
    drop_plan(entry);
    batch->next++;
    if (entry->delivered) {
        scan->left--;
    }
    if (!entry->delivered) {
        gb_scan_count_skipped(&scan->scan);
    }
    /* In a cache a damaged value is no error: it has been dropped, as if evicted. */
    bool dropped =
        entry->result == GOBLIN_ECORRUPT && scan->reader->store->options.mode == GOBLIN_MODE_CACHE;
    if (entry->result < 0 && !dropped && scan->error == 0) {
        scan->error = entry->result;
    }
    return 0;
}

/* Delivers entries, switching between the two batches, until the range or its limit ends (0), or
 * deliver_next returns a nonzero result. */
static int deliver_all(struct gb_value_scan *scan)
{
    while (scan->left > 0) {
        struct scan_value_batch *batch = &scan->batches[scan->batch_index];
        if (remaining(batch) > 0) {
            int rc = deliver_next(scan, batch);
            if (rc != 0) {
                return rc;
            }
            continue;
        }
        scan->batch_index = !scan->batch_index;
        batch = &scan->batches[scan->batch_index];
        int count = remaining(batch) > 0 ? 1 : refill_batch(scan, batch);
        if (count <= 0) {
            return count;
        }
    }
    return 0; /* the limit has been reached */
}

/* ---- the public call ------------------------------------------------------------------------ */

int goblin_scan_values(struct goblin_reader *reader, const struct goblin_range *range,
                       unsigned flags, goblin_scan_fn visit, void *arg)
{
    if (gb_store_is_inherited(reader->store)) {
        return GOBLIN_EFORKED;
    }
    static const struct goblin_range all;
    range = range != NULL ? range : &all;
    int rc = alloc_scan(reader);
    if (rc < 0) {
        return rc;
    }
    struct gb_value_scan *scan = reader->value_scan;
    rc = gb_scan_init(&scan->scan, reader->store, range);
    if (rc < 0) {
        return rc;
    }
    scan->visit = visit;
    scan->arg = arg;
    scan->flags = flags;
    scan->visit_result = 0;
    scan->error = 0;
    scan->left = gb_scan_limit(range);
    scan->ahead = AHEAD_FIRST / 2;
    scan->active = 0;
    scan->current = NULL;
    scan->last_started = NULL;
    scan->batch_index = 0;
    for (unsigned i = 0; i < 2; i++) {
        scan->batches[i].keys.count = 0;
        scan->batches[i].next = 0;
        scan->batches[i].inspected = 0;
    }
    scan->running = true;
    rc = deliver_all(scan);
    cancel_read_ahead(scan);
    gb_scan_page_fini(&scan->scan);
    scan->running = false;
    /* Report a lost value even if the callback stopped the scan. Otherwise the caller would resume
     * after that value without knowing of it. */
    rc = scan->error < 0 ? scan->error : rc;
    return rc != 0 ? rc : GOBLIN_OK;
}
