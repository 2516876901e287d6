/*
 * Collects a command's changes to a large Redis hash, set or sorted set, and decides with which of
 * its levels they are merged. large_write.c performs the merge.
 *
 * As in an LSM tree, the collection is a stack of *levels*, sorted lists of entries that add,
 * replace or remove members (large.h). The newest level, the *journal*, is in the *root*, the
 * object under the user's key. The older ones, the *tables*, are separate objects. Level 0 is the
 * oldest, so a merge from `first` = 0 is a merge of all levels. Each table has a size *class*:
 * below 48 KiB, below 768 KiB, below 12 MiB, or larger.
 *
 * Changes gather in memory until the command ends or they are too many, and are then *flushed*:
 * - If they fit the root together with the journal, only the root is rewritten.
 * - Otherwise the changes, the journal and all tables of no higher class become one new table. For
 *   example, over tables of 5 MiB and 20 KiB, a full journal of 4 KiB is merged only with the
 *   second. The first is rewritten once the newer levels together reach its class.
 * - If more than half of the tables' bytes are *garbage*, entries that no member needs, all levels
 *   are merged.
 * - A collection of few members that are mostly set at once stays *flat*, entirely in its root.
 *
 * A store that is full refuses a new table, with -ENOSPC if it lacks disk space and -ENOMEM if it
 * lacks memory for another key. A change that adds no data must still succeed, or a user could not
 * free space. So its table may use the *reserve*, space that the store keeps back for writes that
 * replace other data, and is then written with GB_TXN_PART_REPLACES. The store also refuses a
 * longer root, so a root with tables is *padded* to a fixed size, within which the journal grows.
 *
 * The transaction layer calls a table a *part* of its key, and keeps it in a numbered *slot*. A
 * *node* is a server in a Raft cluster.
 */
#include <stdlib.h>

#include "base/assert.h"
#include "base/clock.h"
#include "base/rng.h"
#include "server/backend/backend_local.h"
#include "server/redis/collection/large.h"

#define ROOT_BYTES       GB_TXN_OWNER_BYTES
#define CLASS_BYTES      (48 * GB_KIB) /* the end of the first class */
#define CLASS_FACTOR     16u
#define FLAT_MAX_BYTES   (GB_MIB + 32 * GB_KIB) /* of a root that holds everything */
/* Changes are flushed when they reach this number, or their names exceed this size. */
#define CHANGES_MAX      4096u
#define COPIED_MAX_BYTES (256 * GB_KIB)

/* In store mode, the journal has space for this many members of average size. Each change rewrites
 * the root, so a short journal writes the fewest bytes. With the durability `synced`, a longer one
 * lets more changes share the syncs that a new table costs. */
#define JOURNAL_MEMBERS        2u
#define SYNCED_JOURNAL_MEMBERS 10u

/* Whether more changes of the command may follow a flush. */
enum flush { FLUSH_SOME, FLUSH_LAST };

/* ---- changes -------------------------------------------------------------------------------- */

/* Appends an entry to the changes of one order. Copies its name, and its value if that has the size
 * of a score, because a score is on the caller's stack. */
static void add_change(struct gb_large *large, enum gb_order order, struct gb_level_entry entry)
{
    struct gb_redis_call *call = large->call;
    struct gb_changes *changes = &large->changes[order];
    if (changes->count == changes->capacity) {
        const uint32_t capacity = (uint32_t)gb_max(2 * (uint64_t)changes->capacity, 2);
        void *grown = gb_txn_alloc(call->txn, &call->heap, capacity * sizeof(entry));
        if (grown == NULL) {
            return;
        }
        if (changes->count > 0) {
            memcpy(grown, changes->entries, changes->count * sizeof(entry));
        }
        gb_txn_free(call->txn, changes->entries);
        changes->entries = grown;
        changes->capacity = capacity;
    }
    unsigned char *copy = gb_txn_alloc(call->txn, &call->heap, entry.name.len + sizeof(double));
    if (copy == NULL) {
        return;
    }
    entry.name.data = memcpy(copy, entry.name.data, entry.name.len);
    if (entry.value.len == sizeof(double)) {
        entry.value.data = memcpy(copy + entry.name.len, entry.value.data, entry.value.len);
    }
    changes->entries[changes->count++] = entry;
    changes->bytes += gb_level_entry_size(order, &entry);
    large->copied_bytes += entry.name.len;
}

/* Returns the entry that adds a member. Its value may be in `score`. */
static struct gb_level_entry entry_of(const struct gb_large *large, enum gb_order order,
                                      const struct gb_member *member, unsigned char score[8])
{
    struct gb_level_entry entry = {
        .key = gb_levels_key_of(member->score), .name = member->name, .effect = GB_ENTRY_ADDS};
    gb_store_le64(score, entry.key);
    if (order == GB_BY_NAME) {
        entry.key = gb_levels_hash(member->name);
        entry.serial = (uint32_t)member->position;
        entry.value = large->key->object.marks == GB_REDIS_ZSET ? (struct goblin_slice){score, 8}
                                                                : member->value;
    }
    return entry;
}

/* Records the change from `old` to `member` in one order, by name or by score, and corrects the
 * totals. A new score moves a member, so by score a replacement is a removal and an addition. A
 * removal needs no entry while an omission is set, a filter by which the merge drops the member. */
static void change_section(struct gb_large *large, enum gb_order order, const struct gb_member *old,
                           const struct gb_member *member)
{
    unsigned char score[8];
    const bool replaces =
        order == GB_BY_NAME && old->name.data != NULL && member->name.data != NULL;
    if (old->name.data != NULL) {
        const struct gb_level_entry entry = entry_of(large, order, old, score);
        large->totals.bytes[order] -= gb_level_entry_size(order, &entry);
        if (!replaces && large->omission.selects == NULL) {
            add_change(large, order,
                       (struct gb_level_entry){
                           .key = entry.key, .name = entry.name, .effect = GB_ENTRY_REMOVES});
        }
    }
    if (member->name.data != NULL) {
        struct gb_level_entry entry = entry_of(large, order, member, score);
        entry.effect = replaces ? GB_ENTRY_REPLACES : GB_ENTRY_ADDS;
        large->totals.bytes[order] += gb_level_entry_size(order, &entry);
        large->new_bytes += gb_level_entry_size(order, &entry);
        add_change(large, order, entry);
    }
}

void gb_large_change(struct gb_large *large, const struct gb_member *old,
                     const struct gb_member *member)
{
    GB_DEV_ASSERT(member->name.len <= GB_LEVELS_NAME_MAX);
    GB_DEV_ASSERT(large->omission.selects == NULL || member->name.data == NULL);
    if (large->totals.bytes[GB_BY_NAME] + member->value.len > GB_LEVELS_BYTES_MAX / 2) {
        gb_txn_fail(large->call->txn, GOBLIN_ETOOBIG);
    }
    change_section(large, GB_BY_NAME, old, member);
    if (large->key->object.marks == GB_REDIS_ZSET) {
        change_section(large, GB_BY_SCORE, old, member);
    }
    if (member->name.data != NULL) {
        large->totals.count++;
    }
    if (old->name.data != NULL) {
        large->totals.count--;
    }
    if (large->changes[GB_BY_NAME].count == CHANGES_MAX || large->copied_bytes > COPIED_MAX_BYTES) {
        gb_large_flush(large);
    }
}

static int compare_changes(const void *left, const void *right)
{
    return gb_level_compare(left, right);
}

static void drop_changes(struct gb_large *large)
{
    for (enum gb_order order = 0; order < GB_ORDERS; order++) {
        struct gb_changes *changes = &large->changes[order];
        for (; changes->count > 0; changes->count--) {
            gb_txn_free(large->call->txn, changes->entries[changes->count - 1].name.data);
        }
        changes->bytes = 0;
    }
    large->copied_bytes = 0;
}

/* ---- new levels ------------------------------------------------------------------------------ */

/* Returns the flags of a root with the current tables, which list the tables' slots. Returns 0 if
 * there are no tables, or they are not parts of this key and so must all be rewritten. That happens
 * in a copy or a rename, and after a restore has joined them with the root into one object. */
static uint32_t flags_of(const struct gb_large *large)
{
    uint32_t flags = 0;
    for (uint32_t i = 0; i < large->tables; i++) {
        const struct gb_level *table = &large->levels[i];
        if (table->part.slot == GB_TXN_OWNER || table->owner != large->key->handle) {
            return 0;
        }
        flags = gb_parts_add(flags, table->header.slot, gb_parts_flags(table->header.id));
    }
    return flags;
}

/* Replaces the levels from `first` up by a journal in a new root. */
static void merge_into_root(struct gb_large *large, uint32_t first)
{
    struct gb_txn *txn = large->call->txn;
    struct gb_new_level level = {large, first, gb_large_plan_level(large, first), NULL};
    const uint32_t used = gb_root_header_size(first) + level.header.size;
    /* Pad the root, because even a removal lengthens the journal, and a full store refuses a longer
     * value. A cache pads too, because it can be turned into a store. */
    const uint32_t size =
        first > 0 ? (uint32_t)gb_max(gb_align_up(used, ROOT_BYTES), large->padded_size) : used;
    unsigned char *root = gb_txn_alloc(txn, &large->call->heap, size);
    if (root == NULL) {
        return;
    }
    memset(root + used, 0, size - used);
    level.bytes = root + gb_root_header_size(first);
    int rc = gb_large_write_level(&level, NULL);
    if (rc < 0) {
        gb_txn_fail(txn, rc);
        return;
    }
    gb_txn_free(txn, large->root);
    large->root = root;
    large->root_size = size;
    large->tables = first;
    large->postponed = first > 0 ? large->postponed : 0;
    large->levels[first] =
        (struct gb_level){.call = large->call, .header = level.header, .bytes = level.bytes};
}

static bool has_grown(const struct gb_large *large)
{
    return large->totals.bytes[GB_BY_NAME] > large->opened.bytes[GB_BY_NAME];
}

/* Chooses the size of the root over a new table. In a standalone store, the journal has space for
 * several members even if they are long. Only a command that adds data may enlarge the root,
 * because a full store refuses that. */
static uint32_t choose_padded_size(const struct gb_large *large, enum gb_txn_part_effect effect)
{
    const struct gb_redis_call *call = large->call;
    if (call->txn->loop->context->mode == GOBLIN_MODE_CACHE || call->redis->options.is_node) {
        return ROOT_BYTES;
    }
    const uint64_t bytes =
        (uint64_t)large->totals.bytes[GB_BY_NAME] + large->totals.bytes[GB_BY_SCORE];
    const uint64_t member_bytes = bytes / gb_max(large->totals.count, 1);
    if (member_bytes > GB_LARGE_PADDED_MAX_BYTES / 2) {
        return ROOT_BYTES; /* not even two would fit */
    }
    const bool may_grow = effect == GB_TXN_PART_ADDS && has_grown(large);
    const bool is_synced =
        gb_local_of(call->txn->loop->backend)->durability == GOBLIN_DURABILITY_SYNCED;
    const uint64_t members = is_synced ? SYNCED_JOURNAL_MEMBERS : JOURNAL_MEMBERS;
    const uint64_t wanted = gb_max(gb_align_up(members * member_bytes, ROOT_BYTES), ROOT_BYTES);
    return (uint32_t)gb_min(wanted, may_grow ? GB_LARGE_PADDED_MAX_BYTES : large->padded_size);
}

/* Writes the table of the struct gb_new_level in part->arg. The next changes will search a small
 * table that lies on top of others, and soon merge it again. So if memory allows, the table also
 * goes to the block cache, and need not be read back. A shorter one is left to the engine's RAM,
 * and a node keeps such a table in memory until its commit. */
static int write_table(const struct gb_txn_new_part *part, struct gb_level *table)
{
    struct gb_txn *txn = table->call->txn;
    struct gb_new_level *level = part->arg;
    const bool is_needed_soon = level->first > 0 && part->size > GB_LEVEL_READ_BYTES &&
                                part->size <= GB_LEVEL_SMALL_TABLE_BYTES &&
                                !table->call->redis->options.is_node;
    if (is_needed_soon && gb_txn_require(txn, GB_TXN_ON_WORKER) &&
        gb_txn_try_reserve(txn, part->size + part->fill_bytes + GB_KIB)) {
        level->bytes = gb_txn_alloc(txn, NULL, part->size);
    }
    const int rc = gb_txn_write_part(txn, table->owner, part, &table->part);
    table->header = level->header;
    table->header.slot = table->part.slot;
    if (rc >= 0 && level->bytes != NULL) {
        gb_level_remember(table, level->bytes);
    }
    gb_txn_free(txn, level->bytes);
    return rc;
}

/* Replaces the levels from `first` up by a table and an empty journal. Returns an error if the
 * store refuses the table. */
static int merge_into_table(struct gb_large *large, uint32_t first, enum gb_txn_part_effect effect)
{
    GB_ASSERT(first < GB_LEVELS_TABLES_MAX);
    /* The low 11 bits of a table's id count up, so that the sum of the ids in the root's flags
     * changes. The other bits are random, so that no table of an abandoned attempt or an earlier
     * collection matches. */
    const uint32_t random = (uint32_t)gb_rng_mix(gb_clock_ns());
    large->totals.last_id += large->totals.last_id != 0 ? random << 11 | 1 : random;
    struct gb_new_level level = {large, first, gb_large_plan_level(large, first), NULL};
    const struct gb_txn_new_part part = {
        .id = level.header.id,
        .size = level.header.size,
        .busy_slots = gb_parts_slots(GB_PARTS_MARKS, flags_of(large)),
        .effect = effect,
        .fill = gb_large_write_level,
        .arg = &level,
        .fill_bytes = gb_min(level.header.size, (large->tables - first + 2) * GB_LEVEL_READ_BYTES)};
    struct gb_level table = {.call = large->call, .owner = large->key->handle};
    int rc = write_table(&part, &table);
    if (rc < 0) {
        return rc;
    }
    if (table.part.info.resident < table.header.size && table.header.size <= GB_LEVEL_READ_BYTES) {
        /* With the table in RAM, the next command needs no worker thread. */
        gb_txn_warm_part(large->call->txn, table.owner, &table.part);
    }
    for (uint32_t i = first; i <= large->tables && large->use != GB_LARGE_COPIES; i++) {
        gb_level_forget(&large->levels[i]);
    }
    large->levels[first] = table;
    large->tables = first + 1;
    large->postponed = first > 0 ? large->postponed : 0;
    large->totals.copied_bytes = 0;
    large->padded_size = choose_padded_size(large, effect);
    large->levels[large->tables] = (struct gb_level){.call = large->call};
    drop_changes(large);
    merge_into_root(large, large->tables);
    return GOBLIN_OK;
}

/* ---- the choice of levels -------------------------------------------------------------------- */

static unsigned class_of(uint64_t size)
{
    unsigned class = 0;
    for (uint64_t end = CLASS_BYTES; size >= end && class + 1 < GB_LEVELS_TABLES_MAX;
         end *= CLASS_FACTOR) {
        class ++;
    }
    return class;
}

static bool fits_root(const struct gb_large *large, uint32_t first)
{
    const uint32_t max_bytes = first > 0 ? large->padded_size : ROOT_BYTES;
    return gb_root_header_size(first) + gb_large_plan_level(large, first).size <= max_bytes;
}

static bool is_mostly_garbage(const struct gb_large *large)
{
    uint64_t stored = 0;
    for (uint32_t i = 0; i < large->tables; i++) {
        stored += large->levels[i].header.size;
    }
    return stored / 2 > gb_large_plan_level(large, 0).size;
}

/* Returns the oldest level that the changes must be merged with. It starts with the journal, and
 * adds the next older table while the result does not fit the root, and that table has no higher
 * class than the result or there would be too many tables. */
static uint32_t choose_oldest_level(const struct gb_large *large)
{
    uint32_t first = flags_of(large) != 0 ? large->tables : 0;
    while (
        first > 0 && !fits_root(large, first) &&
        (first == GB_LEVELS_TABLES_MAX || class_of(large->levels[first - 1].header.size) <=
                                              class_of(gb_large_plan_level(large, first).size))) {
        first--;
    }
    return first;
}

static bool may_stay_flat(const struct gb_large *large)
{
    return large->tables == 0 && large->use != GB_LARGE_REPLACES &&
           gb_large_plan_level(large, 0).size <= FLAT_MAX_BYTES;
}

/* Returns whether everything goes into the root. Applications often keep a cache entry as a hash of
 * a few fields, and mostly set all of them at once. One object serves that best, until small
 * changes have copied more bytes than a table and its syncs would cost. */
static bool choose_flat(struct gb_large *large)
{
    const uint32_t size = gb_large_plan_level(large, 0).size;
    if (large->totals.count > GB_LARGE_ORDERED_FIELDS || size > FLAT_MAX_BYTES ||
        large->use == GB_LARGE_REPLACES) {
        return false;
    }
    const bool sets_most = large->new_bytes >= size / 2;
    if (large->tables > 0) {
        return sets_most;
    }
    if (large->use == GB_LARGE_CONVERTS) {
        return sets_most && has_grown(large); /* a full store would refuse the longer root */
    }
    large->totals.copied_bytes = sets_most ? 0 : large->totals.copied_bytes + size;
    return large->totals.copied_bytes < FLAT_MAX_BYTES / 2;
}

/* Merges the changes and the levels from `first` up: into the root if they fit, and otherwise into
 * a table. */
static int merge(struct gb_large *large, uint32_t first, enum gb_txn_part_effect effect)
{
    if (fits_root(large, first)) {
        merge_into_root(large, first);
        return GOBLIN_OK;
    }
    return merge_into_table(large, first, effect);
}

/* Merges with the help of the store's reserve. Only a merge of all tables frees space. But the
 * stored tables stay until the commit, and the reserve holds only one more copy of them, so a long
 * command cannot merge them at every flush. It therefore *postpones* that merge, and meanwhile
 * leaves the oldest table alone. It merges all at its end, or once the result is at most half as
 * large as the oldest table, which leaves half of the reserve for the next merge. */
static int merge_into_reserve(struct gb_large *large, int error, enum flush flush)
{
    if (large->omission.selects != NULL) {
        return merge(large, 0, GB_TXN_PART_REPLACES);
    }
    const uint32_t first = choose_oldest_level(large);
    const uint32_t postponing = flags_of(large) != 0 ? (uint32_t)gb_max(first, 1) : 0;
    if (error == -ENOSPC && flush == FLUSH_SOME && postponing > 0 &&
        gb_large_plan_level(large, 0).size > large->levels[0].header.size / 2) {
        large->postponed++;
        return merge(large, postponing, GB_TXN_PART_REPLACES);
    }
    /* If the store only lacks memory for another key, it is enough to replace the newest table. */
    const bool needs_only_a_key = error == -ENOMEM && first > 0 && !is_mostly_garbage(large);
    const uint32_t freeing = needs_only_a_key ? (uint32_t)gb_min(first, large->tables - 1) : 0;
    int rc = merge(large, freeing, GB_TXN_PART_REPLACES);
    /* If others use the reserve meanwhile, a removal leaves the merge to a later command. On a node
     * any change does, because its transaction's earlier tables hold the reserve. */
    bool may_postpone = postponing != freeing && (large->totals.count < large->opened.count ||
                                                  gb_txn_holds_reserve(large->call->txn));
    if (rc == -ENOSPC && may_postpone) {
        return merge(large, postponing, GB_TXN_PART_REPLACES);
    }
    return rc;
}

/* After the store has refused a table with `error`, makes a change that adds no data anyway. */
static int merge_in_full_store(struct gb_large *large, int error, enum flush flush)
{
    if (large->use == GB_LARGE_CONVERTS) {
        large->refusal = error;
        return GOBLIN_OK;
    }
    if (may_stay_flat(large)) {
        merge_into_root(large, 0);
        return GOBLIN_OK;
    }
    if (large->use == GB_LARGE_COPIES) {
        return error;
    }
    if (has_grown(large) && large->call->txn->attempt.growth_bytes > 0) {
        /* The data has grown, but a removal may follow in this transaction, so the changes go into
         * a longer root for now. If none follows, the store decides at the commit whether that root
         * fits. */
        if (flags_of(large) == 0 ||
            gb_large_plan_level(large, large->tables).size > CLASS_BYTES - ROOT_BYTES) {
            return error;
        }
        merge_into_root(large, large->tables);
        return GOBLIN_OK;
    }
    return merge_into_reserve(large, error, flush);
}

/* Sorts the changes and merges them into the levels, by the rules at the top of the file. */
static void flush_changes(struct gb_large *large, enum flush flush)
{
    if (!gb_txn_check(large->call->txn) || large->refusal < 0) {
        return;
    }
    for (enum gb_order order = 0; order < GB_ORDERS; order++) {
        struct gb_changes *changes = &large->changes[order];
        if (changes->count > 1) {
            qsort(changes->entries, changes->count, sizeof(*changes->entries), compare_changes);
        }
    }
    int rc = GOBLIN_OK;
    if (choose_flat(large)) {
        merge_into_root(large, 0);
    } else if (large->postponed > 0) {
        rc = -ENOSPC; /* an earlier flush has found the store full */
    } else if (large->omission.selects != NULL || is_mostly_garbage(large)) {
        rc = merge(large, 0, GB_TXN_PART_ADDS);
    } else {
        rc = merge(large, choose_oldest_level(large), GB_TXN_PART_ADDS);
    }
    if (rc == -ENOSPC || rc == -ENOMEM) {
        rc = merge_in_full_store(large, rc, flush);
    }
    if (rc < 0) {
        gb_txn_fail(large->call->txn, rc);
    }
    large->new_bytes = 0;
    drop_changes(large);
    large->walk_rank = UINT64_MAX;
    large->merged_count = large->totals.count;
}

void gb_large_flush(struct gb_large *large)
{
    flush_changes(large, FLUSH_SOME);
}

void gb_large_save(struct gb_large *large)
{
    struct gb_txn *txn = large->call->txn;
    if (large->root_size == 0 || large->changes[GB_BY_NAME].count > 0 || large->postponed > 0 ||
        large->omission.selects != NULL) {
        flush_changes(large, FLUSH_LAST);
    }
    if (!gb_txn_is_running(txn) || large->refusal < 0) {
        return;
    }
    struct gb_root root = {
        .totals = large->totals, .size = large->root_size, .tables = large->tables};
    for (uint32_t i = 0; i <= large->tables; i++) {
        root.levels[i] = large->levels[i].header;
    }
    gb_root_encode(large->root, &root);
    large->key->object.flags = flags_of(large);
    GB_ASSERT((large->key->object.flags != 0) == (large->tables > 0));
    gb_txn_keep(txn, large->root);
    gb_txn_put(txn, large->key->handle,
               (struct gb_bytes){.kind = GB_BYTES_OWNED, .data = large->root, .len = root.size},
               &large->key->object);
    large->root = NULL;
}
