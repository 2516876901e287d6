/*
 * Lets a caller read a large value only as fast as it can use it. A *get* is the engine's state for
 * one read, and its *consumer* is the caller's request, which receives the value in chunks. With
 * GOBLIN_GET_LIMITED, the get reads from the device only up to its *limit*. The limit starts after
 * the first chunk, and the caller raises it with goblin_read_until, for example by as much as its
 * socket will accept. A request that reaches its limit ends.
 *
 * Positions count from the start of the *payload*, the object's metadata followed by its value. The
 * request is for the range [`start`, `end`), and the first `resident` bytes are in RAM. A limit
 * inside the range is rounded down to GB_UNIT, the 16 KiB that one checksum covers.
 *
 * A get may also be doing a *promotion*, which reads the object into RAM regardless of the limit.
 * If the request reaches its limit long before that is done, this file ends the request and lets
 * the get finish the promotion alone. limit.h has the invariants.
 */
#include "engine/read/limit.h"

#include "base/assert.h"

void gb_limit_begin(struct gb_get *get)
{
    const uint64_t chunk = get->reader->store->options.first_chunk_bytes;
    if (gb_limit_starts_closed(get->request)) {
        get->ahead.is_running = true;
    }
    /* If the first chunk is in RAM, or the request continues a transfer and so *starts closed*,
     * nothing is read from the device yet. Otherwise one chunk is read. A range of at most one and
     * a half chunks keeps its end as the limit. */
    if (get->start < get->resident || gb_limit_starts_closed(get->request)) {
        get->limit = get->start;
    } else if (get->end - get->start > chunk + chunk / 2) {
        get->limit = gb_align_down(get->start + gb_max(chunk, GB_UNIT), GB_UNIT);
        get->limit = gb_min(get->limit, get->end);
    }
}

/* Takes the place of a request that has ended. It gets no callbacks, and is never written to. */
static struct goblin_request no_consumer = {.flags = GOBLIN_GET_LIMITED | GOBLIN_GET_QUIET};

bool gb_limit_has_consumer(const struct gb_get *get)
{
    return get->request != NULL && get->request != &no_consumer;
}

/* Ends a request that has received everything up to its limit, so that it need not wait for a long
 * promotion. A blocking call (`result` is set) always waits. */
void gb_limit_release_consumer(struct gb_get *get)
{
    const struct goblin_reader *reader = get->reader;
    const struct gb_promotion promotion = get->promotion;
    /* If the promotion needs no more than the reader can read at once, the request waits for it.
     * That is cheaper than reading those bytes twice. */
    const uint64_t in_flight_bytes = (uint64_t)reader->depth * reader->store->options.chunk_bytes;
    if (get->request == &no_consumer || get->result != NULL || !get->delivered ||
        get->deliver_at < get->limit || promotion.resident - promotion.filled <= in_flight_bytes) {
        return;
    }
    /* End the request, but hide the promotion meanwhile, because gb_get_end would drop it. */
    get->promotion.place = 0;
    get->in_callback = true; /* keeps the get from being recycled */
    gb_get_end(get, GOBLIN_OK);
    get->in_callback = false;
    get->promotion = promotion;
    get->request = &no_consumer;
}

void goblin_read_until(struct goblin_reader *reader, struct goblin_request *request,
                       uint64_t offset)
{
    if (gb_store_is_inherited(reader->store)) {
        return;
    }
    struct gb_get *get = reader->active;
    while (get != NULL && get->request != request) {
        get = get->next;
    }
    if (get == NULL || get->limit == get->end) {
        return;
    }
    get->limit = offset >= get->end - get->meta_len
                     ? get->end
                     : gb_max(get->limit, gb_align_down(get->meta_len + offset, GB_UNIT));
    GB_DEV_ASSERT(get->start <= get->limit && get->limit <= get->end);
    /* Start the newly allowed reads now, unless this is a callback or the request leaves that to
     * the next poll. An error can be ignored here, because it recurs when that poll plans the
     * reads. */
    if (!get->in_callback && (request->flags & GOBLIN_GET_LATER) == 0 && gb_tail_plan(get) == 0) {
        (void)reader->queue->io->ops->queue_submit(reader->queue);
    }
}
