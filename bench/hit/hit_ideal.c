/*
 * Simulates FIFO, LRU and S3-FIFO.
 *
 * Problem: a hit ratio means little without that of known policies at the same size.
 *
 * Method: FIFO and LRU use the main queue alone. S3-FIFO (Yang et al., SOSP 2023) admits to a small
 * queue of a tenth of the capacity. An object that is read twice there moves to the main queue,
 * where each read, up to three, earns a reinsertion. Any other object is evicted and remembered in
 * the ghost queue, from which a put takes it straight to the main queue.
 *
 * Invariants: an object is in at most one queue. The small and the main queue together fit the
 * capacity, and the ghost queue fits nine tenths of it.
 */
#include "base/assert.h"
#include "bench/hit/hit.h"

#include <errno.h>
#include <stdlib.h>

enum ideal_queue { NONE, GHOST, SMALL, MAIN, QUEUES };
enum { PROMOTION_READS = 2, READS_MAX = 3 };

/* A member of a circular list. Node q is the sentinel of queue q, so its `next` is the oldest
 * member. Node QUEUES + n is object n. */
struct node {
    uint32_t previous;
    uint32_t next;
    enum ideal_queue queue;
    unsigned reads; /* counted only by S3-FIFO */
};

struct ideal {
    enum gb_hit_policy policy;
    uint64_t capacity_bytes;
    const uint64_t *sizes;
    struct node *nodes;
    uint64_t bytes[QUEUES];
};

/* Removes a node from its queue, and makes it the newest member of `queue` unless that is NONE. */
static void move_node(struct ideal *cache, uint32_t at, enum ideal_queue queue)
{
    GB_ASSERT(at >= QUEUES);
    struct node *nodes = cache->nodes;
    struct node *node = &nodes[at];
    if (node->queue != NONE) {
        nodes[node->previous].next = node->next;
        nodes[node->next].previous = node->previous;
        cache->bytes[node->queue] -= cache->sizes[at - QUEUES];
    }
    node->queue = queue;
    if (queue != NONE) {
        node->previous = nodes[queue].previous;
        node->next = queue;
        nodes[node->previous].next = at;
        nodes[queue].previous = at;
        cache->bytes[queue] += cache->sizes[at - QUEUES];
    }
}

static void evict_from_main(struct ideal *cache)
{
    struct node *nodes = cache->nodes;
    while (nodes[nodes[MAIN].next].reads > 0) {
        nodes[nodes[MAIN].next].reads--;
        move_node(cache, nodes[MAIN].next, MAIN);
    }
    move_node(cache, nodes[MAIN].next, NONE);
}

/* Evicts one object, unless all are promoted. */
static void evict_from_small(struct ideal *cache, uint64_t ghost_max_bytes)
{
    for (bool is_promoted = true; is_promoted && cache->bytes[SMALL] > 0;) {
        const uint32_t at = cache->nodes[SMALL].next;
        is_promoted = cache->nodes[at].reads >= PROMOTION_READS;
        cache->nodes[at].reads = 0;
        move_node(cache, at, is_promoted ? MAIN : GHOST);
    }
    while (cache->bytes[GHOST] > ghost_max_bytes) {
        move_node(cache, cache->nodes[GHOST].next, NONE);
    }
}

static int get(void *arg, const struct gb_hit_object *object)
{
    struct ideal *cache = arg;
    const uint32_t at = QUEUES + object->number;
    struct node *node = &cache->nodes[at];
    if (node->queue == NONE || node->queue == GHOST) {
        return GOBLIN_MISS;
    }
    if (cache->policy == GB_HIT_LRU) {
        move_node(cache, at, MAIN);
    } else if (cache->policy == GB_HIT_S3_FIFO && node->reads < READS_MAX) {
        node->reads++;
    }
    return GOBLIN_OK;
}

/* An object that is already cached becomes the newest of its queue. */
static int put(void *arg, const struct gb_hit_object *object)
{
    struct ideal *cache = arg;
    if (object->size_bytes > cache->capacity_bytes) {
        return 0;
    }
    const uint32_t at = QUEUES + object->number;
    const enum ideal_queue before = cache->nodes[at].queue;
    const uint64_t main_bytes = cache->capacity_bytes - cache->capacity_bytes / 10;
    move_node(cache, at, NONE);
    while (cache->bytes[SMALL] + cache->bytes[MAIN] + object->size_bytes > cache->capacity_bytes) {
        if (cache->bytes[SMALL] == 0 || cache->bytes[MAIN] > main_bytes) {
            evict_from_main(cache);
        } else {
            evict_from_small(cache, main_bytes);
        }
    }
    const bool is_new = before == NONE || before == SMALL;
    move_node(cache, at, cache->policy == GB_HIT_S3_FIFO && is_new ? SMALL : MAIN);
    return 0;
}

int gb_hit_ideal_run(const struct gb_hit_trace *trace, enum gb_hit_policy policy,
                     uint64_t capacity_bytes, struct gb_hit_row *row)
{
    const struct gb_corpus *corpus = &trace->objects.corpus;
    struct node *nodes = calloc(QUEUES + corpus->count, sizeof(*nodes));
    if (nodes == NULL) {
        return -ENOMEM;
    }
    for (uint32_t queue = 0; queue < QUEUES; queue++) {
        nodes[queue] = (struct node){.previous = queue, .next = queue};
    }
    struct ideal cache = {policy, capacity_bytes, corpus->sizes, nodes, {}};
    int rc = gb_hit_replay(trace, &(struct gb_hit_cache){get, put, NULL, &cache}, row);
    free(nodes);
    return rc;
}
