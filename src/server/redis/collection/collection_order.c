/*
 * Reads the members of a Redis hash, set or sorted set in some order: by *rank*, which is a
 * member's position from 0; from a score or name on; or by the hashes of their names, as HSCAN,
 * SSCAN and ZSCAN do.
 *
 * Each function serves both stored forms. A *compact* collection is one list in memory. A *large*
 * one is a stack of *levels*, sorted lists of additions and removals, which are merged as they are
 * read (large.h). A level may be on the drive, and is then read through a small buffer, so its
 * members must be copied to stay valid.
 *
 * A scan returns the hash at which the next scan continues. It never stops between two members with
 * the same hash, because the next scan could not start there. For example, with the hashes 3, 7, 7
 * and 9, a scan for two members visits three.
 *
 * A failed read or allocation ends the command's *attempt*, which is then discarded, and is
 * repeated or fails. Until the command returns, members appear absent, with a NULL name.
 * collection.h describes the functions.
 */
#include <stdlib.h>

#include "base/assert.h"
#include "server/redis/collection/collection.h"

struct gb_member gb_collection_at(struct gb_collection *collection, size_t rank)
{
    struct gb_large *large = collection->large;
    if (!gb_txn_is_running(collection->call->txn)) {
        return (struct gb_member){.score = 0};
    }
    if (large != NULL) {
        /* `rank` counts from before the command's removals, but some of those have been merged into
         * the levels by now. All removed members had lower ranks, so their number is subtracted:
         * with 100 of them merged, rank 150 is rank 50 in the levels. */
        GB_ASSERT(large->merged_count <= large->opened.count);
        return gb_large_at(large, rank - (large->opened.count - large->merged_count));
    }
    const struct gb_pair pair = gb_compact_at(&collection->compact, rank);
    const bool has_score = collection->key.object.marks == GB_REDIS_ZSET;
    return (struct gb_member){.name = pair.name,
                              .value = pair.value,
                              .score = has_score ? gb_compact_score_of(pair) : 0,
                              .position = rank};
}

/* The unused end of the last allocation. */
struct spare {
    unsigned char *bytes;
    size_t len;
};

/* Returns `len` bytes from the end of `spare`, so that many short names share one allocation. */
static unsigned char *allocate(struct gb_txn *txn, struct gb_txn_heap *heap, struct spare *spare,
                               size_t len)
{
    if (spare->bytes == NULL || len > spare->len) {
        spare->len = len + 1024;
        spare->bytes = gb_txn_alloc(txn, heap, spare->len);
    }
    spare->len -= len;
    return spare->bytes != NULL ? spare->bytes + spare->len : NULL;
}

struct gb_member *gb_collection_take(struct gb_collection *collection, size_t rank, size_t *count,
                                     struct gb_txn_heap *heap)
{
    struct gb_txn *txn = collection->call->txn;
    struct gb_member *members = gb_txn_alloc(txn, heap, *count * sizeof(*members));
    struct spare spare = {NULL, 0};
    size_t taken = 0;
    size_t value_space = GB_PAIRS_MAX_BYTES;
    for (size_t bytes = 0; members != NULL && taken < *count && bytes < GB_COLLECTION_TAKE_BYTES;
         taken++) {
        struct gb_member *member = &members[taken];
        *member = gb_collection_at(collection, rank + taken);
        /* A member of a compact collection, or of a level that is in memory, stays valid. */
        if (member->place.level == NULL || member->place.level->bytes != NULL) {
            continue;
        }
        /* Values are copied while `value_space` lasts. The others get a NULL pointer, and are read
         * again from member->place when they are needed. */
        const size_t value_len =
            member->value.data != NULL && member->value.len <= value_space ? member->value.len : 0;
        value_space -= value_len;
        unsigned char *copy = allocate(txn, heap, &spare, member->name.len + value_len);
        if (copy == NULL || member->name.data == NULL) {
            return NULL;
        }
        member->name.data = memcpy(copy, member->name.data, member->name.len);
        member->value.data =
            value_len > 0 ? memcpy(copy + member->name.len, member->value.data, value_len) : NULL;
        bytes += member->name.len;
    }
    *count = taken;
    return gb_txn_is_running(txn) ? members : NULL;
}

static bool is_before(struct gb_member member, const struct gb_collection_bound *bound)
{
    int order = 0;
    if (bound->kind != GB_BOUND_NAME) {
        order = gb_order_double(member.score, bound->score);
    }
    if (bound->kind != GB_BOUND_SCORE && order == 0) {
        order = gb_level_compare_names(member.name, bound->name);
    }
    return order < 0 || (order == 0 && bound->is_after);
}

/* A large set is searched by an entry's key, which is an integer with the same order as the score.
 * The point after all members with a score is thus the start of the next key. A bound with only a
 * name takes the score of the first member. A compact set is searched from its start. */
size_t gb_collection_rank(struct gb_collection *zset, struct gb_collection_bound bound)
{
    size_t rank = 0;
    if (zset->large != NULL) {
        const double score =
            bound.kind == GB_BOUND_NAME ? gb_collection_at(zset, 0).score : bound.score;
        struct gb_level_entry target = {.key = gb_levels_key_of(score), .name = bound.name};
        if (bound.kind == GB_BOUND_SCORE) {
            target = (struct gb_level_entry){.key = bound.is_after ? target.key + 1 : target.key};
        }
        rank = gb_large_seek(zset->large, GB_BY_SCORE, &target);
        if (bound.kind != GB_BOUND_NAME) {
            return rank;
        }
    }
    while (rank < zset->count && gb_txn_is_running(zset->call->txn) &&
           is_before(gb_collection_at(zset, rank), &bound)) {
        rank++;
    }
    return rank;
}

/* ---- scans ---------------------------------------------------------------------------------- */

static int compare_hashes(const void *left, const void *right)
{
    const uint32_t a = *(const uint32_t *)left;
    const uint32_t b = *(const uint32_t *)right;
    return gb_order_u64(a, b);
}

/* Returns the hash at which the scan of a compact collection must stop to visit scan->count
 * members. */
static uint64_t find_end(struct gb_collection *collection, const struct gb_collection_scan *scan)
{
    struct gb_txn *txn = collection->call->txn;
    uint32_t *hashes = gb_txn_alloc(txn, NULL, collection->count * sizeof(*hashes));
    size_t found = 0;
    for (size_t i = 0; hashes != NULL && i < collection->count; i++) {
        hashes[found] = gb_levels_hash(gb_compact_at(&collection->compact, i).name);
        if (hashes[found] >= scan->from) {
            found++;
        }
    }
    uint64_t end = scan->to;
    if (found > scan->count) {
        qsort(hashes, found, sizeof(*hashes), compare_hashes);
        end = gb_min(end, (uint64_t)hashes[scan->count - 1] + 1);
    }
    gb_txn_free(txn, hashes);
    return end;
}

static uint64_t scan_compact(struct gb_collection *collection, struct gb_collection_scan scan)
{
    scan.to = collection->count > scan.count ? find_end(collection, &scan) : scan.to;
    const bool is_all = scan.to - scan.from == GB_COLLECTION_HASHES;
    for (size_t i = 0; i < collection->count && gb_txn_is_running(collection->call->txn); i++) {
        const struct gb_member member = gb_collection_at(collection, i);
        const uint64_t hash = is_all ? 0 : gb_levels_hash(member.name);
        if (hash >= scan.from && hash < scan.to && !scan.visit(scan.arg, &member)) {
            break;
        }
    }
    return scan.to;
}

uint64_t gb_collection_scan(struct gb_collection *collection, struct gb_collection_scan scan)
{
    struct gb_large *large = collection->large;
    GB_ASSERT(!collection->is_changed && scan.count > 0);
    if (large == NULL) {
        return scan_compact(collection, scan);
    }
    if (gb_large_seek(large, GB_BY_NAME, &(struct gb_level_entry){.key = scan.from}) == 0) {
        /* No member is below scan.from, so skip the entries of any removed members that precede the
         * first member, without reading them all. */
        (void)gb_large_seek_near(large, GB_BY_NAME, 0);
    }
    struct gb_merge walk = {.cursors = large->cursors[GB_BY_NAME], .last = large->tables};
    uint64_t last = 0;
    for (uint64_t count = 0; gb_merge_next(&walk) && walk.entry.key < scan.to; count++) {
        if (count >= scan.count && walk.entry.key > last) {
            return walk.entry.key;
        }
        const struct gb_member member = gb_large_member_of(large, walk.source);
        last = walk.entry.key;
        if (!gb_txn_is_running(collection->call->txn) || !scan.visit(scan.arg, &member)) {
            break;
        }
    }
    return scan.to;
}

static void reply_bytes(void *call, struct goblin_slice bytes)
{
    gb_reply_raw(call, bytes);
}

void gb_collection_reply_value(struct gb_redis_call *call, const struct gb_member *field)
{
    if (field->value.data != NULL || field->value.len == 0) {
        gb_reply_bulk(call, field->value);
        return;
    }
    char line[GB_REPLY_HEADER_MAX];
    const size_t len = gb_reply_format_header(line, '$', (int64_t)field->value.len);
    gb_reply_raw(call, (struct goblin_slice){line, len});
    gb_level_copy(field->place, field->value.len, reply_bytes, call);
    gb_reply_raw(call, GOBLIN_LITERAL("\r\n"));
}
