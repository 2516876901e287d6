/* The network budget, and the defaults of all limits. */
#include "server/util/limits.h"

#include "base/assert.h"
#include "base/bits.h"

#define SHARE_LEAST (64 * GB_KIB) /* of the budget, for one value on its way */
#define CROWD_LEAST 1024u
#define QUIET_MS    10000

#define RESERVE_MOST  32u
#define RESERVE_BYTES (80 * GB_KIB) /* what the dearest connection costs */

static void default_bytes(uint64_t *value, uint64_t otherwise)
{
    *value = *value == 0 ? otherwise : *value;
}

static void default_count(unsigned *value, unsigned otherwise)
{
    *value = *value == 0 ? otherwise : *value;
}

static void default_ms(int64_t *value, int64_t otherwise)
{
    *value = *value == 0 ? otherwise : *value;
}

void gb_limits_init(struct gb_limits *limits, const struct gb_limits_options *options,
                    uint64_t memory_bytes)
{
    *limits = (struct gb_limits){.set = *options};
    struct gb_limits_options *set = &limits->set;
    if (set->network_bytes == 0) {
        default_bytes(&set->loan_bytes, memory_bytes / 8 * 3);
    }
    default_bytes(&set->network_bytes, gb_max(memory_bytes / 8, GB_MIB));
    /* So that a few who gather or upload leave something to the others. */
    uint64_t share = gb_max(set->network_bytes / 16, SHARE_LEAST);
    default_bytes(&set->whole_bytes, gb_min(256 * GB_KIB, share));
    default_bytes(&set->upload_bytes, gb_min(512 * GB_KIB, share));
    default_bytes(&set->output_bytes, gb_min(256 * GB_KIB, share));
    default_count(&set->turn_commands, 64);
    default_count(&set->sends, 16);
    default_count(&set->streams, 64);
    default_count(&set->workers, 32);
    default_ms(&set->idle_ms, (int64_t)10 * 60 * 1000);
    default_ms(&set->request_ms, (int64_t)60 * 1000);
    default_ms(&set->stall_ms, (int64_t)60 * 1000);
    default_ms(&set->hold_ms, 50);
    default_ms(&set->drain_ms, (int64_t)30 * 1000);
    atomic_init(&limits->budget_bytes, set->network_bytes);
}

/* The reserves together are at most a quarter of the places and an eighth of the bytes. */
void gb_limits_add_listener(struct gb_limits *limits, unsigned listener)
{
    const struct gb_limits_options *set = &limits->set;
    GB_ASSERT(listener < GB_LIMITS_LISTENERS_MAX);
    limits->listeners = (unsigned)gb_max(limits->listeners, listener + 1);
    if (limits->listeners > 1 && !set->connections_uncharged) {
        uint64_t affordable = gb_max(set->network_bytes / 8 / RESERVE_BYTES / limits->listeners, 1);
        uint64_t places = set->connections / 4 / limits->listeners;
        limits->reserve = (unsigned)gb_min(gb_min(affordable, places), RESERVE_MOST);
    }
}

/* ---- bytes --------------------------------------------------------------------------------- */

uint64_t gb_limits_budget(const struct gb_limits *limits)
{
    return atomic_load_explicit(&limits->budget_bytes, memory_order_relaxed);
}

static uint64_t used_bytes(const struct gb_limits *limits)
{
    return atomic_load_explicit(&limits->used_bytes, memory_order_relaxed);
}

/* Up to where new requests are read in bulk. */
static uint64_t open_bytes(const struct gb_limits *limits)
{
    return gb_limits_budget(limits) / 8 * 7;
}

/* Up to where bytes are given for a need. */
static uint64_t spare_limit(const struct gb_limits *limits, enum gb_limits_need need)
{
    uint64_t fixed = atomic_load_explicit(&limits->fixed_bytes, memory_order_relaxed);
    uint64_t open = open_bytes(limits);
    return fixed + (open - gb_min(fixed, open)) / 3 * need;
}

static bool take_up_to(struct gb_limits *limits, uint64_t bytes, uint64_t most)
{
    uint64_t used = atomic_load_explicit(&limits->used_bytes, memory_order_relaxed);
    do {
        if (used > most || most - used < bytes) {
            return false;
        }
    } while (!atomic_compare_exchange_weak_explicit(&limits->used_bytes, &used, used + bytes,
                                                    memory_order_relaxed, memory_order_relaxed));
    return true;
}

bool gb_limits_take(struct gb_limits *limits, uint64_t bytes)
{
    return take_up_to(limits, bytes, gb_limits_budget(limits));
}

bool gb_limits_take_spare(struct gb_limits *limits, uint64_t bytes, enum gb_limits_need need)
{
    return take_up_to(limits, bytes, spare_limit(limits, need));
}

uint64_t gb_limits_spare(const struct gb_limits *limits, enum gb_limits_need need)
{
    uint64_t most = spare_limit(limits, need);
    return most - gb_min(most, used_bytes(limits));
}

size_t gb_limits_take_buffer(struct gb_limits *limits, size_t wanted, enum gb_limits_need need)
{
    for (size_t bytes = wanted; bytes > GB_LIMITS_LEAST_BYTES; bytes /= 2) {
        if (gb_limits_take_spare(limits, bytes, need)) {
            return bytes;
        }
    }
    size_t least = (size_t)gb_min(wanted, GB_LIMITS_LEAST_BYTES);
    gb_limits_take_fixed(limits, least);
    return least;
}

void gb_limits_take_anyway(struct gb_limits *limits, uint64_t bytes)
{
    atomic_fetch_add_explicit(&limits->used_bytes, bytes, memory_order_relaxed);
}

void gb_limits_give(struct gb_limits *limits, uint64_t bytes)
{
    uint64_t used = atomic_fetch_sub_explicit(&limits->used_bytes, bytes, memory_order_relaxed);
    GB_ASSERT(used >= bytes);
}

void gb_limits_take_fixed(struct gb_limits *limits, uint64_t bytes)
{
    gb_limits_take_anyway(limits, bytes);
    atomic_fetch_add_explicit(&limits->fixed_bytes, bytes, memory_order_relaxed);
}

void gb_limits_unfix(struct gb_limits *limits, uint64_t bytes)
{
    uint64_t fixed = atomic_fetch_sub_explicit(&limits->fixed_bytes, bytes, memory_order_relaxed);
    GB_ASSERT(fixed >= bytes);
}

bool gb_limits_may_read(const struct gb_limits *limits, uint64_t bytes)
{
    return used_bytes(limits) + bytes <= open_bytes(limits);
}

/* ---- connections --------------------------------------------------------------------------- */

static unsigned unused_reserve(const struct gb_limits *limits, unsigned listener)
{
    unsigned count = atomic_load_explicit(&limits->of_listener[listener], memory_order_relaxed);
    return count < limits->reserve ? limits->reserve - count : 0;
}

bool gb_limits_overrun(const struct gb_limits *limits, unsigned listener)
{
    uint64_t budget = gb_limits_budget(limits);
    unsigned count = atomic_load_explicit(&limits->of_listener[listener], memory_order_relaxed);
    bool leaves_reserves = limits->reserve > 0 && count > limits->reserve;
    return used_bytes(limits) > (leaves_reserves ? budget / 16 * 15 : budget);
}

bool gb_limits_fits(const struct gb_limits *limits, uint64_t bytes, uint64_t budget_bytes)
{
    uint64_t fixed = atomic_load_explicit(&limits->fixed_bytes, memory_order_relaxed);
    return fixed + bytes <= budget_bytes / 8 * 5 &&
           used_bytes(limits) + bytes <= budget_bytes / 8 * 7;
}

/* How many connections there may be in all when this listener adds one. */
static unsigned places_for(const struct gb_limits *limits, unsigned listener)
{
    unsigned places =
        limits->set.connections - atomic_load_explicit(&limits->descriptors, memory_order_relaxed);
    if (unused_reserve(limits, listener) == 0) {
        for (unsigned i = 0; i < limits->listeners; i++) {
            places -= unused_reserve(limits, i);
        }
    }
    return places;
}

enum gb_limits_kind gb_limits_lack(const struct gb_limits *limits, unsigned listener,
                                   uint64_t bytes)
{
    uint64_t budget = gb_limits_budget(limits);
    if (atomic_load_explicit(&limits->connections, memory_order_relaxed) >=
        places_for(limits, listener)) {
        return GB_LIMITS_CONNECTIONS;
    }
    bool fits = unused_reserve(limits, listener) > 0 ? used_bytes(limits) + bytes <= budget
                                                     : gb_limits_fits(limits, bytes, budget);
    return fits ? GB_LIMITS_KINDS : GB_LIMITS_MEMORY;
}

bool gb_limits_accepting(const struct gb_limits *limits)
{
    return atomic_load_explicit(&limits->connections, memory_order_relaxed) <
               limits->set.connections &&
           atomic_load_explicit(&limits->stopped, memory_order_relaxed) == 0;
}

bool gb_limits_report_due(struct gb_limits *limits, enum gb_limits_kind kind, int64_t now_ms)
{
    _Atomic int64_t *quiet = &limits->quiet_until_ms[kind];
    int64_t until_ms = atomic_load_explicit(quiet, memory_order_relaxed);
    return now_ms >= until_ms &&
           atomic_compare_exchange_strong_explicit(quiet, &until_ms, now_ms + QUIET_MS,
                                                   memory_order_relaxed, memory_order_relaxed);
}

static bool count_up_to(_Atomic unsigned *counter, unsigned most)
{
    unsigned count = atomic_load_explicit(counter, memory_order_relaxed);
    do {
        if (count >= most) {
            return false;
        }
    } while (!atomic_compare_exchange_weak_explicit(counter, &count, count + 1,
                                                    memory_order_relaxed, memory_order_relaxed));
    return true;
}

static void count_down(_Atomic unsigned *counter)
{
    unsigned count = atomic_fetch_sub_explicit(counter, 1, memory_order_relaxed);
    GB_ASSERT(count > 0);
}

bool gb_limits_begin(struct gb_limits *limits, unsigned listener)
{
    if (!count_up_to(&limits->connections, places_for(limits, listener))) {
        return false;
    }
    atomic_fetch_add_explicit(&limits->of_listener[listener], 1, memory_order_relaxed);
    return true;
}

void gb_limits_end(struct gb_limits *limits, unsigned listener)
{
    count_down(&limits->of_listener[listener]);
    count_down(&limits->connections);
}

bool gb_limits_take_descriptor(struct gb_limits *limits)
{
    unsigned places = limits->set.connections;
    return atomic_load_explicit(&limits->connections, memory_order_relaxed) < places / 2 &&
           count_up_to(&limits->descriptors, places / 8);
}

void gb_limits_give_descriptor(struct gb_limits *limits)
{
    count_down(&limits->descriptors);
}

bool gb_limits_begin_watch(struct gb_limits *limits, uint64_t bytes)
{
    uint64_t before = atomic_fetch_add_explicit(&limits->watch_bytes, bytes, memory_order_relaxed);
    if (before + bytes > limits->set.network_bytes / 2) {
        gb_limits_end_watch(limits, bytes);
        return false;
    }
    return true;
}

void gb_limits_end_watch(struct gb_limits *limits, uint64_t bytes)
{
    atomic_fetch_sub_explicit(&limits->watch_bytes, bytes, memory_order_relaxed);
}

bool gb_limits_begin_refusal(struct gb_limits *limits, uint64_t bytes)
{
    if (!count_up_to(&limits->refusals, GB_LIMITS_REFUSALS_MAX)) {
        return false;
    }
    if (!take_up_to(limits, bytes, open_bytes(limits))) {
        count_down(&limits->refusals);
        return false;
    }
    atomic_fetch_add_explicit(&limits->fixed_bytes, bytes, memory_order_relaxed);
    return true;
}

void gb_limits_end_refusal(struct gb_limits *limits)
{
    count_down(&limits->refusals);
}

bool gb_limits_crowd_left(struct gb_limits *limits)
{
    unsigned count = atomic_load_explicit(&limits->connections, memory_order_relaxed);
    unsigned crowd = atomic_load_explicit(&limits->crowd, memory_order_relaxed);
    if (count > crowd) {
        atomic_store_explicit(&limits->crowd, count, memory_order_relaxed);
        return false;
    }
    return crowd >= CROWD_LEAST && count <= crowd / 16 &&
           atomic_compare_exchange_strong_explicit(&limits->crowd, &crowd, count,
                                                   memory_order_relaxed, memory_order_relaxed);
}
