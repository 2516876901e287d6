/*
 * Decides how many tail chunks one request may have at once, being read or held by its consumer.
 *
 * Problem: With few chunks, the drive is idle while the consumer works on them. With many, a few
 * slow consumers occupy all buffers of the reader.
 *
 * Method: With GOBLIN_GET_ADAPTIVE the limit moves by one chunk at each delivery. It rises if the
 * consumer held no chunk, because it was then waiting for the drive. It falls if the consumer holds
 * all of them. Chunks beyond the request's `ahead` are read only while half of the reader's buffers
 * are free.
 *
 * Invariants: guaranteed <= limit <= max.
 */
#ifndef GB_ENGINE_AHEAD_H
#define GB_ENGINE_AHEAD_H

#include <limits.h>

#include <goblin/reader.h>

struct gb_ahead {
    unsigned guaranteed;
    unsigned limit;
    unsigned max;
    bool is_running; /* the request began at full speed, without a short first chunk */
};

static inline bool gb_ahead_has_spare(unsigned free, unsigned total)
{
    return free > total / 2;
}

/* Returns the initial state, while `free` of the reader's `total` buffers are unused. */
static inline struct gb_ahead gb_ahead_of(const struct goblin_request *request, unsigned free,
                                          unsigned total)
{
    unsigned guaranteed = request->ahead != 0 ? request->ahead : UINT_MAX;
    bool adapts = (request->flags & GOBLIN_GET_ADAPTIVE) != 0 && guaranteed < GOBLIN_AHEAD_MAX;
    unsigned max = adapts ? GOBLIN_AHEAD_MAX : guaranteed;
    bool continues =
        (request->flags & GOBLIN_GET_CONTINUES) != 0 && gb_ahead_has_spare(free, total);
    return (struct gb_ahead){guaranteed, continues ? max : guaranteed, max, continues};
}

static inline bool gb_ahead_has_grown(const struct gb_ahead *ahead)
{
    return ahead->limit > ahead->guaranteed;
}

/* Adapts the limit after a delivery. The consumer held `before` chunks then, and now holds
 * `after`. */
static inline void gb_ahead_adapt(struct gb_ahead *ahead, unsigned before, unsigned after)
{
    if (before == 0) {
        if (ahead->limit < ahead->max) {
            ahead->limit++;
        }
    } else if (after >= ahead->limit) {
        if (ahead->limit > ahead->guaranteed) {
            ahead->limit--;
        }
    }
}

/* Returns whether a request that has `chunks` may read one more, while `free` of the reader's
 * `total` buffers are unused. */
static inline bool gb_ahead_allows(const struct gb_ahead *ahead, unsigned chunks, unsigned free,
                                   unsigned total)
{
    return chunks < ahead->guaranteed || (chunks < ahead->limit && gb_ahead_has_spare(free, total));
}

#endif
