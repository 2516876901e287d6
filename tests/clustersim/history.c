/* Wing and Gong's search for a linearization, which remembers the states it has left. */
#include "clustersim/history.h"

#include <stdlib.h>

#include "base/assert.h"
#include "base/rng.h"

struct state {
    uint64_t done; /* a bit for each operation, and the top one, so that it is never 0 */
    uint32_t value;
};

struct search {
    const struct history *history;
    uint64_t needed; /* the operations that have ended */
    struct state *seen;
    size_t capacity;
    size_t count;
};

static bool insert(struct search *search, struct state state)
{
    size_t at = gb_rng_mix(state.done ^ gb_rng_mix(state.value)) & (search->capacity - 1);
    for (; search->seen[at].done != 0; at = (at + 1) & (search->capacity - 1)) {
        if (search->seen[at].done == state.done && search->seen[at].value == state.value) {
            return false;
        }
    }
    search->seen[at] = state;
    search->count++;
    return true;
}

/* False: it was there already. */
static bool remember(struct search *search, struct state state)
{
    if (2 * search->count >= search->capacity) {
        struct search old = *search;
        search->capacity = old.capacity == 0 ? 256 : 2 * old.capacity;
        search->seen = calloc(search->capacity, sizeof(state));
        search->count = 0;
        GB_ASSERT(search->seen != NULL);
        for (size_t i = 0; i < old.capacity; i++) {
            if (old.seen[i].done != 0) {
                (void)insert(search, old.seen[i]);
            }
        }
        free(old.seen);
    }
    return insert(search, state);
}

static bool take_effect(const struct history_op *op, uint32_t *value)
{
    if (op->kind != HISTORY_WRITE && op->ended != HISTORY_NEVER && op->seen != *value) {
        return false;
    }
    if (op->kind != HISTORY_READ && (op->kind < HISTORY_CREATE || *value == op->expected)) {
        *value = op->written;
    }
    return true;
}

static bool explore(struct search *search, struct state state)
{
    const struct history *history = search->history;
    if ((state.done & search->needed) == search->needed) {
        return true;
    }
    if (!remember(search, state)) {
        return false;
    }
    uint64_t first_end = HISTORY_NEVER;
    for (unsigned i = 0; i < history->count; i++) {
        if ((state.done >> i & 1) == 0 && history->ops[i].ended < first_end) {
            first_end = history->ops[i].ended;
        }
    }
    for (unsigned i = 0; i < history->count; i++) {
        struct state next = {state.done | UINT64_C(1) << i, state.value};
        if (next.done != state.done && history->ops[i].began < first_end &&
            take_effect(&history->ops[i], &next.value) && explore(search, next)) {
            return true;
        }
    }
    return false;
}

bool history_is_linearizable(const struct history *history)
{
    struct search search = {.history = history};
    for (unsigned i = 0; i < history->count; i++) {
        if (history->ops[i].ended != HISTORY_NEVER) {
            search.needed |= UINT64_C(1) << i;
        }
    }
    bool found = explore(&search, (struct state){.done = UINT64_C(1) << 63});
    free(search.seen);
    return found;
}
