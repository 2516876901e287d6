/*
 * Divides a store's memory limit, the *budget*, among three uses:
 * - the *catalog*, which is the index of the objects;
 * - buffers, which are charged to *accounts*: those of readers, of *streams* (values that are
 *   written in pieces), of the *lanes* (the logs to which writers append) and of the *cleaner* (the
 *   thread that frees disk space);
 * - the *arena*, which gets the rest. It holds keys and cached value bytes in blocks. The *clock
 *   hand* frees its oldest blocks, by dropping value bytes and copying what must stay.
 *
 * Problem: Value bytes can always be dropped from RAM, but a store that does not evict cannot give
 * up a key. If keys took all memory, no reader could be created, and the clock hand would copy the
 * whole arena to make space for one overwrite.
 *
 * Method: Memory that a full store still needs is *reserved*: the lanes' write blocks, the
 * cleaner's buffers, one reader and one stream, in the sizes of the plan (memory_plan.h). Keys
 * never use a reserve. Values may use an idle one until the budget is *tight*, which means that the
 * keys leave the arena only a few blocks.
 *
 * Any other memory is *granted* only if the keys still fit afterwards. The catalog decides that
 * (gb_catalog_keys_fit), and applies a stricter limit to new keys, so a store that they have filled
 * grants the same readers again after a restart. A cache evicts objects for a grant that its keys
 * do not allow (key_limit.h). A grant may also stop the *warmer*, the thread that reads values back
 * into RAM after an open, to get that thread's buffers.
 *
 * Invariants: The arena has given up the memory before an account is charged. Meanwhile the bytes
 * count as `incoming`. The memory for keys does not change while the cleaner takes its reserve.
 */
#include "engine/core/memory/budget.h"

#include <time.h>

#include "base/assert.h"

/* The budget is tight unless the keys leave this many blocks, besides the lanes' open ones. */
#define TIGHT_BLOCKS   2u
#define WARMER_POLL_NS 200000
#define MIN_KEY_BLOCKS 4u /* a cache evicts for a grant only if more blocks remain for keys */

static uint64_t excess(uint64_t a, uint64_t b)
{
    return a > b ? a - b : 0;
}

void gb_budget_reserve(struct goblin *store, struct gb_reserves reserves)
{
    reserves.other += atomic_load(&store->budget.other);
    store->budget.reserved = reserves;
    gb_store_rebudget(store);
}

/* ---- accounts -------------------------------------------------------------------------------- */

/* The counters of an account. `part` is NULL unless the account is a part of another. */
struct counters {
    _Atomic uint64_t *whole;
    _Atomic uint64_t *part;
};

static struct counters counters_of(struct gb_budget *budget, enum gb_budget_account account)
{
    const struct counters counters[] = {
        [GB_ACCOUNT_WRITE] = {&budget->write, NULL},
        [GB_ACCOUNT_LANES] = {&budget->write, &budget->lanes},
        [GB_ACCOUNT_READ] = {&budget->read, NULL},
        [GB_ACCOUNT_OTHER] = {&budget->other, NULL},
        [GB_ACCOUNT_LOANS] = {&budget->other, &budget->lent},
        [GB_ACCOUNT_SCANS] = {&budget->other, &budget->scans},
        [GB_ACCOUNT_CLEANER] = {&budget->other, &budget->cleaner},
    };
    return counters[account];
}

static void subtract(_Atomic uint64_t *counter, uint64_t bytes)
{
    uint64_t before = atomic_fetch_sub(counter, bytes);
    GB_ASSERT(before >= bytes);
}

void gb_budget_charge(struct goblin *store, enum gb_budget_account account, uint64_t bytes)
{
    const struct counters counters = counters_of(&store->budget, account);
    atomic_fetch_add(counters.whole, bytes);
    if (counters.part != NULL) {
        atomic_fetch_add(counters.part, bytes);
    }
}

void gb_budget_refund(struct goblin *store, enum gb_budget_account account, uint64_t bytes)
{
    const struct counters counters = counters_of(&store->budget, account);
    if (counters.part != NULL) {
        subtract(counters.part, bytes);
    }
    subtract(counters.whole, bytes);
}

/* One reading of the accounts. */
struct charges {
    uint64_t incoming;
    uint64_t write;
    uint64_t read;
    uint64_t other;
};

static struct charges load_charges(const struct gb_budget *budget)
{
    /* Read this first: its bytes move to another account, and must not be missed in both. */
    uint64_t incoming = atomic_load(&budget->incoming);
    return (struct charges){incoming, atomic_load(&budget->write), atomic_load(&budget->read),
                            atomic_load(&budget->other)};
}

static uint64_t total_of(struct charges charges)
{
    return charges.incoming + charges.write + charges.read + charges.other;
}

/* Returns the part of the reserves that is not charged. While a backup is being restored, its keys
 * may take the cleaner's reserve (`other`), and all of the readers' but enough for a small
 * reader. */
static struct gb_reserves unused_reserves(const struct gb_budget *budget, struct charges charges)
{
    uint64_t lanes = atomic_load(&budget->lanes);
    uint64_t streams = excess(charges.write, lanes);
    uint64_t other = excess(charges.other, atomic_load(&budget->lent));
    bool restoring = atomic_load_explicit(&budget->restoring, memory_order_relaxed);
    uint64_t read = gb_min(budget->reserved.read, restoring ? GB_SMALL_READER_BYTES : UINT64_MAX);
    return (struct gb_reserves){
        .lanes = excess(budget->reserved.lanes, lanes),
        .streams = excess(budget->reserved.streams, streams),
        .read = excess(read, charges.read),
        .other = restoring ? 0 : excess(budget->reserved.other, other),
    };
}

uint64_t gb_budget_charged_bytes(const struct goblin *store)
{
    uint64_t from_reserve = atomic_load(&store->budget.incoming_reserved);
    return from_reserve + total_of(load_charges(&store->budget));
}

uint64_t gb_budget_remaining_bytes(const struct goblin *store)
{
    const struct charges charges = load_charges(&store->budget);
    const struct gb_reserves unused = unused_reserves(&store->budget, charges);
    return excess(store->budget.total,
                  total_of(charges) + unused.lanes + unused.streams + unused.read + unused.other);
}

uint64_t gb_budget_idle_lane_bytes(const struct goblin *store)
{
    return excess(store->budget.reserved.lanes, atomic_load(&store->budget.lanes));
}

uint64_t gb_budget_idle_buffer_bytes(const struct goblin *store)
{
    const struct gb_reserves unused = unused_reserves(&store->budget, load_charges(&store->budget));
    return unused.lanes + unused.other;
}

/* Returns the charges beyond the reserves that will end soon: of streams, scans and the warmer. */
uint64_t gb_budget_passing_bytes(const struct goblin *store)
{
    const struct gb_budget *budget = &store->budget;
    const struct charges charges = load_charges(budget);
    uint64_t streams =
        excess(charges.write, atomic_load(&budget->lanes) + budget->reserved.streams);
    uint64_t readers =
        atomic_load(&store->warming) ? excess(charges.read, budget->reserved.read) : 0;
    return charges.incoming + streams + readers + atomic_load(&budget->scans);
}

/* ---- the arena's limit ----------------------------------------------------------------------- */

/* Returns the memory that the arena's limit excludes: the catalog and the blocks of the hand. */
static uint64_t excluded_bytes(const struct goblin *store)
{
    return gb_catalog_reserved_bytes(store) +
           (uint64_t)(GB_RESIDENCY_HAND + GB_RESIDENCY_MARGIN) * store->arena.block_bytes;
}

int64_t gb_budget_arena_bytes(const struct goblin *store)
{
    return (int64_t)store->budget.total -
           (int64_t)(gb_budget_charged_bytes(store) + excluded_bytes(store));
}

/* Updates `tight` and the limit on a cache's keys, and returns the number of blocks that the arena
 * may use. */
static uint32_t arena_share(struct goblin *store)
{
    uint64_t block_bytes = store->arena.block_bytes;
    uint64_t remaining = gb_budget_remaining_bytes(store);
    uint64_t lane_bytes = (store->lane_count * GB_CURSOR_BLOCKS + TIGHT_BLOCKS) * block_bytes;
    bool tight = gb_budget_has_reserves(store) &&
                 !gb_catalog_keys_fit(store, excess(remaining, lane_bytes), GB_KEYS_GROWING);
    if (tight != gb_budget_is_tight(store)) {
        atomic_store_explicit(&store->budget.tight, tight, memory_order_relaxed);
    }
    gb_key_limit_update(store);
    uint64_t left = tight ? remaining : excess(store->budget.total, gb_budget_charged_bytes(store));
    uint64_t blocks = gb_max(excess(left, excluded_bytes(store)) / block_bytes, 1);
    return (uint32_t)gb_min(blocks, store->arena.block_count - GB_RESIDENCY_EXTRA);
}

/* Sets the arena's limit from the present state of the accounts. */
void gb_store_rebudget(struct goblin *store)
{
    atomic_store(&store->arena.allowed, arena_share(store));
}

/* Like gb_store_rebudget, but only ever lowers the limit. */
void gb_store_tighten(struct goblin *store)
{
    uint32_t share = arena_share(store);
    uint32_t allowed = atomic_load(&store->arena.allowed);
    while (share < allowed &&
           !atomic_compare_exchange_weak(&store->arena.allowed, &allowed, share)) {
    }
}

/* ---- grants ---------------------------------------------------------------------------------- */

enum budget_verdict {
    REFUSED,
    ALLOWED,
    /* One small reader is allowed after the reserve is used, so that a full store can be backed up
     * while it is served. */
    ALLOWED_AS_LAST_READER,
};

/* Returns whether the present keys leave memory for the given buffers, the clock hand and `more`
 * bytes, even if nothing else then remains. */
bool gb_budget_barely_fits(const struct goblin *store, enum gb_buffers buffers, int64_t more)
{
    const struct gb_reserves unused = unused_reserves(&store->budget, load_charges(&store->budget));
    uint64_t needed = gb_catalog_fixed_arena_bytes(store) + unused.lanes +
                      (buffers == GB_BUFFERS_OF_CLEANER_TOO ? unused.other : 0) +
                      (uint64_t)GB_RESIDENCY_HAND * store->arena.block_bytes;
    return gb_budget_arena_bytes(store) >= (int64_t)needed + more;
}

/* Decides whether the keys leave enough memory to charge `bytes` to the account. `announced` means
 * that the bytes already count as `incoming`, and must not be counted twice. */
static enum budget_verdict ask_keys(struct goblin *store, const _Atomic uint64_t *account,
                                    uint64_t bytes, bool announced)
{
    int64_t more = announced ? 0 : (int64_t)bytes;
    const struct gb_budget *budget = &store->budget;
    const struct gb_reserves unused = unused_reserves(budget, load_charges(budget));
    uint64_t reserve = 0;
    if (account == &budget->read) {
        reserve = unused.read;
    } else if (account == &budget->write) {
        reserve = unused.streams;
    }
    /* A read-only store needs no memory to work in, so it grants all that the arena can free. */
    if (!gb_budget_has_reserves(store) ||
        gb_catalog_shrink(store, bytes, (int64_t)reserve - more)) {
        return ALLOWED;
    }
    /* The keys have taken the reserves, because the store had more memory when they were put. It
     * must still be readable, and should keep enough for deletes and overwrites. */
    bool fits = gb_budget_barely_fits(store, GB_BUFFERS_OF_LANES, more);
    if (fits && gb_key_limit_is_overfull(&store->evictions.key_limit)) {
        return ALLOWED;
    }
    /* The pool's spare blocks are charged, but no stream uses them. */
    reserve += account == &budget->write ? gb_pool_spare_bytes(store) : 0;
    if (bytes > reserve) {
        bool is_small_reader = account == &budget->read && bytes <= GB_SMALL_READER_BYTES;
        /* The cleaner takes its buffers without asking, so they must fit too. */
        fits = gb_budget_barely_fits(store, GB_BUFFERS_OF_CLEANER_TOO, more);
        return fits && is_small_reader && !atomic_load(&budget->has_last_reader)
                   ? ALLOWED_AS_LAST_READER
                   : REFUSED;
    }
    return fits || bytes <= GB_SMALL_READER_BYTES ? ALLOWED : REFUSED;
}

bool gb_budget_is_before_first_put(const struct goblin *store)
{
    uint64_t puts = 0;
    for (unsigned i = 0; i < store->lane_count; i++) {
        puts += gb_counters_get(&store->lanes[i].counters, GB_COUNT_puts);
    }
    return puts == 0;
}

static bool is_warmer(const struct goblin *store)
{
    return store->warmer.running && pthread_equal(pthread_self(), store->warmer.thread);
}

/* Frees memory for a reader that would be refused, first by stopping the warmer and then by
 * unmapping the *shadow blocks*. These are copies of the write blocks in a file, which let buffered
 * writes survive a kill. A store that was filled without shadow blocks must grant the same readers
 * when it is opened with them. A program creates those readers before its first change, so nothing
 * is done after a put. */
static void unmap_shadows_if_needed(struct goblin *store, uint64_t reader_bytes)
{
    const _Atomic uint64_t *account = &store->budget.read;
    if (gb_budget_is_before_first_put(store) && !is_warmer(store) &&
        ask_keys(store, account, reader_bytes, false) != ALLOWED) {
        (void)gb_budget_stop_warmer(store);
        if (ask_keys(store, account, reader_bytes, false) != ALLOWED) {
            (void)gb_blocks_file_unmap(store);
        }
    }
}

/* Returns whether a cache should evict for a grant that its keys do not allow. It does not for the
 * account `other`, which includes memory lent to the application, nor for the warmer, nor if the
 * grant would leave hardly any memory for keys. */
static bool may_evict_for(const struct goblin *store, const _Atomic uint64_t *account,
                          uint64_t bytes)
{
    return gb_key_limit_applies(&store->evictions.key_limit) && account != &store->budget.other &&
           !is_warmer(store) &&
           gb_catalog_key_capacity(store) >
               bytes + (uint64_t)MIN_KEY_BLOCKS * store->arena.block_bytes;
}

/* Returns by how much the arena's deficit has grown for bytes that no grant is about to free. While
 * a grant waits for the eviction of keys, the cleaner may take its buffers and find nothing to free
 * for them. Other grants free their own incoming bytes, for which keys may still have to go. */
static uint64_t unpaid_bytes(struct goblin *store, uint64_t earlier_deficit)
{
    const uint64_t growth = excess(gb_residency_deficit(store), earlier_deficit);
    return excess(growth, atomic_load(&store->budget.incoming));
}

/* Does the work of gb_budget_take, but charges only the counter of the whole. It announces the
 * bytes as `incoming`, checks that the keys still fit, shrinks the arena, and then charges the
 * account, which may not exceed `max_bytes`. If that is UINT64_MAX, the grant is *forced*: the
 * memory has a reserve, and is never refused. */
static bool grant(struct goblin *store, enum gb_budget_account use, uint64_t bytes,
                  uint64_t max_bytes)
{
    _Atomic uint64_t *account = counters_of(&store->budget, use).whole;
    if (atomic_load(account) + bytes > max_bytes) {
        return false;
    }
    if (!store->options.lose_writes_on_kill && account == &store->budget.read) {
        unmap_shadows_if_needed(store, bytes);
    }
    /* Incoming bytes make writers fail, so check before announcing them. A cache announces them at
     * once, or its writers would refill the memory that it evicts. The second check, after the
     * announcement, sees concurrent grants. */
    bool forced = max_bytes == UINT64_MAX;
    bool evicts = !forced && may_evict_for(store, account, bytes);
    if (!forced && !evicts && ask_keys(store, account, bytes, false) == REFUSED) {
        return false;
    }
    /* Free only these bytes, and leave an earlier deficit to the thread that caused it. */
    uint64_t deficit = gb_residency_deficit(store);
    struct gb_budget *budget = &store->budget;
    uint64_t reserved = forced && account == &budget->other && use != GB_ACCOUNT_LOANS
                            ? gb_min(bytes, unused_reserves(budget, load_charges(budget)).other)
                            : 0;
    atomic_fetch_add(&budget->incoming_reserved, reserved);
    atomic_fetch_add(&budget->incoming, bytes - reserved);
    enum budget_verdict verdict = forced ? ALLOWED : ask_keys(store, account, bytes, true);
    uint64_t unpaid = 0;
    while (verdict == REFUSED && evicts && may_evict_for(store, account, 0) &&
           (gb_budget_stop_warmer(store) || gb_key_limit_await(store))) {
        verdict = ask_keys(store, account, bytes, true);
        unpaid = unpaid_bytes(store, deficit);
    }
    bool granted = verdict != REFUSED;
    if (granted) {
        gb_store_tighten(store);
        granted = gb_residency_shrink(store, deficit, bytes) || forced;
    }
    if (granted && unpaid > 0) {
        (void)gb_residency_shrink(store, deficit, unpaid);
    }
    if (granted && verdict == ALLOWED_AS_LAST_READER) {
        atomic_store(&store->budget.has_last_reader, true);
    }
    uint64_t taken = atomic_load(account);
    while (granted && taken + bytes <= max_bytes &&
           !atomic_compare_exchange_weak(account, &taken, taken + bytes)) {
    }
    atomic_fetch_sub(&budget->incoming, bytes - reserved);
    atomic_fetch_sub(&budget->incoming_reserved, reserved);
    gb_store_rebudget(store);
    return granted && taken + bytes <= max_bytes;
}

bool gb_budget_take(struct goblin *store, enum gb_budget_account account, uint64_t bytes,
                    uint64_t max_bytes)
{
    _Atomic uint64_t *part = counters_of(&store->budget, account).part;
    /* These two parts must not lower a limit on keys, even during the grant. */
    bool in_advance = account == GB_ACCOUNT_SCANS || account == GB_ACCOUNT_CLEANER;
    if (in_advance) {
        atomic_fetch_add(part, bytes);
    }
    bool granted = grant(store, account, bytes, max_bytes);
    if (in_advance && !granted) {
        subtract(part, bytes);
    } else if (!in_advance && granted && part != NULL) {
        atomic_fetch_add(part, bytes);
    }
    return granted;
}

bool gb_budget_stop_warmer(struct goblin *store)
{
    /* The warmer may have ended by itself just after the caller was refused. */
    bool first = !atomic_load(&store->budget.warmer_must_stop);
    if (!first && !atomic_load(&store->warming)) {
        return false;
    }
    atomic_store(&store->budget.warmer_must_stop, true);
    while (atomic_load(&store->warming)) {
        (void)nanosleep(&(struct timespec){.tv_nsec = WARMER_POLL_NS}, NULL);
    }
    return true;
}
