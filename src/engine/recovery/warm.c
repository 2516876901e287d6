/*
 * Warming after open: heads from the file of a clean close, then from the log, hottest first.
 *
 * From the log objects are taken in the order in which they lie there, as many as a batch holds.
 * Where small ones lie close together they are read together, front to back; the others in flights
 * of several reads at once.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "engine/disk/segment_reader.h"
#include "engine/index/span.h"
#include "engine/read/reader_internal.h"
#include "engine/recovery/heads.h"
#include "engine/recovery/recover.h"
#include "engine/util/rcu.h"

#define WARM_FLIGHTS 8u             /* objects read at once */
#define BATCH_LEAST  (128 * GB_KIB) /* memory for what is wanted next, with keys, at least */
#define BATCH_MOST   (64 * GB_MIB)
#define BATCH_SHARE  32u           /* of the store's memory */
#define NEAR_BYTES   (64 * GB_KIB) /* of an object, and from the first of some to the last */
#define NEAR_COUNT   4u            /* so many there are read together */

struct wanted {
    uint64_t place;
    uint64_t sequence;
    uint32_t size; /* of a small payload in one piece; 0: it is neither */
    uint32_t resident;
    uint32_t key_at; /* in the batch */
    uint32_t key_len;
};

/* An object on its way from the log into the room that was laid for it. */
struct flight {
    struct warming *warming;
    struct goblin_request request;
    struct gb_promotion promotion;
    uint32_t resident;
    bool busy;
};

struct warming {
    struct goblin *store;
    struct goblin_reader *reader;
    unsigned least; /* accesses of the objects this pass takes */
    unsigned most;
    /* A batch: what is wanted from the front on, the keys from the end of the room downwards. */
    struct wanted *wanted;
    unsigned count;
    uint32_t room;
    uint32_t keys_at;
    struct flight flights[WARM_FLIGHTS];
    /* Small objects: the segment being read, held by `readers`, and room for one payload. */
    struct gb_segment *segment;
    struct gb_segment_reader tape;
    unsigned char *payload;
};

/* ---- which --------------------------------------------------------------------------------- */

static uint32_t target_of(const struct goblin *store, const struct gb_item *item)
{
    uint64_t size = gb_item_size(item);
    uint64_t target = gb_residency_initial(store, size);
    if (store->options.residency == GOBLIN_RESIDENCY_ADAPTIVE) {
        target = gb_max(target, gb_item_warm(item));
    }
    uint64_t most = gb_arena_item_max(&store->arena) - GB_HEADER_WIDE_BYTES -
                    gb_item_key_len(item) - gb_item_side_len(item) - 8;
    bool spans = target == size && size <= gb_arena_span_most(&store->arena);
    return (uint32_t)(target <= most || spans ? target : gb_align_down(most, GB_BLOCK));
}

static size_t room_left(const struct warming *warming)
{
    return warming->keys_at - warming->count * sizeof(struct wanted);
}

static struct goblin_slice key_of(const struct warming *warming, const struct wanted *wanted)
{
    return (struct goblin_slice){(const unsigned char *)warming->wanted + wanted->key_at,
                                 wanted->key_len};
}

static bool is_small(const struct gb_item *item)
{
    return gb_item_form(item) == GB_FORM_DIRECT && gb_item_size(item) <= NEAR_BYTES;
}

static void want_item(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    (void)locked;
    struct warming *warming = arg;
    uint32_t target = target_of(warming->store, item);
    uint32_t epoch = atomic_load_explicit(&warming->store->residency.epoch, memory_order_relaxed);
    unsigned count = gb_heat_count(atomic_load_explicit(&item->heat, memory_order_relaxed), epoch);
    if (gb_item_resident(item) >= target || count < warming->least || count > warming->most ||
        gb_item_ram_only(item) || room_left(warming) < sizeof(struct wanted) + GOBLIN_KEY_MAX) {
        return;
    }
    struct wanted *wanted = &warming->wanted[warming->count++];
    *wanted = (struct wanted){
        .place = atomic_load_explicit(&item->place, memory_order_relaxed),
        .sequence = atomic_load_explicit(&item->sequence, memory_order_relaxed),
        .size = is_small(item) ? (uint32_t)gb_item_size(item) : 0,
        .resident = target,
        .key_len = gb_item_key_len(item),
    };
    warming->keys_at -= wanted->key_len;
    wanted->key_at = warming->keys_at;
    memcpy((unsigned char *)warming->wanted + wanted->key_at, gb_item_key(item), wanted->key_len);
}

static int by_place(const void *a, const void *b)
{
    const struct wanted *x = a;
    const struct wanted *y = b;
    return (x->place > y->place) - (x->place < y->place);
}

/* How many of the wanted from `i` on, in order, lie within NEAR_BYTES and are small. */
static unsigned count_near(const struct warming *warming, unsigned i)
{
    const struct wanted *wanted = &warming->wanted[i];
    unsigned n = 0;
    while (i + n < warming->count && wanted[n].size > 0 &&
           wanted[n].place + wanted[n].size <= wanted->place + NEAR_BYTES) {
        n++;
    }
    return n;
}

/* ---- reading ------------------------------------------------------------------------------- */

static void take_bytes(struct flight *flight, uint64_t at, const void *bytes, size_t len)
{
    if (len > 0 && at < flight->resident) {
        memcpy(gb_promotion_bytes(flight->warming->store, &flight->promotion) + at, bytes,
               gb_min(len, flight->resident - at));
    }
}

static int take_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct flight *flight = arg;
    take_bytes(flight, 0, chunk->meta.data, chunk->meta.len);
    take_bytes(flight, chunk->info->meta_len + chunk->offset, chunk->data, chunk->len);
    return GOBLIN_CHUNK_DONE;
}

static void land(void *arg, int result, const struct goblin_info *info)
{
    (void)info;
    struct flight *flight = arg;
    if (result == GOBLIN_OK) {
        gb_residency_finish(flight->warming->store, &flight->promotion);
    } else {
        gb_residency_drop(flight->warming->store, &flight->promotion);
    }
    flight->busy = false;
}

static int find_flight(struct warming *warming, struct flight **out)
{
    for (;;) {
        for (unsigned i = 0; i < WARM_FLIGHTS; i++) {
            if (!warming->flights[i].busy) {
                *out = &warming->flights[i];
                return 0;
            }
        }
        int rc = goblin_poll(warming->reader, -1);
        if (rc < 0) {
            return rc;
        }
    }
}

static void let_segment_go(struct warming *warming)
{
    if (warming->segment != NULL) {
        gb_segment_reader_close(&warming->tape);
        atomic_fetch_sub(&warming->segment->readers, 1);
        warming->segment = NULL;
    }
}

/* Holds the segment in which the object lies, if it still does, and all of it is on the device. */
static bool hold_segment(struct warming *warming, const struct wanted *wanted)
{
    struct goblin *store = warming->store;
    const struct goblin_slice key = key_of(warming, wanted);
    struct gb_segment *segment = gb_segment_at(&store->segments, wanted->place);
    uint64_t end = gb_table_offset(gb_place_offset(wanted->place), wanted->size) +
                   gb_units(wanted->size) * GB_SUM_SIZE;
    if (segment != warming->segment) {
        let_segment_go(warming);
        struct gb_glimpse glimpse;
        gb_rcu_read_lock();
        const struct gb_item *item =
            gb_index_find(store->index, gb_index_hash(store->index, key.data, key.len), key.data,
                          key.len, &glimpse);
        bool there = item != NULL &&
                     atomic_load_explicit(&item->place, memory_order_relaxed) == wanted->place &&
                     gb_index_unchanged(&glimpse);
        if (there) {
            atomic_fetch_add(&segment->readers, 1);
        }
        gb_rcu_read_unlock();
        if (!there) {
            return false;
        }
        if (gb_segment_reader_open_narrow(&warming->tape, &store->segments, segment) < 0) {
            atomic_fetch_sub(&segment->readers, 1);
            return false;
        }
        warming->segment = segment;
    }
    return atomic_load_explicit(&segment->written, memory_order_acquire) >= end;
}

/* One small object, from the tape. 1: it is done with; 0: it must be read by itself. */
static int warm_near(struct warming *warming, const struct wanted *wanted)
{
    struct goblin *store = warming->store;
    uint64_t offset = gb_place_offset(wanted->place);
    const unsigned char *first = NULL;
    if (!hold_segment(warming, wanted) ||
        gb_segment_reader_at(&warming->tape, offset, 1, &first) < 0 ||
        gb_segment_reader_payload(&warming->tape, offset, wanted->size, warming->payload) < 0) {
        return 0;
    }
    struct gb_promotion promotion;
    int rc = gb_residency_restore(store, key_of(warming, wanted), wanted->sequence,
                                  wanted->resident, &promotion);
    if (rc > 0) {
        memcpy(gb_promotion_bytes(store, &promotion), warming->payload, wanted->resident);
        gb_residency_finish(store, &promotion);
    }
    return rc < 0 ? rc : 1;
}

/* Starts reading one object's first bytes. Negative: stop warming. */
static int warm_alone(struct warming *warming, const struct wanted *wanted)
{
    struct flight *flight = NULL;
    int rc = find_flight(warming, &flight);
    if (rc < 0) {
        return rc;
    }
    const struct goblin_slice key = key_of(warming, wanted);
    struct goblin *store = warming->store;
    uint32_t resident = wanted->resident;
    rc = gb_residency_restore(store, key, wanted->sequence, resident, &flight->promotion);
    if (rc == 0 && resident > store->options.head_bytes) {
        resident = store->options.head_bytes; /* its span may have found no room */
        rc = gb_residency_restore(store, key, wanted->sequence, resident, &flight->promotion);
    }
    if (rc <= 0) {
        return rc;
    }
    flight->warming = warming;
    flight->resident = resident;
    flight->busy = true;
    flight->request = (struct goblin_request){
        .key = key,
        .length = resident, /* metadata comes on top; what is too much is not kept */
        .flags = GOBLIN_GET_META | GOBLIN_GET_QUIET,
        .on_chunk = take_chunk,
        .on_done = land,
        .arg = flight,
    };
    rc = gb_native_submit(warming->reader, &flight->request);
    if (rc < 0) {
        land(flight, rc, NULL);
    }
    return rc < 0 ? rc : 0;
}

static int warm_batch(struct warming *warming)
{
    int rc = 0;
    unsigned together = 0; /* of those from `i` on */
    qsort(warming->wanted, warming->count, sizeof(*warming->wanted), by_place);
    for (unsigned i = 0; rc >= 0 && i < warming->count; i++) {
        const struct wanted *wanted = &warming->wanted[i];
        if (atomic_load(&warming->store->keeper_stop)) {
            rc = -ECANCELED;
            break;
        }
        if (together == 0) {
            unsigned near = count_near(warming, i);
            together = near >= NEAR_COUNT ? near : 0;
        }
        rc = together > 0 ? warm_near(warming, wanted) : 0;
        rc = rc == 0 ? warm_alone(warming, wanted) : rc;
        together -= together > 0;
    }
    let_segment_go(warming);
    return rc < 0 ? rc : 0;
}

/* What is in flight lands. */
static void land_all(struct warming *warming)
{
    while (goblin_poll(warming->reader, -1) > 0) {
    }
}

static int run_pass(struct warming *warming)
{
    uint64_t cursor = 0;
    int rc = 0;
    do {
        warming->count = 0;
        warming->keys_at = warming->room;
        do {
            gb_index_scan_bucket(warming->store->index, &cursor, want_item, warming);
        } while (cursor != 0 && room_left(warming) > BATCH_LEAST / 2);
        rc = warm_batch(warming);
        land_all(warming); /* their keys are in the batch */
    } while (rc == 0 && cursor != 0);
    return rc;
}

/* Memory for a batch: more of it, from the budget, if that is far from spent. */
static uint32_t take_room(struct goblin *store, uint64_t *taken)
{
    const struct gb_arena *arena = &store->arena;
    uint64_t share = gb_min(store->budget.total / BATCH_SHARE, BATCH_MOST);
    uint64_t allowed = atomic_load(&arena->allowed);
    uint64_t used = atomic_load(&arena->used);
    uint64_t left = allowed > used ? (allowed - used) * arena->block_bytes : 0;
    *taken = 0;
    if (share > BATCH_LEAST && left > 4 * share &&
        gb_store_take_memory(store, &store->budget.write, share, UINT64_MAX)) {
        *taken = share;
    }
    return (uint32_t)gb_align_down(gb_max(BATCH_LEAST, *taken), GB_BLOCK);
}

static void warm_from_log(struct goblin *store)
{
    static const unsigned bounds[][2] = {{8, 15}, {2, 7}, {0, 1}};
    struct warming warming = {.store = store};
    uint64_t taken = 0;
    warming.room = take_room(store, &taken);
    warming.wanted = malloc(warming.room);
    warming.payload = malloc(NEAR_BYTES);
    const struct goblin_reader_options options = {.requests = 2 * WARM_FLIGHTS};
    if (warming.wanted != NULL && warming.payload != NULL &&
        gb_native_reader_create(&warming.reader, store, &options) >= 0) {
        int rc = 0;
        for (unsigned i = 0; rc == 0 && i < 3; i++) {
            warming.least = bounds[i][0];
            warming.most = bounds[i][1];
            rc = run_pass(&warming);
        }
    }
    goblin_reader_destroy(warming.reader);
    free(warming.payload);
    free(warming.wanted);
    atomic_fetch_sub(&store->budget.write, taken);
    gb_store_rebudget(store);
}

void gb_warm(struct goblin *store)
{
    int rc = 0;
    if (store->heads_salt != 0 && store->heads_dir != NULL) {
        rc = gb_heads_load(store, store->heads_salt);
        if (rc == GOBLIN_ECORRUPT) {
            gb_store_log(store, GOBLIN_LOG_WARN,
                         "the heads file is damaged: reading heads from the log");
        }
    }
    if (rc != -ENOMEM) {
        warm_from_log(store);
    }
    atomic_store(&store->warming, false);
}
