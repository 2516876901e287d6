/*
 * Keeps the earliest expiry time of each *region*, a set of some dozens of keys in the index. The
 * search for expired objects uses it to find the regions that are *due*, whose time has passed.
 * earliest.h describes the calls.
 *
 * Problem: Every put with an expiry *notes* it here, so that must take no lock. And a due region
 * must be found without reading the times of all regions.
 *
 * Method: The regions are the leaves of a tree, which is stored in an array like a heap. Each inner
 * node has the earliest time of its children. A note lowers the times from its leaf upwards. The
 * search descends from the root through due nodes, clears the leaf's time, and recomputes the nodes
 * above it. It chooses among due children at random, so that many regions whose objects have all
 * got later expiries do not hide the others.
 *
 * To recompute a node, the search clears its time first and reads the children afterwards. All
 * accesses are sequentially consistent, so a concurrent note either sees the cleared node and
 * lowers it, or is seen in the child.
 *
 * Invariant: Between calls, no node has a later time than any of its children.
 */
#include "engine/index/earliest.h"

#include <errno.h>
#include <sys/mman.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/mapping.h"

#define FANOUT 16u
#define NEVER  INT64_MAX

/* Sets the numbers of inner nodes and of regions. The regions are rounded down so that every inner
 * node has FANOUT children. Returns their number before that rounding, which only seeds the random
 * choice. */
static uint64_t set_sizes(struct gb_earliest *earliest, uint64_t memory_bytes)
{
    uint64_t regions = gb_min(gb_max(memory_bytes / GB_EARLIEST_REGION_BYTES, FANOUT), INT32_MAX);
    earliest->inner = (uint32_t)((regions - 1) / (FANOUT - 1));
    earliest->regions = earliest->inner * (FANOUT - 1) + 1; /* every inner node is full */
    return regions;
}

uint64_t gb_earliest_bytes_for(uint64_t memory_bytes)
{
    struct gb_earliest earliest = {.nodes = NULL};
    (void)set_sizes(&earliest, memory_bytes);
    return gb_earliest_bytes(&earliest);
}

int gb_earliest_init(struct gb_earliest *earliest, uint64_t memory_bytes)
{
    gb_rng_init(&earliest->rng, set_sizes(earliest, memory_bytes));
    earliest->nodes =
        gb_mapping_create(gb_earliest_bytes(earliest), 0, PROT_READ | PROT_WRITE, MAP_NORESERVE);
    return earliest->nodes != NULL ? 0 : -ENOMEM;
}

void gb_earliest_fini(struct gb_earliest *earliest)
{
    if (earliest->nodes != NULL) {
        gb_mapping_destroy((void *)earliest->nodes, gb_earliest_bytes(earliest));
        earliest->nodes = NULL;
    }
}

uint64_t gb_earliest_bytes(const struct gb_earliest *earliest)
{
    return ((uint64_t)earliest->inner + earliest->regions) * sizeof(*earliest->nodes);
}

/* A node holds NEVER minus its time, so that a new mapping needs no initialization. */
static int64_t time_of(const struct gb_earliest *earliest, uint32_t node)
{
    return NEVER - atomic_load(&earliest->nodes[node]);
}

/* Lowers the node's time to `time_ms`. Returns false if it was early enough already. */
static bool lower_time(struct gb_earliest *earliest, uint32_t node, int64_t time_ms)
{
    int64_t old = atomic_load(&earliest->nodes[node]);
    while (time_ms < NEVER - old) {
        if (atomic_compare_exchange_weak(&earliest->nodes[node], &old, NEVER - time_ms)) {
            return true;
        }
    }
    return false;
}

static uint32_t parent_of(uint32_t node)
{
    return (node - 1) / FANOUT;
}

static uint32_t child_of(uint32_t node, uint32_t i)
{
    return node * FANOUT + 1 + i % FANOUT;
}

void gb_earliest_note(struct gb_earliest *earliest, uint32_t region, int64_t expires_ms)
{
    GB_DEV_ASSERT(region < earliest->regions && expires_ms >= 0);
    uint32_t node = earliest->inner + region;
    while (expires_ms != 0 && lower_time(earliest, node, expires_ms) && node > 0) {
        node = parent_of(node);
    }
}

bool gb_earliest_is_due(const struct gb_earliest *earliest, int64_t now_ms)
{
    return time_of(earliest, 0) <= now_ms;
}

/* Descends through due nodes, and returns the last. That is normally a leaf. It is an inner node
 * without a due child if a slow note has lowered the node's time after the note's region was
 * taken. */
static uint32_t descend(struct gb_earliest *earliest, int64_t now_ms)
{
    uint32_t node = 0;
    while (node < earliest->inner) {
        uint32_t i = (uint32_t)gb_rng_below(&earliest->rng, FANOUT);
        uint32_t end = i + FANOUT;
        while (i < end && time_of(earliest, child_of(node, i)) > now_ms) {
            i++;
        }
        if (i == end) {
            break;
        }
        node = child_of(node, i);
    }
    return node;
}

/* Sets the node's time to the earliest of its children, or clears it if it has none. */
static void recompute(struct gb_earliest *earliest, uint32_t node)
{
    atomic_store(&earliest->nodes[node], 0);
    int64_t time_ms = NEVER;
    for (uint32_t i = 0; node < earliest->inner && i < FANOUT; i++) {
        int64_t child_ms = time_of(earliest, child_of(node, i));
        time_ms = child_ms < time_ms ? child_ms : time_ms;
    }
    (void)lower_time(earliest, node, time_ms);
}

bool gb_earliest_take_due(struct gb_earliest *earliest, int64_t now_ms, uint32_t *region)
{
    while (gb_earliest_is_due(earliest, now_ms)) {
        uint32_t found = descend(earliest, now_ms);
        for (uint32_t node = found; node > 0; node = parent_of(node)) {
            recompute(earliest, node);
        }
        recompute(earliest, 0);
        if (found >= earliest->inner) {
            *region = found - earliest->inner;
            return true;
        }
    }
    return false;
}
