/*
 * The life of a read request, from the index lookup to its last chunk. get_small.c has the fast
 * path for small resident objects, and tail.c does the device reads.
 *
 * Problem: A request delivers one value in order, the head from RAM and the tail from disk.
 * Meanwhile the key may be overwritten, its item moved, and its segment collected. Callbacks may
 * hold chunks, and may submit or cancel requests.
 *
 * Method: The lookup runs in an RCU read-side section. Before leaving it, the get pins the item's
 * arena block, or copies the item if pinning is refused, and counts itself as a reader of the
 * value's segments. It delivers the resident bytes at once. gb_get_advance then alternates between
 * delivering verified pieces and planning more reads. If the object is being promoted, the pieces
 * are also copied into its new item.
 *
 * Invariants: Chunks are delivered in order, without gaps, and on_done is called exactly once. A
 * request can end while its reads are in flight, so ending it (gb_get_end) is separate from
 * releasing its get (gb_get_recycle). The pin, the segments and the buffers are kept until then.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "engine/core/catalog/catalog_inline.h"
#include "engine/read/limit.h"
#include "engine/read/pin.h"
#include "engine/read/reader_internal.h"
#include "engine/read/usage.h"
#include "engine/util/error_kinds.h"
#include "engine/util/rcu.h"

#define POPULAR_ACCESSES 4u

/* ---- ending a request ----------------------------------------------------------------------- */

void gb_get_recycle(struct gb_get *get)
{
    if (get->request != NULL || get->in_flight > 0 || get->in_callback || get->free) {
        return;
    }
    struct goblin_reader *reader = get->reader;
    while (get->piece_count > 0) {
        gb_tail_release(get, &get->pieces[get->piece_head], false);
    }
    /* Buffers that the caller still holds stay in use, but no longer count against this get. */
    for (unsigned i = 0; get->held_buffers > 0 && i < reader->buffer_count; i++) {
        if (reader->buffers[i].holder == get) {
            reader->buffers[i].holder = NULL;
            get->held_buffers--;
        }
    }
    for (unsigned i = 0; i < 2; i++) {
        get->windows[i].used = false;
        get->windows[i].refs = 0;
    }
    gb_tail_release_segments(get);
    if (get->pinned != 0) {
        gb_arena_unpin(&reader->store->arena, reader->pin_slots, get->pinned);
        get->pinned = 0;
    }
    free(get->meta);
    get->meta = NULL;
    if (get->abandoned != NULL) {
        free(get->abandoned);
        get->abandoned = NULL;
    }
    get->item = NULL;
    /* A held chunk may point into `clone` or `small`. The get then only leaves the active list;
     * gb_get_release_hold calls this function again to free it. */
    if (get->small_holds == 0) {
        free(get->clone);
        get->clone = NULL;
    }
    if (get->link != NULL) {
        *get->link = get->next;
        if (get->next != NULL) {
            get->next->link = get->link;
        }
        get->link = NULL;
        GB_DEV_ASSERT(reader->active_count > 0);
        reader->active_count--;
    }
    if (get->small_holds == 0) {
        get->free = true;
        get->next = reader->free_gets;
        reader->free_gets = get;
    }
}

void gb_get_end(struct gb_get *get, int result)
{
    struct goblin_reader *reader = get->reader;
    struct goblin_request *request = get->request;
    if (request == NULL) {
        return;
    }
    get->request = NULL;
    if (get->promotion.place != 0) {
        gb_residency_drop(reader->store, &get->promotion);
    }
    bool counts = gb_usage_is_get(request->flags);
    bool found = result == GOBLIN_OK || result == GOBLIN_ECANCELED;
    if (counts && found) {
        gb_counters_add(&reader->counters, GB_COUNT_hits, 1);
    } else if (counts && result == GOBLIN_MISS) {
        gb_counters_add(&reader->counters, GB_COUNT_misses, 1);
    }
    if (get->result != NULL) {
        *get->result = result;
    }
    if (request->on_done != NULL) {
        request->on_done(request->arg, result, result == GOBLIN_OK ? &get->info : NULL);
    }
}

/* ---- delivering chunks ---------------------------------------------------------------------- */

/* Passes one chunk to the request's on_chunk. Returns false if the callback stopped or cancelled
 * the request, which has then ended. Sets chunk->hold to UINT64_MAX unless the callback holds the
 * chunk. */
static bool call_on_chunk(struct gb_get *get, struct goblin_chunk *chunk)
{
    GB_DEV_ASSERT(!get->in_callback && !get->paused);
    struct goblin_reader *reader = get->reader;
    struct goblin_request *request = get->request;
    chunk->info = &get->info;
    chunk->last = get->deliver_at >= get->end;
    if (!get->delivered && get->want_meta) {
        chunk->meta = (struct goblin_slice){get->meta, get->meta_len};
    }
    get->delivered = true;
    gb_counters_add(&reader->counters, GB_COUNT_get_bytes, chunk->len);
    gb_counters_add(&reader->counters, GB_COUNT_get_resident_bytes,
                    chunk->resident ? chunk->len : 0);
    get->in_callback = true;
    int action = request->on_chunk(request->arg, chunk);
    get->in_callback = false;
    if (action == GOBLIN_CHUNK_HOLD) {
        if (chunk->hold % GB_HOLD_KINDS == GB_HOLD_BLOCK) {
            /* Give the held chunk a pin of its own. The get's pin protects the block meanwhile. */
            gb_arena_pin_again(&reader->store->arena, reader->pin_slots, get->pinned);
        } else if (chunk->hold % GB_HOLD_KINDS == GB_HOLD_SMALL) {
            get->small_holds++;
        }
    }
    if (action < 0 && get->request != NULL) {
        gb_get_end(get, GOBLIN_ECANCELED);
    }
    /* deliver_piece checks this to learn whether the caller keeps the buffer. */
    chunk->hold = action == GOBLIN_CHUNK_HOLD ? chunk->hold : UINT64_MAX;
    return get->request != NULL;
}

/* Delivers the part of the payload range [from, from + len) that the request wants next, and
 * saves any requested metadata from it. Other bytes are skipped. Returns false if the request
 * has ended. */
static bool deliver_range(struct gb_get *get, uint64_t from, const unsigned char *bytes,
                          uint64_t len, struct goblin_chunk *chunk)
{
    if (get->want_meta && from < get->meta_len) {
        memcpy(get->meta + from, bytes, gb_min(len, get->meta_len - from));
    }
    uint64_t begin = gb_max(from, get->deliver_at);
    uint64_t end = gb_min(from + len, get->end);
    if (begin >= end || begin != get->deliver_at) {
        return get->request != NULL;
    }
    chunk->data = bytes + (begin - from);
    chunk->len = end - begin;
    chunk->offset = begin - get->meta_len;
    get->deliver_at = end;
    return call_on_chunk(get, chunk);
}

/* Copies the bytes of a verified piece that a pending promotion needs next, and finishes the
 * promotion when its item is complete. */
static void fill_promotion(struct gb_get *get, const struct gb_piece *piece,
                           const unsigned char *bytes)
{
    struct gb_promotion *promotion = &get->promotion;
    if (promotion->place == 0 || piece->from > promotion->filled ||
        piece->to <= promotion->filled) {
        return;
    }
    uint64_t skip = promotion->filled - piece->from;
    uint64_t n = gb_min(piece->to, promotion->resident) - promotion->filled;
    memcpy(gb_promotion_bytes(get->reader->store, promotion) + promotion->filled, bytes + skip, n);
    promotion->filled += (uint32_t)n;
    if (promotion->filled == promotion->resident) {
        gb_residency_finish(get->reader->store, promotion);
    }
}

/* Delivers an empty chunk if none has been delivered: even an empty range or value yields one
 * chunk. Returns false if the callback ended the request. */
static bool ensure_one_chunk(struct gb_get *get)
{
    if (get->delivered) {
        return true;
    }
    struct goblin_chunk chunk = {
        .data = get->small,
        .resident = true,
        .offset = get->start - get->meta_len,
        .hold = gb_hold_token(GB_HOLD_SMALL, get->number),
    };
    return call_on_chunk(get, &chunk);
}

/* Removes a damaged object from a cache, unless its key has been written since the lookup. */
static void drop_damaged(struct gb_get *get)
{
    struct goblin *store = get->reader->store;
    struct gb_lookup lookup;
    const struct gb_item *item = gb_catalog_lock(store, get->key.data, get->key.len, &lookup);
    if (item != NULL &&
        atomic_load_explicit(&item->sequence, memory_order_relaxed) == get->sequence) {
        bool removed = gb_evict_forget_locked(store, &lookup.locked, item, GB_ABSENCE_LOST);
        atomic_store_explicit(&store->log_has_unindexed, true, memory_order_relaxed);
        gb_counters_add_shared(&store->counters, GB_COUNT_left_bad, removed);
    }
    gb_catalog_unlock(&lookup);
}

/* Ends the request because the value is damaged (`reason` is GOBLIN_ECORRUPT) or could not be read
 * (any other error), and records that against the drive. `piece` is the failed piece, or NULL. */
static void fail_request(struct gb_get *get, const struct gb_piece *piece, int reason)
{
    struct goblin *store = get->reader->store;
    uint64_t place = piece != NULL ? gb_place(piece->segment->slot, piece->at) : get->place;
    bool damaged = reason == GOBLIN_ECORRUPT;
    if (damaged) {
        gb_device_damaged(store, place);
    } else if (piece != NULL || reason != -ENOMEM) {
        gb_device_read_failed(store, place, reason);
    }
    /* A cache reports a miss, so that its client fetches the value again. It reports the error
     * instead if the value may be intact and either a resource was lacking or the store is open for
     * maintenance: a tool must learn that the value was not read. */
    bool reports_miss = store->options.mode == GOBLIN_MODE_CACHE &&
                        (damaged || (!gb_error_is_resource(reason) && !store->options.maintenance));
    if (damaged || reports_miss) {
        gb_store_report_loss(store, get->key.data, get->key.len);
    }
    if (damaged && reports_miss && !store->options.read_only) {
        drop_damaged(get);
    }
    /* A miss cannot follow chunks that the caller has seen. The caller of goblin_load sees none
     * before the call returns. */
    bool delivered = (get->delivered && get->load == NULL) || gb_limit_starts_closed(get->request);
    if (reports_miss && !delivered) {
        gb_usage_count_loss(get);
    }
    gb_get_end(get, reports_miss && !delivered ? GOBLIN_MISS : reason);
}

/* Drops a piece whose shared read failed, so that it is planned again as a read of its own. The
 * error may have been in another value's bytes. */
static void replan_unshared(struct gb_get *get, struct gb_piece *piece)
{
    get->plan_at = piece->from;
    gb_tail_release(get, piece, false);
}

/* Verifies and delivers the oldest piece, whose reads have completed, or else retries it or fails
 * the request. Returns false if the request has ended. */
static bool deliver_piece(struct gb_get *get)
{
    struct gb_piece *piece = &get->pieces[get->piece_head];
    GB_DEV_ASSERT(get->piece_count > 0);
    GB_DEV_ASSERT(piece->from <= get->deliver_at ||
                  (get->request->flags & GOBLIN_GET_LIMITED) != 0);
    int rc = gb_tail_verify(get, piece);
    if (rc < 0 && piece->shared_read != NULL) {
        replan_unshared(get, piece);
        return true;
    }
    if (rc < 0 && rc != GOBLIN_ECORRUPT && gb_tail_retry(get, piece)) {
        return true;
    }
    if (rc < 0 && piece->from >= get->limit && get->delivered) {
        gb_get_end(get, GOBLIN_OK); /* only a promotion needed it */
        return false;
    }
    if (rc < 0) {
        fail_request(get, piece, rc);
        return false;
    }
    unsigned buffer = piece->buffer;
    const unsigned char *bytes = piece->data + piece->skew;
    struct goblin_chunk chunk = {.hold = gb_hold_token(GB_HOLD_BUFFER, buffer)};
    uint64_t before = get->deliver_at;
    unsigned held_before = get->held_buffers;
    bool continues = piece->from >= get->limit ||
                     deliver_range(get, piece->from, bytes, piece->to - piece->from, &chunk);
    bool held = get->deliver_at != before && chunk.hold != UINT64_MAX;
    if (continues) {
        fill_promotion(get, piece, bytes);
    }
    gb_tail_release(get, piece, held);
    gb_ahead_adapt(&get->ahead, held_before, get->held_buffers);
    get->tail_delivered = true;
    return continues;
}

/* Returns whether the oldest piece can be delivered: the get is not paused, and the reads of the
 * piece's bytes and checksums have completed. */
static bool is_piece_ready(const struct gb_get *get)
{
    const struct gb_piece *piece = &get->pieces[get->piece_head];
    if (get->piece_count == 0 || get->paused) {
        return false;
    }
    if (piece->shared_read != NULL) {
        return !piece->shared_read->reading;
    }
    return piece->state == GB_PIECE_READY && (piece->window == NULL || !piece->window->reading);
}

static void try_promote(struct gb_get *get, const struct goblin_request *request);

static bool has_read_all(const struct gb_get *get)
{
    return get->piece_count == 0 && get->plan_at >= gb_limit_read_end(get);
}

bool gb_get_advance(struct gb_get *get)
{
    /* A get that has only its head to deliver would end before gb_get_promote_deferred. */
    if (get->deferred && get->request != NULL && !get->tail_delivered && has_read_all(get)) {
        get->deferred = false;
        try_promote(get, get->request);
    }
    if (get->request != NULL && !get->in_callback && is_piece_ready(get)) {
        gb_tail_keep_drive_busy(get);
    }
    /* Loop because a newly planned piece may have been copied from a write block. It is then ready
     * at once, and no completion event will announce it. */
    do {
        while (get->request != NULL && !get->in_callback && is_piece_ready(get)) {
            if (!deliver_piece(get)) {
                break;
            }
        }
        if (get->request == NULL || get->in_callback) {
            break;
        }
        int rc = gb_tail_plan(get);
        if (rc < 0) {
            fail_request(get, NULL, rc);
        } else if (!get->paused && has_read_all(get) && ensure_one_chunk(get)) {
            gb_get_end(get, GOBLIN_OK);
        } else if (get->promotion.place != 0) {
            gb_limit_release_consumer(get);
        }
    } while (get->request != NULL && is_piece_ready(get));
    if (get->request == NULL) {
        gb_get_recycle(get);
        return true;
    }
    /* If only the read of its last piece is outstanding, polls can skip this get until it
     * completes. */
    get->dormant = get->plan_at >= get->end && get->piece_count == 1 && get->in_flight > 0;
    return false;
}

/* ---- starting a request --------------------------------------------------------------------- */

/* Makes the get use a heap copy of the item's header, key and extent list. Returns 0 or -ENOMEM. */
static int clone_item(struct gb_get *get, const struct gb_item *item)
{
    /* Copy the payload too if the object is in RAM only, since it cannot be read from disk. */
    uint32_t resident = gb_item_ram_only(item) ? gb_item_resident(item) : 0;
    const struct gb_shape shape = gb_shape_of(item, resident);
    get->clone = malloc(gb_shape_footprint(&shape));
    if (get->clone == NULL) {
        return -ENOMEM;
    }
    gb_item_copy(get->clone, item, &shape);
    get->item = get->clone;
    get->resident = resident;
    return 0;
}

/* Clamps the request's range to the value, and converts it to payload positions. */
static void set_range(struct gb_get *get, const struct goblin_request *request)
{
    uint64_t size = get->info.size;
    uint64_t from = gb_min(request->offset, size);
    uint64_t len = request->length == 0 ? size - from : gb_min(request->length, size - from);
    get->start = get->meta_len + from;
    get->limit = get->end = get->start + len;
    get->deliver_at = get->start;
    get->want_meta = (request->flags & GOBLIN_GET_META) != 0 && get->meta_len > 0;
}

/* Keeps the item and its data readable after the RCU read-side section, in which the caller has
 * just read the item consistently. Pins or clones the item, and holds its segments if bytes must be
 * read from disk. Returns 0 or -ENOMEM. */
static int hold_item(struct gb_get *get, const struct gb_item *item,
                     const struct goblin_request *request)
{
    bool all_resident =
        get->end <= get->resident && (!get->want_meta || get->meta_len <= get->resident);
    struct gb_arena *arena = &get->reader->store->arena;
    bool in_arena = gb_arena_contains(arena, item);
    get->item = item;
    get->extent_count = 1;
    if (get->place > GB_PLACE_RAM_READ) {
        get->generation = gb_segment_at(&get->reader->store->segments, get->place)->generation;
    }
    if (gb_item_form(item) == GB_FORM_EXTENTS) {
        get->extent_count = (uint32_t)gb_load_le64(gb_item_side(item));
    }
    int rc = 0;
    if (in_arena && gb_arena_pin(arena, get->reader->pin_slots, gb_arena_place(arena, item))) {
        get->pinned = gb_arena_place(arena, item);
        get->source = GB_SOURCE_ARENA;
    } else {
        rc = clone_item(get, item);
        all_resident = gb_item_ram_only(item);
        get->source = in_arena ? GB_SOURCE_COPY : GB_SOURCE_STUB;
    }
    get->key = (struct goblin_slice){gb_item_key(get->item), gb_item_key_len(item)};
    if (rc == 0 && !all_resident && (request->flags & GOBLIN_GET_RESIDENT) == 0) {
        gb_tail_hold_segments(get);
    }
    return rc;
}

/* The item that a request through a pin accepts from the index; see gb_pin_matches. */
struct pin_match {
    const struct goblin_pin *pin;
    bool exactly;
};

/* Looks the key up, counts the access, and holds the item. `match` is NULL except for a request
 * through a pin. Returns 0, -ENOMEM, or GOBLIN_ECANCELED, which here means that no acceptable item
 * was found. */
static int look_up(struct gb_get *get, const struct goblin_request *request, uint64_t hash,
                   const struct pin_match *match)
{
    struct goblin *store = get->reader->store;
    const struct goblin_slice key = request->key;
    const struct gb_usage usage = gb_usage_of(get->reader, request->flags);
    int rc = GOBLIN_ECANCELED;
    gb_rcu_read_lock();
    for (;;) {
        struct gb_glimpse lookup;
        struct gb_unpacked unpacked;
        const struct gb_item *item = gb_catalog_find(store, hash, key, &lookup, &unpacked);
        if (item == NULL) {
            if (match == NULL) {
                gb_usage_count_miss(usage, key, hash, false);
            }
            break;
        }
        get->place = atomic_load_explicit(&item->place, memory_order_relaxed);
        get->sequence = atomic_load_explicit(&item->sequence, memory_order_relaxed);
        gb_item_describe(item, &get->info);
        if (!gb_index_unchanged(&lookup)) {
            continue;
        }
        /* A pinned value stays readable after it has expired. */
        if (match != NULL ? !gb_pin_matches(match->pin, get, match->exactly)
                          : gb_store_expired(store, get->info.expires_ms)) {
            if (match == NULL) {
                gb_usage_count_miss(usage, key, hash, true);
            }
            break;
        }
        gb_store_export_info(store, &get->info);
        get->size = gb_item_size(item);
        get->meta_len = get->info.meta_len;
        get->resident = gb_item_resident(item);
        set_range(get, request);
        if ((request->flags & GOBLIN_GET_QUIET) == 0) {
            get->accesses = gb_usage_count_hit(usage, item, hash);
        }
        rc = hold_item(get, item, request);
        break;
    }
    gb_rcu_read_unlock();
    return rc;
}

/* Delivers the resident part of the requested range. Returns false if the request has ended. */
static bool deliver_head(struct gb_get *get)
{
    if (get->want_meta) {
        get->meta = malloc(get->meta_len);
        if (get->meta == NULL) {
            gb_get_end(get, -ENOMEM);
            return false;
        }
    }
    const unsigned char *bytes = gb_item_bytes(get->item);
    struct goblin_chunk chunk = {.resident = true,
                                 .hold = gb_hold_token(GB_HOLD_BLOCK, get->pinned)};
    if (get->pinned == 0) {
        chunk.hold = gb_hold_token(GB_HOLD_SMALL, get->number); /* the bytes are in `clone` */
    }
    uint64_t resident = get->resident;
    if (get->want_meta && resident < get->meta_len) {
        memcpy(get->meta, bytes, resident);
        return true; /* the first chunk must wait for the rest of the metadata */
    }
    if (resident > 0 && !deliver_range(get, 0, bytes, resident, &chunk)) {
        return false;
    }
    return true;
}

/* Offers the object for promotion, if the request reads the whole value, counts as an access, and
 * has all resident bytes. Read-ahead hides the drive from a transfer that continues, so its object
 * must have proved popular. */
static void try_promote(struct gb_get *get, const struct goblin_request *request)
{
    bool all = request->offset == 0 && get->end == get->size;
    bool gains = (request->flags & GOBLIN_GET_CONTINUES) == 0 || get->accesses >= POPULAR_ACCESSES;
    if (all && gains && get->request != NULL && get->source != GB_SOURCE_COPY &&
        (request->flags & GOBLIN_GET_QUIET) == 0) {
        (void)gb_residency_admit(get->reader->store, get->item, get->accesses, &get->promotion);
    }
}

/* Submits the prepared reads, unless the next poll or goblin_get_many will submit them together
 * with others, in one system call. */
static void submit_reads(struct goblin_reader *reader, bool later)
{
    if (!later && !reader->batching) {
        (void)reader->queue->io->ops->queue_submit(reader->queue);
    }
}

/* Sets plan_at to the first position to read from disk. Returns false if nothing is to be read. */
static bool find_tail_start(struct gb_get *get, const struct goblin_request *request)
{
    get->plan_at = gb_max(get->start, get->resident);
    /* Start directly after the resident bytes if metadata is missing, or if the request begins at
     * offset 0: a promotion needs the payload without gaps. */
    if ((get->want_meta && get->resident < get->meta_len) || request->offset == 0) {
        get->plan_at = get->resident;
    }
    if (get->plan_at < get->end && (request->flags & GOBLIN_GET_RESIDENT) == 0) {
        return true;
    }
    get->plan_at = get->end;
    return false;
}

/* Continues a request after its head. Ends it if nothing is to be read. Otherwise plans and submits
 * the first reads, and tries to promote the object while the device works. */
static void read_tail(struct gb_get *get, const struct goblin_request *request)
{
    struct goblin_reader *reader = get->reader;
    if (!find_tail_start(get, request)) {
        /* With GOBLIN_GET_RESIDENT the range may be incomplete. That is a miss if no chunk at all
         * was delivered. */
        bool complete = get->deliver_at >= get->end;
        gb_counters_add(&reader->counters, GB_COUNT_hits_resident,
                        complete && gb_usage_is_get(request->flags));
        if (!complete || ensure_one_chunk(get)) {
            gb_get_end(get, complete || get->delivered ? GOBLIN_OK : GOBLIN_MISS);
        }
        gb_get_recycle(get);
        return;
    }
    bool later = (request->flags & GOBLIN_GET_LATER) != 0;
    /* Return at once, so that the caller can send the head. The next poll plans the reads. */
    if (((later && get->delivered) || gb_limit_starts_closed(request)) && get->load == NULL) {
        get->deferred = reader->has_deferred = true;
        return;
    }
    int rc = get->load != NULL ? gb_buffer_reserve(get->load, get->info.size) : 0;
    if (rc < 0) {
        gb_get_end(get, rc);
        gb_get_recycle(get);
        return;
    }
    rc = gb_tail_plan(get);
    if (rc < 0) {
        fail_request(get, NULL, rc);
        gb_get_recycle(get);
        return;
    }
    submit_reads(reader, later);
    try_promote(get, request);
    if (is_piece_ready(get) || (get->piece_count == 0 && get->plan_at >= get->limit)) {
        (void)gb_get_advance(get);
        submit_reads(reader, later);
    }
}

void gb_get_promote_deferred(struct goblin_reader *reader)
{
    reader->has_deferred = false;
    for (struct gb_get *get = reader->active; get != NULL; get = get->next) {
        if (get->deferred && !get->tail_delivered && get->request != NULL) {
            try_promote(get, get->request);
        }
        get->deferred = false;
    }
}

/* Takes a get from the free list, resets it for `request`, and adds it to the active list. */
static struct gb_get *activate_get(struct goblin_reader *reader, struct goblin_request *request,
                                   int *result, struct goblin_buffer *load)
{
    struct gb_get *get = reader->free_gets;
    GB_DEV_ASSERT(get->free && get->in_flight == 0 && get->pinned == 0);
    reader->free_gets = get->next;
    get->free = false;
    get->request = request;
    get->result = result;
    get->load = load;
    get->delivered = false;
    get->first_planned = false;
    get->tail_delivered = false;
    get->paused = false;
    get->reads_ahead = false;
    get->deferred = false;
    get->shared_read = NULL;
    get->extent_count = 1;
    get->first_extent = 0;
    get->plan_at = 0;
    get->accesses = 0;
    get->promotion.place = 0;
    get->ahead = gb_ahead_of(request, reader->buffers_free, reader->buffer_count);
    get->dormant = false;
    get->link = &reader->active;
    get->next = reader->active;
    if (get->next != NULL) {
        get->next->link = &get->next;
    }
    reader->active = get;
    reader->active_count++;
    request->internal = get;
    return get;
}

/* Serves a request whose lookup returned `rc`: ends it, or delivers the head and starts on the
 * tail. */
static void serve_request(struct gb_get *get, const struct goblin_request *request, int rc)
{
    gb_counters_add(&get->reader->counters, GB_COUNT_gets, gb_usage_is_get(request->flags));
    if (rc < 0) {
        gb_get_end(get, rc == GOBLIN_ECANCELED ? GOBLIN_MISS : rc);
        gb_get_recycle(get);
        return;
    }
    if ((request->flags & GOBLIN_GET_LIMITED) != 0) {
        gb_limit_begin(get);
    }
    if (!deliver_head(get)) {
        gb_get_recycle(get);
        return;
    }
    read_tail(get, request);
}

void gb_get_start(struct goblin_reader *reader, struct goblin_request *request, uint64_t hash,
                  int *result, struct goblin_buffer *load)
{
    struct gb_get *get = activate_get(reader, request, result, load);
    serve_request(get, request, look_up(get, request, hash, NULL));
}

/* Sets the get up to read the value from the pin's disk location, or from the pin's copy of a value
 * that was in RAM only. Returns 0, -ENOMEM, or GOBLIN_ECANCELED if the value is no longer there. */
static int hold_pinned_value(struct gb_get *get, const struct goblin_request *request,
                             const struct goblin_pin *pin)
{
    get->source = GB_SOURCE_COPY;
    get->info = pin->info;
    get->place = pin->place;
    get->sequence = pin->sequence;
    get->generation = pin->generation;
    get->extent_count = pin->extent_count;
    get->size = gb_item_size(pin->item);
    get->meta_len = pin->info.meta_len;
    set_range(get, request);
    int rc = clone_item(get, pin->item);
    if (rc < 0) {
        return rc;
    }
    get->key = (struct goblin_slice){gb_item_key(get->item), gb_item_key_len(get->item)};
    get->holds_segments = pin->on_disk && gb_pin_hold_segments(pin, get);
    if (get->holds_segments || pin->copied_bytes == get->size) {
        return 0;
    }
    free(get->clone);
    get->clone = NULL;
    return GOBLIN_ECANCELED;
}

/* Tries three sources in order:
 * 1. The index, if the key still has the pinned record. It comes first because it has the resident
 *    bytes.
 * 2. The location or copy that the pin recorded.
 * 3. The index again, accepting a value that garbage collection may have moved. */
void gb_get_start_pinned(struct goblin_reader *reader, struct goblin_request *request,
                         const struct goblin_pin *pin)
{
    struct gb_get *get = activate_get(reader, request, NULL, NULL);
    uint64_t hash = gb_index_hash(reader->store->index, request->key.data, request->key.len);
    int rc = look_up(get, request, hash, &(struct pin_match){pin, true});
    rc = rc == GOBLIN_ECANCELED ? hold_pinned_value(get, request, pin) : rc;
    rc = rc == GOBLIN_ECANCELED ? look_up(get, request, hash, &(struct pin_match){pin, false}) : rc;
    get->info = pin->info;
    serve_request(get, request, rc);
}

/* ---- requests of a scan --------------------------------------------------------------------- */

void gb_get_start_ahead(struct goblin_reader *reader, struct goblin_request *request, uint64_t hash,
                        struct gb_shared_read *shared)
{
    struct gb_get *get = activate_get(reader, request, NULL, NULL);
    gb_counters_add(&reader->counters, GB_COUNT_gets, gb_usage_is_get(request->flags));
    get->paused = true;
    int rc = look_up(get, request, hash, NULL);
    if (rc < 0) {
        gb_get_end(get, rc == GOBLIN_ECANCELED ? GOBLIN_MISS : rc);
        gb_get_recycle(get);
        return;
    }
    if (!find_tail_start(get, request)) {
        return;
    }
    get->reads_ahead = true;
    get->shared_read = shared;
    rc = gb_tail_plan(get);
    get->shared_read = NULL;
    if (rc < 0) {
        fail_request(get, NULL, rc);
        gb_get_recycle(get);
    } else if (shared == NULL || !shared->serves_several) {
        /* Promote only objects that need a read of their own. If the shared read also fetches other
         * values, having this one in RAM would save no read. */
        try_promote(get, request);
    }
}

bool gb_get_is_planned(const struct goblin_request *request)
{
    const struct gb_get *get = request->internal;
    return get->plan_at >= get->end;
}

void gb_get_start_delivery(struct goblin_request *request)
{
    struct gb_get *get = request->internal;
    GB_DEV_ASSERT(get->request == request && get->paused);
    get->paused = false;
    if (!deliver_head(get)) {
        gb_get_recycle(get);
    } else if (!get->reads_ahead) {
        read_tail(get, request);
    } else {
        (void)gb_get_advance(get);
    }
}

bool gb_get_is_starved(const struct goblin_request *request)
{
    const struct gb_get *get = request->internal;
    return get->piece_count == 0 && get->plan_at < get->end && get->reader->buffers_free == 0;
}
