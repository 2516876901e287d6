/*
 * The commands that list or store the union, the intersection or the difference of sets: SUNION,
 * SINTER, SDIFF and their STORE forms.
 *
 * Problem: There may be thousands of sets, and neither they nor the result need fit in memory.
 *
 * Method: Compute the result for one *slice* at a time, with one set open. A slice is a range of
 * the 32-bit hashes of the members' names, so a name is in the same slice in every set. The first
 * slice has all hashes, and a slice whose result exceeds 512 KiB is halved and computed again. For
 * example, a union of 1.5 MiB is tried with all hashes and with half of them, and is then computed
 * in four quarters. A slice's result is a list in memory (struct gb_compact), in which a removed
 * name leaves a gap with a NULL name.
 *
 * Once there are many slices, the small sets are copied to the *spool*, the server's temporary
 * file, so that no further slice has to open them (collection/name_spool.h).
 *
 * Invariants: The slices cover each hash once, and all of them see the same sets. A cache can evict
 * a set between two slices. The total number of members then differs, and the command is repeated.
 *
 * Functions that return false, other than the visitors and is_too_large, have either written an
 * error reply or stopped the transaction, which then repeats the command or fails.
 */
#include "base/assert.h"
#include "server/redis/collection/name_spool.h"
#include "server/redis/commands/commands.h"

#define SLICE_MAX_BYTES  (512 * GB_KIB)
/* With fewer slices or sets, the copy would cost more than it saves. */
#define SPOOL_MIN_SLICES 8u
#define SPOOL_MIN_SETS   8u

enum operation { UNION, INTERSECTION, DIFFERENCE };

/* The state of one command. `from` and `to` bound the current slice; `to` is outside it. */
struct slices {
    struct gb_redis_call *call;
    size_t first;   /* the argument that names the first set */
    size_t start;   /* the argument whose set a slice visits first */
    size_t counted; /* the sets before this step have been counted as reads */
    uint64_t from;
    uint64_t to;
    uint64_t members; /* of all sets together */
    struct gb_compact result;
    struct gb_name_spool spool;
    bool has_tried_spool;
    bool *is_spooled; /* for each argument; NULL: none is */
    uint64_t spooled_members;
};

/* Returns whether the slice must be halved. That cannot help with a single name or a single
 * hash. */
static bool is_too_large(const struct slices *slices)
{
    return slices->result.len > SLICE_MAX_BYTES && slices->result.positions > 1 &&
           slices->to - slices->from > 1;
}

/* This function and the next two are visitors: a scan calls them for each member in the slice,
 * until they return false. This one adds a name that cannot be in the result yet. */
static bool add_new(void *arg, const struct gb_member *member)
{
    struct slices *slices = arg;
    gb_compact_set(&slices->result, GB_COMPACT_NONE,
                   (struct gb_pair){member->name, GOBLIN_LITERAL("")});
    return !is_too_large(slices);
}

static bool add_any(void *arg, const struct gb_member *member)
{
    struct slices *slices = arg;
    if (gb_compact_find(&slices->result, member->name) != GB_COMPACT_NONE) {
        return true;
    }
    return add_new(slices, member);
}

static bool remove_any(void *arg, const struct gb_member *member)
{
    struct slices *slices = arg;
    gb_compact_remove(&slices->result, gb_compact_find(&slices->result, member->name));
    return slices->result.count > 0;
}

static void visit_slice(struct slices *slices, struct gb_collection *set,
                        bool (*visit)(void *arg, const struct gb_member *member))
{
    gb_collection_scan(
        set, (struct gb_collection_scan){slices->from, slices->to, UINT64_MAX, visit, slices});
}

/* Combines the slice's result with one more set. A union scans the set, and so does a difference if
 * the set is the smaller of the two. Otherwise each name of the result is looked up in the set. */
static void combine_with_set(struct slices *slices, struct gb_collection *set)
{
    const enum operation operation = (enum operation)slices->call->command->variant;
    struct gb_compact *result = &slices->result;
    if (operation == UNION || (operation == DIFFERENCE && set->count < result->count)) {
        visit_slice(slices, set, operation == UNION ? add_any : remove_any);
        return;
    }
    for (size_t i = 0; result->count > 0 && i < result->positions; i++) {
        const struct goblin_slice name = gb_compact_at(result, i).name;
        if (name.data != NULL &&
            (gb_collection_find(set, name).name.data != NULL) == (operation == DIFFERENCE)) {
            gb_compact_remove(result, i);
        }
    }
}

/* Opens the set at `argument`, which a slice visits at `step`. Only its first visit counts as a hit
 * or a miss. gb_txn_trim bounds the time and memory of a transaction with many keys. */
static bool open_set(struct slices *slices, struct gb_collection *set, size_t step, size_t argument)
{
    struct gb_redis_call *call = slices->call;
    call->rereads = step < slices->counted;
    slices->counted = gb_max(slices->counted, step + 1);
    const bool is_open =
        gb_txn_trim(call->txn) && gb_collection_open(set, call, argument, GB_REDIS_SET);
    call->rereads = false;
    return is_open;
}

/* Computes the current slice, or stops when it is too large. */
static bool compute_slice(struct slices *slices)
{
    struct gb_redis_call *call = slices->call;
    uint64_t members = slices->spooled_members;
    gb_compact_close(&slices->result);
    for (size_t i = slices->first; i < call->argc && !is_too_large(slices); i++) {
        if (slices->is_spooled != NULL && slices->is_spooled[i]) {
            continue;
        }
        struct gb_collection set;
        /* The sets at `first` and `start` change places, so that the slice begins with `start`. */
        const size_t swapped = i == slices->start ? slices->first : i;
        if (!open_set(slices, &set, i, i == slices->first ? slices->start : swapped)) {
            return false;
        }
        if (i == slices->first) {
            visit_slice(slices, &set, add_new);
        } else {
            combine_with_set(slices, &set);
        }
        members += set.count;
        gb_collection_close(&set);
    }
    if (!is_too_large(slices)) {
        gb_name_spool_scan(&slices->spool,
                           (struct gb_collection_scan){
                               slices->from, slices->to, UINT64_MAX,
                               call->command->variant == UNION ? add_any : remove_any, slices});
    }
    if (slices->from == 0) {
        slices->members = members;
    } else if (members != slices->members && !is_too_large(slices)) {
        gb_txn_stop(call->txn, GB_TXN_CONFLICT); /* a set has been evicted */
    }
    return gb_txn_is_running(call->txn);
}

/* Returns the size of a key's value, including the further objects of a large set. */
static int64_t stored_bytes(struct gb_redis_call *call, struct gb_redis_key key)
{
    return key.object.exists
               ? (int64_t)key.object.size + gb_txn_measure_parts(call->txn, key.handle)
               : 0;
}

/* Returns the state before the first slice. An intersection begins with its smallest set. */
static struct slices begin_slices(struct gb_redis_call *call, size_t first)
{
    struct slices slices = {.call = call,
                            .first = first,
                            .start = first,
                            .result.call = call,
                            .spool = {.call = call, .buffer.loop = call->txn->loop}};
    int64_t min_bytes = INT64_MAX;
    for (size_t i = first;
         call->command->variant == INTERSECTION && i < call->argc && gb_txn_trim(call->txn); i++) {
        const int64_t bytes = stored_bytes(call, gb_redis_find(call, i));
        if (bytes < min_bytes) {
            min_bytes = bytes;
            slices.start = i;
        }
    }
    return slices;
}

static bool add_to_batch(void *arg, const struct gb_member *member)
{
    gb_compact_set(arg, GB_COMPACT_NONE, (struct gb_pair){member->name, GOBLIN_LITERAL("")});
    return true;
}

/* Copies the small sets after the first to the spool. If that is full, the slices open them as
 * before. The slice's result is not needed any more, and collects each batch. */
static bool spool_small_sets(struct slices *slices)
{
    struct gb_redis_call *call = slices->call;
    struct gb_compact *batch = &slices->result;
    bool *is_spooled = gb_txn_alloc(call->txn, &call->heap, call->argc * sizeof(bool));
    if (is_spooled == NULL || !gb_txn_require(call->txn, GB_TXN_ON_WORKER)) {
        return false;
    }
    memset(is_spooled, 0, call->argc * sizeof(bool));
    gb_compact_close(batch);
    uint64_t members = 0;
    for (size_t i = slices->first + 1; i < call->argc; i++) {
        struct gb_collection set;
        if (!open_set(slices, &set, i, i)) {
            return false;
        }
        is_spooled[i] =
            set.large == NULL || set.large->totals.bytes[GB_BY_NAME] < SLICE_MAX_BYTES / 2;
        if (is_spooled[i]) {
            members += set.count;
            gb_collection_scan(&set, (struct gb_collection_scan){0, GB_COLLECTION_HASHES,
                                                                 UINT64_MAX, add_to_batch, batch});
        }
        gb_collection_close(&set);
        if (batch->len < SLICE_MAX_BYTES / 2 && i + 1 < call->argc) {
            continue;
        }
        if (!gb_name_spool_add(&slices->spool, batch)) {
            gb_name_spool_clear(&slices->spool);
            return gb_txn_is_running(call->txn);
        }
        gb_compact_close(batch);
    }
    slices->is_spooled = is_spooled;
    slices->spooled_members = members;
    return gb_txn_is_running(call->txn);
}

/* An intersection needs no spool, because none of its sets is smaller than its result. */
static bool consider_spooling(struct slices *slices)
{
    const struct gb_redis_call *call = slices->call;
    if (slices->has_tried_spool || call->command->variant == INTERSECTION ||
        call->argc - slices->first < SPOOL_MIN_SETS ||
        slices->to - slices->from > GB_COLLECTION_HASHES / SPOOL_MIN_SLICES) {
        return true;
    }
    slices->has_tried_spool = true;
    return spool_small_sets(slices);
}

/* Computes the next slice. It starts with the width of the last one, or twice that if the last
 * result was small. */
static bool advance(struct slices *slices)
{
    uint64_t width = slices->to > 0 ? slices->to - slices->from : GB_COLLECTION_HASHES;
    width *= slices->result.len < SLICE_MAX_BYTES / 4 ? 2 : 1;
    slices->from = slices->to;
    slices->to = gb_min(slices->from + width, GB_COLLECTION_HASHES);
    while (compute_slice(slices)) {
        if (!is_too_large(slices)) {
            return true;
        }
        slices->to -= (slices->to - slices->from) / 2;
        GB_ASSERT(slices->from < slices->to);
        if (!consider_spooling(slices)) {
            return false;
        }
    }
    return false;
}

/* SUNION, SINTER and SDIFF. The members are collected in a second reply, because the real one
 * begins with their number. */
static void run_list(struct gb_redis_call *call)
{
    struct slices slices = begin_slices(call, 1);
    struct gb_redis_reply *reply = call->reply;
    struct gb_redis_reply aside = {.text.loop = call->txn->loop};
    uint64_t count = 0;
    while (slices.to < GB_COLLECTION_HASHES) {
        if (!advance(&slices)) {
            gb_name_spool_clear(&slices.spool);
            gb_reply_clear(&aside);
            return;
        }
        call->reply = &aside;
        for (size_t i = 0; i < slices.result.positions; i++) {
            const struct goblin_slice name = gb_compact_at(&slices.result, i).name;
            if (name.data != NULL) {
                gb_reply_bulk(call, name);
            }
        }
        call->reply = reply;
        count += slices.result.count;
    }
    gb_name_spool_clear(&slices.spool);
    gb_reply_set(call, count);
    gb_reply_move(call, &aside);
}

/* Looks up the destination key again, because gb_txn_trim may have freed its handle. */
static void reopen(struct gb_collection *set)
{
    set->key.handle = gb_redis_find(set->call, 1).handle;
    for (uint32_t i = 0; set->large != NULL && i < set->large->tables; i++) {
        set->large->levels[i].owner = set->key.handle;
    }
}

/* SUNIONSTORE, SINTERSTORE and SDIFFSTORE. Each slice's members are added to a new set, which
 * replaces the value of the key at argument 1. */
static void run_store(struct gb_redis_call *call)
{
    struct slices slices = begin_slices(call, 2);
    struct gb_collection set;
    gb_collection_init(&set, call, NULL, GB_REDIS_SET);
    /* A large set has further objects, its tables, and only a short root under its key
     * (collection/large.h). A full store accepts smaller tables in place of those, but no longer
     * value in place of the root. So the result gets tables too, if it is longer than a root. */
    const struct gb_redis_key old = gb_redis_find(call, 1);
    const bool had_tables = gb_parts_slots(old.object.marks, old.object.flags) != 0;
    call->txn->attempt.growth_bytes -= had_tables ? stored_bytes(call, old) : 0;

    while (slices.to < GB_COLLECTION_HASHES) {
        if ((set.large != NULL && !gb_collection_check_size(&set)) || !advance(&slices)) {
            gb_name_spool_clear(&slices.spool);
            return;
        }
        reopen(&set);
        for (size_t i = 0; i < slices.result.positions; i++) {
            const struct gb_member member = {.name = gb_compact_at(&slices.result, i).name};
            if (member.name.data != NULL) {
                gb_collection_set(&set, &(struct gb_member){.score = 0}, member);
            }
        }
        if (set.large == NULL &&
            set.compact.len > (had_tables ? GB_TXN_OWNER_BYTES : SLICE_MAX_BYTES)) {
            gb_collection_convert(&set, had_tables ? GB_LARGE_REPLACES : GB_LARGE_CHANGES);
            gb_compact_close(&set.compact);
        }
    }
    gb_name_spool_clear(&slices.spool);
    gb_compact_close(&slices.result);
    set.is_changed = true;
    if (gb_collection_save(&set)) {
        gb_reply_integer(call, (int64_t)set.count);
    }
}

const struct gb_redis_command gb_redis_set_algebra_commands[] = {
    {"sdiff", run_list, -2, GB_REDIS_READS, GB_REDIS_ALL_KEYS, DIFFERENCE},
    {"sdiffstore", run_store, -3, GB_REDIS_CREATES, GB_REDIS_ALL_KEYS, DIFFERENCE},
    {"sinter", run_list, -2, GB_REDIS_READS, GB_REDIS_ALL_KEYS, INTERSECTION},
    {"sinterstore", run_store, -3, GB_REDIS_CREATES, GB_REDIS_ALL_KEYS, INTERSECTION},
    {"sunion", run_list, -2, GB_REDIS_READS, GB_REDIS_ALL_KEYS, UNION},
    {"sunionstore", run_store, -3, GB_REDIS_CREATES, GB_REDIS_ALL_KEYS, UNION},
    {},
};
