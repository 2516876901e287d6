/*
 * The network memory budget, the connection slots, and the defaults of all limits.
 *
 * Problem: Thousands of idle or slow clients must not use up the memory or the connection slots
 * that new requests need.
 *
 * Method: Each use may raise used_bytes only to a threshold of its own, so the less important uses
 * fail first. *Fixed* bytes are the reservations that connections and requests take when they are
 * admitted, and that cover all they need to finish. Each kind of reservation has its level (enum
 * gb_limits_level). The *headroom* is the space between the fixed bytes and seven eighths of the
 * budget; larger buffers may use one, two or three thirds of it (enum gb_limits_need). The last
 * eighth is kept for requests that have begun, and for the listeners' *reserves*: a few connections
 * for each listener that other listeners cannot take.
 *
 * Watches never finish, so their memory and their connections have shares, and no reserve.
 *
 * A connection's slot includes its smallest socket buffers, and cannot be used while that memory is
 * lent (socket_budget.c).
 *
 * Invariants: used_bytes includes fixed_bytes, and no take raises it above the budget.
 */
#include "server/util/limits.h"

#include "base/assert.h"
#include "base/bits.h"

#define SHARE_MIN_BYTES    (64 * GB_KIB) /* lower bound of the default sizes for one transfer */
#define REPORT_INTERVAL_MS 10000

/* A refused socket holds one page for about a round trip after its close. At the highest rate of
 * refusals, their pages would fill the spare socket memory in REFUSALS_FILL_US. */
#define REFUSED_BYTES     4096u
#define REFUSED_PAGES_MIN 300u
#define REFUSALS_FILL_US  300000u
#define REFUSALS_BURST_US 128000

/* The maximum reserve of a listener, in connections. */
#define RESERVE_MAX   32u
#define RESERVE_BYTES (80 * GB_KIB) /* cost of the most expensive connection */

/* Watches leave this much of a pool that is not small: the longest request, and read buffers. */
#define WRITER_BYTES (4 * GB_MIB + 256 * GB_KIB)

/* Scrapes and health checks overlap. They get this reserve, or an overdraft where none exist. */
#define ADMIN_CONNECTIONS 4u

static void default_bytes(uint64_t *value, uint64_t fallback)
{
    *value = *value == 0 ? fallback : *value;
}

static void default_count(unsigned *value, unsigned fallback)
{
    *value = *value == 0 ? fallback : *value;
}

static void default_ms(int64_t *value, int64_t fallback)
{
    *value = *value == 0 ? fallback : *value;
}

void gb_limits_init(struct gb_limits *limits, const struct gb_limits_options *options,
                    uint64_t memory_bytes)
{
    *limits = (struct gb_limits){
        .set = *options,
        .decode_lock = PTHREAD_MUTEX_INITIALIZER,
        .retries = {.lock = PTHREAD_MUTEX_INITIALIZER, .notified = PTHREAD_COND_INITIALIZER},
    };
    struct gb_limits_options *set = &limits->set;
    if (set->network_bytes == 0) {
        default_bytes(&set->loan_bytes, gb_shares_part(GB_SHARE_LOAN, memory_bytes));
    }
    default_bytes(&set->network_bytes,
                  gb_max(gb_shares_part(GB_SHARE_FLOOR, memory_bytes), GB_MIB));
    default_count(&set->origin_socket_bytes, GB_LIMITS_SOCKET_BYTES);
    default_count(&set->origin_sockets, UINT32_MAX);
    default_count(&set->socket_bytes, GB_LIMITS_SOCKET_BYTES);
    default_bytes(&set->socket_spare_bytes, GB_GIB);
    /* Limit one transfer's share, so that a few uploads leave memory for other clients. */
    uint64_t share = gb_max(gb_limits_share(limits, GB_SHARE_TRANSFER), SHARE_MIN_BYTES);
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
    TAILQ_INIT(&limits->retries.turns);
    atomic_init(&limits->budget_bytes, set->network_bytes);
    limits->sockets = (struct gb_socket_budget){
        .spare_bytes = set->socket_spare_bytes,
        .slot_bytes = 2 * (uint64_t)set->socket_bytes + GB_SOCKET_OVERHEAD_BYTES,
        .slots = set->socket_slots,
        .open_slots = &limits->connections,
        .lock = PTHREAD_MUTEX_INITIALIZER,
    };
}

void gb_limits_assert_unused(const struct gb_limits *limits)
{
    GB_DEV_ASSERT(limits->used_bytes == 0);
    GB_DEV_ASSERT(limits->fixed_bytes == 0);
    GB_DEV_ASSERT(limits->connection_bytes == 0);
    GB_DEV_ASSERT(limits->watch_bytes[GB_LIMITS_WATCH_STATE] == 0);
    GB_DEV_ASSERT(limits->watch_bytes[GB_LIMITS_WATCH_OUTPUT] == 0);
    GB_DEV_ASSERT(limits->long_response_bytes == 0);
    GB_DEV_ASSERT(limits->waiting_request_bytes == 0);
    GB_DEV_ASSERT(limits->origin_pool_bytes == 0);
    GB_DEV_ASSERT(limits->connections == 0);
    GB_DEV_ASSERT(limits->watching == 0);
    GB_DEV_ASSERT(limits->refusals == 0);
    GB_DEV_ASSERT(limits->descriptors == 0);
    GB_DEV_ASSERT(limits->waiters == 0);
    GB_DEV_ASSERT(limits->sockets.allocated_bytes == 0);
    GB_DEV_ASSERT(limits->sockets.relayed_bytes == 0);
    GB_DEV_ASSERT(limits->sockets.lost_bytes == 0);
    GB_DEV_ASSERT(!limits->overdrawn && !limits->edit_overdrawn);
}

/* All reserves together are at most a quarter of the connection slots and, but for the admin
 * listener's minimum, an eighth of the bytes. */
void gb_limits_add_listener(struct gb_limits *limits, unsigned listener, bool is_admin)
{
    const struct gb_limits_options *set = &limits->set;
    GB_ASSERT(listener < GB_LIMITS_LISTENERS_MAX);
    limits->listeners = (unsigned)gb_max(limits->listeners, listener + 1);
    limits->overdrafts[listener] = is_admin && set->connections_guaranteed ? ADMIN_CONNECTIONS : 0;
    limits->is_admin[listener] = is_admin;
    if (limits->listeners > 1 && !set->connections_guaranteed) {
        uint64_t affordable = gb_max(
            gb_limits_share(limits, GB_SHARE_RESERVES) / RESERVE_BYTES / limits->listeners, 1);
        uint64_t slots = set->connections / 4 / limits->listeners;
        for (unsigned i = 0; i < limits->listeners; i++) {
            uint64_t wanted = gb_max(affordable, limits->is_admin[i] ? ADMIN_CONNECTIONS : 0);
            limits->reserves[i] = (unsigned char)gb_min(gb_min(wanted, slots), RESERVE_MAX);
        }
        limits->sockets.slots = (unsigned)gb_min(set->socket_slots, gb_limits_shared_slots(limits));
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

/* Returns the usage up to which new requests are read in bulk: the upper end of the headroom.
 * Work for an origin holds its buffers for long, so it lowers this to leave memory for hits. */
static uint64_t bulk_limit(const struct gb_limits *limits)
{
    uint64_t budget = gb_limits_budget(limits);
    uint64_t origin = atomic_load_explicit(&limits->origin_pool_bytes, memory_order_relaxed);
    return gb_shares_level(GB_LIMITS_LEVEL_REQUEST, budget) -
           gb_shares_part(GB_SHARE_HITS, gb_min(origin, budget));
}

/* Returns the usage up to which bytes are granted for `need`. */
static uint64_t spare_limit(const struct gb_limits *limits, enum gb_limits_need need)
{
    uint64_t fixed = atomic_load_explicit(&limits->fixed_bytes, memory_order_relaxed);
    uint64_t bulk = bulk_limit(limits);
    return fixed + gb_shares_need(need, bulk - gb_min(fixed, bulk));
}

/* Atomically adds `bytes` to the usage, unless that would exceed `limit`. */
static bool take_up_to(struct gb_limits *limits, uint64_t bytes, uint64_t limit)
{
    uint64_t used = atomic_load_explicit(&limits->used_bytes, memory_order_relaxed);
    do {
        if (used > limit || limit - used < bytes) {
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
    uint64_t limit = spare_limit(limits, need);
    return limit - gb_min(limit, used_bytes(limits));
}

uint64_t gb_limits_share(const struct gb_limits *limits, enum gb_share share)
{
    const enum gb_share_base base = gb_shares_row(share).base;
    GB_DEV_ASSERT(base != GB_SHARE_OF_MEMORY);
    switch (base) {
    case GB_SHARE_OF_FLOOR:
        return gb_shares_part(share, limits->set.network_bytes);
    case GB_SHARE_OF_LARGEST:
        return gb_shares_part(share, limits->set.network_bytes + limits->set.loan_bytes);
    case GB_SHARE_OF_ORIGIN:
        return gb_shares_part(share, gb_min(limits->origin_pool_bytes, gb_limits_budget(limits)));
    case GB_SHARE_OF_SPARE:
        return gb_shares_part(share, gb_limits_spare(limits, GB_LIMITS_FOR_SPEED));
    default:
        return gb_shares_part(share, gb_limits_budget(limits));
    }
}

void gb_limits_give(struct gb_limits *limits, uint64_t bytes)
{
    uint64_t used = atomic_fetch_sub_explicit(&limits->used_bytes, bytes, memory_order_relaxed);
    GB_ASSERT(used >= bytes);
}

/* Returns the usage up to which a reservation is granted. Optional buffers may fill the pool to the
 * level of requests, so the level of connections applies only to the fixed bytes. During work for
 * an origin the buffers stop earlier, and connections leave memory for their own requests. */
static uint64_t reservation_limit(const struct gb_limits *limits, enum gb_limits_level level,
                                  uint64_t budget_bytes)
{
    if (level != GB_LIMITS_LEVEL_CONNECTION) {
        return gb_shares_level(level, budget_bytes);
    }
    uint64_t origin = atomic_load_explicit(&limits->origin_pool_bytes, memory_order_relaxed);
    return gb_shares_level(GB_LIMITS_LEVEL_REQUEST, budget_bytes) -
           gb_shares_part(GB_SHARE_HIT_REQUESTS, gb_min(origin, budget_bytes));
}

bool gb_limits_fits(const struct gb_limits *limits, uint64_t bytes, enum gb_limits_level level,
                    uint64_t budget_bytes)
{
    uint64_t fixed = atomic_load_explicit(&limits->fixed_bytes, memory_order_relaxed);
    return fixed + bytes <= gb_shares_level(level, budget_bytes) &&
           used_bytes(limits) + bytes <= reservation_limit(limits, level, budget_bytes);
}

bool gb_limits_take_fixed(struct gb_limits *limits, uint64_t bytes, enum gb_limits_level level)
{
    uint64_t budget = gb_limits_budget(limits);
    if (!gb_limits_fits(limits, bytes, level, budget) ||
        !take_up_to(limits, bytes, reservation_limit(limits, level, budget))) {
        return false;
    }
    atomic_fetch_add_explicit(&limits->fixed_bytes, bytes, memory_order_relaxed);
    return true;
}

void gb_limits_unfix(struct gb_limits *limits, uint64_t bytes)
{
    uint64_t fixed = atomic_fetch_sub_explicit(&limits->fixed_bytes, bytes, memory_order_relaxed);
    GB_ASSERT(fixed >= bytes);
}

bool gb_limits_may_read(const struct gb_limits *limits, uint64_t bytes)
{
    return used_bytes(limits) + bytes <= bulk_limit(limits);
}

bool gb_limits_is_at_peak(const struct gb_limits *limits, uint64_t bytes)
{
    return atomic_load_explicit(&limits->connection_bytes, memory_order_relaxed) + bytes <=
           gb_shares_level(GB_LIMITS_LEVEL_CONNECTION, gb_limits_budget(limits));
}

/* ---- connections --------------------------------------------------------------------------- */

unsigned gb_limits_shared_slots(const struct gb_limits *limits)
{
    unsigned slots = limits->set.connections;
    for (unsigned i = 0; i < limits->listeners; i++) {
        slots -= limits->reserves[i];
    }
    return slots;
}

static unsigned unused_reserve(const struct gb_limits *limits, unsigned listener)
{
    unsigned count =
        atomic_load_explicit(&limits->listener_connections[listener], memory_order_relaxed);
    return count < limits->reserves[listener] ? limits->reserves[listener] - count : 0;
}

enum gb_limits_level gb_limits_connection_level(const struct gb_limits *limits, unsigned listener)
{
    return unused_reserve(limits, listener) > 0 ? GB_LIMITS_LEVEL_RESERVE
                                                : GB_LIMITS_LEVEL_CONNECTION;
}

enum gb_limits_level gb_limits_request_level(const struct gb_limits *limits, unsigned listener)
{
    unsigned count =
        atomic_load_explicit(&limits->listener_connections[listener], memory_order_relaxed);
    return count <= (unsigned)limits->reserves[listener] + limits->overdrafts[listener]
               ? GB_LIMITS_LEVEL_RESERVE
               : GB_LIMITS_LEVEL_REQUEST;
}

/* Returns the limit on the total number of connections that applies when this listener adds one. A
 * listener that has used up its reserve cannot take the unused reserves of the others, nor a slot
 * whose memory is lent. */
static unsigned connection_limit(const struct gb_limits *limits, unsigned listener)
{
    unsigned slots =
        limits->set.connections - atomic_load_explicit(&limits->descriptors, memory_order_relaxed);
    if (unused_reserve(limits, listener) == 0) {
        for (unsigned i = 0; i < limits->listeners; i++) {
            slots -= unused_reserve(limits, i);
        }
        slots -= (unsigned)gb_min(gb_socket_budget_lent_slots(&limits->sockets), slots);
    }
    return slots + limits->overdrafts[listener];
}

enum gb_limits_kind gb_limits_find_shortage(const struct gb_limits *limits, unsigned listener,
                                            uint64_t bytes)
{
    if (atomic_load_explicit(&limits->connections, memory_order_relaxed) >=
        connection_limit(limits, listener)) {
        return GB_LIMITS_CONNECTIONS;
    }
    enum gb_limits_level level = gb_limits_connection_level(limits, listener);
    return bytes == 0 || gb_limits_fits(limits, bytes, level, gb_limits_budget(limits))
               ? GB_LIMITS_KINDS
               : GB_LIMITS_MEMORY;
}

const char *gb_limits_name(enum gb_limits_kind kind)
{
    static const char *const names[GB_LIMITS_KINDS] = {"connections", "memory", "descriptors"};
    return names[kind];
}

bool gb_limits_accepting(const struct gb_limits *limits)
{
    return atomic_load_explicit(&limits->connections, memory_order_relaxed) <
               limits->set.connections &&
           atomic_load_explicit(&limits->stopped_sockets, memory_order_relaxed) == 0;
}

bool gb_limits_report_due(struct gb_limits *limits, enum gb_limits_kind kind, int64_t now_ms)
{
    _Atomic int64_t *quiet = &limits->quiet_until_ms[kind];
    int64_t until_ms = atomic_load_explicit(quiet, memory_order_relaxed);
    return now_ms >= until_ms &&
           atomic_compare_exchange_strong_explicit(quiet, &until_ms, now_ms + REPORT_INTERVAL_MS,
                                                   memory_order_relaxed, memory_order_relaxed);
}

/* Atomically increments a counter. Returns false instead if it has reached `limit`. */
static bool count_up_to(_Atomic unsigned *counter, unsigned limit)
{
    unsigned count = atomic_load_explicit(counter, memory_order_relaxed);
    do {
        if (count >= limit) {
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

bool gb_limits_begin_connection(struct gb_limits *limits, unsigned listener)
{
    if (!count_up_to(&limits->connections, connection_limit(limits, listener))) {
        return false;
    }
    atomic_fetch_add_explicit(&limits->listener_connections[listener], 1, memory_order_relaxed);
    return true;
}

void gb_limits_end_connection(struct gb_limits *limits, unsigned listener)
{
    count_down(&limits->listener_connections[listener]);
    count_down(&limits->connections);
}

bool gb_limits_take_descriptor(struct gb_limits *limits)
{
    unsigned slots = limits->set.connections;
    return atomic_load_explicit(&limits->connections, memory_order_relaxed) < slots / 2 &&
           count_up_to(&limits->descriptors, slots / 8);
}

void gb_limits_give_descriptor(struct gb_limits *limits)
{
    count_down(&limits->descriptors);
}

/* Returns whether the pool could never hold the longest write beside watches. */
static bool is_small(const struct gb_limits *limits)
{
    return limits->set.network_bytes + limits->set.loan_bytes < 2 * WRITER_BYTES;
}

uint64_t gb_limits_writer_bytes(const struct gb_limits *limits)
{
    return is_small(limits) ? gb_limits_share(limits, GB_SHARE_WRITERS) : WRITER_BYTES;
}

bool gb_limits_watches_fit(const struct gb_limits *limits, uint64_t bytes, enum gb_limits_watch use,
                           uint64_t budget_bytes)
{
    uint64_t level = gb_shares_level(GB_LIMITS_LEVEL_CONNECTION, budget_bytes);
    uint64_t share = level - gb_min(level, WRITER_BYTES);
    uint64_t bulk = gb_shares_level(GB_LIMITS_LEVEL_REQUEST, budget_bytes);
    uint64_t assured = gb_limits_share(limits, GB_SHARE_WATCHES);
    share = gb_max(share,
                   is_small(limits) ? assured : gb_min(assured, bulk - gb_min(bulk, WRITER_BYTES)));
    bytes +=
        atomic_load_explicit(&limits->watch_bytes[GB_LIMITS_WATCH_STATE], memory_order_relaxed);
    if (use == GB_LIMITS_WATCH_OUTPUT) {
        bytes += atomic_load_explicit(&limits->watch_bytes[use], memory_order_relaxed);
        share += gb_shares_part(GB_SHARE_WATCH_OUTPUT, budget_bytes);
    }
    return bytes <= share;
}

bool gb_limits_begin_watch(struct gb_limits *limits, uint64_t bytes, enum gb_limits_watch use)
{
    atomic_fetch_add_explicit(&limits->watch_bytes[use], bytes, memory_order_relaxed);
    if (!gb_limits_watches_fit(limits, 0, use, gb_limits_budget(limits))) {
        gb_limits_end_watch(limits, bytes, use);
        return false;
    }
    return true;
}

void gb_limits_end_watch(struct gb_limits *limits, uint64_t bytes, enum gb_limits_watch use)
{
    atomic_fetch_sub_explicit(&limits->watch_bytes[use], bytes, memory_order_relaxed);
}

bool gb_limits_begin_watching(struct gb_limits *limits, unsigned listener)
{
    unsigned slots = gb_limits_shared_slots(limits);
    if (!count_up_to(&limits->watching, slots - (slots + 6) / 8)) {
        return false;
    }
    count_down(&limits->listener_connections[listener]);
    /* The slot that this returns to the reserve must exist. */
    unsigned promised = atomic_load_explicit(&limits->connections, memory_order_relaxed);
    for (unsigned i = 0; i < limits->listeners; i++) {
        promised += unused_reserve(limits, i);
    }
    if (unused_reserve(limits, listener) > 0 && promised > limits->set.connections) {
        gb_limits_end_watching(limits, listener);
        return false;
    }
    return true;
}

void gb_limits_end_watching(struct gb_limits *limits, unsigned listener)
{
    atomic_fetch_add_explicit(&limits->listener_connections[listener], 1, memory_order_relaxed);
    count_down(&limits->watching);
}

bool gb_limits_begin_refusal(struct gb_limits *limits, uint64_t bytes)
{
    if (!count_up_to(&limits->refusals, GB_LIMITS_REFUSALS_MAX)) {
        return false;
    }
    if (!gb_limits_take_fixed(limits, bytes, GB_LIMITS_LEVEL_INPUT)) {
        count_down(&limits->refusals);
        return false;
    }
    return true;
}

void gb_limits_end_refusal(struct gb_limits *limits)
{
    count_down(&limits->refusals);
}

/* Each refusal advances paced_until_us by one interval, and that time may be only a limited
 * distance ahead of the clock. */
bool gb_limits_allow_refusal(struct gb_limits *limits, int64_t now_ms)
{
    const uint64_t pages = gb_max(limits->sockets.spare_bytes / REFUSED_BYTES, REFUSED_PAGES_MIN);
    const int64_t interval_us = (int64_t)(REFUSALS_FILL_US / pages);
    const int64_t now_us = now_ms * 1000;
    int64_t until_us = atomic_load_explicit(&limits->paced_until_us, memory_order_relaxed);
    while (until_us < now_us + REFUSALS_BURST_US) {
        const int64_t next_us = (until_us > now_us ? until_us : now_us) + interval_us;
        if (atomic_compare_exchange_weak_explicit(&limits->paced_until_us, &until_us, next_us,
                                                  memory_order_relaxed, memory_order_relaxed)) {
            return true;
        }
    }
    return false;
}
