/*
 * Sets and raises the *limit* of a get with GOBLIN_GET_LIMITED: the position in the object up to
 * which its *consumer*, the caller's request, wants data for now. get.c sets the first limit, and
 * the caller raises it with goblin_read_until. A get may also be doing a *promotion*, which reads
 * the object into RAM regardless of the limit. If the request has reached its limit by then, this
 * file ends the request and lets the get finish the promotion alone. limit.h has the invariants.
 */
#include "engine/read/limit.h"

#include "base/assert.h"

void gb_limit_begin(struct gb_get *get)
{
    const uint64_t chunk = get->reader->store->options.first_chunk_bytes;
    if (gb_limit_starts_closed(get->request)) {
        get->ahead.is_running = true;
    }
    /* The limit starts after the first chunk. That chunk needs no device read if it is in RAM. */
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
    /* An error recurs when the next poll plans the reads. */
    if (!get->in_callback && (request->flags & GOBLIN_GET_LATER) == 0 && gb_tail_plan(get) == 0) {
        (void)reader->queue->io->ops->queue_submit(reader->queue);
    }
}
